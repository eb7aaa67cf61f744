//! Functions of text. Lengths count characters.

use rusqlite::functions::Context;
use rusqlite::limits::Limit;
use rusqlite::types::Value;
use rusqlite::{Error, Result, ffi};

use super::call::{Scalar, integer, text};

pub(super) const ALL: &[Scalar] = &[
    ("lpad", 3, |call| padded(call).map(|(text, padding)| (padding + &text).into())),
    ("rpad", 3, |call| padded(call).map(|(text, padding)| (text + &padding).into())),
    ("repeat", 2, repeat),
    ("reverse", 1, |call| Ok(text(call, 0).chars().rev().collect::<String>().into())),
];

/// The text, cut to the length that is asked for, and the padding that it lacks.
fn padded(call: &Context<'_>) -> Result<(String, String)> {
    let length = count(call, 1)?;
    let kept: String = text(call, 0).chars().take(length).collect();
    let missing = length - kept.chars().count();
    let filler = text(call, 2);
    check_length(call, (missing / filler.chars().count().max(1)).saturating_mul(filler.len()))?;
    Ok((kept, filler.chars().cycle().take(missing).collect()))
}

fn repeat(call: &Context<'_>) -> Result<Value> {
    let piece = text(call, 0);
    let times = count(call, 1)?;
    check_length(call, piece.len().saturating_mul(times))?;
    Ok(piece.repeat(times).into())
}

/// A negative count is zero.
fn count(call: &Context<'_>, index: usize) -> Result<usize> {
    Ok(usize::try_from(integer(call, index)?).unwrap_or(0))
}

/// SQLite would refuse the result only after it has been allocated.
fn check_length(call: &Context<'_>, bytes: usize) -> Result<()> {
    // SAFETY: the connection is used only within this call.
    let limit = unsafe { call.get_connection()? }.limit(Limit::SQLITE_LIMIT_LENGTH)?;
    if bytes <= limit as usize {
        return Ok(());
    }
    let message = Some("string or blob too big".into());
    Err(Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_TOOBIG), message))
}
