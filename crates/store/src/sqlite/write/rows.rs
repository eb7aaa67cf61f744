//! Reads and writes single rows in the open unit, with checks but without triggers and foreign keys.
//!
//! Switching those off makes SQLite prepare every statement anew, so it happens only for a table that has any.
//! [`SqliteStore::end_plain_writes`] switches them back.

use std::collections::BTreeSet;
use std::sync::Arc;

use rusqlite::ffi::{
    SQLITE_DBCONFIG_DEFENSIVE, SQLITE_DBCONFIG_ENABLE_FKEY, SQLITE_DBCONFIG_ENABLE_TRIGGER,
};
use syncline_base::change::layout::Layout;
use syncline_base::change::{
    BodyReader, Change, Decoder, Digest, Object, ObjectKind, SchemaStep, TableDigest, Value,
    ValueRef,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::group::{UnhookedChanges, broken_key};
use super::keyed_table::KeyedTable;
use crate::sqlite::apply::appliers::TableStatements;
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::client::text::has_word;
use crate::sqlite::raw::RawStatement;
use crate::sqlite::schema::constraints::foreign_keys_at;
use crate::sqlite::schema::{SETTINGS, sequences, settings};
use crate::sqlite::{Catalogue, Evaluator, SqliteStore};

fn borrowed(values: &[Value]) -> Vec<ValueRef<'_>> {
    values.iter().map(Value::as_ref).collect()
}

/// Equal copies may differ in the sign of a zero, so no reader of a row may see it.
fn owned(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Real(real) => Value::Real(real + 0.0),
        other => other.to_owned(),
    }
}

fn select(
    statement: &mut RawStatement,
    arguments: &[Value],
    limit: usize,
) -> Result<Vec<Vec<Value>>> {
    let mut run = || {
        let mut rows = Vec::new();
        arguments.iter().zip(1..).try_for_each(|(value, n)| statement.bind(n, value.as_ref()))?;
        while rows.len() < limit && statement.step()? {
            rows.push(
                (0..statement.columns())
                    .map(|column| Ok(owned(statement.value(column)?)))
                    .collect::<Result<_>>()?,
            );
        }
        Ok(rows)
    };
    let rows = run();
    statement.reset();
    rows
}

fn missing(what: &str, table: &str) -> Error {
    Error::diverged(codes::ROW_MISSING, format!("{what} {table} is not there"))
        .hint("`syncline verify` recounts this copy")
}

impl SqliteStore {
    pub(super) fn keyed(&mut self, table: &str) -> Result<&mut KeyedTable> {
        if !self.rows.tables.contains_key(table) {
            let shape = self.schema.shapes.get(table);
            let keyed = KeyedTable::new(
                self.db,
                &self.schema,
                shape.ok_or_else(|| missing("the table", table))?,
            )?;
            self.rows.tables.insert(table.into(), keyed);
        }
        Ok(self.rows.tables.get_mut(table).expect("it was just prepared"))
    }

    /// None if there is no such table.
    pub fn layout(&mut self, table: &str) -> Result<Option<Arc<Layout>>> {
        if !self.schema.shapes.contains_key(table) {
            return Ok(None);
        }
        Ok(Some(self.keyed(table)?.layout.clone()))
    }

    /// Unlike [`get_row`](Self::get_row), it compares under the key's collations.
    pub(crate) fn find_row(&mut self, table: &str, key: &[Value]) -> Result<Option<Vec<Value>>> {
        Ok(select(&mut self.keyed(table)?.equal, key, 1)?.pop())
    }

    pub fn get_row(&mut self, table: &str, key: &[Value]) -> Result<Option<Vec<Value>>> {
        Ok(select(&mut self.keyed(table)?.one, key, 1)?.pop())
    }

    pub fn scan_rows(
        &mut self,
        table: &str,
        after: Option<&[Value]>,
        limit: usize,
    ) -> Result<Vec<Vec<Value>>> {
        let keyed = self.keyed(table)?;
        select(
            if after.is_some() { &mut keyed.after } else { &mut keyed.first },
            after.unwrap_or_default(),
            limit,
        )
    }

    /// Of `before`, only the key is used.
    pub fn put_row(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        let writes = self.before_writing(table)?;
        match (before.map(borrowed), after.map(borrowed)) {
            (None, None) => return Ok(()),
            (None, Some(new)) => writes.insert.execute(&new)?,
            (Some(old), None) => writes.run_delete(&old)?,
            (Some(old), Some(new)) => writes.run_update(&old, new)?,
        }
        self.check_hook()?;
        if self.db.changes() == 1 {
            self.capture.read_back_uncertain(self.db)
        } else {
            Err(missing("a row of", table))
        }
    }

