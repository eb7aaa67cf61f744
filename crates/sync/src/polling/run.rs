//! One round of sync: compare, write, verify.
//!
//! ```text
//!  look       recent rows, new rows, ranges ─▶ work                           find
//!  guard      too many deletes? then nothing is written, or only new rows     guard
//!  put        tables in the order of parents, in batches                      write
//!  remove     tables in the order of children
//!  try again  what is held and due, as long as something of it goes in
//!  prove      B's digest beside that of A's snapshot
//! ```
//!
//! All of A is read in one snapshot: whatever is written there meanwhile is the next round's.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use syncline_base::error::Result;

use crate::endpoint::survey::Measure;
use crate::endpoint::{Applied, Endpoint, Engine, Range, Summary};
use crate::pair::loops::refuse_alias;
use crate::report::{SyncReport, TableReport};
use crate::write::write_differences;

use super::dry_run::report_changes;
use super::guard::{self, would_stop};
use super::look::look;
use crate::compare::questions::ask;
use crate::event::Events;
use crate::find::snapshot::{FileReading, Snapshot};
use crate::find::surplus;
use crate::find::versions;
use crate::give_way::OnWait;
use crate::give_way::{self, Patience};
use crate::guard::pause::Pauses;
use crate::guard::source_check;
use crate::guard::{deletes, reversed};
use crate::job::context::WriteContext;
use crate::job::deferred::write_order;
use crate::job::rate::Rate;
use crate::job::{Outcome, Saving, Scan, TableJob, Trust};
use crate::memory::SyncMemory;
use crate::memory::retries::Due;
use crate::options::SyncOptions;
use crate::pair::times::Seen;
use crate::pair::{Pair, Pairs};
use crate::record::held::Held;
use crate::record::keep::StateStore;
use crate::schema::counters;
use crate::schema::prepare::prepare;
use crate::schema::{bare, indexes};
use crate::sides::{Side, Sides};
use crate::site::filled;

/// The maximum of rounds if B keeps differing after it was written.
const ROUNDS: usize = 3;

/// Makes B equal to A.
pub fn sync_once(
    (a, b): &mut (&mut dyn Endpoint, &mut dyn Endpoint),
    options: &SyncOptions,
    stop: &AtomicBool,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    let context = RunContext { options, stop, on_wait: &|_, _| {} };
    sync_with_memory(&mut Sides { a: *a, b: *b }, context, &mut SyncMemory::default(), events)
}

/// Like [`sync_once`], for a process that has synced before.
pub(crate) fn sync_with_memory(
    sides: &mut Sides<'_>,
    context: RunContext<'_>,
    memory: &mut SyncMemory,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    let began = Instant::now();
    let mut pauses = Pauses::new(context.options);
    for (table, cause) in memory.obstacles.waiting(began) {
        pauses.refuse(table, cause.duplicate())?;
    }
    memory.guard.waiting.clear();
    let report = rounds(sides, context, &mut pauses, memory, events);
    memory.obstacles.update(pauses.causes(), began);
    report
}

fn rounds(
    sides: &mut Sides<'_>,
    context: RunContext<'_>,
    pauses: &mut Pauses,
    memory: &mut SyncMemory,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    let RunContext { options, stop, on_wait } = context;
    let patience = if pauses.is_enabled() { Patience::Short } else { Patience::Long };
    let mut run = Run {
        context,
        memory,
        unreported: UnreportedWrites::default(),
        reading: FileReading::Excerpt,
    };
    let mut attempt = |sides: &mut Sides<'_>, pauses: &mut Pauses| {
        give_way::retry(sides, stop, patience, events, on_wait, |sides, events| {
            give_way::until_sorted(|| run.round(sides, pauses, events))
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
            table.postponed_updates = next.postponed_updates;
            table.applied += next.applied;
            (table.held, table.totals) = (next.held, next.totals.or(table.totals));
            table.compared_at = next.compared_at;
            table.is_doubted = next.is_doubted;
            (table.put_aside, table.why_put_aside) = (next.put_aside, next.why_put_aside);
        }
        report.rounds += 1;
    }
    pauses.finish()?;
    report.truncated_times = run.memory.times.truncated();
    Ok(report)
}

