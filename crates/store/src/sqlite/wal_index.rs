//! Tells whether a connection still shares its WAL index, the `-shm` file, with other processes.
//!
//! The index has the WAL's locks and the position of its last commit. If the file is removed, open connections go on
//! using it without an error, while the next process builds a new one. Neither side then sees the other's commits, and
//! each overwrites them.
//!
//! The file at the path does not tell which index a new connection uses, because SQLite gives it the one that its
//! process already has open. So `wal_index.c` returns the descriptor. That patch also fails every write to a WAL that has
//! a second index.

use std::ffi::c_int;
use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::FromRawFd;
use std::path::{Path, PathBuf};

use rusqlite::ffi;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::SqliteStore;
use super::codes::unreachable_file;
use super::raw::Db;
use crate::disk::{self, Disk, FileId, NativeDisk, beside, link_target};

/// As defined in `build.rs`. SQLite reserves the numbers below 100.
const FCNTL_INDEX_DESCRIPTOR: c_int = 0x5359;

/// The index of one connection. A disk in memory has no such file.
#[derive(Default)]
pub struct WalIndex(Option<(PathBuf, FileId)>);

impl WalIndex {
    /// The connection must have read its database, which is at `path`.
    pub(super) fn of(db: Db, path: &Path) -> Result<WalIndex> {
        let mut descriptor: c_int = -1;
        let out = (&raw mut descriptor).cast();
        // SAFETY: the patched VFS writes one `int`, and any other writes nothing.
        unsafe { ffi::sqlite3_file_control(db.0, c"main".as_ptr(), FCNTL_INDEX_DESCRIPTOR, out) };
        if descriptor < 0 {
            return Ok(WalIndex(None));
        }
        // SAFETY: the connection keeps the descriptor open, and this `File` never closes it.
        let file = ManuallyDrop::new(unsafe { File::from_raw_fd(descriptor) });
        let path = beside(&link_target(path), "-shm");
        let metadata = file.metadata().map_err(|error| unreachable_file(&path, error))?;
        Ok(WalIndex(Some((path, disk::id(&metadata)))))
    }

    /// Whether the file was removed or replaced.
    pub fn is_gone(&self) -> Result<bool> {
        let Some((path, open)) = &self.0 else { return Ok(false) };
        let at_path = NativeDisk.identity(path).map_err(|error| unreachable_file(path, error))?;
        Ok(at_path != Some(*open))
    }

    /// Refuses a new connection that has inherited a removed index.
    pub fn ensure_shared(&self) -> Result<()> {
        if !self.is_gone()? {
            return Ok(());
        }
        let message = "the database's -shm file was removed, and this process still uses it";
        Err(Error::unavailable(codes::BACKING_UNAVAILABLE, message)
            .hint("try again, and restart this process if the error lasts"))
    }
}

impl SqliteStore {
    pub fn wal_index(&self) -> Result<WalIndex> {
        WalIndex::of(self.db, &self.path)
    }
}
