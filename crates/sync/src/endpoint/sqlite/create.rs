//! Generates and runs CREATE TABLE and ALTER TABLE for SQLite.
//!
//! A table of another SQLite file is made by the statements that made it there: with its STRICT and WITHOUT ROWID,
//! its defaults, checks, collations and generated columns, and with types that keep every value as the other
//! file does. Any other engine's is made from its description.
//!
//! Left out: views and triggers.

use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::{Connection, MAIN_DB, TransactionBehavior, ffi};
use syncline_base::change::quoted;

use crate::endpoint::canon::form::takes_bare_uuid;
use crate::endpoint::ddl::{
    AddedColumn, Carried, CarriedColumn, DefaultValue, is_text_in_sqlite, standard_declaration,
};
use crate::endpoint::table::list;
use crate::endpoint::{Column, Engine, Table, Type};

/// A column of this type for SQLite: a word that keeps the value as it is, and says what is meant.
fn declared(column: &Column) -> String {
    let size = |word: &str| match (column.size, column.scale) {
        (Some(size), Some(scale)) => format!("{word}({size},{scale})"),
        (Some(size), None) => format!("{word}({size})"),
        _ => word.to_owned(),
    };
    match column.kind {
        Type::Stored => column.declared.clone(),
        Type::Integer => "INTEGER".into(),
        // Numeric affinity would round it.
        _ if is_text_in_sqlite(column) => "TEXT DECIMAL".into(),
        Type::Decimal { exact: false } => standard_declaration(&column.declared),
        Type::Decimal { .. } | Type::Fixed { .. } | Type::Number { .. } => size("DECIMAL"),
        Type::Real { .. } => "REAL".into(),
        Type::Text { .. } => "TEXT".into(),
        Type::Bytes => "BLOB".into(),
        Type::Boolean => "BOOLEAN".into(),
        Type::Timestamp { .. } => "DATETIME".into(),
        Type::Timestamptz { .. } => "TIMESTAMPTZ".into(),
        Type::Date => "DATE".into(),
        Type::Time { .. } => "TIME".into(),
        Type::Uuid if takes_bare_uuid(column.size) => size("CHAR"),
        Type::Uuid => "TEXT UUID".into(),
        // Of a document that is a number, numeric affinity would make a number.
        Type::Json | Type::Document { .. } => "TEXT JSON".into(),
    }
}

pub(super) fn column_definition(column: &Column) -> String {
    let not_null = if column.not_null { " NOT NULL" } else { "" };
    format!("{} {}{not_null}", quoted(&column.name), declared(column))
}

/// The statements that make a table like this one: those of another SQLite file, as they are, if that is one; else
/// what is described.
pub(super) fn create_statements(table: &Table) -> Vec<String> {
    let mut statements = match makes_the_table(table) {
        true => table.made_by.clone(),
        false => vec![described(table)],
    };
    statements
        .extend(table.indexes().iter().map(|index| index.statement(&table.name, Engine::Sqlite)));
    statements
}

pub(super) fn add_columns_statements(additions: &Table) -> Vec<String> {
    let statement = |AddedColumn { mut column, carried, is_same_engine }| {
        // A STRICT table needs the word ANY.
        if !column.declared.eq_ignore_ascii_case("ANY") {
            column.declared = standard_declaration(&column.declared);
        }
        // The declared type has the affinity that stores the other file's values unchanged.
        if is_same_engine && !column.declared.is_empty() {
            column.kind = Type::Stored;
        }
        let definition = column_definition(&column) + &value(&carried);
        format!("ALTER TABLE {} ADD COLUMN {definition}", quoted(&additions.name))
    };
    AddedColumn::all(additions, Engine::Sqlite).into_iter().map(statement).collect()
}

/// No file but its own is ever reached by a connection: ATTACH and VACUUM INTO are errors.
pub(super) fn never_attach(connection: &Connection) -> rusqlite::Result<()> {
    connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0).map(drop)
}

/// Runs DDL in one transaction. It may come from another machine, so it may only create tables, indexes and columns.
pub(super) fn run(
    connection: &mut Connection,
    statements: impl IntoIterator<Item: AsRef<str>>,
) -> rusqlite::Result<()> {
    if connection.is_readonly(MAIN_DB)? {
        return Err(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_READONLY), None));
    }
    connection.authorizer(Some(authorize_ddl))?;
    let ran = run_guarded(connection, statements);
    connection.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
    ran
}

fn run_guarded(
    connection: &mut Connection,
    statements: impl IntoIterator<Item: AsRef<str>>,
) -> rusqlite::Result<()> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    // A second statement behind one of them is an error.
    statements.into_iter().try_for_each(|sql| transaction.execute(sql.as_ref(), []).map(drop))?;
    transaction.commit()
}

fn authorize_ddl(context: AuthContext<'_>) -> Authorization {
    use AuthAction::*;
    let makes = match context.action {
        Transaction { .. } | Read { .. } | Reindex { .. } => true,
        CreateTable { .. } | CreateIndex { .. } => context.database_name == Some("main"),
        AlterTable { database_name, .. } => database_name == "main",
        Insert { table_name } | Update { table_name, .. } | Delete { table_name } => {
            table_name == "sqlite_master"
        }
        // A new column is checked against the rows.
        Select => true,
        Pragma { pragma_name, .. } => pragma_name == "quick_check",
        Function { function_name } => !function_name.eq_ignore_ascii_case("load_extension"),
        _ => false,
    };
    if makes { Authorization::Allow } else { Authorization::Deny }
}

