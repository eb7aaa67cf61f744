//! Decides when a table that keeps failing is paused.
//!
//! A rejected statement usually means that a migration ran during the round, so the tables are first described again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::finding::Finding;

use crate::guard::pause::{Pauses, is_rejected_statement, paused_table};

/// Consecutive failures after which a table is paused.
const MAX_FAILURES: u32 = 3;

/// A paused table must later be compared, so the other tables first wait this long for its lock.
const LOCK_PATIENCE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct TableFailures {
    /// The last error of each failing table, and the number of its failures.
    errors: BTreeMap<String, (Error, u32)>,
    /// Since when each locked table has not been read.
    locked_since: BTreeMap<String, Instant>,
}

impl TableFailures {
    /// Counts an error. Returns false if neither a new description nor a pause can help.
    pub fn record(&mut self, error: &Error) -> bool {
        let is_of_table = is_rejected_statement(error)
            || matches!(
                error.code(),
                codes::ENDPOINT_FORBIDDEN
                    | codes::KEYS_COLLIDE
                    | codes::ROW_REFUSED
                    | codes::NO_SUCH_TABLE
                    | codes::NO_SUCH_COLUMN
            );
        let Some(table) = error.table().filter(|_| is_of_table) else { return false };
        let count = self.errors.get(table).map_or(0, |(_, count)| *count);
        self.errors.insert(table.to_owned(), (error.duplicate(), count.saturating_add(1)));
        true
    }

    /// Returns whether a table has been locked for so long that it is paused.
    pub fn record_lock(&mut self, error: &Error) -> bool {
        let Some(table) = error.table().filter(|_| error.code() == codes::ENDPOINT_BUSY) else {
            return false;
        };
        let since = self.locked_since.entry(table.to_owned()).or_insert_with(Instant::now);
        let is_lasting = since.elapsed() >= LOCK_PATIENCE;
        if is_lasting {
            self.errors.insert(table.to_owned(), (error.duplicate(), MAX_FAILURES));
        }
        is_lasting
    }

    pub fn retain(&mut self, is_failing: impl Fn(&str) -> bool) {
        self.errors.retain(|table, _| is_failing(table));
        self.locked_since.retain(|table, _| is_failing(table));
    }

    fn lasting(&self) -> impl Iterator<Item = (&String, &Error)> {
        let lasting = self.errors.iter().filter(|(_, (_, count))| *count >= MAX_FAILURES);
        lasting.map(|(table, (error, _))| (table, error))
    }

    pub fn pause(&self, pauses: &mut Pauses) -> Result<()> {
        self.lasting().try_for_each(|(table, error)| pauses.refuse(table, error.duplicate()))
    }

    /// A table still counts as paused while it is being tried again.
    pub fn paused(&self) -> impl Iterator<Item = Finding> {
        self.lasting().map(|(table, error)| paused_table(table, error))
    }
}
