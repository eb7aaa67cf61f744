//! A SQLite schema without rows, for stores on other engines.
//!
//! The schema is created in an empty in-memory database, which then reports shapes, keys, indexes and default values. A
//! store applies each schema step here first and compares the shapes before and after.
//!
//! Left out: virtual tables. They have an entry here, and nothing behind it.

use rusqlite::Connection;
use syncline_base::change::{Object, SchemaStep, TableShape, Value};
use syncline_base::error::Result;

use super::defaults::{declared_defaults, value_if_added, value_in_0_3};
use super::keys::unique_keys;
use super::{Schema, apply_schema, keeps_values};
use crate::sqlite::client::authorizer::Authorizer;
use crate::sqlite::connection::in_memory;
use crate::sqlite::raw::Db;

pub struct Catalogue {
    db: Db,
    _connection: Connection,
    authorizer: Authorizer,
    schema: Schema,
}

impl Catalogue {
    pub fn of<'a>(objects: impl IntoIterator<Item = &'a Object>) -> Result<Catalogue> {
        let mut connection = in_memory()?;
        let db = Db::of(&connection);
        db.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA ignore_check_constraints = ON")?;
        let authorizer = Authorizer::install(&mut connection)?;
        for object in objects {
            apply_schema::apply(db, &authorizer, &SchemaStep::Create(object.clone()))?;
        }
        Ok(Catalogue { db, _connection: connection, authorizer, schema: Schema::load(db)? })
    }

    pub(crate) fn carry_out(&mut self, step: &SchemaStep) -> Result<()> {
        apply_schema::apply(self.db, &self.authorizer, step)?;
        let after = self.schema.load_again(self.db)?;
        let before = std::mem::replace(&mut self.schema, after);
        apply_schema::check_outcome(step, &before, &self.schema)
    }

    /// All objects, in the order in which they make the schema.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &Object> {
        self.schema.entries.iter().map(|entry| &entry.object)
    }

    /// Every table that has rows of its own.
    pub(crate) fn shapes(&self) -> impl Iterator<Item = &TableShape> {
        self.schema.shapes.values()
    }

    pub fn shape(&self, table: &str) -> Option<&TableShape> {
        self.schema.shapes.get(table)
    }

    pub(crate) fn sql_of(&self, shape: &TableShape) -> &str {
        self.schema.sql_of(shape)
    }

    pub(crate) fn unique_keys(&self, shape: &TableShape) -> Result<Vec<Vec<usize>>> {
        unique_keys(self.db, shape)
    }

    /// Whether an alteration leaves every stored value as it was, and adds none but NULL.
    pub(crate) fn keeps_values(&self, old: &TableShape, new: &TableShape) -> Result<bool> {
        keeps_values(self.db, old, new)
    }

    pub(crate) fn has_default(&self, shape: &TableShape, column: usize) -> Result<bool> {
        Ok(!declared_defaults(self.db, shape)?[column].is_empty())
    }

    /// The value of an added column in existing rows. NULL for a default that SQLite allows only on an empty table.
    pub(crate) fn default_of(&self, shape: &TableShape, column: usize) -> Result<Value> {
        let default = declared_defaults(self.db, shape)?.swap_remove(column);
        Ok(value_if_added(shape, column, &default)?.unwrap_or(Value::Null))
    }

    /// The same as releases up to 0.3.0 compute it, for merging: an old batch must give every writer the same rows.
    pub(crate) fn default_in_0_3(&self, shape: &TableShape, column: usize) -> Result<Value> {
        let default = declared_defaults(self.db, shape)?.swap_remove(column);
        Ok(value_in_0_3(&shape.columns[column], &default)?.unwrap_or(Value::Null))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::ObjectKind;

    fn table(name: &str, sql: &str) -> Object {
        Object { kind: ObjectKind::Table, name: name.into(), table: name.into(), sql: sql.into() }
    }

    #[test]
    fn unique_keys_are_those_that_every_row_has() {
        let sql = "CREATE TABLE t(a INTEGER PRIMARY KEY, b TEXT UNIQUE, c TEXT, d AS (c) UNIQUE, UNIQUE(c, b))";
        let mut catalogue = Catalogue::of([&table("t", sql)]).unwrap();
        let index = |name: &str, sql: &str| {
            SchemaStep::Create(Object {
                kind: ObjectKind::Index,
                name: name.into(),
                table: "t".into(),
                sql: sql.into(),
            })
        };
        for (name, sql) in [
            ("i", "CREATE UNIQUE INDEX i ON t(c)"),
            ("j", "CREATE UNIQUE INDEX j ON t(lower(c))"),
            ("k", "CREATE UNIQUE INDEX k ON t(c) WHERE b > 'x'"),
            ("l", "CREATE INDEX l ON t(c, b)"),
        ] {
            catalogue.carry_out(&index(name, sql)).unwrap();
        }
        let shape = catalogue.shape("t").unwrap();
        assert_eq!(catalogue.unique_keys(shape).unwrap(), [vec![1], vec![2], vec![2, 1]]);
        let keyless =
            Catalogue::of([&table("t", "CREATE TABLE t(a, b TEXT PRIMARY KEY)")]).unwrap();
        let keys = keyless.unique_keys(keyless.shape("t").unwrap()).unwrap();
        assert_eq!(keys, [vec![1]], "its primary key addresses no row");
        let keyed = Catalogue::of([&table("t", "CREATE TABLE t(b TEXT PRIMARY KEY NOT NULL)")]);
        let keyed = keyed.unwrap();
        assert!(keyed.unique_keys(keyed.shape("t").unwrap()).unwrap().is_empty());
    }

    #[test]
    fn a_default_is_what_sqlite_makes_of_it() {
        let sql = "CREATE TABLE t(a, b TEXT DEFAULT 5, c INTEGER DEFAULT '7', d REAL DEFAULT 1, \
                   e NUMERIC(4, 2) DEFAULT 0.50, f DATE DEFAULT CURRENT_DATE, g TEXT DEFAULT \"word\", \
                   h BLOB DEFAULT x'00', i INT DEFAULT -3, j TEXT DEFAULT 'it''s', k INT DEFAULT NULL)";
        let catalogue = Catalogue::of([&table("t", sql)]).unwrap();
        let shape = catalogue.shape("t").unwrap();
        let text = |text: &str| Value::Text(text.to_owned());
        let expected = [
            Value::Null,
            text("5"),
            Value::Integer(7),
            Value::Real(1.0),
            Value::Real(0.5),
            Value::Null,
            text("word"),
            Value::Blob(vec![0]),
            Value::Integer(-3),
            text("it's"),
            Value::Null,
        ];
        for (column, expected) in expected.into_iter().enumerate() {
            assert_eq!(catalogue.default_of(shape, column).unwrap(), expected, "column {column}");
        }
    }

    #[test]
    fn the_wrong_defaults_of_old_batches_can_be_reproduced() {
        let sql = "CREATE TABLE t(a ANY DEFAULT '7', b TEXT DEFAULT word) STRICT";
        let catalogue = Catalogue::of([&table("t", sql)]).unwrap();
        let shape = catalogue.shape("t").unwrap();
        for (column, right, wrong) in [(0, "7", Value::Integer(7)), (1, "word", Value::Null)] {
            assert_eq!(catalogue.default_of(shape, column).unwrap(), Value::Text(right.into()));
            assert_eq!(catalogue.default_in_0_3(shape, column).unwrap(), wrong);
        }
    }
}
