//! Takes from a queue what continues a copy, and says when the queue alone cannot.
//!
//! | a message | the consumer |
//! | --- | --- |
//! | continues the copy | adds its new commits to the delivery |
//! | is known | skips it |
//! | leaves a gap | reads the queue again from its oldest message; if the gap is still there at the end, needs a node |
//! | is of another history | needs a node, unless a later message continues the copy |
//!
//! The caller polls, applies the delivery, and polls again with the copy's new position. When
//! [`needs_node`](Consumer::needs_node) says so, it catches up from a node, and calls [`healed`](Consumer::healed).
//!
//! Only the copy's position decides what is delivered. So a lost bookmark or a repeated message costs time, and never
//! applies a commit twice.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use syncline_base::change::member::Acknowledged;
use syncline_base::change::{Lineage, Position, Version};
use syncline_base::error::Result;
use syncline_store::frames;
use syncline_transport::message::{decode, inflation_limit};
use syncline_transport::queue::{Bookmark, QueueMessage, Reader};
use syncline_transport::shipment::{Fit, Shipment, SourceHead, fit};

use super::delivery::Delivery;
use super::heartbeat::Heartbeat;

/// Bytes of commits that are applied in one transaction.
const BATCH_BYTES: usize = 4 << 20;
/// A read waits no longer while the copy may need a node.
const SHORT_WAIT: Duration = Duration::from_millis(500);
/// A deposed leader may publish for a long time. Its messages cause no more than one check in this time.
const CONFLICT_PAUSE: Duration = Duration::from_secs(5);

struct Gap {
    /// The copy needs the commits up to here.
    until: Version,
    reread: Reread,
}

/// The search for the missing commits in the queue's older messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reread {
    /// It begins when the messages that were read already are processed.
    Due,
    /// It has begun, and ends at this offset.
    Until(u64),
    /// The broker has no offsets, so what was read is gone.
    Impossible,
}

pub(crate) struct Consumer {
    pub reader: Reader,
    pub delivery: Delivery,
    spool_directory: PathBuf,
    heartbeat: Heartbeat,
    /// Read from the queue, but left for the next delivery.
    unprocessed: VecDeque<QueueMessage>,
    gap: Option<Gap>,
    /// A message of another history has come, and none that continues the copy since.
    has_conflict: bool,
    conflict_healed_at: Option<Instant>,
    /// Of the last message that fitted.
    pub bookmark: Option<Bookmark>,
    /// The highest version that a message has named since the last heal.
    pub source_version: Version,
    /// The leader's address in the last message that was not of an older history.
    pub named_leader: Option<String>,
    /// What the last message has said to be acknowledged, until the caller takes it.
    pub acknowledged: Option<Option<Acknowledged>>,
    rereads: u64,
}

impl Consumer {
    pub fn new(reader: Reader, spool_directory: PathBuf, heartbeat: Heartbeat) -> Consumer {
        Consumer {
            reader,
            delivery: Delivery::default(),
            spool_directory,
            heartbeat,
            unprocessed: VecDeque::new(),
            gap: None,
            has_conflict: false,
            conflict_healed_at: None,
            bookmark: None,
            source_version: Version(0),
            named_leader: None,
            acknowledged: None,
            rereads: 0,
        }
    }

    /// How often it went back to the oldest message.
    pub fn rereads(&self) -> u64 {
        self.rereads + self.reader.restarts
    }

    pub fn is_forwarder_silent(&self) -> bool {
        self.reader.heard_at.elapsed() >= self.heartbeat.silent_after()
    }

    /// Whether the queue alone cannot bring the copy further.
    pub fn needs_node(&self) -> bool {
        // One of these may yet close the gap, or end the conflict.
        if !self.unprocessed.is_empty() {
            return false;
        }
        if self.has_conflict {
            return true;
        }
        let Some(gap) = &self.gap else { return false };
        match gap.reread {
            Reread::Due => false,
            Reread::Until(end) => self.reader.has_reached(end),
            Reread::Impossible => true,
        }
    }

    /// Whether it has delivered all that the records before the offset `end` can give the copy.
    pub fn has_delivered(&self, end: u64) -> bool {
        let will_reread = self.gap.as_ref().is_some_and(|gap| gap.reread == Reread::Due);
        self.unprocessed.is_empty() && self.reader.has_reached(end) && !will_reread
    }

    /// A node has brought the copy at least to where the queue stood at the offset `end`.
    pub fn healed(&mut self, end: Option<u64>) {
        if self.has_conflict {
            self.conflict_healed_at = Some(Instant::now());
        }
        self.gap = None;
        self.has_conflict = false;
        // A message may have named a version that the node's history lacks, which must not count as lag.
        self.source_version = Version(0);
        // The queue was not read meanwhile, so that time says nothing about the forwarder.
        self.reader.heard_at = Instant::now();
        if let Some(end) = end {
            self.reader.seek(end);
        }
    }