    /// Like [`put_row`](Self::put_row), but a CHECK does not refuse the row.
    pub(crate) fn put_row_unchecked(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        match self.put_row(table, before, after) {
            Err(error) if error.extended() == "SQLITE_CONSTRAINT_CHECK" => {
                // Only on demand, because SQLite then prepares every statement anew.
                self.db.execute_batch("PRAGMA ignore_check_constraints = ON")?;
                let written = self.put_row(table, before, after);
                self.db.execute_batch("PRAGMA ignore_check_constraints = OFF").and(written)
            }
            written => written,
        }
    }

    fn before_writing(&mut self, table: &str) -> Result<&mut TableStatements> {
        let KeyedTable { has_side_effects, counts, .. } = *self.keyed(table)?;
        self.unit().watch.counts |= counts;
        if has_side_effects {
            self.begin_plain_writes()?;
        }
        match &mut self.rows.tables.get_mut(table).expect("it was just prepared").writes {
            Some(writes) => Ok(writes),
            writes => Ok(writes.insert(TableStatements::new(self.db, &self.schema.shapes[table])?)),
        }
    }

    pub fn begin_plain_writes(&mut self) -> Result<()> {
        if self.rows.enforced_keys.is_some() {
            return Ok(());
        }
        self.rows.enforced_keys = Some(self.db.enforces_keys());
        self.switch_side_effects(false, false)
    }

    pub fn end_plain_writes(&mut self) -> Result<()> {
        self.rows.enforced_keys.take().map_or(Ok(()), |keys| self.switch_side_effects(true, keys))
    }

    /// Turns triggers and foreign keys off for a client's statements. Unlike plain writes, these stay in defensive mode.
    pub fn suspend_side_effects(&mut self) -> Result<()> {
        self.begin_plain_writes()?;
        self.db.configure(SQLITE_DBCONFIG_DEFENSIVE, true)
    }

    /// Drops the statements that were prepared meanwhile, because their recorded effects lack those of triggers.
    pub fn resume_side_effects(&mut self) -> Result<()> {
        self.client.forget_statements();
        self.end_plain_writes()
    }

    /// Unlike the PRAGMA, this also works within a transaction.
    fn switch_side_effects(&self, on: bool, keys: bool) -> Result<()> {
        self.db.configure(SQLITE_DBCONFIG_ENABLE_FKEY, keys)?;
        self.db.configure(SQLITE_DBCONFIG_ENABLE_TRIGGER, on)?;
        self.db.configure(SQLITE_DBCONFIG_DEFENSIVE, on)
    }

