//! Generates CREATE TABLE and ALTER TABLE for MySQL and MariaDB.
//!
//! A column gets the type that another MySQL or MariaDB declares, with a collation that both have, or one that keeps all
//! that it holds. Texts of other engines are compared by their bytes.
//!
//! Left out: what [`ddl`](crate::endpoint::ddl) cannot carry.

use syncline_base::error::Result;

use super::declared::{Declared, Dialect, is_long, quoted};
use super::indexes::{characters_per_column, index_clause};
use super::row_size::{SizedType, fit};
use super::session::MysqlSession;
use crate::endpoint::canon::form::takes_bare_uuid;
use crate::endpoint::ddl::{
    AddedColumn, Carried, CarriedColumn, DefaultValue, LENGTHS, OWN_DDL, check_names, own_type,
    refused_table,
};
use crate::endpoint::order::making;
use crate::endpoint::{Column, Engine, ForeignKey, Table, Type};

/// The length of a text column in a key, if the source declares none.
const DEFAULT_KEY_CHARACTERS: u32 = 255;
/// The name of the lock that concurrent schema changes take. Such names are global, and have at most 64 characters.
const LOCK: &str = "concat('syncline create ', crc32(DATABASE()))";

/// `in_key` are the characters that the column may have as a part of a key. `own` is its table, if that is of another
/// MySQL or MariaDB.
fn type_of(
    column: &Column,
    carried: &CarriedColumn,
    in_key: Option<u32>,
    own: Option<&Table>,
    dialect: Dialect,
) -> SizedType {
    let declared = carried.declared.clone().or_else(|| own_declaration(column, own?, dialect));
    let declared = declared.unwrap_or_else(|| written(column, in_key, dialect));
    SizedType { declared, is_in_key: in_key.is_some() }
}

fn definition(
    column: &Column,
    carried: &CarriedColumn,
    declared: &str,
    dialect: Dialect,
) -> String {
    let name = quoted(&column.name);
    let invisible = if carried.is_invisible { " INVISIBLE" } else { "" };
    if let Some(generation) = carried.generation() {
        return format!("{name} {declared}{generation}{invisible}");
    }
    let not_null = if column.not_null { " NOT NULL" } else { " NULL" };
    let value = match &carried.default {
        _ if carried.is_numbered => " AUTO_INCREMENT".into(),
        Some(DefaultValue::Literal(sql)) if sql == "NULL" || !is_long(declared) => {
            format!(" DEFAULT {sql}")
        }
        // Older servers compute no default.
        Some(DefaultValue::Literal(sql) | DefaultValue::Expression(sql)) if dialect.computes() => {
            format!(" DEFAULT ({sql})")
        }
        _ => String::new(),
    };
    let touched = match Declared::of(declared).size {
        _ if !carried.is_touched => String::new(),
        Some(digits) => format!(" ON UPDATE CURRENT_TIMESTAMP({digits})"),
        None => " ON UPDATE CURRENT_TIMESTAMP".into(),
    };
    format!("{name} {declared}{not_null}{value}{touched}{invisible}")
}

/// The type that another server declares.
fn own_declaration(column: &Column, table: &Table, dialect: Dialect) -> Option<String> {
    let parts = Declared::of(&column.declared);
    let head = column.declared.split(" COLLATE ").next()?;
    let is_known = table.keeps(parts.word) && parts.word != "uuid"
        || parts.is_integer()
        || parts.is_text()
        || parts.holds_bytes()
        || ["decimal", "float", "double", "bit", "date", "time", "datetime", "timestamp", "json"]
            .contains(&parts.word);
    let declared = own_type(head, Engine::Mysql).filter(|_| is_known)?;
    Some(match parts.collation {
        Some(collation) if parts.is_text() => {
            let collation = collation_for(collation, table, dialect);
            let charset = collation.split('_').next().unwrap_or_default();
            format!("{declared} CHARACTER SET {charset} COLLATE {collation}")
        }
        _ => declared,
    })
}

fn collation_for<'c>(own: &'c str, table: &Table, dialect: Dialect) -> &'c str {
    let is_name = own.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    match is_name {
        true if table.keeps(own) => own,
        true => dialect.collation_like(own),
        false => dialect.exact,
    }
}

fn written(column: &Column, in_key: Option<u32>, dialect: Dialect) -> String {
    let sized = |short: &str, long: &str| match (in_key, column.size) {
        (Some(most), size) => {
            format!("{short}({})", size.unwrap_or(DEFAULT_KEY_CHARACTERS).clamp(1, most))
        }
        (None, Some(size @ 1..=255)) => format!("{short}({size})"),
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
        Type::Uuid if column.size == Some(16) => "BINARY(16)".into(),
        Type::Uuid if dialect.has_uuid => "UUID".into(),
        Type::Uuid if takes_bare_uuid(column.size) => "CHAR(32)".into(),
        Type::Uuid => "CHAR(36) CHARACTER SET ascii COLLATE ascii_general_ci".into(),
        Type::Json | Type::Document { .. } => "JSON".into(),
    }
}

fn is_unsigned_bigint(column: &Column) -> bool {
    let declared = Declared::of(&column.declared);
    declared.word == "bigint" && declared.is_unsigned
}

