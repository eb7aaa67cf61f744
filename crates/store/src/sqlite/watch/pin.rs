//! Connects to a file without resetting its `-shm`.
//!
//! SQLite resets `-shm` unless it finds another's lock on [`INDEX_USERS_BYTE`]. That would harm an application that has
//! lost its locks. A *pin* is an OFD lock on that byte: it belongs to a descriptor, so SQLite in this process takes it
//! for another's.
//!
//! A pin lasts only while the mirror connects. A recent SQLite that finds it when it closes the file leaves the WAL.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use super::openers::{INDEX_USERS_BYTE, byte_lock, other_descriptor};

#[cfg(target_os = "linux")]
const SET_PIN: libc::c_int = libc::F_OFD_SETLK;
/// An invalid command. Only a lease leads here, and other systems have none.
#[cfg(not(target_os = "linux"))]
const SET_PIN: libc::c_int = -1;

/// Fails while another process resets the file.
pub(super) fn pin(index: &File) -> io::Result<()> {
    set_lock(index, SET_PIN, libc::F_RDLCK as libc::c_short)
}

/// Replaces the pinned descriptor by a duplicate of SQLite's, because a second one would defeat the lease. The new
/// connection must not be in a transaction.
pub(super) fn unpin(index: &mut File) -> io::Result<()> {
    let of_sqlite = other_descriptor(index).ok_or(io::ErrorKind::NotFound)?.try_clone()?;
    pin(&of_sqlite)?;
    // Closing the old descriptor drops SQLite's lock. The second pin stands in until that is taken again.
    *index = of_sqlite;
    set_lock(index, libc::F_SETLK, libc::F_RDLCK as libc::c_short)?;
    set_lock(index, SET_PIN, libc::F_UNLCK as libc::c_short)
}

fn set_lock(index: &File, command: libc::c_int, lock_type: libc::c_short) -> io::Result<()> {
    let lock = byte_lock(INDEX_USERS_BYTE, lock_type);
    // SAFETY: the descriptor is open, and these commands only read `lock`.
    let code = unsafe { libc::fcntl(index.as_raw_fd(), command, &raw const lock) };
    if code == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
