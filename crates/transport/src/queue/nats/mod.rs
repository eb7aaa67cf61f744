//! NATS JetStream: a stream with one subject for each topic, read by an ephemeral pull consumer.

mod stream;
mod subscription;

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::jetstream::stream::Stream;
use async_nats::{Client, ConnectOptions, Event, ServerAddr, jetstream};
use bytes::Bytes;
use syncline_base::error::Result;
use syncline_base::net::plain_link::PlainLinks;
use tokio::sync::watch;

use super::address::{BrokerAddress, invalid, is_plain};
use super::seam::{Broker, Call, Queue, Record, Topic, Traffic, unavailable};
use subscription::Subscription;

/// Room for the subject and the headers.
const OVERHEAD: usize = 512;
/// A server disconnects a reader that takes more than 10 s for a message. At 256 kbit/s, this size takes 8 s.
const LARGEST_MESSAGE: usize = 256 << 10;
/// The library's timeouts cover whole requests, so they are put out of the way. The caller's are for silence.
const LIBRARY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Why the connection is unusable, in the server's words if it has given any.
type Failure = Option<String>;

pub(super) struct Nats(BrokerAddress);

impl Nats {
    pub fn parse(url: &str) -> Result<Nats> {
        let known = ["tls", "ca", "cert", "key", "credentials", "domain", "sync_interval"];
        let address = BrokerAddress::parse(url, &known)?;
        if address.hosts.iter().any(|host| host.parse::<ServerAddr>().is_err()) {
            return Err(invalid("a host is not HOST:PORT"));
        }
        if address.parameter("domain").is_some_and(|it| it.is_empty() || !it.chars().all(is_plain))
        {
            return Err(invalid("its domain may have only letters, digits, `_` and `-`"));
        }
        Ok(Nats(address))
    }

    async fn connect(&self, topic: &Topic, failure: watch::Sender<Failure>) -> Result<Client> {
        let on_event = move |event| {
            // A request that the account may not make is answered only by such an error.
            let why = match event {
                Event::ServerError(error) => Some(error.to_string()),
                Event::Disconnected | Event::Closed => Some(BROKEN.into()),
                _ => None,
            };
            if why.is_some() && failure.borrow().is_none() {
                failure.send_replace(why);
            }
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
        if let Some(tls) = self.0.tls().map_err(unavailable)? {
            options = options.require_tls(true).tls_client_config(tls);
        } else if self.credentials_need_tls(topic.peers.plain_links()) {
            // A server that asks for TLS gets it without `?tls=true`, so this cannot be refused beforehand.
            return options.require_tls(true).connect(&self.0.hosts).await.map_err(|error| {
                unavailable(format!(
                    "{error} (`credentials` requires TLS, unless you add tls=false)"
                ))
            });
        }
        options.connect(&self.0.hosts).await.map_err(unavailable)
    }

    /// A login that is written into the URL may go where that URL says. One in a file follows the rule for plain links.
    fn credentials_need_tls(&self, plain_links: PlainLinks) -> bool {
        let may_reach = |host: &String| {
            host.parse::<ServerAddr>().is_ok_and(|server| plain_links.may_reach(server.host()))
        };
        self.0.parameter("credentials").is_some()
            && self.0.parameter("tls") != Some("false")
            && !self.0.hosts.iter().all(may_reach)
    }

    fn api_prefix(&self) -> String {
        self.0.parameter("domain").map_or("$JS.API".into(), |domain| format!("$JS.{domain}.API"))
    }
}

impl fmt::Display for Nats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)?;
        self.0.parameter("domain").map_or(Ok(()), |domain| write!(f, "?domain={domain}"))
    }
}

