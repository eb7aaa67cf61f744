//! Objects that cannot be compared. Commands list them, so that they are not taken for equal.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Something that can be queried as a table can, and is none that `diff` and `sync` read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "WireSkipped")]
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
    /// A PostgreSQL table in a schema on which the user lacks USAGE, or a SQLite table with a name that is not UTF-8.
    UnreadableTable,
    /// A MySQL table with columns that the user may not read. Its visible columns are compared.
    HiddenColumns,
    /// Any tables that MySQL hides from a user without SELECT on the whole database. The name is `*`.
    HiddenTables,
}

/// [`Skipped`] as it arrives. A gateway of 0.5.0 calls every kind with rows of its own a virtual table, and sends the real
/// kind in `exact_kind`.
#[derive(Deserialize)]
struct WireSkipped {
    name: String,
    kind: SkippedKind,
    exact_kind: Option<SkippedKind>,
}

impl From<WireSkipped> for Skipped {
    fn from(wire: WireSkipped) -> Skipped {
        Skipped { name: wire.name, kind: wire.exact_kind.unwrap_or(wire.kind) }
    }
}

impl SkippedKind {
    /// Whether it may have rows that no table of this database has.
    pub fn has_own_rows(self) -> bool {
        !matches!(self, Self::View | Self::MaterializedView | Self::ForeignTable)
    }
}

impl fmt::Display for SkippedKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SkippedKind::View => "view",
            SkippedKind::MaterializedView => "materialized view",
            SkippedKind::ForeignTable => "foreign table",
            SkippedKind::VirtualTable => "virtual table",
            SkippedKind::UnreadableTable => {
                "table of a schema without USAGE, or with a name that is not UTF-8"
            }
            SkippedKind::HiddenColumns => "table with unreadable columns",
            SkippedKind::HiddenTables => "possibly incomplete list of tables",
        })
    }
}
