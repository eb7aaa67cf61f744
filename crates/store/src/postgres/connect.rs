//! The store's session: settings, server requirements and transactions.
//!
//! Calls block for as long as the server works on them. The place's limit applies only to silence: we give up a server
//! that shows no activity, and the server ends a writer's transaction that stays idle. A session that was given up is not
//! used again ([`PostgresSession`]). The store opens another.
//!
//! A pooler in transaction mode would pass our settings on to other clients, and mix up prepared statements of the same
//! name. So it is refused before anything is set. In case it goes undetected, or its mode changes later, each session sets
//! a unique marker, each transaction checks it first, and statements are prepared only inside transactions.
//!
//! Left out: a pool. A store has one session, and opens another for what reads for long.

use std::collections::HashMap;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::SinkExt;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::postgres::{
    Activity, DriverResult, PostgresPlace, PostgresSession, is_session_shared, is_statement_error,
};
use syncline_base::net::silence::wait_unless_silent;
use syncline_base::{codes, net};
use tokio_postgres::binary_copy::{BinaryCopyOutRow, BinaryCopyOutStream};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, Statement};

use super::failure::{self, refused, timed_out, unavailable};
use super::lease::Pulse;
use super::parameter::Parameter;

/// The longest wait for a server that appears to be working, as one with a hung disk does.
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// The slowest link that a request is given time for, in bytes per second.
const MIN_LINK_RATE: u32 = 16_000;
/// More than the buffers between us and the server hold.
const MAX_BYTES_IN_TRANSIT: usize = 8 << 20;
/// From this size on, a request can take seconds to reach the server.
const LARGE_REQUEST_BYTES: usize = 16 << 10;
/// Every transaction of ours holds this advisory lock in shared mode, so that others can recognize it.
pub(super) const TRANSACTION_MARK: u32 = u32::from_be_bytes(*b"sync");

/// A failed call, or an unexpected result.
pub(crate) struct CallError {
    pub error: Error,
    /// The session is unusable.
    pub lost: bool,
}

impl CallError {
    pub fn of(error: Error) -> CallError {
        let lost = !is_statement_error(&error);
        CallError { error, lost }
    }

    pub fn of_driver(cause: tokio_postgres::Error) -> CallError {
        CallError::of(failure::error(cause))
    }
}

/// A reload of the server's configuration can turn `synchronous_commit` off in an open session, or strengthen it, so each
/// transaction fixes its own value. The SELECT also fails in an aborted transaction, where a bare COMMIT would silently
/// roll back.
const COMMIT: &str = "SELECT set_config('synchronous_commit', \
    coalesce(nullif(current_setting('synchronous_commit'), 'off'), 'on'), true); COMMIT";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Transactions that hold locks: the server ends one that is idle for the place's limit.
    Write,
    /// Reads that may take long, and hold nothing back.
    Read,
}

pub(crate) struct StoreSession {
    inner: PostgresSession,
    limit: Duration,
    prepared: HashMap<String, Statement>,
    /// A setting that no other session has.
    mark: String,
    /// The server's process, unless a COMMIT was left to it.
    process: Option<u32>,
    /// The bytes of the largest request in the current or last transaction.
    largest_request: usize,
    /// Beats while the calling thread makes progress, or waits for the server.
    pub pulse: Pulse,
}

impl StoreSession {
    /// Connects, and refuses a server that is not durable.
    pub fn open(place: &PostgresPlace, purpose: Purpose) -> Result<StoreSession> {
        StoreSession::open_listening(place, purpose, None)
    }

    /// Like `open`, and forwards notifications.
    pub fn open_listening(
        place: &PostgresPlace,
        purpose: Purpose,
        notifications: Option<mpsc::Sender<String>>,
    ) -> Result<StoreSession> {
        let mut inner = PostgresSession::open(place, &failure::ERRORS, notifications)?;
        if is_session_shared(place, &inner)? {
            return Err(failure::pooled());
        }
        inner.watch_own_process(place)?;
        let mark = format!("syncline.session_{:016x}", getrandom::u64().map_err(unavailable)?);
        let mut session = StoreSession {
            inner,
            limit: place.limit(),
            prepared: HashMap::new(),
            mark,
            process: None,
            largest_request: 0,
            pulse: Pulse::default(),
        };
        if let Some(schema) = place.schema() {
            session
                .batch(&format!("SET search_path = {}", syncline_base::change::quoted(schema)))?;
        }
        session.set_up(purpose)?;
        Ok(session)
    }

