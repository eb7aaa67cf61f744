//! A table as code sees it that reads and writes single rows by key, and the tables that only such code may write.

use super::value::Value;

/// Replicated like the user's tables, but hidden from the catalogue, and read-only for clients.
pub(crate) const SYSTEM_TABLES: [&str; 12] = [
    "syncline_decisions",
    "syncline_discarded",
    "syncline_locks",
    "syncline_origin",
    "syncline_outbox",
    "syncline_prepared",
    "syncline_recent",
    "syncline_rejected",
    "syncline_row",
    "syncline_undo",
    "syncline_version",
    "syncline_writer",
];

pub(crate) fn is_system_table(name: &str) -> bool {
    SYSTEM_TABLES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Columns are numbered as they are stored, without generated ones.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub name: String,
    pub columns: Vec<String>,
    pub key: Vec<usize>,
    pub unique: Vec<Vec<usize>>,
    /// A unique index is partial, or on an expression.
    pub has_computed_unique: bool,
    /// The table that each foreign key refers to, with the referring column if that holds the parent's whole key.
    pub parents: Vec<(String, Option<usize>)>,
}

impl Layout {
    pub fn key_of(&self, row: &[Value]) -> Vec<Value> {
        self.key.iter().map(|column| row[*column].clone()).collect()
    }
}

/// The names as a list in SQL.
pub(crate) fn system_tables_sql() -> String {
    format!("('{}')", SYSTEM_TABLES.join("', '"))
}
