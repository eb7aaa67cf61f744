//! Keeps the open copies within the limit on open files.
//!
//! Near `max_open`, idle copies close early. At `max_open`, further copies wait in line until one has closed.

mod queue;

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_protocol::order::placement::name_in;

use super::{Patience, Placed};
use crate::state::lock;
pub(super) use queue::OpeningQueue;

/// An idle copy closes within four leases, and the next one then needs an epoch.
const ROOM_WAIT_LEASES: u32 = 6;

impl Placed {
    /// In the whole cluster.
    pub fn database_count(&self) -> usize {
        self.manager.directory().live_count()
    }

    /// How many of `wanted` copies should close, so that a quarter of the room stays free.
    pub(super) fn excess_copies(&self, wanted: usize) -> usize {
        wanted.saturating_sub(self.options.max_open - self.options.max_open / 4)
    }

    pub(super) fn waits_for_room(&self, key: &str) -> bool {
        lock(&self.opening).contains(key)
    }

    /// Gives a request whose copy waits in line the time that others need to close.
    pub(super) fn allow_for_room(&self, key: &str, patience: &mut Patience) {
        if self.waits_for_room(key) {
            patience.within = patience.within.max(ROOM_WAIT_LEASES * self.lease());
        }
    }

    pub(super) fn no_room(&self, key: &str) -> Error {
        let message = format!(
            "{} cannot open, because this node's limit on open files allows only {} open databases",
            name_in(key),
            self.options.max_open
        );
        Error::unavailable(codes::NOT_READY, message)
            .hint("nothing was done; try again, and if it lasts, raise the limit (LimitNOFILE or ulimit -n) or add nodes")
    }
}
