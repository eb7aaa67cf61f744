//! The endpoint's session: settings, transactions and COPY.
//!
//! Rows are read by `COPY (SELECT …) TO STDOUT` in the binary format, whatever is read: one row after another,
//! and the server is not asked for more than is being looked at. COPY takes no parameters, so values stand in
//! the statement as literals ([`quote`]).
//!
//! A few rows come from a plain query instead, because the driver needs one more round trip for a COPY. Statements whose
//! result nobody needs, such as BEGIN, are queued, and travel with the next request.
//!
//! A read that the caller abandons is cancelled and rolled back to a savepoint, which keeps the snapshot.
//!
//! # Poolers
//!
//! A pooler may give each transaction another server connection, which other clients use in between. So nothing outlives
//! a transaction:
//!
//! - Every statement runs in a transaction, which begins with SET LOCAL for all of our settings.
//! - The driver prepares each COPY under a name. That statement is closed before the transaction ends.
//! - A cancel request is sent and awaited while the transaction still holds the server connection.
//! - Nothing is sent after COMMIT or ROLLBACK until that is answered. PgBouncer loses count of pipelined requests at a
//!   COPY, and would release the connection too early.
//!
//! Without a pooler, the settings also hold between transactions. Only a watch relies on that, and keeps other state in
//! its sessions. It refuses such a pooler first.
//!
//! # What is left out
//!
//! Reusing prepared statements: every plan is made for the values that it is for. Undoing a
//! `default_transaction_read_only` that another client has left, because it could be the database's own.

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, join3, maybe_done};
use futures_util::{FutureExt, SinkExt};
use syncline_base::change::quoted;
use syncline_base::error::Result;
use syncline_base::net::postgres::{
    DriverResult, PostgresPlace, PostgresSession, SessionSettings, cancel_statement,
    is_session_shared, state,
};
use syncline_base::net::rate::RateLimit;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, CopyOutStream, Row, SimpleQueryMessage, Statement};

use super::cursor;
use super::failure::{ERRORS, lost};
use super::locks::LOCK_TIMEOUT;
use super::tuples::{TupleFields, Tuples};
use crate::endpoint::Traffic;
use crate::endpoint::sqlite::Access;

/// The longest wait for the next row. A silent server is left much earlier.
const READ_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// How long a batch's statement may take on the server; ours waits a little longer.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes of an abandoned result to drain before cancelling it.
const DRAIN_BYTES: usize = 1 << 20;
/// More than the socket buffers hold. If this much follows a cancel request, the request has missed the session.
const MAX_BYTES_AFTER_CANCEL: usize = 128 << 20;
const UNDO: &str = "ROLLBACK TO reading; RELEASE reading;";
/// The bytes of a row's message beside its fields.
const ROW_OVERHEAD: usize = 7;
/// Bytes that are sent at once.
const CHUNK: usize = 1 << 16;
/// The settings that decide which tables we see, and what a `money` value means. Their values are the user's choice.
const USER_SETTINGS: [&str; 3] = ["role", "search_path", "lc_monetary"];
/// `replica` turns off foreign keys and triggers. Only a privileged user may reset it, but only such a user can have set
/// it. This takes the transaction's snapshot, so it must follow the locks.
const RESET_REPLICATION_ROLE: &str = "SELECT set_config('session_replication_role', NULL, true) \
    WHERE current_setting('session_replication_role') = 'replica'";
const READ_COMMITTED: &str = "READ COMMITTED";
const READ_COMMITTED_READ_ONLY: &str = "READ COMMITTED READ ONLY";