    fn set_up(&mut self, purpose: Purpose) -> Result<()> {
        let ms = self.limit.as_millis();
        let idle = match purpose {
            Purpose::Write => ms,
            Purpose::Read => 0,
        };
        let settings = self.inner.settings(self.limit)?.for_session();
        // The search path is the user's choice, but a reload of the server's configuration must not change it under us.
        self.batch(&format!(
            "{settings} SET idle_in_transaction_session_timeout = {idle}; SET lock_timeout = {}; \
             SET plan_cache_mode = 'force_generic_plan'; SET {} = ''; SET search_path FROM CURRENT",
            (ms / 2).max(1),
            self.mark
        ))?;
        let row = self.batch_row(&format!(
            "SELECT current_setting('server_version_num'), current_setting('fsync'), \
             current_setting('synchronous_commit'), current_setting('server_encoding'), \
             coalesce(current_schema(), ''), current_setting('transaction_read_only'), \
             pg_backend_pid(), current_setting('{}')",
            self.mark
        ))?;
        let fact = |i: usize| row.get(i).map_or("", String::as_str);
        let version: u32 = fact(0).parse().unwrap_or(0);
        check_facts(version, fact(1), fact(2), fact(3), fact(4))?;
        if purpose == Purpose::Write && fact(5) == "on" {
            return Err(failure::read_only());
        }
        self.process = fact(6).parse().ok();
        Ok(())
    }

    /// Lets the open transaction be idle for any time, as it is while we wait for another copy or read a long result.
    pub fn allow_pauses(&mut self) -> Result<()> {
        self.batch("SET LOCAL idle_in_transaction_session_timeout = 0")
    }

    pub fn is_lost(&self) -> bool {
        self.inner.is_lost()
    }

    /// The server process of a lost session, if it can only roll back. It may still be waiting for the rest of a statement.
    pub fn abandoned_process(&self) -> Option<u32> {
        assert!(self.is_lost(), "the session is in use");
        self.process
    }

    /// Returns none if the server has fallen silent, and then closes the connection.
    fn wait_while_active<F: Future>(&self, future: Pin<&mut F>) -> Option<F::Output> {
        // Neither end can see bytes in the network's buffers, so a large request is given time to arrive.
        let in_transit = self.largest_request.min(MAX_BYTES_IN_TRANSIT);
        let transfer_time = Duration::from_secs(in_transit as u64) / MIN_LINK_RATE;
        let mut worked_at = Instant::now();
        let shows_life = || {
            self.pulse.beat();
            match self.inner.activity() {
                Activity::Working => {
                    worked_at = Instant::now();
                    true
                }
                Activity::WaitsForClient | Activity::WaitsForStandby => {
                    worked_at.elapsed() < transfer_time
                }
                Activity::Silent => false,
            }
        };
        self.pulse.beat();
        let answer = wait_unless_silent(MAX_WAIT, self.limit, future, shows_life);
        answer.inspect_err(|_| self.inner.disconnect()).ok()
    }

    fn wait<T>(&self, call: impl Future<Output = DriverResult<T>>) -> Result<T> {
        if self.is_lost() {
            return Err(unavailable("the connection was lost"));
        }
        let answer = self.wait_while_active(pin!(call)).ok_or_else(|| timed_out(self.limit))?;
        answer.map_err(|cause| self.fail(CallError::of_driver(cause)))
    }

