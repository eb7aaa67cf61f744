//! Chooses the range of each table that a round compares.
//!
//! A table whose position is trusted gets its share of the walk: the time since its last step, divided by `--walk`.
//! A step costs a query and a write in B, so very small shares accumulate over several rounds. All other tables are
//! compared in full.

use syncline_base::error::Result;

use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Engine, Range};

use super::versions::{CHEAP_ROWS, are_doubted};
use crate::compare::questions::ask;

use crate::job::{Scan, TableJob};
use crate::options::SyncOptions;
use crate::record::now;
use crate::record::position::SyncPosition;
use crate::sides::{Side, Sides};

/// A step is due after this part of `--walk`.
const STEP_SHARE: f64 = 0.01;
/// A step of this many rows is taken earlier.
const STEP_ROWS: u64 = 1_000;
/// The rows by which a step may exceed its estimate.
const STEP_MARGIN: u64 = 16;
/// Small steps per round. The tables' steps would otherwise all fall into the same round.
const SMALL_STEPS: usize = 25;
/// After this part of `--walk`, a step does not wait for other tables.
const OVERDUE_SHARE: f64 = 0.05;

/// The part of the table that is owed. A clock that was set back must not stop the walk.
fn share(position: &SyncPosition, options: &SyncOptions) -> f64 {
    now().abs_diff(position.walked_at) as f64 / options.walk_within.as_secs_f64().max(1.0)
}

pub(crate) fn is_due(position: &SyncPosition, options: &SyncOptions) -> bool {
    share(position, options) >= STEP_SHARE
}

/// The rows that the walk owes a table of `rows` rows.
fn owed(job: &TableJob<'_>, rows: u64, least: u64, options: &SyncOptions) -> u64 {
    ((rows as f64 * share(&job.kept, options).min(1.0)).ceil() as u64).max(least).max(1)
}

/// More rows than the table's next step is going to have.
pub(super) fn most_rows(job: &TableJob<'_>, least: u64, options: &SyncOptions) -> u64 {
    let rows = job.kept.rows.max(job.pair.a.rows).unwrap_or(0);
    owed(job, rows, least, options).saturating_mul(2).saturating_add(STEP_MARGIN)
}

/// The rows that each round compares at least.
pub(super) fn least_rows(sides: &Sides<'_>, options: &SyncOptions) -> u64 {
    let is_file = |end: &dyn Endpoint| end.engine() == Engine::Sqlite && end.sends_every_row();
    match options.walk_least {
        0 if is_file(sides.a) && is_file(sides.b) => CHEAP_ROWS,
        least => least,
    }
}

/// Sets each job's `scan`, and advances its position in memory.
pub(crate) fn plan(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    options: &SyncOptions,
) -> Result<()> {
    let least = least_rows(sides, options);
    let mut steps = Vec::new();
    for job in jobs.iter_mut() {
        job.position.rows = job.counted.a;
        job.position.doubted = job.kept.doubted.saturating_sub(1);
        let (share, limit) = (share(&job.kept, options), job.kept.walk_limit);
        let rows = job.counted.a.or(job.pair.a.rows).unwrap_or(0);
        let owed = owed(job, rows, least, options);
        let step = owed.min(limit.unwrap_or(u64::MAX));
        let has_turn = share >= STEP_SHARE && steps.len() < SMALL_STEPS;
        if !job.trust.is_confirmed() || are_doubted(job.pair, &job.kept) {
            advance(job, Scan::Whole(None));
            continue;
        }
        if share >= 1.0 && step == owed {
            advance(job, Scan::Step(Range::ALL, step));
        } else if has_turn || least > 0 || owed >= STEP_ROWS || share >= OVERDUE_SHARE {
            steps.push((job.at, step, step > rows / 2));
        } else {
            continue;
        }
        job.position.walk_limit = (step < owed).then(|| step + step.div_ceil(4));
    }
    let question = |(at, step, _): &(usize, u64, bool)| {
        let step = usize::try_from(*step).unwrap_or(usize::MAX);
        (jobs[*at].pair, Measure::NthKey(jobs[*at].kept.walked.clone(), step))
    };
    let mut answers = ask(sides.a, Side::A, &steps.iter().map(question).collect::<Vec<_>>())?;
    for (at, step, is_large) in steps {
        let job = &mut jobs[at];
        // The last range has no end, so that B's rows behind A's last row are compared too.
        let upto = answers.take().key;
        // A nightly run must not spend its whole share on the few rows that the previous run left.
        let restarts = upto.is_none() && is_large && job.kept.walk_limit.is_none();
        let after = job.kept.walked.clone().filter(|_| !restarts);
        advance(job, Scan::Step(Range { after, upto }, step));
    }
    Ok(())
}

pub(super) fn advance(job: &mut TableJob<'_>, scan: Scan) {
    job.position.walked = scan.range().and_then(|range| range.upto.clone());
    job.position.walked_at = now();
    if scan.is_whole() {
        job.trust.forget_new_rows();
    }
    job.scan = scan;
}

/// The position to save after the connection broke during a large step, so that the next step is smaller.
pub(crate) fn after_failure(job: &TableJob<'_>) -> Option<SyncPosition> {
    let Scan::Step(_, step @ STEP_ROWS..) = job.scan else { return None };
    Some(SyncPosition { walk_limit: Some(step / 2), ..job.kept.clone() })
}
