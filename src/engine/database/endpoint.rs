//! This node's copy as an endpoint of `diff` and `sync`.
//!
//! A connection of its own reads the copy that serves. Requests carry the comparing client's names and conditions, so
//! they may see what a client's SQL may see, and none of Syncline's own tables. The file is not mapped into memory:
//! truncating a mapped file would kill the process.
//!
//! Left out: writing. A row that came in here would be in no commit, and no reader would hear of it.

use super::Database;
use crate::endpoint::sqlite::SqliteEndpoint;
use crate::error::Result;
use crate::store::sqlite::{only_reads, open_for_others};

impl Database {
    /// Opens the copy that serves reads now. Blocks on storage.
    pub fn endpoint(&self) -> Result<SqliteEndpoint> {
        self.shared().ensure_source_is_loaded()?;
        let (_, connection) = self.shared().serving.open(open_for_others)?;
        let name = &self.options().name;
        let mut endpoint = SqliteEndpoint::over(connection, format!("database {name}"))?;
        only_reads(endpoint.connection())?;
        Ok(endpoint)
    }

    /// Which copy serves reads: another number whenever another one takes its place.
    pub fn generation(&self) -> u64 {
        self.shared().serving.file().map_or(0, |place| place.generation)
    }
}
