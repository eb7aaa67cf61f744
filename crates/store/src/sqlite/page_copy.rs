//! Copies a store's pages into a file that other programs read.

use std::path::Path;

use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::codes::from_rusqlite;
use super::raw::Db;
use super::{SqliteStore, Sync, connection};
use crate::disk::Disk;

impl SqliteStore {
    /// Writes a synced file that needs no journal. After a crash it may be incomplete.
    pub fn copy_to_new_file(&self, path: &Path) -> Result<()> {
        let mut target = connection::open_without_journal(self.disk.as_ref(), path)?;
        copy_all(&self.connection, &mut target)
    }

    /// Replaces the database at `path` in one synced transaction. Its readers finish their snapshots, and then see
    /// these rows.
    pub fn overwrite(&self, path: &Path) -> Result<()> {
        let mut target = connection::open_writable(self.disk.as_ref(), path, Sync::Full)?;
        let layout = Db::of(&target);
        let page_size = |db: Db| db.query_i64("PRAGMA main.page_size", &[]);
        if page_size(layout)? == page_size(self.db)? {
            return copy_all(&self.connection, &mut target);
        }
        // A file in WAL mode cannot change its page size.
        copy_all(&self.repack_like(layout)?, &mut target)
    }
}

fn copy_all(from: &Connection, to: &mut Connection) -> Result<()> {
    let step = Backup::new(from, to).and_then(|backup| backup.step(-1));
    if step.map_err(from_rusqlite)? == StepResult::Done {
        return Ok(());
    }
    Err(Error::retry(
        codes::SQLITE_BUSY,
        "database is locked: another program holds the write lock of the copy",
    )
    .hint("let other programs open it read-only"))
}

/// Whether the file is certainly no store. It changes nothing, and ignores the WAL, which may be another file's.
pub fn is_foreign_file(disk: &dyn Disk, path: &Path) -> bool {
    let sql = "SELECT 1 FROM sqlite_schema WHERE name = '_syncline_state'";
    let file = connection::open_without_log(disk, path);
    match file.and_then(|file| Db::of(&file).query_i64(sql, &[])) {
        Ok(found) => found.is_none(),
        // After a crash during a checkpoint, a store looks corrupt without its WAL.
        Err(error) => error.code() == "SQLITE_NOTADB",
    }
}
