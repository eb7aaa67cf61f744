//! The value that existing rows have in an added column. SQLite itself computes it, in a scratch database.

use syncline_base::change::{Column, TableShape, Value, ValueRef, quoted};
use syncline_base::error::Result;

use crate::sqlite::client::text::has_prefix;
use crate::sqlite::connection::in_memory;
use crate::sqlite::raw::Db;

/// The text of each column's default; empty if it has none.
pub(crate) fn declared_defaults(db: Db, shape: &TableShape) -> Result<Vec<String>> {
    let sql = "SELECT dflt_value FROM pragma_table_xinfo(?1, 'main')";
    db.query_all(sql, &[ValueRef::Text(&shape.name)], |row| Ok(row.lossy_text(0).into_owned()))
}

/// The declared type that gives a column the same affinity in a table that is not STRICT.
pub(crate) fn plain_type(shape: &TableShape, column: &Column) -> String {
    let decltype = &column.decltype;
    if decltype.is_empty() || (shape.strict && has_prefix(decltype, "ANY")) {
        return String::new();
    }
    quoted(decltype)
}

/// What a record that ends before this column has there. None if SQLite adds such a column only to an empty table.
pub(crate) fn value_if_added(
    shape: &TableShape,
    column: usize,
    default: &str,
) -> Result<Option<Value>> {
    if default.is_empty() {
        return Ok(Some(Value::Null));
    }
    // SQLite reports an expression without its parentheses, and a bare word must have none.
    let decltype = plain_type(shape, &shape.columns[column]);
    match added_column_value(&decltype, default)? {
        Some(value) => Ok(Some(value)),
        // The newline ends a trailing comment.
        None => added_column_value(&decltype, &format!("({default}\n)")),
    }
}

/// The same as releases up to 0.3.0 compute it. They miss a bare word, and convert a STRICT table's ANY to a number.
pub(super) fn value_in_0_3(column: &Column, default: &str) -> Result<Option<Value>> {
    match default.chars().next() {
        None => Ok(Some(Value::Null)),
        Some('"') => added_column_value(&column.decltype, default),
        Some(_) => added_column_value(&column.decltype, &format!("({default}\n)")),
    }
}

/// What an existing row gets when such a column is added. None if SQLite refuses to add it.
fn added_column_value(decltype: &str, default: &str) -> Result<Option<Value>> {
    let aside = in_memory()?;
    let db = Db::of(&aside);
    db.execute_batch("CREATE TABLE t (a); INSERT INTO t VALUES (0)")?;
    let added = format!("ALTER TABLE t ADD COLUMN b {decltype} DEFAULT {default}");
    if db.execute_batch(&added).is_err() {
        return Ok(None);
    }
    db.query_row("SELECT b FROM t", &[], |row| Ok(row.value(0)?.to_owned()))
}
