//! Compares the range of each table that the round has chosen, with few round trips for many tables.

use syncline_base::error::Result;

use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Engine, PlannedColumn, Range, Summary, Type};

use super::snapshot::SnapshotFacts;
use super::surplus;
use super::versions::CHEAP_ROWS;
use super::walk;
use crate::compare::key_collisions::refuse_collisions;
use crate::compare::questions::{Question, ask, ask_both};
use crate::compare::work::Work;
use crate::compare::{Found, Totals, find_differences, rows_of, totals};
use crate::endpoint::chunk::Difference;
use crate::event::Event;
use crate::job::context::WriteContext;
use crate::job::{Scan, TableJob};
use crate::pair::Pair;
use crate::record::now;
use crate::sides::{Side, Sides};

/// Compares all rows if the round would update or delete any, so that the job's counts are those of the whole table. A
/// table that only gains rows keeps its position.
pub(crate) fn count_all_changes(sides: &mut Sides<'_>, job: &mut TableJob<'_>) -> Result<()> {
    let changed = job.work.counts.changed + job.work.counts.only_in_b;
    let has_changes = changed + surplus::surplus(job).unwrap_or(0) > 0;
    if job.scan.is_whole() || !(has_changes || has_new_version_of_old_row(sides, job)?) {
        return Ok(());
    }
    job.work = Work::new();
    walk::advance(job, Scan::Whole(None));
    compare_range(sides, job, None)
}

fn has_new_version_of_old_row(sides: &mut Sides<'_>, job: &TableJob<'_>) -> Result<bool> {
    let Some(new) = job.trust.new_rows() else { return Ok(false) };
    if new.count > CHEAP_ROWS {
        // So many lookups cost more than a comparison.
        return Ok(true);
    }
    let mut keys = Vec::new();
    sides.a.since(job.pair.plan_a(), Some(&new.from), false, &mut |key, _| {
        keys.push(key.to_vec());
        Ok(())
    })?;
    Ok(!rows_of(sides.b, &job.pair.plan_b().only_key(), &keys)?.is_empty())
}

/// Adds the differences in each job's scan, its deleted rows and its recent rows to its work.
pub(crate) fn compare_ranges(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    snapshot: SnapshotFacts,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if jobs.iter().any(|job| job.scan.range().is_some() || job.trust.has_recent()) {
        sides.b.begin()?;
    }
    let surveyed = survey_ranges(sides, jobs, writing.options.dry_run)?;
    for (job, surveyed) in jobs.iter_mut().zip(surveyed) {
        (writing.events)(Event::Comparing { table: job.pair.name() });
        compare_range(sides, job, surveyed)?;
        let has_all_deletes = surplus::search_if_due(sides, job, snapshot, writing.options)?;
        for (key, difference) in job.trust.take_recent() {
            let is_found =
                job.scan.covers(&key) || has_all_deletes && difference == Difference::OnlyInB;
            if !is_found {
                job.work.add_row(&key, difference)?;
            }
        }
        if job.scan.is_first_load() || job.work.counts.only_in_a > 0 {
            refuse_collisions(sides.a, job.pair)?;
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
        let Some(range) = job.scan.range() else { continue };
        let may_fill = job.scan.is_whole() && !is_dry_run && may_fill(job.pair);
        if job.scan.is_whole() && is_compared_alone(sides, job.pair) {
            if may_fill && sides.b.nth_key(job.pair.plan_b(), None, 1)?.is_none() {
                job.scan = Scan::FirstLoad(None);
            }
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
            true if in_b.rows == 0 => jobs[at].scan = Scan::FirstLoad(None),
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
    let is_large = pair.a.rows.max(pair.b.rows).is_some_and(|rows| rows > CHEAP_ROWS);
    is_large && (!has_gateway || is_direct(sides.b))
}

/// Adds the differences in the job's scan to its work.
fn compare_range(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    surveyed: Option<Totals>,
) -> Result<()> {
    let Some(range) = job.scan.range().cloned() else { return Ok(()) };
    if job.scan.is_first_load() {
        job.count_b(0);
        job.work.add(Found::OnlyInA(Range::ALL, job.pair.a.rows.unwrap_or(0)))?;
    } else {
        let totals = surveyed.map_or_else(|| totals(sides, job.pair, &range), Ok)?;
        find_differences(sides, job.pair, &range, totals, &mut |found| job.work.add(found))?;
        if job.scan.is_whole() {
            job.scan = Scan::Whole(Some(totals));
            job.counted.a = Some(totals.rows[Side::A]);
            job.count_b(totals.rows[Side::B]);
        }
    }
    if range.upto.is_none() {
        job.position.compared_at = Some(now());
    }
    Ok(())
}

/// Whether B's table may be empty, and could then be filled without comparing. Keys that are converted to another type
/// must be compared first, because two may collide.
fn may_fill(pair: &Pair) -> bool {
    let plan = pair.plan_a();
    let is_own = |column: &PlannedColumn| {
        let own = pair.a.column(&column.name).map(|column| column.kind);
        match column.agreed {
            Type::Stored => true,
            Type::Number { .. } => {
                matches!(own, Some(Type::Integer | Type::Decimal { exact: true }))
            }
            agreed => own == Some(agreed),
        }
    };
    !plan.is_multiset()
        && plan.columns[..plan.key].iter().all(is_own)
        && pair.b.rows.unwrap_or(0) == 0
        && pair.a.rows != Some(0)
}
