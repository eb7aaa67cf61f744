//! Recognizes a file that had a rollback journal at its last backup, also after WAL mode was turned on.
//!
//! The mirror has read only a snapshot of that file, and cannot know where it came from: `NAME.rollback` records that.

use std::path::Path;

use serde::{Deserialize, Serialize};
use syncline_backup::scratch_failed;
use syncline_base::error::Result;
use syncline_store::sqlite::watch::FileIdentity;
use syncline_store::sqlite::watch::journal::change_counter;

use crate::database::Database;
use crate::options::DatabaseOptions;
use crate::state::file::{IfDamaged, StateFile, json};

/// Without the record, the file is not taken for a later state of the one that was backed up.
fn record_file(options: &DatabaseOptions) -> StateFile<'_, RollbackRecord> {
    StateFile::of(options, "rollback", json(), IfDamaged::Ignore)
}

#[derive(Serialize, Deserialize)]
pub(super) struct RollbackRecord {
    identity: FileIdentity,
    /// SQLite raises it with each commit under a rollback journal, and when it turns WAL mode on.
    counter: u32,
    /// The copy's chain afterwards.
    chain: String,
}

impl RollbackRecord {
    pub fn save(database: &Database, identity: FileIdentity, counter: u32) -> Result<()> {
        let record = RollbackRecord { identity, counter, chain: chain_of(database) };
        record_file(database.options()).save(&record)
    }

    pub fn load(options: &DatabaseOptions) -> Result<Option<RollbackRecord>> {
        record_file(options).load()
    }

    /// Returns the record if it precedes `file`, which the mirror is about to open for the first time.
    ///
    /// The record is removed, because turning WAL mode on would make a refused file look newer at the next start.
    pub fn take(options: &DatabaseOptions, file: &Path) -> Result<Option<RollbackRecord>> {
        let Some(record) = RollbackRecord::load(options)? else { return Ok(None) };
        let precedes = file.exists() && {
            let identity = FileIdentity::at(file).map_err(scratch_failed)?;
            record.precedes(&identity, change_counter(file)?)
        };
        record_file(options).remove()?;
        Ok(precedes.then_some(record))
    }

    pub fn precedes(&self, identity: &FileIdentity, counter: u32) -> bool {
        self.identity == *identity && self.counter < counter
    }

    /// Whether the open copy has had no commit since.
    pub fn is_current(&self, database: &Database) -> bool {
        self.chain == chain_of(database)
    }
}

fn chain_of(database: &Database) -> String {
    database.position().chain.0.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn the_record_keeps_its_bytes() {
        let bytes = r#"{"identity":"12 34","counter":5,"chain":"67"}"#;
        record_file(&options()).assert_stored_as("main.rollback", bytes);
    }
}
