//! Turns row images into canonical keys, and the inserts of a table without a key into canonical rows.
//!
//! A key must have exactly the bytes that reading its row gives, or a change is silently missed. So each type is listed
//! here together with its encoding, and any other combination has no key.

use std::net::Ipv4Addr;

use syncline_base::change::Value;
use syncline_base::error::Result;
use uuid::Uuid;

use super::super::declared::Declared;
use super::super::value::{as_printed, bits, printed_scale, unsigned};
use super::charset::Charset;
use super::input::Input;
use super::rows::{Cell, Encoding, LoggedColumn, Rows};
use super::scalar;
use crate::endpoint::canon::{self, form};
use crate::endpoint::ddl::tokens::{DdlToken, closing, listed, tokenize};
use crate::endpoint::watch::Followed;
use crate::endpoint::{Column, Engine, Key, Row, Type};

/// MariaDB's mark on a time type in its old format. The log does not give the size of its fraction.
const OLD_FORMAT: &str = "/* mariadb-5.3 */";

/// What the catalog adds to a column's encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Meaning {
    Integer {
        is_unsigned: bool,
    },
    /// The encoding says everything.
    Scalar,
    Text(Charset),
    Bytes,
    Labels(Vec<String>),
    Uuid,
    Inet4,
}

impl Meaning {
    fn of(column: &Column, charset: Option<Charset>) -> Option<Meaning> {
        let declared = Declared::of(&column.declared);
        Some(match declared.word {
            _ if column.declared.contains(OLD_FORMAT) => return None,
            "decimal" if column.declared.contains("zerofill") => return None,
            "decimal" | "float" | "double" | "bit" | "date" | "time" | "datetime" | "timestamp" => {
                Meaning::Scalar
            }
            "year" if declared.size == Some(2) => return None,
            "year" => Meaning::Scalar,
            "enum" | "set" if declared.collation? == "binary" => return None,
            "enum" | "set" => Meaning::Labels(labels(&column.declared)?),
            "uuid" => Meaning::Uuid,
            "inet4" => Meaning::Inet4,
            _ if declared.is_integer() => Meaning::Integer { is_unsigned: declared.is_unsigned },
            _ if declared.is_text() => Meaning::Text(charset?),
            _ if declared.holds_bytes() => Meaning::Bytes,
            _ => return None,
        })
    }

    fn value(&self, encoding: Encoding, stored: &[u8]) -> Option<Value> {
        let number = || Input(stored).integer(stored.len());
        let padded =
            |size: usize| Some([stored, &vec![0; size.checked_sub(stored.len())?]].concat());
        Some(match (self, encoding) {
            (Meaning::Integer { is_unsigned: true }, Encoding::Integer) => unsigned(number()?),
            (Meaning::Integer { is_unsigned: false }, Encoding::Integer) => {
                let unused_bits = 64 - 8 * stored.len();
                Value::Integer((number()? << unused_bits) as i64 >> unused_bits)
            }
            (Meaning::Scalar, _) => scalar_value(encoding, stored)?,
            (Meaning::Text(charset), Encoding::Bytes) => Value::Text(charset.decode(stored)?),
            (Meaning::Text(charset), Encoding::Padded(_)) => {
                Value::Text(charset.decode(stored)?.trim_end_matches(' ').to_owned())
            }
            (Meaning::Bytes, Encoding::Bytes) => Value::Blob(stored.to_vec()),
            (Meaning::Bytes, Encoding::Padded(size)) => Value::Blob(padded(size)?),
            (Meaning::Labels(labels), Encoding::Enum) => {
                Value::Text(labels.get(number()?.checked_sub(1)? as usize)?.clone())
            }
            (Meaning::Labels(labels), Encoding::Set) => {
                let members = number()?;
                let chosen =
                    labels.iter().zip(0..u64::BITS).filter(|(_, bit)| members >> bit & 1 == 1);
                Value::Text(chosen.map(|(label, _)| label.as_str()).collect::<Vec<_>>().join(","))
            }
            (Meaning::Uuid, Encoding::Padded(16)) => {
                Value::Text(Uuid::from_slice(&padded(16)?).ok()?.to_string())
            }
            (Meaning::Inet4, Encoding::Padded(4)) => {
                Value::Text(Ipv4Addr::from(bits(&padded(4)?) as u32).to_string())
            }
            _ => return None,
        })
    }
}

fn scalar_value(encoding: Encoding, stored: &[u8]) -> Option<Value> {
    Some(match encoding {
        Encoding::Float => {
            Value::Real(form::in_digits(f32::from_le_bytes(stored.try_into().ok()?)))
        }
        Encoding::Double => Value::Real(f64::from_le_bytes(stored.try_into().ok()?)),
        Encoding::Decimal { whole, scale } => {
            Value::Text(scalar::decimal(stored, whole.into(), scale.into())?)
        }
        Encoding::Bit => unsigned(bits(stored)),
        Encoding::Year if stored == [0] => Value::Integer(0),
        Encoding::Year => unsigned(1900 + bits(stored)),
        Encoding::Date => Value::Text(scalar::date(Input(stored).integer(3)?)),
        Encoding::Time => Value::Text(scalar::time(stored)?),
        Encoding::Datetime => Value::Text(scalar::datetime(stored)?),
        Encoding::Timestamp => Value::Text(scalar::timestamp(stored)?),
        _ => return None,
    })
}

