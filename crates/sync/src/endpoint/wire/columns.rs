//! The rows of a batch, column by column. Values of one column resemble each other, so this compresses much better
//! than rows do.
//!
//! ```text
//! columns   (length · the column's values) · … · the numbers of equal rows, if the table has no key
//! ```
//!
//! Keys are not sent, because the receiver can compute them from the rows.

use syncline_base::error::Result;

use super::super::canon::{self, put_varint, take, take_encoded_value, take_varint};
use super::super::{Key, Plan, Row};
use super::{Kind, RowsWriter, garbled};

/// The bytes of rows after which a frame ends.
const FRAME_BYTES: usize = 512 << 10;
/// The size of the number at the end of a keyless row's key.
const NUMBER_BYTES: usize = 4;

/// The frames for the rows of a batch. Rows that do not fit the plan are sent as they are, for the database to refuse.
pub(crate) fn encode_puts(plan: &Plan, mut puts: &[(Key, Row)]) -> Vec<(Kind, Vec<u8>)> {
    let mut frames = Vec::new();
    while !puts.is_empty() {
        let mut bytes = 0;
        let last = puts.iter().position(|(_, row)| {
            bytes += row.len();
            bytes >= FRAME_BYTES
        });
        let (some, rest) = puts.split_at(last.map_or(puts.len(), |last| last + 1));
        puts = rest;
        if let Some(payload) = encode_columns(plan, some) {
            frames.push((Kind::Columns, payload));
            continue;
        }
        let mut writer = RowsWriter::default();
        for (key, row) in some {
            frames.extend(writer.push(key, row).map(|payload| (Kind::Rows, payload)));
        }
        frames.extend(writer.finish().map(|payload| (Kind::Rows, payload)));
    }
    frames
}

fn encode_columns(plan: &Plan, puts: &[(Key, Row)]) -> Option<Vec<u8>> {
    let mut columns = vec![Vec::new(); plan.columns.len()];
    let mut numbers = Vec::new();
    for (key, row) in puts {
        let mut rest = &row[..];
        for column in &mut columns {
            column.extend_from_slice(take_encoded_value(&mut rest).ok()?);
        }
        let number = key.strip_prefix(&key_of(plan, row).ok()?[..])?;
        if row.is_empty() || !rest.is_empty() || number.len() != number_bytes(plan) {
            return None;
        }
        numbers.extend_from_slice(number);
    }
    let mut payload = Vec::new();
    for column in columns {
        put_varint(&mut payload, column.len() as u64);
        payload.extend(column);
    }
    payload.extend(numbers);
    Some(payload)
}

/// Appends the rows of a frame to `puts`.
pub fn decode_columns(plan: &Plan, mut bytes: &[u8], puts: &mut Vec<(Key, Row)>) -> Result<()> {
    let mut columns = Vec::new();
    for _ in &plan.columns {
        let length = usize::try_from(take_varint(&mut bytes)?).unwrap_or(usize::MAX);
        columns.push(take(&mut bytes, length)?);
    }
    for _ in 0..FRAME_BYTES {
        if columns.iter().all(|column| column.is_empty()) {
            break;
        }
        let mut row = Row::new();
        for column in &mut columns {
            row.extend_from_slice(take_encoded_value(column)?);
        }
        let mut key = key_of(plan, &row)?;
        key.extend_from_slice(take(&mut bytes, number_bytes(plan))?);
        puts.push((key, row));
    }
    match bytes.is_empty() && columns.iter().all(|column| column.is_empty()) {
        true => Ok(()),
        false => Err(garbled("a frame holds too much")),
    }
}

fn number_bytes(plan: &Plan) -> usize {
    if plan.is_multiset() { NUMBER_BYTES } else { 0 }
}

/// A row's key, without the number that tells equal keyless rows apart.
fn key_of(plan: &Plan, mut row: &[u8]) -> Result<Key> {
    if plan.is_multiset() {
        return Ok(canon::hash(row).to_bytes().to_vec());
    }
    let values = (0..plan.key).map(|_| canon::take_value(&mut row)).collect::<Result<Vec<_>>>()?;
    Ok(plan.key_of(&values))
}
