//! Locks, and transactions over several databases. `SYNCLINE_LONG=1` runs the full counts.

mod cluster;
#[allow(dead_code, reason = "these tests use a part of it")]
#[path = "leader/nodes.rs"]
mod nodes;
#[cfg(feature = "postgres")]
#[path = "support/on_postgres.rs"]
mod on_postgres;
#[cfg(feature = "postgres")]
#[path = "support/postgres.rs"]
mod postgres;
#[path = "leader_faults/running.rs"]
mod running;
mod support;

mod coordination {
    mod bank;
    mod command;
    mod locks;
    mod served;
    mod spanning;
    mod trio;
}
