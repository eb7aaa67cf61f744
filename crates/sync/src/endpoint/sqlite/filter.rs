//! Whether a filter is one expression.
//!
//! A filter comes from elsewhere, and may close its bracket: what goes on behind it would read other tables, or make
//! groups of rows. It is looked at before anything runs with it, by preparing [`Plan::probe`], which is never run. A
//! parameter is refused, too: it would take a place among those that are bound here.
//!
//! Left out: what an expression reads. It may ask other tables of the same file, as it may on every engine.

use rusqlite::{Connection, Error as SqlError, ErrorCode, ffi};
use syncline_base::change::quoted;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::failure::failed;
use crate::endpoint::Plan;

/// Refuses a plan whose filter is anything but an expression without parameters.
pub(super) fn check(connection: &Connection, plan: &Plan) -> Result<()> {
    let from = quoted(&plan.table);
    let (Some(probe), Some(condition)) = (plan.probe(&from), plan.condition()) else {
        return Ok(());
    };
    // The second one is how it is going to be asked: its error would show the whole statement.
    let asked = format!("SELECT 1 FROM {from} WHERE {condition}");
    [probe, asked].iter().try_for_each(|sql| prepare(connection, plan, sql))
}

fn prepare(connection: &Connection, plan: &Plan, sql: &str) -> Result<()> {
    match connection.prepare_cached(sql) {
        Ok(prepared) if prepared.parameter_count() == 0 => Ok(()),
        Ok(_) => Err(refused(plan, "it has a parameter")),
        Err(SqlError::SqlInputError { msg, .. }) => Err(refused(plan, &msg)),
        // Of an input that ends too soon SQLite tells no place.
        Err(SqlError::SqliteFailure(ffi::Error { code: ErrorCode::Unknown, .. }, Some(msg))) => {
            Err(refused(plan, &msg))
        }
        Err(SqlError::MultipleStatement) => Err(refused(plan, "it is several statements")),
        Err(other) => Err(failed(other)),
    }
}

fn refused(plan: &Plan, why: &str) -> Error {
    let (table, filter) = (&plan.table, plan.filter.as_deref().unwrap_or_default());
    Error::invalid(
        codes::ENDPOINT_STATEMENT,
        format!("the condition {filter:?} on {table} is invalid: {why}"),
    )
    .hint("a condition is one expression in SQLite's SQL that names the table's columns")
}
