//! The endpoint's session: settings, transactions and COPY.
//!
//! Rows are read by `COPY (SELECT …) TO STDOUT` in the binary format, whatever is read: one row after another,
//! and the server is not asked for more than is being looked at. COPY takes no parameters, so values stand in
//! the statement as literals ([`quote`]).
//!
//! A read that the caller abandons is cancelled and rolled back to a savepoint, which keeps the snapshot.
//!
//! Left out: prepared statements. Every plan is made for the values that it is for, and a pooler may stand
//! between.

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{maybe_done, try_join_all};
use futures_util::{FutureExt, SinkExt};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{CopyOutStream, Row, SimpleQueryMessage};

use super::cursor;
use super::failure::{ERRORS, lost};
use super::locks::LOCK_TIMEOUT;
use super::tuples::{TupleFields, Tuples};
use crate::endpoint::Traffic;
use crate::endpoint::sqlite::Access;
use crate::error::Result;
use crate::net::postgres::{DriverResult, PostgresPlace, PostgresSession, cancel_statement};
use crate::net::rate::RateLimit;

/// The longest wait for the next row. TCP keepalive detects a dead server much earlier.
const READ_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// How long a batch's statement may take on the server; ours waits a little longer.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes of an abandoned result to drain before cancelling it.
const DRAIN_BYTES: usize = 1 << 20;
/// More than the socket buffers hold. If this much follows a cancel request, the request has missed the session.
const MAX_BYTES_AFTER_CANCEL: usize = 128 << 20;
const UNDO: &str = "ROLLBACK TO reading; RELEASE reading";
/// Bytes that are sent at once.
const CHUNK: usize = 1 << 16;

pub(super) struct SyncSession {
    inner: PostgresSession,
    place: PostgresPlace,
    open: Option<TransactionKind>,
    traffic: Traffic,
    /// Whether the state table existed when it was last looked for.
    pub has_seen_state: bool,
    /// The driver owns the socket, so the limit applies to the statements and rows that pass through here.
    pub rate: RateLimit,
}

#[derive(Clone, Copy, PartialEq)]
enum TransactionKind {
    /// Survives a failed read.
    Snapshot,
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

fn copy_statement(select: &str) -> String {
    format!("COPY ({select}) TO STDOUT (FORMAT binary)")
}

impl SyncSession {
    /// Connects. A session that is only to read can do nothing else.
    pub fn open(place: &PostgresPlace, access: Access) -> Result<SyncSession> {
        let inner = PostgresSession::open(place, &ERRORS, None)?;
        let (place, traffic) = (place.clone(), Traffic::default());
        let mut session = SyncSession {
            inner,
            place,
            open: None,
            rate: RateLimit::default(),
            traffic,
            has_seen_state: false,
        };
        session.set_up(access)?;
        Ok(session)
    }

