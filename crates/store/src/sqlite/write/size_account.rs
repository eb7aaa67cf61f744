//! What [`size_limit`](super::size_limit) knows between statements.

use syncline_base::change::Position;

/// All numbers are pages.
#[derive(Default)]
pub(crate) struct SizeAccount {
    /// Set when the data is first counted. Until then, units do no bookkeeping.
    pub(super) is_active: bool,
    /// The data before the open group, which is needed again if the group is rolled back.
    pub(super) committed: Option<(Position, i64)>,
    /// The data after the last unit.
    pub(super) latest: Option<(Position, i64)>,
    /// Data and overhead when the open unit began.
    pub(super) used_at_begin: Option<i64>,
    /// The overhead in the open unit.
    pub(super) overhead: Option<i64>,
}

impl SizeAccount {
    pub(super) fn unit_committed(&mut self, head: Position, data: Option<i64>) {
        self.latest = data.map(|data| (head, data));
    }
}
