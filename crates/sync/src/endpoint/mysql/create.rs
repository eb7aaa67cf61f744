//! Generates CREATE TABLE and ALTER TABLE for MySQL and MariaDB.
//!
//! A column gets the type that another MySQL or MariaDB declares, with a collation that both have, or one that keeps all
//! that it holds. Texts of other engines are compared by their bytes.
//!
//! Left out: what [`ddl`](crate::endpoint::ddl) cannot carry.

use syncline_base::error::Result;

use super::declared::{Declared, Dialect, is_long, list, quoted};
use super::indexes::{characters_per_column, index_clause};
use super::session::MysqlSession;
use crate::endpoint::canon::form::takes_bare_uuid;
use crate::endpoint::ddl::{
    AddedColumn, Carried, CarriedColumn, DefaultValue, check_names, own_type,
};
use crate::endpoint::order::making;
use crate::endpoint::{Column, Engine, ForeignKey, Table, Type};

/// The length of a text column in a key, if the source declares none.
const DEFAULT_KEY_CHARACTERS: u32 = 255;
/// The name of the lock that concurrent schema changes take. Such names are global, and have at most 64 characters.
const LOCK: &str = "concat('syncline create ', crc32(DATABASE()))";
/// A row is limited to 65,535 inline bytes, so wider tables store their texts off the row.
const MAX_INLINE_COLUMNS: usize = 40;

struct ColumnLayout {
    /// The characters that it may have as a part of a key; none: it is in no key.
    in_key: Option<u32>,
    /// Whether short texts lie in the row.
    in_row: bool,
    /// Whether another MySQL or MariaDB declares the column.
    is_own: bool,
    /// Whether it keeps its type and collation even if some servers lack them.
    is_verbatim: bool,
}

fn declared(column: &Column, layout: &ColumnLayout, dialect: Dialect) -> String {
    let own = if layout.is_own { own(column, layout.is_verbatim, dialect) } else { None };
    own.unwrap_or_else(|| written(column, layout, dialect))
}

fn definition(
    column: &Column,
    carried: &CarriedColumn,
    layout: &ColumnLayout,
    dialect: Dialect,
) -> String {
    let declared = carried.declared.clone().unwrap_or_else(|| declared(column, layout, dialect));
    let name = quoted(&column.name);
    if let Some(expression) = &carried.generated {
        return format!("{name} {declared} GENERATED ALWAYS AS ({expression}) STORED");
    }
    let not_null = if column.not_null { " NOT NULL" } else { " NULL" };
    let value = match &carried.default {
        _ if carried.is_numbered => " AUTO_INCREMENT".into(),
        Some(DefaultValue::Literal(sql)) if sql == "NULL" || !is_long(&declared) => {
            format!(" DEFAULT {sql}")
        }
        // Older servers compute no default.
        Some(DefaultValue::Literal(sql) | DefaultValue::Expression(sql)) if dialect.computes() => {
            format!(" DEFAULT ({sql})")
        }
        _ => String::new(),
    };
    let touched = match Declared::of(&declared).size {
        _ if !carried.is_touched => String::new(),
        Some(digits) => format!(" ON UPDATE CURRENT_TIMESTAMP({digits})"),
        None => " ON UPDATE CURRENT_TIMESTAMP".into(),
    };
    format!("{name} {declared}{not_null}{value}{touched}")
}

/// The type that another server declares.
fn own(column: &Column, is_verbatim: bool, dialect: Dialect) -> Option<String> {
    let parts = Declared::of(&column.declared);
    let head = column.declared.split(" COLLATE ").next()?;
    let is_known = is_verbatim
        || parts.is_integer()
        || parts.is_text()
        || parts.holds_bytes()
        || ["decimal", "float", "double", "bit", "date", "time", "datetime", "timestamp", "json"]
            .contains(&parts.word);
    let declared = own_type(head, Engine::Mysql).filter(|_| is_known)?;
    Some(match parts.collation {
        Some(collation) if parts.is_text() => {
            let collation = if is_verbatim && is_name(collation) {
                collation
            } else {
                dialect.collation_like(collation)
            };
            let charset = collation.split('_').next().unwrap_or_default();
            format!("{declared} CHARACTER SET {charset} COLLATE {collation}")
        }
        _ => declared,
    })
}

