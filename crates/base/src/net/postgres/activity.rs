//! Asks the server, over a second connection, whether it is working on a session's statement.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio_postgres::SimpleQueryMessage;

use super::connect::{ConnectError, connect};
use super::place::PostgresPlace;
use crate::net;
use crate::net::silence::MAX_SILENCE;

/// Identifies a server's process, unless a pooler has logged in for us, and may lend us any of its processes.
pub(super) const OWN_PROCESS: &str = "SELECT concat(pg_backend_pid(), ' ', extract(epoch FROM pg_postmaster_start_time())) \
    FROM pg_settings WHERE name = 'application_name' AND source = 'client' AND setting = ";
/// Once one session has found the server silent, the other sessions of that time do not wait as long again.
const PATIENCE_AFTER_SILENCE: Duration = Duration::from_secs(2);

/// What a session's server process is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    Working,
    /// Our bytes or its own are in transit, or do not arrive at all.
    WaitsForClient,
    /// A COMMIT waits for a synchronous standby.
    WaitsForStandby,
    /// The process is gone, or the server does not answer.
    Silent,
}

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

    pub fn knows_process(&self) -> bool {
        self.process.is_some()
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

    pub fn is_working(&self) -> bool {
        matches!(self.activity(), Activity::Working | Activity::WaitsForStandby)
    }

    /// A server that answers but cannot tell, for example because it has no connection to spare, counts as working.
    pub fn activity(&self) -> Activity {
        let working_if = |is_true| if is_true { Activity::Working } else { Activity::Silent };
        let place = &self.place.current();
        let Ok(tls) = place.connector() else { return Activity::Working };
        let connected = match connect(place, &tls) {
            Ok(connected) => connected,
            Err(ConnectError::Driver(error)) => return working_if(error.as_db_error().is_some()),
            Err(ConnectError::TimedOut | ConnectError::NoAddress(_)) => return Activity::Silent,
        };
        let driver = net::spawn(connected.connection);
        let answer = net::wait(place.connect_limit(), connected.client.simple_query(&self.query()));
        match answer {
            Some(Ok(messages)) => {
                let activity = messages.iter().find_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0),
                    _ => None,
                });
                match activity {
                    Some("client") => Activity::WaitsForClient,
                    Some("standby") => Activity::WaitsForStandby,
                    other => working_if(other.is_some()),
                }
            }
            Some(Err(error)) => working_if(error.as_db_error().is_some()),
            // A pooler whose connections are all busy lets the query wait.
            None => {
                driver.abort();
                working_if(self.process.is_none())
            }
        }
    }

    /// Selects the most active of the processes that may be ours. Only the role that logged in can see their waits.
    fn query(&self) -> String {
        let is_ours = match &self.process {
            Some(process) => {
                format!("concat(pid, ' ', extract(epoch FROM pg_postmaster_start_time())) = '{process}'")
            }
            None => "pid <> pg_backend_pid() AND usename = session_user AND backend_type = 'client backend'".into(),
        };
        format!(
            "SET LOCAL TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL ROLE NONE; \
             SELECT CASE WHEN wait_event_type = 'Client' THEN 'client' \
             WHEN wait_event = 'SyncRep' THEN 'standby' ELSE 'working' END \
             FROM pg_stat_activity WHERE {is_ours} ORDER BY 1 DESC LIMIT 1"
        )
    }
}