fn unfinished(report: &SyncReport) -> bool {
    let changed = |table: &TableReport| {
        table.held.is_empty()
            && table.put_aside == 0
            && table.postponed_deletes + table.postponed_updates == 0
            && table.totals.is_some_and(|totals| !totals.equal())
    };
    report.tables.iter().any(|table| changed(table) || table.is_doubted)
}

/// What the caller passes to every round of a run.
#[derive(Clone, Copy)]
pub(crate) struct RunContext<'a> {
    pub options: &'a SyncOptions,
    pub stop: &'a AtomicBool,
    pub on_wait: OnWait<'a>,
}

/// What the attempts and rounds of one run share.
struct Run<'r> {
    context: RunContext<'r>,
    memory: &'r mut SyncMemory,
    unreported: UnreportedWrites,
    reading: FileReading,
}

impl Run<'_> {
    fn round(
        &mut self,
        sides: &mut Sides<'_>,
        pauses: &mut Pauses,
        events: &mut Events<'_>,
    ) -> Result<SyncReport> {
        loop {
            let reading = self.reading;
            match self.attempt(sides, pauses, events) {
                Err(_) if self.reading != reading => {}
                report => return report,
            }
        }
    }

    fn attempt(
        &mut self,
        sides: &mut Sides<'_>,
        pauses: &mut Pauses,
        events: &mut Events<'_>,
    ) -> Result<SyncReport> {
        let RunContext { options, stop, on_wait } = self.context;
        let rate = Rate::apply_to(sides, options.limit_rate);
        if !self.memory.are_addresses_checked {
            // Asking a gateway would cost each run from cron a round trip on a slow link.
            if !options.dry_run && sides.b.sends_every_row() {
                refuse_alias(sides, &options.selection)?;
            }
            let checked = reversed::refuse(sides, options, self.memory);
            if options.dry_run { would_stop(checked, events) } else { checked }?;
            self.memory.are_addresses_checked = true;
        }
        let mut pairs = prepare(sides, options, pauses, events, stop, |_, _, _| Ok(()))?;
        pairs.pairs =
            write_order(&pairs.pairs).into_iter().map(|at| pairs.pairs[at].clone()).collect();
        let mut keep = StateStore::for_sync(sides, options)?;
        keep.preload(sides.b)?;
        if !options.dry_run {
            keep.ensure_loaded_unfinished(sides.b)?;
        }
        let mut writing = WriteContext::new(options, stop, events, keep);
        writing.rate = rate;
        writing.on_wait = on_wait;
        writing.memory = std::mem::take(self.memory);
        let report = self.sync_tables(sides, &pairs, &mut writing, pauses);
        *self.memory = writing.memory;
        report
    }

    /// `pairs` are in write order.
    fn sync_tables(
        &mut self,
        sides: &mut Sides<'_>,
        pairs: &Pairs,
        writing: &mut WriteContext<'_>,
        pauses: &mut Pauses,
    ) -> Result<SyncReport> {
        let options = writing.options;
        let log_removals = writing.keep.log_removals(sides.b, &pairs.pairs)?;
        let resets_log = !log_removals.is_empty() && !options.dry_run;
        if resets_log {
            writing.keep.write(sides.b, pairs.pairs[0].plan_b(), &log_removals)?;
        }
        let mut jobs = Vec::new();
        let ordered = Vec::from_iter(&pairs.pairs);
        for at in 0..ordered.len() {
            let kept = writing.keep.load(sides.b, ordered[at])?;
            jobs.push(TableJob::new(&ordered, at, kept, sides.b.engine()));
        }
        pauses.apply(&mut jobs);
        source_check::load(sides, &mut jobs, &pairs.only_b, writing)?;
        // A new site has filled no column yet, which saves it a round trip.
        if !writing.sources.entries.is_empty() {
            for (table, cause) in filled::conflicts(sides, &pairs.pairs, writing)? {
                pauses.refuse(&table, cause)?;
            }
            pauses.restart_if_paused(&jobs)?;
        }
        deletes::load(sides.b, pauses, writing)?;
        guard::prepare(sides.b, &mut jobs, writing)?;
        let counters = counters::read(sides, &pairs.pairs, writing)?;
        let marks = Vec::from_iter(jobs.iter().map(|job| job.kept.mark.clone()));
        let done = self.in_snapshot(sides, &pairs.pairs, &mut jobs, writing, pauses);
        let ended = sides.both(|end, _| end.end());
        self.unreported.add(&jobs);
        done?;
        ended?;
        if resets_log {
            // A running `--log` has begun again meanwhile, and this round may have replaced its rows with older ones.
            writing.keep.write(sides.b, pairs.pairs[0].plan_b(), &log_removals)?;
        }
        for (job, mark) in jobs.iter().zip(&marks) {
            check_times(sides, job, mark.as_deref(), writing)?;
        }
        if !options.dry_run {
            constrain(sides, &pairs.pairs, &mut jobs, writing)?;
        }
        if !options.skip_idle_counts {
            // B may have been restored.
            writing.memory.counters.clear();
        }
        counters::catch_up(sides.b, counters, &pairs.pairs, writing)?;
        indexes::build(sides.b, &pairs.pairs, writing)?;
        if !options.dry_run {
            let is_loaded = |job: &TableJob<'_>| !job.has_unwritten_rows();
            let mut entries = deletes::record_sizes(sides.b, &jobs, is_loaded, writing)?;
            entries.extend(filled::update(sides.b, &pairs.pairs, writing)?);
            writing.save_if_allowed(sides.b, &entries, deletes::UNRECORDED)?;
        }
        if options.prove && !options.dry_run {
            prove(sides.b, &mut jobs, options)?;
        }
        self.unreported.move_into(&mut jobs);
        let tables = jobs.into_iter().map(|job| job.report(sides.b)).collect();
        let only_b = pairs.only_b.iter().map(|table| table.name.clone()).collect();
        let paused = pauses.report(source_check::vanished(&writing.sources, &pairs.only_b));
        let not_synced = pairs.not_compared.clone();
        Ok(SyncReport { tables, only_b, paused, not_synced, ..SyncReport::default() })
    }

    fn in_snapshot(
        &mut self,
        sides: &mut Sides<'_>,
        tables: &[Pair],
        jobs: &mut [TableJob<'_>],
        writing: &mut WriteContext<'_>,
        pauses: &mut Pauses,
    ) -> Result<()> {
        let options = writing.options;
        let mut snapshot = Snapshot::for_round(sides, jobs, options, self.reading)?;
        snapshot.check_lock(
            sides.a,
            options.pause_tables || sides.b.site().is_some(),
            writing.events,
        )?;
        let facts = snapshot.facts();
        writing.memory.retries.begin_round();
        let done = snapshot.with(sides.a, |a| {
            let sides = &mut Sides { a, b: &mut *sides.b };
            look(sides, jobs, facts, writing)?;
            let guarded = guard::guard(sides, jobs, writing, pauses);
            if options.dry_run {
                jobs.iter_mut().try_for_each(|job| report_changes(sides, job, writing))?;
                return would_stop(guarded, writing.events);
            }
            guarded?;
            write_and_record(sides, tables, jobs, writing)
        });
        if snapshot.was_too_small() {
            self.reading = FileReading::Copy;
        }
        done
    }
}

