//! Asks the server, over a second connection, whether it is working on a session's statement.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio_postgres::SimpleQueryMessage;

use super::connect::{ConnectError, connect};
use super::place::PostgresPlace;
use crate::net::{self, silence::MAX_SILENCE};

/// Identifies a server's process, unless a pooler has logged in for us, and may lend us any of its processes.
pub(super) const OWN_PROCESS: &str = "SELECT concat(pg_backend_pid(), ' ', extract(epoch FROM pg_postmaster_start_time())) \
    FROM pg_settings WHERE name = 'application_name' AND source = 'client' AND setting = ";
/// Once one session has found the server silent, the other sessions of that time do not wait as long again.
const PATIENCE_AFTER_SILENCE: Duration = Duration::from_secs(2);

pub(super) struct ActivityProbe {
    place: PostgresPlace,
    /// The result of [`OWN_PROCESS`].
    process: Option<String>,
    /// The place's count of silences when the session began.
    earlier_silences: u64,
}

impl ActivityProbe {
    pub fn new(place: &PostgresPlace, process: Option<String>) -> ActivityProbe {
        let earlier_silences = place.silences.load(Ordering::Relaxed);
        ActivityProbe { place: place.clone(), process, earlier_silences }
    }

    fn follows_silence(&self) -> bool {
        self.place.silences.load(Ordering::Relaxed) > self.earlier_silences
    }

    pub fn patience(&self) -> Duration {
        if self.follows_silence() { PATIENCE_AFTER_SILENCE } else { MAX_SILENCE }
    }

    pub fn record_silence(&self) {
        if !self.follows_silence() {
            self.place.silences.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A server that answers but cannot tell, for example because it has no connection to spare, counts as working.
    pub fn is_working(&self) -> bool {
        let place = &self.place.current();
        let Ok(tls) = place.connector() else { return true };
        let connected = match connect(place, &tls) {
            Ok(connected) => connected,
            Err(ConnectError::Driver(error)) => return error.as_db_error().is_some(),
            Err(ConnectError::TimedOut | ConnectError::NoAddress(_)) => return false,
        };
        let driver = net::spawn(connected.connection);
        let answer = net::wait(place.connect_limit(), connected.client.simple_query(&self.query()));
        match answer {
            Some(Ok(messages)) => {
                messages.iter().any(|it| matches!(it, SimpleQueryMessage::Row(_)))
            }
            Some(Err(error)) => error.as_db_error().is_some(),
            // A pooler whose connections are all busy lets the query wait.
            None => {
                driver.abort();
                self.process.is_none()
            }
        }
    }

    /// A process that waits for its client is not working: its bytes or ours do not arrive.
    fn query(&self) -> String {
        let is_ours = match &self.process {
            Some(process) => {
                format!("concat(pid, ' ', extract(epoch FROM pg_postmaster_start_time())) = '{process}'")
            }
            None => "pid <> pg_backend_pid() AND usename = session_user AND backend_type = 'client backend'".into(),
        };
        format!(
            "SELECT FROM pg_stat_activity WHERE {is_ours} AND wait_event_type IS DISTINCT FROM 'Client'"
        )
    }
}
