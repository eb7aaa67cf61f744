//! Turns the texts of a logged row into the canonical key that reading the row would give, or into the whole
//! canonical row if it has no key.

use syncline_base::change::Value;

use super::event::{Field, RowChange, Tuple};
use crate::endpoint::canon::{self, form};
use crate::endpoint::postgres::base::Base;
use crate::endpoint::postgres::canonical::MINUS_ZERO;
use crate::endpoint::postgres::literal;
use crate::endpoint::{Key, Row, Type};

/// How to find the keys of one table or partition in the log.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct KeyLayout {
    /// The followed table that the rows belong to.
    pub table: String,
    /// The catalog's version of the table or partition.
    pub version: i64,
    /// Empty if the log has no usable key.
    pub columns: Vec<KeyColumn>,
    /// Whether the replica identity includes the key, so that updates and deletes show the old key.
    pub logs_old_key: bool,
    /// All synced columns, if the table has no key and takes its inserted rows from the log. Otherwise empty.
    pub row: Vec<KeyColumn>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct KeyColumn {
    pub name: String,
    pub base: Base,
    pub agreed: Type,
    /// Whether rows are looked up by a literal of the value.
    pub needs_literal: bool,
    pub is_utf8: bool,
}

impl KeyLayout {
    /// The row's keys before and after the change, or `None` if the log does not show them.
    pub fn keys(&self, change: &RowChange<'_>) -> Option<[Option<Key>; 2]> {
        Some(match change {
            RowChange::Insert(new) => [None, Some(self.key(new, None)?)],
            RowChange::Update { .. } | RowChange::Delete(_) if !self.logs_old_key => return None,
            RowChange::Update { old: None, new } => [None, Some(self.key(new, None)?)],
            RowChange::Update { old: Some(old), new } => {
                [Some(self.key(old, None)?), Some(self.key(new, Some(old))?)]
            }
            RowChange::Delete(old) => [Some(self.key(old, None)?), None],
        })
    }

    /// The row that an insert adds to a table without a key, if the log shows all of it.
    pub fn inserted_row(&self, change: &RowChange<'_>) -> Option<Row> {
        let RowChange::Insert(new) = change else { return None };
        let mut row = Row::new();
        for column in &self.row {
            let value = match column.field(new)? {
                Field::Null => Value::Null,
                _ => column.stored_value(column.text(new, None)?)?,
            };
            canon::put_value(&mut row, value.as_ref());
        }
        (!row.is_empty()).then_some(row)
    }

    fn key(&self, tuple: &Tuple<'_>, old: Option<&Tuple<'_>>) -> Option<Key> {
        let mut key = Key::new();
        for column in &self.columns {
            let value = column.value(column.text(tuple, old)?)?;
            canon::put_key_as(&mut key, value.as_ref(), column.agreed);
        }
        (!key.is_empty()).then_some(key)
    }
}

impl KeyColumn {
    fn field<'a>(&self, tuple: &'a Tuple<'_>) -> Option<&'a Field<'a>> {
        tuple.iter().find(|(name, _)| **name == *self.name.as_bytes()).map(|(_, field)| field)
    }

    fn text<'a>(&self, tuple: &'a Tuple<'_>, old: Option<&'a Tuple<'_>>) -> Option<&'a str> {
        match self.field(tuple)? {
            Field::Text(bytes) if self.is_utf8 || bytes.is_ascii() => str::from_utf8(bytes).ok(),
            Field::Unchanged => self.text(old?, None),
            Field::Text(_) | Field::Null => None,
        }
    }

    fn value(&self, text: &str) -> Option<Value> {
        let value = self.conformed(self.parse(text)?);
        // No index lookup finds a key without a literal, such as a date before Christ, so its table is compared.
        (!self.needs_literal || literal::text(self.base, &value).is_some()).then_some(value)
    }

    /// Like `value`, with what a row keeps and a key ignores: padding, a decimal's scale, and the sign of zero.
    fn stored_value(&self, text: &str) -> Option<Value> {
        let is_verbatim = match (self.base, self.agreed) {
            (Base::Char, Type::Stored) | (Base::Numeric, Type::Number { keeps_scale: true }) => {
                true
            }
            (Base::Float4 | Base::Float8, Type::Stored) => text == MINUS_ZERO,
            _ => false,
        };
        Some(self.conformed(if is_verbatim {
            Value::Text(text.to_owned())
        } else {
            self.parse(text)?
        }))
    }

    fn conformed(&self, value: Value) -> Value {
        match form::is_ready(value.as_ref(), self.agreed) {
            true => value,
            false => form::conform(value.as_ref(), self.agreed).into_owned(),
        }
    }

    /// Mirrors how the module `canonical` decodes the binary format.
    fn parse(&self, text: &str) -> Option<Value> {
        Some(match self.base {
            Base::Bool => match text {
                "t" | "true" => Value::Integer(1),
                "f" | "false" => Value::Integer(0),
                _ => return None,
            },
            Base::Int2 | Base::Int4 | Base::Int8 => Value::Integer(text.parse().ok()?),
            Base::Float4 => Value::Real(form::in_digits(text.parse().ok()?)),
            Base::Float8 => Value::Real(text.parse().ok()?),
            Base::Bytea => Value::Blob(hex::decode(text.strip_prefix(r"\x")?).ok()?),
            Base::Char => Value::Text(text.trim_end_matches(' ').to_owned()),
            Base::Other if self.agreed == Type::Integer => super::super::interval::micros(text)
                .map_or_else(|| Value::Text(text.into()), Value::Integer),
            Base::Timestamptz => Value::Text(text.replacen("+00", "", 1)),
            Base::Numeric if text.contains('.') && !matches!(self.agreed, Type::Text { .. }) => {
                Value::Text(text.trim_end_matches('0').trim_end_matches('.').to_owned())
            }
            Base::Numeric
            | Base::Text
            | Base::Uuid
            | Base::Date
            | Base::Time
            | Base::Timestamp
            | Base::Json
            | Base::Other => Value::Text(text.to_owned()),
        })
    }
}
