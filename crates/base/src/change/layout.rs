//! A table as code sees it that reads and writes single rows by key, and the tables that only such code may write.

use super::identity::Identity;
use super::value::Value;

/// Stays empty. In a database that has it, hidden rowids are replicated: that is format 2.
pub const ROWIDS_TABLE: &str = "syncline_rowids";
pub const ROWIDS_COLUMNS: &str = "unused INTEGER PRIMARY KEY";

/// The objects of a mirror's source that the copies lack, or have in a plainer form: `type`, `name`, `tbl_name`, `sql`
/// and `reason`. Rows of other types are notes about the source.
pub const MIRROR_SCHEMA_TABLE: &str = "syncline_mirror_schema";

/// Replicated like the user's tables, but hidden from the catalogue, and read-only for clients.
pub const SYSTEM_TABLES: [&str; 14] = [
    "syncline_decisions",
    "syncline_discarded",
    "syncline_locks",
    MIRROR_SCHEMA_TABLE,
    "syncline_origin",
    "syncline_outbox",
    "syncline_prepared",
    "syncline_recent",
    "syncline_rejected",
    "syncline_row",
    ROWIDS_TABLE,
    "syncline_undo",
    "syncline_version",
    "syncline_writer",
];

pub fn is_system_table(name: &str) -> bool {
    SYSTEM_TABLES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// The tables of two-phase commit, at a participant and at the decider.
pub const PREPARED: &str = "syncline_prepared";
pub const DECISIONS: &str = "syncline_decisions";

/// The first column of a table whose rowid is replicated.
pub const ROWID: &str = "syncline_rowid";

/// Columns are numbered as they are stored, without generated ones.
#[derive(Debug, Default)]
pub struct Layout {
    pub name: String,
    pub columns: Vec<String>,
    /// The primary key, else unique columns that are NOT NULL, else the rowid.
    pub key: Vec<usize>,
    /// The first column is [`ROWID`].
    pub has_rowid: bool,
    pub not_null: Vec<usize>,
    pub unique: Vec<Vec<usize>>,
    /// A unique index is partial, or on an expression.
    pub has_computed_unique: bool,
    /// The table that each foreign key refers to, with the referring column if that holds the parent's whole key.
    pub parents: Vec<(String, Option<usize>)>,
    /// The key, and then the other unique columns that foreign keys refer to.
    pub identities: Vec<Identity>,
    /// Its foreign keys.
    pub references: Vec<Identity>,
    /// A foreign key refers to it.
    pub is_parent: bool,
}

impl Layout {
    /// Whether a column is neither part of the key nor the rowid.
    pub fn is_plain(&self, column: usize) -> bool {
        !(self.key.contains(&column) || self.has_rowid && column == 0)
    }

    /// Whether the table has a key of its own beside the replicated rowid.
    pub fn has_rowid_beside_key(&self) -> bool {
        self.has_rowid && self.key != [0]
    }

    pub fn key_of(&self, row: &[Value]) -> Vec<Value> {
        self.key.iter().map(|column| row[*column].clone()).collect()
    }
}

/// The names as a list in SQL.
pub fn system_tables_sql() -> String {
    format!("('{}')", SYSTEM_TABLES.join("', '"))
}
