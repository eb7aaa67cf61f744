//! Databases that are joined by a queue, on real brokers (`tests/brokers/install`).
//!
//! `SYNCLINE_LONG=1` runs the full counts.

mod cluster;
#[allow(dead_code, reason = "these tests use a part of it")]
#[path = "leader/nodes.rs"]
mod nodes;
#[allow(dead_code, reason = "these tests use a part of it")]
#[path = "leader_faults/running.rs"]
mod running;

mod queues {
    mod brokers;
    mod conformance;
    mod hosted;
    mod kills;
    mod liar;
    mod relay;
    mod security;
    mod writers;
}
