//! What a leader keeps in memory about locks and spanning transactions.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;

use syncline_base::change::Tag;
use tokio::sync::Notify;

use super::{Shared, lock};
use crate::options::Role;

#[derive(Default)]
pub(crate) struct Coordination {
    clock: Mutex<Option<(Tag, i64, Instant)>>,
    lines: Mutex<HashMap<String, Weak<WaitingLine>>>,
    /// When this writer found its database prepared.
    pub prepared_since: Mutex<Option<Instant>>,
    /// Whether this writer may have locks that it has yet to delete.
    pub has_locks: AtomicBool,
}

/// The requests for one lock.
#[derive(Default)]
pub(crate) struct WaitingLine {
    /// Only its holder may take the lock. Tokio's mutex is first come, first served.
    pub turn: tokio::sync::Mutex<()>,
    pub released: Notify,
}

/// A reading of a monotonic clock that starts anew in each epoch and process.
#[derive(Clone, Copy)]
pub(crate) struct LockTime {
    pub clock: i64,
    pub ms: i64,
}

impl Shared {
    /// Whether the writer must keep running, so that a lock expires or a prepared transaction ends.
    pub(crate) fn has_deadlines(&self) -> bool {
        (self.role() == Role::Writer && self.coordination.has_locks.load(Ordering::Relaxed))
            || lock(&self.coordination.prepared_since).is_some()
    }

    pub(crate) fn lock_time(&self) -> LockTime {
        let tag = self.epoch_tag();
        let mut current = lock(&self.coordination.clock);
        current.take_if(|(of, ..)| *of != tag);
        let (_, clock, started) =
            *current.get_or_insert_with(|| (tag, (tag.0 ^ self.now().0) as i64, Instant::now()));
        LockTime { clock, ms: started.elapsed().as_millis() as i64 }
    }

    pub(crate) fn waiting_line(&self, name: &str) -> Arc<WaitingLine> {
        let mut lines = lock(&self.coordination.lines);
        lines.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            if lines.len() == lines.capacity() {
                lines.retain(|_, line| line.strong_count() > 0);
            }
            let line = Arc::default();
            lines.insert(name.into(), Arc::downgrade(&line));
            line
        })
    }
}
