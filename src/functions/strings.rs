//! Functions of text. Lengths count characters.

use regex::{Regex, RegexBuilder};
use rusqlite::functions::Context;
use rusqlite::limits::Limit;
use rusqlite::types::Value;
use rusqlite::{Error, Result, ffi};

use super::call::{Scalar, failure, integer, text};

/// Matching takes time in proportion to the compiled pattern's size times the text's length.
const MAX_COMPILED_BYTES: usize = 4 << 20;
const MAX_PATTERN_BYTES: usize = 50_000;

pub(super) const ALL: &[Scalar] = &[
    ("regexp", 2, |call| matches(call, false)),
    ("regexpi", 2, |call| matches(call, true)),
    ("lpad", 3, |call| padded(call).map(|(text, padding)| (padding + &text).into())),
    ("rpad", 3, |call| padded(call).map(|(text, padding)| (text + &padding).into())),
    ("repeat", 2, repeat),
    ("reverse", 1, |call| Ok(text(call, 0).chars().rev().collect::<String>().into())),
];

fn matches(call: &Context<'_>, ignores_case: bool) -> Result<Value> {
    // SQLite keeps a constant pattern for the rest of the statement.
    let pattern = match call.get_aux::<Regex>(0)? {
        Some(pattern) => pattern,
        None => call.set_aux(0, compile(&text(call, 0), ignores_case)?)?,
    };
    Ok(pattern.is_match(&text(call, 1)).into())
}

fn compile(pattern: &str, ignores_case: bool) -> Result<Regex> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(failure(format!("a REGEXP pattern may have {MAX_PATTERN_BYTES} bytes")));
    }
    let mut builder = RegexBuilder::new(pattern);
    builder.case_insensitive(ignores_case).size_limit(MAX_COMPILED_BYTES);
    builder.build().map_err(|error| {
        // The lines before the last repeat the pattern.
        let explanation = error.to_string();
        let reason = explanation.lines().last().unwrap_or_default().trim_start_matches("error: ");
        failure(format!("the REGEXP pattern is refused: {reason}"))
    })
}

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
