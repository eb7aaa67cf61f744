//! A queue in a database of a Syncline node: `POST /v1/databases/DB/queue`, with both bodies in postcard.
//!
//! HTTP reconnects unseen, which a [`Queue`] must not do. So each response names the storing database's incarnation, and
//! a change of it counts as a broken connection.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::header::HeaderMap;
use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use syncline_base::net::Peers;
use syncline_base::net::http::Target;
use syncline_base::net::http_client::HttpClient;

use super::address::{invalid, is_plain};
use super::batch_size::BatchSize;
use super::seam::{
    Broker, Call, Queue, Record, Topic, TopicKind, Traffic, traffic_of, unavailable,
};
use crate::added_field::if_sent;

pub use super::seam::READ_BYTES;

pub const LARGEST_RECORD: usize = 512 << 10;

#[derive(Serialize, Deserialize)]
pub struct QueueRequest {
    /// The database that stores the topic; none for the one that the node keeps for queues.
    pub host: Option<String>,
    pub kind: TopicKind,
    pub operation: QueueOperation,
    /// About how many bytes a read may return. None only from release 0.2.0, which is refused.
    #[serde(deserialize_with = "if_sent")]
    pub read_bytes: Option<usize>,
}

#[derive(Serialize, Deserialize)]
pub enum QueueOperation {
    Open,
    Publish(Bytes),
    Read { from: u64, wait: Duration },
    Offsets,
}

#[derive(Default, Serialize, Deserialize)]
pub struct QueueResponse {
    /// Changes with the epoch of the storing database. Only then can records be lost.
    pub incarnation: u64,
    pub warnings: Vec<String>,
    pub records: Vec<Record>,
    pub offsets: Range<u64>,
}

pub(super) struct NodeBroker(Target);

impl NodeBroker {
    pub fn parse(url: &str) -> Result<NodeBroker> {
        let target = Target::read(url).map_err(invalid)?;
        let is_name = target.path.chars().skip(1).all(is_plain);
        if !is_name {
            return Err(invalid("its path is not the name of a database"));
        }
        Ok(NodeBroker(target))
    }
}

impl fmt::Display for NodeBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0.origin(), self.0.path)
    }
}

impl Broker for NodeBroker {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        Box::pin(async {
            let trusted = match &self.0.ca {
                Some(ca) => Peers::new(None, Some(ca.clone())),
                None => topic.peers.clone(),
            };
            let mut queue = NodeQueue {
                client: HttpClient::new(trusted),
                url: format!("{}/v1/databases/{}/queue", self.0.origin(), topic.database),
                host: self.0.path.strip_prefix('/').map(str::to_owned),
                topic: topic.clone(),
                incarnation: None,
                warnings: Vec::new(),
                read_size: BatchSize::default(),
            };
            queue.warnings = queue.send(QueueOperation::Open).await?.warnings;
            Ok(Box::new(queue) as _)
        })
    }
}

struct NodeQueue {
    client: HttpClient,
    url: String,
    host: Option<String>,
    topic: Topic,
    /// That of the first response.
    incarnation: Option<u64>,
    warnings: Vec<String>,
    read_size: BatchSize,
}

impl NodeQueue {
    async fn send(&mut self, operation: QueueOperation) -> Result<QueueResponse> {
        let request = QueueRequest {
            host: self.host.clone(),
            kind: self.topic.kind,
            operation,
            read_bytes: Some(self.read_size.bytes()),
        };
        let body = postcard::to_vec(&request).expect("a request is plain data");
        let sent =
            self.client.post(&self.url, self.topic.peers.token(), HeaderMap::new(), body.into());
        let (status, body) = sent.await.map_err(unavailable)?;
        if !status.is_success() {
            let refusal: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
            let by_proxy = format!("its node, or a proxy before it, answers {status}");
            return Err(unavailable(refusal["message"].as_str().unwrap_or(&by_proxy)));
        }
        let response: QueueResponse = postcard::from_bytes(&body).map_err(unavailable)?;
        let first_incarnation = *self.incarnation.get_or_insert(response.incarnation);
        if response.incarnation != first_incarnation {
            return Err(unavailable("its node has restarted"));
        }
        Ok(response)
    }
}

impl Queue for NodeQueue {
    fn largest_record(&self) -> usize {
        LARGEST_RECORD
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    fn publish(&mut self, record: Bytes) -> Call<'_, ()> {
        Box::pin(async { self.send(QueueOperation::Publish(record)).await.map(drop) })
    }

    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        Box::pin(async move {
            let began = Instant::now();
            let records = self.send(QueueOperation::Read { from, wait }).await?.records;
            let bytes = records.iter().map(|record| record.bytes.len()).sum();
            self.read_size.record(bytes, began.elapsed());
            Ok(records)
        })
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(async { Ok(self.send(QueueOperation::Offsets).await?.offsets) })
    }

    fn traffic(&self) -> Traffic {
        traffic_of(&self.client.bytes)
    }
}
