//! Runs [`crate::protocol::merge`] on the writer's thread.
//!
//! A client's transaction is committed as under one writer, with a stamp for its time. The merger's next task `collect`s it from
//! the log into the outbox. `tables` presents the store to the merger.

mod altered;
pub(in crate::engine) mod collect;
#[cfg(test)]
mod lost_stream;
pub(in crate::engine) mod round;
#[cfg(test)]
mod simulation;
mod tables;
