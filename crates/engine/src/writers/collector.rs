//! Takes a writer's batches from its outbox, and a beat each second, and hands them to the publisher.
//!
//! It has a thread of its own because it waits for the writer's syncs, while the publisher waits for the queue's.
//!
//! A beat promises that this writer has published everything up to the beat's time. The other writers move their
//! horizon on that promise, and forget what only an older transaction could need.
//!
//! # Invariants
//!
//! - A beat is made on the writer's thread, and only when no batch is left to publish. No commit can come between.
//! - A beat is the last message of its envelope.
//! - Nothing is handed to a publisher that has no room. While the queue is away, the backlog stays in the outbox.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::change::Timestamp;
use syncline_base::error::Result;
use syncline_base::net::wait;
use syncline_protocol::merge::merger::Merger;
use syncline_protocol::merge::message::{StreamMessage, WriterBeat};

use super::merging::collect::rules;
use super::publisher::{Envelope, MESSAGE_BYTES, RETRY_PAUSE, Unpublished};
use crate::database::Database;
use crate::options::Role;
use crate::replica::files::random;
use crate::state::{Shared, lock};

const BEAT_EVERY: Duration = Duration::from_secs(1);
/// Every message costs each writer a commit. So after a message, a busy writer waits this long for each transaction in
/// it, and lets the next ones gather.
const PAUSE_PER_TRANSACTION: Duration = Duration::from_micros(200);
const MAX_PAUSE: Duration = Duration::from_millis(40);
/// While the publisher is stuck, commits still enter the outbox this often: the log may drop them.
const COLLECT_EVERY: Duration = Duration::from_secs(1);
/// A writer removes another only after so many of its own beats: after an outage, all have been silent.
const BEATS_BEFORE_REMOVING: u32 = 10;

/// How many earlier beats are remembered beside the newest.
const SENT_BEATS_KEPT: usize = 64;

/// When each of the last own beats left.
pub(super) type SentBeats = Arc<Mutex<VecDeque<(u64, Instant)>>>;

pub(super) struct Collector {
    unpublished: Arc<Unpublished>,
    pub sent: SentBeats,
    next_beat: Instant,
}

impl Collector {
    pub fn new(unpublished: Arc<Unpublished>) -> Collector {
        Collector { unpublished, sent: SentBeats::default(), next_beat: Instant::now() }
    }

    pub fn turn(&mut self, database: &Database) -> Duration {
        let Some(merge_state) = database.shared().merge_state() else { return RETRY_PAUSE };
        if database.role() != Role::Writer {
            return RETRY_PAUSE;
        }
        // Sleep until there is something to publish, or the next beat is due.
        let until_beat = self.next_beat.saturating_duration_since(Instant::now());
        wait(until_beat, merge_state.wake.notified());
        let has_room = self.unpublished.wait_for_room(COLLECT_EVERY);
        // The merger reports its own failures.
        self.collect(database, has_room).unwrap_or(RETRY_PAUSE)
    }

    /// Moves the clients' commits into the outbox, and hands on what the publisher has room for. Returns a pause.
    fn collect(&mut self, database: &Database, has_room: bool) -> Result<Duration> {
        let shared = database.shared().clone();
        let began = Instant::now();
        let room = if has_room { MESSAGE_BYTES } else { 0 };
        let beat_id = if has_room && began >= self.next_beat { Some(random()?) } else { None };
        let task = database.write_queue()?.deferred_task(move |leader| {
            leader.merging(|merger, store| {
                let (batches, count) = merger.outgoing(store, room)?;
                let mut envelope: Envelope =
                    batches.into_iter().map(|batch| StreamMessage::Batch(batch.into())).collect();
                // With a backlog, a beat would overtake batches, and a pause would only delay them.
                if merger.has_outgoing() {
                    return Ok((envelope, 0));
                }
                if let Some(id) = beat_id {
                    let beat = next_beat(&shared, merger, id, store.users_digest().0);
                    envelope.push(StreamMessage::Beat(beat));
                }
                Ok((envelope, count))
            })
        });
        let (envelope, count) = task.wait()?;

        // Remember the beat before it can be published, so that the subscriber knows it when it comes back.
        if let Some(StreamMessage::Beat(beat)) = envelope.last() {
            let mut sent = lock(&self.sent);
            sent.truncate(SENT_BEATS_KEPT);
            sent.push_front((beat.id, began));
            self.next_beat = began + BEAT_EVERY;
        }
        self.unpublished.add(envelope);
        let pause = MAX_PAUSE.min(PAUSE_PER_TRANSACTION * count as u32);
        Ok(pause.saturating_sub(began.elapsed()))
    }
}

/// Its time never runs ahead of the queue's clock, for all writers' times rise above it.
fn next_beat(shared: &Shared, merger: &mut Merger, id: u64, rows: u128) -> WriterBeat {
    assert!(!merger.has_outgoing(), "a beat follows all of its writer's batches");
    let merge_state = shared.merge_state().expect("it merges");
    let wall = shared.now();
    let returned = merger.agreement.returned;

    // The queue's clock is known only from an own beat that has come back. Until then the wall clock is not used.
    let checked = if returned > 0 {
        wall.0.saturating_sub(merge_state.ahead(wall).as_micros() as u64)
    } else {
        0
    };
    // Stamping raises this writer's clock, so that its later transactions have later times.
    let at = merge_state.stamp(Timestamp(checked.max(merger.clock() + 1)));

    // A silent writer holds back the horizon. Its removal travels in the beat, so all writers apply it at one place.
    let mut removes = std::mem::take(&mut *lock(&merge_state.removals));
    let mut expires = Vec::new();
    for (name, writer) in &merger.progress.writers {
        if !writer.counts || *name == merger.cursor.name || removes.contains(name) {
            continue;
        }
        let is_silent = returned >= BEATS_BEFORE_REMOVING
            && merger.agreement.others.get(name).is_none_or(|it| it.is_silent());
        if is_silent && at.since(Timestamp(writer.silent_since())) > shared.options.reader_expiry {
            tracing::warn!(database = %shared.options.name, writer = name, "a writer has expired: it was silent for log.reader_expiry");
            removes.push(name.clone());
            expires.push(name.clone());
        }
    }

    // Unconfirmed transactions show in the tables, so the digest is comparable only without them.
    let rows = merger.unconfirmed.is_empty().then_some(rows);
    WriterBeat {
        url: shared.options.advertise.clone(),
        rows,
        removes,
        expires,
        rules: Some(rules(shared).digest()),
        ..merger.beat(id, at.0)
    }
}
