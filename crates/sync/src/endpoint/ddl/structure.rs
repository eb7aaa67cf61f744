//! Reduces a site's table to the structure that all sites can share.
//!
//! The description is untrusted. Only three things pass from it into a statement: names, which are always quoted;
//! numbers; and words that are on a list in this program. Defaults, checks and generated columns are dropped, and so
//! is the original DDL.
//!
//! The first site creates the table for all the others, which may hold other values, or run an older schema. So the
//! types are wide, and only the primary key is NOT NULL.

use syncline_base::change::Value;

use super::super::table::{Index, IndexColumn, TableDetails};
use super::super::{Column, Engine, ForeignKey, Table, Type};
use super::allowlist::{is_simple_postgres_type, is_standard, standard_declaration};
use super::defaults::{DefaultValue, constant};
use super::differences::{default_of, is_same_literal};
use super::tokens::{name, text};
use super::{MYSQL, POSTGRES, TableDefinition, source_engine};

/// MySQL gives a text column in a key this many characters by default.
const DEFAULT_KEY_CHARACTERS: u32 = 255;
/// MySQL allows 16 columns in an index, and one of them is the site column.
const MAX_INDEX_COLUMNS: usize = 15;

/// Undoes the narrowing of types that `Endpoint::detailed` based on one site's rows.
pub(crate) fn widen(table: &mut Table) {
    let from = source_engine(table);
    for column in &mut table.columns {
        if from == Some(Engine::Mysql) && column.declared == "tinyint(1)" {
            column.kind = Type::Integer;
        }
        column.size = column.size.filter(|_| column.kind != Type::Uuid);
        let is_custom = from == Some(Engine::Sqlite) && !is_standard(&column.declared);
        if is_custom && !matches!(column.kind, Type::Bytes | Type::Json) {
            column.kind = Type::Text { padded: false };
        }
    }
}

/// The shared table for a database of this engine. `site` comes first among the columns, and in every key and index.
pub(crate) fn structure_of(table: &Table, site: &Column, to: Engine) -> Table {
    let with_site = |names: &Vec<String>| match names.is_empty() {
        true => Vec::new(),
        false => std::iter::once(&site.name).chain(names).cloned().collect(),
    };
    let reference = |key: &ForeignKey| ForeignKey {
        columns: with_site(&key.columns),
        parent_columns: with_site(&key.parent_columns),
        ..key.clone()
    };
    let key = if are_stored(table, &table.key) { with_site(&table.key) } else { Vec::new() };
    let stored = table.columns.iter().filter(|column| !column.generated);
    let columns = stored.map(|column| Column {
        not_null: key.contains(&column.name),
        ..shared_column(column, source_engine(table), to)
    });
    let foreign_keys = table.foreign_keys.iter().filter(|key| are_stored(table, &key.columns));
    let indexes = shared_indexes(table, &site.name, key.is_empty());
    Table {
        name: table.name.clone(),
        columns: std::iter::once(site.clone()).chain(columns).collect(),
        unique: table.unique.iter().filter(|key| are_stored(table, key)).map(with_site).collect(),
        key,
        foreign_keys: foreign_keys.map(reference).collect(),
        triggers: Vec::new(),
        rows: None,
        bytes: None,
        made_by: vec![cascades(table, &site.name, to)],
        details: Some(TableDetails { indexes, ..TableDetails::default() }),
    }
}

/// Whether these are columns of the table, and none of them is generated.
pub(super) fn are_stored(table: &Table, names: &[String]) -> bool {
    let is_stored = |name: &String| table.column(name).is_some_and(|column| !column.generated);
    !names.is_empty() && names.iter().all(is_stored)
}

/// Whether every engine can create the index. An index that fails would fail the whole table.
pub(super) fn is_shareable(table: &Table, index: &Index) -> bool {
    let names = index.column_names();
    let is_json =
        |name: &String| table.column(name).is_some_and(|column| column.kind == Type::Json);
    are_stored(table, &names) && names.len() <= MAX_INDEX_COLUMNS && !names.iter().any(is_json)
}

