//! One round of sync: compare, write, verify.
//!
//! ```text
//!  look       recent rows, new rows, ranges ─▶ work                           look
//!  guard      too many deletes? nothing more is written
//!  put        tables in the order of parents, in batches                      fill
//!  remove     tables in the order of children
//!  try again  what is held, as long as something of it goes in                retry
//!  prove      B's digest beside that of A's snapshot
//! ```
//!
//! All of A is read in one snapshot: whatever is written there meanwhile is the next round's.

use std::sync::atomic::AtomicBool;

use crate::endpoint::survey::Measure;
use crate::endpoint::{Applied, Endpoint, Engine, Range, Summary};
use crate::error::Result;

use super::dry_run::report_changes;
use super::event::{Event, Events};
use super::find::compare::Totals;
use super::find::look::look;
use super::find::questions::ask;
use super::find::versions;
use super::find::work::Counts;
use super::guard::deletes::{guard, would_stop};
use super::guard::pause::{Paused, Pauses};
use super::guard::source_check;
use super::job::TableJob;
use super::options::SyncOptions;
use super::pair::prepare::prepare;
use super::pair::{NotCompared, Pair};
use super::record::keep::StateStore;
use super::repeat::give_way::{self, UnreportedWrites};
use super::sides::{Ends, Side, Sides};
use super::write::apply::{OnWait, WriteContext};
use super::write::blocked::cycle::Cycle;
use super::write::blocked::deferred::write_order;
use super::write::blocked::relink::{complete, unlink};
use super::write::fill::{put, remove};
use super::write::held::Held;
use super::write::rate::Rate;
use super::write::retry::{release_equal, retry_held};

/// The maximum of rounds if B keeps differing after it was written.
const ROUNDS: usize = 3;

/// What a sync did.
#[derive(Debug, Clone, Default)]
pub struct SyncReport {
    /// By table.
    pub tables: Vec<TableReport>,
    /// How many rounds it took.
    pub rounds: usize,
    /// Tables that only B has. They are left as they are.
    pub only_b: Vec<String>,
    /// What was asked for, and cannot be synced.
    pub not_synced: Vec<NotCompared>,
    /// Tables that were left out under [`SyncOptions::pause_tables`].
    pub paused: Vec<Paused>,
}

/// What a sync did to a table.
#[derive(Debug, Clone, Default)]
pub struct TableReport {
    /// Its name.
    pub table: String,
    /// What was found to differ.
    pub found: Counts,
    /// What was done.
    pub applied: Applied,
    /// Rows that could not be written.
    pub held: Vec<Held>,
    /// What both sides hold now, if the whole table was compared.
    pub totals: Option<Totals>,
    /// When the last full comparison or pass of the walk ended, in seconds of Unix time.
    pub compared_at: Option<u64>,
    /// Rows skipped because B refused too many others.
    pub put_aside: u64,
    /// Why B refused them.
    pub why_put_aside: String,
    /// The version column missed a change.
    pub is_doubted: bool,
    /// Columns that only B has. They are left as they are.
    pub columns_only_b: Vec<String>,
    /// Columns that a side computes. They are neither compared nor written.
    pub columns_computed: Vec<String>,
    /// Columns that the centre has and the site lacks. They are not compared.
    pub columns_central: Vec<String>,
    /// Rows that were found only in B, and were not deleted because another table is paused.
    pub postponed_deletes: u64,
}

impl TableReport {
    /// Whether both sides were compared whole and are equal.
    pub fn proved(&self) -> bool {
        self.totals.is_some_and(|totals| totals.equal())
    }
}

impl SyncReport {
    /// Whether all rows of A that were asked for were synced: what was compared is equal, and nothing is held.
    pub fn done(&self) -> bool {
        let fine = |table: &TableReport| {
            table.held.is_empty()
                && table.put_aside == 0
                && table.totals.is_none_or(|totals| totals.equal())
        };
        !self.tables.is_empty()
            && self.paused.is_empty()
            && self.left_out().next().is_none()
            && self.tables.iter().all(fine)
    }

    /// A's unsynced objects that hold rows of their own.
    pub fn left_out(&self) -> impl Iterator<Item = &NotCompared> {
        self.not_synced.iter().filter(|skipped| skipped.sides[0] && skipped.kind.has_own_rows())
    }

    /// Whether B was compared whole with A, and is equal to it.
    pub fn equal(&self) -> bool {
        let whole = |table: &TableReport| table.proved() && table.columns_only_b.is_empty();
        let own_rows = |skipped: &NotCompared| skipped.kind.has_own_rows();
        self.done()
            && self.only_b.is_empty()
            && !self.not_synced.iter().any(own_rows)
            && self.tables.iter().all(whole)
    }
}

