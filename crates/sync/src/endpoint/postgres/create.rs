//! Generates CREATE TABLE and ALTER TABLE for PostgreSQL.
//!
//! In a table that sites share, text in keys gets the collation "C", which is the order in which rows are compared. Other
//! tables keep their collations, and get an [`order_index`](super::order_index). Foreign keys
//! can be deferred, so that a batch may bring rows in any order. A schema that is not there is made.
//!
//! Left out: what [`ddl`](crate::endpoint::ddl) cannot carry.

use std::collections::HashSet;
use std::error::Error as StdError;

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::locks::{LOCK_TIMEOUT, WRITE_RETRY_LIMIT, retry_while_locked};
use super::order_index;
use super::session::{SyncSession, quote};
use crate::endpoint::ddl::{
    AddedColumn, Carried, CarriedColumn, DefaultValue, Numbering, OWN_DDL, check_names,
    label_statements, own_type, refused_table, table_name, type_statements,
};
use crate::endpoint::order::making;
use crate::endpoint::table::{Fidelity, list};
use crate::endpoint::{Column, Engine, ForeignKey, Table, Type};

/// PostgreSQL's own limit of `varchar(n)`.
const LONGEST_VARCHAR: u32 = 10_485_760;

/// A type that keeps all that the column holds.
fn declared(column: &Column) -> String {
    match column.kind {
        Type::Stored => "text".into(),
        Type::Integer => "bigint".into(),
        Type::Decimal { .. } | Type::Fixed { .. } | Type::Number { .. } => {
            match (column.size, column.scale) {
                (Some(size @ 1..=1000), scale) if scale.unwrap_or(0) <= size => {
                    format!("numeric({size}, {})", scale.unwrap_or(0))
                }
                _ => "numeric".into(),
            }
        }
        Type::Real { single: true } => "real".into(),
        Type::Real { single: false } => "double precision".into(),
        Type::Text { padded } => match column.size {
            Some(size @ 1..=LONGEST_VARCHAR) if padded => format!("char({size})"),
            Some(size @ 1..=LONGEST_VARCHAR) if !is_lax(column) => format!("varchar({size})"),
            _ => "text".into(),
        },
        Type::Bytes => "bytea".into(),
        Type::Boolean => "boolean".into(),
        Type::Timestamp { digits: 6 } => "timestamp".into(),
        Type::Timestamp { digits } => format!("timestamp({digits})"),
        Type::Timestamptz { digits: 6 } => "timestamptz".into(),
        Type::Timestamptz { digits } => format!("timestamptz({digits})"),
        Type::Date => "date".into(),
        Type::Time { digits: 6 } => "time".into(),
        Type::Time { digits } => format!("time({digits})"),
        Type::Uuid => "uuid".into(),
        Type::Json | Type::Document { .. } => "jsonb".into(),
    }
}

/// Whether the declared length is not enforced, as in SQLite.
fn is_lax(column: &Column) -> bool {
    column.declared.to_ascii_uppercase().contains("TEXT")
}

struct ColumnOptions<'c> {
    /// Text gets the collation "C".
    is_bytewise: bool,
    /// The type as another PostgreSQL declares it.
    own: Option<String>,
    carried: &'c CarriedColumn,
}

/// The column's type in B. `own` is the type as another PostgreSQL declares it.
fn type_of(column: &Column, carried: &CarriedColumn, own: Option<String>) -> String {
    carried.declared.clone().or(own).unwrap_or_else(|| declared(column))
}

/// The type that gives a column a sequence with an unused name, if it is no identity column. A `numeric` or a domain
/// cannot be one. It begins as `bigserial`, and gets its type afterwards.
fn serial(column: &Column, carried: &CarriedColumn, declared: &str) -> Option<&'static str> {
    let is_identity = carried.numbering != Numbering::Serial && column.kind == Type::Integer;
    (carried.is_numbered && !is_identity).then_some(match declared {
        "smallint" => "smallserial",
        "integer" => "serial",
        _ => "bigserial",
    })
}

fn definition(column: &Column, options: ColumnOptions<'_>) -> String {
    let is_text = match &options.own {
        Some(own) => {
            ["text", "character"].iter().any(|word| own.starts_with(word)) && !own.ends_with(']')
        }
        None => matches!(column.kind, Type::Text { .. } | Type::Stored),
    };
    let CarriedColumn { default, is_numbered, collation, numbering, .. } = options.carried;
    let declared = type_of(column, options.carried, options.own);
    if let Some(serial) = serial(column, options.carried, &declared) {
        return format!("{} {serial}", quoted(&column.name));
    }
    let collation = collation.as_deref().or((options.is_bytewise && is_text).then_some("C"));
    let collate = collation.map_or(String::new(), |name| format!(" COLLATE {}", quoted(name)));
    let not_null = if column.not_null { " NOT NULL" } else { "" };

    let value = match (options.carried.generation(), default) {
        (Some(clause), _) => clause,
        _ if *is_numbered && *numbering == Numbering::Always => {
            " GENERATED ALWAYS AS IDENTITY".into()
        }
        _ if *is_numbered => " GENERATED BY DEFAULT AS IDENTITY".into(),
        (_, Some(DefaultValue::Literal(sql) | DefaultValue::Expression(sql))) => {
            format!(" DEFAULT ({sql})")
        }
        (None, None) => String::new(),
    };
    format!("{} {declared}{collate}{not_null}{value}", quoted(&column.name))
}

