//! Pulls a stream's messages, one request at a time.
//!
//! The server sends all that a request allows at once, and disconnects a client that cannot take it within 10 s. So
//! each request asks for what the link has carried in a few seconds. The library's requests have a fixed size.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::stream::Stream;
use async_nats::{Message, StatusCode, Subscriber, jetstream};
use futures_util::{FutureExt, StreamExt};
use serde_json::json;
use syncline_base::change::Timestamp;
use syncline_base::error::Result;

use super::OVERHEAD;
use crate::queue::batch_size::BatchSize;
use crate::queue::seam::{READ_BYTES, Record, unavailable};

const MOST_MESSAGES: usize = 4096;
/// The server ends a request after this time, and says so.
const EXPIRES: Duration = Duration::from_secs(2);
/// If not even that is heard, the server that had the consumer is gone.
const SILENCE: Duration = Duration::from_secs(10);

pub(super) struct Subscription {
    context: jetstream::Context,
    request_subject: String,
    inbox: String,
    messages: Subscriber,
    /// The offset to read next.
    pub next: u64,
    delivered: u64,
    size: BatchSize,
    request: PullRequest,
    /// The time spent waiting since a byte last arrived.
    silent_for: Duration,
}

struct PullRequest {
    sent: Instant,
    messages_left: usize,
    /// None for a message that is larger than a batch.
    max_bytes: Option<usize>,
    received_bytes: usize,
}

impl PullRequest {
    fn batch(size: BatchSize) -> PullRequest {
        let max_bytes = Some(size.bytes());
        PullRequest { messages_left: MOST_MESSAGES, max_bytes, ..PullRequest::one_message() }
    }

    fn one_message() -> PullRequest {
        PullRequest { sent: Instant::now(), messages_left: 1, max_bytes: None, received_bytes: 0 }
    }
}

impl Subscription {
    pub async fn start(
        context: &jetstream::Context,
        api_prefix: &str,
        stream: &Stream,
        next: u64,
    ) -> Result<Subscription> {
        let config = pull::Config {
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence: next.max(1) },
            ack_policy: AckPolicy::None,
            inactive_threshold: Duration::from_secs(30),
            memory_storage: true,
            num_replicas: 1,
            ..pull::Config::default()
        };
        let consumer = stream.create_consumer(config).await.map_err(unavailable)?;
        let info = consumer.cached_info();
        let client = context.client();
        let inbox = client.new_inbox();
        let subscription = Subscription {
            context: context.clone(),
            request_subject: format!(
                "{api_prefix}.CONSUMER.MSG.NEXT.{}.{}",
                info.stream_name, info.name
            ),
            messages: client.subscribe(inbox.clone()).await.map_err(unavailable)?,
            inbox,
            next,
            delivered: 0,
            size: BatchSize::default(),
            request: PullRequest::batch(BatchSize::default()),
            silent_for: Duration::ZERO,
        };
        subscription.send_request().await?;
        Ok(subscription)
    }

    async fn send_request(&self) -> Result<()> {
        let body = json!({
            "batch": self.request.messages_left,
            "max_bytes": self.request.max_bytes.unwrap_or(0),
            "expires": EXPIRES.as_nanos() as u64,
        });
        let client = self.context.client();
        let subject = self.request_subject.clone();
        let sent = client.publish_with_reply(subject, self.inbox.clone(), body.to_string().into());
        sent.await.map_err(unavailable)
    }

    async fn request_next_batch(&mut self) -> Result<()> {
        self.size.record(self.request.received_bytes, self.request.sent.elapsed());
        self.request = PullRequest::batch(self.size);
        self.send_request().await
    }

    pub async fn receive(&mut self, wait: Duration) -> Result<Vec<Record>> {
        let until = Instant::now() + wait;
        let mut records = Vec::new();
        let mut bytes = 0;
        while bytes < READ_BYTES {
            let message = if records.is_empty() {
                self.wait_for_message(until).await?
            } else {
                self.messages.next().now_or_never().flatten()
            };
            let Some(message) = message else { break };
            if let Some(status) = message.status {
                self.end_request(status, &message.description.unwrap_or_default()).await?;
            } else {
                bytes += message.payload.len() + OVERHEAD;
                records.push(self.accept(message).await?);
            }
        }
        Ok(records)
    }

    /// Waits longer while a message is arriving.
    async fn wait_for_message(&mut self, until: Instant) -> Result<Option<Message>> {
        let statistics = self.context.client().statistics();
        let mut wait = until.saturating_duration_since(Instant::now());
        loop {
            let before = statistics.in_bytes.load(Ordering::Relaxed);
            if let Ok(message) = tokio::time::timeout(wait, self.messages.next()).await {
                self.silent_for = Duration::ZERO;
                return message.map(Some).ok_or_else(|| unavailable("the subscription has ended"));
            }
            if statistics.in_bytes.load(Ordering::Relaxed) == before {
                break;
            }
            self.silent_for = Duration::ZERO;
            wait = EXPIRES;
        }
        self.silent_for += wait;
        if self.silent_for >= SILENCE {
            return Err(unavailable("the server sends nothing to this reader"));
        }
        Ok(None)
    }

    async fn end_request(&mut self, status: StatusCode, description: &str) -> Result<()> {
        let is_too_large = description == "Message Size Exceeds MaxBytes";
        if is_too_large && self.request.received_bytes == 0 {
            self.request = PullRequest::one_message();
            self.send_request().await
        } else if is_too_large || status == StatusCode::TIMEOUT {
            self.request_next_batch().await
        } else if description == "Batch Completed" {
            // `accept` has counted the messages, because older servers do not say this.
            Ok(())
        } else {
            Err(unavailable(format!("the server has ended the read: {status} {description}")))
        }
    }

    async fn accept(&mut self, message: Message) -> Result<Record> {
        self.request.messages_left -= 1;
        self.request.received_bytes += message.length;
        let has_all_bytes = self.request.max_bytes == Some(self.request.received_bytes);
        if self.request.messages_left == 0 || has_all_bytes {
            self.request_next_batch().await?;
        }

        let message = jetstream::Message { message, context: self.context.clone() };
        let info = message.info().map_err(unavailable)?;
        if info.consumer_sequence != self.delivered + 1 {
            return Err(unavailable("a delivery was dropped on the way"));
        }
        self.delivered = info.consumer_sequence;
        self.next = info.stream_sequence + 1;
        let at = Timestamp((info.published.unix_timestamp_nanos() / 1000) as u64);
        Ok(Record { offset: info.stream_sequence, at: Some(at), bytes: message.payload.clone() })
    }
}
