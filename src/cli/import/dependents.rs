//! Finds views and triggers that depend on an excluded table, since every write that fired such a trigger would fail.
//! SQLite checks them in an empty database with the same schema.

use rusqlite::Connection;

use super::file::SourceObject;
use crate::change::quoted;

/// The names of those that use a table which is not among `entries`.
pub fn broken_dependents(entries: &[SourceObject]) -> Vec<String> {
    // A schema that needs its application's own functions cannot be made here: then nothing is known.
    let Ok(schema) = schema(entries) else { return Vec::new() };
    let of_kind = |kind| entries.iter().filter(move |entry| entry.kind == kind);
    let views = of_kind("view")
        .filter(|view| lacks(&schema, &format!("SELECT * FROM {}", quoted(&view.name))));
    let triggers = of_kind("trigger").filter(|trigger| breaks(&schema, trigger));
    views.chain(triggers).map(|entry| entry.name.clone()).collect()
}

fn schema(entries: &[SourceObject]) -> rusqlite::Result<Connection> {
    let schema = Connection::open_in_memory()?;
    for kind in ["table", "view"] {
        for entry in entries.iter().filter(|entry| entry.kind == kind) {
            schema.execute_batch(&entry.sql)?;
        }
    }
    Ok(schema)
}

fn lacks(schema: &Connection, sql: &str) -> bool {
    schema.prepare(sql).is_err_and(|error| error.to_string().contains("no such table"))
}

/// Whether writes to the trigger's table fail with it.
fn breaks(schema: &Connection, trigger: &SourceObject) -> bool {
    if schema.execute_batch(&trigger.sql).is_err() {
        return true;
    }
    let table = quoted(&trigger.table);
    let updates = columns(schema, &trigger.table).map(|columns| {
        let same: Vec<String> = columns.iter().map(|name| format!("{name} = {name}")).collect();
        format!("UPDATE {table} SET {}", same.join(", "))
    });
    let writes = [format!("INSERT INTO {table} DEFAULT VALUES"), format!("DELETE FROM {table}")];
    let broken = writes.into_iter().chain(updates.ok()).any(|sql| lacks(schema, &sql));
    // Test each trigger in isolation.
    let _ = schema.execute_batch(&format!("DROP TRIGGER {}", quoted(&trigger.name)));
    broken
}

fn columns(schema: &Connection, table: &str) -> rusqlite::Result<Vec<String>> {
    let mut columns = schema.prepare("SELECT name FROM pragma_table_info(?1)")?;
    columns.query_map([table], |row| Ok(quoted(&row.get::<_, String>(0)?)))?.collect()
}
