//! Captures every row change of a connection through SQLite's preupdate hook.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`spool`] | buffers the commit's body |
//! | [`read_back`] | corrects rows that the hook reports inexactly |
//! | [`notes`] | what many writers must know about a row |
//! | [`decimals`] | rounds decimals for the backing database |
//!
//! Rows are shipped, never statements, so `random()`, `datetime('now')`, triggers and cascades are safe. The hook has
//! gaps:
//!
//! * `ROLLBACK TO` and a failed statement undo rows that were already reported. So there is a
//!   [`CaptureMark`] for each savepoint *and* each statement, to cut the capture back to.
//! * It is silent on CREATE TABLE AS, ALTER, DROP, `sqlite_sequence`, `user_version`: the group
//!   carries those itself.
//! * An INTEGER in a REAL column is reported as it is stored, not as SELECT returns it.
//! * A decimal is reported as arithmetic made it, before it is stored: see the module `decimals`.
//!
//! When a copy applies commits, the hook writes no body and only sums the copy's own rows. A copy's digest therefore
//! never comes from the images that it received, which makes it a proof.

mod decimals;
pub(super) mod notes;
mod read_back;
pub(super) mod spool;

use std::collections::{BTreeMap, HashMap};
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::Arc;
use std::{fmt, ptr};

use rusqlite::ffi;
use syncline_base::change::{
    DeclaredTable, Digest, Fingerprint, Object, ObjectKind, RowHasher, SchemaStep, TableDigest,
    TableShape, ValueRef,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use self::decimals::UnroundedRow;
use self::notes::{StatementNotes, Triggers};
use self::read_back::{UncertainRow, may_be_integer};
use self::spool::BodySpool;
use super::raw::{Db, invalid_utf8, value_of};
use super::recount;
use super::schema::keys::unique_keys;
use super::schema::layout::nullable_key;
use super::schema::{Schema, is_internal};
use super::write::writer_share::null_key;
use crate::ledger::Ledger;
use crate::{Refusals, RowCheck};

pub(crate) struct CapturedTable {
    pub shape: TableShape,
    pub fingerprint: Fingerprint,
    /// Indexes of the stored columns, and whether each is REAL.
    stored: Vec<(c_int, bool)>,
    /// The places among them of a [`nullable_key`].
    nullable_key: Vec<usize>,
    /// Fails for what the backing database cannot hold.
    check: Option<RowCheck>,
    /// The backing database's decimal scale for each stored column; empty if none has one.
    pub scales: Vec<Option<u32>>,
}

impl CapturedTable {
    fn new(shape: &TableShape, check: Option<RowCheck>, scales: Vec<Option<u32>>) -> Self {
        let stored = shape.stored_columns().map(|(i, c)| (i as c_int, c.is_real())).collect();
        let place = |name: &String| shape.stored_columns().position(|(_, it)| it.name == *name);
        let nullable_key = nullable_key(shape).iter().filter_map(place).collect();
        let fingerprint = shape.fingerprint();
        CapturedTable { shape: shape.clone(), fingerprint, stored, nullable_key, check, scales }
    }

    fn has_null_key(&self, row: &CapturedRow<'_>) -> bool {
        self.nullable_key.iter().any(|place| row.values[*place] == ValueRef::Null)
    }

    /// Whether SQLite may have stored integers in place of some of an UPDATE's values.
    fn may_hold_integers(&self, values: &[ValueRef<'_>]) -> bool {
        self.stored.iter().zip(values).any(|((_, real), value)| may_be_integer(*value, *real))
    }
}

impl fmt::Debug for CapturedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CapturedTable({})", self.shape.name)
    }
}

/// What happened to one table's digest.
#[derive(Debug, Clone)]
struct Delta {
    table: Arc<CapturedTable>,
    rows: i64,
    digest: Digest,
}

/// A point to which the capture can roll back.
#[derive(Debug, Clone)]
pub(crate) struct CaptureMark {
    length: u64,
    declared: Vec<Arc<CapturedTable>>,
    deltas: Vec<Delta>,
}

