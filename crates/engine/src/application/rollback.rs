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
use crate::replica::files::io_failed;

const RECORD: &str = "rollback";
const FAILED: &str = "the record of the last backup cannot be kept";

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
        let json = serde_json::to_vec(&record).expect("it is plain data");
        let options = database.options();
        options.disk.write_atomic(&options.data_file(RECORD), &json).map_err(io_failed(FAILED))
    }

    pub fn load(options: &DatabaseOptions) -> Result<Option<RollbackRecord>> {
        let json = options.disk.read(&options.data_file(RECORD)).map_err(io_failed(FAILED))?;
        Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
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
        options.disk.remove(&options.data_file(RECORD)).map_err(io_failed(FAILED))?;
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
