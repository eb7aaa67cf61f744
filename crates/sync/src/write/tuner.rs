//! Tunes the batch size for throughput.
//!
//! A batch takes a fixed time, for its round trips and its commit, plus a time for each row. Two batches of different
//! sizes reveal the fixed time. Batches grow until that is a small part of their duration, because a smaller batch
//! would only lower the throughput. They grow no further, because a large batch holds locks and fails as a whole. The
//! best size depends on the network and the rows, so each table with a position saves its own.

use std::time::Duration;

const FIRST: usize = 1_000;
/// No batch is larger: more would only take memory.
const MOST: usize = 20_000;
/// Refused rows make none smaller than this.
const MIN_AFTER_REFUSAL: usize = 32;
/// A batch may take this many times its fixed time.
const FIXED_TIMES: u32 = 20;
/// A batch may take this many times the target, unless the fixed time alone comes close to that.
const MAX_TARGETS: u32 = 30;

/// The size of the next batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tuner {
    size: usize,
    target: Duration,
    /// The rows and the duration of the last full batch.
    last: Option<(usize, Duration)>,
    /// The part of a batch's duration that does not depend on its size.
    fixed: Option<Duration>,
}

impl Tuner {
    /// Begins where the last run ended, if it is known.
    pub fn new(size: Option<usize>, target: Duration) -> Tuner {
        Tuner { size: size.unwrap_or(FIRST).clamp(1, MOST), target, last: None, fixed: None }
    }

    /// Rows of the next batch.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Records a successful batch.
    pub fn succeeded(&mut self, rows: usize, took: Duration) {
        let is_full = rows >= self.size;
        if is_full && let Some(last) = self.last.replace((rows, took)) {
            self.fixed = fixed_time(last, (rows, took)).or(self.fixed);
            // The estimate is out of date if a batch of the same size suddenly takes much longer.
            if last.0 == rows && took > last.1 * 2 {
                self.fixed = None;
            }
        }
        let longest = self.target.saturating_mul(MAX_TARGETS);
        let allowed = match self.fixed.filter(|_| is_full) {
            Some(fixed) => (fixed * FIXED_TIMES).clamp(self.target, longest).max(fixed * 4),
            None => longest,
        };
        if took > allowed {
            self.size = (self.size / 2).max(1);
        } else if is_full && (took < allowed / 2 || self.size == 1) {
            self.size = (self.size * 2).min(MOST);
        }
    }

    /// Rows of a batch were refused: in smaller ones they are found sooner.
    pub fn was_refused(&mut self) {
        self.size = (self.size / 2).max(MIN_AFTER_REFUSAL.min(self.size));
    }

    /// A batch failed, or took too long.
    pub fn failed(&mut self) {
        self.size = (self.size / 2).max(1);
    }
}

/// The duration of a batch without rows, extrapolated from two batches; `None` if their sizes are too close.
fn fixed_time(one: (usize, Duration), other: (usize, Duration)) -> Option<Duration> {
    let (small, large) = (one.min(other), one.max(other));
    if large.0 * 2 < small.0 * 3 {
        return None;
    }
    let growth = large.1.saturating_sub(small.1);
    let of_rows = growth.mul_f64(small.0 as f64 / (large.0 - small.0) as f64);
    Some(small.1.min(large.1).saturating_sub(of_rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line on which a batch takes a fixed time and some for each row, and fails beyond a size.
    fn settled_size(fixed: f64, row: f64, breaks_at: usize) -> usize {
        let mut tuner = Tuner::new(None, Duration::from_secs(2));
        for _ in 0..200 {
            let rows = tuner.size();
            match rows > breaks_at {
                true => tuner.failed(),
                false => tuner.succeeded(rows, Duration::from_secs_f64(fixed + row * rows as f64)),
            }
        }
        tuner.size()
    }

    #[test]
    fn sizes_settle_where_the_line_is() {
        assert_eq!(settled_size(0.05, 0.000_001, usize::MAX), MOST, "a fast line is filled");
        let slow = settled_size(0.1, 0.01, usize::MAX);
        assert!((90..=200).contains(&slow), "{slow}");
        let fragile = settled_size(0.01, 0.000_01, 300);
        assert!((125..=500).contains(&fragile), "{fragile}");
        assert!(settled_size(0.01, 10.0, usize::MAX) <= 2, "slow rows go in the smallest batches");
    }

    /// Each batch took longer than the target whatever its size, so batches shrank to one row, and that size was saved.
    #[test]
    fn latency_makes_batches_larger() {
        for (saved, fixed) in [(None, 1.5), (Some(1), 1.5), (None, 0.3), (None, 40.0)] {
            let mut tuner = Tuner::new(saved, Duration::from_secs(1));
            for _ in 0..20 {
                let rows = tuner.size();
                tuner.succeeded(rows, Duration::from_secs_f64(fixed + 0.002 * rows as f64));
            }
            let size = tuner.size();
            assert!(size == MOST || 0.002 * size as f64 >= 8.0 * fixed, "{size} rows at {fixed} s");
        }
    }

    #[test]
    fn a_small_last_batch_says_nothing() {
        let mut tuner = Tuner::new(Some(500), Duration::from_secs(2));
        tuner.succeeded(3, Duration::from_millis(1));
        assert_eq!(tuner.size(), 500);
    }
}
