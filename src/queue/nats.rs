//! NATS JetStream: a stream with one subject for each topic, read by an ephemeral pull consumer.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::stream::{self, RetentionPolicy, StorageType};
use async_nats::{Client, ConnectOptions, Event, jetstream};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;

use super::address::{BrokerAddress, invalid};
use super::seam::{Broker, Call, Queue, READ_BYTES, Record, Topic, unavailable};
use crate::change::Timestamp;
use crate::error::Result;

/// Room for the subject and the headers.
const OVERHEAD: usize = 512;

pub(super) struct Nats(BrokerAddress);

impl Nats {
    pub fn parse(url: &str) -> Result<Nats> {
        let address = BrokerAddress::parse(url, &["tls", "ca", "credentials", "sync_interval"])?;
        let is_valid =
            address.hosts.iter().all(|host| host.parse::<async_nats::ServerAddr>().is_ok());
        is_valid.then_some(Nats(address)).ok_or_else(|| invalid("a host is not HOST:PORT"))
    }

    async fn connect(&self, topic: &Topic, broken: watch::Sender<bool>) -> Result<Client> {
        let on_event = move |event| {
            broken.send_if_modified(|is_broken| {
                *is_broken |= matches!(event, Event::Disconnected | Event::Closed);
                *is_broken
            });
            async {}
        };
        let mut options =
            ConnectOptions::new().name(&topic.node).max_reconnects(1).event_callback(on_event);
        options = match (self.0.user.clone(), self.0.password.clone()) {
            (Some(user), Some(password)) => options.user_and_password(user, password),
            (Some(token), None) => options.token(token),
            (None, _) => options,
        };
        if let Some(file) = self.0.parameter("credentials") {
            options = options
                .credentials_file(file)
                .await
                .map_err(|error| unavailable(format!("{file}: {error}")))?;
        }
        if let Some(trusted) = self.0.trust() {
            options = options
                .require_tls(true)
                .tls_client_config((*trusted.tls().map_err(unavailable)?).clone());
        }
        options.connect(&self.0.hosts).await.map_err(unavailable)
    }

    fn warnings(&self, config: &stream::Config, topic: &Topic) -> Vec<String> {
        let (name, wanted) = (&config.name, topic.retention().as_secs());
        let expires_early = !config.max_age.is_zero() && config.max_age.as_secs() < wanted;
        let may_not_sync = self.0.parameter("sync_interval") != Some("always");
        let checks = [
            (config.storage != StorageType::File, "is kept in memory: create it with storage = file".into()),
            (config.num_replicas < 3, format!("has replicas = {}: use a cluster and `nats stream edit {name} --replicas 3`", config.num_replicas)),
            (config.retention != RetentionPolicy::Limits, "drops messages that no consumer waits for: create it with retention = limits".into()),
            (expires_early, format!("has a max_age below log.keep_for: `nats stream edit {name} --max-age {wanted}s`")),
            (may_not_sync, "may lose two minutes of messages at a power loss: write `sync_interval: always` in the server's jetstream block. Clients cannot read that setting, so then add ?sync_interval=always to the queue's URL".into()),
        ];
        checks
            .into_iter()
            .filter(|(fails, _)| *fails)
            .map(|(_, what): (_, String)| format!("the stream {name} {what}"))
            .collect()
    }
}

impl fmt::Display for Nats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Broker for Nats {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        Box::pin(async {
            let (breaks, broken) = watch::channel(false);
            let client = self.connect(topic, breaks).await?;
            let (context, server) = (jetstream::new(client.clone()), client.server_info());
            if !server.jetstream && server.connect_urls.is_empty() {
                return Err(unavailable("the server has no JetStream: start it with --jetstream"));
            }
            let subject = format!("{}.{}.{}", self.0.prefix, topic.database, topic.kind.as_str());
            let wanted = stream::Config {
                name: topic.name(&self.0.prefix),
                subjects: vec![subject.clone()],
                max_age: topic.retention(),
                num_replicas: if server.connect_urls.len() >= 3 { 3 } else { 1 },
                ..stream::Config::default()
            };
            let stream = context.get_or_create_stream(wanted).await.map_err(unavailable)?;
            let config = &stream.cached_info().config;
            let limit = usize::try_from(config.max_message_size)
                .ok()
                .filter(|size| *size > 0)
                .unwrap_or(usize::MAX);
            let largest =
                limit.min(server.max_payload).min(READ_BYTES / 2).saturating_sub(OVERHEAD);
            let warnings = self.warnings(config, topic);
            Ok(Box::new(NatsQueue {
                client,
                broken,
                context,
                stream,
                subject,
                largest,
                warnings,
                subscription: None,
            }) as _)
        })
    }
}

