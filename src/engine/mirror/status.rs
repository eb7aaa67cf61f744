//! What a mirror says of its source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A mirror, as its node sees it. The counters begin with the process.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorStatus {
    /// The application's file.
    pub source: String,
    /// Whether this node has it open. It closes the file soon after the application does.
    pub is_open: bool,
    /// The time since the copy was last known to equal the source; none before the first round.
    pub lag_ms: Option<u64>,
    /// The snapshots of the source that were read. One without a difference makes no commit.
    pub rounds: u64,
    /// The rounds that built the copy anew.
    pub fills: u64,
    /// The rounds that read every page, by cause: `start`, `reopen`, `wal-lost`, `recount`, `retry`.
    pub scans: BTreeMap<String, u64>,
    /// The bytes of the pages that were read.
    pub read_bytes: u64,
    /// The time that rounds have held a snapshot.
    pub busy_ms: u64,
    /// The size of the source's WAL.
    pub wal_bytes: u64,
    /// What the copies do not have exactly as the source has it.
    pub inexact: Vec<InexactObject>,
    /// The tables that `mirror.exclude` leaves out.
    pub excluded: Vec<String>,
}

/// A table, index, view or trigger that is not mirrored exactly.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct InexactObject {
    /// Its name in the source.
    pub name: String,
    /// What the copies have instead, and why.
    pub reason: String,
}
