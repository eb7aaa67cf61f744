//! A connection with blocking, time-limited calls. The store and the endpoint both build on it.
//!
//! A session that timed out or broke is lost and takes no more calls, because its next response could belong to an
//! earlier request. An error that the server reports for one statement leaves the session usable.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::Stream;
use tokio::task::JoinHandle;
use tokio_postgres::{AsyncMessage, Client, SimpleQueryMessage};

use super::activity::{Activity, ActivityProbe, OWN_PROCESS};
use super::address::ServerAddress;
use super::connect::{ConnectError, Connected, connect};
use super::place::PostgresPlace;
use super::pooler;
use super::reason::{DriverResult, is_statement_error};
use super::settings::SessionSettings;
use crate::error::{Error, Result};
use crate::net;
use crate::net::silence::wait_unless_silent;

/// The caller's errors: a store and an endpoint report the same failure with different codes and hints.
pub struct SessionErrors {
    pub connect: fn(&PostgresPlace, ConnectError) -> Error,
    /// Must keep the cause as the error's source.
    pub call: fn(tokio_postgres::Error) -> Error,
    pub timeout: fn(Duration) -> Error,
    pub closed: fn() -> Error,
}

pub struct PostgresSession {
    pub client: Arc<Client>,
    pub(super) address: ServerAddress,
    driver: JoinHandle<()>,
    pub(super) errors: &'static SessionErrors,
    abandoned: AtomicBool,
    /// Set whenever the driver wakes up, which it does for a request or when bytes move.
    has_moved: Arc<AtomicBool>,
    probe: Option<ActivityProbe>,
    /// Set when the server warns that it has stopped waiting for its synchronous standby, before that COMMIT's response
    /// arrives. Whoever acts on it resets it.
    pub standby_skipped: Arc<AtomicBool>,
}

/// The server's function that gives this warning. Its text depends on the server's language, and its SQLSTATE is generic.
const STANDBY_WAIT: &str = "SyncRepWaitForLSN";

impl Drop for PostgresSession {
    /// An abandoned session may be in the middle of a call, so it is cut off. Any other closes gracefully.
    fn drop(&mut self) {
        if self.is_abandoned() {
            self.driver.abort();
        }
    }
}

impl PostgresSession {
    /// Connects. The payload of each NOTIFY goes to `notifications`.
    pub fn open(
        place: &PostgresPlace,
        errors: &'static SessionErrors,
        notifications: Option<mpsc::Sender<String>>,
    ) -> Result<PostgresSession> {
        let place = &place.current();
        let Connected { client, mut connection, address } =
            connect(place, &place.connector()?).map_err(|cause| (errors.connect)(place, cause))?;
        let standby_skipped = Arc::new(AtomicBool::new(false));
        let skipped = standby_skipped.clone();
        let has_moved = Arc::new(AtomicBool::new(false));
        let moved = has_moved.clone();
        let driver = net::spawn(async move {
            // A connection error ends this task, which fails every pending call.
            let mut next = std::future::poll_fn(|cx| {
                moved.store(true, Ordering::Relaxed);
                connection.poll_message(cx)
            });
            while let Some(Ok(message)) = (&mut next).await {
                match (message, &notifications) {
                    (AsyncMessage::Notification(n), Some(to)) => {
                        _ = to.send(n.payload().to_owned())
                    }
                    (AsyncMessage::Notice(notice), _) if notice.routine() == Some(STANDBY_WAIT) => {
                        skipped.store(true, Ordering::Release)
                    }
                    _ => {}
                }
            }
        });
        Ok(PostgresSession {
            client: Arc::new(client),
            address,
            driver,
            errors,
            abandoned: false.into(),
            has_moved,
            probe: None,
            standby_skipped,
        })
    }

    /// Makes every later wait end early if the server falls silent.
    pub fn leave_if_silent(&mut self, place: &PostgresPlace) -> Result<()> {
        let name = place.config().get_application_name().unwrap_or_default();
        let sql =
            format!("{OWN_PROCESS} convert_from(decode('{}', 'hex'), 'UTF8')", hex::encode(name));
        let process = self.value(place.connect_limit().max(place.limit()), &sql)?;
        self.probe = Some(ActivityProbe::new(place, process));
        Ok(())
    }