pub(super) struct SyncSession {
    inner: PostgresSession,
    pub(super) place: PostgresPlace,
    access: Access,
    open: Option<TransactionKind>,
    /// The statements of the open transaction that go out with the next request.
    queued: String,
    /// The SET LOCAL statements for the settings that all our sessions need.
    settings: String,
    /// The assignments that undo what another client of a pool has done to [`USER_SETTINGS`].
    resets: Vec<String>,
    /// Whether the user has chosen `session_replication_role = replica` for our sessions.
    is_replica: bool,
    /// Whether [`Self::keep_settings`] has made the settings last, so that no transaction repeats them.
    has_lasting_settings: bool,
    traffic: Traffic,
    /// Whether the state table existed when it was last looked for.
    pub has_seen_state: bool,
    /// The driver owns the socket, so the limit applies to the statements and rows that pass through here.
    pub rate: RateLimit,
}

#[derive(Clone, Copy, PartialEq)]
enum TransactionKind {
    /// Only reads, and survives a failed read.
    Read,
    /// A batch: any error ends it.
    Batch,
}

pub(super) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// An array of texts as SQL writes it, without its type.
pub(super) fn quote_array<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    let mut array = String::from("{");
    for (i, text) in texts.into_iter().enumerate() {
        if i > 0 {
            array.push(',');
        }
        array.push('"');
        for c in text.chars() {
            if matches!(c, '"' | '\\') {
                array.push('\\');
            }
            array.push(c);
        }
        array.push('"');
    }
    array.push('}');
    quote(&array)
}

fn set(scope: &str, assignments: &[String]) -> String {
    assignments.iter().map(|assignment| format!("SET {scope} {assignment};")).collect()
}

fn copy_statement(select: &str) -> String {
    format!("COPY ({select}) TO STDOUT (FORMAT binary)")
}

impl SyncSession {
    /// Connects. A session that is only to read can do nothing else.
    pub fn open(place: &PostgresPlace, access: Access) -> Result<SyncSession> {
        let mut inner = PostgresSession::open(place, &ERRORS, None)?;
        inner.leave_if_silent(place)?;
        let limit = place.connect_limit().max(place.limit());
        let settings = inner.settings(limit)?;
        if inner.is_direct() {
            inner.wait(limit, inner.client.batch_execute(&settings.for_session()))?;
        }
        let (place, traffic) = (place.clone(), Traffic::default());
        let mut session = SyncSession {
            inner,
            place,
            access,
            open: None,
            settings: settings.for_transaction(),
            resets: Vec::new(),
            is_replica: false,
            has_lasting_settings: false,
            queued: String::new(),
            rate: RateLimit::default(),
            traffic,
            has_seen_state: false,
        };
        session.resets = session.choose_resets()?;
        // A pooler would refuse this setting as an option of the login.
        if let Some(schema) = session.place.schema() {
            session.resets.push(format!("search_path = {}", quoted(schema)));
        }
        session.is_replica = access == Access::Write && session.is_replica_on_purpose()?;
        Ok(session)
    }

    fn is_replica_on_purpose(&mut self) -> Result<bool> {
        const NAME: &str = "session_replication_role";
        let show = format!(
            "SELECT reset_val FROM pg_settings WHERE name = '{NAME}' AND setting = 'replica'"
        );
        let Some(at_login) = self.texts(&show)?.pop().flatten() else { return Ok(false) };
        let is_in_url = self.place.config().get_options().is_some_and(|it| it.contains(NAME));
        Ok(at_login == "replica" || is_in_url || !self.is_shared()?)
    }

    /// Resets each of [`USER_SETTINGS`] to its value at login, unless a SET was meant for us. A pooler may pass on the
    /// URL's options that way, and a proxy or a login trigger may set up a session that is ours alone.
    fn choose_resets(&mut self) -> Result<Vec<String>> {
        let options = self.place.config().get_options().unwrap_or_default();
        let names = USER_SETTINGS.iter().filter(|name| !options.contains(&format!("{name}=")));
        let resets: Vec<String> = names.map(|name| format!("{name} TO DEFAULT")).collect();
        let show = "SELECT format('role %I, search_path %L and lc_monetary %L', \
            current_user, current_setting('search_path'), current_setting('lc_monetary'))";
        let shown = self.texts(&format!("{show}; {} {show}", set("LOCAL", &resets)))?;
        let [Some(found), Some(default)] = &shown[..] else {
            return Err(lost("it gave no answer"));
        };
        if found != default {
            if !self.is_shared()? {
                return Ok(Vec::new());
            }
            tracing::warn!(
                "{}: a connection of the pooler has {found}; using the defaults, {default}",
                self.place
            );
        }
        Ok(resets)
    }