    fn set_up(&mut self, access: Access) -> Result<()> {
        // Never override a database's own read-only setting. JIT would take longer than the catalogue queries do.
        let read_only = match access {
            Access::Read => "SET default_transaction_read_only = on; ",
            Access::Write => "",
        };
        self.batch(&format!(
            "{read_only}SET statement_timeout = 0; \
             SET idle_in_transaction_session_timeout = 0; SET lock_timeout = {}; \
             SET client_encoding = 'UTF8'; SET standard_conforming_strings = on; \
             SET datestyle = 'ISO, YMD'; SET timezone = 'UTC'; SET intervalstyle = 'postgres'; \
             SET extra_float_digits = 3; SET bytea_output = 'hex'; SET row_security = off; \
             SET jit = off; SET client_min_messages = warning; SET default_transaction_deferrable = off",
            LOCK_TIMEOUT.as_millis()
        ))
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

    fn wait<T>(&self, call: impl Future<Output = DriverResult<T>>) -> Result<T> {
        self.inner.wait(STATEMENT_TIMEOUT + self.place.limit(), call)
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
        self.wait(self.inner.client.batch_execute(sql))
    }

    /// Like `batch`, but inside a transaction it does not wait for the result. A failure aborts the transaction, so the
    /// next statement fails too.
    fn send_ahead(&mut self, sql: &str) -> Result<()> {
        if self.open.is_none() || self.is_lost() {
            return self.batch(sql);
        }
        self.traffic.bytes += sql.len() as u64;
        // The first poll queues the request. The driver discards a response that nobody waits for.
        let _ = self.inner.client.batch_execute(sql).now_or_never();
        Ok(())
    }

    /// Like `batch`, for a statement that reads a whole table.
    pub fn long_batch(&mut self, sql: &str) -> Result<()> {
        self.count_request(sql);
        self.inner.wait(READ_TIMEOUT, self.inner.client.batch_execute(sql))
    }

    /// Runs several statements, and returns the first column of the rows that they select.
    pub fn texts(&mut self, sql: &str) -> Result<Vec<Option<String>>> {
        self.count_request(sql);
        let messages = self.wait(self.inner.client.simple_query(sql))?;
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
        self.wait(self.inner.client.execute_typed(sql, &parameters))
    }

    /// Like `execute`, but returns the rows.
    pub fn rows_over(&mut self, sql: &str, columns: &[Vec<Option<String>>]) -> Result<Vec<Row>> {
        let parameters = self.bind_columns(sql, columns);
        let rows = self.wait(self.inner.client.query_typed(sql, &parameters))?;
        self.rate.pace(rows.iter().map(Row::raw_size_bytes).sum());
        Ok(rows)
    }

    /// Like `rows`, for a FETCH, which may have to sort a whole table first. Also returns the size of the rows.
    pub fn fetch(&mut self, sql: &str) -> Result<(Vec<Row>, usize)> {
        const ROW_OVERHEAD: usize = 7;
        self.count_request(sql);
        let rows = self.inner.wait(READ_TIMEOUT, self.inner.client.query_typed(sql, &[]))?;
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

    /// Begins a transaction that only reads, and sees one state; one that was open is ended.
    pub fn begin_snapshot(&mut self) -> Result<()> {
        self.rollback()?;
        self.batch("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
        self.open = Some(TransactionKind::Snapshot);
        Ok(())
    }

    /// Begins a write transaction, and runs these LOCK statements.
    pub fn begin_batch(&mut self, locks: &str) -> Result<()> {
        self.rollback()?;
        // Under a rate limit, the COPY of a large row can take any time. Our own timeouts still apply.
        let limit = if self.rate.get().is_some() { 0 } else { STATEMENT_TIMEOUT.as_millis() };
        self.open = Some(TransactionKind::Batch);
        let begun = self.batch(&format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL statement_timeout = {limit}; \
             SET CONSTRAINTS ALL DEFERRED; {locks}"
        ));
        begun.inspect_err(|_| drop(self.rollback()))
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
        match self.open.take() {
            Some(_) => self.batch("ROLLBACK"),
            None => Ok(()),
        }
    }

    /// Runs `work` with sequential scans disabled.
    ///
    /// The statistics of a table that is being filled are stale, so the planner would scan it for every batch.
    pub fn by_index<T>(&mut self, work: impl FnOnce(&mut SyncSession) -> Result<T>) -> Result<T> {
        self.send_ahead("SET enable_seqscan = off")?;
        let done = work(self);
        // What has failed in a batch is rolled back with it.
        match &done {
            Err(_) if self.is_lost() || self.open == Some(TransactionKind::Batch) => {}
            _ => self.send_ahead("SET enable_seqscan = on")?,
        }
        done
    }

    pub fn copy_out(
        &mut self,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        self.count_request(select);
        match self.open {
            Some(TransactionKind::Snapshot) => {
                self.send_ahead("SAVEPOINT reading")?;
                self.in_savepoint("RELEASE reading", |session| session.stream_out(select, each))
            }
            _ => self.stream_out(select, each),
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
        if self.rate.get().is_some() {
            for (at, select) in selects.iter().enumerate() {
                self.stream_out(select, &mut |fields| each(at, fields))?;
            }
            return Ok(());
        }
        let copies: Vec<String> = selects.iter().map(|select| copy_statement(select)).collect();
        self.count_request(&copies.concat());
        let client = self.inner.client.clone();
        let statements = self.wait(try_join_all(copies.iter().map(|copy| client.prepare(copy))))?;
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
        let alone = self.open.is_none();
        if alone {
            self.begin_snapshot()?;
        }
        self.count_request(select);
        // The read is read-only even inside a batch.
        self.batch("SAVEPOINT reading; SET LOCAL transaction_read_only = on")?;
        let read = self.in_savepoint(UNDO, |session| {
            session.rows(&format!("EXPLAIN {probe}"))?;
            session.stream_out(select, each)
        });
        let ended = if alone && !self.is_lost() { self.rollback() } else { Ok(()) };
        read.and(ended)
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
            Ok(()) => self.send_ahead(end)?,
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
        let copy = copy_statement(select);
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
        // If the sink is dropped unfinished, the server discards all of its rows.
        let mut sink = pin!(self.wait(self.inner.client.copy_in::<_, Bytes>(copy))?);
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
        self.wait(sink.finish())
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
