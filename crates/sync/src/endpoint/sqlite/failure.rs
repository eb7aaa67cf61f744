//! Maps SQLite's errors to an endpoint's error codes.

use rusqlite::ErrorCode;
use syncline_base::codes;
use syncline_base::error::{Error, Kind};

/// Whether another row has a value that may be there only once.
fn is_taken(error: &rusqlite::Error) -> bool {
    use rusqlite::ffi::{SQLITE_CONSTRAINT_PRIMARYKEY, SQLITE_CONSTRAINT_ROWID};
    let taken = [
        rusqlite::ffi::SQLITE_CONSTRAINT_UNIQUE,
        SQLITE_CONSTRAINT_PRIMARYKEY,
        SQLITE_CONSTRAINT_ROWID,
    ];
    error.sqlite_extended_error_code().is_some_and(|code| taken.contains(&code))
}

/// Classifies an error of SQLite.
pub(super) fn failed(error: rusqlite::Error) -> Error {
    let code = error.sqlite_error_code();
    let text = match &error {
        // Its own text shows the whole statement.
        rusqlite::Error::SqlInputError { msg, .. } => msg.clone(),
        other => other.to_string(),
    };
    let error = match code {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            Error::retry(codes::ENDPOINT_BUSY, format!("another program holds the file: {text}"))
                .hint("try again when the other program has finished its transaction")
        }
        Some(ErrorCode::OperationInterrupted) => {
            Error::retry(codes::SESSION_EXPIRED, "the statement was interrupted")
                .hint("run the same command again")
        }
        Some(ErrorCode::AuthorizationForStatementDenied) => {
            Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, text.clone()).hint(
                "on a node, a condition may only read, and only the tables that clients can see",
            )
        }
        Some(ErrorCode::DiskFull) => Error::unavailable(codes::DISK_FULL, text.clone())
            .hint("free space on the disk, and run the same command again"),
        Some(ErrorCode::SystemIoFailure | ErrorCode::CannotOpen) => {
            Error::storage(codes::ENDPOINT_STORAGE, text.clone()).hint("check the disk")
        }
        Some(ErrorCode::NotADatabase) => {
            Error::invalid(codes::ENDPOINT_NOT_FOUND, format!("this is not a SQLite file: {text}"))
                .hint("name a SQLite file, or a URL: postgres://, mysql://, http://")
        }
        _ if error.sqlite_extended_error_code() == Some(rusqlite::ffi::SQLITE_CORRUPT_VTAB) => {
            Error::corrupt(
                codes::ENDPOINT_CORRUPT,
                format!("an index does not match its table: {text}"),
            )
            .hint("rebuild the full-text index: INSERT INTO name (name) VALUES ('rebuild')")
        }
        Some(ErrorCode::DatabaseCorrupt) => Error::corrupt(codes::ENDPOINT_CORRUPT, text.clone())
            .hint("is it a SQLite file? PRAGMA integrity_check says more"),
        Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => {
            Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, text.clone())
                .hint("the user that runs this may not write the file or its directory")
        }
        _ if is_taken(&error) => Error::new(Kind::Behind, codes::VALUE_TAKEN, text.clone())
            .hint("another row has this value; change or delete that row first"),
        _ if matches!(error, rusqlite::Error::SqlInputError { .. })
            || text.starts_with("no such table")
            || text.starts_with("no such column") =>
        {
            let what = format!("SQLite rejected the statement: {text}");
            Error::invalid(codes::ENDPOINT_STATEMENT, what)
                .hint("check that the table has not been altered")
        }
        _ => Error::invalid(codes::ROW_REFUSED, text.clone()),
    };
    error.source(text)
}
