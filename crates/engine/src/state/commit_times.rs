//! Histograms of the times of commits and reads. The difference of two readings is the histogram of the time between them.
//!
//! ```text
//! bucket  0    1    2    3    4    5    6    7    8  …     two to each doubling
//! from    8   12   16   24   32   48   64   96  128  … µs
//! ```
//!
//! # What is left out
//!
//! How long a write waited for its turn: a commit's time begins with its group.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Times are counted in so many buckets: the last begins at about 12 s.
const BUCKETS: usize = 42;
/// The first bucket ends above 2^FIRST µs.
const FIRST: u32 = 3;

/// Counts events by their duration, from any thread.
#[derive(Debug)]
pub(crate) struct TimeHistogram([AtomicU64; BUCKETS]);

impl Default for TimeHistogram {
    fn default() -> Self {
        TimeHistogram(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl TimeHistogram {
    pub fn read(&self) -> Times {
        Times(std::array::from_fn(|i| self.0[i].load(Relaxed)))
    }

    pub fn add(&self, events: u64, took: Duration) {
        self.0[bucket(took)].fetch_add(events, Relaxed);
    }
}

#[derive(Debug, Default)]
pub(crate) struct CommitTimes {
    groups: AtomicU64,
    took: TimeHistogram,
}

impl CommitTimes {
    /// The groups so far, and the times of their commits.
    pub fn read(&self) -> (u64, Times) {
        (self.groups.load(Relaxed), self.took.read())
    }

    /// A group of `commits` was made durable together.
    pub fn group(&self, commits: usize, took: Duration) {
        self.groups.fetch_add(1, Relaxed);
        self.took.add(commits as u64, took);
    }
}

fn bucket(took: Duration) -> usize {
    let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).max(1 << FIRST);
    let doubling = micros.ilog2();
    let half = (micros >> (doubling - 1)) & 1;
    (2 * (doubling - FIRST) as usize + half as usize).min(BUCKETS - 1)
}

/// Where a bucket begins.
fn begins(bucket: usize) -> Duration {
    let doubling = 1 << (FIRST as usize + bucket / 2);
    Duration::from_micros(if bucket.is_multiple_of(2) { doubling } else { doubling / 2 * 3 })
}

/// How many commits or reads took how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Times([u64; BUCKETS]);

impl Default for Times {
    fn default() -> Times {
        Times([0; BUCKETS])
    }
}

impl Times {
    /// Those that are in `self` and were not in `earlier`.
    pub fn since(&self, earlier: &Times) -> Times {
        Times(std::array::from_fn(|i| self.0[i].saturating_sub(earlier.0[i])))
    }

    /// How many.
    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The time that the given share of them took at most, as near as the buckets tell; none if there
    /// were none.
    pub fn percentile(&self, percent: u64) -> Option<Duration> {
        let rank = (self.count() * percent).div_ceil(100);
        let mut below = 0;
        for (i, count) in self.0.iter().enumerate().filter(|(_, count)| **count > 0) {
            if below + count >= rank {
                let (from, to) = (begins(i), begins(i + 1));
                return Some(from + (to - from).mul_f64((rank - below) as f64 / *count as f64));
            }
            below += count;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_lies_in_its_bucket() {
        for micros in (8..5000).chain([1 << 20, 9_999_999]) {
            let took = Duration::from_micros(micros);
            let at = bucket(took);
            assert!(begins(at) <= took && took < begins(at + 1), "{micros} µs in bucket {at}");
        }
        assert_eq!((bucket(Duration::ZERO), bucket(Duration::MAX)), (0, BUCKETS - 1));
    }

    #[test]
    fn the_difference_of_two_looks_is_what_happened_between_them() {
        let tally = CommitTimes::default();
        let look = || tally.read().1;
        tally.group(1000, Duration::from_secs(5));
        let before = look();
        assert_eq!(look().since(&before).percentile(50), None);
        tally.group(98, Duration::from_micros(100));
        tally.group(2, Duration::from_millis(10));
        let between = look().since(&before);
        assert_eq!(between.count(), 100);
        let within = |percent, from, to| {
            let time = between.percentile(percent).unwrap().as_micros();
            assert!((from..=to).contains(&time), "p{percent} is {time} µs");
        };
        within(50, 96, 128);
        within(98, 96, 128);
        within(99, 8_192, 12_288);
        within(100, 8_192, 12_288);
    }
}
