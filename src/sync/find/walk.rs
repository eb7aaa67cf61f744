//! Chooses the range of each table that a round compares.
//!
//! A table whose position is trusted gets its share of the walk: the time since its last step, divided by `--walk`.
//! A step costs a query and a write in B, so very small shares accumulate over several rounds. All other tables are
//! compared in full.

use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Engine, Range};
use crate::error::Result;

use super::questions::{ask, ask_both};
use super::versions::{TINY, are_doubted};
use super::work::Work;
use crate::sync::job::TableJob;
use crate::sync::options::SyncOptions;
use crate::sync::record::position::SyncPosition;
use crate::sync::sides::{Side, Sides};
use crate::sync::write::apply::now;

/// A step is due after this part of `--walk`.
const STEP_SHARE: f64 = 0.01;
/// A step of this many rows is taken earlier.
const STEP_ROWS: u64 = 1_000;
/// Small steps per round. The tables' steps would otherwise all fall into the same round.
const SMALL_STEPS: usize = 25;
/// After this part of `--walk`, a step does not wait for other tables.
const OVERDUE_SHARE: f64 = 0.05;
/// The whole table is compared when this multiple of the outstanding deletes would exceed `--max-delete`.
const GUARD_MARGIN: u64 = 4;

/// The part of the table that is owed. A clock that was set back must not stop the walk.
fn share(position: &SyncPosition, options: &SyncOptions) -> f64 {
    now().abs_diff(position.walked_at) as f64 / options.walk_within.as_secs_f64().max(1.0)
}

pub(in crate::sync) fn is_due(position: &SyncPosition, options: &SyncOptions) -> bool {
    share(position, options) >= STEP_SHARE
}

/// Whether the whole table must be compared, regardless of the time.
pub(in crate::sync) fn needs_whole(job: &TableJob<'_>, options: &SyncOptions) -> bool {
    let counts = job.rows_of_a.zip(job.rows_in_b());
    let has_deletes =
        counts.is_some_and(|(a, b)| a <= TINY && b > a || nears_guard(job, a, b, options));
    !job.is_trusted || has_deletes || are_doubted(job.pair, &job.kept)
}

/// Whether the outstanding deletes must be found together. In steps, a mass delete would pass the guard, while ordinary
/// deletes that wait for the walk would add up until they trip the guard.
fn nears_guard(job: &TableJob<'_>, rows_of_a: u64, rows_of_b: u64, options: &SyncOptions) -> bool {
    let surplus = rows_of_b.saturating_sub(rows_of_a);
    job.may_delete
        && !options.yes
        && options.max_delete.exceeded_by(surplus.saturating_mul(GUARD_MARGIN), rows_of_b)
}

/// Counts the rows of a table in which a step has found deletes, unless the round has counted them already. If many
/// more deletes are outstanding, extends the step to the whole table and returns true.
pub(in crate::sync) fn extend_for_guard(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    options: &SyncOptions,
) -> Result<bool> {
    let has_deletes = job.may_delete && job.work.counts.only_in_b > 0;
    if !has_deletes || options.yes || job.is_whole() || job.rows_of_b.is_some() {
        return Ok(false);
    }
    let count = || vec![(job.pair, Measure::Count)];
    let (mut of_a, mut of_b) = ask_both(sides, &[count(), count()])?;
    let rows_of_b = of_b.take().rows;
    job.rows_of_b = Some(rows_of_b.saturating_sub(job.applied.inserted));
    if !nears_guard(job, of_a.take().rows, rows_of_b, options) {
        return Ok(false);
    }
    job.work = Work::new();
    advance(job, Range::ALL);
    Ok(true)
}

/// Sets each job's `walk`, and advances its position in memory.
pub(in crate::sync) fn plan(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    options: &SyncOptions,
) -> Result<()> {
    let is_file = |end: &dyn Endpoint| end.engine() == Engine::Sqlite && end.sends_every_row();
    let is_local = is_file(sides.a) && is_file(sides.b);
    let least = match options.walk_least {
        0 if is_local => TINY,
        least => least,
    };
    let mut steps = Vec::new();
    for job in jobs.iter_mut() {
        job.position.rows = job.rows_of_a;
        job.position.doubted = job.kept.doubted.saturating_sub(1);
        let (share, limit) = (share(&job.kept, options), job.kept.walk_limit);
        let rows = job.rows_of_a.or(job.pair.a.rows).unwrap_or(0);
        let owed = ((rows as f64 * share.min(1.0)).ceil() as u64).max(least).max(1);
        let step = owed.min(limit.unwrap_or(u64::MAX));
        let has_turn = share >= STEP_SHARE && steps.len() < SMALL_STEPS;
        if needs_whole(job, options) {
            advance(job, Range::ALL);
        } else if share >= 1.0 && step == owed {
            job.step = Some(step);
            advance(job, Range::ALL);
        } else if has_turn || least > 0 || owed >= STEP_ROWS || share >= OVERDUE_SHARE {
            job.step = Some(step);
            steps.push((job.at, step, step > rows / 2));
        }
        if job.step.is_some() {
            job.position.walk_limit = (step < owed).then(|| step + step.div_ceil(4));
        }
    }
    let question = |(at, step, _): &(usize, u64, bool)| {
        let step = usize::try_from(*step).unwrap_or(usize::MAX);
        (jobs[*at].pair, Measure::NthKey(jobs[*at].kept.walked.clone(), step))
    };
    let mut answers = ask(sides.a, Side::A, &steps.iter().map(question).collect::<Vec<_>>())?;
    for (at, _, is_large) in steps {
        let job = &mut jobs[at];
        // The last range has no end, so that B's rows behind A's last row are compared too.
        let upto = answers.take().key;
        // A nightly run must not spend its whole share on the few rows that the previous run left.
        let restarts = upto.is_none() && is_large && job.kept.walk_limit.is_none();
        let after = job.kept.walked.clone().filter(|_| !restarts);
        advance(job, Range { after, upto });
    }
    Ok(())
}

fn advance(job: &mut TableJob<'_>, range: Range) {
    job.position.walked.clone_from(&range.upto);
    job.position.walked_at = now();
    if range == Range::ALL {
        job.since = None;
    }
    job.walk = Some(range);
}

/// The position to save after the connection broke during a large step, so that the next step is smaller.
pub(in crate::sync) fn after_failure(job: &TableJob<'_>) -> Option<SyncPosition> {
    let step = job.step.filter(|step| *step >= STEP_ROWS)?;
    Some(SyncPosition { walk_limit: Some(step / 2), ..job.kept.clone() })
}
