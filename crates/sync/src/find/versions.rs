//! Decides how far a version column can be relied on, and notices when it has missed a change.

use syncline_base::error::Result;

use crate::endpoint::{Endpoint, Horizon, Type};

use crate::compare::questions::count;
use crate::event::{Event, Events};
use crate::job::{Saving, TableJob};
use crate::pair::Pair;
use crate::record::position::SyncPosition;

/// Comparing this many rows costs about as much as a round trip.
pub(super) const CHEAP_ROWS: u64 = 10_000;
/// Counting the rows that match a condition reads their keys, which is too costly for larger tables.
const MAX_COUNTED_WITH_FILTER: u64 = 50_000;
/// Rounds of full comparison after the version column missed a change.
const DOUBTED: u32 = 20;
/// Larger tables are neither counted nor compared whole for that: the walk has to do.
const SMALL: u64 = 1_000_000;

fn is_small(pair: &Pair) -> bool {
    [&pair.a, &pair.b].iter().all(|table| table.rows.is_none_or(|rows| rows <= SMALL))
}

/// Whether a recently missed change calls for a full comparison.
pub(crate) fn are_doubted(pair: &Pair, kept: &SyncPosition) -> bool {
    kept.doubted > 0 && is_small(pair)
}

/// Whether rounds count the table's rows.
pub(crate) fn is_counted(pair: &Pair) -> bool {
    match pair.plan_a().filter {
        Some(_) => pair.a.rows.is_none_or(|rows| rows <= MAX_COUNTED_WITH_FILTER),
        // B's size is no reason to skip the count: A may just have lost most of its rows.
        None => pair.a.rows.is_none_or(|rows| rows <= SMALL),
    }
}

/// Compares the row counts after the writes, and schedules a full comparison if B lacks rows.
pub(crate) fn check_counts(
    b: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    events: &mut Events<'_>,
) -> Result<()> {
    let (Some(of_a), Some(of_b)) = (job.counted.a, job.rows_in_b()) else { return Ok(()) };
    if job.scan.is_whole() || job.outcome.needs_another_round || job.has_unwritten_rows() {
        return Ok(());
    }
    let held = job.held.rows.len() as u64;
    // A batch that was repeated after a lost response reports too few inserts, so B is counted again.
    if of_a > of_b + held && of_a > count(b, job.pair.plan_b())? + held {
        doubt(job, events);
        job.saving = Saving::AtEnd;
    }
    Ok(())
}

/// Warns that the version column missed a change, and schedules full comparisons from now on.
pub(crate) fn doubt(job: &mut TableJob<'_>, events: &mut Events<'_>) {
    let (plan, was_doubted) = (job.pair.plan_a(), job.position.doubted > 0);
    job.position.doubted = DOUBTED;
    job.outcome.needs_another_round = !job.scan.is_whole() && is_small(job.pair);
    let Some(column) = plan.version.map(|at| &plan.columns[at].name).filter(|_| !was_doubted)
    else {
        return;
    };
    let then = match is_small(job.pair) {
        true => format!("all rows are compared in the next {DOUBTED} rounds"),
        false => {
            "such rows are synced only by the full comparison that --walk schedules".to_owned()
        }
    };
    events(Event::Note(&format!(
        "{}: some rows differed although their {column} had not increased; {then}. Either another \
         program writes to B, or {column} does not increase across the whole table with every insert \
         and update (a per-row counter does not). In that case, leave out --version-column",
        job.pair.name()
    )));
}

/// The horizon for this version column. A timestamp is often taken before its transaction gets a number or a lock, so
/// only the overlap covers it.
pub(super) fn horizon_of(pair: &Pair, of_snapshot: Horizon) -> Horizon {
    let plan = pair.plan_a();
    let version = plan.version.and_then(|at| pair.a.column(&plan.columns[at].name));
    match version.map(|column| column.kind) {
        Some(Type::Timestamp { .. } | Type::Timestamptz { .. } | Type::Date) => Horizon::Untold,
        _ => of_snapshot,
    }
}
