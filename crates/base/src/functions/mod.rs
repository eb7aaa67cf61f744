//! SQL functions that SQLite's library lacks. Every connection that may meet a user's schema gets them.
//!
//! | module | functions |
//! | --- | --- |
//! | [`regexp`] | `REGEXP` |
//! | [`strings`] | padding, repeating and reversing |
//! | [`hashes`] | MD5, the SHA family, Base64 |
//! | [`uuid`] | UUIDs and `rand()`, from the statement's own time and seed |
//! | [`numbers`] | `cot`, `bitxor`, and aggregates |
//! | [`series`] | `generate_series` |
//! | [`django`] | the date arithmetic that Django's SQL calls |
//!
//! No statement's deadline can interrupt a function, so each takes time and memory linear in its arguments and result.
//!
//! Left out: loading extensions, since every copy would need the same ones.

mod call;
mod django;
mod hashes;
pub mod memory;
mod numbers;
mod regexp;
mod series;
mod strings;
#[cfg(test)]
mod tests;
mod uuid;

use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

use self::call::{PURE, VARYING, failure, text};

/// Stands for a default of an adopted table that only its server can compute. Its argument names the column.
pub const NO_DEFAULT: &str = "syncline_no_default";
/// How that function's error begins.
pub const NO_DEFAULT_MESSAGE: &str = "only PostgreSQL can compute the default of ";

pub fn install(connection: &Connection) -> Result<()> {
    for &(name, arguments, body) in
        [regexp::ALL, strings::ALL, hashes::ALL, numbers::ALL].into_iter().flatten()
    {
        connection.create_scalar_function(name, arguments, PURE, move |call| {
            let has_null = (0..call.len()).any(|i| call.get_raw(i) == ValueRef::Null);
            if has_null { Ok(Value::Null) } else { body(call) }
        })?;
    }
    // If it were deterministic, SQLite might call it ahead of time, also for a row that needs no default.
    connection.create_scalar_function(NO_DEFAULT, 1, VARYING, |call| -> Result<Value> {
        Err(failure(format!("{NO_DEFAULT_MESSAGE}{}", text(call, 0))))
    })?;
    numbers::install_aggregates(connection)?;
    uuid::install(connection)?;
    django::install(connection)?;
    series::install(connection)
}
