//! What a cluster remembers about a database for its operators. No election depends on it.
//!
//! It is part of the database's record, so it outlasts restarts, closing, moves and the loss of every copy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Timestamp, Version};

use super::grant::EpochRecord;
use super::placement::{Placement, RestorePoint};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remarks {
    /// Its leader has reported a backup that lacks acknowledged writes, and fails or is late.
    pub is_backup_behind: bool,
    /// It has started from such a backup.
    pub was_restored_behind: bool,
    /// It may have lost the commits after this time, and has yet to be compared with the other databases.
    pub unchecked_since: Option<Timestamp>,
    /// The databases that have a part of a transaction which this one lacks, each with its first such commit.
    pub halves: BTreeMap<String, Version>,
    /// An operator has dismissed the finding that the record's `acknowledge` is below the configured level.
    pub is_level_intended: bool,
}

impl Remarks {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Remarks::default()
    }
}

impl Placement {
    /// The number of copies below which the database has too few, if the template asks for `configured`.
    pub fn expected_copies(&self, configured: usize) -> usize {
        let chosen = self.intended_copies.or(self.is_pinned.then_some(self.copies));
        chosen.map_or(configured, |chosen| chosen.min(configured))
    }

    /// Call it before the placement changes to `copies`. A move can raise what is expected, but never lower it.
    pub fn expect_at_least(&mut self, copies: usize, configured: usize) {
        self.intended_copies = Some(self.expected_copies(configured).max(copies));
    }
}

impl EpochRecord {
    /// Lets the next first leader of this placed database start from its backup.
    pub fn begin_restore(&mut self, point: RestorePoint) {
        self.placement.as_mut().expect("only a placed database is marked").restore = Some(point);
        self.remarks.was_restored_behind |= std::mem::take(&mut self.remarks.is_backup_behind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_that_has_grown_is_expected_to_keep_its_copies() {
        let mut placement = Placement { copies: 1, is_pinned: true, ..Placement::default() };
        assert_eq!(placement.expected_copies(3), 1, "it was created like that");
        for copies in [3, 1] {
            placement.expect_at_least(copies, 3);
            placement.copies = copies;
        }
        assert_eq!(placement.expected_copies(3), 3);
        assert_eq!(placement.expected_copies(2), 2);
    }

    #[test]
    fn a_restore_from_a_backup_that_is_behind_is_remembered() {
        for (is_backup_behind, was_restored_behind, expected) in
            [(false, false, false), (true, false, true), (false, true, true), (true, true, true)]
        {
            let remarks = Remarks { is_backup_behind, was_restored_behind, ..Remarks::default() };
            let placement = Some(Placement::default());
            let mut record = EpochRecord { placement, remarks, ..EpochRecord::default() };
            record.begin_restore(RestorePoint::Newest);
            assert!(record.is_restoring());
            assert_eq!(
                record.remarks,
                Remarks { was_restored_behind: expected, ..Remarks::default() }
            );
            assert_eq!(record.remarks.is_empty(), !expected);
        }
    }
}
