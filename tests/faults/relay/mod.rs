//! Queues that lose, repeat and expire messages, on real brokers (`tests/brokers/install`).

mod conformance;
mod kills;
