//! How SQLite behaves on a disk that fills up.
//!
//! A WAL shrinks only through a checkpoint, which needs room for the database file to grow. So an ordinary SQLite can fill
//! its disk with a WAL that it can never empty. Two patches, in `disk_space.c` and `wal_writes.c`, prevent that:
//!
//! - A commit allocates what its checkpoint will add to the database file, or else fails.
//! - A transaction that ends without a commit cuts its frames off the WAL.
//!
//! Left out: the last 128 KiB of growth, an allocation that a simultaneous checkpoint releases again, and systems that
//! cannot allocate ahead. The node's [reserve](crate::disk_watch) is for those.

use std::ffi::{CStr, CString, OsStr, c_char, c_int};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::ptr;

use rusqlite::{Connection, ffi};
use syncline_base::codes;
use syncline_base::error::Error;

/// As defined in `build.rs`.
const FCNTL_ALLOCATE_AHEAD: c_int = 0x535b;

const TEMPORARY_FULL: &str = "the folder for temporary files is full";

unsafe extern "C" {
    safe fn syncline_take_full_directory() -> *const c_char;
}

/// Makes each commit of this connection allocate its growth. It is not the default, because it changes the file's
/// modification time, which a mirror of that file would take for a checkpoint.
pub(super) fn allocate_ahead(connection: &Connection) {
    // SAFETY: the connection is open, and this file control has no argument.
    unsafe {
        let db = connection.handle();
        ffi::sqlite3_file_control(db, c"main".as_ptr(), FCNTL_ALLOCATE_AHEAD, ptr::null_mut());
    }
}

/// Makes SQLite keep the temporary files of this process in `directory`.
///
/// # Safety
///
/// No connection may be open, since SQLite reads the setting without a lock.
pub unsafe fn set_temporary_directory(directory: &Path) {
    let Ok(path) = CString::new(directory.as_os_str().as_bytes()) else { return };
    // SAFETY: the text is never freed. Only `PRAGMA temp_store_directory` would do that, which clients cannot run.
    unsafe { ffi::sqlite3_temp_directory = path.into_raw() };
}

/// The error for an `SQLITE_FULL` that this thread has just got. SQLite has that one code for all its files.
pub(super) fn full(message: &str) -> Error {
    match take_full_directory() {
        Some(directory) => temporary_directory_full(&directory),
        None => Error::unavailable(codes::DISK_FULL, message)
            .hint("free space on the disk that holds the database; writing resumes by itself"),
    }
}

fn take_full_directory() -> Option<PathBuf> {
    let name = syncline_take_full_directory();
    // SAFETY: it is a constant, the setting above or a variable of the environment, none of which changes.
    let name = (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) })?;
    Some(OsStr::from_bytes(name.to_bytes()).into())
}

pub(super) fn temporary_directory_full(directory: &Path) -> Error {
    Error::unavailable(codes::DISK_FULL, format!("{TEMPORARY_FULL}: {}", directory.display())).hint(
        "free space there, or restart the node with SQLITE_TMPDIR and TMPDIR set to a folder that has more",
    )
}

pub(super) fn is_about_temporary_directory(error: &Error) -> bool {
    error.message().starts_with(TEMPORARY_FULL)
}
