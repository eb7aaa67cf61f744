//! A session: what is set on it, and how questions are asked.
//!
//! Rows are read by `COPY (SELECT …) TO STDOUT` in the binary format, whatever is read: one row after another,
//! and the server is not asked for more than is being looked at. COPY takes no parameters, so values stand in
//! the statement as literals ([`quote`]).
//!
//! A session that broke off is of no more use. One that was asked for rows which nobody wants any more is told
//! to stop, and goes on from a savepoint: the snapshot stays.
//!
//! Left out: prepared statements. Every plan is made for the values that it is for, and a pooler may stand
//! between.

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::SinkExt;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{CopyOutStream, Row};

use super::failure::ERRORS;
use super::tuples::{TupleFields, Tuples};
use crate::dial;
use crate::dial::postgres::{DriverResult, PostgresPlace, PostgresSession};
use crate::endpoint::Traffic;
use crate::endpoint::sqlite::Access;
use crate::error::Result;

/// As long as the server may think about rows before it sends the next one. One that is gone is noticed by
/// its silence on the wire long before.
const READ_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// How long a batch's statement may take on the server; ours waits a little longer.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long locks of others are waited for.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of an answer that nobody wants any more, which are taken all the same.
const DRAIN_BYTES: usize = 1 << 20;
/// As if nothing had been done since the savepoint.
const UNDO: &str = "ROLLBACK TO reading; RELEASE reading";
/// Bytes that are sent at once.
const CHUNK: usize = 1 << 16;

/// A connection to the server.
pub(super) struct EndpointSession {
    inner: PostgresSession,
    place: PostgresPlace,
    open: Option<TransactionKind>,
    traffic: Traffic,
}

/// What an open transaction is for.
#[derive(Clone, Copy, PartialEq)]
enum TransactionKind {
    /// A snapshot: it stays, whatever a read comes to.
    Snapshot,
    /// A batch: any error ends it.
    Batch,
}

/// Text as SQL writes it.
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

impl EndpointSession {
    /// Connects. A session that is only to read can do nothing else.
    pub fn open(place: &PostgresPlace, access: Access) -> Result<EndpointSession> {
        let inner = PostgresSession::open(place, &ERRORS, None)?;
        let (place, traffic) = (place.clone(), Traffic::default());
        let mut session = EndpointSession { inner, place, open: None, traffic };
        session.set_up(access)?;
        Ok(session)
    }

