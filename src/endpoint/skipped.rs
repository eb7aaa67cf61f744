//! Objects that cannot be compared. Commands list them, so that they are not taken for equal.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Something that can be queried as a table can, and is none that `diff` and `sync` read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// Its name, as a table's would be.
    pub name: String,
    /// What it is.
    pub kind: SkippedKind,
}

/// What it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkippedKind {
    /// A view.
    View,
    /// A view whose rows are stored.
    MaterializedView,
    /// A table of another server's.
    ForeignTable,
    /// A table of a module's in SQLite, for full-text search for instance. It may hold the only copy of its rows.
    VirtualTable,
}

impl SkippedKind {
    /// Whether it may have rows that no table of this database has.
    pub fn has_own_rows(self) -> bool {
        self == SkippedKind::VirtualTable
    }
}

impl fmt::Display for SkippedKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SkippedKind::View => "view",
            SkippedKind::MaterializedView => "materialized view",
            SkippedKind::ForeignTable => "foreign table",
            SkippedKind::VirtualTable => "virtual table",
        })
    }
}
