//! Amazon SQS. A message has one receiver, so each reader creates a FIFO queue of its own, and a publisher sends to all
//! that it finds.
//!
//! A FIFO queue gives out ten messages, and no more until those are deleted. So a reader gets ten in two round trips.
//! Every request is billed.
//!
//! Nothing that SQS answers proves that a queue is empty. Its counts may lag by a minute, and a read may return fewer
//! messages than there are. After a read whose answer was lost, it returns none until the visibility timeout ends,
//! unless that read is repeated with its *attempt ID*.

mod api;
mod names;

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::{Value as Json, json};
use syncline_base::change::Timestamp;
use syncline_base::error::Result;
use syncline_base::net::Peers;
use syncline_base::net::aws::{AccessKey, Credentials, variable};
use syncline_base::net::http::Target;
use syncline_base::net::http_client::HttpClient;
use xxhash_rust::xxh3::xxh3_64;

use super::address::{BrokerAddress, invalid, is_plain};
use super::seam::{Broker, Call, Queue, Record, Topic, Traffic, traffic_of, unavailable};
use api::SqsApi;
use names::QueueNames;

/// In Base64 that is below 256 KiB, which every implementation of SQS takes.
const LARGEST_RECORD: usize = 190 << 10;
/// Four messages a second are what a reader still gets with a round trip of more than a second.
const GATHER_FOR: Duration = Duration::from_millis(250);
const LIST_EVERY: Duration = Duration::from_secs(10);
const MEASURE_EVERY: Duration = Duration::from_secs(10);
const LONGEST_RETENTION: u64 = 14 * 24 * 3600;
const LONGEST_WAIT: u64 = 20;
/// A reader that restarts waits for at least so many seconds until the messages that it had not deleted come again.
const SHORTEST_VISIBILITY: u64 = 5;
pub(super) const LONGEST_VISIBILITY: u64 = 600;
const MOST_MESSAGES: usize = 10;
const SLOW_READ: Duration = Duration::from_secs(2);
/// Over a thin link, a read asks for what arrives in this time.
const LONGEST_READ: Duration = Duration::from_secs(30);
/// The time that smaller messages take says nothing about the link.
const LARGE_BATCH: usize = 16 << 10;

/// The attempt ID of the last read of each queue, by its URL. It outlasts the connection.
type Attempts = Arc<Mutex<HashMap<String, u64>>>;

pub(super) struct Sqs {
    address: BrokerAddress,
    endpoint: Target,
    attempts: Attempts,
}

impl Sqs {
    pub fn parse(url: &str) -> Result<Sqs> {
        let address = BrokerAddress::parse(url, &["endpoint", "ca"])?;
        let region = &address.hosts[0];
        if address.hosts.len() > 1 || !region.chars().all(is_plain) {
            return Err(invalid("it must name a region; another server goes into ?endpoint=URL"));
        }
        let given = address.parameter("endpoint").map(str::to_owned);
        let given = given
            .or_else(|| variable("AWS_ENDPOINT_URL_SQS"))
            .or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = given.unwrap_or_else(|| format!("https://sqs.{region}.amazonaws.com"));
        let endpoint = Target::read(&endpoint).map_err(invalid)?;
        Ok(Sqs { address, endpoint, attempts: Attempts::default() })
    }

    async fn credentials(&self) -> Result<Credentials> {
        match self.address.user.clone().zip(self.address.password.clone()) {
            Some((id, secret)) => {
                Ok(Credentials::of(AccessKey { id, secret, session_token: None, expires: None }))
            }
            None => Credentials::find().await.map_err(unavailable),
        }
    }
}

impl fmt::Display for Sqs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl Broker for Sqs {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        Box::pin(async {
            let trusted = Peers::new(None, self.address.parameter("ca").map(Into::into));
            let api = SqsApi {
                client: HttpClient::new(trusted),
                credentials: self.credentials().await?,
                endpoint: self.endpoint.clone(),
                region: self.address.hosts[0].clone(),
            };
            let mut queue = SqsQueue {
                api,
                names: QueueNames::new(&topic.name(&self.address.prefix)),
                node: topic.node.clone(),
                retention: topic.retention().as_secs().min(LONGEST_RETENTION),
                urls: Vec::new(),
                listed: Instant::now(),
                attempts: self.attempts.clone(),
                last_read: None,
                backlog: None,
                visibility: SHORTEST_VISIBILITY,
                warnings: Vec::new(),
            };
            queue.list().await?;
            queue.check_settings().await?;
            Ok(Box::new(queue) as _)
        })
    }

    fn has_offsets(&self) -> bool {
        false
    }

    fn gather_for(&self) -> Duration {
        GATHER_FOR
    }
}

