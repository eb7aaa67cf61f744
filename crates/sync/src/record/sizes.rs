//! What the delete guard remembers of each table's size in B.
//!
//! A table has an entry from the end of its first load on. A size is recorded only when the table grows away from it,
//! because the guard also knows the present size. So a table that stays as it is costs no write, and one that only
//! grows costs one write a day.

use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::keep::{StateStore, as_text, parse};
use crate::endpoint::Endpoint;
use crate::pair::Selection;

const DAY_SECONDS: u64 = 24 * 3600;
const REMEMBERED_DAYS: u64 = 7;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableSize {
    /// The rows when this entry was last written. They stand in for a count while the table is paused.
    pub rows: u64,
    /// Days since 1970, each with the fewest rows of that day. Both ascend.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lows: Vec<(u64, u64)>,
    /// Set while the table's deletes wait for the guard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<StoppedSize>,
}

/// B's size when the deletes began to wait. The rows that arrive later must not make the loss look smaller.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoppedSize {
    pub rows: u64,
    /// The most deletes that have waited.
    pub deletes: u64,
    /// The rows of all tables, if all tables wait.
    pub all_rows: Option<u64>,
}

impl TableSize {
    /// The smallest size of the last seven days, for a table that now has `rows`.
    pub fn smallest(&self, rows: u64, now: u64) -> u64 {
        let lows = self.lows.iter().filter(|(day, _)| is_recent(*day, now));
        lows.map(|(_, rows)| *rows).fold(rows, u64::min)
    }

    /// Records that the table had `rows` until now. Returns whether that is news.
    pub fn grow_from(&mut self, rows: u64, now: u64) -> bool {
        let today = now / DAY_SECONDS;
        if self.lows.iter().any(|(day, low)| *day == today && *low <= rows) {
            return false;
        }
        self.lows.retain(|(day, low)| is_recent(*day, now) && *low < rows);
        self.lows.push((today, rows));
        true
    }
}

fn is_recent(day: u64, now: u64) -> bool {
    day.abs_diff(now / DAY_SECONDS) <= REMEMBERED_DAYS
}

/// The entries of one sync.
#[derive(Default)]
pub(crate) struct Sizes {
    prefix: String,
    filters: Vec<(String, String)>,
    pub by_table: HashMap<String, TableSize>,
    /// The tables whose entry has a stop.
    pub stopped: BTreeSet<String>,
}

impl Sizes {
    pub fn load(b: &mut dyn Endpoint, keep: &StateStore, selection: &Selection) -> Result<Sizes> {
        let prefix = format!("{}/size/", keep.prefix);
        let mut sizes = Sizes { prefix, filters: selection.filters.clone(), ..Sizes::default() };
        for (name, text) in keep.entries(b, &sizes.prefix)? {
            let table = name[sizes.prefix.len()..].split_once('/').map_or("", |it| it.1);
            if name == sizes.name(table)? {
                sizes.insert(table, parse(&text)?);
            }
        }
        Ok(sizes)
    }

    /// Other conditions on the table select other rows, which have another entry.
    fn name(&self, table: &str) -> Result<String> {
        let own = self.filters.iter().filter(|(name, _)| name.eq_ignore_ascii_case(table));
        let hash = xxh3_64(as_text(&Vec::from_iter(own))?.as_bytes()) as u16;
        Ok(format!("{}{hash:x}/{table}", self.prefix))
    }

    pub fn of(&self, table: &str) -> &TableSize {
        static UNKNOWN: TableSize = TableSize { rows: 0, lows: Vec::new(), stopped: None };
        self.by_table.get(table).unwrap_or(&UNKNOWN)
    }

    /// Returns the entry to store.
    pub fn set(&mut self, table: &str, size: TableSize) -> Result<(String, Option<String>)> {
        let entry = (self.name(table)?, Some(as_text(&size)?));
        self.insert(table, size);
        Ok(entry)
    }

    fn insert(&mut self, table: &str, size: TableSize) {
        match size.stopped {
            Some(_) => self.stopped.insert(table.to_owned()),
            None => self.stopped.remove(table),
        };
        self.by_table.insert(table.to_owned(), size);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_smallest_size_is_that_of_a_full_history(
            rounds in prop::collection::vec((0..2 * DAY_SECONDS, 0..50u64), 1..60)
        ) {
            let (mut size, mut history) = (TableSize::default(), Vec::new());
            let (mut now, mut rows) = (0, 25);
            for (pause, next) in rounds {
                now += pause;
                history.push((now, rows));
                if next > rows {
                    size.grow_from(rows, now);
                }
                rows = next;
                let week = history.iter().filter(|(at, _)| now / DAY_SECONDS - at / DAY_SECONDS <= 7);
                let expected = week.map(|(_, rows)| *rows).fold(rows, u64::min);
                prop_assert_eq!(size.smallest(rows, now), expected);
                prop_assert!(size.lows.len() <= 8);
            }
        }
    }
}
