//! Finds out whether another process has the source open.
//!
//! SQLite's locks cannot answer that. A process loses its POSIX locks on a file when it closes any descriptor of that
//! file, as an application does that archives its own folder. The application does not notice. But to SQLite in a
//! second process the WAL then looks abandoned, so opening the database resets `-shm`, and closing it deletes the WAL.
//!
//! | evidence | can prove that the file is |
//! | --- | --- |
//! | a lock, or a mapping listed in `/proc` | in use |
//! | a write lease, which Linux grants only to a file's sole opener | in use, or not in use |
//!
//! Left out: processes under another kernel, such as the host of a virtual machine with a shared folder.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::disk::beside;

/// Every connection holds a shared lock on this byte of `-shm`.
pub(super) const INDEX_USERS_BYTE: i32 = 128;
/// A checkpoint locks this byte of `-shm`, except the one at the last close, which locks the database file.
const CHECKPOINT_BYTE: i32 = 121;
/// In WAL mode, every connection holds a shared lock on this byte of the database file.
pub(super) const FILE_USERS_BYTE: i32 = 0x4000_0002;

/// How many descriptor numbers are tried on a system that does not list the open ones.
const MAX_UNLISTED_DESCRIPTORS: RawFd = 65_536;

/// Who has a file open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Openers {
    /// A lease has proved that no other process has it open.
    OnlyUs,
    Others,
    /// No other process was found, but there may be one.
    Unknown,
}

impl Openers {
    /// Uses all the evidence about a `-shm` file. Without a lease this searches every process, which is slow.
    pub(crate) fn of_index(index: &File) -> Openers {
        if is_locked_by_another(index, INDEX_USERS_BYTE) {
            return Openers::Others;
        }
        match is_sole_opener(index) {
            Ok(true) => Openers::OnlyUs,
            Ok(false) => Openers::Others,
            Err(_) if process_that_maps(index).is_some() => Openers::Others,
            Err(_) => Openers::Unknown,
        }
    }

    /// The same for a database that the mirror has closed, and does not open during the call.
    pub(super) fn of_closed(database: &Path) -> Openers {
        let Ok(database) = fs::canonicalize(database) else { return Openers::Unknown };
        if sqlite_descriptor(&beside(&database, "-shm")).is_some() {
            // The application is this process, and closing a second descriptor would drop its locks.
            return Openers::Others;
        }
        // With `locking_mode = EXCLUSIVE`, an application has the WAL open, but no `-shm`.
        let found = ["-shm", "-wal"].map(|suffix| match File::open(beside(&database, suffix)) {
            Ok(file) => Openers::of_index(&file),
            Err(error) if error.kind() == ErrorKind::NotFound => Openers::OnlyUs,
            Err(_) => Openers::Unknown,
        });
        found.into_iter().find(|it| *it != Openers::OnlyUs).unwrap_or(Openers::OnlyUs)
    }
}

/// Call it only after this process has closed the database, whose locks it would otherwise drop.
pub fn is_open_elsewhere(database: &Path) -> bool {
    File::open(beside(database, "-shm")).is_ok_and(|it| Openers::of_index(&it) == Openers::Others)
}

/// Whether another process holds the locks of a checkpoint. The mirror must not have the database open.
pub(super) fn may_be_checkpointing(database: &Path) -> bool {
    let is_locked = |path, byte| File::open(path).is_ok_and(|it| is_locked_exclusively(&it, byte));
    let index = beside(database, "-shm");
    // If the application is this process, closing a second descriptor would drop its locks.
    sqlite_descriptor(&index).is_none()
        && (is_locked(index.as_path(), CHECKPOINT_BYTE) || is_locked(database, FILE_USERS_BYTE))
}

/// Takes a write lease and releases it at once. A process that opens the file in between only waits.
///
/// A second `open` in this process counts as another opener, but a duplicate of `file` does not. An error proves
/// nothing.
pub(super) fn is_sole_opener(file: &File) -> io::Result<bool> {
    match take_and_release_lease(file) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(target_os = "linux")]