    /// Waits for a task on the connections' thread.
    pub fn wait_for_task(
        &mut self,
        task: impl Future<Output = Result<(), CallError>>,
    ) -> Result<()> {
        if self.inner.is_abandoned() {
            return Err(unavailable("the connection was lost"));
        }
        let mut task = pin!(task);
        // Without its connection the task ends at once. Only the task knows whether it has sent a COMMIT.
        let outcome = self.wait_while_active(task.as_mut()).unwrap_or_else(|| {
            net::block_on(task).map_err(|failed| match failed.error.kind() {
                Kind::Unknown => CallError::of(failure::outcome_unknown(&timed_out(self.limit))),
                _ => CallError::of(timed_out(self.limit)),
            })
        });
        outcome.map_err(|failed| {
            if failed.lost && failed.error.kind() == Kind::Unknown {
                self.process = None;
            }
            self.fail(failed)
        })
    }

    fn fail(&self, failed: CallError) -> Error {
        if failed.lost {
            self.inner.disconnect();
        }
        failed.error
    }

    pub fn client(&self) -> Arc<Client> {
        self.inner.client.clone()
    }

    pub fn batch(&mut self, sql: &str) -> Result<()> {
        self.wait(self.inner.client.batch_execute(sql))
    }

    /// Runs one statement and gives the text of its first row.
    fn batch_row(&mut self, sql: &str) -> Result<Vec<String>> {
        use tokio_postgres::SimpleQueryMessage::Row;
        let messages = self.wait(self.inner.client.simple_query(sql))?;
        let row = messages.iter().find_map(|m| if let Row(row) = m { Some(row) } else { None });
        let row = row.ok_or_else(|| unavailable("it gave no answer"))?;
        Ok((0..row.len()).map(|i| row.get(i).unwrap_or("").to_owned()).collect())
    }

    /// BEGIN with the check of the marker, which fails in any other session.
    pub fn begin_sql(&mut self, how: &str) -> String {
        self.largest_request = 0;
        format!(
            "BEGIN {how}; SELECT current_setting('{}'), pg_advisory_xact_lock_shared({TRANSACTION_MARK})",
            self.mark
        )
    }

    pub fn begin(&mut self, how: &str) -> Result<()> {
        let sql = self.begin_sql(how);
        self.batch(&sql).inspect_err(|_| self.rollback())
    }

    /// A prepared statement, kept by its text; in a transaction.
    fn prepare(&mut self, sql: &str) -> Result<Statement> {
        if let Some(statement) = self.prepared.get(sql) {
            return Ok(statement.clone());
        }
        let statement = self.wait(self.inner.client.prepare(sql))?;
        self.prepared.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }

    pub fn current_schema(&mut self) -> Result<String> {
        Ok(self.query("SELECT current_schema()::text", &[])?[0].get(0))
    }

    /// Must be called after a schema change.
    pub fn forget_prepared(&mut self) {
        self.prepared.clear();
    }

    pub fn query(&mut self, sql: &str, parameters: &[Parameter]) -> Result<Vec<Row>> {
        let parameters: Vec<_> = parameters.iter().map(|p| (p as _, p.own_type())).collect();
        self.wait(self.inner.client.query_typed(sql, &parameters))
    }

    /// Runs one statement in a transaction and gives how many rows it changed.
    pub fn execute(&mut self, sql: &str, parameters: Vec<Parameter>) -> Result<u64> {
        let sent = self.send(sql, parameters)?;
        self.wait(sent)
    }

    pub fn send_begin(&mut self) -> impl Future<Output = DriverResult<u64>> + Send + use<> {
        let (client, sql) = (self.client(), self.begin_sql(""));
        async move { client.batch_execute(&sql).await.map(|()| 0) }
    }

    /// Sends a statement off; its answer is to be waited for, in the order of sending.
    pub fn send(
        &mut self,
        sql: &str,
        parameters: Vec<Parameter>,
    ) -> Result<impl Future<Output = DriverResult<u64>> + Send + use<>> {
        let (client, statement) = (self.client(), self.prepare(sql)?);
        let bytes = parameters.iter().map(Parameter::size).sum();
        self.largest_request = self.largest_request.max(bytes);
        // The server counts a transaction as idle until a whole message has arrived. So a large statement is parsed
        // again, which puts a short message before its parameters.
        let parsed_again = (bytes >= LARGE_REQUEST_BYTES).then(|| sql.to_owned());
        Ok(async move {
            let Some(sql) = parsed_again else {
                return client.execute_raw(&statement, parameters).await;
            };
            let values = parameters.iter().map(|value| value as &(dyn ToSql + Sync));
            let typed: Vec<_> = values.zip(statement.params().to_vec()).collect();
            client.execute_typed(&sql, &typed).await
        })
    }

