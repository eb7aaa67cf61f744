//! Parameters of statements: values, and arrays of them.
//!
//! A value travels in the type that the statement gives the parameter. What it may not hold was refused
//! before, so a mismatch here is a mistake of ours.

use std::error::Error as StdError;
use std::fmt;

use bytes::{BufMut, BytesMut};
use syncline_base::change::{Value, ValueRef, decimal};
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};

pub(crate) struct BoundValue(pub Value);

#[derive(Debug)]
pub(crate) enum Parameter {
    One(BoundValue),
    /// A column of many rows.
    Many(Vec<BoundValue>),
}

impl fmt::Debug for BoundValue {
    /// Keeps user data out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

impl Parameter {
    /// About how many bytes it takes to send.
    pub fn size(&self) -> usize {
        let size = |value: &BoundValue| match &value.0 {
            Value::Text(text) => 4 + text.len(),
            Value::Blob(blob) => 4 + blob.len(),
            Value::Null | Value::Integer(_) | Value::Real(_) => 12,
        };
        match self {
            Parameter::One(value) => size(value),
            Parameter::Many(values) => values.iter().map(size).sum(),
        }
    }

    /// The type that a value of ours has by itself.
    pub fn own_type(&self) -> Type {
        match self {
            Parameter::One(BoundValue(Value::Integer(_))) => Type::INT8,
            Parameter::One(BoundValue(Value::Real(_))) => Type::FLOAT8,
            Parameter::One(BoundValue(Value::Blob(_))) => Type::BYTEA,
            Parameter::One(BoundValue(Value::Null | Value::Text(_))) | Parameter::Many(_) => {
                Type::TEXT
            }
        }
    }
}

impl From<ValueRef<'_>> for Parameter {
    fn from(value: ValueRef<'_>) -> Self {
        Parameter::One(BoundValue(value.to_owned()))
    }
}

/// An unsigned number, stored with the same bits as a `bigint`.
pub(crate) fn int(n: u64) -> Parameter {
    ValueRef::Integer(n as i64).into()
}

pub(crate) fn text(text: &str) -> Parameter {
    ValueRef::Text(text).into()
}

pub(crate) fn bytes(bytes: &[u8]) -> Parameter {
    ValueRef::Blob(bytes).into()
}

type EncodeResult = Result<IsNull, Box<dyn StdError + Sync + Send>>;

impl ToSql for BoundValue {
    fn to_sql(&self, to: &Type, out: &mut BytesMut) -> EncodeResult {
        let number = matches!(self.0, Value::Integer(_) | Value::Real(_));
        match &self.0 {
            Value::Null => return Ok(IsNull::Yes),
            value if number && *to == Type::TEXT => {
                out.put_slice(decimal::text(value.as_ref()).as_bytes());
            }
            Value::Integer(n) if *to == Type::INT8 => out.put_i64(*n),
            Value::Integer(n) if *to == Type::BOOL => out.put_u8(u8::from(*n != 0)),
            Value::Real(r) if *to == Type::FLOAT8 => out.put_f64(*r),
            Value::Text(text) if *to == Type::TEXT => out.put_slice(text.as_bytes()),
            Value::Blob(blob) if *to == Type::BYTEA => out.put_slice(blob),
            _ => return Err(format!("a value of another class was sent as {to}").into()),
        }
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

impl ToSql for Parameter {
    fn to_sql(&self, to: &Type, out: &mut BytesMut) -> EncodeResult {
        match self {
            Parameter::One(value) => value.to_sql(to, out),
            Parameter::Many(values) => values.to_sql(to, out),
        }
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}
