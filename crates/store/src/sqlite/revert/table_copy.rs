//! Copies one table under another name, for `restore --as`.
//!
//! The copy has the stored columns and the key, and nothing else. A foreign key or a trigger would tie it to the live
//! tables. Without generated columns, `INSERT INTO original SELECT * FROM copy` works.

use std::path::Path;

use rusqlite::Connection;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{KeyKind, TableShape, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::selection::no_such_table;
use crate::sqlite::apply::lookup::values;
use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::schema::layout::merge_key;
use crate::sqlite::{Db, SqliteStore, check_name, recount};

impl SqliteStore {
    /// Creates a database at `path` whose only table is `name`, with the rows of `table`.
    pub fn copy_table(&self, table: &str, name: &str, path: &Path) -> Result<SqliteStore> {
        check_name(name)?;
        let shape = self.shape_to_copy(table)?;
        let rowid = shape.rowid_name().filter(|_| shape.keyed_by_rowid()).map(str::to_owned);
        let stored = shape.stored_columns().map(|(_, column)| quoted(&column.name));
        let columns: Vec<String> = rowid.into_iter().chain(stored).collect();

        let file = Connection::open(path).map_err(from_rusqlite)?;
        let copy = Db::of(&file);
        copy.execute_batch("PRAGMA synchronous = OFF; BEGIN")?;
        copy.execute(&definition(self.db, shape, name, &columns)?, &[])?;
        let mut insert = copy.prepare(&format!(
            "INSERT INTO {} ({}) VALUES ({})",
            quoted(name),
            columns.join(", "),
            vec!["?"; columns.len()].join(", ")
        ))?;
        self.db.query(&recount::select_rows(shape), &[], |row| insert.execute(&values(row)?))?;
        copy.execute_batch("COMMIT")?;
        drop(insert);
        drop(file);
        SqliteStore::open_scratch(path)
    }

    fn shape_to_copy(&self, table: &str) -> Result<&TableShape> {
        let is_meant = |name: &str| name.eq_ignore_ascii_case(table) && !is_system_table(name);
        match self.schema.shapes.values().find(|shape| is_meant(&shape.name)) {
            Some(shape) => Ok(shape),
            None if self.objects().any(|object| is_meant(&object.name)) => {
                let message = format!("--as copies only ordinary tables, and {table} is not one");
                Err(Error::invalid(codes::RESTORE_REFUSED, message)
                    .hint("`syncline restore --to FILE` writes that point in time to a file"))
            }
            None => Err(no_such_table(table)),
        }
    }
}

/// `columns` are the quoted names of a row's values.
fn definition(db: Db, shape: &TableShape, name: &str, columns: &[String]) -> Result<String> {
    let key = key_of(db, shape, columns)?;
    let mut terms = Vec::new();
    for (_, column) in shape.stored_columns() {
        let name = quoted(&column.name);
        // A key that was not the rowid must not become it: it may hold other values than integers.
        let would_be_rowid = key == [name.as_str()]
            && column.decltype.eq_ignore_ascii_case("INTEGER")
            && !matches!(shape.key, KeyKind::Alias(_));
        let decltype = if would_be_rowid { "INT" } else { &column.decltype };
        let constraint = if column.notnull { " NOT NULL" } else { "" };
        terms.push(format!("{name} {decltype}{constraint}"));
    }
    if !key.is_empty() {
        terms.push(format!("PRIMARY KEY ({})", key.join(", ")));
    }
    let options = if shape.strict { " STRICT" } else { "" };
    Ok(format!("CREATE TABLE {} ({}){options}", quoted(name), terms.join(", ")))
}

/// The quoted columns of the primary key, or else of the unique key that many writers need in its place.
fn key_of(db: Db, shape: &TableShape, columns: &[String]) -> Result<Vec<String>> {
    let mut declared: Vec<_> = shape.columns.iter().filter(|column| column.pk > 0).collect();
    declared.sort_by_key(|column| column.pk);
    if !declared.is_empty() {
        return Ok(declared.iter().map(|column| quoted(&column.name)).collect());
    }
    let places = merge_key(db, shape)?.unwrap_or_default();
    Ok(places.into_iter().map(|place| columns[place].clone()).collect())
}
