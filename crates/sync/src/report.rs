//! What a sync did.

use syncline_base::finding::Finding;

use crate::compare::Totals;
use crate::compare::work::Counts;
use crate::endpoint::Applied;
use crate::pair::NotCompared;
use crate::record::held::Held;

/// What a sync did.
#[derive(Debug, Clone, Default)]
pub struct SyncReport {
    /// By table.
    pub tables: Vec<TableReport>,
    /// How many rounds it took.
    pub rounds: usize,
    /// Tables that only B has. They are left as they are.
    pub only_b: Vec<String>,
    /// What was asked for, and cannot be synced.
    pub not_synced: Vec<NotCompared>,
    /// Tables that were left out under [`SyncOptions::pause_tables`](crate::SyncOptions::pause_tables).
    pub paused: Vec<Finding>,
    /// The columns, as `table.column`, whose times have digits beyond the microsecond. Those digits are not compared.
    pub truncated_times: Vec<String>,
}

/// What a sync did to a table.
#[derive(Debug, Clone, Default)]
pub struct TableReport {
    /// Its name.
    pub table: String,
    /// What was found to differ.
    pub found: Counts,
    /// What was done.
    pub applied: Applied,
    /// Rows that could not be written.
    pub held: Vec<Held>,
    /// What both sides hold now, if the whole table was compared.
    pub totals: Option<Totals>,
    /// When the last full comparison or pass of the walk ended, in seconds of Unix time.
    pub compared_at: Option<u64>,
    /// Rows skipped because B refused too many others.
    pub put_aside: u64,
    /// Why B refused them.
    pub why_put_aside: String,
    /// The version column missed a change.
    pub is_doubted: bool,
    /// Columns that only B has. They are left as they are.
    pub columns_only_b: Vec<String>,
    /// Columns that a side computes. They are neither compared nor written.
    pub columns_computed: Vec<String>,
    /// Columns that the centre has and the site lacks. They are not compared.
    #[doc(hidden)]
    pub columns_central: Vec<String>,
    /// Rows that were found only in B, and were not deleted because another table is paused.
    pub postponed_deletes: u64,
    /// Rows that differ, and were not updated because the delete guard has paused a table.
    pub postponed_updates: u64,
}

impl TableReport {
    /// Whether both sides were compared whole and are equal.
    pub fn proved(&self) -> bool {
        self.totals.is_some_and(|totals| totals.equal())
    }
}

impl SyncReport {
    /// Whether all rows of A that were asked for were synced: what was compared is equal, and nothing is held.
    pub fn done(&self) -> bool {
        let fine = |table: &TableReport| {
            table.held.is_empty()
                && table.put_aside == 0
                && table.totals.is_none_or(|totals| totals.equal())
        };
        !self.tables.is_empty()
            && self.paused.is_empty()
            && self.left_out().next().is_none()
            && self.tables.iter().all(fine)
    }

    /// A's unsynced objects that hold rows of their own.
    pub fn left_out(&self) -> impl Iterator<Item = &NotCompared> {
        self.not_synced.iter().filter(|skipped| skipped.sides[0] && skipped.kind.has_own_rows())
    }

    /// Whether B was compared whole with A, and is equal to it.
    pub fn equal(&self) -> bool {
        let whole = |table: &TableReport| table.proved() && table.columns_only_b.is_empty();
        let own_rows = |skipped: &NotCompared| skipped.kind.has_own_rows();
        self.done()
            && self.only_b.is_empty()
            && !self.not_synced.iter().any(own_rows)
            && self.tables.iter().all(whole)
    }
}
