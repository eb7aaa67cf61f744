//! Bounds the reads that keep a connection for long: transactions, and statements that wait for their clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::state::lock;

pub(super) const MAX_SLOTS: usize = 256;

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
    }
}

impl Slots {
    pub fn take(&self) -> Result<Slot> {
        let mut taken = lock(&self.0);
        if taken.since.len() >= MAX_SLOTS {
            return Err(Error::retry(
                codes::TRANSACTION_BUSY,
                "too many transactions are reading already",
            )
            .hint("end transactions soon; try again in a moment"));
        }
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
