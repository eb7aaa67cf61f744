//! Publishes all that the collector has handed over as one message, and repeats it until the queue has it.
//!
//! # Invariants
//!
//! - One message is in flight at a time, and a failed one is repeated before the next. So a writer's batches reach the
//!   stream in their order. A repeat may be a duplicate, which every writer skips by its transactions' ids.
//! - A beat ends its message. Subscribers read nothing after it, and its announcement follows the envelope.

use std::num::NonZeroU64;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use syncline_base::change::capability::Capabilities;
use syncline_base::net::run_blocking;
use syncline_protocol::merge::message::{RuleSupport, StreamMessage};
use syncline_protocol::merge::packing::plain_size;
use syncline_protocol::merge::weight::BeatWeights;
use syncline_transport::message::encode_for_queue;
use syncline_transport::queue::{Broker, Publisher, TopicKind};

use super::state::MergeState;
use crate::database::Database;
use crate::options::Role;
use crate::state::lock;

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
const IDLE_WAIT: Duration = Duration::from_secs(1);
/// A message takes no further batches once it has so many bytes.
pub(super) const MESSAGE_BYTES: usize = 512 << 10;

/// What a record of the stream holds. Batches stay packed as the outbox has them.
pub(super) type Envelope = Vec<StreamMessage<Bytes>>;

/// What the envelope's beat announces. It follows the envelope. A stream may still hold records of earlier releases,
/// which end sooner.
#[derive(Default)]
pub(super) struct Announcement {
    pub support: RuleSupport,
    /// The identity of the stream that the beat's writer reads.
    pub stream: Option<NonZeroU64>,
    pub capabilities: Capabilities,
    pub expires: Vec<String>,
    pub comparable: Comparable,
}

/// Follows from release 0.5.0 on. A record of 0.4.0 may have padding in its place.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Comparable {
    pub weights: Option<BeatWeights>,
    pub rules: Option<u64>,
}

/// Precedes the capabilities and the expired writers. Release 0.3.0 sends neither, but may pad a large record with random
/// bytes in their place.
const CAPABILITIES_MARKER: [u8; 8] = *b"supports";

/// Precedes the stream's identity. Release 0.5.0 lists writers of 0.2.0 there; this one sends none, and ignores them.
type OutdatedWriters = Vec<String>;

#[derive(Default)]
struct MarkedPart(Option<Capabilities>, Vec<String>);

impl<'de> Deserialize<'de> for MarkedPart {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Deserialize::deserialize(deserializer) {
            Ok((CAPABILITIES_MARKER, capabilities, expires)) => {
                Ok(MarkedPart(capabilities, expires))
            }
            _ => Ok(MarkedPart::default()),
        }
    }
}

#[derive(Default)]
struct LastPart(Comparable);

impl<'de> Deserialize<'de> for LastPart {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(LastPart(Comparable::deserialize(deserializer).unwrap_or_default()))
    }
}

impl<'de> Deserialize<'de> for Announcement {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts: (_, OutdatedWriters, _, _, _) =
            Deserialize::deserialize(deserializer).unwrap_or_default();
        let (support, _, stream, MarkedPart(capabilities, expires), LastPart(comparable)) = parts;
        let capabilities = capabilities.unwrap_or_default();
        let comparable =
            if capabilities.is_supported() { comparable } else { Comparable::default() };
        Ok(Announcement { support, stream, capabilities, expires, comparable })
    }
}

/// The next message, while it is being filled.
#[derive(Default)]
pub(super) struct Unpublished {
    next: Mutex<NextMessage>,
    changed: Condvar,
}

#[derive(Default)]
struct NextMessage {
    envelope: Envelope,
    bytes: usize,
}

impl NextMessage {
    /// A beat closes it, so that beats do not pile up while the queue is away.
    fn is_full(&self) -> bool {
        self.bytes >= MESSAGE_BYTES || self.ends_with_beat()
    }

    fn ends_with_beat(&self) -> bool {
        matches!(self.envelope.last(), Some(StreamMessage::Beat(_)))
    }
}

impl Unpublished {
    fn wait_while(
        &self,
        limit: Duration,
        condition: impl FnMut(&mut NextMessage) -> bool,
    ) -> MutexGuard<'_, NextMessage> {
        let waited = self.changed.wait_timeout_while(lock(&self.next), limit, condition);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Whether the next message takes more. Only the collector adds to it, so room stays until the collector uses it.
    pub fn wait_for_room(&self, limit: Duration) -> bool {
        !self.wait_while(limit, |next| next.is_full()).is_full()
    }

    pub fn add(&self, envelope: Envelope) {
        let mut next = lock(&self.next);
        for message in envelope {
            assert!(!next.ends_with_beat(), "a beat ends its message");
            if let StreamMessage::Batch(batch) = &message {
                next.bytes += plain_size(batch);
            }
            next.envelope.push(message);
        }
        self.changed.notify_all();
    }

