//! Undoes commits by applying the inverse of each entry, in reverse order.
//!
//! The hook sums as it does for applying, so that the digest afterwards is again one of the copy's own
//! rows. A step that destroyed rows cannot be undone from the log: the copy is then healed by another.

use syncline_base::change::{
    Change, Commit, DeclaredTable, ObjectKind, Op, RowChange, SchemaStep, Version, quoted,
};
use syncline_base::error::Result;

use crate::sqlite::SqliteStore;
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::schema::sequences;
use crate::{Parts, inverse};

impl SqliteStore {
    /// Undoes the entries of one commit in reverse order. The hook sums as it does for applying.
    ///
    /// Fails with `UNDO_IMPOSSIBLE` at a step that destroyed stored rows.
    pub(crate) fn undo_commit(&mut self, commit: &Commit, parts: Parts<'_>) -> Result<()> {
        self.capture.clear();
        self.capture.mode = CaptureMode::Sum;
        let version = commit.version();
        inverse::backwards(commit, parts, |(change, table)| {
            self.undo_change(change, table, version)?;
            self.check_hook()
        })?;
        self.capture.mode = CaptureMode::Off;
        self.capture.flush_digests(&mut self.ledger);
        Ok(())
    }

    fn undo_change(
        &mut self,
        change: Change<'_>,
        table: Option<DeclaredTable>,
        version: Version,
    ) -> Result<()> {
        match change {
            Change::Row(row) => self.undo_row(&row, &table.expect("a row has a table"), version),
            Change::Schema(step) => self.undo_schema(inverse::step(step, version)?),
            Change::Sequence { table, before, .. } => sequences::set(self.db, &table, before),
            Change::Setting { name, before, .. } => self.set_setting(&name, before),
            Change::Request { id, .. } => self.delete_response(&id),
        }
    }

    fn undo_row(
        &mut self,
        row: &RowChange<'_>,
        table: &DeclaredTable,
        version: Version,
    ) -> Result<()> {
        let (mut before, mut after) = (Vec::new(), Vec::new());
        row.values(&mut before, &mut after)?;
        let counted = self.schema.shapes.get(&table.name).is_some_and(|shape| shape.autoincrement);
        let db = self.db;
        let mut undo = || self.apply_row(table, &inverse::row(row), &after, &before, version);
        // A separate entry restores the AUTOINCREMENT counter.
        match counted && row.op == Op::Delete {
            true => sequences::preserving(db, &table.name, undo),
            false => undo(),
        }
    }

    fn undo_schema(&mut self, step: SchemaStep) -> Result<()> {
        let width = |store: &SqliteStore, table: &str| {
            store.schema.shapes.get(table).map(|shape| shape.columns.len())
        };
        let mut altered = Vec::new();
        if let SchemaStep::Alter { objects, .. } = &step {
            let tables = objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table);
            altered.extend(tables.map(|(was, is)| (width(self, &was.name), is.name.clone())));
        }
        self.apply_step(&step)?;
        for (was, table) in altered {
            if width(self, &table) < was {
                self.rewrite_rows(&table)?;
            }
        }
        Ok(())
    }

    /// Rewrites all rows after an ADD COLUMN was undone. Their records still hold its value, which the next added
    /// column would expose.
    fn rewrite_rows(&mut self, table: &str) -> Result<()> {
        let shape = &self.schema.shapes[table];
        let Some((_, column)) = shape.stored_columns().min_by_key(|(_, c)| c.pk) else {
            return Ok(());
        };
        let (table, column) = (quoted(table), quoted(&column.name));
        let mode = std::mem::replace(&mut self.capture.mode, CaptureMode::Off);
        let sql = format!("UPDATE OR ABORT main.{table} SET {column} = {column}");
        let rewritten = self.db.execute_batch(&sql);
        self.capture.mode = mode;
        rewritten
    }
}
