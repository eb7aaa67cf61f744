//! SQLite's result codes, as errors sorted by what the caller does next.

use std::path::Path;

use rusqlite::ffi;
use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_base::functions::NO_DEFAULT_MESSAGE;
use syncline_base::functions::memory::MemoryLimit;

/// The message with which a function reports [`lost_counter`] through SQLite.
pub(super) const LOST_COUNTER: &str = "last_insert_rowid() and changes() were lost when the session continued after a restart or a failover";

pub(crate) fn lost_counter() -> Error {
    Error::invalid(codes::STREAM_EXPIRED, LOST_COUNTER)
        .hint("they work again after the next write; use RETURNING, or the result of the statement that wrote")
}

macro_rules! names {
    ($code:expr; $($name:ident),* $(,)?) => {
        match $code {
            $(ffi::$name => Some(stringify!($name)),)*
            _ => None,
        }
    };
}

/// The error for a file of the backing database whose metadata cannot be read.
pub(super) fn unreachable_file(path: &Path, error: std::io::Error) -> Error {
    let message = format!("{} cannot be reached: {error}", path.display());
    Error::unavailable(codes::BACKING_UNAVAILABLE, message).source(error)
}

fn extended_name(code: i32) -> Option<&'static str> {
    names!(code;
        SQLITE_CONSTRAINT_CHECK, SQLITE_CONSTRAINT_COMMITHOOK, SQLITE_CONSTRAINT_FOREIGNKEY,
        SQLITE_CONSTRAINT_FUNCTION, SQLITE_CONSTRAINT_NOTNULL, SQLITE_CONSTRAINT_PRIMARYKEY,
        SQLITE_CONSTRAINT_TRIGGER, SQLITE_CONSTRAINT_UNIQUE, SQLITE_CONSTRAINT_VTAB,
        SQLITE_CONSTRAINT_ROWID, SQLITE_CONSTRAINT_PINNED, SQLITE_CONSTRAINT_DATATYPE,
        SQLITE_BUSY_RECOVERY, SQLITE_BUSY_SNAPSHOT, SQLITE_BUSY_TIMEOUT, SQLITE_LOCKED_SHAREDCACHE,
        SQLITE_READONLY_RECOVERY, SQLITE_READONLY_CANTLOCK, SQLITE_READONLY_ROLLBACK,
        SQLITE_READONLY_DBMOVED, SQLITE_READONLY_CANTINIT, SQLITE_READONLY_DIRECTORY,
        SQLITE_IOERR_READ, SQLITE_IOERR_SHORT_READ, SQLITE_IOERR_WRITE, SQLITE_IOERR_FSYNC,
        SQLITE_IOERR_DIR_FSYNC, SQLITE_IOERR_TRUNCATE, SQLITE_IOERR_FSTAT, SQLITE_IOERR_UNLOCK,
        SQLITE_IOERR_RDLOCK, SQLITE_IOERR_DELETE, SQLITE_IOERR_NOMEM, SQLITE_IOERR_ACCESS,
        SQLITE_IOERR_LOCK, SQLITE_IOERR_CLOSE, SQLITE_IOERR_DELETE_NOENT,
        SQLITE_IOERR_CHECKRESERVEDLOCK, SQLITE_IOERR_BLOCKED, SQLITE_IOERR_GETTEMPPATH,
        SQLITE_IOERR_CONVPATH, SQLITE_IOERR_VNODE, SQLITE_IOERR_AUTH, SQLITE_IOERR_DATA,
        SQLITE_IOERR_SHMOPEN, SQLITE_IOERR_SHMSIZE,
        SQLITE_IOERR_SHMLOCK, SQLITE_IOERR_SHMMAP, SQLITE_IOERR_SEEK, SQLITE_IOERR_MMAP,
        SQLITE_IOERR_CORRUPTFS, SQLITE_CORRUPT_VTAB, SQLITE_CORRUPT_INDEX, SQLITE_CANTOPEN_ISDIR,
        SQLITE_CANTOPEN_FULLPATH, SQLITE_ABORT_ROLLBACK, SQLITE_AUTH_USER,
    )
}

