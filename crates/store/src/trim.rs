//! Decides which log rows to delete: the oldest, while they are too old or the log is too large.
//!
//! A store keeps the log's total size next to the position, so neither trimming nor metrics scan the log.
//!
//! Left out: old commits after a newer one, as after a clock ran ahead. They are deleted with the newer one.

use syncline_base::change::{Timestamp, Version};

/// The bytes deleted in one call. Clients' writes wait meanwhile.
const STEP: u64 = 32 << 20;

/// The result of a trim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trimmed {
    /// The oldest version that is still there.
    pub oldest: Option<Version>,
    /// Whether more remains to delete. Call again after letting other writes run.
    pub more: bool,
}

pub(crate) struct Trim {
    older_than: Timestamp,
    keep_after: Version,
    /// Bytes by which the log is too large.
    excess: u64,
    /// Bytes selected for deletion.
    gone: u64,
    /// The last version to delete.
    pub to: Option<Version>,
    /// Whether it stopped before the end.
    pub more: bool,
}

impl Trim {
    /// `bytes` is the log's current size. The other arguments are those of [`Store::trim`](super::Store::trim).
    pub fn new(older_than: Timestamp, keep_after: Version, bytes: u64, size: u64) -> Trim {
        let excess = bytes.saturating_sub(size);
        Trim { older_than, keep_after, excess, gone: 0, to: None, more: false }
    }

    /// Whether to delete the next row. Call it oldest first, and stop at the first `false`.
    pub fn takes(&mut self, version: Version, at: Timestamp, bytes: u64) -> bool {
        let is_old = at < self.older_than && version <= self.keep_after;
        let has_reason = is_old || self.gone < self.excess;
        self.more = has_reason && self.gone >= STEP;
        let goes = has_reason && !self.more;
        if goes {
            self.gone += bytes;
            self.to = Some(version);
        }
        goes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes from a log of rows with these bytes, made at 1, 2, …; the last that goes, and whether there is more.
    fn taken(rows: &[u64], older_than: u64, keep_after: u64, size: u64) -> (Option<u64>, bool) {
        let (older_than, keep_after) = (Timestamp(older_than), Version(keep_after));
        let mut trim = Trim::new(older_than, keep_after, rows.iter().sum(), size);
        let mut rows = (1..).zip(rows);
        while rows.next().is_some_and(|(n, bytes)| trim.takes(Version(n), Timestamp(n), *bytes)) {}
        (trim.to.map(|version| version.0), trim.more)
    }

    #[test]
    fn a_row_goes_for_its_age_or_for_the_size() {
        assert_eq!(taken(&[10; 5], 0, 5, 50), (None, false));
        assert_eq!(taken(&[10; 5], 4, 5, 50), (Some(3), false));
        assert_eq!(taken(&[10; 5], 4, 1, 50), (Some(1), false), "the rest is needed");
        assert_eq!(taken(&[10; 5], 0, 0, 29), (Some(3), false), "needed or not");
        assert_eq!(taken(&[10; 5], 9, 9, 0), (Some(5), false));
    }

    /// A log that was kept for a reader and is not any more would hold up all writes while it goes.
    #[test]
    fn only_so_much_goes_at_once() {
        assert_eq!(taken(&[STEP / 2; 5], 9, 9, 0), (Some(2), true));
        assert_eq!(taken(&[STEP * 2, 1], 9, 9, 0), (Some(1), true), "a large row goes alone");
        assert_eq!(taken(&[STEP / 2; 2], 9, 9, 0), (Some(2), false));
    }
}
