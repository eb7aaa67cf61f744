//! The statements that apply a row change, prepared once per table.
//!
//! They address a row by its key and always use OR ABORT: a conflict clause in the table's definition must not make a
//! copy differ from its source. Left out: checking values. SQLite refuses a wrong one, or the digest reveals it.

use std::collections::HashMap;

use syncline_base::change::{TableShape, ValueRef, quoted};
use syncline_base::error::Result;

use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::schema::keys::{key_condition, key_indexes};

/// A table keeps a statement for so many sets of changed columns. Further sets write all columns.
const MOST_PARTIAL_UPDATES: usize = 16;

pub(crate) struct TableStatements {
    /// How many values a row has.
    pub stored: usize,
    pub by_rowid: bool,
    keys: Vec<usize>,
    pub insert: RawStatement,
    /// Prepared on first use.
    insert_with_hidden_rowid: Option<RawStatement>,
    rowid_name: Option<&'static str>,
    delete: RawStatement,
    /// Updates that leave the key alone: SQLite then leaves the key's index alone too.
    update: Option<RawStatement>,
    update_key: RawStatement,
    /// Updates of some columns only, each with those columns.
    partial_updates: Vec<(Vec<usize>, RawStatement)>,
    update_text: UpdateText,
}

/// The parts of a table's UPDATE. Its parameters are the new values, and then the old key.
struct UpdateText {
    table: String,
    names: Vec<String>,
    condition: String,
}

impl UpdateText {
    fn setting(&self, columns: &[usize]) -> String {
        let UpdateText { table, names, condition } = self;
        let set = list(columns.iter().map(|c| format!("{} = ?{}", names[*c], c + 1)), ", ");
        format!("UPDATE OR ABORT main.{table} SET {set} WHERE {condition}")
    }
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
        let all: Vec<usize> = (0..n).collect();
        let plain: Vec<usize> = all.iter().copied().filter(|c| !keys.contains(c)).collect();
        let update_text = UpdateText { table: table.clone(), names, condition: condition(n) };
        let update = |columns: &[usize]| update_text.setting(columns);
        Ok(TableStatements {
            stored: shape.stored_columns().count(),
            by_rowid: shape.keyed_by_rowid(),
            insert: db.prepare(&insert)?,
            insert_with_hidden_rowid: None,
            rowid_name: shape.rowid_name(),
            delete: db.prepare(&format!("DELETE FROM main.{table} WHERE {}", condition(0)))?,
            update: (!plain.is_empty()).then(|| db.prepare(&update(&plain))).transpose()?,
            update_key: db.prepare(&update(&all))?,
            partial_updates: Vec::new(),
            update_text,
            keys,
        })
    }

    /// For a table whose rowid is not its key. The rowid is the first value.
    pub fn insert_with_hidden_rowid(&mut self, db: Db, row: &[ValueRef<'_>]) -> Result<()> {
        if let Some(statement) = &mut self.insert_with_hidden_rowid {
            return statement.execute(row);
        }
        let UpdateText { table, names, .. } = &self.update_text;
        let rowid = self.rowid_name.unwrap_or("rowid");
        let marks = vec!["?"; names.len() + 1].join(", ");
        let columns = names.join(", ");
        let sql =
            format!("INSERT OR ABORT INTO main.{table} ({rowid}, {columns}) VALUES ({marks})");
        self.insert_with_hidden_rowid.insert(db.prepare(&sql)?).execute(row)
    }

    pub fn has_same_key(&self, one: &[ValueRef<'_>], other: &[ValueRef<'_>]) -> bool {
        self.keys.iter().all(|place| one[*place] == other[*place])
    }

    /// A row that is NULL but for its key.
    pub fn row_with_key<'a>(&self, key: &[ValueRef<'a>]) -> Vec<ValueRef<'a>> {
        let mut row = vec![ValueRef::Null; self.update_text.names.len()];
        for (place, value) in self.keys.iter().zip(key) {
            row[*place] = *value;
        }
        row
    }

    pub fn run_delete(&mut self, old: &[ValueRef<'_>]) -> Result<()> {
        let key: Vec<ValueRef<'_>> = self.keys.iter().map(|k| old[*k]).collect();
        self.delete.execute(&key)
    }

    pub fn run_update<'a>(&mut self, old: &[ValueRef<'a>], new: Vec<ValueRef<'a>>) -> Result<()> {
        let same_key = self.has_same_key(old, &new);
        let mut args = new;
        args.extend(self.keys.iter().map(|k| old[*k]));
        match self.update.as_mut().filter(|_| same_key) {
            Some(update) => update.execute(&args),
            None => self.update_key.execute(&args),
        }
    }

    /// Sets only the columns that differ, because SQLite rewrites the index entries of every column that is set. The
    /// caller must notice by other means if the stored row is not `old`.
    pub fn run_partial_update<'a>(
        &mut self,
        db: Db,
        old: &[ValueRef<'a>],
        new: Vec<ValueRef<'a>>,
    ) -> Result<()> {
        let changed: Vec<usize> = (0..new.len()).filter(|c| old[*c] != new[*c]).collect();
        let place = match self.partial_updates.iter().position(|(known, _)| *known == changed) {
            Some(place) => place,
            None if changed.is_empty() || self.partial_updates.len() == MOST_PARTIAL_UPDATES => {
                return self.run_update(old, new);
            }
            None => {
                let statement = db.prepare(&self.update_text.setting(&changed))?;
                self.partial_updates.push((changed, statement));
                self.partial_updates.len() - 1
            }
        };
        let mut args = new;
        args.extend(self.keys.iter().map(|k| old[*k]));
        self.partial_updates[place].1.execute(&args)
    }

    /// Values as the statements number them: the rowid first, if it is the key.
    pub fn numbered<'a>(rowid: Option<i64>, values: &[ValueRef<'a>]) -> Vec<ValueRef<'a>> {
        rowid.map(ValueRef::Integer).into_iter().chain(values.iter().copied()).collect()
    }
}
