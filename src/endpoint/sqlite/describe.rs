//! Describes the tables of a SQLite file.

use rusqlite::{Connection, OptionalExtension};

use super::failure::failed;
use crate::change::layout::is_system_table;
use crate::change::quoted;
use crate::endpoint::table::numbers;
use crate::endpoint::{Column, ForeignKey, OnDelete, Skipped, SkippedKind, Table, Type};
use crate::error::Result;

/// All tables but SQLite's own, virtual ones with what lies under them, and ours.
pub(super) fn tables(connection: &Connection) -> Result<Vec<Table>> {
    let names = texts(
        connection,
        "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'table' \
         AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND name NOT LIKE '\\_syncline\\_%' ESCAPE '\\' \
         ORDER BY name",
        &[],
    )?;
    names.iter().filter(|name| !is_system_table(name)).map(|name| table(connection, name)).collect()
}

/// Views and virtual tables.
pub(super) fn skipped(connection: &Connection) -> Result<Vec<Skipped>> {
    let of = |kind, name: &str| {
        let sql = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = ? \
                   AND name NOT LIKE '\\_syncline\\_%' ESCAPE '\\' ORDER BY name";
        let names = texts(connection, sql, &[name])?;
        Ok(names.into_iter().map(move |name| Skipped { name, kind }))
    };
    let views = of(SkippedKind::View, "view")?;
    Ok(views.chain(of(SkippedKind::VirtualTable, "virtual")?).collect())
}

/// All rows of a query, as tuples.
pub(super) fn rows<T>(connection: &Connection, sql: &str, arguments: &[&str]) -> Result<Vec<T>>
where
    T: for<'r> TryFrom<&'r rusqlite::Row<'r>, Error = rusqlite::Error>,
{
    let mut select = connection.prepare_cached(sql).map_err(failed)?;
    let rows = select.query_map(rusqlite::params_from_iter(arguments), |row| T::try_from(row));
    rows.and_then(Iterator::collect).map_err(failed)
}

pub(super) fn texts(connection: &Connection, sql: &str, arguments: &[&str]) -> Result<Vec<String>> {
    Ok(rows::<(String,)>(connection, sql, arguments)?.into_iter().map(|row| row.0).collect())
}

fn table(connection: &Connection, name: &str) -> Result<Table> {
    let (mut columns, mut primary) = columns(connection, name)?;
    if may_hold_null(connection, name, &columns, &primary)? {
        primary.clear();
    }
    for column in &mut columns {
        column.not_null |= primary.contains(&column.name);
    }
    let unique = unique_keys(connection, name)?;
    let not_null = |key: &&Vec<String>| {
        key.iter().all(|name| columns.iter().any(|c| c.name == *name && c.not_null))
    };
    let key = match primary.is_empty() {
        false => primary,
        true => unique.iter().filter(not_null).min_by_key(|k| k.len()).cloned().unwrap_or_default(),
    };
    let unique = unique.into_iter().filter(|other| *other != key).collect();
    Ok(Table {
        name: name.to_owned(),
        columns,
        key,
        unique,
        foreign_keys: foreign_keys(connection, name)?,
        triggers: texts(
            connection,
            "SELECT name FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ?",
            &[name],
        )?,
        rows: about_rows(connection, name),
        bytes: None,
        made_by: made_by(connection, name)?,
        details: None,
    })
}

/// Whether a primary key tells no rows apart: SQLite lets it be NULL as often as one likes, unless it is the rowid or
/// says otherwise. Where none is, as nearly everywhere, it is a key anyway.
fn may_hold_null(
    connection: &Connection,
    table: &str,
    columns: &[Column],
    primary: &[String],
) -> Result<bool> {
    let may = |name: &&String| columns.iter().any(|c| c.name == **name && !c.not_null);
    let is_null = |name: &String| format!("{} IS NULL", quoted(name));
    let nulls: Vec<String> = primary.iter().filter(may).map(is_null).collect();
    let index = "SELECT name FROM pragma_index_list(?) WHERE origin = 'pk'";
    if nulls.is_empty() || texts(connection, index, &[table])?.is_empty() {
        return Ok(false);
    }
    let sql = format!("SELECT 1 FROM {} WHERE {} LIMIT 1", quoted(table), nulls.join(" OR "));
    let found = connection.query_row(&sql, [], |_| Ok(())).optional().map_err(failed)?;
    Ok(found.is_some())
}