impl TableJob<'_> {
    fn report(self, b: &dyn Endpoint) -> TableReport {
        let mut held: Vec<Held> = self.held.rows.into_values().collect();
        held.sort_by(|a, b| a.key.cmp(&b.key));
        let Outcome { applied, skipped, postponed_deletes, postponed_updates, needs_another_round } =
            self.outcome;
        TableReport {
            table: self.pair.name().to_owned(),
            found: self.work.counts,
            applied,
            held,
            totals: self.scan.totals(),
            compared_at: self.position.compared_at,
            put_aside: skipped.as_ref().map_or(0, |skipped| skipped.rows),
            why_put_aside: skipped.map(|skipped| skipped.why).unwrap_or_default(),
            is_doubted: needs_another_round,
            columns_only_b: self.pair.agreement.only_b.clone(),
            columns_computed: self.pair.computed(),
            columns_central: self.pair.central_columns(b),
            postponed_deletes,
            postponed_updates,
        }
    }
}

fn write_and_record(
    sides: &mut Sides<'_>,
    tables: &[Pair],
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    sides.b.end()?;
    source_check::record(sides.b, jobs, writing)?;
    // The first writes may remove the evidence of a restore, which an interrupted round would need again.
    let void =
        jobs.iter().filter(|job| matches!(job.trust, Trust::Restored) && job.must_begin_anew());
    writing.save_positions(sides.b, void.map(|job| (job.pair, job.position.unknown())))?;
    write_differences(sides, tables, jobs, writing)?;
    for job in jobs.iter_mut() {
        versions::check_counts(sides.b, job, writing.events)?;
        surplus::check_after_writes(job, writing.memory.retries.due == Due::All);
        if job.outcome.needs_another_round {
            writing.memory.retries.wake_waiting();
        }
    }
    let unsaved = jobs.iter().filter(|job| matches!(job.saving, Saving::AtEnd)).map(|job| {
        (
            job.pair,
            if job.has_unwritten_rows() { job.position.unknown() } else { job.position.clone() },
        )
    });
    writing.save_positions(sides.b, unsaved)?;
    jobs.iter().for_each(|job| job.report_held(writing.events));
    Ok(())
}