    /// Encodes the next message and makes room for another. None if it is still empty after `limit`.
    fn take(&self, limit: Duration, merge_state: &MergeState) -> Option<Bytes> {
        let taken = std::mem::take(&mut *self.wait_while(limit, |next| next.envelope.is_empty()));
        self.changed.notify_all();
        Some(match taken.envelope.last()? {
            StreamMessage::Beat(beat) => {
                let stream = lock(&merge_state.streams).own();
                let marked = (CAPABILITIES_MARKER, Some(beat.capabilities), &beat.expires);
                let comparable = Comparable { weights: beat.weights, rules: beat.rules };
                let outdated = OutdatedWriters::new();
                let announced =
                    (&taken.envelope, beat.support, outdated, stream, marked, comparable);
                encode_for_queue(&announced, taken.bytes)
            }
            StreamMessage::Batch(_) => encode_for_queue(&taken.envelope, taken.bytes),
        })
    }
}

pub(super) struct StreamPublisher {
    publisher: Publisher,
    pub unpublished: Arc<Unpublished>,
    /// A message that may not have arrived.
    failed: Option<Bytes>,
}

impl StreamPublisher {
    pub fn new(database: &Database, broker: Arc<dyn Broker>) -> StreamPublisher {
        let publisher = Publisher::new(broker, database.options().topic(TopicKind::Writes));
        StreamPublisher { publisher, unpublished: Arc::default(), failed: None }
    }

    pub fn turn(&mut self, database: &Database) -> Duration {
        let Some(merge_state) = database.shared().merge_state() else { return RETRY_PAUSE };
        if database.role() != Role::Writer {
            return RETRY_PAUSE;
        }
        // A failed message goes first: writers skip a batch whose predecessor they have not merged.
        let next = self.failed.take().or_else(|| self.unpublished.take(IDLE_WAIT, merge_state));
        let Some(message) = next else { return Duration::ZERO };
        let published = run_blocking(self.publisher.publish(&message));
        lock(&database.shared().queue).record(&published, self.publisher.warnings());
        if published.is_ok() {
            return Duration::ZERO;
        }
        self.failed = Some(message);
        // The queue is away, so clients stop waiting for this writer to read the stream to its end.
        merge_state.is_starting.send_replace(false);
        RETRY_PAUSE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_protocol::merge::message::WriterBeat;
    use syncline_transport::message::{decode, encode};

    /// A record with a beat, as release 0.3.0 wrote it.
    type Released = (Envelope, RuleSupport, Vec<String>, Option<NonZeroU64>);

    fn announced(record: &[u8]) -> (RuleSupport, Capabilities) {
        let (_, announcement): (Envelope, Announcement) = decode(record, 1000).unwrap();
        (announcement.support, announcement.capabilities)
    }

    #[test]
    fn records_of_releases_up_to_0_3_announce_no_capabilities_whatever_their_padding() {
        let (support, capabilities) = (RuleSupport::InUse, Capabilities::OWN);
        let beat = WriterBeat { support, capabilities, ..WriterBeat::default() };
        let unpublished = Unpublished::default();
        unpublished.add(vec![StreamMessage::Beat(beat)]);
        let record = unpublished.take(Duration::ZERO, &MergeState::default()).unwrap();
        assert_eq!(announced(&record), (support, capabilities));

        let released: Released = decode(&record, 1000).unwrap();
        let none = Capabilities::default();
        assert_eq!(announced(&encode(&released)), (support, none));
        assert_eq!(announced(&encode(&(&released, [1_u8; 32]))), (support, none));
        assert_eq!(announced(&encode(&released.0)), (RuleSupport::Legacy, none));
    }

    #[test]
    fn a_record_of_release_0_4_announces_no_weights_or_rules_whatever_its_padding() {
        let (weights, rules) = (Some(BeatWeights::default()), Some(7));
        let capabilities = Capabilities::OWN;
        let beat = WriterBeat { capabilities, weights, rules, ..WriterBeat::default() };
        let unpublished = Unpublished::default();
        unpublished.add(vec![StreamMessage::Beat(beat)]);
        let record = unpublished.take(Duration::ZERO, &MergeState::default()).unwrap();
        let read = |record: &[u8]| decode::<(Envelope, Announcement)>(record, 1000).unwrap().1;
        assert_eq!(read(&record).comparable, Comparable { weights, rules });

        let mut released: (Released, [u8; 8], Option<Capabilities>, Vec<String>) =
            decode(&record, 1000).unwrap();
        released.2 = Some(Capabilities::RELEASE_0_4);
        for padding in [encode(&released), encode(&(&released, [1_u8; 32]))] {
            assert_eq!(read(&padding).capabilities, Capabilities::RELEASE_0_4);
            assert_eq!(read(&padding).comparable, Comparable::default());
        }
    }
}
