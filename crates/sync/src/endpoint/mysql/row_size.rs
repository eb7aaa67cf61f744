//! Keeps the rows of a new table within the server's two limits, by making its widest text columns long ones.
//!
//! Left out: pages of another size than 16 KiB, and the row formats before DYNAMIC.

use super::declared::{Declared, is_long};

/// The limits are 65,535 and 8,126. The rest is for the row's header, and for columns that are added later.
const MAX_ROW_BYTES: u32 = 64_000;
const MAX_PAGE_BYTES: u32 = 7_800;
/// What a long column counts in the row, and what a value can take in the page if it may lie outside.
const LONG_ROW_BYTES: u32 = 12;
const LONG_PAGE_BYTES: u32 = 42;
/// A column with at most this many bytes, including its length, always lies in the page.
const MAX_INLINE_BYTES: u32 = 257;

/// A column's type, as a statement spells it.
pub(super) struct SizedType {
    pub declared: String,
    pub is_in_key: bool,
}

impl SizedType {
    fn row_bytes(&self) -> u32 {
        let Declared { word, size, collation, .. } = Declared::of(&self.declared);
        let size = size.unwrap_or(1).min(u16::MAX.into());
        let is_narrow =
            collation.is_none_or(|it| it.starts_with("latin") || it.starts_with("ascii"));
        match &*word.to_ascii_lowercase() {
            _ if is_long(word) => LONG_ROW_BYTES,
            "char" | "varchar" | "binary" | "varbinary" => size * if is_narrow { 1 } else { 4 } + 2,
            "decimal" => size / 2 + 2,
            "uuid" => 17,
            _ => 9,
        }
    }

    fn page_bytes(&self) -> u32 {
        let may_lie_outside = is_long(&self.declared) || self.row_bytes() > MAX_INLINE_BYTES;
        if may_lie_outside && !self.is_in_key { LONG_PAGE_BYTES } else { self.row_bytes() }
    }

    /// The long type for the same values, if the column can have one.
    fn long(&self) -> Option<String> {
        let (word, rest) = self.declared.split_once('(').filter(|_| !self.is_in_key)?;
        match &*word.to_ascii_lowercase() {
            "char" | "varchar" => Some(format!("LONGTEXT{}", rest.split_once(')')?.1)),
            "varbinary" => Some("LONGBLOB".into()),
            _ => None,
        }
    }
}

/// Changes as few of the `new` types as possible. `existing` are the table's other columns.
pub(super) fn fit(new: &mut [SizedType], existing: &[SizedType]) {
    let free = |limit: u32, bytes: Measure| limit.saturating_sub(existing.iter().map(bytes).sum());
    shrink(
        new,
        SizedType::page_bytes,
        LONG_PAGE_BYTES,
        free(MAX_PAGE_BYTES, SizedType::page_bytes),
    );
    shrink(new, SizedType::row_bytes, LONG_ROW_BYTES, free(MAX_ROW_BYTES, SizedType::row_bytes));
}

type Measure = fn(&SizedType) -> u32;

fn shrink(types: &mut [SizedType], bytes: Measure, long_bytes: u32, limit: u32) {
    let mut total: u32 = types.iter().map(bytes).sum();
    let mut widest = Vec::from_iter(types.iter_mut().filter(|it| bytes(it) > long_bytes));
    widest.sort_by_key(|it| bytes(it));
    for column in widest.into_iter().rev() {
        if let Some(long) = column.long().filter(|_| total > limit) {
            total -= bytes(column) - long_bytes;
            column.declared = long;
        }
    }
}
