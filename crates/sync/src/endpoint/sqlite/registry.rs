//! Stores the records of sites.

use rusqlite::TransactionBehavior;
use syncline_base::error::Result;

use super::SqliteEndpoint;
use super::apply::STATE;
use super::failure::failed;
use crate::endpoint::registry::{RecordStore, Swap};

impl RecordStore for SqliteEndpoint {
    fn clock(&mut self) -> Result<u64> {
        let now = self.connection.query_row("SELECT unixepoch()", [], |row| row.get::<_, i64>(0));
        Ok(now.map_err(failed)? as u64)
    }

    fn swap(&mut self, name: &str, swap: Swap<'_>) -> Result<bool> {
        let transaction = self.connection.transaction_with_behavior(TransactionBehavior::Immediate);
        let transaction = transaction.map_err(failed)?;
        transaction.execute_batch(STATE).map_err(failed)?;
        let changed = match swap {
            Swap::Insert { new } => transaction
                .execute("INSERT OR IGNORE INTO _syncline_sync VALUES (?, ?)", [name, new]),
            Swap::Update { old, new } => transaction.execute(
                "UPDATE _syncline_sync SET value = ? WHERE name = ? AND value = ?",
                [new, name, old],
            ),
        };
        let changed = changed.map_err(failed)?;
        transaction.commit().map_err(failed)?;
        Ok(changed == 1)
    }
}
