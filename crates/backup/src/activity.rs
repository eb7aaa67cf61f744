//! What the commits of a backup have changed, for a person who looks for the moment before a mistake.
//!
//! A backup may have millions of commits, so reading ends after [`READ_FOR`], or at a damaged object. Each result says how
//! far it has got.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::Serialize;
use syncline_base::change::{Timestamp, Version};
use syncline_base::error::Result;

use super::catalog::Catalog;
use super::restore::{CommitSummary, Moment};

const READ_FOR: Duration = Duration::from_secs(2);
/// The commits that are shown on each side of a point.
const NEIGHBOURS: u64 = 5;
/// The time between the first and the last commit is divided into so many slots.
const SLOTS: u64 = 120;
const MAX_STEPS: usize = 20;

/// The sum of some commits.
#[derive(Default, Serialize)]
struct Changes {
    /// Those that have changed a row or the schema.
    commits: u64,
    /// The first ones, such as `DROP TABLE orders`.
    steps: Vec<String>,
    all_steps: usize,
    /// Inserted, updated and deleted rows, by table.
    rows: BTreeMap<String, [u64; 3]>,
}

impl Changes {
    fn add(&mut self, commit: &CommitSummary) {
        self.commits += u64::from(weight(commit) > 0);
        self.steps.extend(commit.steps.iter().take(MAX_STEPS - self.steps.len()).cloned());
        self.all_steps += commit.steps.len();
        for (table, counts) in &commit.rows {
            let sums = self.rows.entry(table.clone()).or_default();
            *sums = [0, 1, 2].map(|kind| sums[kind] + counts[kind]);
        }
    }
}

#[derive(Serialize)]
struct ShownCommit {
    version: u64,
    at: String,
    #[serde(flatten)]
    changes: Changes,
}

impl ShownCommit {
    fn of(commit: &CommitSummary) -> ShownCommit {
        let mut changes = Changes::default();
        changes.add(commit);
        ShownCommit { version: commit.position.version.0, at: commit.at.to_string(), changes }
    }
}

#[derive(Serialize)]
pub struct RestorePoint {
    version: u64,
    around: Vec<ShownCommit>,
    /// What a restore into the database would undo, as far as `later_up_to`.
    later: Changes,
    later_up_to: u64,
}

#[derive(Serialize)]
pub struct Activity {
    /// The largest commit of each slot that has any, oldest first.
    largest: Vec<ShownCommit>,
    /// Older commits were not read. None if all were.
    read_after: Option<u64>,
}

/// A dropped table has no rows in its commit, and yet is the likeliest mistake.
fn weight(commit: &CommitSummary) -> u64 {
    if commit.steps.iter().any(|step| step.starts_with("DROP TABLE")) {
        return u64::MAX;
    }
    commit.rows.values().flatten().sum::<u64>() + commit.steps.len() as u64
}

impl Catalog {
    /// Fails where a restore would not find the moment.
    pub fn describe(&mut self, moment: Moment) -> Result<RestorePoint> {
        let version = self.find(moment)?;
        // A damaged neighbour does not keep the moment from being restored.
        let around = self.around(version, NEIGHBOURS).unwrap_or_default();
        let (last, until) = (self.range_of(version)?.last(), Instant::now() + READ_FOR);
        let mut later = Changes::default();
        let later_up_to = self.summarize(version, last, until, |commit| later.add(&commit));
        Ok(RestorePoint {
            version: version.0,
            around: around.iter().map(ShownCommit::of).collect(),
            later,
            later_up_to: later_up_to.0,
        })
    }

    /// Reads the newest segments first, because most mistakes are recent.
    pub fn activity(&mut self) -> Activity {
        let until = Instant::now() + READ_FOR;
        let ranges = self.history.ranges.clone();
        let first = ranges.first().map_or(Timestamp(0), |range| range.snapshots[0].time());
        let last = self.history.ends_at().unwrap_or(first);
        let slot_micros = last.0.saturating_sub(first.0) / SLOTS + 1;

        let mut largest: BTreeMap<u64, CommitSummary> = BTreeMap::new();
        let mut read_after = None;
        for span in ranges.iter().flat_map(|range| &range.spans).rev() {
            let reached = self.summarize(span.after, span.last, until, |commit| {
                let slot = (commit.at.0.saturating_sub(first.0) / slot_micros).min(SLOTS);
                if weight(&commit) > largest.get(&slot).map_or(0, weight) {
                    largest.insert(slot, commit);
                }
            });
            if reached < span.last {
                read_after = Some(span.last.0);
                break;
            }
        }
        Activity { largest: largest.values().map(ShownCommit::of).collect(), read_after }
    }

    /// Returns the last version that `each` has got.
    fn summarize(
        &mut self,
        after: Version,
        last: Version,
        until: Instant,
        mut each: impl FnMut(CommitSummary),
    ) -> Version {
        let mut reached = after;
        // An error only shortens the result. Checking the backup reports it.
        let _ = self.each_commit(after, last, &mut |commit, parts| {
            each(CommitSummary::of(commit, parts)?);
            reached = commit.version();
            Ok(Instant::now() < until)
        });
        reached
    }
}
