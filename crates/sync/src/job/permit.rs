//! The result of the guard for one table.

/// The writes that the guard allows, from the most to the fewest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Permit {
    All,
    /// The table would lose too many rows, or a table that waits may still need them.
    NoDeletes,
    /// A may be the wrong database.
    OnlyInserts,
}
