//! Finds views and triggers that need an excluded table or an unknown function, since every write that fired such a
//! trigger would fail. SQLite checks them in an empty database with the same schema.

use rusqlite::Connection;
use syncline_base::change::quoted;
use syncline_base::functions;

use super::file::SourceObject;

/// The names of those that use a table which is not among `entries`.
pub(crate) fn broken_dependents(entries: &[SourceObject]) -> Vec<String> {
    lacking(entries, "no such table").into_iter().map(|(entry, _)| entry.name.clone()).collect()
}

/// Those that call a function which a node lacks, each with the first such function.
pub(crate) fn with_unknown_functions(entries: &[SourceObject]) -> Vec<(&SourceObject, String)> {
    lacking(entries, "no such function")
}

/// The views and triggers that SQLite refuses with this complaint, each with what is missing.
fn lacking<'a>(entries: &'a [SourceObject], complaint: &str) -> Vec<(&'a SourceObject, String)> {
    // The node will refuse such a table too.
    let Ok(schema) = schema(entries) else { return Vec::new() };
    let missing = |entry: &'a SourceObject| {
        let errors = match entry.kind.as_str() {
            "view" => {
                Vec::from_iter(error_of(&schema, &format!("SELECT * FROM {}", quoted(&entry.name))))
            }
            "trigger" => trigger_errors(&schema, entry),
            _ => Vec::new(),
        };
        let (_, rest) = errors.iter().find_map(|error| error.split_once(complaint))?;
        Some((entry, rest.split_whitespace().nth(1).unwrap_or_default().to_owned()))
    };
    entries.iter().filter_map(missing).collect()
}

fn schema(entries: &[SourceObject]) -> rusqlite::Result<Connection> {
    let schema = Connection::open_in_memory()?;
    functions::install(&schema)?;
    for kind in ["table", "view"] {
        for entry in entries.iter().filter(|entry| entry.kind == kind) {
            schema.execute_batch(&entry.sql)?;
        }
    }
    Ok(schema)
}

fn error_of(schema: &Connection, sql: &str) -> Option<String> {
    schema.prepare(sql).err().map(|error| error.to_string())
}

/// The errors of writes to the trigger's table.
fn trigger_errors(schema: &Connection, trigger: &SourceObject) -> Vec<String> {
    if let Err(error) = schema.execute_batch(&trigger.sql) {
        return vec![error.to_string()];
    }
    let table = quoted(&trigger.table);
    let updates = columns(schema, &trigger.table).map(|columns| {
        let same: Vec<String> = columns.iter().map(|name| format!("{name} = {name}")).collect();
        format!("UPDATE {table} SET {}", same.join(", "))
    });
    let writes = [format!("INSERT INTO {table} DEFAULT VALUES"), format!("DELETE FROM {table}")];
    let errors =
        writes.into_iter().chain(updates.ok()).filter_map(|sql| error_of(schema, &sql)).collect();
    // Test each trigger in isolation.
    let _ = schema.execute_batch(&format!("DROP TRIGGER {}", quoted(&trigger.name)));
    errors
}

fn columns(schema: &Connection, table: &str) -> rusqlite::Result<Vec<String>> {
    let mut columns = schema.prepare("SELECT name FROM pragma_table_info(?1)")?;
    columns.query_map([table], |row| Ok(quoted(&row.get::<_, String>(0)?)))?.collect()
}
