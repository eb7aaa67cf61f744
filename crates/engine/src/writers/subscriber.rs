//! Reads the stream, and hands it to the merger in rounds that are short enough to let clients in between.
//!
//! The reader runs ahead of the merger, whose place in the stream can be set anew: when it is loaded, and by a reload.
//! Each time, the *generation* rises. The subscriber remembers the generation for which it reads.
//!
//! # Invariants
//!
//! - A round is merged only in the generation for which it was read. Otherwise the subscriber drops what it has read,
//!   and resumes at the merger's bookmark.
//! - A round ends at the end of a record, and its bookmark is stored in the same commit as its rows.
//! - A record that cannot be decoded is skipped, by every writer alike. It never stops the stream.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use syncline_base::backoff::Backoff;
use syncline_base::error::Result;
use syncline_base::net::run_blocking;
use syncline_protocol::merge::merger::Merger;
use syncline_protocol::merge::message::{StreamMessage, WriterBatch, WriterBeat};
use syncline_protocol::merge::packing::{plain_size, unpack};
use syncline_protocol::merge::state;
use syncline_transport::message::{decode, inflation_limit};
use syncline_transport::queue::{Bookmark, Broker, QueueMessage, Reader, TopicKind};

use super::collector::SentBeats;
use super::publisher::{Announcement, Envelope, RETRY_PAUSE};
use super::reload::{ReloadCause, reload};
use super::state::MergeState;
use crate::database::Database;
use crate::options::Role;
use crate::state::lock;

const READ_WAIT: Duration = Duration::from_secs(1);
/// Bytes of batches in a round. It is as long as what the last one had to undo, within these limits, so that undoing
/// a long backlog again and again costs no more than merging does.
const MIN_ROUND_BYTES: usize = 256 << 10;
const MAX_ROUND_BYTES: usize = 32 << 20;
/// The records that release 0.2.0 stored do not keep to [`inflation_limit`]. Their transactions have up to 64 MiB.
const LEGACY_INFLATION: usize = 160 << 20;
/// An idle writer saves its place this often, so that it does not expire.
const SAVE_EVERY: Duration = Duration::from_secs(60);
/// The interval between two searches for held commits that the stream has brought back.
const DISCARD_EVERY: Duration = Duration::from_secs(10);
/// The pause after a failed reload doubles from the first to the second of these.
const MIN_RELOAD_PAUSE: Duration = Duration::from_secs(2);
const MAX_RELOAD_PAUSE: Duration = Duration::from_secs(300);

/// The next part of the stream.
#[derive(Default)]
struct Round {
    messages: Vec<StreamMessage>,
    /// The place of its last record, if it has one.
    bookmark: Option<Bookmark>,
}

/// What a round tells the subscriber.
#[derive(Default)]
struct RoundOutcome {
    /// A loaded merger's generation is above 0, so the default matches none.
    generation: u64,
    /// The merger's place in the stream.
    bookmark: Option<Bookmark>,
    undone_bytes: usize,
    is_sweeping: bool,
    /// The addresses of the writers that stay ahead.
    ahead: Vec<String>,
}

impl RoundOutcome {
    fn of(merger: &Merger, generation: u64) -> RoundOutcome {
        // A difference may be only a delay, so it has to last. A writer that has merged nothing need not wait.
        let is_new = merger.progress.summary.count == 0;
        let ahead = merger.agreement.ahead().filter(|other| other.differs_for_long() || is_new);
        // An unsupported release may have judged by other rules, so its rows are not taken until it is upgraded.
        let ahead = ahead.filter(|other| other.beat.capabilities.is_supported());
        RoundOutcome {
            generation,
            bookmark: state::decode(&merger.progress.bookmark).ok(),
            undone_bytes: merger.undone_bytes,
            is_sweeping: merger.is_sweeping(),
            ahead: ahead.map(|other| other.beat.url.clone()).collect(),
        }
    }
}

pub(super) struct Subscriber {
    reader: Reader,
    /// Records that the reader has returned, and that no round has taken yet.
    unread: VecDeque<QueueMessage>,
    sent: SentBeats,
    last: RoundOutcome,
    saved_at: Instant,
    discarded_at: Instant,
    reload_at: Instant,
    failed_reloads: u32,
    reload_backoff: Backoff,
}

