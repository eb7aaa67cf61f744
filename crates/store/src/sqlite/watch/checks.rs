//! What can be known of the source without SQLite: whether it has changed, and whether it may be opened.

use std::fs::{self, File, Metadata};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::sqlite_format::FileHeader;

use super::failure::unreadable;
use super::openers::{
    FILE_USERS_BYTE, INDEX_USERS_BYTE, Openers, is_locked_by_another, is_locked_exclusively,
    is_sole_opener, process_that_maps, sqlite_descriptor,
};
use crate::disk::{beside, network_file_system};

/// A healthy process has `-shm` open without a lock for an instant while it connects. It gets this long to take the
/// lock.
const LOCK_GRACE: Duration = Duration::from_millis(250);
const LOCK_POLL: Duration = Duration::from_millis(25);

pub(super) type Inode = (u64, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileStamp {
    pub inode: Inode,
    pub bytes: u64,
    pub modified: (i64, i64),
    /// Unlike `modified`, no program can set it back.
    pub changed: (i64, i64),
}

impl FileStamp {
    pub fn at(path: &Path) -> Option<FileStamp> {
        fs::metadata(path).ok().as_ref().map(FileStamp::of)
    }

    pub fn of(metadata: &Metadata) -> FileStamp {
        FileStamp {
            inode: (metadata.dev(), metadata.ino()),
            bytes: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

/// Changes with every write to a source, and not when a process only opens it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceStamp {
    pub(super) file: Option<FileStamp>,
    pub(super) wal: Option<FileStamp>,
}

impl SourceStamp {
    pub fn at(path: &Path) -> SourceStamp {
        // SQLite keeps the WAL beside the target of a link.
        let target = if path.is_symlink() { fs::canonicalize(path).ok() } else { None };
        let path = target.as_deref().unwrap_or(path);
        // The WAL comes first: a commit that has left it by then is in the file.
        let wal = FileStamp::at(&beside(path, "-wal")).filter(|wal| wal.bytes > 0);
        SourceStamp { file: FileStamp::at(path), wal }
    }

    pub(crate) fn wal_bytes(&self) -> u64 {
        self.wal.map_or(0, |wal| wal.bytes)
    }
}

pub(super) fn is_at(file: &File, path: &Path) -> bool {
    let open = file.metadata().ok().map(|metadata| FileStamp::of(&metadata).inode);
    FileStamp::at(path).is_some_and(|named| Some(named.inode) == open)
}

static CLAIMED: Mutex<Vec<Inode>> = Mutex::new(Vec::new());

/// The right to open a source in this process. A second user would drop the first one's locks with its descriptors.
pub(super) struct Claim {
    /// Without links.
    pub path: PathBuf,
    pub inode: Inode,
    /// Another process uses `-shm` without locks, so connecting needs a [pin](super::pin).
    pub needs_pin: bool,
}

impl Drop for Claim {
    fn drop(&mut self) {
        CLAIMED.lock().unwrap_or_else(|it| it.into_inner()).retain(|inode| *inode != self.inode);
    }
}

impl Claim {
    /// Fails unless SQLite can open the file without harm. `former_wal` is the WAL of a file that was replaced.
    /// `trusts_index` says that a `-shm` in use is not left over from before a power loss.
    pub fn take(path: &Path, former_wal: Option<&File>, trusts_index: bool) -> Result<Claim> {
        let metadata = match fs::metadata(path) {
            Ok(metadata) if !metadata.is_file() => return Err(not_sqlite(path)),
            Ok(metadata) if metadata.len() == 0 => return Err(missing(path, "is empty")),
            Ok(metadata) => metadata,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(missing(path, "does not exist"));
            }
            Err(error) => return Err(unreadable(path, error)),
        };
        check_owner(path, metadata.uid())?;
        if let Some(name) = network_file_system(path) {
            let message =
                format!("{} is on {name}, where processes cannot share a WAL", path.display());
            return Err(Error::invalid(codes::NETWORK_FILE_SYSTEM, message).hint(
                "put the file on a local disk, and run the mirror on the application's machine",
            ));
        }

        let mut claim = Claim::register(path, FileStamp::of(&metadata).inode)?;
        // No connection has the file yet, so closing this descriptor drops no lock.
        let file = File::open(path).map_err(|error| unreadable(path, error))?;
        check_header(path, &file)?;
        if let Some(former_wal) = former_wal {
            claim.check_wal(&file, former_wal)?;
        }
        claim.check_locks(&file, former_wal, trusts_index)?;
        Ok(claim)
    }

    fn register(path: &Path, inode: Inode) -> Result<Claim> {
        let path = fs::canonicalize(path).map_err(|error| unreadable(path, error))?;
        let mut claimed = CLAIMED.lock().unwrap_or_else(|it| it.into_inner());
        if claimed.contains(&inode) {
            let message = format!("another database of this node mirrors {}", path.display());
            return Err(
                Error::invalid(codes::CONFIG_CONFLICT, message).hint("mirror each file once")
            );
        }
        claimed.push(inode);
        Ok(Claim { path, inode, needs_pin: false })
    }

    /// SQLite resets `-shm` if it finds no lock on it, which would harm an application that has lost its locks.
    fn check_locks(
        &mut self,
        file: &File,
        former_wal: Option<&File>,
        trusts_index: bool,
    ) -> Result<()> {
        let index = beside(&self.path, "-shm");
        if sqlite_descriptor(&index).is_some() {
            // The application is this process. SQLite shares its `-shm` with a new connection, and resets nothing.
            return Ok(());
        }
        let deadline = Instant::now() + LOCK_GRACE;
        while self.is_open_without_locks(file, former_wal) {
            if Instant::now() >= deadline {
                let index = File::open(&index).ok();
                let is_in_use = |index: &File| matches!(is_sole_opener(index), Ok(false));
                self.needs_pin = trusts_index && index.as_ref().is_some_and(is_in_use);
                if self.needs_pin {
                    return Ok(());
                }
                return Err(unlocked(&self.path, index.as_ref().and_then(process_that_maps)));
            }
            std::thread::sleep(LOCK_POLL);
        }
        Ok(())
    }

    fn is_open_without_locks(&self, file: &File, former_wal: Option<&File>) -> bool {
        if let Ok(index) = File::open(beside(&self.path, "-shm")) {
            if is_locked_by_another(&index, INDEX_USERS_BYTE) {
                return false;
            }
            if Openers::of_index(&index) == Openers::Others {
                return true;
            }
        }
        if is_locked_by_another(file, FILE_USERS_BYTE) {
            // A process that shares the file, but not `-shm`, is using an index that was removed. A new index would
            // miss its later commits, and a checkpoint would then discard them.
            return !is_locked_exclusively(file, FILE_USERS_BYTE);
        }
        // With `locking_mode = EXCLUSIVE`, an application has the WAL open, but no `-shm`.
        let path = beside(&self.path, "-wal");
        let is_alone = match former_wal {
            Some(wal) if is_at(wal, &path) => is_sole_opener(wal),
            _ => File::open(&path).and_then(|wal| is_sole_opener(&wal)),
        };
        matches!(is_alone, Ok(false))
    }

    /// SQLite would read a new file through the old file's WAL, and write that mixture back when it closes.
    fn check_wal(&self, file: &File, former_wal: &File) -> Result<()> {
        let wal = beside(&self.path, "-wal");
        // If the application has opened the two together, they are its database now.
        if !is_at(former_wal, &wal) || is_locked_by_another(file, FILE_USERS_BYTE) {
            return Ok(());
        }
        let index = File::open(beside(&self.path, "-shm"));
        let is_in_use = index.is_ok_and(|index| is_locked_by_another(&index, INDEX_USERS_BYTE));
        if !is_in_use && SourceStamp::at(&self.path).wal.is_none() {
            return Ok(());
        }
        let message = format!(
            "{} was replaced or changed outside SQLite, and the previous -wal file is still there",
            self.path.display()
        );
        Err(Error::unavailable(codes::SOURCE_REPLACED, message).hint(
            "if this is the same database, the mirror resumes when the application opens it. If you replaced the \
             database, stop the application and move the -wal and -shm files away, or SQLite will mix the two",
        ))
    }
}

/// SQLite gives a new `-wal` to the file's owner only if it runs as root.
fn check_owner(path: &Path, owner: u32) -> Result<()> {
    let user = rustix::process::geteuid();
    if user.is_root() || user.as_raw() == owner {
        return Ok(());
    }
    let message = format!(
        "{} belongs to user {owner}, and this node runs as user {}",
        path.display(),
        user.as_raw()
    );
    Err(Error::invalid(codes::SOURCE_OWNER, message)
        .hint("run the node as the file's owner: a -wal file of another user would lock the application out"))
}

fn check_header(path: &Path, file: &File) -> Result<()> {
    let mut bytes = Vec::new();
    let read = file.take(FileHeader::BYTES as u64).read_to_end(&mut bytes);
    read.map_err(|error| unreadable(path, error))?;
    let header = FileHeader::parse(&bytes).map_err(|_| not_sqlite(path))?;
    // SQLite uses a WAL that it finds, whatever the header says.
    if header.is_wal || SourceStamp::at(path).wal.is_some() {
        return Ok(());
    }
    Err(Error::invalid(codes::SOURCE_NOT_WAL, format!("{} is not in WAL mode", path.display()))
        .hint("run `PRAGMA journal_mode = WAL` on the database once; the setting is stored in the file"))
}

fn unlocked(path: &Path, process: Option<u32>) -> Error {
    let who = process.map_or("another process".to_owned(), |id| format!("process {id}"));
    let message = format!(
        "{who} has {} open without holding SQLite's locks, so the mirror cannot open the file safely",
        path.display()
    );
    Error::unavailable(codes::SOURCE_UNLOCKED, message).hint(
        "restart the application. An application loses its locks when it reads its own database files outside \
         SQLite, for example to archive them, or when its -shm file is removed",
    )
}

pub(super) fn not_sqlite(path: &Path) -> Error {
    let message = format!("{} is not a SQLite database, or is encrypted", path.display());
    Error::invalid(codes::SOURCE_NOT_SQLITE, message)
        .hint("check mirror.source; an encrypted file cannot be mirrored")
}

fn missing(path: &Path, how: &str) -> Error {
    Error::unavailable(codes::SOURCE_MISSING, format!("{} {how}", path.display()))
        .hint("check mirror.source; the mirror waits for the file, and the copies keep their rows")
}
