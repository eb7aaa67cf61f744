//! What all functions share: their flags, and reading their arguments.

use std::borrow::Cow;

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Error, Result};

/// Clients' connections do not trust the schema, which may therefore call only innocuous functions.
pub(super) const VARYING: FunctionFlags =
    FunctionFlags::SQLITE_UTF8.union(FunctionFlags::SQLITE_INNOCUOUS);
pub(super) const PURE: FunctionFlags = VARYING.union(FunctionFlags::SQLITE_DETERMINISTIC);

/// A function's name, its number of arguments, and its body. It returns NULL if an argument is NULL.
pub(super) type Scalar = (&'static str, i32, fn(&Context<'_>) -> Result<Value>);

pub(super) fn failure(message: impl Into<String>) -> Error {
    Error::UserFunctionError(message.into().into())
}

/// An argument as bytes. A number counts as its text.
pub(super) fn bytes<'a>(call: &'a Context<'_>, index: usize) -> Cow<'a, [u8]> {
    match call.get_raw(index) {
        ValueRef::Null => Cow::Borrowed(&[]),
        ValueRef::Integer(number) => number.to_string().into_bytes().into(),
        ValueRef::Real(number) => format!("{number:?}").into_bytes().into(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => bytes.into(),
    }
}

pub(super) fn text<'a>(call: &'a Context<'_>, index: usize) -> Cow<'a, str> {
    match bytes(call, index) {
        Cow::Borrowed(bytes) => String::from_utf8_lossy(bytes),
        Cow::Owned(digits) => String::from_utf8_lossy(&digits).into_owned().into(),
    }
}

/// An argument as a number. Text is accepted, because drivers send decimals as text.
pub(super) fn real(call: &Context<'_>, index: usize) -> Result<f64> {
    match call.get_raw(index) {
        ValueRef::Integer(number) => Ok(number as f64),
        ValueRef::Real(number) => Ok(number),
        _ => text(call, index).trim().parse().map_err(|_| not_a("a number", index)),
    }
}

pub(super) fn integer(call: &Context<'_>, index: usize) -> Result<i64> {
    match call.get_raw(index) {
        ValueRef::Integer(number) => Ok(number),
        ValueRef::Real(number) if (number as i64) as f64 == number => Ok(number as i64),
        _ => text(call, index).trim().parse().map_err(|_| not_a("an integer", index)),
    }
}

fn not_a(kind: &str, index: usize) -> Error {
    failure(format!("argument {} of the function must be {kind}", index + 1))
}
