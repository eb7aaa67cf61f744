//! Produces to and fetches from one partition.

use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rskafka::messenger::Messenger;
use rskafka::protocol::error::Error as Refusal;
use rskafka::protocol::messages::{
    ListOffsetsRequest, ListOffsetsRequestPartition, ListOffsetsRequestTopic, NORMAL_CONSUMER,
    ProduceRequest, ProduceRequestPartitionData, ProduceRequestTopicData,
};
use rskafka::protocol::primitives::{Int16, Int32, Int64, NullableString, Records, String_};
use rskafka::protocol::record::{
    self, ControlBatchOrRecords, RecordBatch, RecordBatchCompression, RecordBatchTimestampType,
};
use syncline_base::change::{Clock, SystemClock};
use syncline_base::error::Result;
use tokio::io::{AsyncRead, AsyncWrite, BufStream};
use xxhash_rust::xxh3::xxh3_64;

use super::batches::records_of;
use super::fetch::{Fetch, Fetched};
use crate::queue::batch_size::BatchSize;
use crate::queue::seam::{Call, Queue, Record, Traffic, traffic_of, unavailable};

/// The timestamps by which ListOffsets is asked for the two ends.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const ACKS_ALL: Int16 = Int16(-1);

pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

pub(super) type KafkaConnection = Messenger<BufStream<Box<dyn Transport>>>;

pub(super) struct Partition {
    pub connection: KafkaConnection,
    pub name: String,
    pub largest: usize,
    pub warnings: Vec<String>,
    pub cluster_id: Option<String>,
    /// Sent and received.
    pub bytes: Arc<AtomicU64>,
    pub read_size: BatchSize,
}

/// The one topic or partition that was asked about.
pub(super) fn only<T>(all: impl IntoIterator<Item = T>) -> Result<T> {
    all.into_iter().next().ok_or_else(|| unavailable("the response lacks the topic"))
}

pub(super) fn check(doing: &str, topic: &str, refusal: Option<Refusal>) -> Result<()> {
    let Some(refusal) = refusal else { return Ok(()) };
    Err(unavailable(format!("{doing} the topic {topic}: {refusal}")))
}

pub(super) fn batch_of(bytes: Bytes) -> RecordBatch {
    let now = (SystemClock.now().0 / 1000) as i64;
    let record = record::Record {
        timestamp_delta: 0,
        offset_delta: 0,
        key: None,
        value: Some(bytes.into()),
        headers: Vec::new(),
    };
    RecordBatch {
        base_offset: 0,
        partition_leader_epoch: 0,
        last_offset_delta: 0,
        first_timestamp: now,
        max_timestamp: now,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records: ControlBatchOrRecords::Records(vec![record]),
        compression: RecordBatchCompression::NoCompression,
        is_transactional: false,
        timestamp_type: RecordBatchTimestampType::CreateTime,
    }
}

impl Partition {
    async fn offset_at(&self, end: i64) -> Result<u64> {
        let partitions = vec![ListOffsetsRequestPartition {
            partition_index: Int32(0),
            timestamp: Int64(end),
            max_num_offsets: Some(Int32(1)),
        }];
        let topics = vec![ListOffsetsRequestTopic { name: String_(self.name.clone()), partitions }];
        let request =
            ListOffsetsRequest { replica_id: NORMAL_CONSUMER, isolation_level: None, topics };
        let found = only(
            only(self.connection.request(request).await.map_err(unavailable)?.topics)?.partitions,
        )?;
        check("measuring", &self.name, found.error_code)?;
        Ok(only(found.offset)?.0 as u64)
    }

    async fn fetch(&self, from: u64, wait: Duration) -> Result<Fetched> {
        let request =
            Fetch { topic: self.name.clone(), from, wait, max_bytes: self.read_size.bytes() };
        self.connection.request(request).await.map_err(unavailable)
    }
}

impl Queue for Partition {
    fn largest_record(&self) -> usize {
        self.largest
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    fn publish(&mut self, record: Bytes) -> Call<'_, ()> {
        let partition_data = vec![ProduceRequestPartitionData {
            index: Int32(0),
            records: Records(vec![batch_of(record)]),
        }];
        let topic_data =
            vec![ProduceRequestTopicData { name: String_(self.name.clone()), partition_data }];
        let request = ProduceRequest {
            transactional_id: NullableString(None),
            acks: ACKS_ALL,
            timeout_ms: Int32(10_000),
            topic_data,
        };
        Box::pin(async {
            let response = self.connection.request(request).await.map_err(unavailable)?;
            let refusal = only(only(response.responses)?.partition_responses)?.error;
            check("writing", &self.name, refusal)
        })
    }

    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        Box::pin(async move {
            let began = Instant::now();
            let mut fetched = self.fetch(from, wait).await?;
            if fetched.error == Some(Refusal::OffsetOutOfRange) {
                fetched = self.fetch(from.max(self.offset_at(EARLIEST).await?), wait).await?;
            }
            check("reading", &self.name, fetched.error)?;
            self.read_size.record(fetched.batches.len(), began.elapsed());
            Ok(records_of(&self.name, &fetched.batches, from))
        })
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(async {
            let (first, end) = tokio::try_join!(self.offset_at(EARLIEST), self.offset_at(LATEST))?;
            Ok(first..end)
        })
    }

    fn traffic(&self) -> Traffic {
        traffic_of(&self.bytes)
    }

    /// A mirror gives another cluster a topic with the same records.
    fn identity(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(xxh3_64(self.cluster_id.as_ref()?.as_bytes()))
    }
}