fn take_and_release_lease(file: &File) -> io::Result<()> {
    // The `libc` crate lacks this constant.
    const F_SETSIG: libc::c_int = 10;

    let fcntl = |command: libc::c_int, argument: libc::c_int| {
        // SAFETY: the descriptor is open, and these commands take an integer.
        let code = unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
        if code == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
    };
    // An opener makes the kernel signal the lease's holder. The default, SIGIO, would end this process, while SIGURG is
    // ignored. Every release restores the default.
    fcntl(F_SETSIG, libc::SIGURG)?;
    fcntl(libc::F_SETLEASE, libc::F_WRLCK)?;
    fcntl(libc::F_SETLEASE, libc::F_UNLCK)
}

#[cfg(not(target_os = "linux"))]
fn take_and_release_lease(_: &File) -> io::Result<()> {
    Err(io::Error::new(ErrorKind::Unsupported, "only Linux has file leases"))
}

/// Whether another process has a lock on this byte. An error counts as a lock.
pub(super) fn is_locked_by_another(file: &File, byte: i32) -> bool {
    would_conflict(file, byte, libc::F_WRLCK as libc::c_short)
}

/// The same for an exclusive lock.
pub(super) fn is_locked_exclusively(file: &File, byte: i32) -> bool {
    would_conflict(file, byte, libc::F_RDLCK as libc::c_short)
}

pub(super) fn byte_lock(byte: i32, lock_type: libc::c_short) -> libc::flock {
    // SAFETY: all zeros are a valid `flock`.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = lock_type;
    lock.l_whence = libc::SEEK_SET as libc::c_short;
    lock.l_start = byte.into();
    lock.l_len = 1;
    lock
}

fn would_conflict(file: &File, byte: i32, lock_type: libc::c_short) -> bool {
    let mut lock = byte_lock(byte, lock_type);
    // SAFETY: the descriptor is open, and F_GETLK only writes to `lock`.
    let code = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_GETLK, &raw mut lock) };
    code != 0 || lock.l_type != libc::F_UNLCK as libc::c_short
}

/// Another process that has mapped this `-shm`. `/proc` hides undumpable processes, and those of another user, group or
/// PID namespace.
pub(super) fn process_that_maps(index: &File) -> Option<u32> {
    let inode = index.metadata().ok()?.ino().to_string();
    let is_index = |mapping: &str| {
        mapping.ends_with("-shm") && mapping.split_whitespace().nth(4) == Some(inode.as_str())
    };
    let processes = fs::read_dir("/proc").ok()?.flatten();
    let ids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    ids.filter(|id| *id != std::process::id()).find(|id| {
        let maps = fs::read(format!("/proc/{id}/maps")).unwrap_or_default();
        String::from_utf8_lossy(&maps).lines().any(is_index)
    })
}

/// The descriptor with which any connection of this process has opened a `-shm` file.
///
/// All connections to a database share this descriptor. Use it only while one of them is open.
pub(super) fn sqlite_descriptor(index: &Path) -> Option<ManuallyDrop<File>> {
    find_descriptor(&fs::metadata(index).ok()?, None)
}

/// The same, while the mirror has opened the file too.
pub(super) fn other_descriptor(index: &File) -> Option<ManuallyDrop<File>> {
    find_descriptor(&index.metadata().ok()?, Some(index.as_raw_fd()))
}

fn find_descriptor(wanted: &Metadata, except: Option<RawFd>) -> Option<ManuallyDrop<File>> {
    open_descriptors().into_iter().filter(|it| Some(*it) != except).find_map(|descriptor| {
        // SAFETY: the file is never closed. A descriptor of another file, or a closed one, is only passed to `fstat`.
        let file = ManuallyDrop::new(unsafe { File::from_raw_fd(descriptor) });
        let found = file.metadata().ok()?;
        (found.dev() == wanted.dev() && found.ino() == wanted.ino()).then_some(file)
    })
}

fn open_descriptors() -> Vec<RawFd> {
    let Ok(entries) = fs::read_dir("/dev/fd") else {
        return (0..MAX_UNLISTED_DESCRIPTORS).collect();
    };
    entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}
