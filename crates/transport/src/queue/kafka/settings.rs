//! The configuration of a topic: what a new one gets, and what is wrong with an existing one.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use rskafka::protocol::api_key::ApiKey;
use rskafka::protocol::api_version::{ApiVersion, ApiVersionRange};
use rskafka::protocol::messages::{
    CreateTopicConfig, CreateTopicRequest, CreateTopicsRequest, ReadVersionedError,
    ReadVersionedType, RequestBody, WriteVersionedError, WriteVersionedType,
};
use rskafka::protocol::primitives::{Boolean, Int8, Int16, Int32, NullableString, String_};
use rskafka::protocol::traits::{ReadType, WriteType};

use crate::queue::seam::Topic;

/// Room for the batch's and the record's headers.
const OVERHEAD: usize = 256;
/// A batch is no larger than this, whatever the topic allows.
const MAX_BATCH_BYTES: u64 = 1_000_000;

/// A setting that must have one value.
struct Required {
    key: &'static str,
    value: &'static str,
    /// What another value risks.
    risk: &'static str,
}

const REQUIRED: [Required; 4] = [
    Required {
        key: "cleanup.policy",
        value: "delete",
        risk: "compaction drops or refuses messages",
    },
    Required {
        key: "unclean.leader.election.enable",
        value: "false",
        risk: "an election can lose messages",
    },
    Required { key: "compression.type", value: "producer", risk: "it compresses messages twice" },
    Required {
        key: "message.timestamp.type",
        value: "LogAppendTime",
        risk: "writers cannot check their clocks",
    },
];

fn config(key: &str, value: &str) -> CreateTopicConfig {
    CreateTopicConfig {
        name: String_(key.into()),
        value: NullableString(Some(value.into())),
        tagged_fields: None,
    }
}

pub(super) fn create_request(name: &str, topic: &Topic, brokers: usize) -> CreateTopicsRequest {
    let mut configs = Vec::new();
    for Required { key, value, .. } in REQUIRED {
        configs.push(config(key, value));
    }
    configs.push(config("retention.ms", &topic.retention().as_millis().to_string()));
    // With fewer than three brokers, asking for two copies would stop all publishing when one is down.
    configs.push(config("min.insync.replicas", if brokers >= 3 { "2" } else { "1" }));

    let topic = CreateTopicRequest {
        name: String_(name.into()),
        // Kafka orders records only within a partition.
        num_partitions: Int32(1),
        replication_factor: Int16(brokers.clamp(1, 3) as i16),
        assignments: Vec::new(),
        configs,
        tagged_fields: None,
    };
    CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: Int32(10_000),
        validate_only: None,
        tagged_fields: None,
    }
}

/// Empty if this user may not read them.
pub(super) struct TopicSettings(BTreeMap<String, String>);

impl TopicSettings {
    fn number(&self, name: &str) -> Option<u64> {
        self.0.get(name)?.parse().ok()
    }

    pub fn largest_record(&self) -> usize {
        let allowed = self.number("max.message.bytes").unwrap_or(u64::MAX);
        let batch_bytes = allowed.min(MAX_BATCH_BYTES) as usize;
        batch_bytes.saturating_sub(OVERHEAD)
    }

    pub fn warnings(&self, name: &str, topic: &Topic, replicas: usize) -> Vec<String> {
        let mut found = Vec::new();
        if self.0.is_empty() {
            found.push("hides its settings: allow this user DescribeConfigs".to_owned());
        }
        for Required { key, value: wanted, risk } in REQUIRED {
            if let Some(value) = self.0.get(key)
                && value != wanted
            {
                found.push(format!("has {key}={value}, so {risk}: write {key}={wanted}"));
            }
        }
        if replicas < 3 || self.number("min.insync.replicas").is_some_and(|count| count < 2) {
            found.push("may keep an acknowledged message on one broker only: give it three replicas and min.insync.replicas=2".into());
        }
        let wanted = topic.retention().as_millis() as u64;
        if self.number("retention.ms").is_some_and(|kept| kept < wanted) {
            found.push(format!(
                "expires messages sooner than log.keep_for: write retention.ms={wanted}"
            ));
        }
        found.iter().map(|what| format!("the topic {name} {what}")).collect()
    }
}

/// DescribeConfigs, version 1, for one topic. The library lacks it.
pub(super) struct DescribeTopic(pub String);

impl RequestBody for DescribeTopic {
    type ResponseBody = TopicSettings;
    const API_KEY: ApiKey = ApiKey::DescribeConfigs;
    const API_VERSION_RANGE: ApiVersionRange =
        ApiVersionRange::new(ApiVersion(Int16(1)), ApiVersion(Int16(1)));
    const FIRST_TAGGED_FIELD_IN_REQUEST_VERSION: ApiVersion = ApiVersion(Int16(4));
}

impl<W: Write> WriteVersionedType<W> for DescribeTopic {
    fn write_versioned(&self, to: &mut W, _: ApiVersion) -> Result<(), WriteVersionedError> {
        const RESOURCE_COUNT: Int32 = Int32(1);
        const RESOURCE_TYPE_TOPIC: Int8 = Int8(2);
        const ALL_KEYS: Int32 = Int32(-1);
        const INCLUDE_SYNONYMS: Boolean = Boolean(false);

        RESOURCE_COUNT.write(to)?;
        RESOURCE_TYPE_TOPIC.write(to)?;
        String_(self.0.clone()).write(to)?;
        ALL_KEYS.write(to)?;
        INCLUDE_SYNONYMS.write(to)?;
        Ok(())
    }
}

impl<R: Read> ReadVersionedType<R> for TopicSettings {
    fn read_versioned(from: &mut R, _: ApiVersion) -> Result<Self, ReadVersionedError> {
        let _throttle_time = Int32::read(from)?;
        let _result_count = Int32::read(from)?;
        // A refusal comes with no settings, which `warnings` reports.
        let _error_code = Int16::read(from)?;
        let _error_message = NullableString::read(from)?;
        let _resource_type = Int8::read(from)?;
        let _resource_name = String_::read(from)?;

        let mut settings = BTreeMap::new();
        let setting_count = Int32::read(from)?.0;
        for _ in 0..setting_count {
            let key = String_::read(from)?.0;
            let value = NullableString::read(from)?.0;
            let _is_read_only = Boolean::read(from)?;
            let _source = Int8::read(from)?;
            let _is_sensitive = Boolean::read(from)?;
            // None follow, since the request asked for none.
            let _synonym_count = Int32::read(from)?;
            settings.insert(key, value.unwrap_or_default());
        }
        Ok(TopicSettings(settings))
    }
}
