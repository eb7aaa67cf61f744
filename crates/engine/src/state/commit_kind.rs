//! The reasons for which a leader writes to its database.

use syncline_base::codes;
use syncline_base::error::Error;

/// Why a leader commits. Each preset admits or refuses every kind by name, so a new kind does not compile until you
/// have considered all presets. It also needs a row in `docs/reference/guarantees.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitKind {
    /// A client's SQL, including imports and migrations.
    Client,
    /// The commit that tells other copies to run a client's VACUUM, or an operator's `compact`.
    Vacuum,
    /// Acquires, renews or releases a lock.
    Lock,
    /// Deletes expired locks.
    LockExpiry,
    /// One phase of a transaction over several databases.
    Spanning,
    /// `held replay` of a commit that was undone.
    Replay,
    /// `restore --into`, or the first rows of a database that is created from another or from a backup.
    Restore,
    /// `verify --adopt`.
    Adopt,
    /// `verify --repair`. It writes back what the log already says, so it is not logged and gets no version.
    Repair,
    /// The switch to format 2, or from a mirror's copy to an ordinary database.
    FormatSwitch,
    /// The changes that a mirror has found in the application's file.
    MirrorRound,
    /// The work of the merger, among many writers.
    Merge,
    /// An operator resolves a conflict, or replays or discards a transaction that lost in a merge.
    MergeDecision,
}

pub(crate) fn not_writers() -> Error {
    Error::invalid(codes::NOT_WRITERS, "this database does not run under the preset writers here")
        .hint("give the admin address of one of its writers")
}

pub(crate) fn not_mirror() -> Error {
    Error::invalid(codes::CONFIG_CONFLICT, "only a mirror takes its commits from a source")
        .hint("use the preset `mirror`")
}