fn primary_name(code: i32) -> &'static str {
    names!(code & 0xff;
        SQLITE_ERROR, SQLITE_INTERNAL, SQLITE_PERM, SQLITE_ABORT, SQLITE_BUSY, SQLITE_LOCKED,
        SQLITE_NOMEM, SQLITE_READONLY, SQLITE_INTERRUPT, SQLITE_IOERR, SQLITE_CORRUPT,
        SQLITE_NOTFOUND, SQLITE_FULL, SQLITE_CANTOPEN, SQLITE_PROTOCOL, SQLITE_SCHEMA,
        SQLITE_TOOBIG, SQLITE_CONSTRAINT, SQLITE_MISMATCH, SQLITE_MISUSE, SQLITE_NOLFS,
        SQLITE_AUTH, SQLITE_RANGE, SQLITE_NOTADB,
    )
    .unwrap_or("SQLITE_UNKNOWN")
}

fn kind(code: i32) -> Kind {
    match code & 0xff {
        // A virtual table is inconsistent, but the file is intact.
        _ if code == ffi::SQLITE_CORRUPT_VTAB => Kind::Invalid,
        ffi::SQLITE_BUSY | ffi::SQLITE_LOCKED | ffi::SQLITE_NOMEM => Kind::Retry,
        ffi::SQLITE_FULL => Kind::Unavailable,
        ffi::SQLITE_IOERR | ffi::SQLITE_CANTOPEN => Kind::Storage,
        ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => Kind::Corrupt,
        ffi::SQLITE_AUTH => Kind::Forbidden,
        _ => Kind::Invalid,
    }
}

/// Converts a SQLite error. The names of its result codes become the error codes.
pub(crate) fn error(code: i32, message: &str) -> Error {
    if matches!(code, ffi::SQLITE_NOMEM | ffi::SQLITE_IOERR_NOMEM) && MemoryLimit::is_exceeded() {
        let message = "the statement needed more memory than its limit, and was stopped";
        return Error::invalid(codes::STATEMENT_MEMORY, message)
            .hint("work on fewer or smaller values at a time, or raise limits.statement_memory");
    }
    if code == ffi::SQLITE_ERROR && message == LOST_COUNTER {
        return lost_counter();
    }
    if code == ffi::SQLITE_ERROR && message.starts_with(NO_DEFAULT_MESSAGE) {
        return Error::invalid(codes::VALUE_UNSUPPORTED, message)
            .hint("give that column a value in the INSERT");
    }
    let error = match code & 0xff {
        // See `wal_index.c`.
        _ if code == ffi::SQLITE_IOERR_SHMLOCK => Error::new(kind(code), primary_name(code), message).hint(
            "the database's -shm file may have been removed; close other programs that have the file open, then \
             restart the node",
        ),
        ffi::SQLITE_FULL => super::disk_space::full(message),
        ffi::SQLITE_INTERRUPT => Error::new(
            Kind::Invalid,
            codes::STATEMENT_TIMEOUT,
            "the statement ran longer than its limit and was stopped",
        )
        .hint("narrow it, add an index, or raise limits.statement; with the scope ddl, call syncline_time_limit('5m') first"),
        _ => Error::new(kind(code), primary_name(code), message),
    };
    match extended_name(code) {
        Some(name) => error.with_extended(name),
        None => error,
    }
}

pub(crate) fn from_rusqlite(error_: rusqlite::Error) -> Error {
    match error_ {
        rusqlite::Error::SqliteFailure(e, message) => {
            error(e.extended_code.get(), message.as_deref().unwrap_or("SQLite failed"))
        }
        other => Error::new(Kind::Invalid, codes::SQLITE_ERROR, other.to_string()),
    }
}
