//! The disk abstraction: file access for Syncline, and the VFS for SQLite.
//!
//! ```text
//!   store, heal, raft log … ──▶ Disk ──▶ NativeDisk   the operating system, VFS "unix"
//!   SQLite ──▶ Disk::vfs() ───────▶ MemoryDisk   memory, a VFS of its own (super::vfs)
//! ```
//!
//! One value provides both, so a database and the files next to it are always on the same disk, and a simulated power
//! loss hits both.
//!
//! **Required of an implementation.** [`Disk::write_atomic`] is durable when it returns, and at no moment, crash
//! included, does a reader find anything but the whole old or the whole new content. [`Disk::remove`], [`Disk::rename`]
//! and [`Disk::create_dir_all`] are durable when they return. [`Disk::identity`] differs between any two files that
//! exist at the same time, survives a rename, and changes when another file takes the name: it is how a restore is
//! noticed.
//!
//! **Left out**: appending and streaming. Growing data is kept in SQLite; these files are small and replaced whole.

use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fmt, fs};

use syncline_base::codes;
use syncline_base::error::Error;

/// The bytes of a file system.
pub struct Capacity {
    /// What an ordinary user may still take.
    pub free: u64,
    pub size: u64,
}

/// Of the operating system's file system that holds `path`.
pub fn capacity(path: &Path) -> io::Result<Capacity> {
    let found = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(Capacity { free: bytes(found.f_bavail), size: bytes(found.f_blocks) })
}

/// A file's identity, independent of its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FileId {
    /// The file system it lies on. In memory: 0.
    pub device: u64,
    /// The file on it.
    pub object: u64,
}

/// A disk. Shared as `Arc<dyn Disk>`.
pub trait Disk: fmt::Debug + Send + Sync + 'static {
    /// The name of the VFS through which SQLite must open its files on this disk.
    fn vfs(&self) -> &str;

    /// The whole content, or `None` where there is no file. Never of a file that SQLite locks: see
    /// [`read_at`](Self::read_at).
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;

    /// Up to `len` bytes from `offset`; fewer where the file ends earlier. The file may be a database that this
    /// process has open: its locks stay.
    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Replaces the content, durably, and all or nothing. The file gets a new identity.
    ///
    /// After an error either content may be there: only a success says which.
    fn write_atomic(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;

    /// Which file has this name now, or `None` where there is none.
    fn identity(&self, path: &Path) -> io::Result<Option<FileId>>;

    /// When the file was created, if the disk records that. A file system reuses the identity of a removed file.
    fn created(&self, _path: &Path) -> Option<std::time::SystemTime> {
        None
    }

    /// Its length, or `None` where there is no file.
    fn len(&self, path: &Path) -> io::Result<Option<u64>>;

    /// Locks the file `path` (made if need be) against every other process, until the guard is
    /// dropped or the process ends. `None`: another one has it. Disks of one process lock nothing.
    fn lock(&self, _path: &Path) -> io::Result<Option<Box<dyn Send + Sync>>> {
        Ok(Some(Box::new(())))
    }

    /// Removes a file. A missing file is not an error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Gives the file another name, in place of any file that had it.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Creates a directory and those above it, where missing.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Identifies the machine's current boot, if that is known. Unsynced writes of an earlier boot may be lost.
    fn boot_id(&self) -> Option<String> {
        fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
    }
}

/// A file that is locked until this is dropped.
///
/// Closing the file would leave the lock to a child process that is just being started and has the same
/// open file for a moment.
struct Locked(fs::File);

impl Drop for Locked {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// The files opened by `read_at`. They stay open until they are unlinked.
///
/// Closing any descriptor of a file releases all POSIX locks that the process has on it, those of SQLite's own
/// descriptors included (<https://www.sqlite.org/howtocorrupt.html>, 2.2). The next program that opened the database
/// would find itself alone, and on closing it take the write-ahead log away that this process goes on writing to.
static READ_BY_PARTS: Mutex<Vec<(FileId, Arc<fs::File>)>> = Mutex::new(Vec::new());

fn kept_open(path: &Path) -> io::Result<Arc<fs::File>> {
    let wanted = id(&fs::metadata(path)?);
    let mut kept = READ_BY_PARTS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, file)) = kept.iter().find(|(id, _)| *id == wanted) {
        return Ok(file.clone());
    }
    // SQLite does not remove the WAL of an unlinked file.
    kept.retain(|(_, file)| file.metadata().is_ok_and(|file| file.nlink() > 0));
    let file = Arc::new(fs::File::open(path)?);
    kept.push((file.metadata().as_ref().map_or(wanted, id), file.clone()));
    Ok(file)
}