struct SqsQueue {
    api: SqsApi,
    names: QueueNames,
    node: String,
    /// In seconds.
    retention: u64,
    /// The queues of all readers.
    urls: Vec<String>,
    listed: Instant,
    attempts: Attempts,
    last_read: Option<LastRead>,
    /// The messages that waited for this reader, and when that was asked.
    backlog: Option<(u64, Instant)>,
    /// The seconds that this reader has to delete what it receives.
    visibility: u64,
    warnings: Vec<String>,
}

struct LastRead {
    /// The entries that delete its messages.
    entries: Vec<Json>,
    bytes: usize,
    began: Instant,
    may_have_waited: Duration,
    /// It got fewer messages than it asked for.
    is_short: bool,
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn number(text: &Json) -> Option<u64> {
    text.as_str()?.parse().ok()
}

fn name_of(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or_default()
}

fn record_of(message: &Json) -> Record {
    let bytes = BASE64_STANDARD.decode(message["Body"].as_str().unwrap_or_default());
    let sent = number(&message["Attributes"]["SentTimestamp"]);
    let at = sent.map(|ms| Timestamp(ms.saturating_mul(1000)));
    Record { offset: 0, at, bytes: bytes.unwrap_or_default().into() }
}

fn send_request(url: &str, record: &[u8]) -> Json {
    json!({
        "QueueUrl": url,
        "MessageBody": BASE64_STANDARD.encode(record),
        "MessageGroupId": "0",
        "MessageDeduplicationId": xxh3_64(record).to_string(),
    })
}

impl SqsQueue {
    async fn list(&mut self) -> Result<()> {
        let request = json!({"QueueNamePrefix": self.names.common_prefix()});
        let found = self.api.send("ListQueues", request).await?;
        let urls = items(&found["QueueUrls"]).filter_map(Json::as_str);
        self.urls = urls.filter(|url| self.names.includes(name_of(url))).map(Into::into).collect();
        self.listed = Instant::now();
        Ok(())
    }

    async fn attributes(&self, url: &str) -> Result<Json> {
        let request = json!({"QueueUrl": url, "AttributeNames": ["All"]});
        Ok(self.api.send("GetQueueAttributes", request).await?["Attributes"].take())
    }

    async fn check_settings(&mut self) -> Result<()> {
        let all = join_all(self.urls.iter().map(|url| self.attributes(url)).collect::<Vec<_>>());
        for (url, found) in self.urls.iter().zip(all.await) {
            let found = found?;
            let name = name_of(url);
            for (key, least) in
                [("MessageRetentionPeriod", self.retention), ("MaximumMessageSize", 256 << 10)]
            {
                if let Some(value) = number(&found[key]).filter(|value| *value < least) {
                    self.warnings
                        .push(format!("the queue {name} has {key}={value}: write {least}"));
                }
            }
            if found["RedrivePolicy"].is_string() {
                self.warnings.push(format!(
                    "the queue {name} moves repeated messages away: remove its RedrivePolicy"
                ));
            }
        }
        Ok(())
    }

    async fn own_url(&mut self) -> Result<String> {
        let name = self.names.of(&self.node);
        if let Some(url) = self.urls.iter().find(|url| name_of(url) == name) {
            return Ok(url.clone());
        }
        let attributes =
            json!({"FifoQueue": "true", "MessageRetentionPeriod": self.retention.to_string()});
        let request = json!({"QueueName": name, "Attributes": attributes});
        let created = self.api.send("CreateQueue", request).await?;
        let url = created["QueueUrl"]
            .as_str()
            .ok_or_else(|| unavailable("CreateQueue named no queue"))?;
        self.urls.push(url.into());
        Ok(url.into())
    }

    /// A new connection repeats the last read of the one before it, whose messages may still be in flight. It does so
    /// only once, because SQS does not promise to accept an ID after five minutes, or after a deletion.
    fn next_attempt(&self, url: &str, is_first_read: bool) -> Result<u64> {
        let mut attempts = self.attempts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(interrupted) = attempts.remove(url).filter(|_| is_first_read) {
            return Ok(interrupted);
        }
        let attempt = getrandom::u64().map_err(unavailable)?;
        attempts.insert(url.into(), attempt);
        Ok(attempt)
    }

