//! The settings of a stream: what a new one gets, and what is wrong with an existing one.

use async_nats::jetstream::context::CreateStreamErrorKind;
use async_nats::jetstream::stream::{Config, RetentionPolicy, StorageType, Stream};
use async_nats::jetstream::{Context, ErrorCode};
use syncline_base::error::{Error, Result};
use syncline_base::quoting;

use crate::queue::address::BrokerAddress;
use crate::queue::seam::{Topic, TopicKind, unavailable};

/// The refusals that three replicas can cause: a single server, a smaller cluster, an account without that tier.
const TOO_MANY_REPLICAS: [ErrorCode; 4] = [
    ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED,
    ErrorCode::CLUSTER_NO_PEERS,
    ErrorCode::INSUFFICIENT_RESOURCES,
    ErrorCode::NO_LIMITS,
];

/// A stream reserves its `max_bytes`. So it takes no more than this part of the account's storage.
const SHARES_OF_ACCOUNT: i64 = 8;

/// A client cannot tell how many servers there are, or what its account demands. So it asks for the best stream, and
/// gives way where the server refuses.
pub(super) async fn find_or_create(
    context: &Context,
    address: &BrokerAddress,
    topic: &Topic,
    subject: &str,
) -> Result<Stream> {
    let mut wanted = Config {
        name: topic.name(&address.prefix),
        subjects: vec![subject.into()],
        max_age: topic.retention(),
        num_replicas: 3,
        ..Config::default()
    };
    loop {
        let error = match context.get_or_create_stream(wanted.clone()).await {
            Ok(stream) => return Ok(stream),
            Err(error) => error,
        };
        let code = match error.kind() {
            CreateStreamErrorKind::JetStreamUnavailable => return Err(no_jetstream(address)),
            CreateStreamErrorKind::JetStream(refusal) => Some(refusal.error_code()),
            _ => None,
        };
        if wanted.num_replicas > 1 && code.is_some_and(|it| TOO_MANY_REPLICAS.contains(&it)) {
            wanted.num_replicas = 1;
        } else if wanted.max_bytes <= 0 && code == Some(ErrorCode::STREAM_MAX_BYTES_REQUIRED) {
            wanted.max_bytes = max_bytes(context, topic.kind, wanted.num_replicas).await?;
        } else {
            return Err(unavailable(format!("the stream {}: {error}", wanted.name)));
        }
    }
}

fn no_jetstream(address: &BrokerAddress) -> Error {
    match address.parameter("domain") {
        Some(domain) => unavailable(format!("no JetStream answers in the domain {domain}")),
        None => unavailable(
            "no JetStream answers: start the server with --jetstream, or name another server's with ?domain=NAME",
        ),
    }
}

async fn max_bytes(context: &Context, kind: TopicKind, replicas: usize) -> Result<i64> {
    let account = context.query_account().await.map_err(unavailable)?;
    let (limits, copies) = match account.tiers.get(&format!("R{replicas}")) {
        Some(tier) => (&tier.limits, 1),
        None => (&account.limits, replicas as i64),
    };
    let wanted = if kind == TopicKind::Reports { 16 << 20 } else { 1 << 30 };
    let share = limits.max_storage.map(|all| all / copies / SHARES_OF_ACCOUNT);
    let known = [share, limits.storage_max_stream_bytes].into_iter().flatten();
    Ok(known.filter(|limit| *limit > 0).fold(wanted, i64::min))
}

pub(super) fn warnings(config: &Config, address: &BrokerAddress, topic: &Topic) -> Vec<String> {
    let name = &config.name;
    let mut found: Vec<String> = Vec::new();
    if config.storage != StorageType::File {
        found.push("is kept in memory: create it with storage = file".into());
    }
    let replicas = config.num_replicas;
    if replicas < 3 {
        let edit = quoting::command("nats stream edit {} --replicas 3", &[name]);
        found.push(format!("has replicas = {replicas}: use a cluster and `{edit}`"));
    }
    if config.retention != RetentionPolicy::Limits {
        found.push(
            "drops messages that no consumer waits for: create it with retention = limits".into(),
        );
    }
    // A `max_age` of zero keeps messages for ever.
    let wanted = topic.retention().as_secs();
    if !config.max_age.is_zero() && config.max_age.as_secs() < wanted {
        let edit = quoting::command("nats stream edit {} --max-age {}s", &[name, &wanted]);
        found.push(format!("has a max_age below log.keep_for: `{edit}`"));
    }
    if address.parameter("sync_interval") != Some("always") {
        found.push(
            "may lose two minutes of messages at a power loss: write `sync_interval: always` in the \
             server's jetstream block. Clients cannot read that setting, so then add \
             ?sync_interval=always to the queue's URL"
                .into(),
        );
    }
    found.iter().map(|what| format!("the stream {name} {what}")).collect()
}