pub(crate) fn id(file: &fs::Metadata) -> FileId {
    FileId { device: file.dev(), object: file.ino() }
}

/// Does not ask for the file's times. Once they have been read, Linux (since 6.13) gives the next write a new, precise
/// time, and the next sync may have to write the inode too. The writer looks at its WAL after every commit.
fn id_at(path: &Path) -> io::Result<FileId> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
        // Old kernels and some sandboxes lack `statx`. Any other error occurs again below.
        if let Ok(file) = statx(CWD, path, AtFlags::empty(), StatxFlags::INO) {
            let device = makedev(file.stx_dev_major, file.stx_dev_minor);
            return Ok(FileId { device, object: file.stx_ino });
        }
    }
    Ok(id(&fs::metadata(path)?))
}

/// The operating system's disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct NativeDisk;

impl Disk for NativeDisk {
    fn created(&self, path: &Path) -> Option<std::time::SystemTime> {
        fs::metadata(path).ok()?.created().ok()
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Send + Sync>>> {
        let file = fs::File::options().create(true).truncate(false).write(true).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Box::new(Locked(file)))),
            Err(fs::TryLockError::WouldBlock) => Ok(None),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    fn vfs(&self) -> &str {
        "unix"
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        unless_missing(fs::read(path))
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let file = kept_open(path)?;
        let mut bytes = vec![0; len];
        let mut filled = 0;
        while filled < len {
            match file.read_at(&mut bytes[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(n) => filled += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }

    // A process killed in the middle leaves a `.tmp…` file behind. Its name is random, so that
    // two writers of one path do not write into each other's.
    fn write_atomic(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut temporary = tempfile::NamedTempFile::new_in(directory_of(path))?;
        temporary.write_all(bytes)?;
        temporary.as_file().sync_all()?;
        temporary.persist(path).map_err(|e| e.error)?;
        sync_directory_of(path)
    }

    fn identity(&self, path: &Path) -> io::Result<Option<FileId>> {
        unless_missing(id_at(path))
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        Ok(unless_missing(fs::metadata(path))?.map(|file| file.len()))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match unless_missing(fs::remove_file(path))? {
            Some(()) => sync_directory_of(path),
            None => Ok(()),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        sync_directory_of(to)?;
        if directory_of(from) == directory_of(to) { Ok(()) } else { sync_directory_of(from) }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if path.as_os_str().is_empty() || path.is_dir() {
            return Ok(());
        }
        self.create_dir_all(directory_of(path))?;
        match fs::create_dir(path) {
            Err(_) if path.is_dir() => Ok(()),
            Err(e) => Err(e),
            Ok(()) => sync_directory_of(path),
        }
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

pub fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// A name is durable only once its directory is: a synced file may otherwise be lost by name.
pub fn sync_directory_of(path: &Path) -> io::Result<()> {
    fs::File::open(directory_of(path))?.sync_all()
}

/// A file beside the database's main file: `-wal` or `-shm`.
pub fn beside(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Follows symbolic links, also to a file that does not exist yet.
pub fn link_target(path: &Path) -> PathBuf {
    const MAX_LINKS: usize = 40;
    let follow = |link: &PathBuf| Some(directory_of(link).join(link.read_link().ok()?));
    let chain = std::iter::successors(Some(path.to_owned()), follow);
    chain.take(MAX_LINKS).last().expect("the chain begins with the path")
}

/// The path of a database's WAL. SQLite puts it beside the target of a symbolic link.
pub fn wal_of(database: &Path) -> PathBuf {
    beside(&link_target(database), "-wal")
}

/// The kind of network file system that holds `path`, if one does.
pub fn network_file_system(path: &Path) -> Option<&'static str> {
    const NETWORK: [(u32, &str); 4] =
        [(0x6969, "NFS"), (0xff53_4d42, "CIFS"), (0xfe53_4d42, "SMB"), (0x0102_1997, "9p")];
    let kind = file_system(path)?;
    NETWORK.iter().find(|(known, _)| *known == kind).map(|(_, name)| *name)
}

#[cfg(target_os = "linux")]
fn file_system(path: &Path) -> Option<u32> {
    rustix::fs::statfs(path).ok().map(|stat| stat.f_type as u32)
}

#[cfg(not(target_os = "linux"))]
fn file_system(_path: &Path) -> Option<u32> {
    None
}

/// `DISK_FULL`, if that is the cause.
pub fn disk_full(what: &str, error: &io::Error) -> Option<Error> {
    (error.kind() == io::ErrorKind::StorageFull).then(|| {
        Error::unavailable(codes::DISK_FULL, format!("{what}: {error}"))
            .hint("free space on the disk that holds the data directory")
    })
}

pub fn io_failed(what: &str) -> impl Fn(io::Error) -> Error + '_ {
    move |error| {
        let refused = || {
            Error::unavailable(codes::DATA_DIR_UNAVAILABLE, format!("{what}: {error}"))
                .hint("check that the directory exists, and the owner and permissions of the directory and its files")
        };
        disk_full(what, &error).unwrap_or_else(refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::MemoryDisk;
    use std::path::PathBuf;

    /// What every disk must do. `root` is an empty directory on it.
    fn conforms(disk: &dyn Disk, root: &Path) {
        let at = |name: &str| -> PathBuf { root.join("deep/er").join(name) };
        disk.create_dir_all(&at("")).unwrap();
        disk.create_dir_all(&at("")).unwrap();
        nothing_is_there(disk, &at("a"));
        contents_are_replaced_whole(disk, &at("a"));
        names_move_and_go(disk, &at("a"), &at("b"));
        sqlite_shares_it(disk, &at("c.db"));
    }

    fn nothing_is_there(disk: &dyn Disk, a: &Path) {
        assert_eq!(disk.read(a).unwrap(), None);
        assert_eq!(disk.len(a).unwrap(), None);
        assert_eq!(disk.identity(a).unwrap(), None);
        assert_eq!(disk.read_at(a, 0, 1).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert_eq!(disk.rename(a, a).unwrap_err().kind(), io::ErrorKind::NotFound);
        disk.remove(a).unwrap();
    }

    fn contents_are_replaced_whole(disk: &dyn Disk, a: &Path) {
        disk.write_atomic(a, b"first and longer").unwrap();
        let first = disk.identity(a).unwrap().unwrap();
        assert_eq!(disk.identity(a).unwrap(), Some(first));
        disk.write_atomic(a, b"second").unwrap();
        assert_eq!(disk.read(a).unwrap().unwrap(), b"second");
        assert_eq!(disk.len(a).unwrap(), Some(6));
        assert_ne!(disk.identity(a).unwrap(), Some(first), "another file took the name");
        assert_eq!(disk.read_at(a, 2, 3).unwrap(), b"con");
        assert_eq!(disk.read_at(a, 4, 10).unwrap(), b"nd");
        assert_eq!(disk.read_at(a, 9, 10).unwrap(), b"");
    }

    fn names_move_and_go(disk: &dyn Disk, a: &Path, b: &Path) {
        let moved = disk.identity(a).unwrap();
        disk.write_atomic(b, b"in the way").unwrap();
        disk.rename(a, b).unwrap();
        assert_eq!(disk.read(a).unwrap(), None);
        assert_eq!(disk.read(b).unwrap().unwrap(), b"second");
        assert_eq!(disk.identity(b).unwrap(), moved);
        disk.remove(b).unwrap();
        assert_eq!(disk.len(b).unwrap(), None);
    }

    /// A database that SQLite writes is a file of this disk, and one put there is a database.
    fn sqlite_shares_it(disk: &dyn Disk, path: &Path) {
        let open = |path: &Path| {
            let flags = rusqlite::OpenFlags::default();
            rusqlite::Connection::open_with_flags_and_vfs(path, flags, disk.vfs()).unwrap()
        };
        let first = open(path);
        first.execute_batch("CREATE TABLE t(x); INSERT INTO t VALUES (7)").unwrap();
        drop(first);
        let bytes = disk.read(path).unwrap().unwrap();
        assert!(bytes.starts_with(b"SQLite format 3\0"));
        let copy = path.with_extension("copy");
        disk.write_atomic(&copy, &bytes).unwrap();
        let x: i64 = open(&copy).query_row("SELECT x FROM t", [], |row| row.get(0)).unwrap();
        assert_eq!(x, 7);
    }

    #[test]
    fn the_native_disk_conforms() {
        let directory = tempfile::tempdir().unwrap();
        conforms(&NativeDisk, directory.path());
    }

    /// Marks store identities, so they must equal those of earlier releases, also behind a symbolic link.
    #[test]
    fn an_identity_is_the_device_and_inode_of_stat() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        std::os::unix::fs::symlink(directory.path(), &link).unwrap();
        let expected = id(&fs::metadata(directory.path()).unwrap());
        assert_eq!(NativeDisk.identity(&link).unwrap(), Some(expected));
    }

    #[test]
    fn the_memory_disk_conforms() {
        conforms(&MemoryDisk::new(), Path::new("/data"));
    }

    #[test]
    fn the_power_loss_disk_conforms() {
        conforms(&MemoryDisk::power_loss(), Path::new("/data"));
    }
}