impl Subscriber {
    pub fn new(database: &Database, broker: Arc<dyn Broker>, sent: SentBeats) -> Subscriber {
        let reader = Reader::new(broker, database.options().topic(TopicKind::Writes));
        let now = Instant::now();
        Subscriber {
            reader,
            unread: VecDeque::new(),
            sent,
            last: RoundOutcome::default(),
            saved_at: now,
            discarded_at: now,
            reload_at: now,
            failed_reloads: 0,
            reload_backoff: Backoff::new(MIN_RELOAD_PAUSE, MAX_RELOAD_PAUSE),
        }
    }

    pub fn turn(&mut self, database: &Database) -> Duration {
        if self.discarded_at.elapsed() >= DISCARD_EVERY {
            self.discarded_at = Instant::now();
            // The next `held list` repeats it, and reports a failure.
            let _ = database.discard_merged();
        }
        let Some(merge_state) = database.shared().merge_state() else { return RETRY_PAUSE };
        if database.role() != Role::Writer {
            return RETRY_PAUSE;
        }
        // If the merger has moved, reading is pointless. An empty round brings its new place.
        let is_in_place = self.last.generation == merge_state.generation.load(Relaxed);
        let round = if is_in_place { self.gather(database, merge_state) } else { Round::default() };
        if self.merge(database, round).is_err() {
            // The reader is past records that were not merged. Forgetting the generation makes it go back.
            self.last = RoundOutcome::default();
            return READ_WAIT;
        }
        self.reload_if_behind(database, merge_state);
        Duration::ZERO
    }

    /// Takes the records of the next round.
    fn gather(&mut self, database: &Database, merge_state: &MergeState) -> Round {
        let limit = self.last.undone_bytes.clamp(MIN_ROUND_BYTES, MAX_ROUND_BYTES);
        let mut round = Round::default();
        let mut bytes = 0;
        while bytes < limit {
            // Wait only for the first record. Read on while the queue has more, unless the stream has begun anew,
            // which the merger must hear of first.
            if self.unread.is_empty() {
                let is_first = round.bookmark.is_none();
                if is_first || (self.reader.unread() > 0 && self.reader.restarts == 0) {
                    self.read_queue(database, merge_state);
                }
            }
            let Some(record) = self.unread.pop_front() else { break };
            round.bookmark = Some(record.bookmark);
            bytes += self.unpack_record(&record, merge_state, &mut round.messages);
        }
        round
    }

    /// Fills `unread`, and records the queue's state for status. After an error, `unread` stays empty.
    fn read_queue(&mut self, database: &Database, merge_state: &MergeState) {
        assert!(self.unread.is_empty(), "a read replaces no record that waits for its round");
        // Old stamps are deleted in rounds, so those must go on while the stream is quiet.
        let wait = if self.last.is_sweeping { Duration::from_millis(1) } else { READ_WAIT };
        let read = run_blocking(self.reader.read(wait));
        lock(&merge_state.streams).set_own(self.reader.identity());
        let mut view = lock(&database.shared().queue);
        view.unread = read.is_ok().then(|| self.reader.unread());
        // Only the publisher clears a problem: a read may succeed while publishing fails.
        if let Err(error) = &read {
            view.problem = Some(error.to_string());
        }
        self.unread = read.unwrap_or_default().into();
    }

