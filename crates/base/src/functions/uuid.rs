//! UUIDs and random fractions. They take time and chance from where `'now'` and `random()` do, so a statement that the
//! writer repeats draws the same.

use std::ffi::{c_int, c_void};

use rusqlite::functions::Context;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result, ffi};
use uuid::{Builder, Uuid};

use super::call::{PURE, VARYING, failure, integer};

/// The start of 1970 on SQLite's clock, which counts the milliseconds of Julian days.
const UNIX_EPOCH: i64 = 210_866_760_000_000;

// In `crates/base/sqlite/hooks.c`.
unsafe extern "C" {
    fn syncline_random(db: *mut ffi::sqlite3, length: c_int, bytes: *mut c_void);
    fn syncline_now(db: *mut ffi::sqlite3) -> i64;
}

pub(super) fn install(connection: &Connection) -> Result<()> {
    let generator = |name: &str, version: i64, write: fn(Uuid) -> String| {
        connection.create_scalar_function(name, 0, VARYING, move |call| {
            generate(call, version).map(write)
        })
    };
    generator("uuid", 4, String::from)?;
    generator("uuid4", 4, String::from)?;
    generator("uuid7", 7, String::from)?;
    // Django stores UUIDs without hyphens.
    generator("uuidv4", 4, |uuid| uuid.simple().to_string())?;
    generator("uuidv7", 7, |uuid| uuid.simple().to_string())?;
    connection.create_scalar_function("uuid", 1, VARYING, |call| {
        generate(call, integer(call, 0)?).map(String::from)
    })?;
    connection.create_scalar_function("uuid_str", 1, PURE, |call| {
        Ok(parse(call).map(|uuid| uuid.to_string()))
    })?;
    connection.create_scalar_function("uuid_blob", 1, PURE, |call| {
        Ok(parse(call).map(Uuid::into_bytes))
    })?;
    connection.create_scalar_function("rand", 0, VARYING, |call| fraction(call))
}

fn generate(call: &Context<'_>, version: i64) -> Result<Uuid> {
    let builder = match version {
        4 => Builder::from_random_bytes(random_bytes(call)?),
        7 => Builder::from_unix_timestamp_millis(unix_millis(call)?, &random_bytes(call)?),
        _ => return Err(failure("the version of a uuid is 4 or 7")),
    };
    Ok(builder.into_uuid())
}

/// At least 0 and below 1.
fn fraction(call: &Context<'_>) -> Result<f64> {
    let bits = u64::from_le_bytes(random_bytes(call)?) >> (u64::BITS - f64::MANTISSA_DIGITS);
    Ok(bits as f64 / (1_u64 << f64::MANTISSA_DIGITS) as f64)
}

fn random_bytes<const N: usize>(call: &Context<'_>) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    // SAFETY: the connection is open during its own call, and N bytes are written.
    unsafe {
        syncline_random(call.get_connection()?.handle(), N as c_int, bytes.as_mut_ptr().cast())
    };
    Ok(bytes)
}

fn unix_millis(call: &Context<'_>) -> Result<u64> {
    // SAFETY: the connection is open during its own call.
    let now = unsafe { syncline_now(call.get_connection()?.handle()) };
    Ok(u64::try_from(now - UNIX_EPOCH).unwrap_or(0))
}

fn parse(call: &Context<'_>) -> Option<Uuid> {
    match call.get_raw(0) {
        ValueRef::Text(text) => Uuid::try_parse_ascii(text).ok(),
        ValueRef::Blob(bytes) => Uuid::from_slice(bytes).ok(),
        _ => None,
    }
}
