//! Stored responses to clients' writes, by `Idempotency-Key`.
//!
//! A retry receives the stored response and has no second effect. Responses are therefore replicated like rows: they
//! arrive with their commit, are removed when it is undone, and are part of a full copy.
//!
//! They expire in the transaction of a later write that has a key:
//!
//! ```text
//! oldest ── … ── newest          each such commit adds one, and takes up to STEP from the old end that were made
//!  └ gone        └ came          KEEP before it, or lie beyond MOST bytes
//! ```
//!
//! Expiry depends only on that commit and the stored responses, so every copy expires the same ones without a write of
//! its own. Without such writes, responses stay.
//!
//! A retry with an expired key must not run again either. So each client has a record of the numbers that have expired:
//! one [`ExpiredRange`], which grows as long as the client counts in small steps or uses the time. A record is stored
//! like a response, under a name that no client has, so it is copied and backed up with them. Its time is its turn in a
//! queue of its own, behind all responses, and it does not count towards their size.
//!
//! Left out: restoring responses that an undone commit had expired. Such a copy lacks a few of the oldest.

use std::collections::BTreeSet;

use syncline_base::change::{RequestId, Timestamp, Version};

/// How long a response is retained, in microseconds: a day.
pub(crate) const KEEP: u64 = 24 * 60 * 60 * 1_000_000;
/// How many bytes of responses are retained (fewer in unit tests).
pub(crate) const MOST: u64 = if cfg!(test) { 1 << 20 } else { 128 << 20 };
/// The overhead counted for each response, in bytes.
pub(crate) const EACH: u64 = 100;
/// How many responses one commit expires at most: more than it adds, but too few to delay it.
pub(crate) const STEP: u64 = 8;

/// The stored response to a client's write.
#[derive(Debug, Clone, Copy)]
pub struct StoredResponse<'a> {
    /// The id that the client gave it.
    pub id: &'a RequestId,
    /// The write's commit.
    pub version: Version,
    /// When that was made.
    pub at: Timestamp,
    /// The answer, opaque to stores.
    pub response: &'a [u8],
}

impl StoredResponse<'_> {
    /// The bytes counted against [`MOST`].
    pub(crate) fn size(&self) -> u64 {
        if self.at.0 >= FIRST_TURN { 0 } else { EACH + self.response.len() as u64 }
    }
}

/// Begins the client name of a record, whose sequence and version are 0. An `Idempotency-Key` has no leading space.
pub(crate) const RECORD_PREFIX: &str = " expired ";
/// The turns of records count from here, which is later than any time.
pub(crate) const FIRST_TURN: u64 = 1 << 62;
/// A record is dropped after so many turns of others. One that changes in the second half of those gets a new turn.
pub(crate) const RECORD_TURNS: u64 = if cfg!(test) { 8 } else { 100_000 };
/// A counter leaves gaps for failed writes and for other databases.
pub(crate) const COUNTER_GAP: u64 = 1 << 16;
/// A Unix time in any unit, divided by this, is five days. Random numbers rarely lie that close together.
pub(crate) const CLOCK_GAP_DIVISOR: u64 = 1 << 12;

/// The highest number that still continues a range which ends at `number`.
fn reach(number: i64) -> i64 {
    number.saturating_add_unsigned(COUNTER_GAP.max(number.unsigned_abs() / CLOCK_GAP_DIVISOR))
}

/// The first and last of a client's expired numbers. They are compared as they are stored, with a sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExpiredRange {
    pub low: i64,
    pub high: i64,
}

impl ExpiredRange {
    /// The range of the numbers that expire together, from their last jump on. None if there are no numbers.
    pub fn of(numbers: impl Iterator<Item = i64>) -> Option<ExpiredRange> {
        let rising = BTreeSet::from_iter(numbers).into_iter();
        rising.map(|n| ExpiredRange { low: n, high: n }).reduce(|earlier, next| next.after(earlier))
    }

    /// Includes the `earlier` range, unless the client has jumped.
    pub fn after(self, earlier: ExpiredRange) -> ExpiredRange {
        let is_near = self.low <= reach(earlier.high) && earlier.low <= reach(self.high);
        if !is_near {
            return self;
        }
        ExpiredRange { low: self.low.min(earlier.low), high: self.high.max(earlier.high) }
    }

    pub fn encode(self) -> Vec<u8> {
        [self.low.to_be_bytes(), self.high.to_be_bytes()].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<ExpiredRange> {
        let ([low, high], []) = bytes.as_chunks::<8>() else { return None };
        Some(ExpiredRange { low: i64::from_be_bytes(*low), high: i64::from_be_bytes(*high) })
    }
}
