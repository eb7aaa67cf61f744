//! Publishes a log to a queue. It stores nothing: the queue's last message says where to go on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::origin::{LogOrigin, LogSlice};
use super::shipment::{DestinationReport, Shipment, SourceHead};
use crate::change::{Commit, Position};
use crate::dial::complete;
use crate::error::Result;
use crate::queue::{Broker, Publisher, Reader, Topic, TopicKind};
use crate::ship::message::{LARGEST_RESPONSE, decode, encode};
use crate::store::frames;

const HEARTBEAT: Duration = Duration::from_millis(900);
const READ_WAIT: Duration = Duration::from_secs(1);
/// So many records at the end of a topic are read after a start.
const LOOK_BACK: u64 = 16;
/// All destinations read what one asks for, so it is not repeated sooner than this.
const RESEND_EVERY: Duration = Duration::from_secs(10);
const LARGEST_REPORT: usize = 4096;

pub(crate) struct LogForwarder {
    origin: Box<dyn LogOrigin>,
    broker: Arc<dyn Broker>,
    topic: Topic,
    pub publisher: Publisher,
    /// The end of the last message.
    pub published: Option<Position>,
    /// When that was published; none after an error, which may have cost the queue its tail.
    published_at: Option<Instant>,
    resent_at: Option<Instant>,
}

impl LogForwarder {
    pub fn new(origin: Box<dyn LogOrigin>, broker: Arc<dyn Broker>, topic: Topic) -> LogForwarder {
        let publisher = Publisher::new(broker.clone(), topic.clone());
        LogForwarder {
            origin,
            broker,
            topic,
            publisher,
            published: None,
            published_at: None,
            resent_at: None,
        }
    }

    /// Publishes the next commits, or a heartbeat if one is due. Blocks.
    pub fn step(&mut self) -> Result<()> {
        // After a pause, another forwarder may have gone on.
        let published_at = self.published_at.take().filter(|at| at.elapsed() < 3 * HEARTBEAT);
        if published_at.is_none() {
            complete(self.publisher.connect())?;
            self.published = complete(self.last_in_queue())?.or(self.published);
        }
        let LogSlice { head, commits } = self.origin.read(self.published.unwrap_or_default())?;
        // Where the log does not go on, a heartbeat from its head tells the destinations to heal.
        let (mut from, commits) =
            self.published.zip(commits).unwrap_or((head.position, Vec::new()));
        if commits.is_empty() {
            if self.published == Some(from)
                && published_at.is_some_and(|at| at.elapsed() < HEARTBEAT)
            {
                self.published_at = published_at;
                return Ok(());
            }
            self.publish(&head, from, &[])?;
        }
        for commits in commits.chunk_by(|one, next| one.parts() == 0 && next.parts() == 0) {
            self.publish_parts(&commits[0])?;
            from = self.publish(&head, from, commits)?;
        }
        self.published_at = Some(Instant::now());
        Ok(())
    }

    /// Goes back for a destination that asks for it, if the log reaches there.
    pub fn resend_from(&mut self, position: Position) {
        let is_due = self.resent_at.is_none_or(|at| at.elapsed() >= RESEND_EVERY);
        if is_due
            && self.published_at.is_some()
            && self.published.is_some_and(|it| position.version < it.version)
        {
            self.resent_at = Some(Instant::now());
            if self.origin.read(position).is_ok_and(|slice| slice.commits.is_some()) {
                tracing::info!(database = %self.topic.database, after = %position, "publishing commits again for a destination");
                self.published = Some(position);
            }
        }
    }

    fn publish(
        &mut self,
        head: &SourceHead,
        from: Position,
        commits: &[Commit],
    ) -> Result<Position> {
        let (to, frames) =
            (commits.last().map_or(from, Commit::position), frames::write(commits).into());
        complete(self.publisher.publish(&encode(&Shipment::Commits {
            head: head.clone(),
            from,
            to,
            frames,
        })))?;
        Ok(*self.published.insert(to))
    }

    fn publish_parts(&mut self, commit: &Commit) -> Result<()> {
        (0..commit.parts()).try_for_each(|index| {
            let body = self.origin.part(commit.version(), index)?.into();
            complete(self.publisher.publish(&encode(&Shipment::Part {
                of: commit.position(),
                index,
                body,
            })))
        })
    }

    async fn last_in_queue(&self) -> Result<Option<Position>> {
        if !self.broker.has_offsets() {
            return Ok(None);
        }
        let (mut reader, mut last) = (Reader::new(self.broker.clone(), self.topic.clone()), None);
        let end = reader.end().await?;
        reader.seek(end.saturating_sub(LOOK_BACK));
        for _ in 0..LOOK_BACK {
            if reader.has_reached(end) {
                break;
            }
            for message in reader.read(READ_WAIT).await? {
                if let Ok(Shipment::Commits { to, .. }) = decode(&message.bytes, LARGEST_RESPONSE) {
                    last = Some(to);
                }
            }
        }
        Ok(last)
    }
}

/// Reads the destinations' reports, beginning with the latest ones.
pub(crate) struct ReportReader {
    reader: Reader,
    has_begun: bool,
}

impl ReportReader {
    pub fn new(broker: Arc<dyn Broker>, topic: Topic) -> ReportReader {
        ReportReader {
            reader: Reader::new(broker, Topic { kind: TopicKind::Reports, ..topic }),
            has_begun: false,
        }
    }

    /// Blocks for about a second if there are none.
    pub fn read(&mut self) -> Result<Vec<DestinationReport>> {
        if !self.has_begun {
            let end = complete(self.reader.end())?;
            self.reader.seek(end.saturating_sub(LOOK_BACK));
            self.has_begun = true;
        }
        let messages = complete(self.reader.read(READ_WAIT))?;
        Ok(messages
            .iter()
            .filter_map(|message| decode(&message.bytes, LARGEST_REPORT).ok())
            .collect())
    }
}
