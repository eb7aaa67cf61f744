//! The values of index entries, ordered as Syncline's SQLite orders them.

use std::borrow::Cow;
use std::cmp::Ordering;

use syncline_base::change::{RowHasher, ValueRef};
use syncline_base::error::Result;
use syncline_base::sqlite_format::Field;

use crate::Encoding;
use crate::sqlite::raw::RawStatement;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Collation {
    Binary,
    NoCase,
    RightTrim,
}

impl Collation {
    /// The copies have no index with any other collation.
    pub fn named(name: &str) -> Collation {
        match name.to_ascii_uppercase().as_str() {
            "NOCASE" => Collation::NoCase,
            "RTRIM" => Collation::RightTrim,
            _ => Collation::Binary,
        }
    }

    /// Only BINARY compares UTF-16 as it is stored.
    fn compare(self, left: &[u8], right: &[u8], encoding: Encoding) -> Ordering {
        match self {
            Collation::Binary => left.cmp(right),
            Collation::NoCase => compare_nocase(&utf8(left, encoding), &utf8(right, encoding)),
            Collation::RightTrim => {
                trimmed(&utf8(left, encoding)).cmp(trimmed(&utf8(right, encoding)))
            }
        }
    }
}

fn compare_nocase(left: &[u8], right: &[u8]) -> Ordering {
    let mut pairs =
        left.iter().map(u8::to_ascii_lowercase).zip(right.iter().map(u8::to_ascii_lowercase));
    // After a NUL, only the lengths count.
    let deciding = pairs.find(|(left, right)| left != right || *left == 0).unwrap_or_default();
    (deciding.0, left.len()).cmp(&(deciding.1, right.len()))
}

fn trimmed(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)]
}

fn utf8(text: &[u8], encoding: Encoding) -> Cow<'_, [u8]> {
    let encoding = match encoding {
        Encoding::Utf8 => return Cow::Borrowed(text),
        Encoding::Utf16Le => encoding_rs::UTF_16LE,
        Encoding::Utf16Be => encoding_rs::UTF_16BE,
    };
    // SQLite ignores an odd last byte.
    let (decoded, _) = encoding.decode_without_bom_handling(&text[..text.len() / 2 * 2]);
    Cow::Owned(decoded.into_owned().into_bytes())
}

/// The variants are in SQLite's order.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum IndexValue<'a> {
    Null,
    /// The nearest real, and what an integer differs from that by. So 1 and 1.0 are equal, as they are in an index.
    Number(f64, i64),
    /// In the file's encoding, valid or not.
    Text(&'a [u8]),
    Blob(&'a [u8]),
}

impl<'a> IndexValue<'a> {
    pub fn of_field(field: &Field, record: &'a [u8]) -> Result<Self> {
        match field.text(record) {
            Some(text) => Ok(IndexValue::Text(text)),
            None => field.value(record, false).map(IndexValue::of),
        }
    }

    pub fn of_column(row: &'a RawStatement, column: usize, encoding: Encoding) -> Result<Self> {
        match row.stored_text(column, encoding) {
            Some(text) => Ok(IndexValue::Text(text)),
            None => row.value(column).map(IndexValue::of),
        }
    }

    fn of(value: ValueRef<'a>) -> Self {
        match value {
            ValueRef::Null => IndexValue::Null,
            ValueRef::Integer(integer) => {
                let nearest = integer as f64;
                IndexValue::Number(nearest, (i128::from(integer) - nearest as i128) as i64)
            }
            // The addition turns -0.0 into 0.0.
            ValueRef::Real(real) => IndexValue::Number(real + 0.0, 0),
            ValueRef::Text(text) => IndexValue::Text(text.as_bytes()),
            ValueRef::Blob(blob) => IndexValue::Blob(blob),
        }
    }

    pub fn compare(self, other: Self, collation: Collation, encoding: Encoding) -> Ordering {
        match (self, other) {
            (Self::Text(left), Self::Text(right)) => collation.compare(left, right, encoding),
            _ => self.partial_cmp(&other).expect("a NaN is read as NULL"),
        }
    }

    pub fn add_to(self, hasher: &mut RowHasher) {
        let (value, detail) = match self {
            IndexValue::Null => (ValueRef::Null, 0),
            IndexValue::Number(nearest, rest) => (ValueRef::Real(nearest), rest),
            IndexValue::Text(text) => (ValueRef::Blob(text), 1),
            IndexValue::Blob(blob) => (ValueRef::Blob(blob), 0),
        };
        hasher.push(value);
        hasher.push(ValueRef::Integer(detail));
    }
}
