//! Counts the values of a table that the copies do not hold as the source does.
//!
//! Text that is not UTF-8 is a blob in the copies. If its column has no real blob that is not UTF-8 either, the bytes alone
//! show which values are text, and an export can put that right.

use std::collections::BTreeMap;

use syncline_base::change::ValueRef;

use super::decoder::Mirrored;

const INVALID_TEXT: u8 = 0;
const BINARY_BLOB: u8 = 1;
const OTHER: u8 = 2;

/// Three bytes for each notable value of a row: its kind, and its place.
pub(super) fn marks_of(row: &[Mirrored<'_>]) -> Vec<u8> {
    let mut marks = Vec::new();
    for (value, place) in row.iter().zip(0_u16..) {
        marks.push(match value {
            Mirrored::InvalidText(_) => INVALID_TEXT,
            Mirrored::Exact(ValueRef::Blob(bytes)) if str::from_utf8(bytes).is_err() => BINARY_BLOB,
            Mirrored::Inexact(_) => OTHER,
            Mirrored::Exact(_) | Mirrored::Text(_) => continue,
        });
        marks.extend(place.to_be_bytes());
    }
    marks
}

#[derive(Default)]
pub(super) struct OddValues {
    /// The rows with a value of another type.
    pub rows: u64,
    /// By kind and place. No count is 0.
    counts: BTreeMap<[u8; 3], u64>,
}

fn is_inexact(marks: &[u8]) -> bool {
    marks.iter().step_by(3).any(|kind| *kind != BINARY_BLOB)
}

impl OddValues {
    pub fn add(&mut self, marks: &[u8]) {
        self.rows += u64::from(is_inexact(marks));
        for mark in marks.as_chunks().0 {
            *self.counts.entry(*mark).or_default() += 1;
        }
    }

    pub fn remove(&mut self, marks: &[u8]) {
        self.rows -= u64::from(is_inexact(marks));
        for mark in marks.as_chunks().0 {
            let count = self.counts.get_mut(mark).expect("the row was added");
            *count -= 1;
            if *count == 0 {
                self.counts.remove(mark);
            }
        }
    }

    /// The places with text that is not UTF-8, if an export can make the whole table exact.
    pub fn places_of_text(&self) -> Option<Vec<usize>> {
        let mut places = Vec::new();
        for &[kind, high, low] in self.counts.keys().filter(|[kind, ..]| *kind != BINARY_BLOB) {
            if kind == OTHER || self.counts.contains_key(&[BINARY_BLOB, high, low]) {
                return None;
            }
            places.push(u16::from_be_bytes([high, low]).into());
        }
        Some(places)
    }
}