/// Creates a schema only if it is missing, so that using an existing one needs no CREATE privilege.
///
/// Tables of the current schema go by their bare names, so `schema.table` would never be found there. And a new schema
/// that comes first in `search_path`, such as the user's name, would change the names of all other tables.
fn schema_statement(schema: &str) -> String {
    let name = quoted(schema);
    let body = format!(
        "BEGIN IF to_regnamespace({}) IS NULL THEN CREATE SCHEMA {name}; END IF; \
         IF current_schema() = {} THEN RAISE invalid_schema_definition USING MESSAGE = \
            'the schema ' || current_schema() || ' would come first in the search_path of B, but does not in A'; \
         END IF; END",
        quote(&name),
        quote(schema)
    );
    format!("DO {}", quote(&body))
}

fn reference(key: &ForeignKey, carried: &Carried<'_>) -> String {
    let parents = match key.parent_columns.is_empty() {
        true => String::new(),
        false => format!(" ({})", list(&key.parent_columns)),
    };
    let (columns, parent) = (list(&key.columns), table_name(&key.parent, Engine::Postgres));
    let actions = carried.actions(key);
    let naming = carried.reference_naming(key);
    let timing = if carried.is_deferred(key) { " INITIALLY DEFERRED" } else { "" };
    format!(
        "{naming}FOREIGN KEY ({columns}) REFERENCES {parent}{parents}{actions} DEFERRABLE{timing}"
    )
}

/// What a table needs before it can be created.
fn schemas_and_types(table: &Table) -> Vec<String> {
    let (of_types, types): (Vec<Option<&str>>, Vec<String>) = type_statements(table).unzip();
    let schemas = of_types.into_iter().chain([table.name.split_once('.').map(|it| it.0)]);
    schemas.flatten().map(schema_statement).chain(types).collect()
}

/// The statements that make tables like these, each with its table: parents first, and what closes a cycle in the end.
pub(super) fn create_statements(tables: &[Table]) -> Result<Vec<(String, String)>> {
    check_names(tables, Engine::Postgres)?;
    let making = making(tables);
    let (mut statements, mut known) = (Vec::new(), HashSet::new());
    for table in &making.tables {
        let mut own = schemas_and_types(table);
        own.retain(|sql| known.insert(sql.clone()));
        own.extend(table_statements(table));
        statements.extend(own.into_iter().map(|sql| (table.name.clone(), sql)));
    }
    for table in tables {
        let name = table_name(&table.name, Engine::Postgres);
        let later = making.later.iter().filter(|(name, _)| *name == table.name);
        let references = later.map(|(_, key)| {
            format!(
                "ALTER TABLE {name} ADD {}",
                reference(key, &Carried::of(table, Engine::Postgres))
            )
        });
        let indexes = table.indexes().iter().map(|it| it.statement(&table.name, Engine::Postgres));
        statements.extend(references.chain(indexes).map(|sql| (table.name.clone(), sql)));
    }
    Ok(statements)
}

/// Creates the tables in one request, from which the server tells us the table of a statement that it refuses.
pub(super) fn make(session: &mut SyncSession, tables: &[Table]) -> Result<()> {
    let mut statements = create_statements(tables)?;
    for table in tables.iter().filter(|table| table.fidelity() != Fidelity::Shared) {
        let mut key = table.key.iter().filter_map(|name| table.column(name));
        if key.any(|it| matches!(it.kind, Type::Text { .. } | Type::Stored)) {
            statements
                .push((table.name.clone(), order_index::create_statement(&table.name, &table.key)));
        }
    }
    let step = |(table, sql): &(String, String)| {
        format!("made := {}; EXECUTE {};\n", quote(table), quote(sql))
    };
    let body = format!(
        "DECLARE made text; BEGIN {} EXCEPTION WHEN OTHERS THEN \
         RAISE USING ERRCODE = SQLSTATE, MESSAGE = SQLERRM, TABLE = made; END",
        String::from_iter(statements.iter().map(step))
    );
    run(session, &[format!("DO {}", quote(&body))]).map_err(|error| {
        let cause =
            StdError::source(&error).and_then(|it| it.downcast_ref::<tokio_postgres::Error>());
        match cause.and_then(|it| Some(it.as_db_error()?.table()?.to_owned())) {
            Some(table) => refused_table(&table, error),
            None => error,
        }
    })
}

