//! Decimals: a writer stores the one that was meant, where its backing database keeps decimals.
//!
//! ```text
//! UPDATE goods SET price = price + 0.10        SQLite stores 5.449999999999999
//!   └─ the hook hears of it ──────────────────  the commit says 5.45
//!   └─ the statement is over ─ UPDATE goods …   SQLite stores 5.45
//! ```
//!
//! The hook is called before a value is stored, and cannot change it. So the change is reported with the
//! decimal ([`decimal::meant`]), and the row follows once the statement is over, without triggers. Whatever else
//! hangs on a row follows it as after any UPDATE: foreign keys, unique keys, CHECKs, generated columns; what they
//! refuse fails the statement.
//!
//! Left out: what RETURNING answers, and what triggers see. Both come before the end of the statement.

use std::sync::Arc;

use rusqlite::ffi;

use super::{Capture, CapturedTable, Image};
use crate::change::{ObjectKind, Value, ValueRef, decimal, quoted};
use crate::error::Result;
use crate::store::sqlite::raw::{Db, Stmt};
use crate::store::sqlite::schema::keys::{key_condition, key_of};
use crate::store::sqlite::schema::{Entry, Schema};

/// A row that holds decimals otherwise than they were reported.
pub(crate) struct Unsettled {
    table: Arc<CapturedTable>,
    /// What addresses it: its rowid, or the columns of its key.
    key: Vec<Value>,
}

type Scales = [Option<u32>];

/// The values that are to be replaced, by place.
fn settled(scales: &Scales, values: &[ValueRef<'_>]) -> Vec<(usize, ValueRef<'static>)> {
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
    /// Puts the decimals that are meant in place of what arithmetic made of them, and remembers the row; whether
    /// nothing is left of the change then.
    pub(super) fn settle_decimals<'a>(
        &mut self,
        table: &Arc<CapturedTable>,
        mut before: Option<&mut Image<'a>>,
        mut after: Option<&mut Image<'a>>,
    ) -> bool {
        if table.scales.is_empty() {
            return false;
        }
        let of = |image: &Option<&mut Image<'a>>| {
            image.as_ref().map_or(Vec::new(), |image| settled(&table.scales, &image.values))
        };
        let (old, new) = (of(&before), of(&after));
        if let Some(after) = after.as_deref_mut().filter(|_| !new.is_empty()) {
            let key = key_of(&table.shape, after.rowid, &after.values);
            self.unsettled.push(Unsettled { table: table.clone(), key });
            replace(&mut after.values, &new);
        }
        if let Some(before) = before.as_deref_mut() {
            replace(&mut before.values, &old);
        }
        !(old.is_empty() && new.is_empty()) && before == after
    }
}

/// The statements that read and write the decimals of one row.
struct Follower {
    select: Stmt,
    update: Stmt,
    /// How many they are.
    decimals: usize,
}

impl Follower {
    fn new(db: Db, table: &CapturedTable) -> Result<Follower> {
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
        Ok(Follower { select, update, decimals: columns.len() })
    }

    /// Stores a row's decimals, if it is still there and holds others.
    fn follow(&mut self, scales: &Scales, key: &[Value]) -> Result<()> {
        let scales: Vec<Option<u32>> = scales.iter().copied().filter(Option::is_some).collect();
        let key: Vec<ValueRef<'_>> = key.iter().map(Value::as_ref).collect();
        let mut stored = Vec::new();
        self.select.rows(&key, |row| {
            let values = (0..self.decimals).map(|i| Ok(row.value(i)?.to_owned()));
            stored = values.collect::<Result<Vec<Value>>>()?;
            Ok(())
        })?;
        let mut values: Vec<ValueRef<'_>> = stored.iter().map(Value::as_ref).collect();
        let meant = settled(&scales, &values);
        if meant.is_empty() {
            return Ok(());
        }
        replace(&mut values, &meant);
        values.extend(key);
        self.update.execute(&values)
    }
}

impl Capture {
    /// Stores decimals as the last statement's changes were reported.
    pub(crate) fn store_decimals(&mut self, db: Db, schema: &Schema) -> Result<()> {
        // An action of a foreign key may bring more of them.
        while !self.unsettled.is_empty() {
            let rows = std::mem::take(&mut self.unsettled);
            for rows in rows.chunk_by(|a, b| Arc::ptr_eq(&a.table, &b.table)) {
                without_triggers(db, schema, &rows[0].table.shape.name, |db| {
                    let table = &rows[0].table;
                    let mut follower = Follower::new(db, table)?;
                    rows.iter().try_for_each(|row| follower.follow(&table.scales, &row.key))
                })?;
            }
            if let Some(error) = self.take_failure() {
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Runs `work` on a table whose triggers have run already. Where there are none, SQLite need not prepare every
/// statement anew.
fn without_triggers(
    db: Db,
    schema: &Schema,
    table: &str,
    work: impl FnOnce(Db) -> Result<()>,
) -> Result<()> {
    let on_it = |entry: &Entry| {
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
