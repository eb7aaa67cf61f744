//! Makes the rows of one table of its records, as SQL would read them and as a copy can hold them.
//!
//! Two kinds of value change on the way, and count as inexact. Text that is not valid in the file's encoding becomes a
//! blob of the same bytes, which an export can make text again. A whole real in a numeric column, which only CREATE TABLE AS stores, becomes an integer.

use std::borrow::Cow;

use syncline_base::change::affinity::Affinity;
use syncline_base::change::{Encoder, KeyKind, TableShape, Value, ValueRef};
use syncline_base::error::Result;
use syncline_base::sqlite_format::{Field, TreeKind, damaged, split};

use crate::Encoding;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::defaults::{declared_defaults, plain_type, value_if_added};
use crate::sqlite::schema::keys::key_indexes;

struct DecodedColumn {
    /// Its place in a record; none if it is the rowid.
    field: Option<usize>,
    affinity: Affinity,
    /// Its value in a record that was written before the column was added.
    default: Value,
    /// Replaces `default` if that is a text that is not UTF-8.
    invalid_default: Option<Vec<u8>>,
}

pub(super) struct RowDecoder {
    pub shape: TableShape,
    pub kind: TreeKind,
    pub encoding: Encoding,
    /// One for each value of a row.
    columns: Vec<DecodedColumn>,
    key: Vec<usize>,
}

/// A value as the copies hold it.
pub(super) enum Mirrored<'a> {
    Exact(ValueRef<'a>),
    Text(Cow<'a, str>),
    Inexact(ValueRef<'a>),
    /// Text of a UTF-8 file that is not UTF-8.
    InvalidText(&'a [u8]),
}

impl Mirrored<'_> {
    pub fn value(&self) -> ValueRef<'_> {
        match self {
            Mirrored::Exact(value) | Mirrored::Inexact(value) => *value,
            Mirrored::Text(text) => ValueRef::Text(text),
            Mirrored::InvalidText(bytes) => ValueRef::Blob(bytes),
        }
    }
}

pub(super) fn encoded<'a>(values: impl IntoIterator<Item = ValueRef<'a>>) -> Vec<u8> {
    let mut encoder = Encoder::default();
    for value in values {
        encoder.value(value);
    }
    encoder.0
}

impl RowDecoder {
    pub fn new(source: Db, shape: &TableShape, encoding: Encoding) -> Result<RowDecoder> {
        // A table WITHOUT ROWID stores its key first. No record has the VIRTUAL columns.
        let in_record: Vec<usize> = if shape.without_rowid {
            let sql = "SELECT cid FROM pragma_index_xinfo(?1, 'main') ORDER BY seqno";
            source.query_all(sql, &[ValueRef::Text(&shape.name)], |row| Ok(row.i64(0) as usize))?
        } else {
            (0..shape.columns.len()).filter(|index| !shape.columns[*index].is_virtual()).collect()
        };

        let rowid = || DecodedColumn {
            field: None,
            affinity: Affinity::Integer,
            default: Value::Null,
            invalid_default: None,
        };
        let mut columns = Vec::new();
        if shape.keyed_by_rowid() {
            columns.push(rowid());
        }
        let defaults = declared_defaults(source, shape)?;
        for (index, column) in shape.stored_columns() {
            if shape.key == KeyKind::Alias(index) {
                columns.push(rowid());
                continue;
            }
            let default = value_if_added(shape, index, &defaults[index])?.unwrap_or(Value::Null);
            let is_text = matches!(default, Value::Text(_));
            columns.push(DecodedColumn {
                field: Some(in_record.iter().position(|it| *it == index).ok_or_else(damaged)?),
                affinity: Affinity::of(&plain_type(shape, column)),
                default,
                invalid_default: if is_text {
                    invalid_default(source, shape, index)?
                } else {
                    None
                },
            });
        }
        Ok(RowDecoder {
            kind: if shape.without_rowid { TreeKind::Index } else { TreeKind::Table },
            key: key_indexes(shape),
            shape: shape.clone(),
            encoding,
            columns,
        })
    }

