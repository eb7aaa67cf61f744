//! The time limit for statements that run on a thread that must not block.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use syncline_base::runtime::BorrowedWorker;

/// How long such a statement may run.
pub(crate) const BRIEF: Duration = Duration::from_millis(1);

/// One run over the limit proves little, because a busy machine preempts threads. A second one within so many runs counts.
const WATCHED_AFTER_LONG: u32 = 10;
/// Preemption rarely takes this long, so one such run counts.
const VERY_LONG: Duration = Duration::from_millis(10);
/// So many statements then go to threads that may block.
const SKIPPED_AFTER_LONG: u32 = 100;

/// Keeps statements off such threads for a while after long ones, which may have waited for a slow disk.
#[derive(Default)]
pub(crate) struct BriefRuns {
    to_watch: AtomicU32,
    to_skip: AtomicU32,
}

pub(crate) struct BriefRun {
    began: Instant,
    worker: BorrowedWorker,
}

impl BriefRuns {
    /// Begins a run, or returns `None` if this statement has to go to a thread that may block.
    pub fn begin(&self) -> Option<BriefRun> {
        if count_down(&self.to_skip) {
            return None;
        }
        Some(BriefRun { worker: BorrowedWorker::take()?, began: Instant::now() })
    }

    /// Returns the worker, for a caller that has more to do on it.
    pub fn end(&self, run: BriefRun) -> BorrowedWorker {
        self.record(run.began.elapsed());
        run.worker
    }

    fn record(&self, took: Duration) {
        let is_watched = count_down(&self.to_watch);
        if took < BRIEF {
            return;
        }
        self.to_watch.store(WATCHED_AFTER_LONG, Ordering::Relaxed);
        if is_watched || took >= VERY_LONG {
            self.to_skip.store(SKIPPED_AFTER_LONG, Ordering::Relaxed);
        }
    }
}

/// Returns false if the counter is already zero.
fn count_down(counter: &AtomicU32) -> bool {
    counter.try_update(Ordering::Relaxed, Ordering::Relaxed, |count| count.checked_sub(1)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skips_after(milliseconds: &[u64]) -> bool {
        let runs = BriefRuns::default();
        for took in milliseconds {
            runs.record(Duration::from_millis(*took));
        }
        runs.begin().is_none()
    }

    #[test]
    fn a_preempted_run_is_forgiven_but_a_slow_disk_is_not() {
        assert!(!skips_after(&[3]));
        assert!(!skips_after(&[3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3]));
        assert!(skips_after(&[3, 0, 0, 3]));
        assert!(skips_after(&[10]));
    }
}