impl Broker for Nats {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        Box::pin(async {
            let (report_failure, mut failure) = watch::channel(None);
            let client = self.connect(topic, report_failure).await?;
            let mut context = jetstream::with_prefix(client.clone(), &self.api_prefix());
            context.set_timeout(LIBRARY_TIMEOUT);
            let subject = format!("{}.{}.{}", self.0.prefix, topic.database, topic.kind.as_str());
            let found = stream::find_or_create(&context, &self.0, topic, &subject);
            let stream = on_first_connection(&client, &mut failure, found).await?;

            let config = &stream.cached_info().config;
            let limit = usize::try_from(config.max_message_size).ok().filter(|size| *size > 0);
            let largest = LARGEST_MESSAGE.min(client.server_info().max_payload);
            let largest = largest.min(limit.unwrap_or(usize::MAX)).saturating_sub(OVERHEAD);
            let warnings = stream::warnings(config, &self.0, topic);
            Ok(Box::new(NatsQueue {
                client,
                failure,
                context,
                api_prefix: self.api_prefix(),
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
    failure: watch::Receiver<Failure>,
    context: jetstream::Context,
    api_prefix: String,
    stream: Stream,
    subject: String,
    largest: usize,
    warnings: Vec<String>,
    subscription: Option<Subscription>,
}

const BROKEN: &str = "the connection broke";

/// The library reconnects by itself, which a [`Queue`] must not.
async fn on_first_connection<T>(
    client: &Client,
    failure: &mut watch::Receiver<Failure>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let result = tokio::select! {
        result = work => Some(result),
        _ = failure.wait_for(Option::is_some) => None,
    };
    let is_first = client.statistics().connects.load(Ordering::Relaxed) <= 1;
    match result {
        Some(result) if is_first => result,
        _ => Err(unavailable(failure.borrow().as_deref().unwrap_or(BROKEN))),
    }
}

impl Queue for NatsQueue {
    fn largest_record(&self) -> usize {
        self.largest
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    fn publish(&mut self, record: Bytes) -> Call<'_, ()> {
        Box::pin(on_first_connection(&self.client, &mut self.failure, async {
            let acknowledgement =
                self.context.publish(self.subject.clone(), record).await.map_err(unavailable)?;
            acknowledgement.await.map(drop).map_err(unavailable)
        }))
    }

    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        let NatsQueue { client, failure, context, api_prefix, stream, subscription, .. } = self;
        Box::pin(on_first_connection(client, failure, async move {
            let current = match subscription.take().filter(|it| it.next == from) {
                Some(current) => current,
                None => Subscription::start(context, api_prefix, stream, from).await?,
            };
            subscription.insert(current).receive(wait).await
        }))
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(on_first_connection(&self.client, &mut self.failure, async {
            let info = self.stream.get_info().await.map_err(unavailable)?;
            let is_same = info.created == self.stream.cached_info().created;
            let offsets = info.state.first_sequence.max(1)..info.state.last_sequence + 1;
            is_same.then_some(offsets).ok_or_else(|| unavailable("the stream was recreated"))
        }))
    }

    fn traffic(&self) -> Traffic {
        let statistics = self.client.statistics();
        // The library's pings count as sent even if the link is dead.
        Box::new(move || statistics.in_bytes.load(Ordering::Relaxed))
    }

    /// Servers that are joined as leaf nodes each create the stream, and pass all messages on to each other.
    fn identity(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.stream.cached_info().created.unix_timestamp_nanos() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_from_a_file_reach_another_machine_only_with_tls() {
        for (url, needs_tls) in [
            ("nats://broker:4222?credentials=f", true),
            ("nats://127.0.0.1:4222,broker:4222?credentials=f", true),
            ("nats://127.0.0.1:4222,[::1]:4222?credentials=f", false),
            ("nats://broker:4222?credentials=f&tls=false", false),
            ("nats://user:password@broker:4222", false),
        ] {
            let nats = Nats::parse(url).unwrap();
            assert_eq!(nats.credentials_need_tls(PlainLinks::Refused), needs_tls, "{url}");
            assert!(!nats.credentials_need_tls(PlainLinks::Allowed), "{url}");
        }
    }
}