    /// `fields` is a buffer.
    pub fn row<'a>(
        &'a self,
        rowid: i64,
        record: &'a [u8],
        fields: &mut Vec<Field>,
    ) -> Result<Vec<Mirrored<'a>>> {
        split(record, fields)?;
        if fields.last().is_none_or(|last| last.end != record.len()) {
            return Err(damaged());
        }
        let mut row = Vec::with_capacity(self.columns.len());
        for (place, column) in self.columns.iter().enumerate() {
            row.push(match column.field.map(|index| fields.get(index)) {
                None => Mirrored::Exact(ValueRef::Integer(rowid)),
                Some(None) => match &column.invalid_default {
                    Some(bytes) => self.text(bytes),
                    None => Mirrored::Exact(column.default.as_ref()),
                },
                Some(Some(field)) => match field.text(record) {
                    Some(bytes) => self.text(bytes),
                    None => self.other_value(
                        place,
                        field.value(record, column.affinity == Affinity::Real)?,
                    ),
                },
            });
        }
        Ok(row)
    }

    /// The name of the column at this place of a row.
    pub fn column_name(&self, place: usize) -> &str {
        let place = place - usize::from(self.shape.keyed_by_rowid());
        &self.shape.stored_columns().nth(place).expect("a row has the stored columns").1.name
    }

    pub fn key_of(&self, row: &[ValueRef<'_>]) -> Vec<u8> {
        encoded(self.key.iter().map(|place| row[*place]))
    }

    pub fn text<'a>(&self, bytes: &'a [u8]) -> Mirrored<'a> {
        let encoding = match self.encoding {
            Encoding::Utf8 => {
                return std::str::from_utf8(bytes)
                    .map_or(Mirrored::InvalidText(bytes), |text| Mirrored::Text(text.into()));
            }
            Encoding::Utf16Le => encoding_rs::UTF_16LE,
            Encoding::Utf16Be => encoding_rs::UTF_16BE,
        };
        let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
        text.map_or(Mirrored::Inexact(ValueRef::Blob(bytes)), Mirrored::Text)
    }

    /// For a value that is not text, at this place of a row.
    pub fn other_value<'a>(&self, place: usize, value: ValueRef<'a>) -> Mirrored<'a> {
        let is_numeric =
            matches!(self.columns[place].affinity, Affinity::Integer | Affinity::Numeric);
        match value {
            // SQLite 3.55 keeps a bound -0.0, which earlier versions store as 0. That is no reason to refuse a restore.
            ValueRef::Real(real) if is_numeric && real == 0.0 && real.is_sign_negative() => {
                Mirrored::Exact(ValueRef::Integer(0))
            }
            ValueRef::Real(real)
                if is_numeric && real.fract() == 0.0 && real.abs() < i64::MAX as f64 =>
            {
                Mirrored::Inexact(ValueRef::Integer(real as i64))
            }
            _ => Mirrored::Exact(value),
        }
    }
}

/// The bytes of a column's default, if that is a quoted string that is not UTF-8.
fn invalid_default(source: Db, shape: &TableShape, column: usize) -> Result<Option<Vec<u8>>> {
    let sql = "SELECT dflt_value FROM pragma_table_xinfo(?1, 'main') WHERE cid = ?2";
    let args = [ValueRef::Text(&shape.name), ValueRef::Integer(column as i64)];
    Ok(source.query_row(sql, &args, |row| Ok(row.invalid_text(0).and_then(unquoted)))?.flatten())
}

fn unquoted(literal: &[u8]) -> Option<Vec<u8>> {
    let [quote @ (b'\'' | b'"'), inside @ .., last] = literal else { return None };
    // A doubled quote leaves an empty piece between its two halves.
    let pieces: Vec<&[u8]> = inside.split(|byte| byte == quote).step_by(2).collect();
    (last == quote).then(|| pieces.join(quote))
}