impl CaptureMark {
    pub fn declared_tables(&self) -> Vec<DeclaredTable> {
        let declared = |table: &Arc<CapturedTable>| DeclaredTable {
            name: table.shape.name.clone(),
            by_rowid: table.shape.keyed_by_rowid(),
        };
        self.declared.iter().map(declared).collect()
    }
}

/// What the hook does with a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum CaptureMode {
    /// Nothing: internal statements and schema steps.
    #[default]
    Off,
    /// Writes the body and sums digests: a writer.
    Record,
    /// Sums digests only: a copy that applies a commit.
    Sum,
}

/// The capture of the open transaction.
#[derive(Default)]
pub(crate) struct Capture {
    pub mode: CaptureMode,
    pub spool: BodySpool,
    pub limit: u64,
    /// What the backing database refuses, if it is another store.
    refusals: Option<Arc<dyn Refusals>>,
    tables: HashMap<String, Arc<CapturedTable>>,
    /// Tables the body has declared since the last schema step, by index.
    declared: Vec<Arc<CapturedTable>>,
    deltas: Vec<Delta>,
    hasher: RowHasher,
    /// Rows to read back after the statement, by table and key.
    uncertain_rows: BTreeMap<Vec<u8>, UncertainRow>,
    /// A table was created as a side effect, as full-text modules do for some options.
    pub has_new_tables: bool,
    failure: Option<Error>,
    /// Captured with rounded decimals, but still stored unrounded.
    pub unrounded: Vec<UnroundedRow>,
    pub notes: Option<StatementNotes>,
    triggers: Triggers,
}

impl Capture {
    /// Installs the hook. The returned box must outlive the connection.
    pub fn install(db: Db, limit: u64) -> Box<Capture> {
        let mut capture = Box::new(Capture { limit, ..Capture::default() });
        // SAFETY: the box does not move, and its owner drops it after closing the connection.
        unsafe {
            let context = ptr::from_mut(capture.as_mut()).cast::<c_void>();
            ffi::sqlite3_preupdate_hook(db.0, Some(on_change), context);
        }
        capture
    }

    /// Updates the tables after the schema was reloaded.
    pub fn set_schema(&mut self, db: Db, schema: &Schema) {
        if self.refusals.is_some() {
            // A new index can change the check of a table whose shape is unchanged.
            self.tables.clear();
        }
        self.triggers = Triggers::of(schema);
        self.tables.retain(|name, table| schema.shapes.get(name) == Some(&table.shape));
        for (name, shape) in &schema.shapes {
            if !self.tables.contains_key(name) {
                let check = self.check_of(db, schema, shape).ok().flatten();
                let scales = self.refusals.as_ref().map(|r| r.scales(shape)).unwrap_or_default();
                let table = CapturedTable::new(shape, check, scales);
                self.tables.insert(name.clone(), Arc::new(table));
            }
        }
    }

    /// Like [`set_schema`](Self::set_schema), if `schema` has only gained `object`.
    pub fn add_object(&mut self, db: Db, schema: &Schema, object: &Object) {
        match object.kind {
            _ if self.refusals.is_some() => self.set_schema(db, schema),
            ObjectKind::Trigger => self.triggers = Triggers::of(schema),
            ObjectKind::Index | ObjectKind::View => {}
            ObjectKind::Table => {
                let table = CapturedTable::new(&schema.shapes[&object.name], None, Vec::new());
                self.tables.insert(object.name.clone(), Arc::new(table));
            }
        }
    }

    pub fn set_refusals(&mut self, db: Db, refusals: Arc<dyn Refusals>, schema: &Schema) {
        self.refusals = Some(refusals);
        self.set_schema(db, schema);
    }

    fn check_of(&self, db: Db, schema: &Schema, shape: &TableShape) -> Result<Option<RowCheck>> {
        let Some(refusals) = &self.refusals else { return Ok(None) };
        refusals.table(shape, schema.sql_of(shape), &unique_keys(db, shape)?).map(Some)
    }

