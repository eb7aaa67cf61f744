//! Follows a queue, and turns to a node for what the queue cannot give.
//!
//! ```text
//! gap ─► the queue again, from its oldest ─► the node's log ─► diff ─► full copy
//!                                               └─ no node answers: the report asks the forwarder to resend
//! ```
//!
//! # Invariants
//!
//! - The queue's end is measured before a node is asked. The queue is skipped only up to that offset, and only once
//!   the copy has reached the position that the node stated afterwards.
//! - The bookmark is passed on only after the commits before it are applied.
//! - A queue's messages are not signed, so a leader's address from one is used only if `state::addresses` allows it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::change::member::{Acknowledged, rank};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{run_blocking, wait};
use syncline_store::Source;
use syncline_transport::queue::{Broker, Reader, TopicKind};

use super::consumer::Consumer;
use crate::follow::follower::Upstream;
use crate::follow::queue_end::QueueRest;
use crate::leader::upstream::PeerUpstream;
use crate::state::freshness::age_of;
use crate::state::membership::acknowledged_file;
use crate::state::task::closing;
use crate::state::{Shared, lock};

/// How long a fallback waits to learn where the queue ends.
const MEASURE_WAIT: Duration = Duration::from_secs(3);

/// What the follower needs from a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Commits from its log, which the forwarder could also resend.
    Resend,
    /// A snapshot, or the history of one particular node.
    Copy,
}

/// A time during which the copy is fed by a node.
struct DirectFallback {
    /// The queue's end before it began.
    queue_end: Option<u64>,
    /// Where the node stood then.
    target: Position,
    /// The most that was needed so far.
    need: Need,
}

pub(super) struct QueueUpstream {
    shared: Arc<Shared>,
    nodes: PeerUpstream,
    consumer: Consumer,
    name: String,
    fallback: Option<DirectFallback>,
    /// The acknowledged position in its file.
    saved: Option<Acknowledged>,
}

impl QueueUpstream {
    pub fn new(nodes: PeerUpstream, broker: Arc<dyn Broker>) -> QueueUpstream {
        let shared = nodes.shared.clone();
        let name = broker.to_string();
        let mut reader = Reader::new(broker, shared.options.topic(TopicKind::Commits));
        reader.resume(lock(&shared.queue).bookmark);
        let options = &shared.options;
        let consumer = Consumer::new(reader, options.data_dir.clone(), options.heartbeat());
        let saved = acknowledged_file(options).load().ok().flatten().flatten();
        QueueUpstream { shared, nodes, consumer, name, fallback: None, saved }
    }

    /// Begins a fallback to a node, or goes on with the one that has begun.
    fn ask_node(&mut self, need: Need) -> Result<&mut dyn Source> {
        // Measure first: what is published after the node has answered must not be skipped.
        let begun = self.fallback.take();
        let queue_end = match &begun {
            Some(fallback) => fallback.queue_end,
            None => wait(MEASURE_WAIT, self.consumer.reader.end()).and_then(|end| end.ok()),
        };

        // `connect` tries the current source first, and that is the queue.
        self.shared.membership.state().source = None;
        let connected = self.nodes.connect();
        self.shared.membership.state().source = Some((self.name.clone(), Vec::new()));
        // If no node answers, only the forwarder can fill the gap.
        lock(&self.shared.queue).asks_resend = need == Need::Resend && connected.is_err();
        let source = connected?;

        // The first target stays, or a busy leader would keep the follower off the queue for ever.
        let target = source.standing()?.position;
        let mut fallback = begun.unwrap_or(DirectFallback { queue_end, target, need });
        if need == Need::Copy {
            fallback.need = Need::Copy;
        }
        self.fallback = Some(fallback);
        Ok(source)
    }

    /// Fills the consumer's delivery, and records the queue's state for status.
    fn read_queue(&mut self) -> Result<()> {
        let shared = &self.shared;
        let consumer = &mut self.consumer;
        let me = shared.own_view();
        let rereads = consumer.rereads();
        let mut polled = run_blocking(async {
            tokio::select! {
                biased;
                () = shared.membership.interrupt.notified() => Err(closing()),
                polled = consumer.poll(me.position, me.lineage) => Ok(polled),
            }
        })?;
        note_acknowledged(shared, consumer.acknowledged, &mut self.saved);
        let unread = polled.is_ok().then(|| consumer.reader.unread());
        // An error drops the delivery. Its commits may have been read long ago, and SQS would not give them again.
        if polled.is_ok() && !consumer.delivery.has_commits() && consumer.is_forwarder_silent() {
            polled = Err(silent());
        }
        // Clients' writes, and their tokens, go to this address.
        if let Some(leader) = &mut consumer.delivery.head.leader
            && !shared.may_dial(&leader.url)
        {
            leader.url.clear();
        }
        if consumer.rereads() > rereads {
            tracing::warn!(database = %shared.options.name, position = %me.position, "the queue does not continue \
                from the saved position: reading it again from its oldest message");
        }
        shared.membership.state().source = polled.is_ok().then(|| (self.name.clone(), Vec::new()));
        let mut view = lock(&shared.queue);
        view.record(&polled, consumer.reader.warnings());
        view.named_leader.clone_from(&consumer.named_leader);
        view.unread = unread;
        view.rereads += consumer.rereads() - rereads;
        view.asks_resend &= consumer.needs_node() && !consumer.delivery.has_commits();
        polled
    }
}

