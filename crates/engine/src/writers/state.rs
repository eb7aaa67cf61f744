//! What the threads of one of many writers share.

use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use syncline_base::change::{Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::agreement::OtherWriter;
use syncline_protocol::merge::merger::Merger;
use syncline_protocol::merge::message::Summary;
use syncline_protocol::merge::progress::{self, WriterProgress};
use tokio::sync::{Notify, watch};

use super::streams::StreamCheck;
use crate::state::{Shared, lock};

const MOST_AHEAD: Duration = Duration::from_micros(progress::MOST_AHEAD);
/// After a barrier was held, the other writers leave its tables alone for so long at most.
pub(crate) const PAUSE: Duration = Duration::from_secs(10);
/// An older reading of the queue's clock is not used: this machine may have been suspended.
const READING_LASTS: Duration = Duration::from_secs(60);

/// The merger as of its last round, for status.
#[derive(Default, Clone)]
pub(crate) struct MergeView {
    pub name: String,
    pub summary: Summary,
    pub rows: u128,
    pub horizon: u64,
    /// The latest time in the stream.
    pub newest: u64,
    pub unconfirmed: u64,
    /// The own log's later commits are clients', and not counted above.
    pub collected: Version,
    /// Transactions that lost, and wait for an operator.
    pub held: u64,
    /// Whether the other writers hold the same ones. None until all have been compared with this one.
    pub shares_verdicts: Option<bool>,
    /// The address of another writer that runs under this one's name.
    pub namesake: Option<String>,
    /// The rules that name no column.
    pub unmatched_rules: Vec<String>,
    pub writers: Vec<(String, WriterProgress, Option<OtherWriter>)>,
}

#[derive(Default)]
pub(crate) struct MergeState {
    /// Only the writer's thread locks it. None until it is loaded, and after a failed round.
    pub merger: Mutex<Option<Merger>>,
    /// Rises whenever the merger's place in the stream is set anew.
    pub generation: AtomicU64,
    pub view: Mutex<MergeView>,
    pub streams: Mutex<StreamCheck>,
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
    /// At the merger's place in the stream, every writer that counts has announced a supported release.
    pub is_past_old_records: AtomicBool,
    clock: AtomicU64,
    /// Tables that another writer wants to rebuild, and when that began.
    paused: Mutex<Option<(Vec<String>, Instant)>>,
    /// The queue's clock showed at most this time at that moment.
    queue_clock: Mutex<Option<(Timestamp, Instant)>>,
}

impl MergeState {
    /// Empty until this writer has started.
    pub(crate) fn writer_name(&self) -> String {
        lock(&self.view).name.clone()
    }

    /// Later than all earlier stamps and than all that was merged. Only the writer's thread calls it.
    pub fn stamp(&self, wall: Timestamp) -> Timestamp {
        let stamp = wall.0.max(self.clock.load(Relaxed) + 1);
        self.clock.store(stamp, Relaxed);
        Timestamp(stamp)
    }

    /// `merged` is the latest time of the stream and of the own unconfirmed transactions. The clock rises to it. It falls
    /// back to it if it was far ahead, which the stream has not counted.
    pub fn follow_clock(&self, merged: u64, wall: Timestamp) {
        if self.clock.load(Relaxed) > (wall + MOST_AHEAD).0 {
            self.clock.store(merged, Relaxed);
        } else {
            self.clock.fetch_max(merged, Relaxed);
        }
    }

    /// Replaces the paused tables.
    pub fn pause(&self, tables: Vec<String>) {
        *lock(&self.paused) = Some((tables, Instant::now()));
    }

    pub fn ensure_not_paused<'a>(&self, mut written: impl Iterator<Item = &'a str>) -> Result<()> {
        let mut paused = lock(&self.paused);
        paused.take_if(|(_, since)| since.elapsed() >= PAUSE);
        let Some((tables, _)) = &*paused else { return Ok(()) };
        let Some(table) = written.find(|table| tables.iter().any(|it| it == table)) else {
            return Ok(());
        };
        Err(Error::retry(
            codes::SQLITE_BUSY,
            format!("database is locked: writes to {table} are paused, because another writer is about to rebuild it"),
        )
        .hint("try again; the pause ends with the rebuild, or after 10 s"))
    }

    /// The queue's time, if it was read lately.
    pub fn queue_time(&self) -> Option<Timestamp> {
        let reading = *lock(&self.queue_clock);
        let (at, sent) = reading.filter(|(_, sent)| sent.elapsed() < READING_LASTS)?;
        Some(at + sent.elapsed())
    }

    pub fn set_queue_clock(&self, arrived: Timestamp, sent: Instant) {
        *lock(&self.queue_clock) = Some((arrived, sent));
    }

    /// By how much this node's clock is at least ahead of the queue's.
    pub fn ahead(&self, wall: Timestamp) -> Duration {
        self.queue_time().map_or(Duration::ZERO, |time| wall.since(time))
    }

    /// Fails while this writer is empty beside a backup, and no other writer has brought it rows.
    pub fn ensure_may_begin(&self, shared: &Shared) -> Result<()> {
        if lock(&self.view).summary.count > 0 {
            return Ok(());
        }
        let view = lock(&shared.backup);
        // A location that did not answer at the start may have turned out to be empty.
        let is_stored = view.configured.as_ref().is_some_and(|it| it.report.stored.is_some());
        let refusal = view.empty_start_refusal.as_ref().filter(|_| !is_stored);
        refusal.map_or(Ok(()), |refusal| Err(refusal.duplicate()))
    }

    pub fn ensure_may_write(&self, wall: Timestamp) -> Result<()> {
        let ahead = self.ahead(wall);
        if ahead > MOST_AHEAD {
            return Err(Error::unavailable(codes::CLOCK_AHEAD, format!("this writer's clock is {} s ahead of the queue's, so its writes would win over newer ones", ahead.as_secs()))
                .hint("correct the clock here or at the queue; until then, write at another writer"));
        }
        if self.is_backlog_full.load(Relaxed) {
            return Err(Error::unavailable(
                codes::UNCONFIRMED_FULL,
                "this writer has 1 GiB of writes that the stream has not confirmed",
            )
            .hint("bring the queue back; `syncline status` says what is wrong with it"));
        }
        Ok(())
    }
}
