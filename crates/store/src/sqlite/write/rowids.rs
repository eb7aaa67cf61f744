//! Switches a database to format 2, in which every table that has rowids is keyed by them.
//!
//! Under format 1 each copy has chosen its own hidden rowids. So the switch creates `syncline_rowids`, and then restates
//! each such table with the rowids of this copy. Other copies apply that like any commit.

use syncline_base::change::TableShape;
use syncline_base::change::layout::{ROWIDS_COLUMNS, ROWIDS_TABLE};
use syncline_base::error::Result;

use crate::sqlite::SqliteStore;
use crate::sqlite::schema::is_keyed_anew;

impl SqliteStore {
    pub fn replicates_rowids(&self) -> bool {
        self.schema.replicates_rowids()
    }

    /// Whether the schema may depend on rowids that are not replicated.
    pub fn needs_rowids(&self) -> bool {
        self.schema.needs_rowids
    }

    pub(crate) fn create_rowids_table(&mut self) -> Result<()> {
        self.ensure_table(ROWIDS_TABLE, ROWIDS_COLUMNS)
    }

    /// Writes the switch as the open unit. The caller ends the plain writes.
    pub fn switch_to_format_2(&mut self) -> Result<()> {
        assert!(!self.replicates_rowids(), "a database is switched once");
        let mut tables: Vec<TableShape> =
            self.schema.shapes.values().filter(|it| is_keyed_anew(it)).cloned().collect();
        tables.sort_by(|one, other| one.name.cmp(&other.name));

        for table in &tables {
            self.ensure_matches_digest(table)?;
        }

        // An empty table has the same digest in both formats.
        tables.retain(|table| self.row_count(&table.name) > 0);
        self.unit().requires_format_2 = true;
        self.create_rowids_table()?;
        let objects: Vec<_> = self.objects().cloned().collect();
        for table in tables {
            self.restate(&[table.name], &objects)?;
        }
        Ok(())
    }
}