/// Whether the statements that made the table make it anew, and nothing else: they may come from another machine, and
/// are going to be run.
pub(crate) fn makes_the_table(table: &Table) -> bool {
    let begins = |sql: &String, with: &str| {
        sql.get(..with.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(with))
    };
    let Some((first, indexes)) = table.made_by.split_first() else { return false };
    begins(first, "CREATE TABLE ")
        && indexes.iter().all(|sql| begins(sql, "CREATE UNIQUE INDEX "))
        && run_in_memory(table).is_ok_and(|made| made == [table.name.clone()])
}

/// Runs the DDL on an empty database and lists the resulting tables. Each text must be a single statement.
fn run_in_memory(table: &Table) -> rusqlite::Result<Vec<String>> {
    let mut empty = Connection::open_in_memory()?;
    never_attach(&empty)?;
    syncline_base::functions::install(&empty)?;
    empty.authorizer(Some(authorize_ddl))?;
    table.made_by.iter().try_for_each(|sql| empty.execute(sql, []).map(drop))?;
    let mut select = empty.prepare(
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\'",
    )?;
    let names = select.query_map([], |row| row.get(0))?;
    names.collect()
}

fn described(table: &Table) -> String {
    let carried = Carried::of(table, Engine::Sqlite);
    let mut parts: Vec<String> = carried
        .columns()
        .map(|(column, of_it)| column_definition(column) + &value(of_it))
        .collect();
    let (key, unique) = carried.keys();
    let is_numbered = carried.columns().any(|(_, of_it)| of_it.is_numbered);
    if !key.is_empty() && !is_numbered {
        parts.push(format!("PRIMARY KEY ({})", list(key)));
    }
    parts.extend(unique.iter().map(|key| format!("UNIQUE ({})", list(key))));
    parts.extend(carried.checks.iter().map(|check| format!("CHECK ({check})")));
    let foreign = table.foreign_keys.iter().filter(|key| carried.has_all(&key.columns));
    parts.extend(foreign.map(|key| carried.reference(key)));
    format!("CREATE TABLE {} (\n  {}\n)", quoted(&table.name), parts.join(",\n  "))
}

/// The DEFAULT, GENERATED or AUTOINCREMENT clause. Only a key column can be numbered.
fn value(column: &CarriedColumn) -> String {
    match (column.generation(), &column.default) {
        (Some(clause), _) => clause,
        _ if column.is_numbered => " PRIMARY KEY AUTOINCREMENT".into(),
        (_, Some(DefaultValue::Literal(sql) | DefaultValue::Expression(sql))) => {
            format!(" DEFAULT ({sql})")
        }
        (None, None) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::describe::tables;
    use super::*;

    fn made(sql: &str) -> Connection {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(sql).unwrap();
        connection
    }

    fn schema(connection: &Connection) -> Vec<String> {
        let sql = "SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL ORDER BY name";
        let mut select = connection.prepare(sql).unwrap();
        let all = select.query_map([], |row| row.get(0)).unwrap();
        all.map(Result::unwrap).collect()
    }

    #[test]
    fn a_table_of_another_file_is_made_as_it_was_there() {
        let a = made(
            "CREATE TABLE \"a b\" (d NUMERIC DEFAULT 7, e DECIMAL(20,2), f FLOAT, g INT AS (d + 1) STORED); \
             CREATE UNIQUE INDEX u ON \"a b\" (e) WHERE f > 0; CREATE INDEX slow ON \"a b\" (f); \
             CREATE TABLE s (k TEXT COLLATE NOCASE PRIMARY KEY, v ANY CHECK (v <> ';')) STRICT, WITHOUT ROWID; \
             CREATE TABLE n (id INTEGER PRIMARY KEY AUTOINCREMENT, \
                s TEXT REFERENCES s ON DELETE CASCADE, UNIQUE (s))",
        );
        let b = made("");
        for table in tables(&a).unwrap() {
            b.execute_batch(&create_statements(&table).join(";")).unwrap();
        }
        let mut wanted = schema(&a);
        wanted.retain(|sql| !sql.contains("slow"));
        assert_eq!(schema(&b), wanted);
    }

    /// What a stranger says made his table is run here only if it makes that table.
    #[test]
    fn statements_that_do_more_are_not_run() {
        let mut table =
            tables(&made("CREATE TABLE t (id INTEGER PRIMARY KEY, x)")).unwrap().remove(0);
        let good = table.made_by[0].clone();
        assert_eq!(create_statements(&table), [good.as_str()]);
        for bad in [
            vec![format!("{good}; DROP TABLE other")],
            vec![good.clone(), "DROP TABLE other".into()],
            vec![good.clone(), "CREATE UNIQUE INDEX i ON other (x)".into()],
            vec!["CREATE TABLE other (x)".into()],
            vec!["ATTACH 'x.db' AS x".into()],
            vec![good.replace("x)", "x CHECK (of_a_stranger(x)))")],
        ] {
            table.made_by = bad;
            let statement = create_statements(&table).join(";");
            assert!(statement.starts_with("CREATE TABLE \"t\""), "{statement}");
        }
    }

    /// A column that is added to a table that is there is declared as in the other file, too.
    #[test]
    fn a_number_stays_one() {
        let table = tables(&made("CREATE TABLE t (d NUMERIC, e DECIMAL(20,2))")).unwrap().remove(0);
        let added: Vec<String> = table.columns.iter().map(column_definition).collect();
        assert_eq!(added, ["\"d\" NUMERIC", "\"e\" DECIMAL(20,2)"]);
    }
}
