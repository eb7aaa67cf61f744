//! Runs [`syncline_protocol::merge`] on the writer's thread.
//!
//! A client's transaction is committed as under one writer, with a stamp for its time. The merger's next task `collect`s it from
//! the log into the outbox.

mod altered;
pub(crate) mod collect;
pub(crate) mod round;
#[cfg(test)]
mod tests;
