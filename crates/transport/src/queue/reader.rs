//! Reads whole messages in order, and notices when the topic is no longer the one that it was reading.
//!
//! A broker that loses its last records, or a topic that is created again, gives old offsets to new records. A reader
//! that trusted its offset would skip those without knowing. So it reads again from the oldest record if
//!
//! - the topic ends before the reader's place, which it checks about once a second, or
//! - the last record that it read is gone or has another hash, which it checks on each new connection.
//!
//! The second check is needed only then, because a [`Queue`](super::Queue) never reconnects by itself.
//!
//! An empty answer never counts as the end of a topic. The end is an offset, or, for a broker without offsets, a mark
//! that the reader appends to its own queue: when the mark comes back, so has every record before it.
//!
//! The caller must expect repeated messages. Records that expired before they were read are simply missing.

use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use syncline_base::change::Timestamp;
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::connection::Connection;
use super::fragments::{Assembler, is_fragment};
use super::seam::{Broker, Record, Topic, unavailable};
use super::sqs::LONGEST_VISIBILITY;

const OFFSETS_MAX_AGE: Duration = Duration::from_secs(1);
const VERIFY_WAIT: Duration = Duration::from_secs(5);
/// A mark can be lost, as when its queue is purged. So it is repeated until it comes back.
const MARK_EVERY: Duration = Duration::from_secs(10);
/// A broker that answers may need so long to give out a record, as when its reader has to subscribe again.
const LONGEST_DELAY: Duration = Duration::from_secs(30);

/// A place in a topic. Brokers use offsets again, so it names its record by hash, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Bookmark {
    /// That of the last record that was read.
    pub offset: u64,
    hash: u64,
    /// Where reading goes on. It lies before `offset` if a message was unfinished there.
    resume: u64,
}

pub struct QueueMessage {
    pub bytes: Bytes,
    pub at: Option<Timestamp>,
    pub bookmark: Bookmark,
}

/// The end of a queue without offsets. It is no fragment, so readers take it for another program's record.
struct EndMark {
    /// The beginning of each of its records. It is random, because marks of an earlier process may still be queued.
    prefix: String,
    sent: u64,
    sent_at: Instant,
}

pub struct Reader {
    connection: Connection,
    assembler: Assembler,
    /// The offset to read from.
    next: u64,
    /// The last record that was read. After `resume` it may lie beyond `next`. None without offsets.
    last: Option<Bookmark>,
    /// Whether `last` was found in the topic, on the connection that is open now.
    is_verified: bool,
    /// The topic's offsets, as of `measured_at`.
    offsets: Range<u64>,
    measured_at: Option<Instant>,
    /// Set by `fix_end`, until it has been read.
    awaited_mark: Option<EndMark>,
    /// How many records it has read.
    pub records_read: u64,
    /// How often the topic had lost this reader's place, so that it went on from the oldest record.
    pub restarts: u64,
    /// When a record last arrived, even if it completed no message.
    pub heard_at: Instant,
}

impl Reader {
    /// Begins at the oldest record.
    pub fn new(broker: Arc<dyn Broker>, topic: Topic) -> Reader {
        Reader {
            connection: Connection::new(broker, topic),
            assembler: Assembler::default(),
            next: 0,
            last: None,
            is_verified: false,
            offsets: 0..0,
            measured_at: None,
            awaited_mark: None,
            records_read: 0,
            restarts: 0,
            heard_at: Instant::now(),
        }
    }

    pub fn has_offsets(&self) -> bool {
        self.connection.broker.has_offsets()
    }

    pub fn warnings(&self) -> &[String] {
        &self.connection.warnings
    }

    /// That of the topic which it read last.
    pub fn identity(&self) -> Option<NonZeroU64> {
        self.connection.identity
    }

    /// Goes on at `offset`, and drops the unfinished messages. A broker without offsets cannot seek.
    pub fn seek(&mut self, offset: u64) {
        if self.has_offsets() {
            self.next = offset;
            self.last = None;
            self.assembler = Assembler::default();
        }
    }

    /// Goes on after the bookmark, or else from the oldest record.
    pub fn resume(&mut self, bookmark: Option<Bookmark>) {
        self.seek(bookmark.map_or(0, |bookmark| bookmark.resume));
        self.last = if self.has_offsets() { bookmark } else { None };
        // The topic may have been rewritten since the bookmark was stored.
        self.is_verified = false;
    }

    /// Whether it has read all records before `offset` that the topic still has. Without offsets, the end that
    /// [`fix_end`](Self::fix_end) has marked takes the place of `offset`.
    pub fn has_reached(&self, offset: u64) -> bool {
        if !self.has_offsets() {
            return self.awaited_mark.is_none();
        }
        self.next.max(self.offsets.start) >= offset.min(self.offsets.end)
    }

    /// About how many records wait for this reader.
    pub fn unread(&self) -> u64 {
        self.offsets.end.saturating_sub(self.next.max(self.offsets.start))
    }

