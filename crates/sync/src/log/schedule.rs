//! When the follower does the work that no change in the log asks for.

use std::time::{Duration, Instant};

use syncline_base::backoff::Backoff;

/// A round without changes lets the source remove its log.
const IDLE_ROUND_INTERVAL: Duration = Duration::from_secs(10);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Retrying held rows takes at most one part in this many of the time.
const RETRY_COST_MULTIPLE: u32 = 10;
/// Nothing announces a change of B's schema.
const REVIEW_INTERVAL: Duration = Duration::from_secs(600);
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);

pub(super) struct RoundSchedule {
    round_at: Instant,
    /// When B's stamps are checked.
    verify_at: Instant,
    /// When the tables are searched for those whose walk is due.
    walk_at: Instant,
    /// When B's counters follow A's.
    counters_at: Instant,
    /// When the held rows are tried again.
    retry_at: Instant,
    /// When the tables are described again, and the paused ones are tried.
    review_at: Instant,
    /// Whether `review_at` was brought forward because of a problem.
    is_review_early: bool,
    pauses: Backoff,
}

impl RoundSchedule {
    pub fn new() -> RoundSchedule {
        let now = Instant::now();
        RoundSchedule {
            round_at: now,
            verify_at: now,
            walk_at: now,
            counters_at: now,
            retry_at: now,
            review_at: now,
            is_review_early: false,
            pauses: Backoff::new(MIN_PAUSE, MAX_PAUSE),
        }
    }

    /// The time until a round is due without a change in the log.
    pub fn until_round(&self, has_held_rows: bool) -> Duration {
        let at = self.round_at.min(self.review_at);
        let at = if has_held_rows { at.min(self.retry_at) } else { at };
        at.saturating_duration_since(Instant::now())
    }

    pub fn take_verification(&mut self) -> bool {
        take(&mut self.verify_at, UPKEEP_INTERVAL)
    }

    pub fn take_walk(&mut self) -> bool {
        take(&mut self.walk_at, UPKEEP_INTERVAL)
    }

    pub fn take_counters(&mut self) -> bool {
        take(&mut self.counters_at, IDLE_ROUND_INTERVAL)
    }

    pub fn take_review(&mut self) -> bool {
        let is_due = take(&mut self.review_at, REVIEW_INTERVAL);
        if is_due && !std::mem::take(&mut self.is_review_early) {
            self.pauses.reset();
        }
        is_due
    }

    pub fn review_soon(&mut self) {
        if !std::mem::replace(&mut self.is_review_early, true) {
            self.review_at = Instant::now() + self.pauses.next_pause();
        }
    }

    pub fn is_retry_due(&self) -> bool {
        self.retry_at <= Instant::now()
    }

    pub fn round_written(&mut self, took: Duration, has_retried: bool) {
        self.round_at = Instant::now() + IDLE_ROUND_INTERVAL;
        if has_retried {
            self.retry_at =
                Instant::now() + (took * RETRY_COST_MULTIPLE).clamp(MIN_PAUSE, MAX_PAUSE);
        }
    }
}

/// Returns whether `at` has come, and then moves it on.
fn take(at: &mut Instant, interval: Duration) -> bool {
    let is_due = *at <= Instant::now();
    if is_due {
        *at = Instant::now() + interval;
    }
    is_due
}
