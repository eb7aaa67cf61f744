//! The statements that apply a row change, prepared once per table.
//!
//! They address a row by its key and always use OR ABORT: a conflict clause in the table's definition must not make a
//! copy differ from its source. Left out: checking values. SQLite refuses a wrong one, or the digest reveals it.

use std::collections::HashMap;

use crate::change::{TableShape, ValueRef, quoted};
use crate::error::Result;
use crate::store::sqlite::raw::{Db, RawStatement};
use crate::store::sqlite::schema::keys::{key_condition, key_indexes};

pub(crate) struct TableStatements {
    /// How many values a row has.
    pub stored: usize,
    pub by_rowid: bool,
    keys: Vec<usize>,
    pub insert: RawStatement,
    delete: RawStatement,
    /// Updates that leave the key alone: SQLite then leaves the key's index alone too.
    update: Option<RawStatement>,
    update_key: RawStatement,
}

/// Prepared statements by table; empty again after a schema step.
#[derive(Default)]
pub(crate) struct Appliers {
    all: Vec<TableStatements>,
    by_name: HashMap<String, usize>,
}

impl Appliers {
    pub fn clear(&mut self) {
        self.by_name.clear();
        self.all.clear();
    }

    /// A table's statements, prepared on first use.
    pub fn of(
        &mut self,
        name: &str,
        prepare: impl FnOnce() -> Result<TableStatements>,
    ) -> Result<&mut TableStatements> {
        let place = match self.by_name.get(name) {
            Some(place) => *place,
            None => {
                self.all.push(prepare()?);
                self.by_name.insert(name.to_owned(), self.all.len() - 1);
                self.all.len() - 1
            }
        };
        Ok(&mut self.all[place])
    }
}

fn list(columns: impl IntoIterator<Item = String>, between: &str) -> String {
    columns.into_iter().collect::<Vec<_>>().join(between)
}

impl TableStatements {
    pub fn new(db: Db, shape: &TableShape) -> Result<TableStatements> {
        let rowid = shape.keyed_by_rowid().then(|| shape.rowid_name().expect("checked").to_owned());
        let stored = shape.stored_columns().map(|(_, column)| quoted(&column.name));
        let names: Vec<String> = rowid.into_iter().chain(stored).collect();
        let keys = key_indexes(shape);
        let table = quoted(&shape.name);
        let n = names.len();
        let marks = list((1..=n).map(|i| format!("?{i}")), ", ");
        let insert =
            format!("INSERT OR ABORT INTO main.{table} ({}) VALUES ({marks})", names.join(", "));
        let condition = |offset: usize| key_condition(shape, offset + 1);
        let set = |columns: &[usize]| {
            list(columns.iter().map(|c| format!("{} = ?{}", names[*c], c + 1)), ", ")
        };
        let all: Vec<usize> = (0..n).collect();
        let plain: Vec<usize> = all.iter().copied().filter(|c| !keys.contains(c)).collect();
        let update = |columns: &[usize]| {
            format!("UPDATE OR ABORT main.{table} SET {} WHERE {}", set(columns), condition(n))
        };
        Ok(TableStatements {
            stored: shape.stored_columns().count(),
            by_rowid: shape.keyed_by_rowid(),
            insert: db.prepare(&insert)?,
            delete: db.prepare(&format!("DELETE FROM main.{table} WHERE {}", condition(0)))?,
            update: (!plain.is_empty()).then(|| db.prepare(&update(&plain))).transpose()?,
            update_key: db.prepare(&update(&all))?,
            keys,
        })
    }

    pub fn run_delete(&mut self, old: &[ValueRef<'_>]) -> Result<()> {
        let key: Vec<ValueRef<'_>> = self.keys.iter().map(|k| old[*k]).collect();
        self.delete.execute(&key)
    }

    pub fn run_update<'a>(&mut self, old: &[ValueRef<'a>], new: Vec<ValueRef<'a>>) -> Result<()> {
        let same_key = self.keys.iter().all(|k| old[*k] == new[*k]);
        let mut args = new;
        args.extend(self.keys.iter().map(|k| old[*k]));
        match self.update.as_mut().filter(|_| same_key) {
            Some(update) => update.execute(&args),
            None => self.update_key.execute(&args),
        }
    }

    /// Values as the statements number them: the rowid first, if it is the key.
    pub fn numbered<'a>(rowid: Option<i64>, values: &[ValueRef<'a>]) -> Vec<ValueRef<'a>> {
        rowid.map(ValueRef::Integer).into_iter().chain(values.iter().copied()).collect()
    }
}