/// Makes B equal to A.
pub fn sync_once(
    ends: &mut Ends<'_>,
    options: &SyncOptions,
    stop: &AtomicBool,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    sync_reporting_waits(&mut Sides::of(ends), options, stop, events, &|_, _| {})
}

pub(super) fn sync_reporting_waits(
    sides: &mut Sides<'_>,
    options: &SyncOptions,
    stop: &AtomicBool,
    events: &mut Events<'_>,
    on_wait: OnWait<'_>,
) -> Result<SyncReport> {
    let mut pauses = Pauses::new(options);
    let mut unreported = UnreportedWrites::default();
    let mut attempt = |sides: &mut Sides<'_>, pauses: &mut Pauses| {
        give_way::retry(sides, stop, events, on_wait, |sides, events| {
            give_way::until_sorted(|| {
                round(sides, RunContext { options, stop, on_wait }, pauses, &mut unreported, events)
            })
        })
    };
    let mut report = pauses.run(sides, options, &mut attempt)?;
    report.rounds = 1;
    // Repeat if another program writes to B, or B alters the written rows.
    while !options.dry_run
        && report.rounds < ROUNDS
        && (unfinished(&report) || pauses.must_catch_up)
    {
        let next = pauses.run(sides, options, &mut attempt)?;
        report.paused = next.paused;
        for next in next.tables {
            let Some(table) = report.tables.iter_mut().find(|table| table.table == next.table)
            else {
                report.tables.push(next);
                continue;
            };
            table.postponed_deletes = next.postponed_deletes;
            table.applied += next.applied;
            (table.held, table.totals) = (next.held, next.totals.or(table.totals));
            table.compared_at = next.compared_at;
            table.is_doubted = next.is_doubted;
            (table.put_aside, table.why_put_aside) = (next.put_aside, next.why_put_aside);
        }
        report.rounds += 1;
    }
    Ok(report)
}

fn unfinished(report: &SyncReport) -> bool {
    let changed = |table: &TableReport| {
        table.held.is_empty()
            && table.put_aside == 0
            && table.postponed_deletes == 0
            && table.totals.is_some_and(|totals| !totals.equal())
    };
    report.tables.iter().any(|table| changed(table) || table.is_doubted)
}

/// What the caller passes to every round of a run.
#[derive(Clone, Copy)]
struct RunContext<'a> {
    options: &'a SyncOptions,
    stop: &'a AtomicBool,
    on_wait: OnWait<'a>,
}

fn round(
    sides: &mut Sides<'_>,
    RunContext { options, stop, on_wait }: RunContext<'_>,
    pauses: &mut Pauses,
    unreported: &mut UnreportedWrites,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    let rate = Rate::apply_to(sides, options.limit_rate);
    let pairs = prepare(sides, options, pauses, events, |_, _| Ok(()))?;
    let mut keep = StateStore::for_sync(sides, options)?;
    keep.preload(sides.b)?;
    if !options.dry_run {
        keep.ensure_loaded_unfinished(sides.b)?;
    }
    let log_removals = keep.log_removals(sides.b, &pairs.pairs)?;
    let resets_log = !log_removals.is_empty() && !options.dry_run;
    if resets_log {
        keep.write(sides.b, pairs.pairs[0].plan_b(), &log_removals)?;
    }
    let mut jobs = Vec::new();
    let ordered: Vec<&Pair> =
        write_order(&pairs.pairs).into_iter().map(|at| &pairs.pairs[at]).collect();
    for at in 0..ordered.len() {
        let kept = keep.load(sides.b, ordered[at])?;
        jobs.push(TableJob::new(&ordered, at, kept, sides.b.engine()));
    }
    let mut writing = WriteContext::new(options, stop, events, keep);
    writing.rate = rate;
    writing.on_wait = on_wait;
    pauses.apply(&mut jobs);
    writing.sources = source_check::load(sides, &mut jobs, &mut writing)?;
    let done = in_snapshot(sides, &mut jobs, &mut writing, pauses);
    let ended = sides.both(|end, _| end.end());
    unreported.add(&jobs);
    done?;
    ended?;
    if resets_log {
        // A running `--log` has begun again meanwhile, and this round may have replaced its rows with older ones.
        writing.keep.write(sides.b, pairs.pairs[0].plan_b(), &log_removals)?;
    }
    super::pair::indexes::build(sides.b, &pairs.pairs, &mut writing)?;
    if options.prove && !options.dry_run {
        prove(sides.b, &mut jobs, options)?;
    }
    unreported.move_into(&mut jobs);
    let tables = jobs.into_iter().map(|job| job.report(sides.b)).collect();
    let only_b = pairs.only_b.iter().map(|table| table.name.clone()).collect();
    let paused = pauses.report(source_check::vanished(&writing.sources, &pairs.only_b));
    Ok(SyncReport { tables, rounds: 0, only_b, paused, not_synced: pairs.not_compared.clone() })
}

