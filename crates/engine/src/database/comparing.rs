//! This node's copy as a side of `diff` and `sync`.
//!
//! A connection of its own reads the copy that serves. Requests carry the comparing client's names and conditions, so
//! they may see what a client's SQL may see, and none of Syncline's own tables. The file is not mapped into memory:
//! truncating a mapped file would kill the process.
//!
//! Left out: writing. A row that came in here would be in no commit, and no reader would hear of it.

use rusqlite::Connection;
use syncline_base::error::Result;
use syncline_store::sqlite::open_for_others;

use super::Database;

impl Database {
    /// Opens the copy that serves reads now. Blocks on storage. Restrict the connection with `only_reads` before
    /// it runs anything of a client's.
    pub fn connection_for_comparing(&self) -> Result<Connection> {
        self.shared().ensure_source_is_loaded()?;
        let (_, connection) = self.shared().serving.open(open_for_others)?;
        Ok(connection)
    }

    /// Which copy serves reads: another number whenever another one takes its place.
    pub fn generation(&self) -> u64 {
        self.shared().serving.file().map_or(0, |place| place.generation)
    }
}
