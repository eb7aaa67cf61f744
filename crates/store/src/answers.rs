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
//! Left out: restoring responses that an undone commit had expired. Such a copy lacks a few of the oldest.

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
        EACH + self.response.len() as u64
    }
}
