//! The slowest statements of the last ten minutes, without their values.
//!
//! Statements that differ only in their literals share an entry, which describes the slowest of their runs.

use std::sync::Mutex;
use std::time::Duration;

use syncline_base::change::Timestamp;
use syncline_base::lock;
use syncline_store::sqlite::outline::without_literals;

/// A faster statement costs one comparison.
const SLOW: Duration = Duration::from_millis(1);
const KEPT_FOR: Duration = Duration::from_secs(600);
const MAX_ENTRIES: usize = 20;

#[derive(Debug, Clone, PartialEq)]
pub struct SlowStatement {
    pub sql: String,
    pub took: Duration,
    /// When that run ended.
    pub at: Timestamp,
    pub has_failed: bool,
    /// Its slow runs since it entered the list.
    pub runs: u64,
}

/// Slowest first.
#[derive(Default)]
pub(crate) struct SlowStatements(Mutex<Vec<SlowStatement>>);

impl SlowStatements {
    pub fn record(&self, sql: &str, took: Duration, has_failed: bool, now: impl Fn() -> Timestamp) {
        if took < SLOW {
            return;
        }
        let run =
            SlowStatement { sql: without_literals(sql), took, at: now(), has_failed, runs: 1 };
        let mut entries = lock(&self.0);
        entries.retain(|entry| run.at.since(entry.at) < KEPT_FOR);
        match entries.iter_mut().find(|entry| entry.sql == run.sql) {
            Some(entry) if entry.took > took => entry.runs += 1,
            Some(entry) => *entry = SlowStatement { runs: entry.runs + 1, ..run },
            None => entries.push(run),
        }
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.took));
        entries.truncate(MAX_ENTRIES);
    }

    pub fn recent(&self, now: Timestamp) -> Vec<SlowStatement> {
        lock(&self.0).iter().filter(|entry| now.since(entry.at) < KEPT_FOR).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(n: u64) -> Timestamp {
        Timestamp(n * 1_000_000)
    }

    fn record(list: &SlowStatements, sql: &str, millis: u64, at: u64) {
        list.record(sql, Duration::from_millis(millis), false, || second(at));
    }

    fn shown(list: &SlowStatements, at: u64) -> Vec<(String, u128, u64)> {
        let entries = list.recent(second(at)).into_iter();
        entries.map(|entry| (entry.sql, entry.took.as_millis(), entry.runs)).collect()
    }

    #[test]
    fn runs_with_other_literals_share_the_entry_of_the_slowest() {
        let list = SlowStatements::default();
        record(&list, "SELECT a FROM t WHERE b = 1", 5, 1);
        record(&list, "SELECT a FROM t WHERE b = 'x'", 9, 2);
        record(&list, "SELECT a FROM t WHERE b = 3", 2, 3);
        record(&list, "SELECT fast FROM t", 0, 3);
        assert_eq!(shown(&list, 4), [("SELECT a FROM t WHERE b = ?".into(), 9, 3)]);
    }

    #[test]
    fn a_full_list_keeps_the_slowest_until_they_are_old() {
        let list = SlowStatements::default();
        (1..=50).for_each(|n| record(&list, &format!("SELECT c{n}"), 100 + n, 1));
        record(&list, "SELECT early", 2, 2);
        let times: Vec<_> = shown(&list, 3).iter().map(|entry| entry.1).collect();
        assert_eq!(times, Vec::from_iter((131..=150).rev()));

        assert_eq!(shown(&list, 700), []);
        record(&list, "SELECT late", 2, 700);
        assert_eq!(shown(&list, 700), [("SELECT late".into(), 2, 1)]);
    }
}
