//! What the delete guard knows between rounds.

use std::collections::HashMap;

use crate::endpoint::registry::approval::WaitingChanges;
use crate::record::sizes::Sizes;

#[derive(Default)]
pub(crate) struct GuardMemory {
    pub sizes: Sizes,
    /// B's rows of each table as they were last counted, with the writes since.
    pub rows: HashMap<String, u64>,
    /// The tables that the round leaves out.
    pub paused: Vec<String>,
    /// A lacks a table that it used to have, or has one that can no longer be synced.
    pub is_table_missing: bool,
    /// The centre demands a comparison, as it does when the site has a new owner.
    pub may_have_moved: bool,
    /// The tables that could not be synced when the guard last let a round pass. They do not count as missing.
    pub unsyncable: Vec<String>,
    /// The changes that wait after the last round. A site reports them to its centre.
    pub waiting: Vec<WaitingChanges>,
    /// The changes that a person has approved at the centre.
    pub approved: Vec<WaitingChanges>,
}

impl GuardMemory {
    /// Whether the table's deletes waited when the guard last judged them.
    pub fn is_stopped(&self, table: &str) -> bool {
        self.sizes.of(table).stopped.is_some()
    }

    /// B's rows of a table that cannot be counted now.
    pub fn last_rows(&self, table: &str) -> u64 {
        self.rows.get(table).copied().unwrap_or(self.sizes.of(table).rows)
    }

    pub fn stopped(&self) -> impl Iterator<Item = &String> {
        self.sizes.stopped.iter()
    }
}