impl TableJob<'_> {
    fn report(self, b: &dyn Endpoint) -> TableReport {
        let mut held: Vec<Held> = self.held.into_values().collect();
        held.sort_by(|a, b| a.key.cmp(&b.key));
        TableReport {
            table: self.pair.name().to_owned(),
            found: self.work.counts,
            applied: self.applied,
            held,
            totals: self.totals,
            compared_at: self.position.compared_at,
            put_aside: self.refused,
            why_put_aside: self.why_refused,
            is_doubted: self.is_doubted,
            columns_only_b: self.pair.agreement.only_b.clone(),
            columns_computed: self.pair.computed(),
            columns_central: self.pair.central_columns(b),
            postponed_deletes: self.postponed_deletes,
        }
    }
}

fn in_snapshot(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    pauses: &mut Pauses,
) -> Result<()> {
    let is_long = look(sides, jobs, writing)?;
    let guarded = guard(sides, jobs, writing, pauses);
    if writing.options.dry_run {
        jobs.iter_mut().try_for_each(|job| report_changes(sides, job, writing))?;
        return would_stop(guarded, writing.events);
    }
    guarded?;
    if is_long && let Some(warning) = sides.a.snapshot_warning()? {
        (writing.events)(Event::Note(&warning));
    }
    sides.b.end()?;
    source_check::record(sides.b, jobs, writing)?;
    // The first writes may remove the evidence of a restore, which an interrupted round would need again.
    let void = jobs.iter().filter(|job| job.went_back && job.must_begin_anew());
    writing.save_positions(sides.b, void.map(|job| (job.pair, job.position.unknown())))?;
    write_differences(sides, jobs, writing)?;
    for job in jobs.iter_mut() {
        versions::check_counts(sides.b, job, writing.events)?;
    }
    let unsaved = jobs.iter().filter(|job| job.is_position_unsaved);
    writing.save_positions(sides.b, unsaved.map(|job| (job.pair, job.position.clone())))?;
    jobs.iter().for_each(|job| job.report_held(writing.events));
    Ok(())
}

/// Writes each job's work in batches, and retries the held rows.
pub(super) fn write_differences(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let mut cycles = Cycle::all(jobs, sides.b.engine());
    for at in 0..jobs.len() {
        if let Some(cycle) = cycles.iter_mut().find(|cycle| cycle.tables.start == at) {
            cycle.put(sides, jobs, writing)?;
        }
        put(sides, jobs, at, writing)?;
        complete(sides.b, jobs, at, writing)?;
    }
    unlink(sides.b, jobs)?;
    for job in jobs.iter_mut().rev() {
        remove(sides.b, job, writing)?;
    }
    retry_held(sides, jobs, writing)?;
    release_equal(sides, jobs, writing)?;
    cycles.iter().for_each(|cycle| cycle.explain(jobs, writing.events));
    Ok(())
}

/// Compares the tables of B that may have changed with what A's snapshot held.
fn prove(b: &mut dyn Endpoint, jobs: &mut [TableJob<'_>], options: &SyncOptions) -> Result<()> {
    // On a server, a write can change any other table. The list of triggers lacks rules, triggers on partitions and
    // those that MySQL hides, so only --follow relies on it: its next round compares the tables again.
    let may_change_others = |job: &TableJob<'_>| {
        job.applied.written() > 0 && (!options.pause_tables || !job.pair.b.triggers.is_empty())
    };
    let checks_all = b.engine() != Engine::Sqlite && jobs.iter().any(may_change_others);
    let unproved = |job: &&mut TableJob<'_>| {
        job.totals.is_some_and(|totals| checks_all || job.applied.written() > 0 || !totals.equal())
    };
    let jobs: Vec<_> = jobs.iter_mut().filter(unproved).collect();
    if jobs.is_empty() {
        return Ok(());
    }
    b.begin()?;
    let questions: Vec<_> =
        jobs.iter().map(|job| (job.pair, Measure::range(&Range::ALL))).collect();
    let mut answers = ask(b, Side::B, &questions)?;
    for job in jobs {
        let Summary { rows, digest, .. } = answers.take();
        if let Some(totals) = &mut job.totals {
            (totals.rows[Side::B], totals.digests[Side::B]) = (rows, digest);
        }
    }
    b.end()
}
