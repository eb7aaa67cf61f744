//! Uses the version column to find new rows and to detect restores.

use crate::endpoint::chunk::Difference;
use crate::endpoint::{Endpoint, Horizon, Key, Range, Type, reached_end, stop_reading};
use crate::error::Result;

use super::apply::now;
use super::compare::{Ends, LOOKED_UP, both};
use super::event::{Event, Events};
use super::job::TableJob;
use super::options::SyncOptions;
use super::pair::Pair;
use super::position::SyncPosition;
use super::work::Work;

/// The most keys above A's newest version to keep in memory.
const MOST_ABOVE: usize = 100_000;

/// What is to be done about one table with versions.
pub struct VersionScan {
    /// A has lost versions that it had: it was restored.
    pub went_back: bool,
    /// Read again from here on.
    pub since: Option<Key>,
    /// Compare this range, too.
    pub walk: Range,
}

/// Compares the versions of both snapshots. B's rows above A's newest version are overwritten if A has them, and
/// deleted otherwise.
pub fn look(
    ends: &mut Ends<'_>,
    pair: &Pair,
    position: &mut SyncPosition,
    horizon: Horizon,
    options: &SyncOptions,
    work: &mut Work,
) -> Result<VersionScan> {
    let (now, horizon) = (now(), horizon_of(pair, horizon));
    let newest = ends.0.newest(pair.plan(0))?;
    let went_back = position.go_back_to(newest.as_ref());
    // Late commits lie below the next mark, so read from the old mark once more.
    let since = position.mark.clone();
    position.ripen(now, horizon, options.overlap.as_secs());
    let above = above(ends, pair, newest.as_ref())?;
    let restored = |above: &Vec<(Key, bool)>| went_back && above.iter().any(|(_, in_a)| *in_a);
    let (above, walk) = match above {
        Some(above) if !restored(&above) => {
            (above, next_range(ends.0, pair, position, now, options)?)
        }
        // What was written since may differ anywhere.
        above => (above.unwrap_or_default(), whole(position, now)),
    };
    for (key, in_a) in above.iter().filter(|(key, _)| !walk.contains(key)) {
        let difference = if *in_a { Difference::Changed } else { Difference::OnlyInB };
        work.add_row(key, difference)?;
    }
    if let Some(newest) = &newest {
        position.saw(newest, now, horizon);
    }
    Ok(VersionScan { went_back, since, walk })
}

/// Rounds of full comparison after the version column missed a change.
const DOUBTED: u32 = 20;
/// Larger tables are neither counted nor compared whole for that: the walk has to do.
const SMALL: u64 = 1_000_000;

fn is_small(pair: &Pair) -> bool {
    [&pair.a, &pair.b].iter().all(|table| table.rows.is_none_or(|rows| rows <= SMALL))
}

/// Whether a recently missed change calls for a full comparison.
pub(super) fn are_doubted(pair: &Pair, kept: &SyncPosition) -> bool {
    kept.doubted > 0 && is_small(pair)
}

/// Whether A has more rows than B although all newer versions were written.
pub(super) fn missed_rows(ends: &mut Ends<'_>, job: &TableJob<'_>) -> Result<bool> {
    if job.since.is_none() || job.walk == Range::ALL || !is_small(job.pair) {
        return Ok(false);
    }
    let counted = both(ends, |end, side| end.count(job.pair.plan(side)))?;
    let (Some(of_a), Some(of_b)) = counted else { return Ok(false) };
    Ok(of_a > of_b + job.held.len() as u64 + job.refused)
}

/// Warns that the version column missed a change, and schedules full comparisons from now on.
pub(super) fn doubt(job: &mut TableJob<'_>, events: &mut Events<'_>) {
    let (plan, was_doubted) = (job.pair.plan(0), job.position.doubted > 0);
    job.position.doubted = DOUBTED;
    job.is_doubted = job.walk != Range::ALL && is_small(job.pair);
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
pub fn horizon_of(pair: &Pair, of_snapshot: Horizon) -> Horizon {
    let plan = pair.plan(0);
    let version = plan.version.and_then(|at| pair.a.column(&plan.columns[at].name));
    match version.map(|column| column.kind) {
        Some(Type::Timestamp { .. } | Type::Timestamptz { .. } | Type::Date) => Horizon::Untold,
        _ => of_snapshot,
    }
}

/// Whether B lacks what it had: it was restored, emptied, or recreated.
pub fn b_went_back(b: &mut dyn Endpoint, pair: &Pair, position: &SyncPosition) -> Result<bool> {
    let Some(mark) = &position.mark else { return Ok(false) };
    Ok(b.newest(pair.plan(1))?.is_none_or(|newest| newest < *mark))
}

/// The keys of B's rows above A's newest version, and whether A has them; none if they are so many that the whole table
/// is better compared.
fn above(
    ends: &mut Ends<'_>,
    pair: &Pair,
    newest: Option<&Key>,
) -> Result<Option<Vec<(Key, bool)>>> {
    let mut keys = Vec::new();
    let newest = (newest.map(Vec::as_slice), newest.is_some());
    let read = ends.1.since(pair.plan(1), newest.0, newest.1, &mut |key, _| {
        keys.push((key.to_vec(), false));
        if keys.len() <= MOST_ABOVE { Ok(()) } else { Err(stop_reading()) }
    });
    if !reached_end(read)? {
        return Ok(None);
    }
    keys.sort();
    for group in keys.chunks_mut(LOOKED_UP) {
        let wanted: Vec<Key> = group.iter().map(|(key, _)| key.clone()).collect();
        ends.0.rows(pair.plan(0), &wanted, &mut |key, _| {
            if let Ok(at) = group.binary_search_by(|(k, _)| k.as_slice().cmp(key)) {
                group[at].1 = true;
            }
            Ok(())
        })?;
    }
    Ok(Some(keys))
}

fn whole(position: &mut SyncPosition, now: u64) -> Range {
    (position.walked, position.walked_at) = (None, now);
    Range::ALL
}

/// The next range of the walk, so large that the whole table is compared within the stated time.
fn next_range(
    a: &mut dyn Endpoint,
    pair: &Pair,
    position: &mut SyncPosition,
    now: u64,
    options: &SyncOptions,
) -> Result<Range> {
    let rows = pair.a.rows.unwrap_or(0) as f64;
    let passed = now.saturating_sub(position.walked_at) as f64;
    let share = rows * passed / options.walk_within.as_secs_f64().max(1.0);
    let many = (share.ceil() as u64).max(options.walk_least);
    let after = position.walked.take();
    let upto =
        a.nth_key(pair.plan(0), after.as_ref(), usize::try_from(many).unwrap_or(usize::MAX))?;
    (position.walked, position.walked_at) = (upto.clone(), now);
    // The last range has no end: what B has behind A's last row is compared, too.
    Ok(Range { after, upto })
}

/// Use [`VersionScan`].
#[deprecated(note = "renamed to `VersionScan`")]
pub type Plan = VersionScan;
