//! Wakes readers by LISTEN and NOTIFY after each commit.
//!
//! PostgreSQL delivers a notification when its transaction commits, so a woken reader finds the commits. A missed
//! notification does no harm, because readers also poll.
//!
//! Left out: the payload. A reader reads the stored position.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use syncline_base::error::Result;
use syncline_base::net::postgres::PostgresPlace;
use xxhash_rust::xxh3::xxh3_64;

use super::connect::{Purpose, StoreSession};
use super::failure::unavailable;

/// A schema's channel. The name is hashed because channel names are limited in length.
pub(crate) fn channel(schema: &str) -> String {
    format!("syncline_{:016x}", xxh3_64(schema.as_bytes()))
}

/// Waits for commits of others.
pub(crate) struct Listener {
    notifications: Receiver<String>,
    _session: StoreSession,
}

impl Listener {
    /// Listens from now on.
    pub fn open(place: &PostgresPlace) -> Result<Listener> {
        let (sender, notifications) = mpsc::channel();
        let mut session = StoreSession::open_listening(place, Purpose::Read, Some(sender))?;
        let schema = session.current_schema()?;
        session.batch(&format!("LISTEN {}", channel(&schema)))?;
        Ok(Listener { notifications, _session: session })
    }

    /// Returns whether a commit happened within the timeout. Fails once the connection is lost: open another listener.
    pub fn wait(&mut self, timeout: Duration) -> Result<bool> {
        match self.notifications.recv_timeout(timeout) {
            Ok(_) => {
                // One read covers all notifications so far.
                while self.notifications.try_recv().is_ok() {}
                Ok(true)
            }
            Err(RecvTimeoutError::Timeout) => Ok(false),
            Err(RecvTimeoutError::Disconnected) => Err(unavailable("the connection was lost")),
        }
    }
}
