//! Opens and configures connections.

use std::ffi::{c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr;
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags, ffi};
use syncline_base::background::StopSignal;
use syncline_base::change::layout::system_tables_sql;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, pacing};

use super::client::StatementRunner;
use super::client::authorizer::Authorizer;
use super::client::functions::{self, Context};
use super::client::like::PATTERN_LIMIT;
use super::codes::from_rusqlite;
use super::disk_space::allocate_ahead;
use super::raw::Db;
use crate::Encoding;
use crate::disk::Disk;

/// When a commit is on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sync {
    /// Before it is reported.
    Full,
    /// At the next checkpoint: power loss may take the last commits back, never a part of one.
    Normal,
    /// When the operating system flushes it. Only for copies that can be rebuilt.
    Off,
}

/// How long a connection waits for another process's lock.
pub(crate) const BUSY: std::time::Duration = std::time::Duration::from_secs(5);
/// The largest value of a client. A row's before- and after-image together must fit in a log cell.
pub(crate) const VALUE_LIMIT: i32 = 256 << 20;
/// The largest internal value, such as a part of the log.
pub(crate) const LOG_LIMIT: i32 = 1 << 30;

/// Sets the maximum length of a value and returns the previous one.
pub(crate) fn set_length_limit(db: Db, bytes: i32) -> i32 {
    // SAFETY: plain setter.
    unsafe { ffi::sqlite3_limit(db.0, ffi::SQLITE_LIMIT_LENGTH, bytes) }
}

/// Runs statements at the [pace](pacing) of their thread, and interrupts them once `stop` is set.
pub(super) fn pace_until(connection: &mut Connection, stop: StopSignal) -> Result<()> {
    const STEPS_BETWEEN_CALLS: i32 = 1000;
    let is_stopped = move || {
        pacing::rest_if_due();
        stop.is_set()
    };
    connection.progress_handler(STEPS_BETWEEN_CALLS, Some(is_stopped)).map_err(from_rusqlite)
}

/// ATTACH and VACUUM INTO could reach every file of this user.
fn never_attach(connection: &Connection) -> Result<()> {
    connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0).map(drop).map_err(from_rusqlite)
}

/// An empty in-memory database for running untrusted SQL.
pub fn in_memory() -> Result<Connection> {
    let connection = Connection::open_in_memory().map_err(from_rusqlite)?;
    never_attach(&connection)?;
    syncline_base::functions::install(&connection).map_err(from_rusqlite)?;
    Ok(connection)
}

/// Fails if another SQLite was linked than the one that `build.rs` compiles.
fn check_options() -> Result<()> {
    for option in
        [c"SQLITE_ENABLE_PREUPDATE_HOOK", c"SQLITE_ENABLE_DBPAGE_VTAB", c"SQLITE_OMIT_XFER_OPT"]
    {
        // SAFETY: the name is NUL-terminated.
        if unsafe { ffi::sqlite3_compileoption_used(option.as_ptr()) } == 0 {
            let option = option.to_string_lossy();
            let message = format!("SQLite was linked without the option {option}");
            return Err(Error::invalid(codes::WRONG_SQLITE, message).hint(
                "link the SQLite that Syncline's build.rs compiles: no other library of the program may bring one before it",
            ));
        }
    }
    Ok(())
}

fn open(disk: &dyn Disk, path: &Path, flags: OpenFlags) -> Result<Connection> {
    let flags = flags | OpenFlags::SQLITE_OPEN_NO_MUTEX | OpenFlags::SQLITE_OPEN_EXRESCODE;
    let connection = Connection::open_with_flags_and_vfs(path, flags, disk.vfs()).map_err(|error| {
        let error = from_rusqlite(error);
        Error::unavailable(codes::BACKING_UNAVAILABLE, format!("{} cannot be opened: {}", path.display(), error.message()))
            .hint("check that the file and its directory exist and that this user may read and write them")
    })?;
    connection.busy_timeout(BUSY).map_err(from_rusqlite)?;
    never_attach(&connection)?;
    syncline_base::functions::install(&connection).map_err(from_rusqlite)?;
    set_length_limit(Db::of(&connection), LOG_LIMIT);
    Ok(connection)
}