    /// Whether [`Self::leave_if_silent`] has found that the server itself has logged us in, and no pooler.
    pub fn is_direct(&self) -> bool {
        self.probe.as_ref().is_some_and(ActivityProbe::knows_process)
    }

    /// Asks for the server's version. The one that a pooler reports at login can be from before an upgrade.
    pub fn settings(&self, limit: Duration) -> Result<SessionSettings> {
        let number = self.value(limit, "SHOW server_version_num")?;
        let number: u32 = number.and_then(|text| text.parse().ok()).unwrap_or(0);
        Ok(SessionSettings { version: number / 10_000 })
    }

    /// The first value of a query outside any transaction. It needs no settings, and leaves none.
    pub(super) fn value(&self, limit: Duration, query: &str) -> Result<Option<String>> {
        // If SERIALIZABLE is the default, a standby refuses every query, and a deferrable one waits for writers.
        let sql = format!("SET LOCAL TRANSACTION ISOLATION LEVEL READ COMMITTED; {query}");
        let messages = self.wait(limit, self.client.simple_query(&sql))?;
        Ok(messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        }))
    }

    /// Like [`Self::leave_if_silent`], for a session that is known to keep its server process, even behind a pooler.
    pub fn watch_own_process(&mut self, place: &PostgresPlace) -> Result<()> {
        let process = self.value(place.limit(), pooler::PROCESS)?;
        self.probe = Some(ActivityProbe::new(place, process));
        Ok(())
    }

    /// `Working` if bytes have moved since the last call. Otherwise asks the server, if the session is watched.
    pub fn activity(&self) -> Activity {
        if self.has_moved.swap(false, Ordering::Relaxed) {
            return Activity::Working;
        }
        self.probe.as_ref().map_or(Activity::Silent, ActivityProbe::activity)
    }

    /// Closes the connection at once, which fails every pending call.
    pub fn disconnect(&self) {
        self.abandon();
        self.driver.abort();
    }

    pub fn abandon(&self) {
        self.abandoned.store(true, Ordering::Relaxed);
    }

    pub fn is_abandoned(&self) -> bool {
        self.abandoned.load(Ordering::Relaxed)
    }

    /// Whether we abandoned the session, or the server closed it.
    pub fn is_lost(&self) -> bool {
        self.is_abandoned() || self.client.is_closed()
    }

    /// Waits for a call of [`Self::client`].
    pub fn wait<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = DriverResult<T>>,
    ) -> Result<T> {
        if self.is_lost() {
            return Err(self.fail((self.errors.closed)()));
        }
        let answer = match &self.probe {
            None => net::wait(limit, call).ok_or(limit),
            Some(probe) => {
                let shows_life =
                    || self.has_moved.swap(false, Ordering::Relaxed) || probe.is_working();
                wait_unless_silent(limit, probe.patience(), pin!(call), shows_life)
                    .inspect_err(|_| probe.record_silence())
            }
        };
        answer
            .map_err(|waited| self.fail((self.errors.timeout)(waited)))?
            .map_err(|cause| self.fail((self.errors.call)(cause)))
    }

    /// The next item of a COPY stream. Most have arrived already, and need no timer.
    pub fn next<T>(
        &self,
        limit: Duration,
        mut stream: Pin<&mut impl Stream<Item = DriverResult<T>>>,
    ) -> Result<Option<T>> {
        let mut next = |cx: &mut Context<'_>| stream.as_mut().poll_next(cx).map(Option::transpose);
        match next(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(item) => item.map_err(|cause| self.fail((self.errors.call)(cause))),
            Poll::Pending => self.wait(limit, std::future::poll_fn(next)),
        }
    }

    fn fail(&self, error: Error) -> Error {
        if !is_statement_error(&error) {
            self.abandon();
        }
        error
    }
}
