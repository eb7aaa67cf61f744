//! Counts updates of large rows. A commit has the whole row, however few of its bytes the application has changed.

use syncline_base::change::ValueRef;

const LARGE_ROW_BYTES: usize = 64 << 10;

/// The status names a table that has reached both.
const NOTABLE_UPDATES: u64 = 10;
const NOTABLE_BYTES: u64 = 8 << 20;

/// The updates of one table's large rows, and the sum of those rows' new sizes.
#[derive(Debug, Clone, Copy, Default)]
pub struct LargeUpdates {
    pub updates: u64,
    pub bytes: u64,
}

impl LargeUpdates {
    pub(super) fn count(&mut self, updated_row: &[ValueRef<'_>]) {
        let bytes: usize = updated_row.iter().copied().map(length).sum();
        if bytes >= LARGE_ROW_BYTES {
            self.updates += 1;
            self.bytes += bytes as u64;
        }
    }

    pub(super) fn is_notable(self) -> bool {
        self.updates >= NOTABLE_UPDATES && self.bytes >= NOTABLE_BYTES
    }
}

fn length(value: ValueRef<'_>) -> usize {
    match value {
        ValueRef::Text(text) => text.len(),
        ValueRef::Blob(blob) => blob.len(),
        ValueRef::Null | ValueRef::Integer(_) | ValueRef::Real(_) => 0,
    }
}