/// The statements that make tables like these: parents first, and what closes a cycle in the end.
pub(super) fn create_statements(tables: &[Table], dialect: Dialect) -> Result<Vec<String>> {
    check_names(tables, Engine::Mysql)?;
    let making = making(tables);
    let mut statements: Vec<String> =
        making.tables.iter().map(|table| create_statement(table, dialect)).collect();
    for (name, key) in &making.later {
        let table = tables.iter().find(|table| table.name == *name);
        let reference = table.map(|table| Carried::of(table, Engine::Mysql).reference(key));
        statements.extend(reference.map(|r| format!("ALTER TABLE {} ADD {r}", quoted(name))));
    }
    Ok(statements)
}

/// Runs one statement for each table. The server commits each statement, so a table must be complete at once: the run
/// after an interruption creates only the tables that are missing.
pub(super) fn make(session: &mut MysqlSession, tables: &[Table], dialect: Dialect) -> Result<()> {
    check_names(tables, Engine::Mysql)?;
    let mut making = making(tables);
    for table in &mut making.tables {
        let later = making.later.iter().filter(|(name, _)| *name == table.name);
        table.foreign_keys.extend(later.map(|(_, key)| key.clone()));
    }
    alone(session, |session| {
        making.tables.iter().try_for_each(|table| {
            let made = session.run(&create_statement(table, dialect));
            made.map_err(|error| refused_table(&table.name, error))
        })
    })
}

pub(super) fn run(session: &mut MysqlSession, statements: &[String]) -> Result<()> {
    alone(session, |session| {
        statements.iter().try_for_each(|sql| session.run(&format!("{OWN_DDL}{sql}")))
    })
}

/// Runs DDL without foreign key checks, so that a table may refer to one that does not exist yet.
fn alone(
    session: &mut MysqlSession,
    ddl: impl FnOnce(&mut MysqlSession) -> Result<()>,
) -> Result<()> {
    // The lock only spares concurrent sites a race for each table, and some clusters do not offer GET_LOCK.
    let _ = session.run(&format!("DO GET_LOCK({LOCK}, 30)"));
    let done = session.unchecked(ddl);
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
    let own = carried.is_same_engine.then_some(table);
    let type_of = |(column, of_it): (&Column, _)| {
        let of_keys = keys().filter(|key| key.contains(&column.name));
        // Only a type that a referring column has taken from B's parent has a collation in any other source.
        let own = own.or(column.declared.contains(" COLLATE ").then_some(table));
        type_of(column, of_it, of_keys.map(|key| longest_in_key(table, key)).min(), own, dialect)
    };
    let mut types = Vec::from_iter(carried.columns().map(type_of));
    // What another server holds is likely to fit, even where our estimate says otherwise.
    if own.is_none() || table.is_refused(LENGTHS) {
        fit(&mut types, &[]);
    }
    let columns = || carried.columns().zip(types.iter().map(|it| &*it.declared));
    let mut parts: Vec<String> = columns()
        .map(|((column, of_it), declared)| definition(column, of_it, declared, dialect))
        .collect();
    parts.extend(carried.constraints().0);
    let declared =
        |column: &Column| columns().find(|(it, _)| it.0 == column).map_or("", |it| it.1).to_owned();
    parts.extend(table.indexes().iter().map(|index| index_clause(table, index, declared)));
    parts.extend(foreign.iter().map(|key| carried.reference(key)));
    let collation =
        carried.table_collation().map_or(dialect.exact, |it| collation_for(it, table, dialect));
    let charset = collation.split('_').next().unwrap_or_default();
    let collation = format!("DEFAULT CHARACTER SET {charset} COLLATE {collation}");
    format!(
        "CREATE TABLE {} (\n  {}\n) ENGINE = InnoDB {collation}",
        quoted(&table.name),
        parts.join(",\n  ")
    )
}

pub(super) fn add_column_statement(table: &str, column: &Column, dialect: Dialect) -> String {
    let carried = CarriedColumn::default();
    let declared = type_of(column, &carried, None, None, dialect).declared;
    let definition = definition(column, &carried, &declared, dialect);
    format!("ALTER TABLE {} ADD COLUMN {definition}", quoted(table))
}

/// `existing` is B's table.
pub(super) fn add_columns_statement(
    additions: &Table,
    existing: Option<&Table>,
    dialect: Dialect,
) -> Result<String> {
    check_names(std::slice::from_ref(additions), Engine::Mysql)?;
    let added = AddedColumn::all(additions, Engine::Mysql);
    let portable = Table { details: None, ..additions.clone() };
    let source = if additions.is_negotiable() { additions } else { &portable };
    let own = added.iter().any(|it| it.is_same_engine).then_some(source);
    let mut types =
        Vec::from_iter(added.iter().map(|it| type_of(&it.column, &it.carried, None, own, dialect)));
    if let Some(table) = existing.filter(|_| own.is_none() || additions.is_refused(LENGTHS)) {
        let sized = |it: &Column| SizedType {
            declared: it.declared.clone(),
            is_in_key: table.key.contains(&it.name),
        };
        fit(&mut types, &Vec::from_iter(table.columns.iter().map(sized)));
    }
    let clause = |(it, sized): (&AddedColumn, &SizedType)| {
        format!("ADD COLUMN {}", definition(&it.column, &it.carried, &sized.declared, dialect))
    };
    let clauses = Vec::from_iter(added.iter().zip(&types).map(clause));
    Ok(format!("ALTER TABLE {} {}", quoted(&additions.name), clauses.join(", ")))
}
