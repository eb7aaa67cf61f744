//! When a copy is checked, and when a failed rebuild is retried.

use std::time::{Duration, Instant};

use syncline_base::change::{Chain, Standing, Version};

/// Applied commits postpone a full check, but only up to this many intervals: otherwise the reader of a busy writer
/// would never be recounted.
const MOST_POSTPONED: u32 = 4;

/// After a failed rebuild a reader pauses this many times as long as the attempt took.
const REBUILD_PAUSE: u32 = 10;

/// A writer recounts this soon after a write, …
const SOON: Duration = Duration::from_secs(10);
/// … if that takes no more than one part in so many of the time.
const SMALL_PART: u32 = 100;
/// It never spends more than one part in so many on recounts.
const LARGEST_PART: u32 = 20;

/// How long a writer pauses after a recount that `took` so long.
pub fn recount_pause(every: Duration, took: Duration) -> Duration {
    SOON.max(took * SMALL_PART).min(every.max(took * LARGEST_PART))
}

/// The pause after a check of a file's indexes, or of a backup's objects, that `took` so long.
pub fn check_pause(every: Duration, took: Duration) -> Duration {
    every.max(took * SMALL_PART)
}

/// The timer of a reader's full check.
pub struct FullCheckTimer {
    every: Duration,
    started: Instant,
    pub due: Instant,
}

impl FullCheckTimer {
    pub fn start(every: Duration, now: Instant) -> FullCheckTimer {
        FullCheckTimer { every, started: now, due: now + every }
    }

    /// Commits were applied, and the digest of each agreed.
    pub fn postpone(&mut self, now: Instant) {
        self.due = (now + self.every).min(self.started + self.every * MOST_POSTPONED);
    }
}

/// When to retry a full copy of a source whose rows did not give its digest.
pub struct RebuildBackoff {
    verified: Version,
    chain: Chain,
    /// The retry if the source has moved. A busy writer always moves, and each attempt copies everything.
    early: Instant,
    /// The retry if it has not: its rows may have been repaired without a trace.
    late: Instant,
    has_moved: bool,
}

impl RebuildBackoff {
    pub fn new(source: &Standing, took: Duration, every: Duration, now: Instant) -> RebuildBackoff {
        let (verified, chain) = (source.verified, source.position.chain);
        let (early, late) = (now + took * REBUILD_PAUSE, now + every);
        RebuildBackoff { verified, chain, early, late, has_moved: false }
    }

    /// A source that was verified in the meantime is retried at once.
    pub fn may_retry(&mut self, source: &Standing, now: Instant) -> bool {
        self.has_moved = source.position.chain != self.chain;
        source.verified != self.verified || now >= self.early_retry().unwrap_or(self.late)
    }

    pub fn early_retry(&self) -> Option<Instant> {
        self.has_moved.then_some(self.early)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{TERM_0, node, standing, with};

    #[test]
    fn a_small_database_is_recounted_soon_and_a_large_one_seldom() {
        let every = Duration::from_secs(300);
        let after = |took| recount_pause(every, Duration::from_millis(took)).as_secs();
        assert_eq!([after(0), after(100), after(1_000)], [10, 10, 100]);
        assert_eq!([after(10_000), after(60_000)], [300, 1_200]);
    }

    #[test]
    fn checks_take_no_more_than_a_hundredth_of_the_time() {
        let after = |took| check_pause(Duration::from_secs(300), Duration::from_secs(took));
        assert_eq!([0, 3, 10].map(|took| after(took).as_secs()), [300, 300, 1_000]);
    }

    #[test]
    fn commits_postpone_a_full_check_up_to_four_intervals() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut timer = FullCheckTimer::start(Duration::from_secs(10), start);
        assert_eq!(timer.due, at(10));
        for (now, due) in [(5, 15), (29, 39), (31, 40), (50, 40)] {
            timer.postpone(at(now));
            assert_eq!(timer.due, at(due), "at {now}");
        }
    }

    #[test]
    fn a_rebuild_is_retried_late_but_early_if_the_source_has_moved_and_at_once_if_it_was_verified()
    {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let (same, moved) = (standing(&node(0, TERM_0, 5)), standing(&node(0, TERM_0, 6)));
        let (took, every) = (Duration::from_secs(2), Duration::from_secs(300));
        let mut backoff = RebuildBackoff::new(&same, took, every, start);
        assert_eq!(
            [20, 299, 300].map(|now| backoff.may_retry(&same, at(now))),
            [false, false, true]
        );
        assert_eq!(backoff.early_retry(), None);
        assert_eq!([19, 20].map(|now| backoff.may_retry(&moved, at(now))), [false, true]);
        assert_eq!(backoff.early_retry(), Some(at(20)));
        assert!(backoff.may_retry(&with(&same, |it| it.verified = Version(5)), start));
    }
}
