//! What a process remembers from one round to the next. None of it is needed for a correct result.

use std::time::Duration;

use super::guard::limit::GuardDialogue;
use super::guard::pause::Obstacles;
use super::write::blocked::Attempted;
use super::write::schedule::RetrySchedule;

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
