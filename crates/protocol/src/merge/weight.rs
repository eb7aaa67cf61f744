//! Which history stays, after the stream has lost messages and writers have merged in different orders.
//!
//! A writer that was away for the lost part gets its transactions again, but not in their first order. It cannot tell
//! what their writers had seen, so it holds most of those that share a row. It ends with as many transactions as the
//! others, so a count cannot choose between them. Nor can a majority, for several writers may have been away.
//!
//! ```text
//! lost stream    a1 b1 a2 b2                  a and b    a1 b1 a2 b2        weight 4
//! new stream     a1 a2 b1 b2                  z          a1 (a2) b1 (b2)    weight 2, so z copies a or b
//! ```
//!
//! 1. A writer has **missed** a transaction if it first gets it as a repeat that the transaction's writer had confirmed,
//!    or if that writer had read another stream. Transactions of a writer that is known to lose do not count.
//! 2. A history **weighs** as many transactions as it has, less the missed ones that it holds. The missed ones that it
//!    has applied only break a tie: they have harmed nobody, and this history may be the only one that is complete.
//! 3. A writer is **in doubt** once it holds a missed transaction or hears of a heavier history, until it has been
//!    compared with all connected writers. Meanwhile it confirms nothing and gains no weight, so it cannot win by writing.
//! 4. Writers that agree have one history, so each takes the highest of their weights.
//! 5. A writer **insists** on its full weight if the heavier history lacks an own transaction that it has released.
//!
//! `tests/model/recovery.py` has a history for each rule that goes wrong without it.
//!
//! # What is left out
//!
//! If both sides have confirmed transactions that the other holds, one side's must go. They stay as held transactions.

use serde::{Deserialize, Serialize};

/// The transactions of a history that were not merged at their first place.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Missed {
    pub held: u64,
    /// Includes the held ones.
    pub all: u64,
}

/// The higher one wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Weight {
    unharmed: u64,
    in_place: u64,
}

impl Weight {
    /// Of a history with `count` transactions.
    pub fn of(count: u64, missed: Missed) -> Weight {
        Weight {
            unharmed: count.saturating_sub(missed.held),
            in_place: count.saturating_sub(missed.all),
        }
    }

    /// The inverse of [`Weight::of`].
    pub fn missed(self, count: u64) -> Missed {
        Missed {
            held: count.saturating_sub(self.unharmed),
            all: count.saturating_sub(self.in_place),
        }
    }
}

/// What a beat says beside each of its two summaries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct BeatWeights {
    pub(crate) now: Weight,
    pub(crate) at_checkpoint: Weight,
}
