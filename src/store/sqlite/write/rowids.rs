//! Switches a database to format 2, in which every table that has rowids is keyed by them.
//!
//! Under format 1 each copy has chosen its own hidden rowids. So the switch creates `syncline_rowids`, and then restates
//! each such table with the rowids of this copy. Other copies apply that like any commit.

use crate::change::layout::{ROWIDS_COLUMNS, ROWIDS_TABLE};
use crate::change::{TableShape, Timestamp};
use crate::codes;
use crate::error::{Error, Result};
use crate::store::sqlite::schema::is_keyed_anew;
use crate::store::sqlite::{SqliteStore, recount};

impl SqliteStore {
    pub(crate) fn replicates_rowids(&self) -> bool {
        self.schema.replicates_rowids()
    }

    /// Whether the schema may depend on rowids that are not replicated.
    pub(crate) fn needs_rowids(&self) -> bool {
        self.schema.needs_rowids
    }

    /// Adds the switch to the open group, as a commit of its own. After an error the group must be rolled back.
    pub(crate) fn switch_to_format_2(&mut self, at: Timestamp) -> Result<()> {
        self.begin_unit(false)?;
        let restated = self.restate_with_rowids();
        self.end_plain_writes().and(restated)?;
        self.commit_unit(at, None)?;
        self.group().commits.last_mut().expect("a table was created").require_format_2();
        Ok(())
    }

    pub(crate) fn create_rowids_table(&mut self) -> Result<()> {
        self.ensure_table(ROWIDS_TABLE, ROWIDS_COLUMNS)
    }

    fn restate_with_rowids(&mut self) -> Result<()> {
        assert!(!self.replicates_rowids(), "a database is switched once");
        let mut tables: Vec<TableShape> =
            self.schema.shapes.values().filter(|it| is_keyed_anew(it)).cloned().collect();
        tables.sort_by(|one, other| one.name.cmp(&other.name));

        // Restating a table must not spread damage under a new digest.
        for table in &tables {
            if self.ledger.get(&table.name) != Some(&recount::table(self.db, table)?) {
                let message = format!("the rows of {:?} do not match its digest", table.name);
                return Err(Error::diverged(codes::SOURCE_DAMAGED, message)
                    .hint("`syncline verify` says more"));
            }
        }

        // An empty table has the same digest in both formats.
        tables.retain(|table| self.row_count(&table.name) > 0);
        self.create_rowids_table()?;
        for table in &tables {
            self.restate_table(&table.name, table.fingerprint())?;
        }
        Ok(())
    }
}
