//! Bounds the reads that keep a connection for long: transactions, and statements that wait for their clients.
//!
//! Each connection has files open, and a node stops if it cannot open one of its own. So beside each database's limit
//! there is one for the process, which follows from its limit on open files.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::state::lock;
use crate::state::open_files::{file_limit, has_spare_files, slots_that_fit};

pub(super) const MAX_SLOTS: usize = 256;

/// The slots of all databases.
static SLOTS_IN_PROCESS: AtomicUsize = AtomicUsize::new(0);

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