    /// Fills [`delivery`](Self::delivery) for a copy at `position`. The last delivery must be applied by now.
    pub async fn poll(&mut self, position: Position, lineage: Lineage) -> Result<()> {
        self.delivery.begin(position, lineage);
        if self.unprocessed.is_empty() {
            self.reread_at_gap().await?;
            let is_in_step = self.gap.is_none() && !self.has_conflict;
            let wait = if is_in_step { self.heartbeat.commits_wait() } else { SHORT_WAIT };
            self.unprocessed = self.reader.read(wait).await?.into();
        }

        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(message) = self.unprocessed.pop_front()
        {
            match decode(&message.bytes, inflation_limit(message.bytes.len())) {
                // The spool holds the parts of one commit, which has to be the copy's next.
                Ok(Shipment::Part { .. }) if self.delivery.has_commits() => {
                    self.unprocessed.push_front(message);
                    break;
                }
                Ok(Shipment::Part { of, index, body }) => self.accept_part(of, index, &body)?,
                Ok(Shipment::Commits { head, from, to, frames, acknowledged }) => {
                    self.acknowledged = Some(acknowledged);
                    bytes += self.accept_commits(head, from, to, &frames, message.bookmark)?;
                }
                // If it had commits, the next message shows a gap.
                Err(error) => tracing::warn!(
                    offset = message.bookmark.offset,
                    "skipping a message of the queue: {}",
                    error.message()
                ),
            }
        }

        if self.gap.as_ref().is_some_and(|gap| self.delivery.to.version >= gap.until) {
            self.gap = None;
        }
        Ok(())
    }

    /// Goes back to the oldest message, once for each gap.
    async fn reread_at_gap(&mut self) -> Result<()> {
        assert!(self.unprocessed.is_empty(), "what was read is processed before the reader moves");
        let Some(gap) = &mut self.gap else { return Ok(()) };
        if gap.reread != Reread::Due {
            return Ok(());
        }
        // The end is fixed now, or a busy forwarder would keep the search from ever ending.
        gap.reread = Reread::Until(self.reader.end().await?);
        self.reader.seek(0);
        self.rereads += 1;
        Ok(())
    }

    /// Spools a part of the commit at `of`, if that is the copy's next.
    fn accept_part(&mut self, of: Position, index: u32, body: &[u8]) -> Result<()> {
        if of.version != self.delivery.to.version.next() {
            return Ok(());
        }
        self.delivery.spool_part(&self.spool_directory, of.chain, index, body)
    }

    /// Returns how many bytes it added to the delivery.
    fn accept_commits(
        &mut self,
        head: SourceHead,
        from: Position,
        to: Position,
        frames: &Bytes,
        bookmark: Bookmark,
    ) -> Result<usize> {
        let commits = frames::read(frames)?;
        // The message has to fit the copy as it will be after the delivery so far.
        let copy = (self.delivery.to, &self.delivery.head.lineage);
        let fit = fit(copy, (from, &head.lineage), &commits);

        // An old message may name a deposed leader.
        if fit != Fit::Known {
            self.named_leader = head.leader.as_ref().map(|leader| leader.url.clone());
        }
        match fit {
            Fit::Known => {}
            Fit::Conflict => self.note_conflict(),
            Fit::Gap => self.note_gap(&head, to),
            Fit::Continues(known) => {
                // A large commit whose parts were lost is as good as missing.
                if !commits[known..].iter().all(|commit| self.delivery.has_parts_of(commit)) {
                    self.note_gap(&head, to);
                    return Ok(0);
                }
                self.source_version = self.source_version.max(head.position.version);
                self.delivery.extend(head, commits.into_iter().skip(known));
                self.bookmark = Some(bookmark);
                // The copy's history goes on. If the other one does too, its next message shows the conflict again.
                self.has_conflict = false;
                return Ok(frames.len());
            }
        }
        Ok(0)
    }

    fn note_conflict(&mut self) {
        let is_paused = self.conflict_healed_at.is_some_and(|at| at.elapsed() < CONFLICT_PAUSE);
        if !is_paused {
            self.has_conflict = true;
        }
    }

    /// `to` is the end of a message that could not be delivered.
    fn note_gap(&mut self, head: &SourceHead, to: Position) {
        self.source_version = self.source_version.max(head.position.version);
        // Every message after a gap shows it again. Only the first starts a search.
        if self.gap.is_none() {
            let reread = if self.reader.has_offsets() { Reread::Due } else { Reread::Impossible };
            self.gap = Some(Gap { until: to.version, reread });
        }
    }
}