fn is_name(collation: &str) -> bool {
    collation.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn written(column: &Column, layout: &ColumnLayout, dialect: Dialect) -> String {
    let sized = |short: &str, long: &str| match (layout.in_key, column.size) {
        (Some(most), size) => {
            format!("{short}({})", size.unwrap_or(DEFAULT_KEY_CHARACTERS).clamp(1, most))
        }
        (None, Some(size @ 1..=255)) if layout.in_row => format!("{short}({size})"),
        _ => long.to_owned(),
    };
    let text = || {
        format!("{} CHARACTER SET utf8mb4 COLLATE {}", sized("VARCHAR", "LONGTEXT"), dialect.exact)
    };
    match column.kind {
        Type::Integer => "BIGINT".into(),
        Type::Decimal { .. } if is_unsigned_bigint(column) => "BIGINT UNSIGNED".into(),
        Type::Decimal { .. } | Type::Fixed { .. } | Type::Number { .. } => {
            match (column.size, column.scale.unwrap_or(0)) {
                (Some(size @ 1..=65), scale @ 0..=30) if scale <= size => {
                    format!("DECIMAL({size},{scale})")
                }
                _ => "DECIMAL(65,30)".into(),
            }
        }
        Type::Real { single: true } => "FLOAT".into(),
        Type::Real { single: false } => "DOUBLE".into(),
        Type::Text { .. } | Type::Stored => text(),
        Type::Bytes => sized("VARBINARY", "LONGBLOB"),
        Type::Boolean => "BOOLEAN".into(),
        // A TIMESTAMP ends in 2038.
        Type::Timestamp { digits } | Type::Timestamptz { digits } => format!("DATETIME({digits})"),
        Type::Date => "DATE".into(),
        Type::Time { digits } => format!("TIME({digits})"),
        Type::Uuid if dialect.has_uuid => "UUID".into(),
        Type::Uuid if takes_bare_uuid(column.size) => "CHAR(32)".into(),
        Type::Uuid => "BINARY(16)".into(),
        Type::Json | Type::Document { .. } => "JSON".into(),
    }
}

fn is_unsigned_bigint(column: &Column) -> bool {
    let declared = Declared::of(&column.declared);
    declared.word == "bigint" && declared.is_unsigned
}

fn reference(key: &ForeignKey, carried: &Carried<'_>) -> String {
    let (parent, columns) = (quoted(&key.parent), list(&key.parent_columns));
    let actions = carried.actions(key);
    format!(
        "{}FOREIGN KEY ({}) REFERENCES {parent} ({columns}){actions}",
        carried.reference_naming(key),
        list(&key.columns)
    )
}

/// The statements that make tables like these: parents first, and what closes a cycle in the end.
pub(super) fn create_statements(tables: &[Table], dialect: Dialect) -> Result<Vec<String>> {
    check_names(tables, Engine::Mysql)?;
    let making = making(tables);
    let mut statements: Vec<String> =
        making.tables.iter().map(|table| create_statement(table, dialect)).collect();
    for (name, key) in &making.later {
        let table = tables.iter().find(|table| table.name == *name);
        let reference = table.map(|table| reference(key, &Carried::of(table, Engine::Mysql)));
        statements.extend(reference.map(|r| format!("ALTER TABLE {} ADD {r}", quoted(name))));
    }
    Ok(statements)
}

/// One statement for each table, for [`run`]. The server commits each statement, so a table must be complete at once:
/// the run after an interruption creates only the tables that are missing.
pub(super) fn atomic_statements(tables: &[Table], dialect: Dialect) -> Result<Vec<String>> {
    check_names(tables, Engine::Mysql)?;
    let mut making = making(tables);
    for table in &mut making.tables {
        let later = making.later.iter().filter(|(name, _)| *name == table.name);
        table.foreign_keys.extend(later.map(|(_, key)| key.clone()));
    }
    Ok(making.tables.iter().map(|table| create_statement(table, dialect)).collect())
}

/// Runs DDL without foreign key checks, so that a table may refer to one that does not exist yet.
pub(super) fn run(session: &mut MysqlSession, statements: &[String]) -> Result<()> {
    // The lock only spares concurrent sites a race for each table, and some clusters do not offer GET_LOCK.
    let _ = session.run(&format!("DO GET_LOCK({LOCK}, 30)"));
    let done = session.unchecked(|session| statements.iter().try_for_each(|sql| session.run(sql)));
    let _ = session.run(&format!("DO RELEASE_LOCK({LOCK})"));
    done
}

/// The most characters that a column of this key may have. Longer columns share the space that short ones leave.
fn longest_in_key(table: &Table, key: &[String]) -> u32 {
    let share = characters_per_column(table, key);
    let (short, long): (Vec<u32>, Vec<u32>) = key
        .iter()
        .filter_map(|name| table.column(name))
        .filter(|column| matches!(column.kind, Type::Text { .. } | Type::Stored | Type::Bytes))
        .map(|column| column.size.unwrap_or(DEFAULT_KEY_CHARACTERS).max(1))
        .partition(|size| *size <= share);
    let unused: u32 = short.iter().map(|size| share - size).sum();
    share + unused / long.len().max(1) as u32
}

/// Foreign keys without named columns are left out: what they refer to is not known here.
fn create_statement(table: &Table, dialect: Dialect) -> String {
    let carried = Carried::of(table, Engine::Mysql);
    let (key, unique) = carried.keys();
    let foreign: Vec<&ForeignKey> = table
        .foreign_keys
        .iter()
        .filter(|key| !key.parent_columns.is_empty() && carried.has_all(&key.columns))
        .collect();
    let own_keys = || std::iter::once(key).chain(unique.iter().map(|key| &key[..]));
    let keys = || own_keys().chain(foreign.iter().map(|key| &key.columns[..]));
    let in_row = carried.columns().count() <= MAX_INLINE_COLUMNS;
    let layout = |column: &Column| {
        let of_keys = keys().filter(|key| key.contains(&column.name));
        let in_key = of_keys.map(|key| longest_in_key(table, key)).min();
        ColumnLayout {
            in_key,
            in_row,
            is_own: carried.is_same_engine,
            is_verbatim: carried.is_verbatim(),
        }
    };
    let columns = carried.columns();
    let mut parts: Vec<String> = columns
        .map(|(column, of_it)| definition(column, of_it, &layout(column), dialect))
        .collect();
    parts.extend(carried.constraints().0);
    let type_of = |column: &Column| declared(column, &layout(column), dialect);
    parts.extend(table.indexes().iter().map(|index| index_clause(table, index, type_of)));

    parts.extend(foreign.iter().map(|key| reference(key, &carried)));
    let collation = carried.table_collation().filter(|it| is_name(it)).unwrap_or(dialect.exact);
    let charset = collation.split('_').next().unwrap_or_default();
    let collation = format!("DEFAULT CHARACTER SET {charset} COLLATE {collation}");
    format!(
        "CREATE TABLE {} (\n  {}\n) ENGINE = InnoDB {collation}",
        quoted(&table.name),
        parts.join(",\n  ")
    )
}

pub(super) fn add_column_statement(table: &str, column: &Column, dialect: Dialect) -> String {
    let layout = ColumnLayout { in_key: None, in_row: true, is_own: false, is_verbatim: false };
    let definition = definition(column, &CarriedColumn::default(), &layout, dialect);
    format!("ALTER TABLE {} ADD COLUMN {definition}", quoted(table))
}

pub(super) fn add_columns_statement(additions: &Table, dialect: Dialect) -> Result<String> {
    check_names(std::slice::from_ref(additions), Engine::Mysql)?;
    let clause = |added: AddedColumn| {
        let layout = ColumnLayout {
            in_key: None,
            in_row: true,
            is_own: added.is_same_engine,
            is_verbatim: false,
        };
        format!("ADD COLUMN {}", definition(&added.column, &added.carried, &layout, dialect))
    };
    let clauses: Vec<String> =
        AddedColumn::all(additions, Engine::Mysql).into_iter().map(clause).collect();
    Ok(format!("ALTER TABLE {} {}", quoted(&additions.name), clauses.join(", ")))
}