    /// How long reads may succeed and bring nothing, although the topic has more.
    pub fn longest_delay(&self) -> Duration {
        let in_flight = if self.has_offsets() { 0 } else { LONGEST_VISIBILITY };
        LONGEST_DELAY + Duration::from_secs(in_flight)
    }

    /// The offset of the next record to be published.
    pub async fn end(&mut self) -> Result<u64> {
        self.distrust_new_connection();
        self.offsets = self.connection.call(|queue| queue.offsets()).await?;
        self.measured_at = Some(Instant::now());
        Ok(self.offsets.end)
    }

    /// Returns where the topic ends now, for [`has_reached`](Self::has_reached).
    pub async fn fix_end(&mut self) -> Result<u64> {
        self.check_place().await?;
        if !self.has_offsets() {
            let prefix = format!("end {:016x} ", getrandom::u64().map_err(unavailable)?);
            self.awaited_mark = Some(EndMark { prefix, sent: 0, sent_at: Instant::now() });
            self.send_mark_if_due().await?;
        }
        Ok(self.offsets.end)
    }

    async fn send_mark_if_due(&mut self) -> Result<()> {
        let is_due = |mark: &&mut EndMark| mark.sent == 0 || mark.sent_at.elapsed() >= MARK_EVERY;
        let Some(mark) = self.awaited_mark.as_mut().filter(is_due) else { return Ok(()) };
        // A broker may drop a record that it has seen before.
        let record = Bytes::from(format!("{}{}", mark.prefix, mark.sent));
        mark.sent += 1;
        mark.sent_at = Instant::now();
        self.connection.call(|queue| queue.publish_to_self(record)).await
    }

    /// Measures the topic, and goes back to the oldest record if the topic has lost this reader's place.
    async fn check_place(&mut self) -> Result<()> {
        if self.has_lost_place().await? {
            self.restarts += 1;
            self.seek(0);
        }
        self.is_verified = true;
        Ok(())
    }

    /// The next whole messages; none if there are none within about `wait`. Cancelling it loses nothing.
    pub async fn read(&mut self, wait: Duration) -> Result<Vec<QueueMessage>> {
        self.distrust_new_connection();
        let are_offsets_stale = self.measured_at.is_none_or(|at| at.elapsed() >= OFFSETS_MAX_AGE);
        if !self.is_verified || are_offsets_stale {
            self.check_place().await?;
        }
        self.send_mark_if_due().await?;

        let from = self.next;
        let records = self.connection.call_and_wait(wait, |queue| queue.read(from, wait)).await?;

        // The place moves only after the last `await`, which is why cancelling loses nothing.
        let mut messages = Vec::new();
        for record in &records {
            if let Some(message) = self.accept(record) {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    /// Must run before a call that may reconnect: afterwards, the connection looks as if it had always been open.
    fn distrust_new_connection(&mut self) {
        if !self.connection.is_open() {
            self.is_verified = false;
        }
    }

    async fn has_lost_place(&mut self) -> Result<bool> {
        let end = self.end().await?;
        if end < self.next {
            return Ok(true);
        }
        if self.is_verified {
            return Ok(false);
        }
        // The topic may have lost records, and grown past this place again.
        let is_found = self.finds_last_record().await?;
        Ok(!is_found)
    }

    async fn finds_last_record(&mut self) -> Result<bool> {
        let Some(last) = self.last else { return Ok(true) };
        debug_assert!(self.has_offsets(), "only a topic with offsets has a last record");
        if !self.offsets.contains(&last.offset) {
            return Ok(false);
        }
        let records = self.connection.call(|queue| queue.read(last.offset, VERIFY_WAIT)).await?;
        let Some(record) = records.first() else { return Ok(false) };
        Ok(record.offset == last.offset && xxh3_64(&record.bytes) == last.hash)
    }

    /// Moves past a record, and returns the message that it completes.
    fn accept(&mut self, record: &Record) -> Option<QueueMessage> {
        self.records_read += 1;
        self.awaited_mark.take_if(|mark| record.bytes.starts_with(mark.prefix.as_bytes()));
        // A record of another program is no sign that the publisher is alive.
        if is_fragment(record) {
            self.heard_at = Instant::now();
        }
        let message = self.assembler.push(record);

        if self.has_offsets() {
            self.next = record.offset + 1;
            // After `resume`, the records up to the bookmark only rebuild the messages that were unfinished there.
            if self.last.is_some_and(|last| record.offset <= last.offset) {
                return None;
            }
            self.last = Some(Bookmark {
                offset: record.offset,
                hash: xxh3_64(&record.bytes),
                resume: self.assembler.first_offset().unwrap_or(self.next),
            });
        }

        let bytes = message?;
        Some(QueueMessage { bytes, at: record.at, bookmark: self.last.unwrap_or_default() })
    }
}