/// Stores what is acknowledged, unless that is `saved` already. `heard` is none unless a message has come.
fn note_acknowledged(
    shared: &Shared,
    heard: Option<Option<Acknowledged>>,
    saved: &mut Option<Acknowledged>,
) {
    heard.into_iter().for_each(|heard| shared.hear_acknowledged(heard));
    let known = shared.membership.state().acknowledged;
    if std::mem::replace(saved, known) != known {
        acknowledged_file(&shared.options).save_unsynced(&known);
    }
}

fn silent() -> Error {
    Error::unavailable(codes::QUEUE_SILENT, "the queue answers, but no forwarder publishes to it")
        .hint("check that the leader or `syncline forward` runs, and uses the same queue, database name and heartbeat")
}

impl Upstream for QueueUpstream {
    fn connect(&mut self) -> Result<&mut dyn Source> {
        // A queue gives neither a first copy nor the history of the node that a promotion has chosen.
        let is_forced = self.shared.membership.state().forced.is_some();
        if is_forced || self.shared.serving.file().is_err() {
            return self.ask_node(Need::Copy);
        }
        if self.fallback.is_none() {
            self.read_queue()?;
            // The commits before a gap are applied first.
            if !self.consumer.needs_node() || self.consumer.delivery.has_commits() {
                return Ok(&mut self.consumer.delivery);
            }
        }
        self.ask_node(Need::Resend)
    }

    fn connect_for_copy(&mut self) -> Result<&mut dyn Source> {
        self.ask_node(Need::Copy)
    }

    fn disconnect(&mut self) {
        self.fallback = None;
        self.nodes.disconnect();
    }

    fn copy_file(&mut self, path: &Path) -> Result<bool> {
        self.nodes.copy_file(path)
    }

    fn queue_end(&mut self) -> Result<Option<u64>> {
        run_blocking(self.consumer.reader.fix_end()).map(Some)
    }

    fn queue_rest(&self, end: u64) -> QueueRest {
        let consumer = &self.consumer;
        let records = if consumer.has_delivered(end) { 0 } else { consumer.reader.unread().max(1) };
        QueueRest {
            records,
            announced: consumer.source_version,
            records_read: consumer.reader.records_read,
            is_answering: self.fallback.is_none() && lock(&self.shared.queue).unread.is_some(),
            longest_delay: consumer.reader.longest_delay(),
        }
    }

    fn pace(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    fn caught_up(&mut self) -> Result<Duration> {
        let shared = &self.shared;
        let position = shared.position();
        if self.fallback.is_none() {
            lock(&shared.queue).bookmark = self.consumer.bookmark;
            // Again, because this copy may only now have entered that epoch.
            note_acknowledged(shared, self.consumer.acknowledged.take(), &mut self.saved);
            let acknowledged = shared.membership.state().acknowledged;
            let common = acknowledged.map_or(Some(position.version), |it| {
                it.end_in(&lock(&shared.lineage), position.version)
            });
            shared.source.common.store(common.unwrap_or_default().0, Ordering::Relaxed);
            shared.source.version.fetch_max(self.consumer.source_version.0, Ordering::Relaxed);
            return Ok(age_of(self.consumer.delivery.complete_at, shared.now()));
        }
        let age = self.nodes.caught_up()?;
        note_acknowledged(shared, None, &mut self.saved);
        if let Some(fallback) =
            self.fallback.take_if(|fallback| rank(position) >= rank(fallback.target))
        {
            // The copy has what the queue held when the fallback began, so reading goes on from there.
            self.consumer.healed(fallback.queue_end);
            let leader = self.nodes.source.take().and_then(|node| node.response.leader.clone());
            // This address comes from a node that this one trusts with its token, and not from the queue.
            if let Some(leader) = &leader {
                shared.addresses.add_confirmed(&leader.url);
            }
            self.consumer.delivery.head.leader = leader;
            if fallback.need == Need::Resend {
                lock(&shared.queue).resends += 1;
                tracing::info!(database = %shared.options.name, rung = "resend", %position, "healed");
            }
        }
        Ok(age)
    }
}

pub(crate) fn follow_queue(shared: &Arc<Shared>) -> Box<dyn Upstream> {
    let broker = shared.options.replication.queue.clone().expect("a destination has a queue");
    let nodes = PeerUpstream { shared: shared.clone(), source: None };
    Box::new(QueueUpstream::new(nodes, broker))
}