    /// Adds the record's messages, and returns their bytes. Every writer skips the same records.
    fn unpack_record(
        &self,
        record: &QueueMessage,
        merge_state: &MergeState,
        messages: &mut Vec<StreamMessage>,
    ) -> usize {
        // The limit keeps a small record from inflating until memory runs out.
        let mut limit = inflation_limit(record.bytes.len());
        if !merge_state.is_past_old_records.load(Relaxed) {
            limit = limit.max(LEGACY_INFLATION);
        }
        let (envelope, announcement): (Envelope, Announcement) =
            decode(&record.bytes, limit).unwrap_or_default();
        let arrived = record.at.map(|at| at.0);
        let mut bytes = 0;
        for message in envelope {
            match message {
                StreamMessage::Batch(batch) if bytes + plain_size(&batch) > limit => {
                    tracing::warn!(
                        offset = record.bookmark.offset,
                        "skipping a record of the stream that inflates beyond its limit"
                    );
                    break;
                }
                StreamMessage::Batch(batch) => {
                    bytes += plain_size(&batch);
                    if let Ok(batch) = unpack(&batch) {
                        messages.push(StreamMessage::Batch(WriterBatch { arrived, ..batch }));
                    }
                }
                StreamMessage::Beat(beat) => {
                    // The queue stamped an own beat after it left here, which bounds the queue's clock from above.
                    let sent =
                        lock(&self.sent).iter().find(|(id, _)| *id == beat.id).map(|(_, at)| *at);
                    if let Some((arrived, sent)) = record.at.zip(sent) {
                        merge_state.set_queue_clock(arrived, sent);
                    }
                    lock(&merge_state.streams).hear_beat(
                        &beat.writer,
                        announcement.stream,
                        sent.is_some(),
                    );
                    bytes += size_of_val(&beat);
                    messages.push(StreamMessage::Beat(WriterBeat {
                        support: announcement.support,
                        capabilities: announcement.capabilities,
                        expires: announcement.expires.clone(),
                        weights: announcement.comparable.weights,
                        rules: announcement.comparable.rules,
                        arrived,
                        ..beat
                    }));
                    // A beat ends its record.
                    break;
                }
            }
        }
        bytes
    }

    /// Merges a round on the writer's thread, and moves the reader if the merger's place was set anew.
    fn merge(&mut self, database: &Database, round: Round) -> Result<()> {
        let shared = database.shared().clone();
        let expected = self.last.generation;
        let is_restart = std::mem::take(&mut self.reader.restarts) > 0;
        if is_restart {
            lock(&shared.queue).rereads += 1;
            tracing::warn!(database = %shared.options.name, "the stream does not continue from the saved \
                position: reading it again from its oldest message");
        }
        let must_save = self.saved_at.elapsed() >= SAVE_EVERY;
        if must_save {
            self.saved_at = Instant::now();
        }
        let task = database.write_queue()?.deferred_task(move |leader| {
            let outcome = leader.merging(|merger, store| {
                // Only the writer's thread raises the generation, so it holds from this check to the commit.
                let merge_state = shared.merge_state().expect("it merges");
                let generation = merge_state.generation.load(Relaxed);
                if generation == expected {
                    merger.round(store, &round.messages)?;
                    if let Some(bookmark) = &round.bookmark {
                        merger.progress.bookmark = state::encode(bookmark);
                    }
                    // The stream may have lost this writer's batches, so they are published again.
                    if is_restart {
                        merger.restart();
                    }
                    if must_save {
                        merger.progress.save(store)?;
                    }
                }
                Ok(RoundOutcome::of(merger, generation))
            })?;
            // The messages are freed on the thread that made them.
            Ok((outcome, round))
        });
        let (outcome, _) = task.wait()?;
        self.last = outcome;

        // In another generation the round was not merged, and what was read belongs to another place.
        if self.last.generation != expected {
            self.unread.clear();
            self.reader.resume(self.last.bookmark);
        }
        Ok(())
    }

    /// Takes the state of a writer that stays ahead: the stream no longer has what this writer lacks.
    fn reload_if_behind(&mut self, database: &Database, merge_state: &MergeState) {
        if self.last.ahead.is_empty() {
            self.failed_reloads = 0;
            self.reload_backoff.reset();
            // Any past moment lets the next reload begin at once.
            self.reload_at = self.saved_at;
            *lock(&merge_state.obstacle) = None;
            return;
        }
        if Instant::now() < self.reload_at {
            return;
        }
        // After a failure, the next writer that is ahead gets its turn.
        let url = &self.last.ahead[self.failed_reloads as usize % self.last.ahead.len()];
        if let Err(error) = reload(database, url, ReloadCause::Behind) {
            tracing::warn!(database = %database.options().name, "{error}");
            *lock(&merge_state.obstacle) = Some(error.message().into());
            self.reload_at = Instant::now() + self.reload_backoff.next_pause();
            self.failed_reloads += 1;
        }
    }
}
