//! A node's memory budget for large request bodies, results and responses.
//!
//! ```text
//!   limits.buffers ── Buffers ──▶ Share   a body while it is read
//!                          ├────▶ Share   a result, from its rows to its answer's bytes
//!                          ╰────▶ Share   an answer until its client has taken it
//! ```
//!
//! Each of them has its own size limit, but peers decide how many exist at once, and a client that stops reading keeps
//! its response in memory. So code that builds a large value holds a [`Share`] of one budget, and gets an error when
//! the budget is exhausted. Small values are bounded by the limits on connections, streams and queues instead.
//!
//! # What is left out
//!
//! Allocator overhead and SQLite's page cache are not counted.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::codes;
use crate::error::{Error, Result};

/// Up to this size nothing is counted.
pub const SMALL: usize = 64 << 10;

/// Bytes per semaphore permit.
const UNIT: usize = 1 << 10;

/// The memory budget of a node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Buffers(Option<Arc<Semaphore>>);

impl Buffers {
    /// A budget of `bytes`. The default is unlimited.
    pub fn new(bytes: usize) -> Buffers {
        let units = (bytes / UNIT).min(Semaphore::MAX_PERMITS);
        Buffers(Some(Arc::new(Semaphore::new(units))))
    }

    /// An empty share of the budget.
    #[doc(hidden)]
    pub fn share(&self) -> Share {
        Share { buffers: self.clone(), held: None }
    }

    /// Bytes that are free; none if they are not counted.
    #[doc(hidden)]
    pub fn free(&self) -> Option<usize> {
        self.0.as_ref().map(|units| units.available_permits() * UNIT)
    }
}

/// A part of the [`Buffers`], given back when this is dropped.
#[derive(Debug, Default)]
pub struct Share {
    buffers: Buffers,
    held: Option<OwnedSemaphorePermit>,
}

impl Share {
    /// Grows the share to cover `bytes`. It never shrinks.
    ///
    /// # Errors
    ///
    /// `BUFFERS_FULL` if the budget is exhausted. The share is then unchanged.
    pub fn cover(&mut self, bytes: usize) -> Result<()> {
        let Some(units) = self.buffers.0.as_ref().filter(|_| bytes > SMALL) else { return Ok(()) };
        let held = self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = bytes.div_ceil(UNIT).saturating_sub(held);
        if more == 0 {
            return Ok(());
        }
        let more = u32::try_from(more).map_err(|_| full())?;
        let more = units.clone().try_acquire_many_owned(more).map_err(|_| full())?;
        match &mut self.held {
            Some(held) => held.merge(more),
            None => self.held = Some(more),
        }
        Ok(())
    }

    /// Whether it covers something large.
    pub fn is_large(&self) -> bool {
        self.held.is_some()
    }

    /// Moves the reservation into a new share and leaves this one empty.
    #[must_use]
    pub fn take(&mut self) -> Share {
        Share { buffers: self.buffers.clone(), held: self.held.take() }
    }

    /// Ties the share to `bytes`: it is released when their last clone is dropped.
    pub fn holding(self, bytes: Vec<u8>) -> Bytes {
        if self.is_large() {
            Bytes::from_owner(CountedBytes { bytes, _share: self })
        } else {
            bytes.into()
        }
    }
}

struct CountedBytes {
    bytes: Vec<u8>,
    _share: Share,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn full() -> Error {
    Error::retry(
        codes::BUFFERS_FULL,
        "this node has no memory for another large request or answer now",
    )
    .hint("try again, or ask for less at once")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_small_is_free_and_what_is_large_is_counted_once() {
        let buffers = Buffers::new(100 << 10);
        let mut share = buffers.share();
        share.cover(SMALL).unwrap();
        assert_eq!((buffers.free(), share.is_large()), (Some(100 << 10), false));
        share.cover(SMALL + 1).unwrap();
        assert_eq!(buffers.free(), Some(35 << 10), "then all of it");
        share.cover(70 << 10).unwrap();
        share.cover(1).unwrap();
        assert_eq!(buffers.free(), Some(30 << 10));
        let taken = share.take();
        assert_eq!(buffers.share().cover(80 << 10).unwrap_err().code(), "BUFFERS_FULL");
        drop(taken);
        assert_eq!(buffers.free(), Some(100 << 10));
        buffers.share().cover(80 << 10).unwrap();
        assert_eq!(share.cover(101 << 10).unwrap_err().code(), "BUFFERS_FULL");
    }

    #[test]
    fn without_a_limit_nothing_is_counted() {
        let buffers = Buffers::default();
        buffers.share().cover(usize::MAX).unwrap();
        assert_eq!(buffers.free(), None);
    }
}
