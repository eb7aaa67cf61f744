//! Produces to and fetches from one partition.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use rskafka::messenger::Messenger;
use rskafka::protocol::error::Error as Refusal;
use rskafka::protocol::messages::{
    FetchRequest, FetchRequestPartition, FetchRequestTopic, FetchResponsePartition,
    ListOffsetsRequest, ListOffsetsRequestPartition, ListOffsetsRequestTopic, NORMAL_CONSUMER,
    ProduceRequest, ProduceRequestPartitionData, ProduceRequestTopicData,
};
use rskafka::protocol::primitives::{Int16, Int32, Int64, NullableString, Records, String_};
use rskafka::protocol::record::{
    self, ControlBatchOrRecords, RecordBatch, RecordBatchCompression, RecordBatchTimestampType,
};
use tokio::io::{AsyncRead, AsyncWrite, BufStream};

use crate::change::{Clock, SystemClock, Timestamp};
use crate::error::Result;
use crate::queue::seam::{Call, Queue, READ_BYTES, Record, unavailable};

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
}

/// The one topic or partition that was asked about.
pub(super) fn only<T>(all: impl IntoIterator<Item = T>) -> Result<T> {
    all.into_iter().next().ok_or_else(|| unavailable("the response lacks the topic"))
}

pub(super) fn check(refusal: Option<Refusal>) -> Result<()> {
    refusal.map_or(Ok(()), |refusal| Err(unavailable(refusal)))
}

fn batch_of(bytes: Bytes) -> RecordBatch {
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

fn records_of(batch: RecordBatch) -> Vec<Record> {
    let is_brokers_time = batch.timestamp_type == RecordBatchTimestampType::LogAppendTime;
    let at =
        is_brokers_time.then_some(Timestamp((batch.max_timestamp as u64).saturating_mul(1000)));
    let record = |delta: i32, bytes: Option<Vec<u8>>| Record {
        offset: (batch.base_offset + i64::from(delta)) as u64,
        at,
        bytes: bytes.unwrap_or_default().into(),
    };
    match batch.records {
        ControlBatchOrRecords::Records(all) => {
            all.into_iter().map(|it| record(it.offset_delta, it.value)).collect()
        }
        ControlBatchOrRecords::ControlBatch(_) => vec![record(0, None)],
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
        check(found.error_code)?;
        Ok(only(found.offset)?.0 as u64)
    }

    async fn fetch(&self, from: u64, wait: Duration) -> Result<FetchResponsePartition> {
        let most = Int32(READ_BYTES as i32);
        let partitions = vec![FetchRequestPartition {
            partition: Int32(0),
            fetch_offset: Int64(from as i64),
            partition_max_bytes: most,
        }];
        let request = FetchRequest {
            replica_id: NORMAL_CONSUMER,
            max_wait_ms: Int32(wait.as_millis() as i32),
            min_bytes: Int32(1),
            max_bytes: Some(most),
            isolation_level: None,
            topics: vec![FetchRequestTopic { topic: String_(self.name.clone()), partitions }],
        };
        only(
            only(self.connection.request(request).await.map_err(unavailable)?.responses)?
                .partitions,
        )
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
            check(only(only(response.responses)?.partition_responses)?.error)
        })
    }

    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        Box::pin(async move {
            let mut fetched = self.fetch(from, wait).await?;
            if fetched.error_code == Some(Refusal::OffsetOutOfRange) {
                fetched = self.fetch(from.max(self.offset_at(EARLIEST).await?), wait).await?;
            }
            check(fetched.error_code)?;
            Ok(fetched
                .records
                .0
                .into_iter()
                .flat_map(records_of)
                .filter(|record| record.offset >= from)
                .collect())
        })
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(async { Ok(self.offset_at(EARLIEST).await?..self.offset_at(LATEST).await?) })
    }
}
