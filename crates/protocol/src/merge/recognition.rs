//! Rules 2 and 4 for a replay: whether keys and names still mean what the writer of a held transaction saw.

use std::collections::HashSet;

use syncline_base::error::Result;

use super::hazard::{Hazard, HazardKind};
use super::key_use::key_hash;
use super::marks::{Mark, MarkKind, SchemaMarks, Viewpoint};
use super::notes::{EntryNote, KeyNote, Notes, SeenRow, Subject};
use super::stamps::RowKey;
use super::tables::Tables;
use super::watch::expected_row;

/// What a transaction does with a row that was there before it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Access {
    Changes { has_seen_values: bool },
    RefersTo,
}

#[derive(Clone, Copy)]
pub(super) struct Recognition<'a> {
    pub entry: &'a EntryNote,
    pub notes: &'a Notes,
    pub schema: &'a SchemaMarks,
    /// Dropped or renamed by transactions that have left no marks yet.
    pub vacated_tables: &'a HashSet<String>,
}

impl Recognition<'_> {
    fn view(&self) -> Viewpoint<'_> {
        Viewpoint { sight: &self.entry.sight, seen: self.entry.seen, is_late: false, horizon: 0 }
    }

    fn table_marks(&self, table: &str) -> &[Mark] {
        self.schema.get(table).map_or(&[], |marks| &marks.table)
    }

    fn is_other_table(&self, table: &str) -> bool {
        self.vacated_tables.contains(table) || self.view().missed_drop(self.table_marks(table))
    }

    pub fn key_note(&self, tables: &mut dyn Tables, key: &RowKey) -> Result<KeyNote> {
        Ok(self.notes.get(tables, Subject::Key(key_hash(key)))?.unwrap_or_default())
    }

    /// For a value that is written.
    pub fn check_column(&self, table: &str, column: &str) -> Option<Hazard> {
        let marks = self.schema.get(table).and_then(|marks| marks.columns.get(column));
        let message = if self.is_other_table(table) {
            format!("the table {table} was dropped since, and a new table has its name")
        } else if marks.is_some_and(|marks| self.view().missed_drop(marks)) {
            format!("the column {table}.{column} was dropped or rewritten since")
        } else {
            return None;
        };
        Some(Hazard::new(HazardKind::Rewritten, message))
    }

    pub fn check_row(
        &self,
        tables: &mut dyn Tables,
        table: &str,
        key: &RowKey,
        access: Access,
    ) -> Result<Option<Hazard>> {
        let verb = if access == Access::RefersTo { "refers to" } else { "changes" };
        // A key has no note if its table or its foreign key came after the transaction was held.
        let seen = self.entry.rows.get(&key_hash(key));
        let expected = expected_row(tables, self.notes, self.entry, key_hash(key))?;
        let is_replaced = seen.is_some() && expected != Some(self.key_note(tables, key)?.row);
        if is_replaced || self.is_other_table(table) {
            let message =
                format!("the transaction {verb} another row of {table} than its writer saw");
            return Ok(Some(Hazard::new(HazardKind::OtherRow, message)));
        }

        let is_unsure = seen.is_none_or(SeenRow::is_guess)
            || self.view().missed(self.table_marks(table), MarkKind::Rekeyed);
        // Where marks cannot tell, a merge also accepts a row that has all the values that the writer saw.
        if !is_unsure || access == (Access::Changes { has_seen_values: true }) {
            return Ok(None);
        }
        let message = format!(
            "the transaction {verb} a row of {table} that may not be the one its writer saw"
        );
        Ok(Some(Hazard::new(HazardKind::Unverified, message)))
    }
}