    /// Whether a pooler lets other clients use the server's session between our transactions.
    pub fn is_shared(&self) -> Result<bool> {
        assert!(self.open.is_none(), "a transaction would keep its server connection");
        is_session_shared(&self.place, &self.inner)
    }

    /// Applies the settings once and for all, to a session that only reads and is not shared. The server then ends a
    /// transaction that is idle, or whose result is not read, for `idle_timeout`.
    pub fn keep_settings(
        &mut self,
        settings: SessionSettings,
        idle_timeout: Duration,
    ) -> Result<()> {
        assert!(self.access == Access::Read, "a trigger could change a writer's settings");
        let (lock, idle) = (LOCK_TIMEOUT.as_millis(), idle_timeout.as_millis());
        let resets = set("SESSION", &self.resets);
        self.batch(&format!(
            "{} {resets} SET lock_timeout = {lock}; SET default_transaction_read_only = on; \
             SET idle_in_transaction_session_timeout = {idle}; SET tcp_user_timeout = {idle}",
            settings.for_session()
        ))?;
        self.has_lasting_settings = true;
        Ok(())
    }

    pub fn is_lost(&self) -> bool {
        self.inner.is_lost()
    }

    pub fn is_in_transaction(&self) -> bool {
        self.open.is_some()
    }

    /// What went over the wire, as far as it can be seen from here.
    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    fn timeout(&self) -> Duration {
        STATEMENT_TIMEOUT + self.place.limit()
    }

    /// BEGIN, and our settings. It takes no snapshot, so LOCK can still come first.
    fn begin_sql(&self, isolation: &str) -> String {
        let begin = format!("BEGIN ISOLATION LEVEL {isolation};");
        if self.has_lasting_settings {
            return begin;
        }
        let (resets, lock) = (set("LOCAL", &self.resets), LOCK_TIMEOUT.as_millis());
        format!("{begin} {} {resets} SET LOCAL lock_timeout = {lock};", self.settings)
    }

    /// Waits for a request in the open transaction. If there is none, the request gets its own, in the same round trip.
    /// The request must be sent completely by its first poll.
    fn request<T>(
        &mut self,
        limit: Duration,
        request: impl AsyncFnOnce(&Client) -> DriverResult<T>,
    ) -> Result<T> {
        if !self.queued.is_empty() {
            let (queued, client) = (std::mem::take(&mut self.queued), &*self.inner.client);
            return self.inner.wait(limit, async {
                let (earlier, answer) = join(client.batch_execute(&queued), request(client)).await;
                earlier.and(answer)
            });
        }
        if self.open.is_some() || self.has_lasting_settings {
            return self.inner.wait(limit, request(&self.inner.client));
        }
        // Never READ WRITE, which would override a database's own read-only setting.
        let begin = self.begin_sql(match self.access {
            Access::Read => READ_COMMITTED_READ_ONLY,
            Access::Write => READ_COMMITTED,
        });
        self.count_bytes(begin.len());
        let client: &Client = &self.inner.client;
        self.inner.wait(limit, async {
            // After an error, COMMIT rolls back.
            let (begun, answer, committed) = join3(
                client.batch_execute(&begin),
                request(client),
                client.batch_execute("COMMIT"),
            )
            .await;
            begun.and(answer).and_then(|answer| committed.map(|()| answer))
        })
    }

    fn count_bytes(&mut self, bytes: usize) {
        self.traffic.bytes += bytes as u64;
        self.rate.pace(bytes);
    }

    fn count_request(&mut self, sql: &str) {
        self.count_bytes(sql.len());
        self.traffic.round_trips += 1;
    }

