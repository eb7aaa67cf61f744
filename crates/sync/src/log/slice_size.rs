//! Sizes a table's next slice by the cost of its last one.
//!
//! A slice should keep the snapshot short, fit in memory, and not delay the log's keys for long. But if no index has
//! the keys in canonical order, every slice scans the whole table, and small slices would take quadratic time. Slices
//! therefore grow until that fixed cost is a small part of the round, whatever the other limits say.

use std::time::Duration;

use crate::endpoint::Table;

pub(super) const TARGET_BYTES: usize = 16 << 20;
pub(super) const TARGET_READING: Duration = Duration::from_millis(500);
const TARGET_ROUND: Duration = Duration::from_secs(2);
/// The walk is not urgent, so its slices get only this part of the targets.
const WALK_SHARE: f64 = 0.1;
/// A round lasts at least this many times its fixed cost, which it pays about three times.
const FIXED_COST_MULTIPLE: f64 = 12.0;
const MAX_GROWTH: f64 = 4.0;
const FIRST_ROWS: usize = 4_096;
const MIN_ROWS: usize = 16;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SliceCost {
    pub rows: usize,
    pub bytes: usize,
    pub reading: Duration,
    /// The time that A and B took to find the slice's first key.
    pub fixed: Duration,
}

pub(super) fn first(table: &Table) -> usize {
    let row_bytes = table.bytes.zip(table.rows).and_then(|(bytes, rows)| bytes.checked_div(rows));
    (TARGET_BYTES / row_bytes.unwrap_or(0).max(1) as usize).clamp(MIN_ROWS, FIRST_ROWS)
}

/// `round` is the slice's share of the whole round, including the writes.
pub(super) fn next(cost: SliceCost, round: Duration, is_walk: bool) -> usize {
    let allowed = (TARGET_BYTES as f64 / cost.bytes as f64)
        .min(TARGET_READING.div_duration_f64(cost.reading))
        .min(TARGET_ROUND.div_duration_f64(round));
    let allowed = if is_walk { allowed * WALK_SHARE } else { allowed };
    let needed = FIXED_COST_MULTIPLE * cost.fixed.div_duration_f64(round);
    let factor = allowed.max(needed).clamp(1.0 / MAX_GROWTH, MAX_GROWTH);
    ((cost.rows as f64 * factor) as usize).max(MIN_ROWS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slices of a table whose rows take 1 µs to read and 4 µs to write.
    fn slices(mut left: usize, row_bytes: usize, fixed: Duration) -> Vec<usize> {
        let mut sizes = Vec::new();
        let mut rows = FIRST_ROWS;
        while left > rows {
            left -= rows;
            sizes.push(rows);
            let reading = Duration::from_micros(rows as u64);
            let cost = SliceCost { rows, bytes: rows * row_bytes, reading: fixed + reading, fixed };
            rows = next(cost, fixed * 3 + reading * 5, false);
        }
        sizes
    }

    #[test]
    fn slices_of_an_indexed_table_fill_their_memory() {
        let largest = slices(10_000_000, 1024, Duration::from_millis(1)).into_iter().max();
        assert_eq!(largest, Some(TARGET_BYTES / 1024));
    }

    #[test]
    fn a_table_without_a_usable_index_is_scanned_only_a_few_times() {
        for rows in [1_000_000, 100_000_000] {
            let scan = Duration::from_nanos(100 * rows as u64);
            assert!(slices(rows, 1024, scan).len() < 16);
        }
    }
}
