//! What a transaction has read before its first write.

use crate::change::{Position, TableDigest};
use crate::store::sqlite::SqliteStore;

pub(crate) struct ReadSnapshot {
    /// None if it has read nothing.
    pub position: Option<Position>,
    /// Among many writers, which commit all the time: the tables that it read. Only changes to these count then.
    pub tables: Option<Vec<(String, TableDigest)>>,
}

impl ReadSnapshot {
    pub fn is_current(&self, store: &SqliteStore) -> bool {
        let is_unchanged =
            |(name, digest): &(String, TableDigest)| store.table_digest(name) == Some(*digest);
        self.position.is_none_or(|seen| seen.chain == store.position().chain)
            || self.tables.as_ref().is_some_and(|all| all.iter().all(is_unchanged))
    }
}
