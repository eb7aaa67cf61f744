//! The status of a running `sync --log`, which other threads can read while a round is stuck.
//!
//! The lag is computed when it is read, from the last time at which B was known to be current. It therefore keeps
//! growing without any help from the sync.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use serde::Serialize;
use syncline_base::error::Error;

use super::follower::{Follower, RoundSummary};
use super::status::PendingComparison;
use crate::endpoint::watch::{Cause, Retention};

/// How long the next round may be overdue before the status shows it.
const WAITING_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    #[default]
    Starting,
    Comparing,
    Following,
    /// The sync was following, and the next round is overdue.
    Waiting,
    Retrying,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct LastError {
    code: String,
    message: String,
}

/// The fields are those of the `status` line of `--json`.
#[derive(Debug, Clone, Default, Serialize)]
pub struct LogStatus {
    pub state: Activity,
    pub lag_seconds: f64,
    pub rounds: u64,
    pub written: u64,
    pub retained_log_bytes: Option<u64>,
    pub retained_log_limit_bytes: Option<u64>,
    pub comparing: Vec<PendingComparison>,
    pub comparisons: BTreeMap<Cause, u64>,
    /// In seconds of Unix time, for the table that was compared longest ago.
    pub last_comparison: Option<u64>,
    pub repaired: u64,
    pub held: usize,
    pub paused: usize,
    pub(crate) error: Option<LastError>,
}

/// When the tables of B were last known to be current.
struct Freshness {
    followed: Instant,
    /// A table under comparison keeps the time from before its comparison began.
    compared: HashMap<String, Instant>,
}

impl Freshness {
    fn advance<'a>(&mut self, to: Instant, compared: impl Iterator<Item = &'a String>) {
        let current_at = |table| self.compared.get(table).copied().unwrap_or(self.followed);
        self.compared = compared.map(|table| (table.clone(), current_at(table))).collect();
        self.followed = to;
    }

    fn lag(&self, now: Instant) -> Duration {
        now - self.compared.values().copied().fold(self.followed, Instant::min)
    }
}

struct Observed {
    status: LogStatus,
    freshness: Freshness,
    /// Since when a round or an answer of the log is outstanding.
    busy_since: Option<Instant>,
}

#[derive(Clone)]
pub struct Monitor(Arc<Mutex<Observed>>);

impl Default for Monitor {
    fn default() -> Monitor {
        let freshness = Freshness { followed: Instant::now(), compared: HashMap::new() };
        Monitor(Arc::new(Mutex::new(Observed {
            status: LogStatus::default(),
            freshness,
            busy_since: None,
        })))
    }
}

impl Monitor {
    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().expect("no panic while held")
    }

    pub fn status(&self) -> LogStatus {
        let observed = self.lock();
        let lag_seconds = observed.freshness.lag(Instant::now()).as_millis() as f64 / 1000.0;
        let is_overdue = observed.busy_since.is_some_and(|since| since.elapsed() >= WAITING_AFTER);
        let state = match observed.status.state {
            Activity::Following if is_overdue => Activity::Waiting,
            state => state,
        };
        LogStatus { state, lag_seconds, ..observed.status.clone() }
    }

    /// Records that the sync turns to A or B.
    pub(crate) fn record_attempt(&self) {
        self.lock().busy_since.get_or_insert_with(Instant::now);
    }

    /// Records a round whose snapshot was taken after `began`.
    pub(crate) fn record_round(&self, began: Instant, round: &RoundSummary, follower: &Follower) {
        let Observed { status, freshness, busy_since } = &mut *self.lock();
        status.written += round.written.iter().map(|(_, applied)| applied.written()).sum::<u64>();
        status.repaired += round.repaired.iter().map(|(_, rows)| rows).sum::<u64>();
        for (_, cause) in &round.begun {
            *status.comparisons.entry(*cause).or_default() += 1;
        }
        status.paused = follower.paused().len();
        if !round.is_written {
            return;
        }
        status.comparing = follower.comparisons();
        // A load ends only with the round that builds the indexes. A comparison within one round changes no state.
        let is_following = status.comparing.is_empty()
            && (follower.is_settled() || status.state == Activity::Following);
        status.state = if is_following { Activity::Following } else { Activity::Comparing };
        status.rounds += 1;
        status.held = follower.held_rows();
        status.last_comparison = follower.compared_at();
        status.error = None;
        *busy_since = None;
        freshness.advance(began, status.comparing.iter().map(|progress| &progress.table));
    }

    /// Records that the log has shown no change since the last written round.
    pub(crate) fn record_idle(&self) {
        let mut observed = self.lock();
        observed.freshness.followed = Instant::now();
        observed.busy_since = None;
    }

    pub(crate) fn record_retention(&self, retention: Retention) {
        let status = &mut self.lock().status;
        status.retained_log_bytes = retention.bytes;
        status.retained_log_limit_bytes = retention.limit_bytes;
    }

    pub(crate) fn record_error(&self, error: &Error) {
        let status = &mut self.lock().status;
        status.state = Activity::Retrying;
        status.error =
            Some(LastError { code: error.code().to_owned(), message: error.message().to_owned() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_lags_until_its_comparison_ends() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let tables = ["first".to_owned(), "second".to_owned()];
        let mut freshness = Freshness { followed: start, compared: HashMap::new() };
        freshness.advance(at(10), tables[..1].iter());
        freshness.advance(at(20), tables.iter());
        assert_eq!(freshness.lag(at(21)).as_secs(), 21);
        freshness.advance(at(30), tables[1..].iter());
        assert_eq!(freshness.lag(at(31)).as_secs(), 21);
        freshness.advance(at(40), [].iter());
        assert_eq!(freshness.lag(at(41)).as_secs(), 1);
    }
}
