//! Publishes a log to a queue. It stores nothing: the queue's last message says where to go on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use syncline_base::change::member::Acknowledged;
use syncline_base::change::{Chain, Commit, Position};
use syncline_base::error::Result;
use syncline_base::net::run_blocking;
use syncline_store::frames;
use syncline_transport::message::{decode, encode_for_queue, inflation_limit};
use syncline_transport::queue::{Broker, Publisher, Reader, Topic, TopicKind};
use syncline_transport::shipment::{DestinationReport, Shipment, SourceHead};

use super::heartbeat::Heartbeat;
use super::origin::{LogOrigin, LogSlice};

const READ_WAIT: Duration = Duration::from_secs(1);
/// So many records at the end of a topic are read, until they have a whole message. On a thin link each takes seconds,
/// so a forwarder that knows what it has published reads only the last.
const LOOK_BACK: [u64; 3] = [1, 4, 16];
/// All destinations read what one asks for, so it is not repeated sooner than this.
const RESEND_EVERY: Duration = Duration::from_secs(10);
const LARGEST_REPORT: usize = 4096;

/// Commits whose publication failed. The publisher resumes only the same bytes.
struct UnfinishedMessage {
    from: Position,
    to: Position,
    bytes: Bytes,
}

pub struct LogForwarder {
    origin: Box<dyn LogOrigin>,
    broker: Arc<dyn Broker>,
    topic: Topic,
    heartbeat: Heartbeat,
    pub(crate) publisher: Publisher,
    /// The end of the last message.
    pub published: Option<Position>,
    /// When that was published; none after an error, which may have cost the queue its tail.
    published_at: Option<Instant>,
    /// The next commit, and how many of its parts are published.
    published_parts: Option<(Chain, u32)>,
    unfinished: Option<UnfinishedMessage>,
    /// The last message had all commits that the log had then.
    is_at_head: bool,
    resent_at: Option<Instant>,
    /// What the origin last said to be acknowledged. Each message carries it.
    acknowledged: Option<Acknowledged>,
}

impl LogForwarder {
    pub fn new(
        origin: Box<dyn LogOrigin>,
        broker: Arc<dyn Broker>,
        topic: Topic,
        heartbeat: Heartbeat,
    ) -> LogForwarder {
        let publisher = Publisher::new(broker.clone(), topic.clone());
        LogForwarder {
            origin,
            broker,
            topic,
            heartbeat,
            publisher,
            published: None,
            published_at: None,
            published_parts: None,
            unfinished: None,
            is_at_head: false,
            resent_at: None,
            acknowledged: None,
        }
    }

