//! Finds the rows that A has deleted from a table with a version column, without waiting for the walk.
//!
//! A deleted row leaves no version. It shows as a surplus in B's row count, or as a unique value that B still has. A
//! *search* then compares the digests of the keys alone, and narrows the ranges that differ.
//!
//! A search reads all keys on both sides, so searches get a bounded share of the time. The guard does not wait for that:
//! in small steps, a mass delete would pass it, while ordinary deletes would add up until they trip it.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::Result;

use super::snapshot::SnapshotFacts;
use crate::compare::questions::ask_both;
use crate::compare::{Found, compare};
use crate::endpoint::Range;
use crate::endpoint::chunk::Difference;
use crate::endpoint::survey::Measure;
use crate::job::{Saving, Scan, TableJob};
use crate::limit::DeleteLimit;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::record::now;
use crate::record::position::SyncPosition;
use crate::sides::Sides;

/// Searches and counts take at most one part in this many of the time, for each table.
const TIME_MULTIPLE: u32 = 50;
/// Searches may use so much time ahead of their share.
const BURST: Duration = Duration::from_secs(10);
/// A search cannot wait if this multiple of the surplus would trip the guard.
const GUARD_MARGIN: u64 = 4;

fn can_afford(position: &SyncPosition) -> bool {
    position.searches_paid_until <= Some(now() + (BURST * TIME_MULTIPLE).as_secs())
}

fn pay(job: &mut TableJob<'_>, cost: Duration) {
    let seconds = (cost * TIME_MULTIPLE).as_secs();
    if seconds > 0 {
        let paid_until = job.position.searches_paid_until.unwrap_or(0).max(now());
        job.position.searches_paid_until = Some(paid_until + seconds);
    }
}

/// B's rows beyond A's count, if both were counted. Deletes that B has refused are known, and do not count.
pub(crate) fn surplus(job: &TableJob<'_>) -> Option<u64> {
    let refused = job.held.rows.values().filter(|held| held.row.is_empty()).count() as u64;
    Some(job.rows_in_b()?.saturating_sub(job.counted.a? + refused))
}

/// Whether the counts allow for more deletes than the guard does. Each new row may be an insert that hides a delete.
pub(super) fn may_trip_guard(job: &TableJob<'_>, options: &SyncOptions) -> bool {
    let Some((a, b)) = job.counted.a.zip(job.rows_in_b()) else { return false };
    let new = job.trust.new_rows().map_or(0, |new| new.count);
    DeleteLimit::of(job.pair.name(), options).may_stop((b + new).saturating_sub(a), b)
}

/// Adds the deletes outside the job's scan to its work, if there is a reason to search for them. Returns whether it has
/// searched.
pub(super) fn search_if_due(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    snapshot: SnapshotFacts,
    options: &SyncOptions,
) -> Result<bool> {
    if job.scan.is_whole() {
        job.position.has_surplus = false;
        return Ok(false);
    }
    if !job.may_delete() {
        return Ok(false);
    }
    let started = Instant::now();
    let is_affordable = can_afford(&job.position);
    // A large table is not counted in every round, and a count that is not in the excerpt would cost a copy.
    let has_turn = matches!(job.scan, Scan::Step(..))
        || job.position.newest != job.kept.newest
        || job.outcome.applied.written() > 0;
    let wants_count =
        job.counted.a.is_none() && has_turn && is_affordable && snapshot.cost.is_some();
    let has_deletes = job.work.counts.only_in_b > 0 && !options.yes;
    if surplus(job).is_none() && (wants_count || has_deletes) {
        let count = || vec![(job.pair, Measure::Count)];
        let (mut of_a, mut of_b) = ask_both(sides, &[count(), count()])?;
        job.counted.a = Some(of_a.take().rows);
        job.count_b(of_b.take().rows);
        pay(job, started.elapsed());
    }
    let (surplus, rows) = (surplus(job).unwrap_or(0), job.rows_in_b().unwrap_or(0));
    let known = job.work.counts.only_in_b + job.trust.recent_deletes();
    let limit = DeleteLimit::of(job.pair.name(), options);
    let nears_guard = limit.may_stop(surplus.saturating_mul(GUARD_MARGIN), rows);
    let is_wanted = surplus > known || job.position.has_surplus || may_trip_guard(job, options);
    if !(is_wanted && (is_affordable || nears_guard)) {
        return Ok(false);
    }
    let started = Instant::now();
    search(sides, job)?;
    job.position.has_surplus = false;
    pay(job, started.elapsed() + snapshot.cost.unwrap_or_default());
    Ok(true)
}

fn search(sides: &mut Sides<'_>, job: &mut TableJob<'_>) -> Result<()> {
    let mut keys: Pair = job.pair.clone();
    keys.agreement.a = job.pair.plan_a().only_key();
    keys.agreement.b = job.pair.plan_b().only_key();
    compare(sides, &keys, &Range::ALL, &mut |found| {
        let Found::Rows(rows) = found else { return Ok(()) };
        for (key, difference) in rows {
            if difference == Difference::OnlyInB && !job.scan.covers(&key) {
                job.work.add_row(&key, difference)?;
            }
        }
        Ok(())
    })
    .map(drop)
}

/// After the writes: asks for a search in the next round, if they have revealed a deleted row.
pub(crate) fn check_after_writes(job: &mut TableJob<'_>, retries_held: bool) {
    if job.scan.is_whole() || !job.may_delete() || job.has_unwritten_rows() {
        return;
    }
    let is_blocked = job.held.rows.iter().any(|(key, held)| {
        held.code == codes::VALUE_TAKEN && (retries_held || job.held.is_fresh(key))
    });
    // A row that B lacks because it is held can hide a row that B has too many. A's own counts still show the delete.
    let applied = job.outcome.applied;
    let gained = applied.inserted + job.held.added().count() as u64;
    let has_shrunk = !job.held.rows.is_empty()
        && job
            .kept
            .rows
            .zip(job.counted.a)
            .is_some_and(|(old, new)| old + gained > new + applied.deleted);
    if is_blocked || has_shrunk || surplus(job).is_some_and(|surplus| surplus > 0) {
        job.position.has_surplus = true;
        job.outcome.needs_another_round |= can_afford(&job.position);
        job.saving = Saving::AtEnd;
    }
}