/// Precedes DDL, whose names have no schema. By default, they would mean a temporary table that another client has left on
/// a pooled connection. Without any other schema, `pg_temp` would become the place for new tables.
pub(super) const TEMPORARY_TABLES_LAST: &str = "SELECT \
    set_config('search_path', current_setting('search_path') || ', pg_temp', true) WHERE current_schema() IS NOT NULL";

/// Runs DDL in one request, and therefore in one transaction.
pub(super) fn run(session: &mut SyncSession, statements: &[String]) -> Result<()> {
    // The schema that the URL names may not exist yet.
    let own_schema = session.place.schema().map_or(String::new(), |schema| {
        let name = quoted(schema);
        let body = format!(
            "BEGIN IF to_regnamespace({}) IS NULL THEN CREATE SCHEMA {name}; END IF; END",
            quote(&name)
        );
        format!("DO {};", quote(&body))
    });
    // Concurrent sites take turns. They may wait long for that, because they hold no table lock yet.
    let sql = format!(
        "{OWN_DDL}SET LOCAL lock_timeout = '60s'; SELECT pg_advisory_xact_lock(hashtext('syncline create')); \
         SET LOCAL lock_timeout = {}; {own_schema} {TEMPORARY_TABLES_LAST}; {}",
        LOCK_TIMEOUT.as_millis(),
        statements.join(";\n")
    );
    retry_while_locked(WRITE_RETRY_LIMIT, || session.long_batch(&sql))
}

fn table_statements(table: &Table) -> Vec<String> {
    let carried = Carried::of(table, Engine::Postgres);
    let (key, unique) = carried.keys();
    let own = |column: &Column| {
        own_type(&column.declared, Engine::Postgres).filter(|_| carried.is_same_engine)
    };
    let definition = |(column, of_it): (&Column, _)| {
        // In a table without a key, an index finds a site's rows.
        let mut leading = table.indexes().iter().filter_map(|index| index.columns.first());
        let in_key = key.contains(&column.name)
            || unique.iter().any(|key| key.contains(&column.name))
            || key.is_empty() && leading.any(|first| first.name == column.name);
        definition(
            column,
            ColumnOptions {
                is_bytewise: in_key && table.fidelity() == Fidelity::Shared,
                own: own(column),
                carried: of_it,
            },
        )
    };
    let mut parts: Vec<String> = carried.columns().map(definition).collect();
    let (constraints, unique_indexes) = carried.constraints();
    parts.extend(constraints);
    let foreign = table.foreign_keys.iter().filter(|key| carried.has_all(&key.columns));
    let references = foreign.map(|key| reference(key, &carried));
    let mut changes = Vec::new();
    for (column, of_it) in carried.columns() {
        let (name, declared) = (quoted(&column.name), type_of(column, of_it, own(column)));
        let Some(serial) = serial(column, of_it, &declared) else { continue };
        if serial == "bigserial" && declared != "bigint" {
            changes.push(format!("ALTER COLUMN {name} TYPE {declared}"));
        }
        if !column.not_null && !key.contains(&column.name) {
            changes.push(format!("ALTER COLUMN {name} DROP NOT NULL"));
        }
    }
    // A reference to the table itself needs the final type, and perhaps a unique index.
    match changes.is_empty() && unique_indexes.is_empty() {
        true => parts.extend(references),
        false => changes.extend(references.map(|reference| format!("ADD {reference}"))),
    }
    let name = table_name(&table.name, Engine::Postgres);
    let mut statements = vec![format!("CREATE TABLE {name} (\n  {}\n)", parts.join(",\n  "))];
    statements.extend(unique_indexes);
    statements.extend(changes.iter().map(|change| format!("ALTER TABLE {name} {change}")));
    statements
}

pub(super) fn add_column_statement(table: &str, column: &Column) -> String {
    let options =
        ColumnOptions { is_bytewise: false, own: None, carried: &CarriedColumn::default() };
    format!(
        "ALTER TABLE {} ADD COLUMN {}",
        table_name(table, Engine::Postgres),
        definition(column, options)
    )
}

/// Without columns, this adds the labels that B's enums lack.
pub(super) fn add_columns_statements(additions: &Table) -> Result<Vec<String>> {
    if additions.columns.is_empty() {
        return Ok(label_statements(additions));
    }
    check_names(std::slice::from_ref(additions), Engine::Postgres)?;
    let clause = |added: AddedColumn| {
        let own =
            own_type(&added.column.declared, Engine::Postgres).filter(|_| added.is_same_engine);
        let options = ColumnOptions { is_bytewise: false, own, carried: &added.carried };
        format!("ADD COLUMN {}", definition(&added.column, options))
    };
    let clauses: Vec<String> =
        AddedColumn::all(additions, Engine::Postgres).into_iter().map(clause).collect();
    let mut statements = schemas_and_types(additions);
    statements.push(format!(
        "ALTER TABLE {} {}",
        table_name(&additions.name, Engine::Postgres),
        clauses.join(", ")
    ));
    Ok(statements)
}