    pub fn batch(&mut self, sql: &str) -> Result<()> {
        self.count_request(sql);
        self.request(self.timeout(), async |client| client.batch_execute(sql).await)
    }

    /// Sends statements with the next request, which reports their failure. They must end with a semicolon.
    fn queue(&mut self, sql: &str) {
        assert!(self.open.is_some(), "only a transaction stops the request after a failure");
        self.count_bytes(sql.len());
        self.queued += sql;
    }

    /// Sends a statement now, and does not wait for the result.
    fn send_ahead(&mut self, sql: &str) {
        assert!(self.queued.is_empty(), "statements keep their order");
        self.traffic.bytes += sql.len() as u64;
        // The first poll hands the request to the driver, which discards a response that nobody waits for.
        let _ = self.inner.client.batch_execute(sql).now_or_never();
    }

    /// Like `batch`, for a statement that reads a whole table.
    pub fn long_batch(&mut self, sql: &str) -> Result<()> {
        self.count_request(sql);
        self.request(READ_TIMEOUT, async |client| client.batch_execute(sql).await)
    }

    /// Runs several statements, and returns the first column of the rows that they select.
    pub fn texts(&mut self, sql: &str) -> Result<Vec<Option<String>>> {
        self.count_request(sql);
        let messages =
            self.request(self.timeout(), async |client| client.simple_query(sql).await)?;
        let values = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row.get(0).map(str::to_owned)),
            _ => None,
        });
        Ok(values.collect())
    }

    pub fn rows(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.rows_over(sql, &[])
    }

    /// Runs a query that always returns one row.
    pub fn row(&mut self, sql: &str) -> Result<Row> {
        self.rows(sql)?.pop().ok_or_else(|| lost("it gave no answer"))
    }

    /// Runs one statement over columns of texts and gives how many rows it changed.
    pub fn execute(&mut self, sql: &str, columns: &[Vec<Option<String>>]) -> Result<u64> {
        let parameters = self.bind_columns(sql, columns);
        self.request(self.timeout(), async |client| client.execute_typed(sql, &parameters).await)
    }

    /// Like `execute`, but returns the rows. Their columns must have built-in types: the driver would look up any other
    /// with a prepared statement, and keep that.
    pub fn rows_over(&mut self, sql: &str, columns: &[Vec<Option<String>>]) -> Result<Vec<Row>> {
        let parameters = self.bind_columns(sql, columns);
        let rows = self
            .request(self.timeout(), async |client| client.query_typed(sql, &parameters).await)?;
        self.rate.pace(rows.iter().map(Row::raw_size_bytes).sum());
        Ok(rows)
    }

    /// Like `rows`, for a FETCH, which may have to sort a whole table first. Also returns the size of the rows.
    pub fn fetch(&mut self, sql: &str) -> Result<(Vec<Row>, usize)> {
        self.count_request(sql);
        let rows = self.request(READ_TIMEOUT, async |client| client.query_typed(sql, &[]).await)?;
        let bytes = rows.iter().map(|row| row.raw_size_bytes() + ROW_OVERHEAD).sum();
        self.count_bytes(bytes);
        Ok((rows, bytes))
    }

    fn bind_columns<'c>(
        &mut self,
        sql: &str,
        columns: &'c [Vec<Option<String>>],
    ) -> Vec<(&'c (dyn ToSql + Sync), Type)> {
        self.count_request(sql);
        let sent = columns.iter().flatten().flatten().map(String::len).sum::<usize>();
        self.count_bytes(sent);
        columns.iter().map(|column| (column as _, Type::TEXT_ARRAY)).collect()
    }

    /// Ends any open transaction, and queues another that begins with `then`. Its first request must not write, because
    /// that request would run by itself if BEGIN failed.
    fn begin(&mut self, kind: TransactionKind, isolation: &str, then: &str) -> Result<()> {
        self.rollback()?;
        self.open = Some(kind);
        self.queue(&(self.begin_sql(isolation) + then));
        Ok(())
    }

    /// Begins a transaction that only reads, and sees one state.
    pub fn begin_snapshot(&mut self) -> Result<()> {
        self.begin(TransactionKind::Read, "REPEATABLE READ READ ONLY", "")
    }

    /// Begins a write transaction, and runs these LOCK statements.
    pub fn begin_batch(&mut self, locks: &str) -> Result<()> {
        // Under a rate limit, the COPY of a large row can take any time. Our own timeouts still apply.
        let limit = if self.rate.get().is_some() { 0 } else { STATEMENT_TIMEOUT.as_millis() };
        let reset = if self.is_replica { "" } else { RESET_REPLICATION_ROLE };
        let then = format!(
            "SET LOCAL statement_timeout = {limit}; SET CONSTRAINTS ALL DEFERRED; {locks}; {reset};"
        );
        self.begin(TransactionKind::Batch, "REPEATABLE READ", &then)
    }

    /// Waits until the transaction has begun, so that its first request may write.
    pub fn await_begin(&mut self) -> Result<()> {
        let queued = std::mem::take(&mut self.queued);
        self.batch(&queued)
    }

    /// Runs `work` in the open transaction, or else in one of its own that only reads.
    fn in_transaction<T>(&mut self, work: impl FnOnce(&mut SyncSession) -> Result<T>) -> Result<T> {
        if self.open.is_some() {
            return work(self);
        }
        self.begin(TransactionKind::Read, READ_COMMITTED_READ_ONLY, "")?;
        let done = work(self);
        let ended = self.rollback();
        done.and_then(|done| ended.map(|()| done))
    }

    /// Commits, with these statements before.
    ///
    /// Deferred constraints are checked first, so that a violation is a statement's error. COMMIT has no timeout: that
    /// would end the wait for a synchronous standby and still report success.
    pub fn commit(&mut self, before: &str) -> Result<()> {
        self.batch(&format!(
            "{before}; SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL statement_timeout = 0; COMMIT"
        ))?;
        self.open = None;
        Ok(())
    }

    pub fn rollback(&mut self) -> Result<()> {
        self.queued.clear();
        let ended = match self.open {
            None => Ok(()),
            // No pooler minds the next request, and that request notices a lost connection.
            Some(_) if self.has_lasting_settings && !self.is_lost() => {
                self.send_ahead("ROLLBACK");
                Ok(())
            }
            Some(_) => self.batch("ROLLBACK"),
        };
        self.open = None;
        ended
    }

    /// Runs `work` with sequential scans disabled.
    ///
    /// The statistics of a table that is being filled are stale, so the planner would scan it for every batch.
    pub fn by_index<T>(&mut self, work: impl FnOnce(&mut SyncSession) -> Result<T>) -> Result<T> {
        self.in_transaction(|session| {
            session.queue("SET LOCAL enable_seqscan = off;");
            let done = work(session);
            session.queue("SET LOCAL enable_seqscan = on;");
            done
        })
    }

    /// Prepares COPY statements. The caller must drop them before the transaction ends, which closes them.
    ///
    /// The driver numbers its statements from `s0` in every process, so another client may have left one of the same name
    /// on a pooled connection. Each attempt takes new numbers.
    fn prepare(&mut self, copies: &[String]) -> Result<Vec<Statement>> {
        loop {
            self.queue("SAVEPOINT naming;");
            // Every answer is awaited, because the driver closes only the statements that it has returned.
            let prepared: Result<Vec<Statement>> = self.request(self.timeout(), async |client| {
                join_all(copies.iter().map(|copy| client.prepare(copy))).await.into_iter().collect()
            });
            match prepared {
                Ok(statements) => {
                    // A failure aborts the transaction, so the COPY fails too.
                    self.send_ahead("RELEASE naming");
                    return Ok(statements);
                }
                Err(error) if state(&error) == Some(&SqlState::DUPLICATE_PSTATEMENT) => {
                    self.batch("ROLLBACK TO naming; RELEASE naming")?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub fn copy_out(
        &mut self,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        self.read(select, |session| session.stream_out(select, each))
    }

    /// Like `copy_out`, for a few rows. They take one round trip, but cannot be cancelled.
    pub fn query_out(
        &mut self,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        if self.rate.get().is_some() {
            return self.copy_out(select, each);
        }
        self.read(select, |session| {
            let query =
                async |client: &Client| client.query_typed_raw(select, [(0, Type::INT4); 0]).await;
            let mut rows = pin!(session.request(READ_TIMEOUT, query)?);
            while let Some(row) = session.inner.next(READ_TIMEOUT, rows.as_mut())? {
                session.count_bytes(row.raw_size_bytes() + ROW_OVERHEAD);
                each(TupleFields(&cursor::in_copy_format(&row)))?;
            }
            Ok(())
        })
    }

    /// Runs `work` in a transaction. An open snapshot survives its failure.
    fn read(
        &mut self,
        select: &str,
        work: impl FnOnce(&mut SyncSession) -> Result<()>,
    ) -> Result<()> {
        self.count_request(select);
        match self.open {
            Some(TransactionKind::Read) => {
                self.queue("SAVEPOINT reading;");
                self.in_savepoint("RELEASE reading;", work)
            }
            _ => self.in_transaction(work),
        }
    }

    /// Runs many queries in one pipeline, and passes each row on with its query's index. A failed query aborts
    /// the open snapshot.
    pub fn copy_out_all(
        &mut self,
        selects: &[String],
        each: &mut dyn FnMut(usize, TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        if selects.is_empty() {
            return Ok(());
        }
        self.in_transaction(|session| session.stream_out_all(selects, each))
    }

    fn stream_out_all(
        &mut self,
        selects: &[String],
        each: &mut dyn FnMut(usize, TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        if self.rate.get().is_some() {
            for (at, select) in selects.iter().enumerate() {
                self.stream_out(select, &mut |fields| each(at, fields))?;
            }
            return Ok(());
        }
        let copies: Vec<String> = selects.iter().map(|select| copy_statement(select)).collect();
        self.count_request(&copies.concat());
        let client = self.inner.client.clone();
        let statements = self.prepare(&copies)?;
        // All requests are queued first. Responses must then be read in the same order, or the connection would stall.
        let mut requests = Vec::new();
        for statement in &statements {
            let mut request = Box::pin(maybe_done(client.copy_out(statement)));
            request.as_mut().now_or_never();
            requests.push(request);
        }
        for (at, mut request) in requests.into_iter().enumerate() {
            let started = async {
                request.as_mut().await;
                request.as_mut().take_output().expect("the request has completed")
            };
            let mut stream = pin!(self.inner.wait(READ_TIMEOUT, started)?);
            let mut tuples = Tuples::default();
            while let Some(message) = self.inner.next(READ_TIMEOUT, stream.as_mut())? {
                self.traffic.bytes += message.len() as u64 + 5;
                tuples.feed(&message, &mut |fields| each(at, fields))?;
            }
            tuples.finish()?;
        }
        Ok(())
    }

    /// Like `copy_out`, for a SELECT with an untrusted filter. EXPLAIN of `probe` validates the filter without running
    /// it.
    ///
    /// The filter may call functions. They run in a read-only transaction, whose mode cannot change after its first
    /// read. Settings that they change are rolled back, because those affect parsing (`standard_conforming_strings`).
    pub fn copy_out_guarded(
        &mut self,
        probe: &str,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        self.count_request(select);
        self.in_transaction(|session| {
            // The read is read-only even inside a batch.
            session.batch("SAVEPOINT reading; SET LOCAL transaction_read_only = on")?;
            session.in_savepoint(UNDO, |session| {
                session.rows(&format!("EXPLAIN {probe}"))?;
                session.stream_out(select, each)
            })
        })
    }

    /// Runs `work` and then `end`; rolls back to the savepoint on failure.
    fn in_savepoint(
        &mut self,
        end: &str,
        work: impl FnOnce(&mut SyncSession) -> Result<()>,
    ) -> Result<()> {
        let read = work(self);
        match &read {
            _ if self.is_lost() => {}
            Ok(()) => self.queue(end),
            Err(_) => self.batch(UNDO)?,
        }
        read
    }

    fn stream_out(
        &mut self,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        if let Some(rate) = self.rate.get() {
            return cursor::read(self, select, rate, each);
        }
        let copy = self.prepare(&[copy_statement(select)])?.remove(0);
        let mut stream = pin!(self.inner.wait(READ_TIMEOUT, self.inner.client.copy_out(&copy))?);
        let mut tuples = Tuples::default();
        while let Some(message) = self.inner.next(READ_TIMEOUT, stream.as_mut())? {
            self.count_bytes(message.len() + 5);
            if let Err(error) = tuples.feed(&message, each) {
                self.stop(&mut stream);
                return Err(error);
            }
        }
        tuples.finish()
    }

    /// Ends the running COPY. A short result is only drained, because cancelling needs another connection.
    fn stop(&mut self, stream: &mut Pin<&mut CopyOutStream>) {
        if self.drain(stream, DRAIN_BYTES).is_some() {
            return;
        }
        if !cancel_statement(&self.place, &self.inner) {
            self.inner.abandon();
            return;
        }
        match self.drain(stream, MAX_BYTES_AFTER_CANCEL) {
            None => self.inner.abandon(),
            // The result was complete. A pooler may confirm the request before forwarding it, so a sleep absorbs it.
            Some(true) => drop(self.batch("SELECT pg_sleep(1)")),
            Some(false) => {}
        }
    }

    /// Discards up to `bytes`. If the stream ends, returns whether it ended without an error.
    fn drain(&mut self, stream: &mut Pin<&mut CopyOutStream>, bytes: usize) -> Option<bool> {
        let mut taken = 0;
        while taken < bytes {
            match self.inner.next(READ_TIMEOUT, stream.as_mut()) {
                Ok(Some(message)) => taken += message.len(),
                Ok(None) => return Some(true),
                Err(_) => return Some(false),
            }
        }
        None
    }

    /// Streams rows in COPY's text format, and returns how many the server stored.
    pub fn copy_in<R>(
        &mut self,
        copy: &str,
        rows: impl IntoIterator<Item = R>,
        text: impl Fn(&mut Vec<u8>, R) -> Result<()>,
    ) -> Result<u64> {
        self.count_request(copy);
        let copy = self.prepare(&[copy.to_owned()])?.remove(0);
        // If the sink is dropped unfinished, the server discards all of its rows.
        let mut sink =
            pin!(self.inner.wait(self.timeout(), self.inner.client.copy_in::<_, Bytes>(&copy))?);
        let mut feed = |chunk: Vec<u8>| -> Result<()> {
            let mut chunk = Bytes::from(chunk);
            while !chunk.is_empty() {
                let slice = chunk.split_to(self.rate.slice(chunk.len()));
                self.count_bytes(slice.len());
                self.inner.wait(STATEMENT_TIMEOUT, sink.feed(slice))?;
            }
            Ok(())
        };
        let mut chunk = Vec::with_capacity(CHUNK);
        for row in rows {
            text(&mut chunk, row)?;
            if chunk.len() >= CHUNK {
                feed(std::mem::take(&mut chunk))?;
            }
        }
        feed(chunk)?;
        self.inner.wait(self.timeout(), sink.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_gets_out_of_its_quotes() {
        assert_eq!(quote(r"a'b\"), r"'a''b\'");
        assert_eq!(quote_array(["a'", "b\"\\,{}", ""]), "'{\"a''\",\"b\\\"\\\\,{}\",\"\"}'");
        assert_eq!(quote_array([]), "'{}'");
    }
}
