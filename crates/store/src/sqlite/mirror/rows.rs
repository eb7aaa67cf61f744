//! Makes single rows of the copy equal to the source's.
//!
//! A row is its rowid, if that is the key, and then its stored columns. Keys are equal only if their bytes are.

use syncline_base::change::{Value, ValueRef, quoted};
use syncline_base::error::Result;

use crate::sqlite::apply::appliers::TableStatements;
use crate::sqlite::apply::lookup::{KeyLookup, values};
use crate::sqlite::schema::keys::{all_of, key_names};
use crate::sqlite::{Db, SqliteStore};

/// What has become of a row that was put.
pub(crate) struct Put {
    /// The copy had a row with its key.
    pub was_there: bool,
    /// That row had other values.
    pub is_update: bool,
    /// Another row still has one of its UNIQUE values. The copy now lacks the row, and the caller inserts it later.
    pub is_deferred: bool,
}

/// The copy's row under a key.
enum Found {
    Nothing,
    Equal,
    OtherValues,
    /// Its key only compares equal: 1 and 1.0, or another case under NOCASE.
    OtherKey(Vec<Value>),
}

impl SqliteStore {
    fn mirrored(&mut self, table: &str) -> Result<&mut (KeyLookup, TableStatements)> {
        if !self.rows.mirrored.contains_key(table) {
            let shape = &self.schema.shapes[table];
            let statements =
                (KeyLookup::new(self.db, shape)?, TableStatements::new(self.db, shape)?);
            self.rows.mirrored.insert(table.to_owned(), statements);
        }
        Ok(self.rows.mirrored.get_mut(table).expect("it was just prepared"))
    }

    pub(crate) fn put_mirrored(&mut self, table: &str, row: &[ValueRef<'_>]) -> Result<Put> {
        let (lookup, writes) = self.mirrored(table)?;
        let found = lookup.find(row, |old| {
            Ok(match old {
                None => Found::Nothing,
                Some(old) if old == row => Found::Equal,
                Some(old) if writes.has_same_key(old, row) => Found::OtherValues,
                Some(old) => {
                    Found::OtherKey(old.iter().map(|it| ValueRef::to_owned(*it)).collect())
                }
            })
        })?;
        let written = match &found {
            Found::Equal => Ok(()),
            Found::Nothing => writes.insert.execute(row),
            Found::OtherValues => writes.run_update(row, row.to_vec()),
            Found::OtherKey(old) => {
                writes.run_delete(&old.iter().map(Value::as_ref).collect::<Vec<_>>())?;
                writes.insert.execute(row)
            }
        };
        let is_deferred = written.as_ref().is_err_and(|error| {
            matches!(error.extended(), "SQLITE_CONSTRAINT_UNIQUE" | "SQLITE_CONSTRAINT_PRIMARYKEY")
        });
        if is_deferred {
            writes.run_delete(row)?;
        } else {
            written?;
        }
        self.check_hook()?;
        self.capture.read_back_uncertain(self.db)?;
        let is_update = matches!(found, Found::OtherValues);
        Ok(Put { was_there: !matches!(found, Found::Nothing), is_update, is_deferred })
    }

    pub(crate) fn insert_mirrored(&mut self, table: &str, row: &[ValueRef<'_>]) -> Result<()> {
        let (_, writes) = self.mirrored(table)?;
        writes.insert.execute(row)?;
        self.check_hook()
    }

    pub(crate) fn delete_mirrored(&mut self, table: &str, key: &[ValueRef<'_>]) -> Result<()> {
        let (lookup, writes) = self.mirrored(table)?;
        let row = writes.row_with_key(key);
        let is_there =
            lookup.find(&row, |old| Ok(old.is_some_and(|old| writes.has_same_key(old, &row))))?;
        if is_there {
            writes.run_delete(&row)?;
            self.check_hook()?;
        }
        Ok(())
    }

    pub(crate) fn each_mirrored_key(
        &self,
        table: &str,
        mut each: impl FnMut(&[ValueRef<'_>]) -> Result<()>,
    ) -> Result<()> {
        let key = key_names(&self.schema.shapes[table]).join(", ");
        let sql = format!("SELECT {key} FROM main.{}", quoted(table));
        self.db.query(&sql, &[], |row| each(&values(row)?))
    }

    /// How many declared primary keys of `old_table` in `old` this copy's `table` lacks. 0 unless both declare the same.
    pub(crate) fn count_missing_keys(&self, table: &str, old: Db, old_table: &str) -> Result<u64> {
        let key = declared_key(self.db, table)?;
        if key.is_empty() || key != declared_key(old, old_table)? {
            return Ok(0);
        }
        let conditions: Vec<String> = key.iter().map(|column| format!("{column} IS ?")).collect();
        let find =
            format!("SELECT 1 FROM main.{} WHERE {} LIMIT 1", quoted(table), all_of(&conditions));
        let mut find = self.db.prepare(&find)?;
        let mut missing = 0;
        let old_keys = format!("SELECT {} FROM main.{}", key.join(", "), quoted(old_table));
        old.query(&old_keys, &[], |row| {
            find.bind_all(&values(row)?)?;
            missing += u64::from(!find.step()?);
            find.reset();
            Ok(())
        })?;
        Ok(missing)
    }
}

/// The key's columns as SQL. Each has the collation of the key's index, without which a lookup would scan the table.
fn declared_key(db: Db, table: &str) -> Result<Vec<String>> {
    let sql = "SELECT c.name, concat((\
                   SELECT i.coll FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') i \
                   WHERE l.origin = 'pk' AND i.key AND i.cid = c.cid)) \
               FROM pragma_table_xinfo(?1, 'main') c WHERE c.pk ORDER BY c.pk";
    db.query_all(sql, &[ValueRef::Text(table)], |row| {
        let column = quoted(row.text(0)?);
        Ok(match row.text(1)? {
            "" => column,
            collation => format!("{column} COLLATE {}", quoted(collation)),
        })
    })
}
