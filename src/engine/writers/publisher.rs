//! Publishes a writer's batches, and a beat each second.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::change::Timestamp;
use crate::dial::{complete, wait};
use crate::engine::database::Database;
use crate::engine::options::Role;
use crate::engine::replica::files::random;
use crate::engine::state::exchange::Exchange;
use crate::engine::state::{Shared, lock};
use crate::error::Result;
use crate::merge::merger::Merger;
use crate::merge::message::{StreamMessage, WriterBeat};
use crate::queue::{Broker, Publisher, TopicKind};
use crate::ship::message::encode;

pub(super) const RETRY: Duration = Duration::from_millis(100);
const BEAT_EVERY: Duration = Duration::from_secs(1);
const MESSAGE_BYTES: usize = 512 << 10;
/// Every message costs each writer a commit. So after a message, a busy writer waits this long for each transaction in
/// it, and lets the next ones gather.
const PAUSE_EACH: Duration = Duration::from_micros(200);
const LONGEST_PAUSE: Duration = Duration::from_millis(40);
/// A writer removes another only after so many of its own beats: after an outage, all have been silent.
const BEATS_BEFORE_REMOVING: u32 = 10;

/// What a record of the stream holds. Batches stay encoded as the outbox has them.
pub(super) type Envelope = Vec<StreamMessage<Bytes>>;
/// When each of the last own beats left.
pub(super) type SentBeats = Arc<Mutex<VecDeque<(u64, Instant)>>>;

pub(super) struct StreamPublisher {
    publisher: Publisher,
    pub sent: SentBeats,
    next_beat: Instant,
    /// A message that may not have arrived.
    failed: Option<Bytes>,
}

impl StreamPublisher {
    pub fn new(database: &Database, broker: Arc<dyn Broker>) -> StreamPublisher {
        let publisher = Publisher::new(broker, database.options().topic(TopicKind::Writes));
        StreamPublisher {
            publisher,
            sent: SentBeats::default(),
            next_beat: Instant::now(),
            failed: None,
        }
    }

    pub fn turn(&mut self, database: &Database) -> Duration {
        let Some(exchange) =
            database.shared().exchange.as_deref().filter(|_| database.role() == Role::Writer)
        else {
            return RETRY;
        };
        if self.failed.is_none() {
            wait(
                self.next_beat.saturating_duration_since(Instant::now()),
                exchange.wake.notified(),
            );
        }
        // The merger and the connection report their own failures.
        self.publish(database, exchange).unwrap_or(RETRY)
    }

    fn publish(&mut self, database: &Database, exchange: &Exchange) -> Result<Duration> {
        let (shared, began, is_retry) =
            (database.shared().clone(), Instant::now(), self.failed.is_some());
        let beat = (began >= self.next_beat).then(random).transpose()?;
        // Commits are collected while the queue is away, too: the log may drop them.
        let task = database.write_queue()?.deferred_task(move |leader| {
            leader.merging(|merger, store| {
                let (batches, count) = if is_retry {
                    Default::default()
                } else {
                    merger.outgoing(store, MESSAGE_BYTES)?
                };
                let mut envelope: Envelope =
                    batches.into_iter().map(|batch| StreamMessage::Batch(batch.into())).collect();
                let beat = beat.filter(|_| !is_retry && !merger.has_outgoing());
                envelope.extend(beat.map(|id| {
                    StreamMessage::Beat(next_beat(&shared, merger, id, store.users_digest().0))
                }));
                Ok((envelope, if merger.has_outgoing() { 0 } else { count }))
            })
        });
        let (envelope, count) = task.wait()?;
        if let Some(StreamMessage::Beat(beat)) = envelope.last() {
            let mut sent = lock(&self.sent);
            sent.truncate(64);
            sent.push_front((beat.id, began));
            self.next_beat = began + BEAT_EVERY;
        }
        if let Some(message) =
            self.failed.take().or_else(|| (!envelope.is_empty()).then(|| encode(&envelope)))
        {
            let published = complete(self.publisher.publish(&message));
            lock(&database.shared().queue).record(&published, self.publisher.warnings());
            if published.is_err() {
                self.failed = Some(message);
                exchange.is_starting.send_replace(false);
            }
            published?;
        }
        Ok(LONGEST_PAUSE.min(PAUSE_EACH * count as u32).saturating_sub(began.elapsed()))
    }
}

/// Its time never runs ahead of the queue's clock, for all writers' times rise above it.
fn next_beat(shared: &Shared, merger: &mut Merger, id: u64, rows: u128) -> WriterBeat {
    let (exchange, wall, returned) =
        (shared.exchange.as_ref().expect("it merges"), shared.now(), merger.agreement.returned);
    let checked = if returned > 0 {
        wall.0.saturating_sub(exchange.ahead(wall).as_micros() as u64)
    } else {
        0
    };
    let at = exchange.stamp(Timestamp(checked.max(merger.clock() + 1)));
    let mut removes = std::mem::take(&mut *lock(&exchange.removals));
    for (name, writer) in merger
        .progress
        .writers
        .iter()
        .filter(|(name, it)| it.counts && **name != merger.cursor.name)
    {
        let is_silent = returned >= BEATS_BEFORE_REMOVING
            && merger.agreement.others.get(name).is_none_or(|it| it.is_silent());
        if is_silent && at.since(Timestamp(writer.heard)) > shared.options.reader_expiry {
            tracing::warn!(database = %shared.options.name, writer = name, "removing a writer that was silent for log.reader_expiry");
            removes.push(name.clone());
        }
    }
    let rows = merger.unconfirmed.is_empty().then_some(rows);
    WriterBeat { url: shared.options.advertise.clone(), rows, removes, ..merger.beat(id, at.0) }
}