struct NatsQueue {
    client: Client,
    broken: watch::Receiver<bool>,
    context: jetstream::Context,
    stream: stream::Stream,
    subject: String,
    largest: usize,
    warnings: Vec<String>,
    subscription: Option<Subscription>,
}

struct Subscription {
    messages: pull::Stream,
    next: u64,
    delivered: u64,
}

impl Subscription {
    async fn start(stream: &stream::Stream, next: u64) -> Result<Subscription> {
        let config = pull::Config {
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence: next.max(1) },
            ack_policy: AckPolicy::None,
            inactive_threshold: Duration::from_secs(30),
            memory_storage: true,
            num_replicas: 1,
            ..pull::Config::default()
        };
        let consumer = stream.create_consumer(config).await.map_err(unavailable)?;
        let batches =
            consumer.stream().max_messages_per_batch(4096).max_bytes_per_batch(4 * READ_BYTES);
        let messages =
            batches.heartbeat(Duration::from_secs(5)).messages().await.map_err(unavailable)?;
        Ok(Subscription { messages, next, delivered: 0 })
    }

    async fn receive(&mut self, wait: Duration) -> Result<Vec<Record>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        let mut ready = tokio::time::timeout(wait, self.messages.next()).await.ok();
        while let Some(message) = ready {
            let message = message
                .ok_or_else(|| unavailable("the subscription has ended"))?
                .map_err(unavailable)?;
            let info = message.info().map_err(unavailable)?;
            if info.consumer_sequence != self.delivered + 1 {
                return Err(unavailable("a delivery was dropped on the way"));
            }
            (self.delivered, self.next) = (info.consumer_sequence, info.stream_sequence + 1);
            let at = Timestamp((info.published.unix_timestamp_nanos() / 1000) as u64);
            bytes += message.payload.len() + OVERHEAD;
            records.push(Record {
                offset: info.stream_sequence,
                at: Some(at),
                bytes: message.payload.clone(),
            });
            ready = if bytes < READ_BYTES { self.messages.next().now_or_never() } else { None };
        }
        Ok(records)
    }
}

/// The library reconnects by itself, which a [`Queue`] must not.
async fn on_first_connection<T>(
    client: &Client,
    broken: &mut watch::Receiver<bool>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let result = tokio::select! {
        result = work => Some(result),
        _ = broken.wait_for(|is_broken| *is_broken) => None,
    };
    let is_first = client.statistics().connects.load(Ordering::Relaxed) <= 1;
    result.filter(|_| is_first).unwrap_or_else(|| Err(unavailable("the connection broke")))
}

impl Queue for NatsQueue {
    fn largest_record(&self) -> usize {
        self.largest
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    fn publish(&mut self, record: Bytes) -> Call<'_, ()> {
        Box::pin(on_first_connection(&self.client, &mut self.broken, async {
            let acknowledgement =
                self.context.publish(self.subject.clone(), record).await.map_err(unavailable)?;
            acknowledgement.await.map(drop).map_err(unavailable)
        }))
    }

    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        let NatsQueue { client, broken, stream, subscription, .. } = self;
        Box::pin(on_first_connection(client, broken, async move {
            let current = match subscription.take().filter(|it| it.next == from) {
                Some(current) => current,
                None => Subscription::start(stream, from).await?,
            };
            subscription.insert(current).receive(wait).await
        }))
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(on_first_connection(&self.client, &mut self.broken, async {
            let info = self.stream.get_info().await.map_err(unavailable)?;
            let is_same = info.created == self.stream.cached_info().created;
            let offsets = info.state.first_sequence.max(1)..info.state.last_sequence + 1;
            is_same.then_some(offsets).ok_or_else(|| unavailable("the stream was created anew"))
        }))
    }
}
