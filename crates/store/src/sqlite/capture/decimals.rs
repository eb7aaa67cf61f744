//! Rounds away floating-point noise in columns that the backing database stores as decimals.
//!
//! ```text
//! UPDATE goods SET price = price + 0.10        SQLite stores 5.449999999999999
//!   └─ the hook reports it  ──────────────────  the commit says 5.45
//!   └─ the statement is over ─ UPDATE goods …   SQLite stores 5.45
//! ```
//!
//! The hook runs before a value is stored and cannot change it. So the capture records the rounded value
//! ([`decimal::meant`]), and the row is updated after the statement, without triggers. Foreign keys, unique keys,
//! CHECKs and generated columns apply as in any UPDATE, and can fail the statement.
//!
//! Left out: RETURNING and triggers see the unrounded value.

use std::sync::Arc;

use rusqlite::ffi;
use syncline_base::change::{ObjectKind, Value, ValueRef, decimal, quoted};
use syncline_base::error::Result;

use super::{Capture, CapturedRow, CapturedTable};
use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::schema::keys::{key_condition, key_of};
use crate::sqlite::schema::{Schema, SchemaEntry};

/// Captured with rounded decimals, but still stored unrounded.
pub(crate) struct UnroundedRow {
    table: Arc<CapturedTable>,
    key: Vec<Value>,
}

type Scales = [Option<u32>];

/// The values that rounding changes, with their indexes.
fn roundings(scales: &Scales, values: &[ValueRef<'_>]) -> Vec<(usize, ValueRef<'static>)> {
    let decimal = |(place, (scale, value)): (usize, (&Option<u32>, &ValueRef<'_>))| {
        let (Some(scale), ValueRef::Real(real)) = (scale, value) else { return None };
        let meant = decimal::meant(*real, *scale).filter(|meant| meant != value)?;
        Some((place, meant))
    };
    scales.iter().zip(values).enumerate().filter_map(decimal).collect()
}

fn replace(values: &mut [ValueRef<'_>], by: &[(usize, ValueRef<'static>)]) {
    by.iter().for_each(|(place, value)| values[*place] = *value);
}

impl Capture {
    /// Rounds the decimals in both images and notes the row. Returns whether that makes the change a no-op.
    pub(super) fn round_decimals<'a>(
        &mut self,
        table: &Arc<CapturedTable>,
        mut before: Option<&mut CapturedRow<'a>>,
        mut after: Option<&mut CapturedRow<'a>>,
    ) -> bool {
        if table.scales.is_empty() {
            return false;
        }
        let of = |image: &Option<&mut CapturedRow<'a>>| {
            image.as_ref().map_or(Vec::new(), |image| roundings(&table.scales, &image.values))
        };
        let (old, new) = (of(&before), of(&after));
        if let Some(after) = after.as_deref_mut().filter(|_| !new.is_empty()) {
            let key = key_of(&table.shape, after.rowid, &after.values);
            self.unrounded.push(UnroundedRow { table: table.clone(), key });
            replace(&mut after.values, &new);
        }
        if let Some(before) = before.as_deref_mut() {
            replace(&mut before.values, &old);
        }
        !(old.is_empty() && new.is_empty()) && before == after
    }
}

/// The statements that read and write the decimals of one row.
struct DecimalWriter {
    select: RawStatement,
    update: RawStatement,
    decimals: usize,
}

impl DecimalWriter {
    fn new(db: Db, table: &CapturedTable) -> Result<DecimalWriter> {
        let shape = &table.shape;
        let stored = shape.stored_columns().zip(&table.scales);
        let columns: Vec<String> = stored
            .filter(|(_, scale)| scale.is_some())
            .map(|((_, c), _)| quoted(&c.name))
            .collect();
        let set = columns.iter().enumerate().map(|(i, column)| format!("{column} = ?{}", i + 1));
        let set = set.collect::<Vec<_>>().join(", ");
        let name = quoted(&shape.name);
        let select = format!(
            "SELECT {} FROM main.{name} WHERE {}",
            columns.join(", "),
            key_condition(shape, 1)
        );
        let behind = key_condition(shape, columns.len() + 1);
        let update = format!("UPDATE OR ABORT main.{name} SET {set} WHERE {behind}");
        let (select, update) = (db.prepare(&select)?, db.prepare(&update)?);
        Ok(DecimalWriter { select, update, decimals: columns.len() })
    }

    /// Rounds a row's stored decimals, if the row still exists.
    fn write(&mut self, scales: &Scales, key: &[Value]) -> Result<()> {
        let scales: Vec<Option<u32>> = scales.iter().copied().filter(Option::is_some).collect();
        let key: Vec<ValueRef<'_>> = key.iter().map(Value::as_ref).collect();
        let mut stored = Vec::new();
        self.select.rows(&key, |row| {
            let values = (0..self.decimals).map(|i| Ok(row.value(i)?.to_owned()));
            stored = values.collect::<Result<Vec<Value>>>()?;
            Ok(())
        })?;
        let mut values: Vec<ValueRef<'_>> = stored.iter().map(Value::as_ref).collect();
        let meant = roundings(&scales, &values);
        if meant.is_empty() {
            return Ok(());
        }
        replace(&mut values, &meant);
        values.extend(key);
        self.update.execute(&values)
    }
}

impl Capture {
    /// Stores the rounded decimals that were captured for the last statement.
    pub(crate) fn store_decimals(&mut self, db: Db, schema: &Schema) -> Result<()> {
        // A foreign-key action may add more rows.
        while !self.unrounded.is_empty() {
            let rows = std::mem::take(&mut self.unrounded);
            for rows in rows.chunk_by(|a, b| Arc::ptr_eq(&a.table, &b.table)) {
                without_triggers(db, schema, &rows[0].table.shape.name, |db| {
                    let table = &rows[0].table;
                    let mut writer = DecimalWriter::new(db, table)?;
                    rows.iter().try_for_each(|row| writer.write(&table.scales, &row.key))
                })?;
            }
            if let Some(error) = self.take_failure() {
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Runs `work` with triggers off. Switching them invalidates all prepared statements, so it is skipped for a table
/// without triggers.
fn without_triggers(
    db: Db,
    schema: &Schema,
    table: &str,
    work: impl FnOnce(Db) -> Result<()>,
) -> Result<()> {
    let on_it = |entry: &SchemaEntry| {
        entry.object.kind == ObjectKind::Trigger && entry.object.table.eq_ignore_ascii_case(table)
    };
    if !schema.entries.iter().any(on_it) {
        return work(db);
    }
    db.configure(ffi::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
    let done = work(db);
    db.configure(ffi::SQLITE_DBCONFIG_ENABLE_TRIGGER, true)?;
    done
}