/// Looks only at the rows that the round has read. `mark` is the table's mark before the round.
fn check_times(
    sides: &mut Sides<'_>,
    job: &TableJob<'_>,
    mark: Option<&[u8]>,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let times = &mut writing.memory.times;
    if matches!(job.scan, Scan::Whole(_) | Scan::FirstLoad(_)) {
        times.check(sides, job.pair, Seen::BothSides, writing.events)?;
    } else if job.outcome.applied.written() > 0 {
        times.check(sides, job.pair, Seen::Changes(mark), writing.events)?;
    }
    if writing.options.dry_run || !job.held.rows.is_empty() || job.outcome.skipped.is_some() {
        times.explain(sides.a, job.pair, writing.events)?;
    }
    Ok(())
}

/// Adds the constraints of tables that were loaded bare. The next round finds the rows that had to go for that.
fn constrain(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let pending = bare::pending(sides, pairs)?;
    bare::constrain(sides, pairs, pending, writing, &mut |b, at, writing| {
        jobs[at].outcome.needs_another_round = true;
        jobs[at].scan = Scan::Nothing;
        writing.keep.forget_positions(b, &pairs[at])
    })
}

/// Compares the tables of B that may have changed with what A's snapshot held.
fn prove(b: &mut dyn Endpoint, jobs: &mut [TableJob<'_>], options: &SyncOptions) -> Result<()> {
    // On a server, a write can change any other table. The list of triggers lacks rules, triggers on partitions and
    // those that MySQL hides, so only --follow relies on it: its next round compares the tables again.
    let may_change_others = |job: &TableJob<'_>| {
        job.outcome.applied.written() > 0
            && (!options.pause_tables || !job.pair.b.triggers.is_empty())
    };
    let checks_all = b.engine() != Engine::Sqlite && jobs.iter().any(may_change_others);
    let unproved = |job: &&mut TableJob<'_>| {
        job.scan.totals().is_some_and(|totals| {
            checks_all || job.outcome.applied.written() > 0 || !totals.equal()
        })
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
        if let Scan::Whole(Some(totals)) | Scan::FirstLoad(Some(totals)) = &mut job.scan {
            (totals.rows[Side::B], totals.digests[Side::B]) = (rows, digest);
        }
    }
    b.end()
}

/// Counts the rows written to each table across attempts, because only the last attempt produces a report.
#[derive(Default)]
struct UnreportedWrites(HashMap<String, Applied>);

impl UnreportedWrites {
    fn add(&mut self, jobs: &[TableJob<'_>]) {
        for job in jobs {
            *self.0.entry(job.pair.name().to_owned()).or_default() += job.outcome.applied;
        }
    }

    fn move_into(&mut self, jobs: &mut [TableJob<'_>]) {
        for job in jobs {
            job.outcome.applied = self.0.remove(job.pair.name()).unwrap_or_default();
        }
    }
}
