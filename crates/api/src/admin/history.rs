//! The last ten minutes of every database, one sample a second, for an operator who arrives after an incident.
//!
//! ```text
//!   metrics ── once a second ──▶ difference to the last ──▶ ring of 600 ──▶ GET …/history?after=AT
//! ```
//!
//! A sample tells how things stood (state, position, lag) and what was done in the second before it
//! (reads, commits and their groups, how long they took, and repairs). A ring takes about 100 KiB, whatever
//! the database does. Sampling reads counters and never waits for storage.
//!
//! # What is left out
//!
//! Longer times, and keeping them: `GET /metrics` is for that. A node that restarts begins anew.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::{StatusCode, Uri};
use serde_json::{Value, json};
use syncline_base::change::{Clock, SystemClock, Timestamp};
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_engine::{Database, MetricsSnapshot, Times};

use crate::http::params::query;
use crate::http::reply::{self, ApiResult};

/// How often a sample is taken.
pub(crate) const EVERY: Duration = Duration::from_secs(1);
/// Samples that are kept of a database.
const KEPT: usize = 600;
/// Samples that are kept of all databases together.
const KEPT_OF_ALL: usize = 100 * KEPT;

/// What [`Sample::row`] gives, in order.
const COLUMNS: [&str; 21] = [
    "at",
    "state",
    "version",
    "verified",
    "behind",
    "stale_ms",
    "commits",
    "groups",
    "p50_us",
    "p99_us",
    "incremental",
    "rewind",
    "diff",
    "full",
    "mismatches",
    "grade",
    "epoch",
    "reads",
    "read_p50_us",
    "read_p99_us",
    "span_ms",
];

/// One second.
#[derive(Debug, Clone)]
struct Sample {
    /// Its end, in milliseconds since 1970.
    at: u64,
    /// Much more than a second if the process was paused.
    span_ms: u64,
    state: &'static str,
    grade: &'static str,
    version: u64,
    verified: u64,
    behind: u64,
    stale_ms: u64,
    commits: u64,
    groups: u64,
    /// Commit latency in microseconds: p50 and p99.
    took: [Option<u64>; 2],
    healed: [u64; 4],
    mismatches: u64,
    epoch: u64,
    reads: u64,
    /// Their latency, like `took`.
    reads_took: [Option<u64>; 2],
}

impl Sample {
    /// The counters' differences between two snapshots, and the gauges of the later one.
    fn between(earlier: &MetricsSnapshot, later: &MetricsSnapshot) -> Sample {
        let times = later.times.since(&earlier.times);
        let reads = later.reads.since(&earlier.reads);
        let percentiles = |times: &Times| {
            [50, 99].map(|percent| times.percentile(percent).map(|took| took.as_micros() as u64))
        };
        let healed = |rung: usize| later.healed[rung].saturating_sub(earlier.healed[rung]);
        Sample {
            at: later.at.0 / 1000,
            span_ms: later.at.since(earlier.at).as_millis() as u64,
            state: later.state.as_str(),
            grade: later.grade.as_str(),
            version: later.version.0,
            verified: later.verified.0,
            behind: later.behind,
            stale_ms: later.stale.as_millis() as u64,
            commits: times.count(),
            groups: later.groups.saturating_sub(earlier.groups),
            took: percentiles(&times),
            healed: [0, 1, 2, 3].map(healed),
            mismatches: later.mismatches.saturating_sub(earlier.mismatches),
            epoch: later.epoch.0,
            reads: reads.count(),
            reads_took: percentiles(&reads),
        }
    }

    fn row(&self) -> Value {
        let [p50, p99] = self.took;
        let [incremental, rewind, diff, full] = self.healed;
        json!([
            self.at,
            self.state,
            self.version,
            self.verified,
            self.behind,
            self.stale_ms,
            self.commits,
            self.groups,
            p50,
            p99,
            incremental,
            rewind,
            diff,
            full,
            self.mismatches,
            self.grade,
            self.epoch,
            self.reads,
            self.reads_took[0],
            self.reads_took[1],
            self.span_ms,
        ])
    }
}

/// The samples of one database.
#[derive(Default)]
struct Ring {
    last: Option<MetricsSnapshot>,
    samples: VecDeque<Sample>,
}

