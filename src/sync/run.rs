//! One round of sync: compare, write, verify.
//!
//! ```text
//!  look       snapshots of both; per table: versions, ranges ─▶ work
//!  guard      too many deletes? nothing is written
//!  put        tables in the order of parents, in batches                      fill
//!  remove     tables in the order of children
//!  try again  what is held, as long as something of it goes in                retry
//!  prove      B's digest beside that of A's snapshot
//! ```
//!
//! All of A is read in one snapshot: whatever is written there meanwhile is the next round's.

use std::sync::atomic::AtomicBool;

use crate::endpoint::{Applied, Endpoint, Horizon, PlannedColumn, Range, Type};
use crate::error::Result;

use super::apply::{WriteContext, now};
use super::compare::{Ends, Found, Totals, both, compare, total};
use super::cycle::Cycle;
use super::deferred::write_order;
use super::dry_run::report_changes;
use super::event::{Event, Events};
use super::fill::{put, remove};
use super::guard::{guard, would_stop};
use super::held::Held;
use super::job::TableJob;
use super::keep::StateStore;
use super::key_collisions::refuse_collisions;
use super::options::SyncOptions;
use super::pair::{NotCompared, Pair};
use super::prepare::prepare;
use super::relink::{complete, unlink};
use super::retry::{release_equal, retry_held};
use super::work::Counts;
use super::{long_reads, versions};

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
        !self.tables.is_empty() && self.left_out().next().is_none() && self.tables.iter().all(fine)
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
    let mut report = round(ends, options, stop, events)?;
    report.rounds = 1;
    // Repeat if another program writes to B, or B alters the written rows.
    while !options.dry_run && report.rounds < ROUNDS && unfinished(&report) {
        let next = round(ends, options, stop, events)?;
        for (table, next) in report.tables.iter_mut().zip(next.tables) {
            table.applied += next.applied;
            (table.held, table.totals) = (next.held, next.totals.or(table.totals));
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
            && table.totals.is_some_and(|totals| !totals.equal())
    };
    report.tables.iter().any(|table| changed(table) || table.is_doubted)
}

fn round(
    ends: &mut Ends<'_>,
    options: &SyncOptions,
    stop: &AtomicBool,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    let pairs = prepare(ends, options, events)?;
    let addresses = (ends.0.address(), ends.1.address());
    let keep = StateStore::open(addresses, options.state_file.as_deref(), options.dry_run)?;
    let mut jobs = Vec::new();
    let ordered: Vec<&Pair> =
        write_order(&pairs.pairs).into_iter().map(|at| &pairs.pairs[at]).collect();
    for at in 0..ordered.len() {
        let kept = keep.load(ends.1, ordered[at])?;
        jobs.push(TableJob::new(&ordered, at, kept, ends.1.engine()));
    }
    let mut writing = WriteContext::new(options, stop, events, keep);
    let done = in_snapshot(ends, &mut jobs, &mut writing);
    let ended = both(ends, |end, _| end.end());
    done?;
    ended?;
    if options.prove && !options.dry_run {
        prove(ends.1, &mut jobs)?;
    }
    let tables = jobs.into_iter().map(TableJob::report).collect();
    let only_b = pairs.only_b.iter().map(|table| table.name.clone()).collect();
    Ok(SyncReport { tables, rounds: 0, only_b, not_synced: pairs.not_compared.clone() })
}

impl TableJob<'_> {
    fn is_compared_whole(&self) -> bool {
        let is_known = self.kept.mark.is_some() || self.kept.pending.is_some();
        self.pair.plan(0).version.is_none()
            || !is_known
            || versions::are_doubted(self.pair, &self.kept)
    }

    fn report(self) -> TableReport {
        let mut held: Vec<Held> = self.held.into_values().collect();
        held.sort_by(|a, b| a.key.cmp(&b.key));
        TableReport {
            table: self.pair.name().to_owned(),
            found: self.work.counts,
            applied: self.applied,
            held,
            totals: self.totals,
            put_aside: self.refused,
            why_put_aside: self.why_refused,
            is_doubted: self.is_doubted,
            columns_only_b: self.pair.agreement.only_b.clone(),
            columns_computed: self.pair.computed(),
        }
    }
}