    /// Publishes the next commits, or a heartbeat if one is due. Blocks.
    pub fn step(&mut self) -> Result<()> {
        // After a pause, another forwarder may have gone on.
        let heartbeat = self.heartbeat.due_after();
        let published_at = self.published_at.take().filter(|at| at.elapsed() < 3 * heartbeat);
        match published_at {
            None => {
                run_blocking(self.publisher.connect())?;
                self.published = run_blocking(self.last_in_queue())?.or(self.published);
                let unfinished = self.unfinished.take();
                if let Some(message) = unfinished.filter(|it| Some(it.from) == self.published) {
                    self.publish_message(message)?;
                }
            }
            Some(at) if self.is_at_head => {
                std::thread::sleep(self.broker.gather_for().saturating_sub(at.elapsed()));
            }
            Some(_) => {}
        }
        let LogSlice { head, commits, acknowledged } =
            self.origin.read(self.published.unwrap_or_default())?;
        // The destinations' change feeds wait for this news.
        let has_news = std::mem::replace(&mut self.acknowledged, acknowledged) != acknowledged;
        // Where the log does not go on, a heartbeat from its head tells the destinations to heal.
        let (mut from, commits) =
            self.published.zip(commits).unwrap_or((head.position, Vec::new()));
        if commits.is_empty() {
            if !has_news
                && self.published == Some(from)
                && published_at.is_some_and(|at| at.elapsed() < heartbeat)
            {
                self.published_at = published_at;
                return Ok(());
            }
            self.publish(&head, from, &[])?;
        }
        // A commit with parts goes alone in its message.
        for commits in commits.chunk_by(|one, next| one.parts() == 0 && next.parts() == 0) {
            self.publish_parts(&commits[0])?;
            from = self.publish(&head, from, commits)?;
        }
        self.is_at_head = from.version >= head.position.version;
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
                self.published_parts = None;
            }
        }
    }

    fn publish(
        &mut self,
        head: &SourceHead,
        from: Position,
        commits: &[Commit],
    ) -> Result<Position> {
        let to = commits.last().map_or(from, Commit::position);
        let frames = frames::write(commits).into();
        let (head, acknowledged) = (head.clone(), self.acknowledged);
        let bytes =
            encode_for_queue(&Shipment::Commits { head, from, to, frames, acknowledged }, 0);
        self.publish_message(UnfinishedMessage { from, to, bytes })?;
        Ok(to)
    }

    fn publish_message(&mut self, message: UnfinishedMessage) -> Result<()> {
        if let Err(error) = run_blocking(self.publisher.publish(&message.bytes)) {
            self.unfinished = Some(message).filter(|it| it.from != it.to);
            return Err(error);
        }
        self.published = Some(message.to);
        self.published_parts = None;
        Ok(())
    }

    /// After a failure it goes on with the part that failed. If the queue has lost others, destinations find a gap.
    fn publish_parts(&mut self, commit: &Commit) -> Result<()> {
        let begun = self.published_parts.filter(|(chain, _)| *chain == commit.chain());
        for index in begun.map_or(0, |(_, count)| count)..commit.parts() {
            let body = self.origin.part(commit.version(), index)?.into();
            let part = Shipment::Part { of: commit.position(), index, body };
            run_blocking(self.publisher.publish(&encode_for_queue(&part, 0)))?;
            self.published_parts = Some((commit.chain(), index + 1));
        }
        Ok(())
    }

    async fn last_in_queue(&self) -> Result<Option<Position>> {
        if !self.broker.has_offsets() {
            return Ok(None);
        }
        let mut reader = Reader::new(self.broker.clone(), self.topic.clone());
        let end = reader.end().await?;
        let steps = if self.published.is_some() { 1 } else { LOOK_BACK.len() };
        for count in LOOK_BACK.into_iter().take(steps) {
            reader.seek(end.saturating_sub(count));
            if let Some(last) = last_position(&mut reader, end, count).await? {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }
}

/// Where the last commits end that the reader finds before the offset `end`, in at most so many reads.
async fn last_position(reader: &mut Reader, end: u64, reads: u64) -> Result<Option<Position>> {
    let mut last = None;
    for _ in 0..reads {
        if reader.has_reached(end) {
            break;
        }
        for message in reader.read(READ_WAIT).await? {
            let shipment = decode(&message.bytes, inflation_limit(message.bytes.len()));
            if let Ok(Shipment::Commits { to, .. }) = shipment {
                last = Some(to);
            }
        }
    }
    Ok(last)
}

/// Reads the destinations' reports from now on. Older ones may be of a destination that was removed.
pub struct ReportReader {
    reader: Reader,
    wait: Duration,
    has_begun: bool,
}

impl ReportReader {
    pub fn new(broker: Arc<dyn Broker>, topic: Topic, heartbeat: Heartbeat) -> ReportReader {
        ReportReader {
            reader: Reader::new(broker, Topic { kind: TopicKind::Reports, ..topic }),
            wait: heartbeat.reports_wait(),
            has_begun: false,
        }
    }

    /// Blocks for some seconds if there are none.
    pub fn read(&mut self) -> Result<Vec<DestinationReport>> {
        if !self.has_begun {
            let end = run_blocking(self.reader.end())?;
            self.reader.seek(end);
            self.has_begun = true;
        }
        let messages = run_blocking(self.reader.read(self.wait))?;
        Ok(messages
            .iter()
            .filter_map(|message| decode(&message.bytes, LARGEST_REPORT).ok())
            .collect())
    }
}
