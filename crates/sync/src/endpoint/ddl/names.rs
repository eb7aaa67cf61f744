//! Names that the other engine cannot keep.
//!
//! PostgreSQL silently truncates long names, which can make two of them equal.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::super::{Engine, Table};

/// Refuses names of tables and columns that are too long for this engine.
pub(crate) fn check_names(tables: &[Table], to: Engine) -> Result<()> {
    for table in tables {
        let (schema, name) = match table.name.split_once('.') {
            Some((schema, name)) if to == Engine::Postgres => (schema, name),
            _ => ("", &*table.name),
        };
        let columns = table.columns.iter().map(|column| &*column.name);
        if let Some(name) =
            [schema, name].into_iter().chain(columns).find(|name| is_too_long(name, to))
        {
            return Err(too_long(&table.name, name, to));
        }
    }
    Ok(())
}

pub(super) fn is_too_long(name: &str, to: Engine) -> bool {
    match to {
        Engine::Sqlite => false,
        Engine::Postgres => name.len() > 63,
        Engine::Mysql => name.chars().count() > 64,
    }
}

/// How the message begins if B refuses a table.
pub(super) fn refusal_of(table: &str) -> String {
    format!("B refuses the table {table}: ")
}

fn too_long(table: &str, name: &str, to: Engine) -> Error {
    let most = if to == Engine::Postgres { "63 bytes" } else { "64 characters" };
    let what = format!("{}{to} has names of {most} at most, and not {name}", refusal_of(table));
    Error::invalid(codes::NAME_TOO_LONG, what)
        .hint("rename it in A, or leave the table out with --exclude")
}
