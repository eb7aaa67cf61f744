//! Follows PostgreSQL's log through a logical replication slot.
//!
//! ```text
//!   source session   BEGIN, snapshot, probe ─────────────── rows ── ROLLBACK
//!   side session                            marker                           were the tables altered?
//!   stream           keys ── keys ── keys ──────── marker ── keys ── keys ──────────────────────────▶
//! ```
//!
//! The *marker* is a logical message with random content, committed after the snapshot began. It is the ceiling: every
//! commit that the snapshot sees comes before it. It is also the witness: the slot is never confirmed past the last
//! marker, so the same history shows it again after a reconnect. The floor is the first transaction in the log that the
//! snapshot does not see.
//!
//! # Protecting the server
//!
//! - If this process stops, the server ends its snapshot and stream after `wal_sender_timeout`, or a minute at most.
//! - If only the rounds are stuck, the stream gives up a temporary slot after that time and `max_wal_size` of WAL.
//! - A named slot requires `max_slot_wal_keep_size`.
//!
//! # What is left out
//!
//! Decoding on a standby, and streaming of transactions before their commit. Over a Unix socket, the server has no
//! timeout for a client that is stopped in the middle of a large result.

mod backlog;
mod catalog;
mod connection;
mod event;
mod identity;
mod keys;
mod log;
mod login;
mod pgoutput;
mod rounds;
mod server;
mod slot;
mod stream;
mod tables;
mod test_decoding;
#[cfg(test)]
mod tests;
mod versions;
mod visibility;
mod writers;

use syncline_base::error::Result;
use syncline_base::net::postgres::PostgresPlace;

use super::session::SyncSession;
use crate::endpoint::sqlite::Access;
use crate::endpoint::watch::{Watch, WatchOptions};

/// Connects, and checks the server's settings and the user's rights.
pub(crate) fn open(address: &str, options: &WatchOptions) -> Result<Box<dyn Watch>> {
    Ok(Box::new(rounds::PostgresWatch::open(address, options)?))
}

/// Drops a named slot that is not in use, and returns whether it existed.
pub(crate) fn drop_slot(address: &str, name: &str) -> Result<bool> {
    let options = WatchOptions { slot: Some(name.to_owned()), ..WatchOptions::default() };
    let slot = slot::ReplicationSlot::new(&options)?;
    slot.remove(&mut SyncSession::open(&PostgresPlace::read(address)?, Access::Read)?)
}
