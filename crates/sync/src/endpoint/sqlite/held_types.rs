//! Chooses the types for `--create` where a declared name says little: SQLite takes any word, such as POINT.
//!
//! A standard name keeps its meaning, so that one stray text in an INTEGER column is held and does not make it text.

use rusqlite::{Connection, Row};
use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::collations::with_stand_ins;
use super::failure::failed;
use crate::endpoint::ddl::is_standard;
use crate::endpoint::{Column, Table, Type};

/// A bit for each storage class.
const INTEGER: i64 = 1;
const REAL: i64 = 2;
const TEXT: i64 = 4;
const BLOB: i64 = 8;

pub(super) fn with_held_types(connection: &Connection, table: Table) -> Result<Table> {
    with_held_lengths(connection, with_own_names_resolved(connection, table)?)
}

/// SQLite does not enforce the length in `VARCHAR(3)`. The length of a UUID tells whether the application uses bytes, digits
/// alone, or hyphens too.
fn with_held_lengths(connection: &Connection, mut table: Table) -> Result<Table> {
    let mut limited: Vec<&mut Column> = table.columns.iter_mut().collect();
    limited.retain(|column| {
        let has_limit = column.size.is_some() && matches!(column.kind, Type::Text { .. });
        !column.generated && (has_limit || column.kind == Type::Uuid)
    });
    let longest = |column: &&mut Column| format!("max(length({}))", quoted(&column.name));
    let lengths = aggregates(connection, &table.name, limited.iter().map(longest).collect())?;
    for (column, length) in limited.into_iter().zip(lengths) {
        column.size = match column.kind {
            Type::Uuid => u32::try_from(length).ok(),
            _ => column.size.filter(|size| length <= i64::from(*size)),
        };
    }
    Ok(table)
}

/// Reads the table once, unless the list is empty. NULL counts as 0.
fn aggregates(connection: &Connection, table: &str, list: Vec<String>) -> Result<Vec<i64>> {
    if list.is_empty() {
        return Ok(Vec::new());
    }
    let sql = format!("SELECT {} FROM {}", list.join(", "), quoted(table));
    let values = |row: &Row<'_>| {
        (0..list.len()).map(|i| row.get(i).map(Option::unwrap_or_default)).collect()
    };
    with_stand_ins(connection, table, || connection.query_row(&sql, [], values).map_err(failed))
}

fn with_own_names_resolved(connection: &Connection, mut table: Table) -> Result<Table> {
    let open: Vec<&mut Column> = table
        .columns
        .iter_mut()
        .filter(|column| !column.generated && !is_standard(&column.declared))
        .collect();
    let classes_of = |column: &&mut Column| {
        format!(
            "bit_or(CASE typeof({}) WHEN 'integer' THEN {INTEGER} WHEN 'real' THEN {REAL} \
             WHEN 'text' THEN {TEXT} WHEN 'blob' THEN {BLOB} END)",
            quoted(&column.name)
        )
    };
    let classes = aggregates(connection, &table.name, open.iter().map(classes_of).collect())?;
    for (column, classes) in open.into_iter().zip(classes) {
        if let Some(kind) = held_type(column, classes).filter(|kind| *kind != column.kind) {
            column.kind = kind;
            column.size = None;
            column.scale = None;
        }
    }
    Ok(table)
}

/// None if the rows give no reason to differ from the name.
fn held_type(column: &Column, classes: i64) -> Option<Type> {
    let is_untyped = column.declared.is_empty() || column.declared.eq_ignore_ascii_case("ANY");
    match classes {
        0 => None,
        _ if classes & BLOB != 0 => Some(Type::Bytes),
        _ if column.declared.eq_ignore_ascii_case("JSONB") => None,
        REAL if is_untyped => Some(Type::Real { single: false }),
        _ if classes & TEXT != 0 && is_untyped => None,
        _ if classes & TEXT != 0 => Some(Type::Text { padded: false }),
        _ if matches!(column.kind, Type::Real { .. } | Type::Decimal { .. }) => None,
        INTEGER => Some(Type::Integer),
        _ => Some(Type::Decimal { exact: true }),
    }
}