/// The statements that made a table and its unique indexes.
fn made_by(connection: &Connection, table: &str) -> Result<Vec<String>> {
    let sql = "SELECT sql FROM sqlite_schema WHERE tbl_name = ? AND (type = 'table' OR type = 'index' \
               AND name IN (SELECT name FROM pragma_index_list(tbl_name) WHERE \"unique\")) \
               AND sql IS NOT NULL ORDER BY type = 'index', name";
    texts(connection, sql, &[table])
}

/// The columns, and the primary key in its own order.
fn columns(connection: &Connection, table: &str) -> Result<(Vec<Column>, Vec<String>)> {
    let sql = "SELECT name, type, \"notnull\", pk, hidden FROM pragma_table_xinfo(?)";
    let described: Vec<(String, String, bool, i64, i64)> = rows(connection, sql, &[table])?;
    let collations = key_collations(connection, table)?;
    let (mut columns, mut primary) = (Vec::new(), Vec::new());
    for (name, declared, not_null, place, hidden) in described {
        if place > 0 {
            primary.push((place, name.clone()));
        }
        let (size, scale) = numbers(&declared);
        let folds = collations.iter().any(|(column, by)| *column == name && by != "BINARY");
        columns.push(Column {
            kind: Type::meant_by(&declared),
            not_null,
            generated: hidden >= 2,
            folds_case: folds,
            size,
            scale,
            name,
            declared,
        });
    }
    primary.sort();
    Ok((columns, primary.into_iter().map(|(_, name)| name).collect()))
}

/// The collations of the columns of all unique indexes.
fn key_collations(connection: &Connection, table: &str) -> Result<Vec<(String, String)>> {
    let sql = "SELECT x.name, upper(x.coll) FROM pragma_index_list(?) i, pragma_index_xinfo(i.name) x \
               WHERE i.\"unique\" AND x.key AND x.name IS NOT NULL";
    rows(connection, sql, &[table])
}

fn unique_keys(connection: &Connection, table: &str) -> Result<Vec<Vec<String>>> {
    let indexes = texts(
        connection,
        "SELECT name FROM pragma_index_list(?) WHERE \"unique\" AND NOT partial ORDER BY seq",
        &[table],
    )?;
    let mut keys = Vec::new();
    for index in indexes {
        let sql = "SELECT coalesce(name, '') FROM pragma_index_info(?) ORDER BY seqno";
        let key = texts(connection, sql, &[&index])?;
        // An expression has no name.
        if !key.iter().any(String::is_empty) {
            keys.push(key);
        }
    }
    Ok(keys)
}

fn foreign_keys(connection: &Connection, table: &str) -> Result<Vec<ForeignKey>> {
    let sql = "SELECT id, \"table\", \"from\", coalesce(\"to\", '') \
               FROM pragma_foreign_key_list(?) ORDER BY id, seq";
    let columns: Vec<(i64, String, String, String)> = rows(connection, sql, &[table])?;
    let keys = columns.chunk_by(|a, b| a.0 == b.0).map(|key| ForeignKey {
        columns: key.iter().map(|(_, _, from, _)| from.clone()).collect(),
        parent: key[0].1.clone(),
        parent_columns: key.iter().map(|(.., to)| to.clone()).filter(|to| !to.is_empty()).collect(),
        // On this connection nothing is enforced, hence nothing cascades.
        on_delete: OnDelete::Refuse,
    });
    Ok(keys.collect())
}

/// Above this estimate `sync` stops checking row counts, so gaps between rowids must not push a table past it.
const MAX_COUNTED: i64 = 1_000_000;

/// An upper bound from the span of the rowids. A wide span is checked by a bounded count.
fn about_rows(connection: &Connection, table: &str) -> Option<u64> {
    let table = quoted(table);
    let number = |sql: String| connection.query_row(&sql, [], |row| row.get::<_, i64>(0)).ok();
    let highest = number(format!("SELECT coalesce(max(rowid), 0) FROM {table}"))?;
    let lowest = number(format!("SELECT coalesce(min(rowid), 1) FROM {table}"))?;
    let span = highest.saturating_sub(lowest).saturating_add(1);
    let is_large =
        || number(format!("SELECT 1 FROM {table} LIMIT 1 OFFSET {MAX_COUNTED}")).is_some();
    let rows = match span <= MAX_COUNTED || is_large() {
        true => span,
        false => number(format!("SELECT count(*) FROM {table}"))?,
    };
    u64::try_from(rows).ok()
}
