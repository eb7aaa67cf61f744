//! Which concurrent transactions lose conflicts so often that they should wait for each other instead.
//!
//! A kind of transaction is known by the text of its first statement. It gains points with each conflict and loses one
//! with each success, so its score rises only if more than a quarter of the attempts fail. At a limit it becomes *hot*
//! for a while, and then gets another chance.
//!
//! A hot transaction keeps the writer while its client answers within the kind's *patience*. If one still fails, its client
//! was slower. The patience then doubles, or faster clients would starve it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use xxhash_rust::xxh3::xxh3_64;

use syncline_base::lock;

const POINTS_FOR_CONFLICT: u32 = 3;
const HOT_AT: u32 = 8 * POINTS_FOR_CONFLICT;
const HOT_FOR: Duration = Duration::from_secs(2);
/// A client is prompt if its next request comes within this time.
pub(crate) const PROMPT: Duration = Duration::from_millis(10);
const MAX_PATIENCE: Duration = Duration::from_millis(320);
/// Texts with their values written in never come again, so a full table starts over.
const MAX_KINDS: usize = 256;

#[derive(Default)]
struct Score {
    points: u32,
    hot_until: Option<Instant>,
    patience: Duration,
}

impl Score {
    fn is_hot(&self, now: Instant) -> bool {
        self.hot_until.is_some_and(|until| now < until)
    }
}

#[derive(Default)]
pub(crate) struct Contention {
    /// The scores above zero, by the hash of the text.
    scores: Mutex<HashMap<u64, Score>>,
    clock_readers: Arc<()>,
}

impl Contention {
    /// Tells the writer that a concurrent transaction has read the clock on the read pool, until the result is dropped.
    pub fn register_clock_reader(&self) -> Arc<()> {
        self.clock_readers.clone()
    }

    pub fn has_clock_readers(&self) -> bool {
        Arc::strong_count(&self.clock_readers) > 1
    }

    /// None unless the kind is hot.
    pub fn patience(&self, first_sql: &str, now: Instant) -> Option<Duration> {
        let scores = lock(&self.scores);
        if scores.is_empty() {
            return None;
        }
        let score = scores.get(&key(first_sql)).filter(|score| score.is_hot(now))?;
        Some(score.patience)
    }

    /// `had` is the patience that the transaction had, if it was hot.
    pub fn record_conflict(&self, first_sql: &str, had: Option<Duration>, now: Instant) {
        let mut scores = lock(&self.scores);
        if scores.len() >= MAX_KINDS {
            scores.retain(|_, score| score.is_hot(now));
        }
        if scores.len() >= MAX_KINDS {
            return;
        }
        let score = scores.entry(key(first_sql)).or_default();
        if let Some(had) = had {
            let patience = (had * 2).min(MAX_PATIENCE).max(score.patience);
            *score = Score { points: 0, hot_until: Some(now + HOT_FOR), patience };
        }
        if score.is_hot(now) {
            return;
        }
        score.points += POINTS_FOR_CONFLICT;
        if score.points >= HOT_AT {
            *score = Score { points: 0, hot_until: Some(now + HOT_FOR), patience: PROMPT };
        }
    }

    pub fn record_success(&self, first_sql: &str, now: Instant) {
        let mut scores = lock(&self.scores);
        if scores.is_empty() {
            return;
        }
        let key = key(first_sql);
        let Some(score) = scores.get_mut(&key) else { return };
        score.points = score.points.saturating_sub(1);
        if score.points == 0 && !score.is_hot(now) {
            scores.remove(&key);
        }
    }
}

fn key(sql: &str) -> u64 {
    xxh3_64(sql.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_conflicts_never_make_a_transaction_hot_and_frequent_ones_do_for_a_while() {
        let contention = Contention::default();
        let now = Instant::now();
        for attempt in 0..10_000 {
            match attempt % 5 {
                0 => contention.record_conflict("rare", None, now),
                _ => contention.record_success("rare", now),
            }
            assert_eq!(contention.patience("rare", now), None);
        }
        for _ in 0..8 {
            assert_eq!(contention.patience("always", now), None);
            contention.record_conflict("always", None, now);
        }
        contention.record_success("always", now);
        assert_eq!(contention.patience("always", now), Some(PROMPT));
        assert_eq!(contention.patience("always", now + HOT_FOR), None);
    }

    #[test]
    fn texts_that_never_come_again_do_not_fill_the_table() {
        let contention = Contention::default();
        let now = Instant::now();
        for _ in 0..8 {
            contention.record_conflict("hot", None, now);
        }
        for id in 0..10 * MAX_KINDS {
            contention.record_conflict(&format!("SELECT {id}"), None, now);
        }
        assert!(lock(&contention.scores).len() <= MAX_KINDS);
        assert_eq!(contention.patience("hot", now), Some(PROMPT));
    }
}