    pub fn commit(&mut self) -> Result<()> {
        self.wait_for_task(net::beside(self.commit_task()))
    }

    /// Commits when it is polled. `OUTCOME_UNKNOWN` if the answer is lost, or if a failover may undo the commit.
    pub fn commit_task(&self) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
        let client = self.client();
        let standby_skipped = self.inner.standby_skipped.clone();
        async move {
            match client.batch_execute(COMMIT).await.map_err(CallError::of_driver) {
                Ok(()) if standby_skipped.swap(false, Ordering::AcqRel) => {
                    Err(CallError { error: failure::standby_skipped(), lost: false })
                }
                Err(CallError { error, lost: true }) => {
                    let error = failure::outcome_unknown(&error).source(error);
                    Err(CallError { error, lost: true })
                }
                answered => answered,
            }
        }
    }

    pub fn rollback(&mut self) {
        if self.batch("ROLLBACK").is_err() {
            self.inner.abandon();
        }
    }

    /// Brings rows in COPY's text format, and gives how many there were.
    pub fn copy_in(&mut self, copy: &str, rows: Vec<u8>) -> Result<u64> {
        self.largest_request = self.largest_request.max(rows.len());
        self.wait(async {
            let mut sink = pin!(self.inner.client.copy_in(copy).await?);
            sink.send(Bytes::from(rows)).await?;
            sink.finish().await
        })
    }

    /// Reads rows, one at a time. If `each` fails, the session is unusable.
    pub fn copy_out(
        &mut self,
        sql: &str,
        types: &[Type],
        mut each: impl FnMut(&BinaryCopyOutRow) -> Result<()>,
    ) -> Result<()> {
        let copy = format!("COPY ({sql}) TO STDOUT (FORMAT binary)");
        let rows = self.wait(self.inner.client.copy_out(&copy))?;
        let mut rows = pin!(BinaryCopyOutStream::new(rows, types));
        let abandon = |_: &Error| self.inner.abandon();
        while let Some(row) = self.inner.next(MAX_WAIT, rows.as_mut()).inspect_err(abandon)? {
            self.pulse.beat();
            each(&row).inspect_err(abandon)?;
        }
        Ok(())
    }
}

fn check_facts(version: u32, fsync: &str, sync: &str, encoding: &str, schema: &str) -> Result<()> {
    if version < 130_000 {
        return Err(refused("the server is older than PostgreSQL 13"));
    }
    if fsync == "off" || sync == "off" {
        let which = if fsync == "off" { "fsync" } else { "synchronous_commit" };
        return Err(Error::invalid(
            codes::BACKING_NOT_DURABLE,
            format!("the server runs with {which} = off: what it confirms may be lost"),
        )
        .hint(format!("set {which} = on, for the server and for this user and database")));
    }
    if encoding != "UTF8" {
        return Err(refused(format_args!(
            "the database's encoding is {encoding}; it must be UTF8"
        )));
    }
    if schema.is_empty() {
        return Err(refused("the user's search_path names no schema that exists"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_may_lose_what_it_confirms_is_refused() {
        let code = |facts: Result<()>| facts.map_err(|e| e.code());
        assert_eq!(code(check_facts(150_000, "on", "on", "UTF8", "public")), Ok(()));
        assert_eq!(code(check_facts(150_000, "on", "local", "UTF8", "public")), Ok(()));
        let lossy = Err("BACKING_NOT_DURABLE");
        assert_eq!(code(check_facts(150_000, "off", "on", "UTF8", "public")), lossy);
        assert_eq!(code(check_facts(150_000, "on", "off", "UTF8", "public")), lossy);
        let refused = Err("BACKING_REFUSED");
        assert_eq!(code(check_facts(120_000, "on", "on", "UTF8", "public")), refused);
        assert_eq!(code(check_facts(150_000, "on", "on", "LATIN1", "public")), refused);
        assert_eq!(code(check_facts(150_000, "on", "on", "UTF8", "")), refused);
    }
}
