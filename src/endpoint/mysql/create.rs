//! Generates CREATE TABLE and ALTER TABLE for MySQL and MariaDB.
//!
//! A column gets the type that another MySQL or MariaDB declares, with a collation that both have, or one that keeps all
//! that it holds. Texts of other engines are compared by their bytes.
//!
//! Left out: indexes that are not unique, and what [`ddl`](crate::endpoint::ddl) cannot carry.

use super::declared::{Declared, Dialect, list, quoted};
use crate::endpoint::ddl::{Carried, CarriedColumn, DefaultValue, check_names, own_type};
use crate::endpoint::order::making;
use crate::endpoint::{Column, Engine, ForeignKey, Table, Type};
use crate::error::Result;

/// The longest index entry has 3072 bytes, and a character up to four.
const KEY_CHARACTERS: u32 = 3072 / 4;
/// A row is limited to 65,535 inline bytes, so wider tables store their texts off the row.
const MAX_INLINE_COLUMNS: usize = 40;

struct ColumnLayout {
    /// The characters that it may have as a part of a key; none: it is in no key.
    in_key: Option<u32>,
    /// Whether short texts lie in the row.
    in_row: bool,
    /// Whether another MySQL or MariaDB declares the column.
    is_own: bool,
}

fn definition(
    column: &Column,
    carried: &CarriedColumn,
    layout: &ColumnLayout,
    dialect: Dialect,
) -> String {
    let own = if layout.is_own { own(column, dialect) } else { None };
    let declared = own.unwrap_or_else(|| written(column, layout, dialect));
    let name = quoted(&column.name);
    if let Some(expression) = &carried.generated {
        return format!("{name} {declared} GENERATED ALWAYS AS ({expression}) STORED");
    }
    let not_null = if column.not_null { " NOT NULL" } else { " NULL" };
    let value = match &carried.default {
        _ if carried.is_numbered => " AUTO_INCREMENT".into(),
        Some(DefaultValue::Literal(sql)) if !is_long(&declared) => format!(" DEFAULT {sql}"),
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

/// Whether values of this type lie outside of their row, and have no plain default.
fn is_long(declared: &str) -> bool {
    let word = declared.split([' ', '(']).next().unwrap_or_default().to_ascii_lowercase();
    word.ends_with("text") || word.ends_with("blob") || word == "json"
}

/// The type that another server declares.
fn own(column: &Column, dialect: Dialect) -> Option<String> {
    let parts = Declared::of(&column.declared);
    let head = column.declared.split(" COLLATE ").next()?;
    let is_known = parts.is_integer()
        || parts.is_text()
        || parts.holds_bytes()
        || ["decimal", "float", "double", "bit", "date", "time", "datetime", "timestamp", "json"]
            .contains(&parts.word);
    let declared = own_type(head, Engine::Mysql).filter(|_| is_known)?;
    Some(match parts.collation {
        Some(collation) if parts.is_text() => {
            let collation = dialect.collation_like(collation);
            let charset = collation.split('_').next().unwrap_or_default();
            format!("{declared} CHARACTER SET {charset} COLLATE {collation}")
        }
        _ => declared,
    })
}

fn written(column: &Column, layout: &ColumnLayout, dialect: Dialect) -> String {
    let sized = |short: &str, long: &str| match (layout.in_key, column.size) {
        (Some(most), size) => format!("{short}({})", size.unwrap_or(most).clamp(1, most)),
        (None, Some(size @ 1..=255)) if layout.in_row => format!("{short}({size})"),
        _ => long.to_owned(),
    };
    let text = || {
        format!("{} CHARACTER SET utf8mb4 COLLATE {}", sized("VARCHAR", "LONGTEXT"), dialect.exact)
    };
    match column.kind {
        Type::Integer => "BIGINT".into(),
        Type::Decimal { .. } if is_unsigned_bigint(column) => "BIGINT UNSIGNED".into(),
        Type::Decimal { .. } | Type::Fixed { .. } => match (column.size, column.scale.unwrap_or(0))
        {
            (Some(size @ 1..=65), scale @ 0..=30) if scale <= size => {
                format!("DECIMAL({size},{scale})")
            }
            _ => "DECIMAL(65,30)".into(),
        },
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
        Type::Uuid => "BINARY(16)".into(),
        Type::Json => "JSON".into(),
    }
}

fn is_unsigned_bigint(column: &Column) -> bool {
    let declared = Declared::of(&column.declared);
    declared.word == "bigint" && declared.is_unsigned
}

fn reference(key: &ForeignKey, carried: &Carried<'_>) -> String {
    let (parent, columns) = (quoted(&key.parent), list(&key.parent_columns));
    let actions = carried.actions(key);
    format!("FOREIGN KEY ({}) REFERENCES {parent} ({columns}){actions}", list(&key.columns))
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
        let in_key = of_keys.map(|key| (KEY_CHARACTERS / key.len() as u32).min(255)).min();
        ColumnLayout { in_key, in_row, is_own: carried.is_same_engine }
    };
    let columns = carried.columns();
    let mut parts: Vec<String> = columns
        .map(|(column, of_it)| definition(column, of_it, &layout(column), dialect))
        .collect();
    if !key.is_empty() {
        parts.push(format!("PRIMARY KEY ({})", list(key)));
    }
    parts.extend(unique.iter().map(|key| format!("UNIQUE ({})", list(*key))));
    parts.extend(carried.checks.iter().map(|check| format!("CHECK ({check})")));
    parts.extend(foreign.iter().map(|key| reference(key, &carried)));
    let collation = format!("DEFAULT CHARACTER SET utf8mb4 COLLATE {}", dialect.exact);
    format!(
        "CREATE TABLE {} (\n  {}\n) ENGINE = InnoDB {collation}",
        quoted(&table.name),
        parts.join(",\n  ")
    )
}

pub(super) fn add_column_statement(table: &str, column: &Column, dialect: Dialect) -> String {
    let layout = ColumnLayout { in_key: None, in_row: true, is_own: false };
    let definition = definition(column, &CarriedColumn::default(), &layout, dialect);
    format!("ALTER TABLE {} ADD COLUMN {definition}", quoted(table))
}
