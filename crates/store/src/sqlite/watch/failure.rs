//! Why a round fails. The source's faults must never be taken for the copy's, which stop the node.

use std::path::Path;

use syncline_base::change::ObjectKind;
use syncline_base::codes;
use syncline_base::error::{Error, Kind};

#[derive(Debug)]
pub enum RoundError {
    Source(Error),
    Copy(Error),
    /// The copy has no rows of the source yet, or another encoding, or the difference is too large for a commit.
    NeedsFill,
    /// This object of the copy does not take the source's rows. The next round goes about it differently.
    Refused {
        kind: ObjectKind,
        name: String,
        why: String,
    },
}

impl From<Error> for RoundError {
    fn from(error: Error) -> RoundError {
        RoundError::Source(error)
    }
}

impl RoundError {
    pub fn of_copy(error: Error) -> RoundError {
        match error.code() {
            codes::COMMIT_TOO_LARGE => RoundError::NeedsFill,
            _ => RoundError::Copy(error),
        }
    }

    /// For an error of the copy while it wrote a table's rows, or created another object.
    pub(super) fn of_object(kind: ObjectKind, name: &str, error: Error) -> RoundError {
        match RoundError::of_copy(error) {
            RoundError::Copy(error) if error.kind() == Kind::Invalid => {
                RoundError::Refused { kind, name: name.to_owned(), why: error.message().to_owned() }
            }
            other => other,
        }
    }

    /// Names the table in which the source is damaged. Other errors stay as they are.
    pub(super) fn in_table(self, table: &str) -> RoundError {
        match self {
            RoundError::Source(error) if error.kind() == Kind::Corrupt => {
                let message = format!("in table {table:?}, {}", error.message());
                Error::corrupt(error.code(), message).into()
            }
            other => other,
        }
    }
}

/// Says what an error of SQLite or of the page decoder means for the source. Other errors stay as they are.
pub(super) fn explain(path: &Path, error: Error) -> Error {
    match error.code() {
        codes::SQLITE_BUSY => {
            Error::unavailable(codes::SOURCE_LOCKED, format!("another process has locked {}", path.display()))
                .hint("the mirror keeps trying; if the application sets locking_mode = EXCLUSIVE, remove that setting")
        }
        // SQLite calls a schema malformed that a build with a higher limit has written.
        _ if error.message().contains("too many columns") => unreadable(path, error.message())
            .hint("a table can have at most 2,000 columns: split the table"),
        codes::TEXT_NOT_UTF8 => unreadable(path, "a name in its schema is not valid UTF-8")
            .hint("rename that table, column, index, view or trigger"),
        _ if error.kind() == Kind::Corrupt => damaged_source(path, error.message()),
        code if code.starts_with("SQLITE_") => unreadable(path, error.message()),
        _ => error,
    }
}

pub(super) fn damaged_source(path: &Path, why: &str) -> Error {
    Error::unavailable(codes::SOURCE_DAMAGED, format!("{} is damaged: {why}", path.display()))
        .hint("run PRAGMA integrity_check on the file with a recent SQLite. The copies keep the last good state, \
               which `syncline export` writes to a new file")
}

pub(super) fn unreadable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::unavailable(codes::SOURCE_UNREADABLE, format!("{} cannot be read: {why}", path.display()))
        .hint("the mirror keeps trying; give the node write access to the file and its directory, which WAL mode needs")
}