    /// Fails if steps bring anything that the backing database cannot hold.
    pub fn check_steps(&self, db: Db, steps: &[SchemaStep], after: &Schema) -> Result<()> {
        let Some(refusals) = &self.refusals else { return Ok(()) };
        steps.iter().try_for_each(|step| refusals.step(step))?;
        for shape in after.shapes.values() {
            let Some(check) = self.check_of(db, after, shape)? else { continue };
            if steps.iter().any(|step| alters(step, &shape.name)) {
                // An added column has its default in every row, so checking one row is enough.
                recount::first_row(db, shape, check.as_ref())?;
            }
        }
        Ok(())
    }

    /// Fails if a statement, or one of these triggers, has an INSERT that the backing database refuses.
    pub fn check_inserts(
        &self,
        db: Db,
        schema: &Schema,
        insert: Option<&str>,
        triggers: &[String],
    ) -> Result<()> {
        let Some(refusals) = &self.refusals else { return Ok(()) };
        let table = |name: &str| {
            let mut objects = schema.entries.iter().map(|entry| &entry.object);
            objects
                .find(|it| it.kind == ObjectKind::Table && it.name.eq_ignore_ascii_case(name))
                .cloned()
        };
        let check = |sql: &str| refusals.inserts(sql, &table);
        if let Some(sql) = insert {
            check(sql)?;
        }
        for name in triggers {
            let mut objects = schema.entries.iter().map(|entry| &entry.object);
            match objects.find(|it| it.kind == ObjectKind::Trigger && it.name == *name) {
                Some(trigger) => check(&trigger.sql)?,
                None => {
                    let sql =
                        "SELECT sql FROM temp.sqlite_schema WHERE type = 'trigger' AND name = ?1";
                    db.query(sql, &[ValueRef::Text(name)], |row| check(row.text(0)?))?;
                }
            }
        }
        Ok(())
    }

    pub fn table(&self, name: &str) -> Option<&Arc<CapturedTable>> {
        self.tables.get(name)
    }

    /// Writes a schema step to the body. Tables are declared again after it.
    pub fn record_step(&mut self, step: &SchemaStep) {
        self.spool.tail.schema(step);
        self.declared.clear();
    }

    pub fn mark(&self) -> CaptureMark {
        CaptureMark {
            length: self.spool.len(),
            declared: self.declared.clone(),
            deltas: self.deltas.clone(),
        }
    }

    pub fn moved_since(&self, mark: &CaptureMark) -> bool {
        self.spool.len() != mark.length
    }

    pub fn bytes_since(&self, mark: &CaptureMark) -> u64 {
        self.spool.len() - mark.length
    }

    pub fn since(&mut self, mark: &CaptureMark) -> Result<Vec<u8>> {
        self.spool.read(mark.length, self.spool.len())
    }

    /// The tables declared so far, by index.
    pub fn declared_tables(&self) -> &[Arc<CapturedTable>] {
        &self.declared
    }

    pub fn roll_back_to(&mut self, mark: &CaptureMark) -> Result<()> {
        self.failure = None;
        if !self.uncertain_rows.is_empty() {
            self.uncertain_rows.clear();
        }
        self.declared.clone_from(&mark.declared);
        self.deltas.clone_from(&mark.deltas);
        self.spool.truncate(mark.length)
    }

    pub fn clear(&mut self) {
        self.spool.clear();
        self.declared.clear();
        self.deltas.clear();
        if !self.uncertain_rows.is_empty() {
            self.uncertain_rows.clear();
        }
        self.failure = None;
        self.unrounded.clear();
    }

    /// The error that the hook could not return.
    pub fn take_failure(&mut self) -> Option<Error> {
        self.failure.take()
    }

    /// Adds what was captured since the last call to the digests.
    pub fn flush_digests(&mut self, ledger: &mut Ledger) {
        for delta in self.deltas.drain(..) {
            let name = &delta.table.shape.name;
            let old = ledger.get(name).copied();
            let old = old.unwrap_or_else(|| TableDigest::empty(delta.table.fingerprint));
            let rows = old.rows.wrapping_add_signed(delta.rows);
            let digest = old.digest + delta.digest;
            ledger.set(name, TableDigest { fingerprint: delta.table.fingerprint, rows, digest });
        }
    }

