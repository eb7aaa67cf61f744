//! Primary and unique keys.
//!
//! Left out, and refused: altering a key so that it no longer identifies rows (copies have different rowids), and a
//! WITHOUT ROWID key that repeats a column (the hook then omits columns).

use syncline_base::change::{
    Column, KeyKind, Object, ObjectKind, SchemaStep, TableShape, Value, ValueRef, quoted,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::Schema;
use crate::sqlite::raw::Db;

pub(super) fn key_kind(
    db: Db,
    table: &str,
    columns: &[Column],
    without_rowid: bool,
) -> Result<KeyKind> {
    let mut key: Vec<usize> = (0..columns.len()).filter(|i| columns[*i].pk > 0).collect();
    key.sort_by_key(|i| columns[*i].pk);
    if key.is_empty() {
        return Ok(KeyKind::Rowid);
    }
    if !without_rowid && key.len() == 1 && columns[key[0]].decltype.eq_ignore_ascii_case("INTEGER")
    {
        // `INTEGER PRIMARY KEY DESC` is no alias: such a key has an index of its own.
        let sql = "SELECT count(*) FROM pragma_index_list(?1, 'main') WHERE origin = 'pk'";
        if db.query_i64(sql, &[ValueRef::Text(table)])? == Some(0) {
            return Ok(KeyKind::Alias(key[0]));
        }
    }
    if without_rowid || key.iter().all(|i| columns[*i].notnull) {
        return Ok(KeyKind::Columns(key));
    }
    Ok(KeyKind::Rowid)
}

/// Refuses steps after which copies could not follow the rows of a table.
pub(crate) fn check(db: Db, steps: &[SchemaStep], before: &Schema, after: &Schema) -> Result<()> {
    let is_table = |object: &&Object| object.kind == ObjectKind::Table;
    for step in steps {
        match step {
            SchemaStep::Create(object) if is_table(&object) => {
                let shape = after.shapes.get(&object.name);
                shape
                    .filter(|s| s.without_rowid)
                    .map_or(Ok(()), |s| check_repeated(db, &s.name))?;
            }
            SchemaStep::Alter { objects, .. } => {
                for (was, is) in objects.iter().filter(|(was, _)| is_table(&was)) {
                    let shapes = (before.shapes.get(&was.name), after.shapes.get(&is.name));
                    check_kept(shapes, &is.name)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn check_kept((old, new): (Option<&TableShape>, Option<&TableShape>), table: &str) -> Result<()> {
    let by_rowid = |shape: Option<&TableShape>| shape.is_some_and(TableShape::keyed_by_rowid);
    if by_rowid(old) || !by_rowid(new) {
        return Ok(());
    }
    let message = format!(
        "the key of table {table:?} may be NULL after this, and would no longer tell its rows apart"
    );
    Err(Error::invalid(codes::KEY_REFUSED, message)
        .hint("make a new table with the key that you want, copy the rows, drop this one, and rename the new one"))
}

pub(crate) fn check_repeated(db: Db, table: &str) -> Result<()> {
    let sql = "SELECT 1 FROM pragma_index_list(?1, 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c \
               WHERE i.origin = 'pk' AND c.key AND c.cid >= 0 GROUP BY c.cid HAVING count(*) > 1";
    if db.query_i64(sql, &[ValueRef::Text(table)])?.is_none() {
        return Ok(());
    }
    let message = format!("the PRIMARY KEY of table {table:?} names a column more than once");
    Err(Error::invalid(codes::KEY_REFUSED, message)
        .hint("name each column once, and add a UNIQUE index for another collation"))
}

/// A table's secondary unique keys, as column indexes. Omits partial keys and those on expressions or generated
/// columns.
pub(crate) fn unique_keys(db: Db, shape: &TableShape) -> Result<Vec<Vec<usize>>> {
    let mut indexes = Vec::new();
    let sql = "SELECT name, origin FROM pragma_index_list(?1, 'main') \
               WHERE \"unique\" AND NOT partial ORDER BY seq DESC";
    db.query(sql, &[ValueRef::Text(&shape.name)], |row| {
        if row.text(1)? != "pk" || shape.keyed_by_rowid() {
            indexes.push(row.text(0)?.to_owned());
        }
        Ok(())
    })?;
    let mut keys = Vec::new();
    for index in indexes {
        let sql = "SELECT cid FROM pragma_index_info(?1, 'main') ORDER BY seqno";
        let key = db.query_all(sql, &[ValueRef::Text(&index)], |row| {
            Ok(usize::try_from(row.i64(0)).ok())
        })?;
        let is_stored = |place: &usize| shape.columns[*place].is_stored();
        let key: Option<Vec<usize>> = key.into_iter().map(|c| c.filter(is_stored)).collect();
        keys.extend(key);
    }
    keys.sort();
    keys.dedup();
    Ok(keys)
}

/// The names by which SQL addresses a row: the key's columns, or the rowid.
pub(crate) fn key_names(shape: &TableShape) -> Vec<String> {
    match shape.keyed_by_rowid() {
        true => vec![shape.rowid_name().expect("checked when the shape was read").to_owned()],
        false => key_columns(shape).iter().map(|i| quoted(&shape.columns[*i].name)).collect(),
    }
}

fn key_columns(shape: &TableShape) -> &[usize] {
    match &shape.key {
        KeyKind::Alias(column) => std::slice::from_ref(column),
        KeyKind::Columns(columns) => columns,
        KeyKind::Rowid => &[],
    }
}

/// The indexes of the key among a row's stored values. A rowid that is the key precedes them, at 0.
pub(crate) fn key_indexes(shape: &TableShape) -> Vec<usize> {
    if shape.keyed_by_rowid() {
        return vec![0];
    }
    let index = |column: &usize| shape.stored_columns().position(|(i, _)| i == *column);
    key_columns(shape).iter().map(|column| index(column).expect("keys are stored")).collect()
}

pub(crate) fn key_of(shape: &TableShape, rowid: Option<i64>, row: &[ValueRef<'_>]) -> Vec<Value> {
    match rowid {
        Some(rowid) => vec![Value::Integer(rowid)],
        None => key_indexes(shape).into_iter().map(|i| row[i].to_owned()).collect(),
    }
}

/// The condition that a row has exactly the key bound to the parameters from `first` on.
///
/// A key's collation can differ from its column's. Each column is compared in both ways, so that either index is used.
pub(crate) fn key_condition(shape: &TableShape, first: usize) -> String {
    let equals = |(name, n)| format!("{name} = ?{n} AND {name} = ?{n} COLLATE BINARY");
    all_of(&key_names(shape).into_iter().zip(first..).map(equals).collect::<Vec<_>>())
}

/// Joins conditions with AND. They are grouped, because SQLite limits the depth of an expression to 1,000.
pub(crate) fn all_of(conditions: &[String]) -> String {
    const GROUP: usize = 100;
    let groups = conditions.chunks(GROUP).map(|group| format!("({})", group.join(" AND ")));
    groups.collect::<Vec<_>>().join(" AND ")
}