    fn set_up(&mut self, access: Access) -> Result<()> {
        // Whoever made a database read only has a reason: that is not for us to undo.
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
             SET client_min_messages = warning; SET default_transaction_deferrable = off",
            LOCK_TIMEOUT.as_millis()
        ))
    }

    /// Whether it is of no more use.
    pub fn is_lost(&self) -> bool {
        self.inner.is_lost()
    }

    /// Whether a transaction is open.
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

    fn count_request(&mut self, sql: &str) {
        self.traffic.bytes += sql.len() as u64;
        self.traffic.round_trips += 1;
    }

    /// Runs statements that give no rows.
    pub fn batch(&mut self, sql: &str) -> Result<()> {
        self.count_request(sql);
        self.wait(self.inner.client.batch_execute(sql))
    }

    /// Runs one statement and gives its few rows.
    pub fn rows(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.rows_over(sql, &[])
    }

    /// Runs one statement over columns of texts and gives how many rows it changed.
    pub fn execute(&mut self, sql: &str, columns: &[Vec<Option<String>>]) -> Result<u64> {
        let parameters = self.bind_columns(sql, columns);
        self.wait(self.inner.client.execute_typed(sql, &parameters))
    }

    /// … and gives its few rows.
    pub fn rows_over(&mut self, sql: &str, columns: &[Vec<Option<String>>]) -> Result<Vec<Row>> {
        let parameters = self.bind_columns(sql, columns);
        self.wait(self.inner.client.query_typed(sql, &parameters))
    }

    fn bind_columns<'c>(
        &mut self,
        sql: &str,
        columns: &'c [Vec<Option<String>>],
    ) -> Vec<(&'c (dyn ToSql + Sync), Type)> {
        self.count_request(sql);
        let sent = columns.iter().flatten().flatten().map(String::len).sum::<usize>();
        self.traffic.bytes += sent as u64;
        columns.iter().map(|column| (column as _, Type::TEXT_ARRAY)).collect()
    }

    /// Begins a transaction that only reads, and sees one state; one that was open is ended.
    pub fn begin_snapshot(&mut self) -> Result<()> {
        self.rollback()?;
        self.batch("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
        self.open = Some(TransactionKind::Snapshot);
        Ok(())
    }

    /// Begins one that writes. Nobody's lock, and no statement of ours, keeps it for long.
    pub fn begin_batch(&mut self) -> Result<()> {
        self.rollback()?;
        let limit = STATEMENT_TIMEOUT.as_millis();
        self.batch(&format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL statement_timeout = {limit}; \
             SET CONSTRAINTS ALL DEFERRED"
        ))?;
        self.open = Some(TransactionKind::Batch);
        Ok(())
    }

    /// Commits, with these statements before.
    ///
    /// What was deferred is checked first, so that the error is one of a statement. A time limit would end the
    /// wait for a synchronous standby, and the server would say that all is well.
    pub fn commit(&mut self, before: &str) -> Result<()> {
        self.batch(&format!(
            "{before}; SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL statement_timeout = 0; COMMIT"
        ))?;
        self.open = None;
        Ok(())
    }

    /// Ends the transaction, if one is open, and whatever is left of it.
    pub fn rollback(&mut self) -> Result<()> {
        match self.open.take() {
            Some(_) => self.batch("ROLLBACK"),
            None => Ok(()),
        }
    }

    /// Does something that is to go by indexes, however large a part of the table it asks for.
    ///
    /// Of a table that grows while it is filled the server knows so little that it would scan all of it for
    /// every batch.
    pub fn by_index<T>(
        &mut self,
        work: impl FnOnce(&mut EndpointSession) -> Result<T>,
    ) -> Result<T> {
        self.batch("SET enable_seqscan = off")?;
        let done = work(self);
        // What has failed in a batch is rolled back with it.
        match &done {
            Err(_) if self.is_lost() || self.open == Some(TransactionKind::Batch) => {}
            _ => self.batch("SET enable_seqscan = on")?,
        }
        done
    }

    /// Reads rows, one at a time.
    pub fn copy_out(
        &mut self,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        self.count_request(select);
        match self.open {
            Some(TransactionKind::Snapshot) => {
                self.batch("SAVEPOINT reading")?;
                self.in_savepoint("RELEASE reading", |session| session.stream_out(select, each))
            }
            _ => self.stream_out(select, each),
        }
    }

    /// … with somebody else's condition in the SELECT, for which `probe` is a statement only if it is nothing but an
    /// expression: EXPLAIN looks at that, and runs nothing.
    ///
    /// The condition may call functions. They run in a transaction that only reads, which the server lets nobody
    /// change once it has begun to read; and what they set is undone, for the next statement is read by those
    /// settings (`standard_conforming_strings` says where a literal ends).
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
        // A batch does not only read, but this does.
        self.batch("SAVEPOINT reading; SET LOCAL transaction_read_only = on")?;
        let read = self.in_savepoint(UNDO, |session| {
            session.rows(&format!("EXPLAIN {probe}"))?;
            session.stream_out(select, each)
        });
        let ended = if alone && !self.is_lost() { self.rollback() } else { Ok(()) };
        read.and(ended)
    }

    /// Does something behind a savepoint: what was before stays, whatever it comes to.
    fn in_savepoint(
        &mut self,
        end: &str,
        work: impl FnOnce(&mut EndpointSession) -> Result<()>,
    ) -> Result<()> {
        let read = work(self);
        match &read {
            _ if self.is_lost() => {}
            Ok(()) => self.batch(end)?,
            Err(_) => self.batch(UNDO)?,
        }
        read
    }

    fn stream_out(
        &mut self,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        let copy = format!("COPY ({select}) TO STDOUT (FORMAT binary)");
        let mut stream = pin!(self.inner.wait(READ_TIMEOUT, self.inner.client.copy_out(&copy))?);
        let mut tuples = Tuples::default();
        while let Some(message) = self.inner.next(READ_TIMEOUT, stream.as_mut())? {
            self.traffic.bytes += message.len() as u64 + 5;
            if let Err(error) = tuples.feed(&message, each) {
                self.stop(&mut stream);
                return Err(error);
            }
        }
        tuples.finish()
    }

    /// Has the server stop, and takes what it had sent.
    ///
    /// What asks it to stop goes another way, and may come late, when the answer has ended by itself: then the
    /// next question would be stopped. So a short answer is taken to its end, and behind a long one that ended
    /// all the same a question waits that may well be stopped.
    fn stop(&mut self, stream: &mut Pin<&mut CopyOutStream>) {
        if self.drain(stream, DRAIN_BYTES).is_some() {
            return;
        }
        let asked = self.place.cancel(&self.inner.client);
        let asked = asked.ok().and_then(|asked| dial::wait(self.place.limit(), asked));
        if !matches!(asked, Some(Ok(()))) {
            self.inner.abandon();
        } else if self.drain(stream, usize::MAX) == Some(true) {
            let _ = self.batch("SELECT pg_sleep(1)");
        }
    }

    /// Takes so many bytes; if the answer ended with them, whether it came to its end and was not broken off.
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

    /// Brings rows, each as `text` writes it in COPY's text format; gives how many the server took. The server is at
    /// work on some while the next ones are written.
    pub fn copy_in<R>(
        &mut self,
        copy: &str,
        rows: impl IntoIterator<Item = R>,
        text: impl Fn(&mut Vec<u8>, R) -> Result<()>,
    ) -> Result<u64> {
        self.count_request(copy);
        // If the sink is dropped unfinished, the server discards all of its rows.
        let mut sink = pin!(self.wait(self.inner.client.copy_in::<_, Bytes>(copy))?);
        let mut feed = |chunk: Vec<u8>| {
            self.traffic.bytes += chunk.len() as u64;
            self.inner.wait(STATEMENT_TIMEOUT, sink.feed(Bytes::from(chunk)))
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