pub(crate) fn open_writable(disk: &dyn Disk, path: &Path, sync: Sync) -> Result<Connection> {
    open_encoded(disk, path, sync, Encoding::Utf8)
}

/// Opens a writable connection. `encoding` applies only to a new file.
pub(crate) fn open_encoded(
    disk: &dyn Disk,
    path: &Path,
    sync: Sync,
    encoding: Encoding,
) -> Result<Connection> {
    check_options()?;
    let connection =
        open(disk, path, OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE)?;
    let db = Db::of(&connection);
    db.configure(ffi::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    set_encoding(db, encoding)?;
    use_wal(db, path)?;
    allocate_ahead(&connection);
    // The engine runs checkpoints, to keep them off the commit path. Large sorts and journals spill to files, and the file
    // of the TEMP tables shrinks again.
    db.execute_batch(
        "PRAGMA wal_autocheckpoint = 0; PRAGMA cache_size = -32000; \
         PRAGMA temp_store = FILE; PRAGMA temp.auto_vacuum = FULL",
    )?;
    // A client's TEMP trigger must not fire for Syncline's own writes within that client's transaction.
    // SAFETY: `hooks.c` only tests whether the pointer is null.
    std::mem::forget(unsafe { db.set_hook(c"syncline_no_temp_triggers", db.0.cast())? });
    set_sync(db, sync)?;
    Ok(connection)
}

/// A database for `vacuum` to build, which may attach the original. Its file has no name, so a crash leaves nothing.
pub(crate) fn open_nameless(disk: &dyn Disk, beside: &Path) -> Result<Connection> {
    let mut path = beside.as_os_str().to_owned();
    path.push(format!("-vacuum-{:016x}", getrandom::u64().expect("the system has random numbers")));
    let path = Path::new(&path);
    let connection =
        open(disk, path, OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE)?;
    let _ = disk.remove(path);
    connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 1).map_err(from_rusqlite)?;
    let db = Db::of(&connection);
    db.configure(ffi::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    db.execute_batch(
        "PRAGMA main.journal_mode = OFF; PRAGMA main.synchronous = OFF; PRAGMA temp_store = FILE",
    )?;
    Ok(connection)
}

/// A new file that is written once, and synced.
pub(crate) fn open_without_journal(disk: &dyn Disk, path: &Path) -> Result<Connection> {
    let connection =
        open(disk, path, OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE)?;
    let db = Db::of(&connection);
    db.execute_batch("PRAGMA journal_mode = OFF")?;
    set_sync(db, Sync::Full)?;
    Ok(connection)
}

pub fn open_readonly(disk: &dyn Disk, path: &Path) -> Result<Connection> {
    let connection = open(disk, path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let db = Db::of(&connection);
    db.configure(ffi::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    // Large sorts spill to files, since they can exceed the memory.
    db.execute_batch("PRAGMA temp_store = FILE; PRAGMA cache_size = -16000")?;
    Ok(connection)
}

/// A read-only connection for remote requests, which does not trust the schema.
pub fn open_for_others(disk: &Arc<dyn Disk>, path: &Path) -> Result<Connection> {
    let connection = open_readonly(disk.as_ref(), path)?;
    let db = Db::of(&connection);
    db.configure(ffi::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    db.configure(ffi::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    db.execute_batch("PRAGMA query_only = ON")?;
    set_length_limit(db, VALUE_LIMIT);
    Ok(connection)
}

/// Reads the main file and ignores its WAL. It takes no locks, so a concurrent write makes the results meaningless.
pub(crate) fn open_without_log(disk: &dyn Disk, path: &Path) -> Result<Connection> {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'?').add(b'#').add(b'%');
    let uri = format!("file:{}?immutable=1", percent_encode(path.as_os_str().as_bytes(), ESCAPED));
    open(disk, Path::new(&uri), OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI)
}

pub(crate) fn use_wal(db: Db, path: &Path) -> Result<()> {
    if db.query_text("PRAGMA journal_mode = wal", &[])? == "wal" {
        return Ok(());
    }
    Err(Error::invalid(
        codes::WAL_REFUSED,
        format!("{} cannot use a write-ahead log", path.display()),
    )
    .hint("a SQLite backing file must be on a local disk, not on a network file system"))
}

/// Takes effect only if no other connection has the file open.
pub(crate) fn use_rollback_journal(db: Db) -> Result<()> {
    db.execute_batch("PRAGMA journal_mode = delete")
}

/// Sets when commits are synced; outside any transaction.
pub(crate) fn set_sync(db: Db, sync: Sync) -> Result<()> {
    db.execute_batch(match sync {
        // On macOS a plain fsync stops at the drive's cache.
        Sync::Full if cfg!(target_os = "macos") => {
            "PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON; PRAGMA synchronous = FULL"
        }
        Sync::Full => "PRAGMA synchronous = FULL",
        Sync::Normal => "PRAGMA synchronous = NORMAL",
        Sync::Off => "PRAGMA synchronous = OFF",
    })
}

/// Gives a connection what client SQL needs: the catalogue without our tables, our functions, and the
/// guard.
pub(crate) fn set_up_for_clients(
    connection: &mut Connection,
) -> Result<(StatementRunner, Context)> {
    let db = Db::of(connection);
    db.configure(ffi::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    db.configure(ffi::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    db.configure(ffi::SQLITE_DBCONFIG_DQS_DML, true)?;
    connection
        .set_limit(Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, PATTERN_LIMIT)
        .map_err(from_rusqlite)?;
    db.execute_batch(&functions::VIEWS.replace("{system}", &system_tables_sql()))?;
    let authorizer = Authorizer::install(connection)?;
    let context = functions::install(connection)?;
    Ok((StatementRunner::new(db, authorizer), context))
}

/// Switches between client SQL and the application of commits; outside any transaction.
pub(crate) fn set_client_mode(db: Db, clients: bool) -> Result<()> {
    db.configure(ffi::SQLITE_DBCONFIG_ENABLE_TRIGGER, clients)?;
    db.configure(ffi::SQLITE_DBCONFIG_DEFENSIVE, clients)?;
    set_length_limit(db, if clients { VALUE_LIMIT } else { LOG_LIMIT });
    db.execute_batch(if clients {
        // RESET clears the caches of virtual tables, whose shadow tables may have been changed by applied commits.
        "PRAGMA foreign_keys = ON; PRAGMA ignore_check_constraints = OFF; PRAGMA writable_schema = RESET"
    } else {
        "PRAGMA foreign_keys = OFF; PRAGMA ignore_check_constraints = ON"
    })
}

const UTF_16: [(Encoding, &str); 2] =
    [(Encoding::Utf16Le, "UTF-16le"), (Encoding::Utf16Be, "UTF-16be")];

pub(crate) fn encoding(db: Db) -> Result<Encoding> {
    let name = db.query_text("PRAGMA main.encoding", &[])?;
    let known = UTF_16.iter().find(|(_, known)| *known == name);
    Ok(known.map_or(Encoding::Utf8, |(encoding, _)| *encoding))
}

/// Has no effect on an existing file.
pub(crate) fn set_encoding(db: Db, encoding: Encoding) -> Result<()> {
    match UTF_16.iter().find(|(known, _)| *known == encoding) {
        Some((_, name)) => db.execute_batch(&format!("PRAGMA encoding = '{name}'")),
        None => Ok(()),
    }
}

/// Makes all texts equal under each collation that the connection lacks. This suits only reads that compare nothing.
pub(super) fn accept_unknown_collations(db: Db) {
    // SAFETY: the callback takes no context.
    unsafe { ffi::sqlite3_collation_needed(db.0, ptr::null_mut(), Some(declare_collation)) };
}

unsafe extern "C" fn declare_collation(
    _: *mut c_void,
    db: *mut ffi::sqlite3,
    encoding: c_int,
    name: *const c_char,
) {
    extern "C" fn compare(
        _: *mut c_void,
        _: c_int,
        _: *const c_void,
        _: c_int,
        _: *const c_void,
    ) -> c_int {
        0
    }
    // SAFETY: SQLite passes its own connection and a NUL-terminated name.
    unsafe {
        ffi::sqlite3_create_collation_v2(db, name, encoding, ptr::null_mut(), Some(compare), None)
    };
}