impl Ring {
    fn take(&mut self, kept: usize, snapshot: MetricsSnapshot) {
        if let Some(last) = &self.last {
            self.samples.push_back(Sample::between(last, &snapshot));
        }
        if self.samples.len() > kept {
            self.samples.pop_front();
        }
        self.last = Some(snapshot);
    }

    fn after(&self, at: u64) -> Vec<Value> {
        self.samples.iter().filter(|sample| sample.at > at).map(Sample::row).collect()
    }
}

/// The samples of a node's databases, by key. A placed one has some from the first request for them until it closes.
pub(crate) struct Histories {
    rings: Mutex<HashMap<String, Ring>>,
    started: Timestamp,
}

fn kept_of_each(databases: usize) -> usize {
    (KEPT_OF_ALL / databases.max(1)).clamp(1, KEPT)
}

impl Histories {
    pub fn of(databases: &HashMap<String, Database>) -> Histories {
        let rings = databases.keys().map(|name| (name.clone(), Ring::default())).collect();
        Histories { rings: Mutex::new(rings), started: SystemClock.now() }
    }

    fn rings(&self) -> MutexGuard<'_, HashMap<String, Ring>> {
        self.rings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn sample(
        &self,
        configured: &HashMap<String, Database>,
        open_placed: impl Fn() -> Vec<Database>,
    ) {
        let mut rings = self.rings();
        let mut placed = HashMap::new();
        if rings.len() > configured.len() {
            placed.extend(
                open_placed().into_iter().map(|database| (database.options().key(), database)),
            );
        }
        let kept = kept_of_each(rings.len());
        rings.retain(|key, ring| {
            let Some(database) = configured.get(key).or_else(|| placed.get(key)) else {
                return false;
            };
            ring.take(kept, database.metrics_snapshot());
            true
        });
    }

    /// `GET /v1/databases/{db}/history?after=AT`: the samples taken after that millisecond.
    pub fn answer(&self, database: &Database, uri: &Uri) -> ApiResult {
        let after = query(uri, "after").map_or(Ok(0), |text| {
            text.parse::<u64>().map_err(|_| {
                Error::invalid(
                    codes::QUERY_INVALID,
                    format!("{text:?} is not a valid value for `after`"),
                )
                .hint("give milliseconds since 1970, such as the `at` of the last sample")
            })
        })?;
        let mut rings = self.rings();
        let rows = rings.entry(database.options().key()).or_default().after(after);
        let history = json!({
            "started": self.started.0 / 1000,
            "every_ms": EVERY.as_millis() as u64,
            "kept": kept_of_each(rings.len()),
            "columns": COLUMNS,
            "rows": rows,
        });
        Ok(reply::json(StatusCode::OK, &history))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::{Epoch, Version};
    use syncline_engine::State;

    fn snapshot(second: u64, healed: [u64; 4]) -> MetricsSnapshot {
        MetricsSnapshot {
            at: Timestamp(second * 1_000_000),
            state: State::Ok,
            grade: Default::default(),
            version: Version(10 * second),
            verified: Version(3),
            behind: 2,
            stale: Duration::from_millis(40),
            groups: 5 * second,
            times: Times::default(),
            reads: Times::default(),
            epoch: Epoch(4),
            healed,
            mismatches: 0,
        }
    }

    #[test]
    fn a_sample_says_what_its_second_brought() {
        let mut ring = Ring::default();
        ring.take(KEPT, snapshot(1, [7, 0, 0, 0]));
        assert!(ring.samples.is_empty(), "nothing is known of the time before the first look");
        ring.take(KEPT, snapshot(2, [9, 1, 0, 0]));
        let expected = json!([
            2000, "ok", 20, 3, 2, 40, 0, 5, null, null, 2, 1, 0, 0, 0, "ok", 4, 0, null, null, 1000
        ]);
        assert_eq!(ring.after(0), [expected]);
        assert_eq!(ring.samples[0].row().as_array().unwrap().len(), COLUMNS.len());
    }

    #[test]
    fn no_more_is_kept_than_said_and_only_what_is_new_is_told() {
        let mut ring = Ring::default();
        (0..KEPT as u64 + 50).for_each(|second| ring.take(KEPT, snapshot(second, [0; 4])));
        assert_eq!(ring.samples.len(), KEPT);
        assert_eq!(ring.after(0)[0][0], 50_000, "the oldest ones have gone");
        assert_eq!(ring.after(647_000).len(), 2);
        assert!(ring.after(649_000).is_empty());
    }
}
