//! Makes a mirror's copy an ordinary database, whose generated columns are generated again.
//!
//! No digest covers a generated column, and every later full copy computes its values. So a value that this SQLite
//! computes differently is updated first, while the column is still plain. Otherwise copies would silently disagree.

use syncline_base::change::layout::MIRROR_SCHEMA_TABLE;
use syncline_base::change::{Object, SchemaStep, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::sqlite_format::sql::{StoredColumn, stored_columns, without_stored_clauses};

use super::notes::{MirrorForm, Note, NoteKind};
use crate::sqlite::SqliteStore;

const NEXT_STEP: &str = "write a file with `syncline export` or `syncline restore --to`, and run the application on \
    that file; to get a writable database, remove the column there and import the file";

impl SqliteStore {
    /// Whether the notes still describe an application's file.
    pub fn describes_source(&self) -> Result<bool> {
        Ok(self.was_mirrored() && MirrorForm::recorded_in(self.db)? != Some(MirrorForm::Ended))
    }

    /// Fails while a write would leave a generated column with an outdated value.
    pub fn ensure_columns_are_generated(&self) -> Result<()> {
        // An ordinary database has no such row, and a former mirror usually has only its form.
        if self.row_count(MIRROR_SCHEMA_TABLE) <= 1 {
            return Ok(());
        }
        let Some(Note { name, .. }) = NoteKind::Generated.read(self.db)?.pop() else {
            return Ok(());
        };
        let message = format!(
            "this former mirror is read-only, because it could not restore the generated columns of {name}; \
             the leader's log has the reason"
        );
        Err(Error::invalid(codes::MIRROR_READ_ONLY, message).hint(NEXT_STEP))
    }

    /// Writes the open unit, and returns a warning for each table whose values have changed. The caller ends the plain
    /// writes.
    pub fn end_mirroring(&mut self) -> Result<Vec<String>> {
        let warnings = self.regenerate_tables(&[])?;
        for kind in NoteKind::ALL {
            self.set_notes(kind, &[])?;
        }
        self.set_notes(NoteKind::Form, &[MirrorForm::Ended.note()])?;
        Ok(warnings)
    }

    /// Regenerates the columns of `tables`, or of all tables, without a commit. The copy is only compared afterwards.
    pub fn regenerate_scratch_copy(&mut self, tables: &[String]) -> Result<Vec<String>> {
        if self.tables_to_regenerate(tables)?.is_empty() {
            return Ok(Vec::new());
        }
        self.change_scratch_copy(|store| store.regenerate_tables(tables))
    }

    /// Each table as the copy has it, and as the source has it.
    fn tables_to_regenerate(&self, only: &[String]) -> Result<Vec<(Object, Object)>> {
        if !self.was_mirrored() {
            return Ok(Vec::new());
        }
        let mut tables = Vec::new();
        for Note { name, sql, .. } in NoteKind::Generated.read(self.db)? {
            let is_meant = only.is_empty() || only.iter().any(|it| it.eq_ignore_ascii_case(&name));
            let plain_sql = without_stored_clauses(&sql);
            if is_meant && let Some(plain) = self.objects().find(|it| it.sql == plain_sql) {
                tables.push((plain.clone(), Object { sql, ..plain.clone() }));
            }
        }
        Ok(tables)
    }

    fn regenerate_tables(&mut self, only: &[String]) -> Result<Vec<String>> {
        self.begin_plain_writes()?;
        let mut warnings = Vec::new();
        for (plain, original) in self.tables_to_regenerate(only)? {
            let table = plain.name.clone();
            let changed =
                self.regenerate(plain, original).map_err(|error| explain(&table, error))?;
            if changed > 0 {
                warnings.push(format!(
                    "Syncline computes the generated columns of {table} differently than the application did; \
                     changed values: {changed}"
                ));
            }
        }
        Ok(warnings)
    }

    /// Returns the number of values that have changed.
    fn regenerate(&mut self, plain: Object, original: Object) -> Result<u64> {
        // The step recounts the table, which would hide damage.
        self.ensure_matches_digest(&self.schema.shapes[&plain.name])?;
        let columns = stored_columns(&original.sql);
        let mut changed = 0;
        // A column may depend on a later one. Each pass settles at least one more column.
        for _ in &columns {
            let before = changed;
            for column in &columns {
                changed += self.recompute(&plain.name, column)?;
            }
            if changed == before {
                break;
            }
        }
        let objects = vec![(plain, original)];
        self.write_step(&SchemaStep::Alter { objects, dropped_column: None })?;
        Ok(changed)
    }

    fn recompute(&mut self, table: &str, column: &StoredColumn<'_>) -> Result<u64> {
        let table = quoted(table);
        let name = quoted(&column.name);
        let value = column.expression;
        let sql = format!(
            "UPDATE OR ABORT main.{table} SET {name} = {value} WHERE {name} COLLATE BINARY IS NOT {value}"
        );
        self.db.execute(&sql, &[])?;
        let changed = self.db.changes();
        self.check_hook()?;
        self.capture.read_back_uncertain(self.db)?;
        Ok(changed)
    }
}

fn explain(table: &str, error: Error) -> Error {
    if error.kind() != Kind::Invalid {
        return error;
    }
    let message =
        format!("Syncline cannot compute the generated columns of {table}: {}", error.message());
    Error::invalid(codes::MIRROR_READ_ONLY, message).hint(NEXT_STEP)
}
