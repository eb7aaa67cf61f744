//! What a process remembers from one round to the next. None of it is needed for a correct result.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::guard::limit::GuardDialogue;
use super::guard::obstacles::Obstacles;
use super::write::schedule::RetrySchedule;
use crate::endpoint::Key;

/// The held rows that were deleted and inserted in vain, so that a hopeless row neither costs time nor blocks later ones. By
/// table: the key and the hash of A's row.
pub(super) type Attempted = HashMap<String, HashSet<(Key, String)>>;

#[derive(Default)]
pub(crate) struct SyncMemory {
    pub(super) retries: RetrySchedule,
    pub(super) unblocked: Attempted,
    pub(super) obstacles: Obstacles,
    pub(super) guard: GuardDialogue,
    /// The central columns that this site has stopped filling, as `TABLE.COLUMN`.
    pub(super) unfilled: Vec<String>,
    /// The large rows that wait for their turn.
    pub(super) rows_in_transit: usize,
    /// How long a round sends large rows before the next round has its turn. `None` if no round follows.
    pub(super) upload_turn: Option<Duration>,
}