    /// Whether the foreign keys hold that such a write could have broken.
    pub(crate) fn keeps_references(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<bool> {
        let [before, after] = [before, after].map(|row| row.map(borrowed));
        self.keyed(table)?.keeps_references(before.as_deref(), after.as_deref())
    }

    /// Checks a client's rows as [`keeps_references`](Self::keeps_references) will at other writers. The client may have
    /// switched foreign keys off, and SQLite only counts violations: one that it takes for repaired hides a new one.
    pub fn check_references_of_unit(&mut self) -> Result<()> {
        // What SQLite has noticed fails the commit, and leaves the transaction open.
        if !self.has_foreign_keys() || self.db.has_broken_keys() {
            return Ok(());
        }
        let body = self.capture.spool.read(0, self.capture.spool.len())?;
        if self.keeps_references_of(&body)? { Ok(()) } else { Err(broken_key()) }
    }

    /// Whether the foreign keys hold that the rows of `body` could have broken. The body must have no schema step.
    pub fn keeps_references_of(&mut self, body: &[u8]) -> Result<bool> {
        if !self.has_foreign_keys() {
            return Ok(true);
        }
        let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
        let (mut before, mut after) = (Vec::new(), Vec::new());
        while let Some(change) = reader.next(&mut decoder)? {
            let Change::Row(row) = change else { continue };
            row.values(&mut before, &mut after)?;
            for (image, values) in [(row.before, &mut before), (row.after, &mut after)] {
                if let Some(rowid) = image.and_then(|image| image.rowid) {
                    values.insert(0, ValueRef::Integer(rowid));
                }
            }
            let (old, new) = (row.before.map(|_| &before[..]), row.after.map(|_| &after[..]));
            if !self.keyed(&reader.table(row.table).name)?.keeps_references(old, new)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A table with a row that refers to nothing, by a foreign key that has one of `concerned` as child or as parent.
    pub fn table_with_orphans(
        &self,
        concerned: &[&str],
        spares_missing: bool,
    ) -> Result<Option<String>> {
        let mut keys = Vec::new();
        for table in BTreeSet::from_iter(concerned) {
            keys.extend(foreign_keys_at(self.db, &self.schema, table)?);
        }
        keys.retain(|key| key.parent.is_some() || !spares_missing);
        let scans: BTreeSet<_> = keys.iter().map(|key| (&key.child.name, key.orphans())).collect();
        for (child, scan) in scans {
            if self.db.query_i64(&scan, &[])?.is_some() {
                return Ok(Some(child.clone()));
            }
        }
        Ok(None)
    }

    fn has_foreign_keys(&mut self) -> bool {
        let mut entries = self.schema.entries.iter();
        *self
            .rows
            .has_foreign_keys
            .get_or_insert_with(|| entries.any(|entry| has_word(&entry.object.sql, "REFERENCES")))
    }

    /// The constant defaults of the stored columns, and NULL for the others.
    pub(crate) fn defaults(&mut self, table: &str, has_revised_rules: bool) -> Result<Vec<Value>> {
        let slot = usize::from(has_revised_rules);
        if let Some(defaults) = &self.keyed(table)?.defaults[slot] {
            return Ok(defaults.clone());
        }
        let catalogue = Catalogue::of(
            self.objects().filter(|it| it.kind == ObjectKind::Table && it.name == table),
        )?;
        let shape = &self.schema.shapes[table];
        let rowid = shape.keyed_by_rowid().then_some(Ok(Value::Null));
        let stored = shape.stored_columns().map(|(column, _)| match has_revised_rules {
            true => catalogue.default_of(shape, column),
            false => catalogue.default_in_0_3(shape, column),
        });
        let defaults = rowid.into_iter().chain(stored).collect::<Result<_>>()?;
        Ok(self.keyed(table)?.defaults[slot].insert(defaults).clone())
    }

    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.schema.entries.iter().map(|entry| &entry.object)
    }

    /// The shape of each table, in no particular order.
    pub fn shapes(&self) -> impl Iterator<Item = &syncline_base::change::TableShape> {
        self.schema.shapes.values()
    }

    pub(crate) fn write_step(&mut self, step: &SchemaStep) -> Result<()> {
        self.begin_plain_writes()?;
        (self.unit().schema_changed, self.unit().watch.counts) = (true, true);
        let applied = self.keeping_counter(step, |store| store.apply_step(step));
        self.capture.mode = CaptureMode::Record;
        applied?;
        self.capture.record_step(step);
        self.capture.spool.entry_ended()
    }

    /// Creates one of Syncline's own tables in the open unit, unless it is there.
    pub fn ensure_table(&mut self, name: &str, columns: &str) -> Result<()> {
        if self.schema.shapes.contains_key(name) {
            return Ok(());
        }
        let sql = format!("CREATE TABLE {name} ({columns}) WITHOUT ROWID");
        self.write_step(&SchemaStep::Create(Object {
            kind: ObjectKind::Table,
            name: name.into(),
            table: name.into(),
            sql,
        }))
    }

    /// As of the last unit; 0 if there is no such table.
    pub fn row_count(&self, table: &str) -> u64 {
        self.table_digest(table).map_or(0, |digest| digest.rows)
    }

    /// Writes the rows of a [`unit_body`](Self::unit_body) again. Nothing may have changed since that was undone.
    pub fn redo_unit(&mut self, body: &[u8]) -> Result<()> {
        if self.schema.has_virtual
            || self.objects().any(|it| it.kind == ObjectKind::Trigger)
            || self.has_foreign_keys()
        {
            self.begin_plain_writes()?;
        }
        let (mut reader, mut decoder, version) =
            (BodyReader::default(), Decoder(body), self.position.version.next());
        let (mut before, mut after) = (Vec::new(), Vec::new());
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) => {
                    row.values(&mut before, &mut after)?;
                    self.apply_row(reader.table(row.table), &row, &before, &after, version)?;
                    self.check_hook()?;
                    self.capture.read_back_uncertain(self.db)?;
                }
                Change::Sequence { table, before, after } => {
                    self.watch(UnhookedChanges {
                        counts: true,
                        sequence: before == after,
                        settings: false,
                    })?;
                    sequences::set(self.db, &table, after)?;
                }
                _ => {
                    return Err(Error::diverged(
                        codes::STEP_REFUSED,
                        "the prepared transaction changes more than rows",
                    ));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn replace_setting(&mut self, name: &str, value: i64) -> Result<i64> {
        let place = SETTINGS
            .iter()
            .position(|known| *known == name)
            .ok_or_else(|| missing("the setting", name))?;
        self.watch(UnhookedChanges { settings: true, ..UnhookedChanges::default() })?;
        let former = settings(self.db)?[place];
        self.set_setting(name, value).map(|()| former)
    }

    pub(crate) fn evaluator(&mut self) -> Result<&mut Evaluator> {
        let evaluator = self.rows.evaluator.take().map_or_else(Evaluator::new, Ok)?;
        Ok(self.rows.evaluator.insert(evaluator))
    }

    /// Includes what the open unit has written.
    pub(crate) fn present_digest(&mut self, table: &str) -> Option<TableDigest> {
        self.capture.flush_digests(&mut self.ledger);
        self.table_digest(table)
    }

    /// As of the last unit.
    pub fn table_digest(&self, table: &str) -> Option<TableDigest> {
        self.ledger.get(table).copied()
    }

    /// The digest of the user's tables, as of the last unit.
    pub fn users_digest(&self) -> Digest {
        self.ledger.digest().user_total()
    }
}