fn shared_indexes(table: &Table, site: &str, is_keyless: bool) -> Vec<Index> {
    let site = IndexColumn { name: site.to_owned(), is_descending: false };
    let mut indexes = Vec::new();
    if is_keyless {
        indexes.push(Index::with_generated_name(&table.name, vec![site.clone()]));
    }
    for index in table.indexes().iter().filter(|index| is_shareable(table, index)) {
        let columns = std::iter::once(&site).chain(&index.columns).cloned().collect();
        let index = Index::with_generated_name(&table.name, columns);
        if !indexes.contains(&index) {
            indexes.push(index);
        }
    }
    indexes
}

/// The column with a trusted type. Where `declared` is empty, the engine chooses a type for the column's `kind`.
pub(crate) fn shared_column(column: &Column, from: Option<Engine>, to: Engine) -> Column {
    let mut shared = Column { declared: String::new(), folds_case: false, ..column.clone() };
    match &mut shared.kind {
        Type::Text { .. } | Type::Bytes | Type::Stored => {
            let widens_a_key = |size: &u32| to == Engine::Mysql && *size > DEFAULT_KEY_CHARACTERS;
            shared.size = column.size.filter(widens_a_key);
        }
        Type::Timestamp { digits } | Type::Timestamptz { digits } | Type::Time { digits } => {
            *digits = 6;
        }
        _ => {}
    }
    let is_double = column.kind == Type::Decimal { exact: false };
    if to == Engine::Sqlite && (from == Some(to) || is_double) {
        // Values are copied as they are stored, so the affinity must stay the same.
        shared.kind = Type::Stored;
        shared.declared = standard_declaration(&column.declared);
    }
    let keeps_its_type = column.kind != Type::Integer && is_simple_postgres_type(&column.declared);
    if from == Some(to) && to == Engine::Postgres && keeps_its_type {
        shared.declared.clone_from(&column.declared);
    }
    shared
}

fn constant_default(table: &Table, column: &Column) -> Option<String> {
    let default = default_of(table, &TableDefinition::of(table)?, column)?;
    match constant(&default, column, Engine::Sqlite)? {
        DefaultValue::Literal(sql) => Some(sql),
        DefaultValue::Expression(_) => None,
    }
}

/// A definition of a central table that has nothing but these columns' constant defaults. It is parsed, but never run.
pub(crate) fn constant_defaults(table: &Table, columns: &[Column]) -> String {
    let clause = |column: &Column| {
        let default = constant_default(table, column)?;
        Some(format!("{} DEFAULT {default}", name(&column.name, Engine::Sqlite)))
    };
    format!("({})", Vec::from_iter(columns.iter().filter_map(clause)).join(", "))
}

/// A test for whether a value is NULL, or the column's constant default.
pub(crate) fn default_test(table: &Table, column: &Column) -> impl Fn(&Value) -> bool + use<> {
    let default = constant_default(table, column);
    move |value| match (value, &default) {
        (Value::Null, _) => true,
        (Value::Integer(own), Some(sql)) => is_same_literal(&own.to_string(), sql),
        (Value::Real(own), Some(sql)) => is_same_literal(&own.to_string(), sql),
        // A decimal is text too.
        (Value::Text(own), Some(sql)) => {
            text(own, Engine::Sqlite) == *sql || is_same_literal(own, sql)
        }
        _ => false,
    }
}

/// A definition that tells `Carried` which foreign keys cascade, and nothing else. It is parsed, but never run.
///
/// SET NULL and SET DEFAULT are dropped, because they would change the site column too.
fn cascades(table: &Table, site: &str, to: Engine) -> String {
    let mut clauses = Vec::new();
    for reference in TableDefinition::of(table).map(|it| it.references).unwrap_or_default() {
        let mut columns = vec![name(site, to)];
        columns.extend(reference.columns.iter().map(|column| name(column, to)));
        let mut actions = reference.actions;
        actions.retain(|action| action.ends_with("CASCADE"));
        clauses.push(format!(
            "FOREIGN KEY ({}) REFERENCES parent {}",
            columns.join(", "),
            actions.join(" ")
        ));
    }
    let marker = match to {
        Engine::Sqlite => "",
        Engine::Postgres => POSTGRES,
        Engine::Mysql => MYSQL,
    };
    format!("{marker}({})", clauses.join(", "))
}
