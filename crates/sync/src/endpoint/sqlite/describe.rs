//! Describes the tables of a SQLite file.

use std::collections::HashMap;

use rusqlite::{Connection, OptionalExtension};
use syncline_base::change::layout::{MIRROR_SCHEMA_TABLE, is_system_table};
use syncline_base::change::quoted;
use syncline_base::error::Result;
use syncline_base::sqlite_format::sql::{ModuleCall, ModuleKind, stored_columns};

use super::catalogue;
use super::failure::failed;
use super::schema_text::LossySql;
use crate::endpoint::table::numbers;
use crate::endpoint::{
    Column, ForeignKey, OnDelete, Skipped, SkippedKind, Table, Type, VirtualTable,
};

/// All tables but SQLite's own, ours, virtual ones, and the shadow tables of known modules.
pub(super) fn tables(connection: &Connection) -> Result<Vec<Table>> {
    let mut names = stored_tables(connection)?;
    for (owner, statement) in virtual_statements(connection)? {
        if let Some(call) =
            ModuleCall::of(&statement.sql).filter(|it| it.kind() != ModuleKind::Unknown)
        {
            names.retain(|name| !call.has_shadow(&owner, name));
        }
    }
    let triggers = triggers(connection)?;
    names.iter().map(|name| table(connection, name, &triggers)).collect()
}

pub(super) fn virtual_tables(connection: &Connection) -> Result<Vec<VirtualTable>> {
    let stored = stored_tables(connection)?;
    let triggers = triggers(connection)?;
    let mut described = Vec::new();
    for (name, statement) in virtual_statements(connection)? {
        let Some(call) = ModuleCall::of(&statement.sql) else { continue };
        let shadows = stored.iter().filter(|table| call.has_shadow(&name, table));
        let shadows =
            shadows.map(|name| table(connection, name, &triggers)).collect::<Result<_>>()?;
        described.push(VirtualTable { name, definition: call.words(), shadows });
    }
    Ok(described)
}

/// The names of the application's tables that have pages, and can be named in SQL.
fn stored_tables(connection: &Connection) -> Result<Vec<String>> {
    Ok(stored_tables_by_encoding(connection)?.0)
}

/// Also returns the tables whose name, or a column's name, is not UTF-8.
fn stored_tables_by_encoding(connection: &Connection) -> Result<(Vec<String>, Vec<String>)> {
    let sql = "SELECT t.name, t.name || coalesce((SELECT group_concat(name) FROM pragma_table_xinfo(t.name)), '') \
               FROM pragma_table_list t WHERE schema = 'main' AND t.type IN ('table', 'shadow') \
               AND t.name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND t.name NOT LIKE '\\_syncline\\_%' ESCAPE '\\' \
               ORDER BY t.name";
    let (mut valid, mut invalid) = (Vec::new(), Vec::new());
    for (name, all_names) in rows::<(LossySql, LossySql)>(connection, sql, &[])? {
        if !is_system_table(&name.sql) {
            if all_names.is_exact { &mut valid } else { &mut invalid }.push(name.sql);
        }
    }
    Ok((valid, invalid))
}

/// Each virtual table's name and CREATE statement.
pub(super) fn virtual_statements(connection: &Connection) -> Result<Vec<(String, LossySql)>> {
    let sql =
        "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND coalesce(rootpage, 0) = 0";
    rows(connection, sql, &[])
}

/// Views, virtual tables, and tables with a name that is not UTF-8.
pub(super) fn skipped(connection: &Connection) -> Result<Vec<Skipped>> {
    let of = |kind, name: &str| {
        let sql = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = ? \
                   AND name NOT LIKE '\\_syncline\\_%' ESCAPE '\\' ORDER BY name";
        let names = texts(connection, sql, &[name])?;
        Ok(names.into_iter().map(move |name| Skipped { name, kind }))
    };
    let views = of(SkippedKind::View, "view")?;
    let (_, unreadable) = stored_tables_by_encoding(connection)?;
    let unreadable =
        unreadable.into_iter().map(|name| Skipped { name, kind: SkippedKind::UnreadableTable });
    Ok(views.chain(of(SkippedKind::VirtualTable, "virtual")?).chain(unreadable).collect())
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

/// The names of the triggers, by the name of their table.
type Triggers = HashMap<String, Vec<String>>;

fn triggers(connection: &Connection) -> Result<Triggers> {
    let sql = "SELECT tbl_name, name FROM sqlite_schema WHERE type = 'trigger'";
    let mut triggers = Triggers::new();
    for (table, name) in rows::<(LossySql, LossySql)>(connection, sql, &[])? {
        triggers.entry(table.sql).or_default().push(name.sql);
    }
    Ok(triggers)
}

fn table(connection: &Connection, name: &str, triggers: &Triggers) -> Result<Table> {
    let (mut columns, mut primary) = columns(connection, name)?;
    let mut made_by = made_by(connection, name)?;
    if let Some(original) = mirrored_original(connection, name)? {
        let stored = stored_columns(&original);
        for column in &mut columns {
            column.generated |= stored.iter().any(|it| it.name == column.name);
        }
        if let Some(statement) = made_by.first_mut() {
            statement.clone_from(&original);
        }
    }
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
        triggers: triggers.get(name).cloned().unwrap_or_default(),
        rows: about_rows(connection, name),
        bytes: None,
        made_by,
        details: None,
    })
}

/// The source's CREATE TABLE, if this is a mirror's copy that keeps the table's STORED columns as plain ones.
pub fn mirrored_original(connection: &Connection, table: &str) -> Result<Option<String>> {
    if !connection.table_exists(None, MIRROR_SCHEMA_TABLE).map_err(failed)? {
        return Ok(None);
    }
    let sql =
        format!("SELECT sql FROM {MIRROR_SCHEMA_TABLE} WHERE type = 'generated' AND name = ?");
    Ok(rows::<(LossySql,)>(connection, &sql, &[table])?.pop().map(|(original,)| original.sql))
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

/// The statements that made a table and its unique indexes; none if one of them cannot be read exactly.
fn made_by(connection: &Connection, table: &str) -> Result<Vec<String>> {
    let sql =
        "SELECT name FROM pragma_index_list(?) WHERE \"unique\" AND origin = 'c' ORDER BY name";
    let mut statements = Vec::from_iter(catalogue::statement(connection, table)?);
    for index in texts(connection, sql, &[table])? {
        statements.extend(catalogue::statement(connection, &index)?);
    }
    let exact = statements.into_iter().map(|it| it.keeps_meaning.then_some(it.sql));
    Ok(exact.collect::<Option<_>>().unwrap_or_default())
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
            old_form: None,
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
