//! The time limit for statements that run on a thread that must not block.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use crate::runtime::BorrowedWorker;

/// How long such a statement may run.
pub(crate) const BRIEF: Duration = Duration::from_millis(1);

/// After one that took longer, so many are not tried there.
const SKIPPED_AFTER_LONG: u32 = 100;

/// Keeps statements off such threads for a while after a long one, which may have waited for a slow disk.
#[derive(Default)]
pub(crate) struct BriefRuns {
    to_skip: AtomicU32,
}

pub(crate) struct BriefRun {
    began: Instant,
    _worker: BorrowedWorker,
}

impl BriefRuns {
    /// Begins a run, or returns `None` if this statement has to go to a thread that may block.
    pub fn begin(&self) -> Option<BriefRun> {
        let less = |count: u32| count.checked_sub(1);
        if self.to_skip.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok() {
            return None;
        }
        Some(BriefRun { _worker: BorrowedWorker::take()?, began: Instant::now() })
    }

    pub fn end(&self, run: BriefRun) {
        if run.began.elapsed() >= BRIEF {
            self.to_skip.store(SKIPPED_AFTER_LONG, Ordering::Relaxed);
        }
    }
}
