//! Kafka: partition 0 of one topic, at the broker that leads it.
//!
//! A record is produced with `acks=all`, one at a time and without a retry, so none overtakes another. That leaves
//! nothing for an idempotent producer to do.

mod batches;
mod connect;
mod fetch;
mod partition;
mod settings;

pub(super) use connect::Kafka;
