//! A connection to the source, and the pages of its read transaction.

use std::ffi::c_int;
use std::path::Path;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rusqlite::{Connection, OpenFlags, ffi};
use syncline_base::background::StopSignal;
use syncline_base::change::{TableShape, ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::sqlite_format::{FileHeader, damaged};
use xxhash_rust::xxh3::xxh3_64;

use super::checks::SourceStamp;
use super::failure::unreadable;
use super::openers::{Openers, sqlite_descriptor};
use crate::disk::beside;
use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::connection::accept_unknown_collations;
use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::schema::sequences::{SequenceStatements, Sequences};

/// A reader waits only while the application recovers the WAL, or closes the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// What other threads see of a round while it runs, and how they end it.
#[derive(Default)]
pub struct Progress {
    pub read_bytes: AtomicU64,
    pub is_interrupted: AtomicBool,
}

pub(super) fn interrupted() -> Error {
    Error::unavailable(codes::CLOSING, "the mirror is stopping")
}

pub(super) fn page_hash(page: &[u8]) -> i64 {
    xxh3_64(page).cast_signed()
}

/// Dropping it runs no checkpoint, and leaves the WAL.
pub(super) struct SourceConnection {
    // Statements drop before their connection.
    begin: RawStatement,
    rollback: RawStatement,
    select_page: RawStatement,
    select_sequences: SequenceStatements,
    pub db: Db,
    _connection: Connection,
    pub progress: Arc<Progress>,
}

impl SourceConnection {
    pub fn open(path: &Path, progress: Arc<Progress>) -> Result<SourceConnection> {
        // A connection that is opened read-only could not remove the WAL if it closes last.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags).map_err(from_rusqlite)?;
        if connection.is_readonly("main").map_err(from_rusqlite)? {
            return Err(unreadable(path, "it is read-only for this node"));
        }
        connection.busy_timeout(BUSY_TIMEOUT).map_err(from_rusqlite)?;
        // An index is compared by the functions with which the copies build it.
        syncline_base::functions::install(&connection).map_err(from_rusqlite)?;
        let db = Db::of(&connection);
        db.configure(ffi::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        db.configure(ffi::SQLITE_DBCONFIG_DEFENSIVE, true)?;
        // SQLite reads a table WITHOUT ROWID only if it knows the collations of its key.
        accept_unknown_collations(db);
        // Each commit of the application empties the cache.
        let first_read = db.execute_batch("PRAGMA query_only = ON; PRAGMA cache_size = 64");
        if first_read.is_err() {
            remove_empty_wal_on_close(db, path)?;
        }
        first_read?;
        Ok(SourceConnection {
            begin: db.prepare("BEGIN")?,
            rollback: db.prepare("ROLLBACK")?,
            select_page: db.prepare("SELECT data FROM sqlite_dbpage WHERE pgno = ?1")?,
            select_sequences: SequenceStatements::default(),
            db,
            _connection: connection,
            progress,
        })
    }

    pub fn begin(&mut self) -> Result<FileHeader> {
        self.begin.execute(&[])?;
        self.with_page(1, FileHeader::parse)?.ok_or_else(damaged)?
    }

    pub fn end(&mut self) -> Result<()> {
        if self.db.is_autocommit() { Ok(()) } else { self.rollback.execute(&[]) }
    }

    /// The first finding of `integrity_check`. An index on the application's own collation or function cannot be checked.
    pub fn integrity_findings(&self) -> Result<Option<String>> {
        let sql = "SELECT EXISTS (SELECT 1 FROM sqlite_schema t, pragma_index_list(t.name) l, pragma_index_xinfo(l.name) c \
            WHERE t.type = 'table' AND t.rootpage > 0 AND upper(c.coll) NOT IN ('BINARY', 'NOCASE', 'RTRIM'))";
        let has_own_collation = self.db.query_i64(sql, &[])? == Some(1);
        for check in &["integrity_check", "quick_check"][usize::from(has_own_collation)..] {
            match self.db.query_text(&format!("PRAGMA {check}(1)"), &[]) {
                Err(error) if error.kind() == Kind::Invalid => {}
                verdict => return Ok(Some(verdict?).filter(|it| it != "ok")),
            }
        }
        Ok(None)
    }

    /// SQLite reads the schema again by itself only if the cookie has changed.
    pub fn forget_schema(&mut self) -> Result<()> {
        self.select_sequences = SequenceStatements::default();
        self.db.execute_batch("PRAGMA writable_schema = RESET")
    }

    /// Fails once the mirror, or the thread that `stop` belongs to, is to stop.
    pub fn ensure_running(&self, stop: &StopSignal) -> Result<()> {
        let is_stopped = stop.is_set() || self.progress.is_interrupted.load(Ordering::Relaxed);
        if is_stopped { Err(interrupted()) } else { Ok(()) }
    }

    /// None if the snapshot has no such page.
    pub fn with_page<T>(
        &mut self,
        number: u32,
        mut read: impl FnMut(&[u8]) -> T,
    ) -> Result<Option<T>> {
        assert!(!self.db.is_autocommit(), "all pages are of one snapshot");
        if self.progress.is_interrupted.load(Ordering::Relaxed) {
            return Err(interrupted());
        }
        let mut found = None;
        self.select_page.rows(&[ValueRef::Integer(number.into())], |row| {
            let page = row.blob(0)?;
            self.progress.read_bytes.fetch_add(page.len() as u64, Ordering::Relaxed);
            found = Some(read(page));
            Ok(())
        })?;
        Ok(found)
    }

    pub fn read_page(&mut self, number: u32, into: &mut Vec<u8>) -> Result<()> {
        into.clear();
        self.with_page(number, |page| into.extend_from_slice(page))?.ok_or_else(damaged)
    }

    pub fn sequences(&mut self) -> Result<Sequences> {
        Sequences::read_by(&mut self.select_sequences, self.db)
    }
}

/// Makes a SELECT read the table itself. NOT INDEXED does not bind a table WITHOUT ROWID, and through another index,
/// SQLite would need the key's collations.
pub(super) fn whole_table_clause(db: Db, shape: &TableShape) -> Result<String> {
    if !shape.without_rowid {
        return Ok("NOT INDEXED".to_owned());
    }
    let sql = "SELECT name FROM pragma_index_list(?1, 'main') WHERE origin = 'pk'";
    let key = db.query_text(sql, &[ValueRef::Text(&shape.name)])?;
    Ok(format!("INDEXED BY {}", quoted(&key)))
}

/// SQLite creates an empty WAL even beside a file that turns out to be damaged.
fn remove_empty_wal_on_close(db: Db, path: &Path) -> Result<()> {
    let Some(index) = sqlite_descriptor(&beside(path, "-shm")) else { return Ok(()) };
    let openers = lock_unless_in_use(db, || Openers::of_index(&index));
    if openers == Openers::OnlyUs && SourceStamp::at(path).wal.is_none() {
        db.configure(ffi::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)?;
    }
    Ok(())
}

/// Takes the exclusive lock that SQLite takes when it closes a file, unless the result is [`Openers::Others`]. The lock
/// keeps new connections out, so the result holds until `db` is closed.
pub(super) fn lock_unless_in_use(db: Db, mut probe: impl FnMut() -> Openers) -> Openers {
    // Even a brief lock could give a running application SQLITE_BUSY.
    if probe() == Openers::Others {
        return Openers::Others;
    }
    // A connection whose first read has failed may lack the shared lock, which must come first.
    let is_locked = change_lock(db, |methods| methods.xLock, ffi::SQLITE_LOCK_SHARED)
        && change_lock(db, |methods| methods.xLock, ffi::SQLITE_LOCK_EXCLUSIVE);
    // A process may have connected and lost its locks since the first probe.
    let openers = if is_locked { probe() } else { Openers::Others };
    if openers == Openers::Others {
        release_exclusive_lock(db);
    }
    openers
}

fn release_exclusive_lock(db: Db) {
    if !change_lock(db, |methods| methods.xUnlock, ffi::SQLITE_LOCK_SHARED) {
        tracing::warn!("could not release the exclusive lock on the mirror's source");
    }
}

type LockMethod = Option<unsafe extern "C" fn(*mut ffi::sqlite3_file, c_int) -> c_int>;

/// Calls `xLock` or `xUnlock` on the connection's file, and returns whether that succeeded.
fn change_lock(db: Db, method: fn(&ffi::sqlite3_io_methods) -> LockMethod, level: c_int) -> bool {
    let mut file: *mut ffi::sqlite3_file = ptr::null_mut();
    // SAFETY: this file control stores the connection's open file, whose methods live as long as it does.
    unsafe {
        let out = (&raw mut file).cast();
        let code =
            ffi::sqlite3_file_control(db.0, ptr::null(), ffi::SQLITE_FCNTL_FILE_POINTER, out);
        code == ffi::SQLITE_OK
            && method(&*(*file).pMethods).is_some_and(|call| call(file, level) == ffi::SQLITE_OK)
    }
}
