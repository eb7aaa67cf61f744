//! One reader of the change feed, which moves its [bookmark](super::subscribers).

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::{Timestamp, Version};

use super::{Shared, lock};

/// A subscriber that stays connected for so long after it was given a commit is taken to have processed it.
const PROCESSED_AFTER: Duration = Duration::from_secs(5);

/// Keeps the commits that a reader of the log lacks, also for `log.reader_expiry` after it is dropped.
pub struct Subscriber {
    shared: Arc<Shared>,
    id: u64,
    processed: Version,
    /// What will count as processed next, and when it had been given.
    pending: (Version, Timestamp),
}

impl Subscriber {
    /// It `resumes` after a version that the log has, or else begins at the copy's position.
    pub fn new(shared: &Arc<Shared>, resumes: Option<Version>) -> Subscriber {
        let (at, now) = (resumes.unwrap_or_else(|| shared.position().version), shared.now());
        let id = lock(&shared.subscribers).join(at, resumes.is_some(), now);
        Subscriber { shared: shared.clone(), id, processed: at, pending: (at, now) }
    }

    /// Call it after each read, also one that has found nothing.
    pub fn was_given(&mut self, version: Version) {
        let now = self.shared.now();
        if now.since(self.pending.1) >= PROCESSED_AFTER {
            self.processed = self.pending.0;
            self.pending = (version, now);
        }
        lock(&self.shared.subscribers).advance(self.id, self.processed, version, now);
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let options = &self.shared.options;
        let mut all = lock(&self.shared.subscribers);
        all.leave(self.id, self.shared.now(), options.reader_expiry);
        all.save(options);
    }
}
