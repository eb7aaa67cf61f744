//! Bounds the reads that keep a connection for long: transactions, and statements that wait for their clients.
//!
//! Each connection has files open, and a node stops if it cannot open one of its own. So beside each database's limit
//! there is one for the process, which follows from its limit on open files.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::state::lock;

pub(super) const MAX_SLOTS: usize = 256;
/// The main file and its log.
const FILES_PER_SLOT: usize = 2;
/// Kept for the node's own files, unless the limit is very low.
const OWN_FILES: usize = 128;

/// The slots of all databases.
static SLOTS_IN_PROCESS: AtomicUsize = AtomicUsize::new(0);

fn file_limit() -> usize {
    getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize)
}

/// How many slots the process may have. Clients' sockets get at least a quarter of the files.
fn slots_that_fit(limit: usize) -> usize {
    (limit - limit / 4 - OWN_FILES.min(limit / 2)) / FILES_PER_SLOT
}

/// Whether a connection may stay open for a client. This also sees what other databases and an embedding program use.
pub(crate) fn has_spare_files() -> bool {
    let limit = file_limit();
    // A new descriptor gets the lowest free number, so the highest numbers stay free for the node.
    match std::io::stderr().as_fd().try_clone_to_owned() {
        Ok(probe) => (probe.as_raw_fd() as usize) < limit - OWN_FILES.min(limit / 4),
        Err(error) => error.raw_os_error() != Some(libc::EMFILE),
    }
}

/// Transactions of one kind that are open.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct OpenTransactions {
    /// How many.
    pub count: usize,
    /// How long the oldest of them is open.
    pub oldest: Duration,
}

#[derive(Default)]
struct Taken {
    /// When each slot was taken, by number: the first is the oldest.
    since: BTreeMap<u64, Instant>,
    last_number: u64,
}

#[derive(Clone, Default)]
pub(super) struct Slots(Arc<Mutex<Taken>>);

/// Freed when it is dropped.
pub(super) struct Slot {
    slots: Slots,
    number: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.slots.0).since.remove(&self.number);
        SLOTS_IN_PROCESS.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Slots {
    pub fn take(&self) -> Result<Slot> {
        // A transaction opens its files only at its first statement, so the count is needed as well as the probe.
        if SLOTS_IN_PROCESS.load(Ordering::Relaxed) >= slots_that_fit(file_limit())
            || !has_spare_files()
        {
            let message = "the limit on open files leaves no room for another transaction";
            return Err(Error::retry(codes::TRANSACTION_BUSY, message).hint(
                "try again in a moment; if it lasts, raise the limit (LimitNOFILE or ulimit -n)",
            ));
        }
        let mut taken = lock(&self.0);
        if taken.since.len() >= MAX_SLOTS {
            return Err(Error::retry(
                codes::TRANSACTION_BUSY,
                "too many transactions are reading already",
            )
            .hint("end transactions soon; try again in a moment"));
        }
        SLOTS_IN_PROCESS.fetch_add(1, Ordering::Relaxed);
        taken.last_number += 1;
        let number = taken.last_number;
        taken.since.insert(number, Instant::now());
        Ok(Slot { slots: self.clone(), number })
    }

    pub fn open(&self) -> OpenTransactions {
        let taken = lock(&self.0);
        let oldest = taken.since.values().next().map_or(Duration::ZERO, Instant::elapsed);
        OpenTransactions { count: taken.since.len(), oldest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_limit_has_room_for_all_slots_of_a_database() {
        assert!(slots_that_fit(1024) >= MAX_SLOTS);
        assert_eq!(slots_that_fit(128), 16);
    }
}