/// The labels of `enum('a','it''s')`. The catalog escapes some characters, and replaces others by question marks.
fn labels(declared: &str) -> Option<Vec<String>> {
    if declared.contains(['?', '\\']) {
        return None;
    }
    let tokens = tokenize(declared, Engine::Mysql)?;
    let label = |item: &[DdlToken]| match item {
        // The server does not always write a comma after an empty member.
        [DdlToken::Text(label)] if label.is_empty() && declared.starts_with("set") => None,
        [DdlToken::Text(label)] => Some(label.clone()),
        _ => None,
    };
    listed(tokens.get(2..closing(&tokens, 1)?)?).into_iter().map(label).collect()
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyColumn {
    position: usize,
    meaning: Meaning,
    agreed: Type,
    printed_scale: Option<u32>,
}

impl KeyColumn {
    fn value(&self, columns: &[LoggedColumn], cell: Cell<'_>) -> Option<Value> {
        let mut value = match cell {
            Cell::Absent => return None,
            Cell::Null => Value::Null,
            Cell::Stored(stored) => self.meaning.value(columns[self.position].encoding, stored)?,
        };
        if let (Value::Real(real), Some(scale)) = (&mut value, self.printed_scale) {
            *real = as_printed(*real, scale);
        }
        if !form::is_ready(value.as_ref(), self.agreed) {
            let conformed = form::conform(value.as_ref(), self.agreed).into_owned();
            value = conformed;
        }
        Some(value)
    }
}

/// What happened to one row.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RowChange {
    InsertedOrDeleted(Key),
    Updated(Key),
    Rekeyed(Key, Key),
    InsertedWithoutKey(Row),
}

/// Where a table's key is in its row images, according to the present catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyLayout {
    /// All synced columns, if the table is keyless.
    key: Vec<KeyColumn>,
    /// Such a table has only its inserts read.
    pub is_keyless: bool,
    /// For each column of the catalog, whether it is a TIMESTAMP.
    timestamps: Vec<bool>,
    /// Whether MySQL hides the primary keys that it generates, which come first.
    may_hide_first_column: bool,
}

impl KeyLayout {
    /// Returns `None` if the log shows neither the table's keys nor its inserted rows.
    pub fn new(
        followed: &Followed,
        may_hide_first_column: bool,
        charset_of: &mut dyn FnMut(&str) -> Result<Charset>,
    ) -> Result<Option<KeyLayout>> {
        let Followed { table, plan, takes_logged_rows } = followed;
        let is_old = |column: &Column| column.declared.contains(OLD_FORMAT);
        let is_keyless = plan.is_multiset();
        if is_keyless && !takes_logged_rows
            || table.columns.iter().any(|column| is_old(column) && column.declared.contains('('))
        {
            return Ok(None);
        }
        let mut key = Vec::new();
        for planned in if is_keyless { &plan.columns[..] } else { &plan.columns[..plan.key] } {
            let Some(position) =
                table.columns.iter().position(|column| column.name == planned.name)
            else {
                return Ok(None);
            };
            let column = &table.columns[position];
            let charset =
                Declared::of(&column.declared).collation.map(&mut *charset_of).transpose()?;
            let Some(meaning) = Meaning::of(column, charset) else { return Ok(None) };
            key.push(KeyColumn {
                position,
                meaning,
                agreed: planned.agreed,
                printed_scale: printed_scale(planned),
            });
        }
        let is_timestamp =
            |column: &Column| column.declared.starts_with("timestamp") && !is_old(column);
        let timestamps = table.columns.iter().map(is_timestamp).collect();
        Ok(Some(KeyLayout { key, is_keyless, timestamps, may_hide_first_column }))
    }

    /// The log also has columns that the catalog hides. Those of indexes come last. Those of MariaDB's system
    /// versioning are timestamps, which would show if they came earlier.
    fn matches(&self, columns: &[LoggedColumn]) -> bool {
        let Some((visible, hidden)) = columns.split_at_checked(self.timestamps.len()) else {
            return false;
        };
        let timestamps = visible.iter().map(|column| column.encoding == Encoding::Timestamp);
        hidden.is_empty()
            || !self.may_hide_first_column && timestamps.eq(self.timestamps.iter().copied())
    }

    /// Reports each row of the event. Returns `None` if a key is missing or unreadable, or if `sink` gives up.
    pub fn read(
        &self,
        rows: &Rows<'_>,
        columns: &[LoggedColumn],
        sink: &mut dyn FnMut(RowChange) -> Option<()>,
    ) -> Option<()> {
        if !self.matches(columns) || self.is_keyless && !rows.is_insert() {
            return None;
        }
        rows.images(columns, &mut |before, after| {
            if self.is_keyless {
                return sink(RowChange::InsertedWithoutKey(self.encode_row(columns, before)?));
            }
            let old = self.encode(columns, |i| before[i])?;
            let Some(after) = after else { return sink(RowChange::InsertedOrDeleted(old)) };
            // A minimal image omits the columns that the update did not set.
            let updated = |i: usize| if after[i] == Cell::Absent { before[i] } else { after[i] };
            if self.key.iter().all(|column| updated(column.position) == before[column.position]) {
                return sink(RowChange::Updated(old));
            }
            sink(RowChange::Rekeyed(old, self.encode(columns, updated)?))
        })
    }

    fn encode<'a>(
        &self,
        columns: &[LoggedColumn],
        cell: impl Fn(usize) -> Cell<'a>,
    ) -> Option<Key> {
        let mut key = Key::new();
        for column in &self.key {
            let value =
                column.value(columns, cell(column.position)).filter(|it| *it != Value::Null)?;
            canon::put_key_as(&mut key, value.as_ref(), column.agreed);
        }
        Some(key)
    }

    fn encode_row(&self, columns: &[LoggedColumn], cells: &[Cell<'_>]) -> Option<Row> {
        let mut row = Row::new();
        for column in &self.key {
            canon::put_value(&mut row, column.value(columns, cells[column.position])?.as_ref());
        }
        Some(row)
    }
}