    fn delta(&mut self, table: &Arc<CapturedTable>) -> &mut Delta {
        let found = self.deltas.iter().rposition(|d| Arc::ptr_eq(&d.table, table));
        let i = found.unwrap_or_else(|| {
            self.deltas.push(Delta { table: table.clone(), rows: 0, digest: Digest::default() });
            self.deltas.len() - 1
        });
        &mut self.deltas[i]
    }

    fn declare(&mut self, table: &Arc<CapturedTable>) -> usize {
        let found = self.declared.iter().rposition(|d| Arc::ptr_eq(d, table));
        found.unwrap_or_else(|| {
            self.spool.tail.table(&table.shape.name, table.shape.keyed_by_rowid());
            self.declared.push(table.clone());
            self.declared.len() - 1
        })
    }

    fn hash(&mut self, image: &CapturedRow<'_>) -> Digest {
        self.hasher.start(image.rowid);
        for value in &image.values {
            self.hasher.push(*value);
        }
        self.hasher.finish()
    }

    /// Captures one row change.
    pub fn row(
        &mut self,
        table: &Arc<CapturedTable>,
        before: Option<&CapturedRow<'_>>,
        after: Option<&CapturedRow<'_>>,
    ) -> Result<()> {
        if let (CaptureMode::Record, Some(check), Some(after)) = (self.mode, &table.check, after) {
            check(&after.values)?;
        }
        let removed = before.map(|image| self.hash(image)).unwrap_or_default();
        let added = after.map(|image| self.hash(image)).unwrap_or_default();
        let delta = self.delta(table);
        delta.rows += i64::from(after.is_some()) - i64::from(before.is_some());
        delta.digest = delta.digest + added - removed;
        if self.mode != CaptureMode::Record {
            return Ok(());
        }
        let index = self.declare(table);
        let body = &mut self.spool.tail;
        match (before, after) {
            (None, Some(after)) => body.insert(index, after.rowid, &after.values),
            (Some(before), None) => body.delete(index, before.rowid, &before.values),
            (Some(before), Some(after)) => {
                let rowids = before.rowid.zip(after.rowid);
                body.update(index, rowids, &before.values, &after.values);
            }
            (None, None) => {}
        }
        self.spool.entry_ended()?;
        if self.spool.len() > self.limit {
            return Err(Error::invalid(
                codes::COMMIT_TOO_LARGE,
                "the transaction changes too much at once",
            )
            .hint("write it in several transactions, or raise limits.commit"));
        }
        Ok(())
    }

    /// Captures every stored row of a table as an insert.
    pub fn record_table(&mut self, db: Db, name: &str) -> Result<()> {
        let Some(table) = self.table(name).cloned() else { return Ok(()) };
        self.mode = CaptureMode::Record;
        recount::each_row(db, &table.shape, |rowid, values| {
            self.row(&table, None, Some(&CapturedRow { rowid, values: values.to_vec() }))
        })
    }

    fn on_change(&mut self, db: Db, op: c_int, name: &str, keys: (i64, i64)) -> Result<()> {
        let table = match self.declared.last().or(self.deltas.last().map(|d| &d.table)) {
            Some(last) if last.shape.name == name => last.clone(),
            _ => match self.tables.get(name) {
                Some(table) => table.clone(),
                None if is_internal(name) => return Ok(()),
                None if self.mode == CaptureMode::Record => {
                    self.has_new_tables = true;
                    return Ok(());
                }
                None => return Err(unknown_table(name)),
            },
        };
        let by_rowid = table.shape.keyed_by_rowid();
        let mut before = (op != ffi::SQLITE_INSERT)
            .then(|| image(db, &table, ffi::sqlite3_preupdate_old, by_rowid.then_some(keys.0)))
            .transpose()?;
        let mut after = (op != ffi::SQLITE_DELETE)
            .then(|| image(db, &table, ffi::sqlite3_preupdate_new, by_rowid.then_some(keys.1)))
            .transpose()?;
        let is_noop = self.mode == CaptureMode::Record
            && self.round_decimals(&table, before.as_mut(), after.as_mut());
        // SAFETY: plain getter, called from within the hook.
        let depth = unsafe { ffi::sqlite3_preupdate_depth(db.0) };
        if let Some(notes) = &self.notes {
            if after.as_ref().is_some_and(|row| table.has_null_key(row)) {
                return Err(null_key(name));
            }
            notes.before_row(&mut self.spool.tail, depth);
        }
        if let (false, Some(stored)) = (self.uncertain_rows.is_empty(), &before) {
            self.resolve_uncertain(&table, stored)?;
        }
        // SAFETY: plain getter, called from within the hook.
        let is_blob_write = unsafe { ffi::sqlite3_preupdate_blobwrite(db.0) } >= 0;
        if let (Some(stored), true) = (&before, is_blob_write) {
            self.mark_uncertain(&table, stored);
            return Ok(());
        }
        if is_noop {
            return Ok(());
        }
        if let (CaptureMode::Record, ffi::SQLITE_UPDATE, Some(after)) = (self.mode, op, &after)
            && table.may_hold_integers(&after.values)
        {
            self.mark_uncertain(&table, after);
        }
        self.row(&table, before.as_ref(), after.as_ref())?;
        if let Some(notes) = &mut self.notes {
            notes.after_row(&mut self.spool.tail, &self.triggers, name, depth, before.is_none());
        }
        Ok(())
    }
}

