//! Checks the versions of a single table. These functions are part of the library's interface; a round of
//! [`crate::sync::sync_once`] checks all tables together instead (`recent`, `walk`).

use crate::endpoint::chunk::Difference;
use crate::endpoint::{Endpoint, Horizon, Key, Range, reached_end, stop_reading};
use crate::error::Result;

use super::compare::LOOKED_UP;
use super::versions::horizon_of;
use super::work::Work;
use crate::sync::options::SyncOptions;
use crate::sync::pair::Pair;
use crate::sync::record::position::SyncPosition;
use crate::sync::sides::{Ends, Sides};
use crate::sync::write::apply::now;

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
    let sides = &mut Sides::of(ends);
    let (now, horizon) = (now(), horizon_of(pair, horizon));
    let newest = sides.a.newest(pair.plan_a())?;
    let went_back = position.go_back_to(newest.as_ref());
    // Late commits lie below the next mark, so read from the old mark once more.
    let since = position.mark.clone();
    position.ripen(now, horizon, options.overlap.as_secs());
    let above = above(sides, pair, newest.as_ref())?;
    let restored = |above: &Vec<(Key, bool)>| went_back && above.iter().any(|(_, in_a)| *in_a);
    let (above, walk) = match above {
        Some(above) if !restored(&above) => {
            (above, next_range(sides.a, pair, position, now, options)?)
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

/// Whether B lacks what it had: it was restored, emptied, or recreated.
pub fn b_went_back(b: &mut dyn Endpoint, pair: &Pair, position: &SyncPosition) -> Result<bool> {
    let Some(mark) = &position.mark else { return Ok(false) };
    Ok(b.newest(pair.plan_b())?.is_none_or(|newest| newest < *mark))
}

/// The keys of B's rows above A's newest version, and whether A has them; none if they are so many that the whole table
/// is better compared.
fn above(
    sides: &mut Sides<'_>,
    pair: &Pair,
    newest: Option<&Key>,
) -> Result<Option<Vec<(Key, bool)>>> {
    let mut keys = Vec::new();
    let newest = (newest.map(Vec::as_slice), newest.is_some());
    let read = sides.b.since(pair.plan_b(), newest.0, newest.1, &mut |key, _| {
        keys.push((key.to_vec(), false));
        if keys.len() <= MOST_ABOVE { Ok(()) } else { Err(stop_reading()) }
    });
    if !reached_end(read)? {
        return Ok(None);
    }
    keys.sort();
    for group in keys.chunks_mut(LOOKED_UP) {
        let wanted: Vec<Key> = group.iter().map(|(key, _)| key.clone()).collect();
        sides.a.rows(pair.plan_a(), &wanted, &mut |key, _| {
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
    let many = (share.ceil() as u64).max(options.walk_least).max(1);
    let after = position.walked.take();
    let upto =
        a.nth_key(pair.plan_a(), after.as_ref(), usize::try_from(many).unwrap_or(usize::MAX))?;
    (position.walked, position.walked_at) = (upto.clone(), now);
    // The last range has no end: what B has behind A's last row is compared, too.
    Ok(Range { after, upto })
}
