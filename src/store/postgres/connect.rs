//! The store's session: settings, server requirements and transactions.
//!
//! Calls block, and a session that timed out is not used again ([`PostgresSession`]). The store opens another.
//!
//! A pooler in transaction mode would pass our settings on to other clients, and mix up prepared statements of the same
//! name. So it is refused before anything is set. In case it goes undetected, or its mode changes later, each session sets
//! a unique marker, each transaction checks it first, and statements are prepared only inside transactions.
//!
//! Left out: a pool. A store has one session, and opens another for what reads for long.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use futures_util::SinkExt;
use tokio_postgres::binary_copy::{BinaryCopyOutRow, BinaryCopyOutStream};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row, Statement};

use super::failure::{self, refused, timed_out, unavailable};
use super::parameter::Parameter;
use crate::codes;
use crate::error::{Error, Result};
use crate::net;
use crate::net::postgres::{
    DriverResult, PostgresPlace, PostgresSession, is_session_shared, is_statement_error,
};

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
}

/// Applies the timeout to a call that runs on the connections' thread.
pub(crate) async fn within<T>(
    limit: Duration,
    future: impl Future<Output = DriverResult<T>>,
) -> Result<T, CallError> {
    let answer = tokio::time::timeout(limit, future).await;
    let answer = answer.map_err(|_| timed_out(limit)).and_then(|a| a.map_err(failure::error));
    answer.map_err(CallError::of)
}

/// A server timeout would end the wait for a synchronous standby. A reload of the server's configuration can turn
/// `synchronous_commit` off in an open session, or strengthen it, so each transaction fixes its own value. The SELECT
/// also fails in an aborted transaction, where a bare COMMIT would silently roll back.
const COMMIT: &str = "SELECT set_config('statement_timeout', '0', true), set_config('synchronous_commit', \
    coalesce(nullif(current_setting('synchronous_commit'), 'off'), 'on'), true); COMMIT";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Transactions that hold locks: the server ends them below the place's limit.
    Write,
    /// Reads that may take long, and hold nothing back.
    Read,
}

pub(crate) struct StoreSession {
    inner: PostgresSession,
    limit: Duration,
    prepared: HashMap<String, Statement>,
    version: u32,
    /// A setting that no other session has.
    mark: String,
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
        let inner = PostgresSession::open(place, &failure::ERRORS, notifications)?;
        if is_session_shared(place, &inner)? {
            return Err(failure::pooled());
        }
        let (limit, prepared) = (place.limit(), HashMap::new());
        let mark = format!("syncline.session_{:016x}", getrandom::u64().map_err(unavailable)?);
        let mut session = StoreSession { inner, limit, prepared, version: 0, mark };
        if let Some(schema) = place.schema() {
            session.batch(&format!("SET search_path = {}", crate::change::quoted(schema)))?;
        }
        session.set_up(purpose)?;
        Ok(session)
    }

    fn set_up(&mut self, purpose: Purpose) -> Result<()> {
        let ms = self.limit.as_millis();
        let (statement, idle) = match purpose {
            Purpose::Write => (ms * 3 / 4, ms / 4),
            Purpose::Read => (0, 0),
        };
        self.batch(&format!(
            "SET statement_timeout = {statement}; SET idle_in_transaction_session_timeout = {idle}; \
             SET lock_timeout = {}; SET client_min_messages = warning; \
             SET default_transaction_isolation = 'read committed'; SET row_security = off; \
             SET datestyle = 'ISO'; SET timezone = 'UTC'; \
             SET plan_cache_mode = 'force_generic_plan'; SET {} = ''",
            (ms / 2).max(1),
            self.mark
        ))?;
        let row = self.batch_row(&format!(
            "SELECT current_setting('server_version_num'), current_setting('fsync'), \
             current_setting('synchronous_commit'), current_setting('server_encoding'), \
             coalesce(current_schema(), ''), current_setting('transaction_read_only'), \
             current_setting('{}')",
            self.mark
        ))?;
        let fact = |i: usize| row.get(i).map_or("", String::as_str);
        let version: u32 = fact(0).parse().unwrap_or(0);
        check_facts(version, fact(1), fact(2), fact(3), fact(4))?;
        if purpose == Purpose::Write && fact(5) == "on" {
            return Err(failure::read_only());
        }
        self.version = version;
        if purpose == Purpose::Write && self.has_transaction_timeout() {
            self.batch(&format!("SET transaction_timeout = {}", ms * 3 / 4))?;
        }
        Ok(())
    }

    fn has_transaction_timeout(&self) -> bool {
        self.version >= 170_000
    }

    /// For the open transaction, when no other writer can be waiting to take over.
    pub fn disable_timeouts(&mut self) -> Result<()> {
        let mut sql = "SET LOCAL statement_timeout = 0; \
                       SET LOCAL idle_in_transaction_session_timeout = 0"
            .to_owned();
        if self.has_transaction_timeout() {
            sql.push_str("; SET LOCAL transaction_timeout = 0");
        }
        self.batch(&sql)
    }

    pub fn is_lost(&self) -> bool {
        self.inner.is_lost()
    }

    fn wait<T>(&self, call: impl Future<Output = DriverResult<T>>) -> Result<T> {
        self.inner.wait(self.limit, call)
    }

    /// Waits for a task on the connections' thread, which applies its own timeout.
    pub fn wait_for_task(
        &mut self,
        work: impl Future<Output = Result<(), CallError>>,
    ) -> Result<()> {
        if self.inner.is_abandoned() {
            return Err(unavailable("the connection was lost"));
        }
        net::block_on(work).map_err(|failed| {
            if failed.lost {
                self.inner.abandon();
            }
            failed.error
        })
    }

    pub fn limit(&self) -> Duration {
        self.limit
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
    pub fn begin_sql(&self, how: &str) -> String {
        format!("BEGIN {how}; SELECT current_setting('{}')", self.mark)
    }

    pub fn begin(&mut self, how: &str) -> Result<()> {
        let sql = self.begin_sql(how);
        self.batch(&sql).inspect_err(|_| self.rollback())
    }

    /// A prepared statement, kept by its text; in a transaction.
    pub fn prepare(&mut self, sql: &str) -> Result<Statement> {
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
        let statement = self.prepare(sql)?;
        let sent = self.send(&statement, parameters);
        self.wait(sent)
    }

    pub fn send_begin(&self) -> impl Future<Output = DriverResult<u64>> + Send + use<> {
        let (client, sql) = (self.client(), self.begin_sql(""));
        async move { client.batch_execute(&sql).await.map(|()| 0) }
    }

    /// Sends a statement off; its answer is to be waited for, in the order of sending.
    pub fn send(
        &self,
        statement: &Statement,
        parameters: Vec<Parameter>,
    ) -> impl Future<Output = DriverResult<u64>> + Send + use<> {
        let (client, statement) = (self.client(), statement.clone());
        async move { client.execute_raw(&statement, parameters).await }
    }

    pub fn commit(&mut self) -> Result<()> {
        self.wait_for_task(net::beside(self.commit_task()))
    }

    /// Commits when it is polled. `OUTCOME_UNKNOWN` if the answer is lost, or if a failover may undo the commit.
    pub fn commit_task(&self) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
        let (client, limit) = (self.client(), self.limit);
        let standby_skipped = self.inner.standby_skipped.clone();
        async move {
            match within(limit, client.batch_execute(COMMIT)).await {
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
        while let Some(row) = self.inner.next(self.limit, rows.as_mut()).inspect_err(abandon)? {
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