/// Whether a step alters the table whose new name is `table`.
fn alters(step: &SchemaStep, table: &str) -> bool {
    let SchemaStep::Alter { objects, .. } = step else { return false };
    objects.iter().any(|(_, is)| is.kind == ObjectKind::Table && is.name == table)
}

fn unknown_table(name: &str) -> Error {
    Error::corrupt(
        codes::CAPTURE_UNKNOWN_TABLE,
        format!("a row of the unknown table {name:?} changed"),
    )
    .hint("this is a fault in Syncline: please report the statement")
}

/// A row's stored values, as SELECT returns them.
#[derive(PartialEq)]
pub(crate) struct CapturedRow<'a> {
    pub rowid: Option<i64>,
    pub values: Vec<ValueRef<'a>>,
}

type Getter = unsafe extern "C" fn(*mut ffi::sqlite3, c_int, *mut *mut ffi::sqlite3_value) -> c_int;

/// Reads one side of the row that is about to change.
fn image<'a>(
    db: Db,
    table: &CapturedTable,
    get: Getter,
    rowid: Option<i64>,
) -> Result<CapturedRow<'a>> {
    let mut values = Vec::with_capacity(table.stored.len());
    for (index, real) in &table.stored {
        let mut value = ptr::null_mut();
        // SAFETY: called from within the hook, with a column index of this table; the values live
        // until the hook returns, and `on_change` keeps none of them longer.
        let rc = unsafe { get(db.0, *index, &mut value) };
        if rc != ffi::SQLITE_OK {
            return Err(db.error(rc));
        }
        // SAFETY: as above.
        values.push(as_stored(unsafe { value_of(value)? }, *real));
    }
    Ok(CapturedRow { rowid, values })
}

/// An integer in a REAL column reads back as a real.
pub(crate) fn as_stored(value: ValueRef<'_>, real: bool) -> ValueRef<'_> {
    match value {
        ValueRef::Integer(i) if real => ValueRef::Real(i as f64),
        value => value,
    }
}

unsafe extern "C" fn on_change(
    context: *mut c_void,
    db: *mut ffi::sqlite3,
    op: c_int,
    schema: *const c_char,
    table: *const c_char,
    old_key: i64,
    new_key: i64,
) {
    // SAFETY: the context is the boxed Capture; SQLite calls from the thread that steps.
    let capture = unsafe { &mut *context.cast::<Capture>() };
    if capture.mode == CaptureMode::Off || capture.failure.is_some() {
        return;
    }
    // SAFETY: SQLite passes NUL-terminated names.
    let (schema, name) = unsafe { (CStr::from_ptr(schema), CStr::from_ptr(table)) };
    if schema != c"main" {
        return;
    }
    let Ok(name) = name.to_str() else {
        capture.failure = Some(invalid_utf8());
        return;
    };
    if name.starts_with("_syncline_") {
        return;
    }
    let db = Db(db);
    if let Err(error) = capture.on_change(db, op, name, (old_key, new_key)) {
        capture.failure = Some(error);
    }
}
