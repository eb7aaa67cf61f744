//! A virtual table of SQLite, as `diff` needs it.

use serde::{Deserialize, Serialize};

use super::table::Table;

/// A virtual table, and the shadow tables in which its module stores the rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct VirtualTable {
    pub name: String,
    /// The module and its arguments. Equal shadow tables mean equal rows only if these are equal too.
    pub definition: Vec<String>,
    pub shadows: Vec<Table>,
}