fn in_snapshot(
    ends: &mut Ends<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let whole = jobs.iter().filter(|job| job.is_compared_whole()).map(|job| job.pair);
    let mut is_long = long_reads::is_long(ends, whole);
    compare_all(ends, jobs, writing, is_long)?;
    if !is_long && ends.0.snapshot_warning()?.is_some() && long_reads::is_long_write(ends.0, jobs)?
    {
        is_long = true;
        jobs.iter_mut().for_each(TableJob::begin_again);
        compare_all(ends, jobs, writing, is_long)?;
    }
    let guarded = guard(ends.1, jobs, writing.options);
    if writing.options.dry_run {
        jobs.iter_mut().try_for_each(|job| report_changes(ends, job, writing))?;
        return would_stop(guarded, writing.events);
    }
    guarded?;
    if is_long && let Some(warning) = ends.0.snapshot_warning()? {
        (writing.events)(Event::Note(&warning));
    }
    ends.1.end()?;
    let mut cycles = Cycle::all(jobs, ends.1.engine());
    for at in 0..jobs.len() {
        if let Some(cycle) = cycles.iter_mut().find(|cycle| cycle.tables.start == at) {
            cycle.put(ends, jobs, writing)?;
        }
        put(ends, jobs, at, writing)?;
        complete(ends.1, jobs, at, writing)?;
    }
    unlink(ends.1, jobs)?;
    for job in jobs.iter_mut().rev() {
        remove(ends.1, job, writing)?;
    }
    retry_held(ends, jobs, writing)?;
    release_equal(ends, jobs, writing)?;
    cycles.iter().for_each(|cycle| cycle.explain(jobs, writing.events));
    for job in jobs.iter_mut() {
        if !job.is_doubted && versions::missed_rows(ends, job)? {
            versions::doubt(job, writing.events);
            writing.save_position(ends.1, job.pair, &job.position)?;
        }
    }
    jobs.iter().for_each(|job| job.report_held(writing.events));
    Ok(())
}

/// Begins the snapshots, and finds out what is to be done. `is_long`: other programs must be able to write to A meanwhile.
fn compare_all(
    ends: &mut Ends<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    is_long: bool,
) -> Result<()> {
    let (horizon, _) = both(ends, |end, side| match is_long && side == 0 {
        true => end.begin_apart(),
        false => end.begin(),
    })?;
    for job in jobs.iter_mut() {
        (writing.events)(Event::Comparing { table: job.pair.name() });
        look(ends, job, horizon, writing.options)?;
        let differing = job.work.counts.all();
        (writing.events)(Event::Compared { table: job.pair.name(), differing });
    }
    Ok(())
}

fn look(
    ends: &mut Ends<'_>,
    job: &mut TableJob<'_>,
    horizon: Horizon,
    options: &SyncOptions,
) -> Result<()> {
    let has_version = job.pair.plan(0).version.is_some();
    // A held row may be what B lacks.
    if has_version && job.held.is_empty() && versions::b_went_back(ends.1, job.pair, &job.position)?
    {
        (job.position, job.went_back) = (job.position.unknown(), true);
    }
    if versions::are_doubted(job.pair, &job.kept) {
        job.position = job.position.unknown();
    }
    job.position.doubted = job.kept.doubted.saturating_sub(1);
    let was_synced = job.position.mark.is_some() || job.position.pending.is_some();
    if has_version && was_synced {
        let (pair, position) = (job.pair, &mut job.position);
        let plan = versions::look(ends, pair, position, horizon, options, &mut job.work)?;
        (job.since, job.walk, job.went_back) = (Some(plan.since), plan.walk, plan.went_back);
    } else if has_version && let Some(newest) = ends.0.newest(job.pair.plan(0))? {
        job.went_back |= job.kept.mark.as_ref().is_some_and(|mark| *mark > newest);
        job.position.saw(&newest, now(), versions::horizon_of(job.pair, horizon));
        job.position.walked_at = now();
    }
    job.is_first = job.walk == Range::ALL && !options.dry_run && can_fill(ends.1, job.pair)?;
    if job.is_first {
        job.work.add(Found::OnlyInA(Range::ALL, job.pair.a.rows.unwrap_or(0)))?;
    } else {
        let work = &mut job.work;
        let totals = compare(ends, job.pair, &job.walk, &mut |found| work.add(found))?;
        job.totals = (job.walk == Range::ALL).then_some(totals);
    }
    match job.is_first || job.work.counts.only_in_a > 0 {
        true => refuse_collisions(ends.0, job.pair),
        false => Ok(()),
    }
}

/// Whether B's table is empty and can be filled without comparing. Keys that are converted to another type must be
/// compared first, because two may collide.
fn can_fill(b: &mut dyn Endpoint, pair: &Pair) -> Result<bool> {
    let plan = pair.plan(0);
    let is_own = |column: &PlannedColumn| {
        let own = pair.a.column(&column.name).map(|column| column.kind);
        column.agreed == Type::Stored || own == Some(column.agreed)
    };
    if plan.is_multiset() || !plan.columns[..plan.key].iter().all(is_own) {
        return Ok(false);
    }
    // Do not query a table that has rows: ordering them may cost a scan.
    if pair.b.rows.unwrap_or(0) > 0 {
        return Ok(false);
    }
    Ok(b.nth_key(pair.plan(1), None, 1)?.is_none())
}

/// Compares B, where it was written, with what A's snapshot held.
fn prove(b: &mut dyn Endpoint, jobs: &mut [TableJob<'_>]) -> Result<()> {
    let unproved = |job: &&mut TableJob<'_>| {
        job.totals.is_some_and(|totals| job.applied.written() > 0 || !totals.equal())
    };
    let mut jobs = jobs.iter_mut().filter(unproved).peekable();
    if jobs.peek().is_none() {
        return Ok(());
    }
    b.begin()?;
    for job in jobs {
        let (rows, digest) = total(b, job.pair.plan(1), &Range::ALL)?;
        if let Some(totals) = &mut job.totals {
            (totals.rows[1], totals.digests[1]) = (rows, digest);
        }
    }
    b.end()
}