    /// Deletes the messages of the last read, and returns how many to ask for next.
    ///
    /// Messages come again if their visibility timeout ends before they are deleted. So after a slow read, the count and
    /// the timeout are chosen for messages of the largest size.
    async fn finish_last_read(&mut self, url: &str) -> Result<usize> {
        let Some(last) = self.last_read.take().filter(|it| !it.entries.is_empty()) else {
            return Ok(2);
        };
        let mut most = MOST_MESSAGES.min(2 * last.entries.len());
        self.visibility = SHORTEST_VISIBILITY.max(self.visibility * 9 / 10);
        let took = last.began.elapsed().saturating_sub(last.may_have_waited);
        if took >= SLOW_READ && last.bytes >= LARGE_BATCH {
            let each = took.as_secs_f64() * LARGEST_RECORD as f64 / last.bytes as f64;
            most = ((LONGEST_READ.as_secs_f64() / each) as usize).clamp(1, MOST_MESSAGES);
            let needed = SHORTEST_VISIBILITY + (2.0 * each * most as f64) as u64;
            self.visibility = needed.clamp(self.visibility, LONGEST_VISIBILITY);
        }
        let request = json!({"QueueUrl": url, "Entries": last.entries});
        self.api.send("DeleteMessageBatch", request).await?;
        Ok(most)
    }
}

impl Queue for SqsQueue {
    fn largest_record(&self) -> usize {
        LARGEST_RECORD
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    fn publish(&mut self, record: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            self.api.renew_credentials().await?;
            if self.listed.elapsed() >= LIST_EVERY || self.urls.is_empty() {
                self.list().await?;
            }
            let send = |url: &String| self.api.send("SendMessage", send_request(url, &record));
            // One reader's broken queue must not stop the others. That reader finds a gap.
            let results = join_all(self.urls.iter().map(send).collect::<Vec<_>>()).await;
            results.into_iter().reduce(Result::or).transpose().map(drop)
        })
    }

    fn publish_to_self(&mut self, record: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            self.api.renew_credentials().await?;
            let url = self.own_url().await?;
            self.api.send("SendMessage", send_request(&url, &record)).await.map(drop)
        })
    }

    fn read(&mut self, _: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        Box::pin(async move {
            self.api.renew_credentials().await?;
            let url = self.own_url().await?;
            let is_first = self.last_read.is_none();
            let most = self.finish_last_read(&url).await?;
            let began = Instant::now();
            let request = json!({
                "QueueUrl": url,
                "ReceiveRequestAttemptId": self.next_attempt(&url, is_first)?.to_string(),
                "MaxNumberOfMessages": most,
                "WaitTimeSeconds": (wait.as_secs_f64().ceil() as u64).clamp(1, LONGEST_WAIT),
                "VisibilityTimeout": self.visibility,
                "MessageSystemAttributeNames": ["SentTimestamp"],
            });
            let response = self.api.send("ReceiveMessage", request).await?;
            let records: Vec<_> = items(&response["Messages"]).map(record_of).collect();
            let entry = |(id, message): (usize, &Json)| json!({"Id": id.to_string(), "ReceiptHandle": message["ReceiptHandle"]});
            let is_short = records.len() < most;
            self.last_read = Some(LastRead {
                entries: items(&response["Messages"]).enumerate().map(entry).collect(),
                bytes: records.iter().map(|record| record.bytes.len()).sum(),
                began,
                may_have_waited: if is_short { wait } else { Duration::ZERO },
                is_short,
            });
            Ok(records)
        })
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(async {
            // A short answer suggests an empty queue, which saves a request. An empty one may hide any backlog.
            let received = self.last_read.as_ref().map_or(0, |last| last.entries.len() as u64);
            if received > 0 && self.last_read.as_ref().is_some_and(|last| last.is_short) {
                self.backlog = None;
                return Ok(0..0);
            }
            if let Some((count, _)) = self.backlog.filter(|(_, at)| at.elapsed() < MEASURE_EVERY) {
                return Ok(0..count);
            }
            self.api.renew_credentials().await?;
            let url = self.own_url().await?;
            let found = self.attributes(&url).await?;
            let visible = number(&found["ApproximateNumberOfMessages"]).unwrap_or(0);
            let in_flight = number(&found["ApproximateNumberOfMessagesNotVisible"]).unwrap_or(0);
            let count = visible.saturating_add(in_flight.saturating_sub(received));
            self.backlog = Some((count, Instant::now()));
            Ok(0..count)
        })
    }

    fn traffic(&self) -> Traffic {
        traffic_of(&self.api.client.bytes)
    }
}
