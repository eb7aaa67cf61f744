//! Records: the values of one row.
//!
//! ```text
//! record   length of the header ‖ serial type ‖ … ‖ value ‖ …
//! ```

use super::bytes::{damaged, varint};
use crate::change::ValueRef;
use crate::error::Result;

/// A value's serial type, and where it stands.
pub struct Field {
    serial: u64,
    start: usize,
    pub end: usize,
}

pub fn split(record: &[u8], fields: &mut Vec<Field>) -> Result<()> {
    fields.clear();
    let mut rest = record;
    let header = usize::try_from(varint(&mut rest)?).map_err(|_| damaged())?;
    let begin = record.len() - rest.len();
    let mut types = record.get(begin..header).ok_or_else(damaged)?;
    let mut start = header;
    while !types.is_empty() {
        let serial = varint(&mut types)?;
        let end = start.checked_add(size(serial)?).filter(|end| *end <= record.len());
        let end = end.ok_or_else(damaged)?;
        fields.push(Field { serial, start, end });
        start = end;
    }
    Ok(())
}

fn size(serial: u64) -> Result<usize> {
    Ok(match serial {
        0 | 8 | 9 => 0,
        1..=4 => serial as usize,
        5 => 6,
        6 | 7 => 8,
        10 | 11 => return Err(damaged()),
        _ => usize::try_from((serial - 12) / 2).map_err(|_| damaged())?,
    })
}

impl Field {
    /// The bytes of a text, in the file's encoding. None for any other value.
    pub fn text<'r>(&self, record: &'r [u8]) -> Option<&'r [u8]> {
        let is_text = self.serial >= 13 && self.serial % 2 == 1;
        record.get(self.start..self.end).filter(|_| is_text)
    }

    /// The value in a UTF-8 file. `is_real` says that the column has REAL affinity.
    #[inline(always)]
    pub fn value<'r>(&self, record: &'r [u8], is_real: bool) -> Result<ValueRef<'r>> {
        let bytes = record.get(self.start..self.end).ok_or_else(damaged)?;
        Ok(match self.serial {
            0 => ValueRef::Null,
            7 => match f64::from_bits(bits(bytes)) {
                real if real.is_nan() => ValueRef::Null,
                real => ValueRef::Real(real),
            },
            1..=9 => {
                let integer = match self.serial {
                    8 => 0,
                    9 => 1,
                    _ => signed(bytes),
                };
                if is_real { ValueRef::Real(integer as f64) } else { ValueRef::Integer(integer) }
            }
            odd if odd % 2 == 1 => text(bytes),
            _ => ValueRef::Blob(bytes),
        })
    }
}

/// Up to eight bytes, big-endian.
fn bits(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |n, byte| n << 8 | u64::from(*byte))
}

/// The same with its sign.
fn signed(bytes: &[u8]) -> i64 {
    let unused = 64 - 8 * bytes.len() as u32;
    (bits(bytes) << unused) as i64 >> unused
}

/// Text that is not UTF-8 counts as the bytes that it is.
pub fn text(bytes: &[u8]) -> ValueRef<'_> {
    match std::str::from_utf8(bytes) {
        Ok(text) => ValueRef::Text(text),
        Err(_) => ValueRef::Blob(bytes),
    }
}
