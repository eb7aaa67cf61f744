//! SQLite forgets a table's AUTOINCREMENT counter when the table is dropped, so a restore must look for it elsewhere.

use syncline_base::error::Result;

use super::selection::TableSelection;
use crate::sqlite::SqliteStore;
use crate::sqlite::schema::sequences::{self, Sequences};

impl SqliteStore {
    /// The selected AUTOINCREMENT tables of `then` whose counters this copy has lost, or has begun again.
    pub fn lost_counters(
        &self,
        then: &SqliteStore,
        selection: &TableSelection,
    ) -> Result<Vec<String>> {
        let present = Sequences::read(self.db)?;
        let past = Sequences::read(then.db)?;
        let is_lost = |table: &String| {
            self.schema.shapes.get(table).is_none_or(|shape| !shape.autoincrement)
                || present.get(table) < past.get(table)
        };
        let shapes = then.schema.shapes.values().filter(|shape| shape.autoincrement);
        let mut tables: Vec<String> = shapes.map(|shape| shape.name.clone()).collect();
        tables.retain(|table| selection.has(table) && is_lost(table));
        tables.sort();
        Ok(tables)
    }

    /// For a scratch copy: it makes no commit.
    pub fn raise_counter(&mut self, table: &str, to: i64) -> Result<()> {
        let counter = Sequences::read(self.db)?.get(table);
        self.sequences = None;
        sequences::set(self.db, table, counter.max(Some(to)))
    }
}
