//! The state in which a transaction has read.

use syncline_base::change::{Position, TableDigest};
use syncline_store::sqlite::SqliteStore;

#[derive(Clone, Default)]
pub(crate) struct ReadSnapshot {
    /// None if it has read nothing.
    pub position: Option<Position>,
    /// Among many writers, which commit all the time: the tables that it read. Only changes to these count then.
    pub tables: Option<Vec<(String, TableDigest)>>,
}

impl ReadSnapshot {
    pub fn at(position: Position) -> ReadSnapshot {
        ReadSnapshot { position: Some(position), tables: None }
    }

    /// Whether its reads would give the same answers now, without running them.
    pub fn is_current(&self, store: &SqliteStore) -> bool {
        let is_unchanged =
            |(name, digest): &(String, TableDigest)| store.table_digest(name) == Some(*digest);
        self.position.is_none_or(|seen| seen.chain == store.head().chain)
            || self.tables.as_ref().is_some_and(|all| all.iter().all(is_unchanged))
    }
}
