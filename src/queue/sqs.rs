//! Amazon SQS, by its JSON protocol. A message has one receiver, so each reader creates a FIFO queue of its own,
//! `PREFIX-DB-TOPIC--NODE.fifo`, and a publisher sends to all that it finds under that prefix.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures_util::future::join_all;
use hyper::header::{HeaderMap, HeaderValue};
use serde_json::{Value as Json, json};
use xxhash_rust::xxh3::xxh3_64;

use super::address::{BrokerAddress, invalid, is_plain};
use super::seam::{Broker, Call, Queue, Record, Topic, unavailable};
use super::signature::AccessKey;
use crate::change::{Clock, SystemClock, Timestamp};
use crate::dial::http::Target;
use crate::error::Result;
use crate::peer::PeerClient;

/// In Base64 that is below 256 KiB, which every implementation of SQS takes.
const LARGEST_RECORD: usize = 190 << 10;
const LIST_EVERY: Duration = Duration::from_secs(2);
const LONGEST_RETENTION: u64 = 14 * 24 * 3600;
/// A reader that restarts waits for so many seconds until the messages that it had not deleted come again.
const VISIBILITY_TIMEOUT: u32 = 5;

#[derive(Clone)]
pub(super) struct Sqs {
    address: BrokerAddress,
    endpoint: Target,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl Sqs {
    pub fn parse(url: &str) -> Result<Sqs> {
        let address = BrokerAddress::parse(url, &["endpoint", "ca"])?;
        if address.hosts.len() > 1 || !address.hosts[0].chars().all(is_plain) {
            return Err(invalid("it must name a region; another server goes into ?endpoint=URL"));
        }
        let given = address.parameter("endpoint").map(str::to_owned);
        let given = given
            .or_else(|| variable("AWS_ENDPOINT_URL_SQS"))
            .or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint =
            given.unwrap_or_else(|| format!("https://sqs.{}.amazonaws.com", address.hosts[0]));
        Ok(Sqs { endpoint: Target::read(&endpoint).map_err(invalid)?, address })
    }

    fn access_key(&self) -> Result<AccessKey> {
        if let (Some(id), Some(secret)) = (self.address.user.clone(), self.address.password.clone())
        {
            return Ok(AccessKey { id, secret, session_token: None });
        }
        let pair = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
        let (id, secret) = pair.ok_or_else(|| {
            unavailable("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set")
        })?;
        Ok(AccessKey { id, secret, session_token: variable("AWS_SESSION_TOKEN") })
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
            let mut queue = SqsQueue {
                client: PeerClient::new(self.address.trust().unwrap_or_default()),
                key: self.access_key()?,
                sqs: self.clone(),
                prefix: topic.name(&self.address.prefix) + "--",
                node: topic.node.replace(|c| !is_plain(c), "_"),
                retention: topic.retention().as_secs().min(LONGEST_RETENTION),
                urls: Vec::new(),
                listed: Instant::now(),
                received: Vec::new(),
                asked_at: Instant::now(),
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
}

struct SqsQueue {
    client: PeerClient,
    key: AccessKey,
    sqs: Sqs,
    prefix: String,
    node: String,
    /// In seconds.
    retention: u64,
    /// The queues of all readers.
    urls: Vec<String>,
    listed: Instant,
    /// The entries that delete what was read last.
    received: Vec<Json>,
    /// When they were asked for.
    asked_at: Instant,
    warnings: Vec<String>,
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn number(text: &Json) -> Option<u64> {
    text.as_str()?.parse().ok()
}

impl SqsQueue {
    async fn send(&self, action: &str, body: Json) -> Result<Json> {
        let (Sqs { address, endpoint }, body, mut headers) =
            (&self.sqs, body.to_string(), HeaderMap::new());
        let host = endpoint.authority();
        for (name, value) in self.key.sign(
            (host.trim_end_matches(":443"), &address.hosts[0]),
            action,
            &body,
            SystemClock.now(),
        ) {
            headers.insert(name, HeaderValue::try_from(value).map_err(unavailable)?);
        }
        let (status, body) = self
            .client
            .post(&endpoint.origin(), None, headers, body.into())
            .await
            .map_err(unavailable)?;
        let response: Json = serde_json::from_slice(&body).unwrap_or_default();
        // Only the error's type is shown: a message about a signature repeats the session token.
        let refusal =
            format!("{action}: {}", response["__type"].as_str().unwrap_or(status.as_str()));
        status.is_success().then_some(response).ok_or_else(|| unavailable(refusal))
    }

    async fn list(&mut self) -> Result<()> {
        let found = self.send("ListQueues", json!({"QueueNamePrefix": self.prefix})).await?;
        self.urls =
            items(&found["QueueUrls"]).filter_map(Json::as_str).map(str::to_owned).collect();
        self.listed = Instant::now();
        Ok(())
    }

    async fn attributes(&self, url: &str) -> Result<Json> {
        let found = self
            .send("GetQueueAttributes", json!({"QueueUrl": url, "AttributeNames": ["All"]}))
            .await?;
        Ok(found["Attributes"].clone())
    }

    async fn check_settings(&mut self) -> Result<()> {
        for url in &self.urls {
            let (found, name) =
                (self.attributes(url).await?, url.rsplit('/').next().unwrap_or_default());
            for (key, least) in
                [("MessageRetentionPeriod", self.retention), ("MaximumMessageSize", 256 << 10)]
            {
                let lower = number(&found[key]).filter(|value| *value < least);
                self.warnings.extend(
                    lower.map(|value| format!("the queue {name} has {key}={value}: write {least}")),
                );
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
        let name = format!("{}{}.fifo", self.prefix, self.node);
        if let Some(url) = self.urls.iter().find(|url| url.ends_with(&name)) {
            return Ok(url.clone());
        }
        let attributes =
            json!({"FifoQueue": "true", "MessageRetentionPeriod": self.retention.to_string()});
        let created =
            self.send("CreateQueue", json!({"QueueName": name, "Attributes": attributes})).await?;
        let url = created["QueueUrl"]
            .as_str()
            .ok_or_else(|| unavailable("CreateQueue named no queue"))?;
        self.urls.push(url.into());
        Ok(url.into())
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
            if self.listed.elapsed() >= LIST_EVERY || self.urls.is_empty() {
                self.list().await?;
            }
            let (body, id) = (BASE64_STANDARD.encode(&record), xxh3_64(&record).to_string());
            let send = |url: &String| {
                self.send("SendMessage", json!({"QueueUrl": url, "MessageBody": body, "MessageGroupId": "0", "MessageDeduplicationId": id}))
            };
            // One reader's broken queue must not stop the others. That reader finds a gap.
            let results = join_all(self.urls.iter().map(send).collect::<Vec<_>>()).await;
            results.into_iter().reduce(Result::or).transpose().map(drop)
        })
    }

    fn read(&mut self, _: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        Box::pin(async move {
            let (url, received) = (self.own_url().await?, std::mem::take(&mut self.received));
            // Over a slow line, ten large messages would become visible again before they are deleted.
            let was_slow =
                std::mem::replace(&mut self.asked_at, Instant::now()).elapsed().as_secs()
                    > u64::from(VISIBILITY_TIMEOUT / 2);
            let most = if was_slow { 1 } else { (2 * received.len()).clamp(2, 10) };
            if !received.is_empty() {
                self.send("DeleteMessageBatch", json!({"QueueUrl": url, "Entries": received}))
                    .await?;
            }
            let request = json!({
                "QueueUrl": url,
                "MaxNumberOfMessages": most,
                "WaitTimeSeconds": wait.as_secs().clamp(1, 10),
                "VisibilityTimeout": VISIBILITY_TIMEOUT,
                "MessageSystemAttributeNames": ["SentTimestamp"],
            });
            let (response, mut records) = (self.send("ReceiveMessage", request).await?, Vec::new());
            for message in items(&response["Messages"]) {
                self.received.push(json!({"Id": records.len().to_string(), "ReceiptHandle": message["ReceiptHandle"]}));
                let bytes = BASE64_STANDARD
                    .decode(message["Body"].as_str().unwrap_or_default())
                    .unwrap_or_default();
                let at = number(&message["Attributes"]["SentTimestamp"])
                    .map(|ms| Timestamp(ms.saturating_mul(1000)));
                records.push(Record { offset: 0, at, bytes: bytes.into() });
            }
            Ok(records)
        })
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(async {
            let url = self.own_url().await?;
            Ok(0..number(&self.attributes(&url).await?["ApproximateNumberOfMessages"]).unwrap_or(0))
        })
    }
}
