//! Capturing what a statement did to the schema, which no hook reports.
//!
//! The schema is read before and after; the difference goes into the body as steps, and the digests are updated. Rows
//! that come with a step (CREATE TABLE AS, a virtual table's own tables) are read back. Left out: whatever `sqlite_*`
//! objects do.

use std::time::Instant;

use syncline_base::change::{Column, ObjectKind, SchemaStep, TableShape, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::sqlite::capture::CaptureMode;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::{self, Schema, SchemaEntry, keys};
use crate::sqlite::text::{dropped_table, has_quoted_operand, table_with_altered_rows};
use crate::sqlite::{SqliteStore, recount};

impl SqliteStore {
    /// Call it before a table gets a new digest from its stored rows, which would spread any damage to all copies.
    pub(crate) fn ensure_matches_digest(&self, table: &TableShape) -> Result<()> {
        if self.ledger.get(&table.name) == Some(&recount::table(self.db, table)?) {
            return Ok(());
        }
        let message = format!("the rows of {:?} do not match its digest", table.name);
        Err(Error::diverged(codes::SOURCE_DAMAGED, message).hint("`syncline verify` says more"))
    }

    /// A transaction that has written may have copied the rows of a table that it drops, and the drop would erase the
    /// evidence. A drop by itself is a way to get rid of damage.
    pub(super) fn check_rows_before_migration(&mut self, sql: &str) -> Result<()> {
        let rebuilt = dropped_table(sql).filter(|_| !self.capture.spool.is_empty());
        let Some(name) = table_with_altered_rows(sql).or(rebuilt) else {
            return Ok(());
        };
        self.capture.flush_digests(&mut self.ledger);
        let table = self.schema.shapes.values().find(|it| it.name.eq_ignore_ascii_case(&name));
        table.map_or(Ok(()), |table| self.ensure_matches_digest(table))
    }

    /// Captures what a client's CREATE has done to the schema.
    pub(super) fn capture_create(&mut self, deadline: Option<Instant>) -> Result<()> {
        let Some(object) = self.schema.follow_create(self.db)? else {
            return self.capture_schema(false, deadline);
        };
        self.begin_steps();
        self.object_created(&object);
        self.capture_followed(SchemaStep::Create(object), deadline)
    }

    /// The same for a DROP TABLE of `name`.
    pub(super) fn capture_drop(&mut self, name: &str, deadline: Option<Instant>) -> Result<()> {
        let Some(table) = self.schema.follow_drop(self.db, name)? else {
            return self.capture_schema(false, deadline);
        };
        self.begin_steps();
        self.objects_changed(std::slice::from_ref(&table));
        self.capture_followed(SchemaStep::Drop(table), deadline)
    }

    fn capture_followed(&mut self, step: SchemaStep, deadline: Option<Instant>) -> Result<()> {
        let steps = [step];
        // Only an alteration needs the former schema.
        self.check_steps(&steps, &self.schema, &self.schema, deadline)?;
        self.record_steps(&steps, &Schema::default())
    }

    /// Captures a statement's schema changes. `altered` means that it was ALTER TABLE.
    pub(crate) fn capture_schema(
        &mut self,
        altered: bool,
        deadline: Option<Instant>,
    ) -> Result<()> {
        let before = &self.schema;
        let after = before.load_again(self.db)?;
        let mut steps = schema::difference(&before.entries, &after.entries, altered);
        for step in &mut steps {
            name_dropped_column(step, before, &after);
        }
        self.check_steps(&steps, before, &after, deadline)?;
        let before = std::mem::replace(&mut self.schema, after);
        if steps.is_empty() {
            return Ok(());
        }
        self.begin_steps();
        self.objects_changed(&self.schema.changed_since(&before));
        self.record_steps(&steps, &before)
    }

    fn check_steps(
        &self,
        steps: &[SchemaStep],
        before: &Schema,
        after: &Schema,
        deadline: Option<Instant>,
    ) -> Result<()> {
        schema::check_names(steps, before, after)?;
        keys::check(self.db, steps, before, after)?;
        for step in steps {
            check_quoted_words(step, before, after)?;
        }
        self.writer_share.iter().try_for_each(|share| share.check_steps(self.db, steps, after))?;
        self.deadline.set(deadline);
        let computed =
            steps.iter().try_for_each(|step| check_virtual_columns(self.db, step, after));
        self.deadline.set(None);
        computed?;
        self.capture.check_steps(self.db, steps, after)
    }

    /// From here on, a rollback loads the schema again.
    fn begin_steps(&mut self) {
        self.unit().schema_changed = true;
        self.mark_schema_changed();
        self.capture.flush_digests(&mut self.ledger);
    }

    fn record_steps(&mut self, steps: &[SchemaStep], before: &Schema) -> Result<()> {
        for step in steps {
            self.capture.record_step(step);
        }
        self.capture.spool.entry_ended()?;
        self.update_digests(steps, before)?;
        self.read_back_created(steps)
    }

    /// CREATE TABLE AS and a virtual table's own tables come with rows that no hook reports.
    fn read_back_created(&mut self, steps: &[SchemaStep]) -> Result<()> {
        self.capture.mode = CaptureMode::Off;
        let mut created = steps.iter().filter_map(|step| match step {
            SchemaStep::Create(object) if object.kind == ObjectKind::Table => Some(&object.name),
            _ => None,
        });
        created
            .clone()
            .filter_map(|name| self.schema.shapes.get(name))
            .try_for_each(|shape| store_under_affinity(self.db, shape))?;
        self.capture.mode = CaptureMode::Record;
        created.try_for_each(|name| self.capture.record_table(self.db, name))
    }
}

/// CREATE TABLE AS stores 7.0 in a NUM column as it came. No INSERT can do that, so no copy could hold it: the
/// column's affinity makes an integer of it.
fn store_under_affinity(db: Db, shape: &TableShape) -> Result<()> {
    let table = quoted(&shape.name);
    // Any other new table is empty, and may have a foreign key to a missing table, with which no UPDATE compiles.
    if db.query_i64(&format!("SELECT 1 FROM main.{table} LIMIT 1"), &[])?.is_none() {
        return Ok(());
    }
    let is_numeric = |column: &&Column| ["NUM", "INT"].contains(&column.decltype.as_str());
    for column in shape.columns.iter().filter(is_numeric) {
        let name = quoted(&column.name);
        db.execute_batch(&format!(
            "UPDATE main.{table} SET {name} = {name} WHERE typeof({name}) = 'real' AND {name} = round({name})"
        ))?;
    }
    Ok(())
}

/// ALTER TABLE does not compute virtual columns for the existing rows, but INSERT does. If one fails on a row, no new
/// copy could be loaded.
fn check_virtual_columns(db: Db, step: &SchemaStep, after: &Schema) -> Result<()> {
    let SchemaStep::Alter { objects, .. } = step else { return Ok(()) };
    let tables = objects.iter().filter(|(_, is)| is.kind == ObjectKind::Table);
    for shape in tables.filter_map(|(_, is)| after.shapes.get(&is.name)) {
        for column in shape.columns.iter().filter(|column| column.is_virtual()) {
            let (name, table) = (quoted(&column.name), quoted(&shape.name));
            let sql = format!("SELECT count({name}) FROM main.{table} NOT INDEXED");
            db.query_i64(&sql, &[]).map_err(|error| match error.kind() {
                Kind::Invalid if error.code() != "SQLITE_INTERRUPT" => {
                    let message = format!(
                        "the column {name} cannot be computed for a row of {table}: {}",
                        error.message()
                    );
                    Error::invalid(codes::GENERATED_COLUMN_FAILS, message)
                        .hint("correct those rows first, or guard the expression with CASE")
                }
                _ => error,
            })?;
        }
    }
    Ok(())
}

/// SQLite reads a double-quoted word as a string until a column has that name. Adding the column would change a stored
/// expression without computing it again, and copies that are made later would differ.
fn check_quoted_words(step: &SchemaStep, before: &Schema, after: &Schema) -> Result<()> {
    let SchemaStep::Alter { objects, .. } = step else { return Ok(()) };
    for (was, is) in objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table) {
        let (Some(old), Some(new)) = (before.shapes.get(&was.name), after.shapes.get(&is.name))
        else {
            continue;
        };
        let Some(added) = new.columns.get(old.columns.len()) else { continue };
        for SchemaEntry { object, .. } in &before.entries {
            let is_index =
                object.kind == ObjectKind::Index && object.table.eq_ignore_ascii_case(&was.name);
            if (is_index || object == was) && has_quoted_operand(&object.sql, is_index, &added.name)
            {
                let word = quoted(&added.name);
                let message = format!(
                    "{} uses {word} as a string, and the new column would change its meaning",
                    object.name
                );
                return Err(Error::invalid(codes::QUOTED_WORD_IN_USE, message)
                    .hint("choose another name, or create that table or index again with the string in single quotes"));
            }
        }
    }
    Ok(())
}

/// Says which stored column an ALTER dropped.
fn name_dropped_column(step: &mut SchemaStep, before: &Schema, after: &Schema) {
    let SchemaStep::Alter { objects, dropped_column } = step else { return };
    for (was, is) in objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table) {
        let (Some(old), Some(new)) = (before.shapes.get(&was.name), after.shapes.get(&is.name))
        else {
            continue;
        };
        if new.columns.len() < old.columns.len() {
            let kept = |name: &str| new.columns.iter().any(|c| c.name == name);
            *dropped_column = old.columns.iter().find(|c| !kept(&c.name)).map(|c| c.name.clone());
        }
    }
}
