//! Names and statements for plain indexes.

use xxhash_rust::xxh3::xxh3_64;

use super::super::Engine;
use super::super::table::{Index, IndexColumn};
use super::tokens::{name, table_name};

/// With its hash, a generated name fits into PostgreSQL's 63 bytes.
const MAX_STEM_BYTES: usize = 54;

impl Index {
    /// An index whose name is derived from the table and the columns, and is therefore unique in the database.
    pub(crate) fn with_generated_name(table: &str, columns: Vec<IndexColumn>) -> Index {
        let mut index = Index { name: String::new(), columns };
        let hash = xxh3_64(index.statement(table, Engine::Sqlite).as_bytes()) as u32;
        let mut stem = format!("{table}_{}", index.column_names().join("_"));
        while stem.len() > MAX_STEM_BYTES {
            stem.pop();
        }
        index.name = format!("{stem}_{hash:08x}");
        index
    }

    pub(crate) fn column_names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    /// The CREATE INDEX statement.
    pub(crate) fn statement(&self, table: &str, engine: Engine) -> String {
        let part = |column: &IndexColumn| name(&column.name, engine) + column.direction();
        let parts = self.columns.iter().map(part).collect::<Vec<_>>().join(", ");
        format!(
            "CREATE INDEX {} ON {} ({parts})",
            name(&self.name, engine),
            table_name(table, engine)
        )
    }
}

impl IndexColumn {
    /// What follows the column in CREATE INDEX.
    pub fn direction(&self) -> &'static str {
        if self.is_descending { " DESC" } else { "" }
    }
}
