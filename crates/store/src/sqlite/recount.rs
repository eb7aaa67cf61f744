//! Reads stored rows, and recomputes digests from them as a check of the incremental ones.

use syncline_base::change::{
    DatabaseDigest, RowHasher, TableDigest, TableShape, Value, ValueRef, quoted,
};
use syncline_base::error::Result;
use syncline_base::progress::{self, RowCounter};

use super::raw::Db;
use super::schema::Schema;
use super::schema::keys::key_condition;

/// The statement that reads every row of a table, in the order of the table itself.
pub(crate) fn select_rows(shape: &TableShape) -> String {
    format!("{} NOT INDEXED", select(shape))
}

/// A SELECT of the rowid, if it is the key, and the stored columns.
pub(crate) fn select(shape: &TableShape) -> String {
    let mut columns = Vec::new();
    if shape.keyed_by_rowid() {
        columns.push(shape.rowid_name().expect("checked when the shape was read").to_owned());
    }
    columns.extend(shape.stored_columns().map(|(_, column)| quoted(&column.name)));
    format!("SELECT {} FROM main.{}", columns.join(", "), quoted(&shape.name))
}

/// Visits every row of a table: rowid, if it is the key, and the stored values.
pub(crate) fn each_row(
    db: Db,
    shape: &TableShape,
    mut each: impl FnMut(Option<i64>, &[ValueRef<'_>]) -> Result<()>,
) -> Result<()> {
    let skip = usize::from(shape.keyed_by_rowid());
    db.query(&select_rows(shape), &[], |row| {
        let mut values = Vec::with_capacity(row.columns() - skip);
        for i in skip..row.columns() {
            values.push(row.value(i)?);
        }
        each((skip == 1).then(|| row.i64(0)), &values)
    })
}

/// Visits the stored columns of one row, if there is any.
pub(crate) fn first_row(
    db: Db,
    shape: &TableShape,
    each: impl Fn(&[ValueRef<'_>]) -> Result<()>,
) -> Result<()> {
    let skip = usize::from(shape.keyed_by_rowid());
    db.query(&format!("{} LIMIT 1", select_rows(shape)), &[], |row| {
        let values = (skip..row.columns()).map(|i| row.value(i)).collect::<Result<Vec<_>>>()?;
        each(&values)
    })
}

pub(crate) fn table(db: Db, shape: &TableShape) -> Result<TableDigest> {
    let mut sum = TableDigest::empty(shape.fingerprint());
    let mut hasher = RowHasher::default();
    let by_rowid = shape.keyed_by_rowid();
    let mut counter = RowCounter::default();
    db.query(&select_rows(shape), &[], |row| {
        counter.count();
        hasher.start(by_rowid.then(|| row.i64(0)));
        for i in usize::from(by_rowid)..row.columns() {
            hasher.push(row.value(i)?);
        }
        sum.rows += 1;
        sum.digest += hasher.finish();
        Ok(())
    })?;
    Ok(sum)
}

/// Reports that a recount begins, which should find the rows of `expected`.
pub(crate) fn announce(expected: &DatabaseDigest) {
    progress::report("rows checked", 0, expected.tables().map(|(_, table)| table.rows).sum());
}

pub(crate) fn database(db: Db) -> Result<DatabaseDigest> {
    let schema = Schema::load(db)?;
    let sum = |shape: &TableShape| Ok((shape.name.clone(), table(db, shape)?));
    schema.shapes.values().map(sum).collect()
}

/// Reads the stored columns of the row with this key.
pub(crate) fn stored_row(db: Db, shape: &TableShape, key: &[Value]) -> Result<Option<Vec<Value>>> {
    let sql = format!("{} WHERE {}", select(shape), key_condition(shape, 1));
    let skip = usize::from(shape.keyed_by_rowid());
    let args: Vec<ValueRef<'_>> = key.iter().map(Value::as_ref).collect();
    db.query_row(&sql, &args, |row| {
        (skip..row.columns()).map(|i| Ok(row.value(i)?.to_owned())).collect()
    })
}
