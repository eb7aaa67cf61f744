//! The time limit for statements that run on a thread that must not block.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// How long such a statement may run.
pub(crate) const BRIEF: Duration = Duration::from_millis(1);

/// After one that took longer, so many are not tried there.
const SKIPPED_AFTER_LONG: u32 = 100;

/// Keeps statements off such threads for a while after a long one, which may have waited for a slow disk.
#[derive(Default)]
pub(crate) struct BriefRuns {
    to_skip: AtomicU32,
}

impl BriefRuns {
    /// Returns the start of a run, or none if this statement has to go to a thread that may block.
    pub fn begin(&self) -> Option<Instant> {
        let less = |count: u32| count.checked_sub(1);
        let is_skipped = self.to_skip.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
        is_skipped.is_err().then(Instant::now)
    }

    pub fn end(&self, began: Instant) {
        if began.elapsed() >= BRIEF {
            self.to_skip.store(SKIPPED_AFTER_LONG, Ordering::Relaxed);
        }
    }
}
