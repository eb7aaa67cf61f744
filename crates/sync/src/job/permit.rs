//! The result of the guard for one table.

/// The writes that the guard allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permit {
    All,
    /// A paused table may still need the rows.
    NoDeletes,
    /// A may be the wrong database.
    OnlyInserts,
}
