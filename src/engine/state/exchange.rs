//! What the threads of one of many writers share.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};

use crate::change::{Timestamp, Version};
use crate::error::{Error, Result};
use crate::merge::agreement::OtherWriter;
use crate::merge::merger::Merger;
use crate::merge::message::Summary;
use crate::merge::progress::WriterProgress;

const MOST_AHEAD: Duration = Duration::from_secs(5);
/// An older reading of the queue's clock is not used: this machine may have been suspended.
const READING_LASTS: Duration = Duration::from_secs(60);

/// The merger as of its last round, for status.
#[derive(Default, Clone)]
pub(crate) struct MergeView {
    pub name: String,
    pub summary: Summary,
    pub rows: u128,
    pub horizon: u64,
    pub unconfirmed: u64,
    /// Transactions that lost, and wait for an operator.
    pub held: u64,
    /// The address of another writer that runs under this one's name.
    pub namesake: Option<String>,
    /// The rules that name no column.
    pub unmatched_rules: Vec<String>,
    pub writers: Vec<(String, WriterProgress, Option<OtherWriter>)>,
}

#[derive(Default)]
pub(crate) struct Exchange {
    /// Only the writer's thread locks it. None until it is loaded, and after a failed round.
    pub merger: Mutex<Option<Merger>>,
    /// Rises whenever the merger's place in the stream is set anew.
    pub generation: AtomicU64,
    pub view: Mutex<MergeView>,
    /// Why the last round failed, and why another writer's state was not taken.
    pub failure: Mutex<Option<String>>,
    pub obstacle: Mutex<Option<String>>,
    /// Writers that the next beat removes.
    pub removals: Mutex<Vec<String>>,
    /// Wakes the collector.
    pub wake: Notify,
    /// The own log is confirmed up to here.
    pub confirmed: watch::Sender<Version>,
    /// Set from a start until this writer has read the stream to its end, or is tired of waiting for that.
    pub is_starting: watch::Sender<bool>,
    pub is_backlog_full: AtomicBool,
    clock: AtomicU64,
    /// The queue's clock showed at most this time at that moment.
    queue_clock: Mutex<Option<(Timestamp, Instant)>>,
}

impl Exchange {
    /// Later than all earlier stamps and than all that was merged. Only the writer's thread calls it.
    pub fn stamp(&self, wall: Timestamp) -> Timestamp {
        let stamp = wall.0.max(self.clock.load(Relaxed) + 1);
        self.clock.store(stamp, Relaxed);
        Timestamp(stamp)
    }

    pub fn raise_clock(&self, to: u64) {
        self.clock.fetch_max(to, Relaxed);
    }

    pub fn set_queue_clock(&self, arrived: Timestamp, sent: Instant) {
        *self.queue_clock.lock().unwrap_or_else(PoisonError::into_inner) = Some((arrived, sent));
    }

    /// By how much this node's clock is at least ahead of the queue's.
    pub fn ahead(&self, wall: Timestamp) -> Duration {
        let reading = self
            .queue_clock
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .map(|(at, sent)| (at, sent.elapsed()));
        reading
            .filter(|(_, age)| *age < READING_LASTS)
            .map_or(Duration::ZERO, |(at, age)| wall.since(at + age))
    }

    pub fn ensure_may_write(&self, wall: Timestamp) -> Result<()> {
        let ahead = self.ahead(wall);
        if ahead > MOST_AHEAD {
            return Err(Error::unavailable("CLOCK_AHEAD", format!("this writer's clock is {} s ahead of the queue's, so its writes would win over newer ones", ahead.as_secs()))
                .hint("correct the clock here or at the queue; until then, write at another writer"));
        }
        if self.is_backlog_full.load(Relaxed) {
            return Err(Error::unavailable(
                "UNCONFIRMED_FULL",
                "this writer has 1 GiB of writes that the stream has not confirmed",
            )
            .hint("bring the queue back; `syncline status` says what is wrong with it"));
        }
        Ok(())
    }
}
