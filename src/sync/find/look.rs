//! Finds out what a round has to write, in a number of round trips that does not depend on the number of tables.
//!
//! A comparison can take long on a slow link, so new rows are written before it. That is only done for tables whose
//! recent rows show that A is the right source (`recent`). A single run promises to write nothing if the delete guard
//! stops it, so it compares first, unless the guard is off or the connection breaks during the comparison.

use crate::codes;
use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Engine, PlannedColumn, Range, Summary, Type};
use crate::error::{Kind, Result};

use super::compare::{Found, Totals, find_differences, totals};
use super::long_reads::{is_long, is_long_write};
use super::questions::{Question, ask, ask_both};
use super::recent;
use super::versions::{TINY, are_doubted};
use super::walk;
use crate::sync::event::Event;
use crate::sync::guard::key_collisions::refuse_collisions;
use crate::sync::guard::source_check;
use crate::sync::job::TableJob;
use crate::sync::pair::Pair;
use crate::sync::sides::{Side, Sides};
use crate::sync::write::apply::{WriteContext, now};
use crate::sync::write::blocked::cycle::Cycle;
use crate::sync::write::blocked::relink::complete;
use crate::sync::write::fill::put;

/// Begins the snapshots, and fills each job's `work`. Returns whether A was asked for a snapshot that lets other
/// programs write meanwhile.
pub(in crate::sync) fn look(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<bool> {
    let whole = jobs.iter().filter(|job| !job.kept.is_known() || are_doubted(job.pair, &job.kept));
    if !is_long(sides, whole.map(|job| job.pair)) {
        let horizon = sides.a.begin()?;
        recent::check(sides, jobs, horizon, writing.options)?;
        let blocks_writers = sides.a.snapshot_warning()?.is_some();
        let whole =
            jobs.iter().filter(|job| walk::needs_whole(job, writing.options)).map(|job| job.pair);
        if !(blocks_writers && (is_long(sides, whole) || is_long_write(sides.a, jobs)?)) {
            send_and_compare(sides, jobs, writing)?;
            if !(blocks_writers && is_long_write(sides.a, jobs)?) {
                return Ok(false);
            }
        }
        jobs.iter_mut().for_each(TableJob::begin_again);
    }
    let horizon = sides.a.begin_apart()?;
    recent::check(sides, jobs, horizon, writing.options)?;
    send_and_compare(sides, jobs, writing)?;
    Ok(true)
}

fn send_and_compare(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let options = writing.options;
    if !options.dry_run && (options.pause_tables || options.yes) {
        put_new_rows(sides, jobs, writing)?;
    }
    walk::plan(sides, jobs, options)?;
    let Err(error) = compare_ranges(sides, jobs, writing) else { return Ok(()) };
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
    if !jobs.iter().any(|job| job.is_trusted) {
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
    if jobs.iter().all(|job| job.since.is_none()) {
        return Ok(());
    }
    source_check::record(sides.b, jobs, writing)?;
    let cycles = Cycle::all(jobs, sides.b.engine());
    for at in 0..jobs.len() {
        let job = &mut jobs[at];
        let is_in_cycle = cycles.iter().any(|cycle| cycle.tables.contains(&at))
            || job.deferred.parents.iter().any(|parent| *parent > at);
        if job.since.is_none() || is_in_cycle {
            continue;
        }
        put(sides, jobs, at, writing)?;
        complete(sides.b, jobs, at, writing)?;
        let job = &mut jobs[at];
        // If rows were skipped, the table's ordinary turn tries all new rows again.
        if std::mem::take(&mut job.refused) == 0 {
            job.since = None;
            if job.recent.is_empty() {
                job.kept = job.position.clone();
            }
        }
    }
    Ok(())
}

fn compare_ranges(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if jobs.iter().any(|job| job.walk.is_some() || !job.recent.is_empty()) {
        sides.b.begin()?;
    }
    let surveyed = survey_ranges(sides, jobs, writing.options.dry_run)?;
    for (job, surveyed) in jobs.iter_mut().zip(surveyed) {
        (writing.events)(Event::Comparing { table: job.pair.name() });
        compare_table(sides, job, surveyed)?;
        if walk::extend_for_guard(sides, job, writing.options)? {
            compare_table(sides, job, None)?;
        }
        let differing = job.work.counts.all();
        (writing.events)(Event::Compared { table: job.pair.name(), differing });
    }
    Ok(())
}

/// Finds the tables that are empty in B, and returns each job's totals where a survey is the cheapest way to them.
fn survey_ranges(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    is_dry_run: bool,
) -> Result<Vec<Option<Totals>>> {
    let mut questions: [Vec<Question<'_>>; 2] = Default::default();
    let mut surveyed = Vec::new();
    for job in jobs.iter_mut() {
        let Some(range) = &job.walk else { continue };
        let may_fill = job.is_whole() && !is_dry_run && may_fill(job.pair);
        if job.is_whole() && is_compared_alone(sides, job.pair) {
            job.is_first = may_fill && sides.b.nth_key(job.pair.plan_b(), None, 1)?.is_none();
            continue;
        }
        // A's digest is not needed if B turns out to be empty.
        if !may_fill {
            questions[Side::A].push((job.pair, Measure::range(range)));
        }
        questions[Side::B].push((job.pair, Measure::range(range)));
        surveyed.push((job.at, may_fill));
    }
    let (mut of_a, mut of_b) = ask_both(sides, &questions)?;
    let paired =
        |a: Summary, b: &Summary| Totals { rows: [a.rows, b.rows], digests: [a.digest, b.digest] };
    let mut totals = vec![None; jobs.len()];
    let mut postponed = Vec::new();
    for (at, may_fill) in surveyed {
        let in_b = of_b.take();
        match may_fill {
            true if in_b.rows == 0 => jobs[at].is_first = true,
            true => postponed.push((at, in_b)),
            false => totals[at] = Some(paired(of_a.take(), &in_b)),
        }
    }
    let whole = postponed.iter().map(|(at, _)| (jobs[*at].pair, Measure::range(&Range::ALL)));
    let mut of_a = ask(sides.a, Side::A, &whole.collect::<Vec<_>>())?;
    for (at, in_b) in postponed {
        totals[at] = Some(paired(of_a.take(), &in_b));
    }
    Ok(totals)
}

/// An endpoint remembers the scan of one table only, so a surveyed table that differs is scanned twice. For a large
/// table, that is only worth the saved round trip to a gateway.
fn is_compared_alone(sides: &Sides<'_>, pair: &Pair) -> bool {
    let is_direct = |end: &dyn Endpoint| end.sends_every_row() && end.engine() != Engine::Sqlite;
    let has_gateway = !sides.a.sends_every_row() || !sides.b.sends_every_row();
    let is_large = pair.a.rows.max(pair.b.rows).is_some_and(|rows| rows > TINY);
    is_large && (!has_gateway || is_direct(sides.b))
}

fn compare_table(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    surveyed: Option<Totals>,
) -> Result<()> {
    if job.is_first {
        job.work.add(Found::OnlyInA(Range::ALL, job.pair.a.rows.unwrap_or(0)))?;
    } else if let Some(range) = &job.walk {
        let totals = surveyed.map_or_else(|| totals(sides, job.pair, range), Ok)?;
        find_differences(sides, job.pair, range, totals, &mut |found| job.work.add(found))?;
        job.totals = job.is_whole().then_some(totals);
    }
    if job.walk.as_ref().is_some_and(|range| range.upto.is_none()) {
        job.position.compared_at = Some(now());
    }
    for (key, difference) in std::mem::take(&mut job.recent) {
        if !job.walks_over(&key) {
            job.work.add_row(&key, difference)?;
        }
    }
    match job.is_first || job.work.counts.only_in_a > 0 {
        true => refuse_collisions(sides.a, job.pair),
        false => Ok(()),
    }
}

/// Whether B's table may be empty, and could then be filled without comparing. Keys that are converted to another type
/// must be compared first, because two may collide.
fn may_fill(pair: &Pair) -> bool {
    let plan = pair.plan_a();
    let is_own = |column: &PlannedColumn| {
        let own = pair.a.column(&column.name).map(|column| column.kind);
        column.agreed == Type::Stored || own == Some(column.agreed)
    };
    !plan.is_multiset()
        && plan.columns[..plan.key].iter().all(is_own)
        && pair.b.rows.unwrap_or(0) == 0
        && pair.a.rows != Some(0)
}
