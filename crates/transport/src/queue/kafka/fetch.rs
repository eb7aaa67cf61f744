//! The Fetch request for partition 0 of one topic.
//!
//! The library's has version 4, to which a broker refuses batches in zstd, and fails whole on a batch that it cannot
//! read. This one leaves the batches as bytes.

use std::io::{Read, Write};
use std::time::Duration;

use rskafka::protocol::api_key::ApiKey;
use rskafka::protocol::api_version::{ApiVersion, ApiVersionRange};
use rskafka::protocol::error::Error as Refusal;
use rskafka::protocol::messages::{
    NORMAL_CONSUMER, ReadVersionedError, ReadVersionedType, RequestBody, WriteVersionedError,
    WriteVersionedType,
};
use rskafka::protocol::primitives::{Int8, Int16, Int32, Int64, NullableBytes, String_};
use rskafka::protocol::traits::{ReadType, WriteType};

pub(super) struct Fetch {
    pub topic: String,
    pub from: u64,
    pub wait: Duration,
    /// The first batch comes whole even if it is larger.
    pub max_bytes: usize,
}

#[derive(Default)]
pub(super) struct Fetched {
    pub error: Option<Refusal>,
    /// The last one may be cut off.
    pub batches: Vec<u8>,
}

impl RequestBody for Fetch {
    type ResponseBody = Fetched;
    const API_KEY: ApiKey = ApiKey::Fetch;
    const API_VERSION_RANGE: ApiVersionRange =
        ApiVersionRange::new(ApiVersion(Int16(4)), ApiVersion(Int16(10)));
    const FIRST_TAGGED_FIELD_IN_REQUEST_VERSION: ApiVersion = ApiVersion(Int16(12));
}

impl<W: Write> WriteVersionedType<W> for Fetch {
    fn write_versioned(&self, to: &mut W, version: ApiVersion) -> Result<(), WriteVersionedError> {
        let version = version.0.0;
        let max_bytes = Int32(self.max_bytes as i32);
        NORMAL_CONSUMER.write(to)?;
        Int32(self.wait.as_millis() as i32).write(to)?;
        Int32(1).write(to)?; // min_bytes
        max_bytes.write(to)?;
        Int8(0).write(to)?; // isolation_level
        if version >= 7 {
            Int32(0).write(to)?; // session_id
            Int32(-1).write(to)?; // session_epoch: no session
        }
        Int32(1).write(to)?; // topics
        String_(self.topic.clone()).write(to)?;
        Int32(1).write(to)?; // partitions
        Int32(0).write(to)?; // partition
        if version >= 9 {
            Int32(-1).write(to)?; // current_leader_epoch
        }
        Int64(self.from as i64).write(to)?;
        if version >= 5 {
            Int64(-1).write(to)?; // log_start_offset
        }
        max_bytes.write(to)?;
        if version >= 7 {
            Int32(0).write(to)?; // forgotten_topics_data
        }
        Ok(())
    }
}

impl<R: Read> ReadVersionedType<R> for Fetched {
    fn read_versioned(from: &mut R, version: ApiVersion) -> Result<Self, ReadVersionedError> {
        let version = version.0.0;
        let mut fetched = Fetched::default();
        let _throttle_time = Int32::read(from)?;
        if version >= 7 {
            fetched.error = Refusal::new(Int16::read(from)?.0);
            let _session_id = Int32::read(from)?;
        }
        // A broker that throttles this client names no topic.
        for _ in 0..Int32::read(from)?.0 {
            let _topic = String_::read(from)?;
            for _ in 0..Int32::read(from)?.0 {
                let _partition = Int32::read(from)?;
                fetched.error = fetched.error.or(Refusal::new(Int16::read(from)?.0));
                let _high_watermark = Int64::read(from)?;
                let _last_stable_offset = Int64::read(from)?;
                if version >= 5 {
                    let _log_start_offset = Int64::read(from)?;
                }
                for _ in 0..Int32::read(from)?.0 {
                    let _aborted_producer = Int64::read(from)?;
                    let _aborted_offset = Int64::read(from)?;
                }
                fetched.batches = NullableBytes::read(from)?.0.unwrap_or_default();
            }
        }
        Ok(fetched)
    }
}
