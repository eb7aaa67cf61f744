//! Finds out what a round has to write, in a number of round trips that does not depend on the number of tables.
//!
//! A comparison can take long on a slow link, so new rows are written before it. That is only done for tables whose
//! recent rows show that A is the right source (`recent`). A single run promises to write nothing if the delete guard
//! stops it, so it compares first, unless the guard is off or the connection breaks during the comparison.

use syncline_base::codes;
use syncline_base::error::{Kind, Result};

use crate::compare::questions::ask_both;
use crate::endpoint::survey::Measure;
use crate::find::ranges::compare_ranges;
use crate::find::snapshot::SnapshotFacts;
use crate::find::versions::is_counted;
use crate::find::{recent, walk};
use crate::guard::source_check;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::limit::DeleteLimit;
use crate::sides::Sides;
use crate::write::blocked::cycle::Cycle;
use crate::write::blocked::relink::complete;
use crate::write::fill::put;

/// Fills each job's `work`. A's snapshot has begun.
pub(crate) fn look(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    snapshot: SnapshotFacts,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let options = writing.options;
    recent::check(sides, jobs, snapshot.horizon, options)?;
    let may_write_early = options.yes || options.pause_tables;
    if !options.dry_run && may_write_early {
        put_new_rows(sides, jobs, writing)?;
    }
    walk::plan(sides, jobs, options)?;
    let Err(error) = compare_ranges(sides, jobs, snapshot, writing) else { return Ok(()) };
    if !options.dry_run && error.kind() == Kind::Unavailable && error.code() != codes::ENDPOINT_BUSY
    {
        // The first error is the one to report.
        let _ = salvage(sides, jobs, writing);
    }
    Err(error)
}

/// After the connection broke during the comparison: shortens the walk's next steps, and writes the new rows.
fn salvage(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if !jobs.iter().any(|job| job.trust.is_confirmed()) {
        return Ok(());
    }
    sides.b.end()?;
    for job in jobs.iter_mut() {
        if let Some(position) = walk::after_failure(job) {
            writing.save_position(sides.b, job.pair, &position)?;
            job.kept = position;
        }
        job.begin_again();
    }
    let horizon = sides.a.begin_apart()?;
    recent::check(sides, jobs, horizon, writing.options)?;
    put_new_rows(sides, jobs, writing)
}

/// Writes the new rows of trusted tables. A row whose parent comes later in the round is held until then.
fn put_new_rows(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    // Another source must not be recorded before the guard has accepted it.
    let is_new_source = jobs.iter().any(|job| writing.sources.predecessor(job.pair).is_some());
    if is_new_source && !writing.options.yes
        || jobs.iter().all(|job| job.trust.new_rows().is_none())
    {
        return Ok(());
    }
    if writing.options.unattended_guard && is_guard_likely(sides, jobs, writing)? {
        return Ok(());
    }
    source_check::record(sides.b, jobs, writing)?;
    let cycles = Cycle::all(jobs, sides.b.engine());
    for at in 0..jobs.len() {
        let job = &mut jobs[at];
        let is_in_cycle = cycles.iter().any(|cycle| cycle.tables.contains(&at))
            || job.links.deferred.parents.iter().any(|parent| *parent > at);
        if job.trust.new_rows().is_none() || is_in_cycle || would_be_paused(job, writing) {
            continue;
        }
        put(sides, jobs, at, writing)?;
        complete(sides.b, jobs, at, writing)?;
        let job = &mut jobs[at];
        if job.has_unwritten_rows() {
            // The table's ordinary turn tries all new rows again.
            job.outcome.skipped = None;
            job.outcome.postponed_updates = 0;
        } else {
            job.trust.forget_new_rows();
            if !job.trust.has_recent() {
                job.kept = job.position.clone();
            }
        }
    }
    Ok(())
}

/// Whether B's surplus alone may trip the guard, or the new versions may be updates that must wait.
fn would_be_paused(job: &TableJob<'_>, writing: &WriteContext<'_>) -> bool {
    let limit = DeleteLimit::of(job.pair.name(), writing.options);
    let is_suspect = limit == DeleteLimit::BySize && writing.memory.guard.is_table_missing;
    let Some((a, b)) = job.counted.a.zip(job.rows_in_b()) else { return is_suspect };
    let new = job.trust.new_rows().map_or(0, |new| new.count);
    limit.may_stop(b.saturating_sub(a), b) || is_suspect && limit.may_stop(new, b)
}

/// Whether the guard is pausing a table, or the row counts show that it is about to. New versions may be updates, which
/// must then wait in all tables.
fn is_guard_likely(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &WriteContext<'_>,
) -> Result<bool> {
    if writing.options.yes {
        return Ok(false);
    }
    let is_uncounted = |job: &TableJob<'_>| {
        !job.trust.is_confirmed() && job.counted.b.is_none() && is_counted(job.pair)
    };
    let uncounted = || {
        jobs.iter().filter(|job| is_uncounted(job)).map(|job| (job.pair, Measure::Count)).collect()
    };
    let (mut of_a, mut of_b) = ask_both(sides, &[uncounted(), uncounted()])?;
    for job in jobs.iter_mut().filter(|job| is_uncounted(job)) {
        job.counted.a = Some(of_a.take().rows);
        job.count_b(of_b.take().rows);
    }
    let guard = &writing.memory.guard;
    let mut tables =
        jobs.iter().map(|job| job.pair.name()).chain(guard.paused.iter().map(|it| &**it));
    Ok(tables.any(|table| guard.is_stopped(table))
        || jobs.iter().any(|job| would_be_paused(job, writing)))
}
