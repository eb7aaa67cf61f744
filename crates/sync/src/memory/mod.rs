//! What a process remembers from one round to the next.

pub(crate) mod guard;
pub(crate) mod obstacles;
pub(crate) mod retries;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use crate::endpoint::identity::DatabaseIdentity;
use crate::endpoint::{Counter, Key};
use crate::memory::guard::GuardMemory;
use crate::memory::obstacles::Obstacles;
use crate::memory::retries::RetrySchedule;
use crate::pair::times::TimeChecks;

/// The held rows that were deleted and inserted in vain, so that a hopeless row neither costs time nor blocks later ones. By
/// table: the key and the hash of A's row.
pub(crate) type Attempted = HashMap<String, HashSet<(Key, String)>>;

#[derive(Default)]
pub(crate) struct SyncMemory {
    pub(crate) retries: RetrySchedule,
    pub(crate) unblocked: Attempted,
    pub(crate) obstacles: Obstacles,
    pub(crate) guard: GuardMemory,
    /// Whether A and B are known to be two databases, and not to be swapped.
    pub(crate) are_addresses_checked: bool,
    /// What A said about its identity at that check.
    pub(crate) identities: Vec<DatabaseIdentity>,
    /// The counters of A that B is known to have reached.
    pub(crate) counters: Vec<Counter>,
    /// The central columns that this site has stopped filling, as `TABLE.COLUMN`.
    pub(crate) unfilled: Vec<String>,
    pub(crate) times: TimeChecks,
    /// The large rows that wait for their turn.
    pub(crate) rows_in_transit: usize,
    /// How long a round sends large rows before the next round has its turn. `None` if no round follows.
    pub(crate) upload_turn: Option<Duration>,
}
