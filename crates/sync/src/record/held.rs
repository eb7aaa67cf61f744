//! Held rows: rows that B refused, recorded with the reason until a retry succeeds.

use serde::{Deserialize, Serialize};
use syncline_base::change::{Digest, hex};
use syncline_base::codes;
use syncline_base::error::{Error, Kind};

use crate::display::show_key;
use crate::endpoint::{Key, canon};

/// A row that could not be written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The table, as A calls it.
    pub table: String,
    /// Its key, in hexadecimal.
    pub key: String,
    /// The key for display.
    pub shown: String,
    /// The hash of A's row; empty: it was to be removed.
    pub row: String,
    /// A stable code.
    pub code: String,
    /// What the database said.
    pub reason: String,
    /// It waits for another row or another session's lock, so it is retried more often than other rows.
    pub waits: bool,
    /// Since when, in seconds of Unix time. For a large row, this is its last attempt.
    pub since: u64,
}

impl Held {
    /// Records a refused row. `row` is A's row, or `None` for a delete.
    pub(crate) fn new(table: &str, key: &[u8], row: Option<&[u8]>, why: &Error, now: u64) -> Held {
        Held {
            table: table.to_owned(),
            key: hex::text(key),
            shown: show_key(key),
            row: row.map(fingerprint).unwrap_or_default(),
            code: why.code().to_owned(),
            reason: why.message().to_owned(),
            waits: is_transient(why),
            since: now,
        }
    }

    /// Its key.
    pub(crate) fn key(&self) -> Option<Key> {
        hex::bytes(&self.key)
    }

    /// Whether the row is unchanged and waits for nothing, so that only a change in B can let it in.
    pub(crate) fn is_same(&self, row: &[u8]) -> bool {
        !self.waits && self.row == fingerprint(row)
    }
}

/// A row's hash as text.
pub(crate) fn fingerprint(row: &[u8]) -> String {
    let hash: Digest = canon::hash(row);
    hash.to_string()
}

/// Whether the row may be accepted later, after other rows change or locks are released.
pub(crate) fn is_transient(why: &Error) -> bool {
    fault(why) == Fault::Nobody || matches!(why.kind(), Kind::Behind | Kind::Conflict)
}

/// The class of a write error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Caused by a row, which will fail again.
    Row,
    /// Transient: a retry may succeed.
    Nobody,
    /// Ends the sync.
    Fatal,
}

/// Classifies an error of `apply`.
pub(crate) fn fault(error: &Error) -> Fault {
    match error.kind() {
        // A smaller batch would fail as well.
        _ if matches!(error.code(), codes::DISK_FULL | codes::ENDPOINT_READ_ONLY) => Fault::Fatal,
        Kind::Invalid | Kind::Behind | Kind::Conflict => Fault::Row,
        Kind::Unavailable | Kind::Retry | Kind::Unknown => Fault::Nobody,
        Kind::Forbidden | Kind::Storage | Kind::Corrupt | Kind::Diverged => Fault::Fatal,
    }
}
