//! Decides when a table that keeps failing is paused.
//!
//! A rejected statement usually means that a migration ran during the round, so the tables are first described again.

use std::collections::BTreeMap;

use crate::codes;
use crate::error::{Error, Result};
use crate::sync::guard::pause::{Paused, Pauses, is_rejected_statement};

/// Consecutive failures after which a table is paused.
const MAX_FAILURES: u32 = 3;

/// The last error of each failing table, and the number of its failures.
#[derive(Default)]
pub(super) struct TableFailures(BTreeMap<String, (Error, u32)>);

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
        let count = self.0.get(table).map_or(0, |(_, count)| *count);
        self.0.insert(table.to_owned(), (error.duplicate(), count.saturating_add(1)));
        true
    }

    pub fn retain(&mut self, is_failing: impl Fn(&str) -> bool) {
        self.0.retain(|table, _| is_failing(table));
    }

    fn lasting(&self) -> impl Iterator<Item = (&String, &Error)> {
        let lasting = self.0.iter().filter(|(_, (_, count))| *count >= MAX_FAILURES);
        lasting.map(|(table, (error, _))| (table, error))
    }

    pub fn pause(&self, pauses: &mut Pauses) -> Result<()> {
        self.lasting().try_for_each(|(table, error)| pauses.refuse(table, error.duplicate()))
    }

    /// A table still counts as paused while it is being tried again.
    pub fn paused(&self) -> impl Iterator<Item = Paused> {
        self.lasting().map(|(table, error)| Paused::new(table, error))
    }
}
