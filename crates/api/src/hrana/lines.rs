//! The lines of a cursor's response, and the sink that sends them while their statement runs.
//!
//! Rows are encoded on the statement's thread, and sent when a chunk is full or some time has passed. A result of any
//! length takes the memory of [`QUEUED_CHUNKS`] chunks plus the one being filled.
//!
//! # What is left out
//!
//! There is no timer between rows: buffered output waits for the next row or the end.

use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::header::{HeaderMap, USER_AGENT};
use syncline_base::buffers::Buffers;
use syncline_base::error::{Error, Result};
use syncline_engine::{Outcome, ResultColumn, Row, Sink, StatementResult, StepOutcome};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::json::{Json, too_large};
use crate::http::handler::client_gone;

const QUEUED_CHUNKS: usize = 2;
const CHUNK_BYTES: usize = 32 << 10;
/// A partial chunk is sent after this long.
const FLUSH_AFTER: Duration = Duration::from_millis(20);

/// The line that ends a response. The stock JavaScript client rejects it, and is known by the `User-Agent` of Node.js.
pub(super) fn last_line(request: &HeaderMap) -> &'static str {
    let agent = request.get(USER_AGENT).map_or(&[][..], |agent| agent.as_bytes());
    if agent.starts_with(b"node") || agent.starts_with(b"undici") {
        return "";
    }
    "{\"type\":\"replication_index\",\"replication_index\":null}\n"
}

#[derive(Default)]
pub(super) struct CursorLines {
    pub json: Json,
    /// The step whose rows come now.
    begun: Option<usize>,
}

impl CursorLines {
    /// Lines that count against the node's `buffers`.
    pub fn counted(buffers: &Buffers) -> CursorLines {
        CursorLines { json: Json::counted(buffers), begun: None }
    }

    /// The first line.
    pub fn head(&mut self, baton: Option<&str>, base_url: Option<&str>) {
        self.json.raw(r#"{"baton":"#).optional(baton);
        self.json.raw(r#","base_url":"#).optional(base_url).raw("}\n");
    }

    /// Writes the results of a finished batch, in at most `limit` bytes.
    pub fn outcome(&mut self, ran: Result<Outcome>, limit: usize) -> Result<()> {
        let mark = self.json.bytes.len();
        self.json.limit = limit.saturating_add(mark);
        ran?.steps.iter().enumerate().for_each(|(i, step)| self.end(i, step));
        if self.json.is_full() {
            self.json.bytes.truncate(mark);
            return Err(too_large(limit));
        }
        Ok(())
    }

    /// Writes an error of the whole batch.
    pub fn error(&mut self, error: &Error) {
        self.json.raw(r#"{"type":"error","error":"#).error(error).raw("}\n");
    }

    /// Writes the batch's error, if any, and the [`last_line`].
    pub fn tail(&mut self, error: Option<&Error>, last_line: &str) {
        if let Some(error) = error {
            self.error(error);
        }
        self.json.raw(last_line);
    }

    fn begin(&mut self, step: usize, columns: &[ResultColumn]) {
        self.begun = Some(step);
        self.json.raw(r#"{"type":"step_begin","step":"#).put(&step);
        self.json.raw(r#","cols":"#).columns(columns).raw("}\n");
    }

    /// Refuses a row of more than `limit` bytes.
    fn row(&mut self, step: usize, row: &Row<'_>, limit: usize) -> Result<()> {
        if self.begun != Some(step) {
            self.begin(step, &row.headings());
        }
        let mark = self.json.bytes.len();
        let written = self.cells(row, limit);
        if written.is_err() {
            // Half a row would make the error that follows unreadable.
            self.json.bytes.truncate(mark);
        }
        written
    }

    fn cells(&mut self, row: &Row<'_>, limit: usize) -> Result<()> {
        let end = self.json.bytes.len().saturating_add(limit);
        self.json.raw(r#"{"type":"row","row":["#);
        for column in 0..row.columns() {
            let value = if self.json.is_plain { row.get(column) } else { row.for_client(column) }?;
            if self.json.bytes.len() + value.payload_bytes() > end {
                return Err(too_large(limit));
            }
            self.json.comma().value(value);
        }
        self.json.raw("]}\n");
        if self.json.bytes.len() > end { Err(too_large(limit)) } else { Ok(()) }
    }

    /// Writes the rest of a step, and its outcome. A skipped step has no line.
    pub fn end(&mut self, step: usize, outcome: &StepOutcome) {
        match outcome {
            StepOutcome::Done(result) => self.done(step, result),
            StepOutcome::Failed(error) => {
                self.json.raw(r#"{"type":"step_error","step":"#).put(&step);
                self.json.raw(r#","error":"#).error(error).raw("}\n");
            }
            StepOutcome::Skipped => {}
        }
    }

    fn done(&mut self, step: usize, result: &StatementResult) {
        if self.begun != Some(step) {
            self.begin(step, &result.columns);
        }
        for row in &result.rows {
            if self.json.is_full() {
                break;
            }
            self.json.raw(r#"{"type":"row","row":"#).row(row).raw("}\n");
        }
        self.json.raw(r#"{"type":"step_end""#).written(result).raw("}\n");
    }
}

/// Sends lines to a response's body.
pub(super) struct CursorSink {
    lines: CursorLines,
    chunks: mpsc::Sender<Bytes>,
    runtime: Handle,
    /// When the last chunk was sent.
    left: Instant,
    /// Bytes sent.
    taken: u64,
    steps: usize,
    /// Bytes that one row may take.
    limit: usize,
}

impl CursorSink {
    /// Returns the sink and the receiver of its chunks. Large chunks count against `buffers`.
    pub fn new(
        steps: usize,
        limit: usize,
        buffers: &Buffers,
    ) -> (CursorSink, mpsc::Receiver<Bytes>) {
        let (chunks, taken) = mpsc::channel(QUEUED_CHUNKS);
        let (runtime, left) = (Handle::current(), Instant::now());
        let lines = CursorLines::counted(buffers);
        (CursorSink { lines, chunks, runtime, left, taken: 0, steps, limit }, taken)
    }

    pub fn set_plain_values(&mut self, is_plain: bool) {
        self.lines.json.is_plain = is_plain;
    }

    /// Sends what is written; false if there is no room.
    fn send(&mut self) -> Result<bool> {
        match self.chunks.clone().try_reserve_owned() {
            Ok(permit) => self.chunk().map(|chunk| permit.send(chunk)).map(|_| true),
            Err(mpsc::error::TrySendError::Full(_)) => Ok(false),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(client_gone()),
        }
    }

    fn chunk(&mut self) -> Result<Bytes> {
        self.left = Instant::now();
        self.taken += self.lines.json.bytes.len() as u64;
        self.lines.json.chunk(CHUNK_BYTES)
    }
}

impl Sink for CursorSink {
    fn row(&mut self, step: usize, row: &Row<'_>) -> Result<bool> {
        self.lines.row(step, row, self.limit)?;
        let written = self.lines.json.bytes.len();
        self.lines.json.cover()?;
        let due = written >= CHUNK_BYTES || self.left.elapsed() >= FLUSH_AFTER;
        Ok(due && !self.send()?)
    }

    fn end(&mut self, step: usize, outcome: &StepOutcome) -> Result<bool> {
        if self.chunks.is_closed() {
            return Err(client_gone());
        }
        self.lines.end(step, outcome);
        let due = self.lines.json.bytes.len() >= CHUNK_BYTES || step + 1 == self.steps;
        Ok(due && !self.send()?)
    }

    fn wait(&mut self, at_most: Duration) -> Result<bool> {
        let room = self.chunks.clone().reserve_owned();
        match self.runtime.block_on(async { tokio::time::timeout(at_most, room).await }) {
            Ok(Ok(permit)) => self.chunk().map(|chunk| permit.send(chunk)).map(|_| true),
            Ok(Err(_)) => Err(client_gone()),
            Err(_) => Ok(false),
        }
    }

    fn taken(&self) -> u64 {
        self.taken
    }

    fn watch_client(&self) -> Option<Box<dyn Fn() -> bool + Send>> {
        let chunks = self.chunks.clone();
        Some(Box::new(move || chunks.is_closed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use syncline_engine::{Database, DatabaseOptions, Program, RequestOptions, Statement};

    /// A pipe that tells how much went into it.
    struct Counting(CursorSink, Arc<AtomicUsize>);

    impl Sink for Counting {
        fn row(&mut self, step: usize, row: &Row<'_>) -> Result<bool> {
            self.1.fetch_add(1, Ordering::Relaxed);
            self.0.row(step, row)
        }
        fn end(&mut self, step: usize, outcome: &StepOutcome) -> Result<bool> {
            self.0.end(step, outcome)
        }
        fn wait(&mut self, at_most: Duration) -> Result<bool> {
            self.0.wait(at_most)
        }
        fn taken(&self) -> u64 {
            self.0.taken()
        }
    }

    async fn run(database: Database, sql: String, sink: Counting) -> Result<Outcome> {
        let program = Program::single(Statement::new(&*sql, []));
        let options = RequestOptions::default();
        database.session().run_into(program, &options, Some(Box::new(sink))).await
    }

    /// Waits until no more rows are made; how many there are.
    async fn stands_still(rows: &AtomicUsize) -> usize {
        let mut before = 0;
        loop {
            tokio::time::sleep(Duration::from_millis(150)).await;
            match rows.load(Ordering::Relaxed) {
                now if now == before && now > 0 => return now,
                now => before = now,
            }
        }
    }

    const ENDLESS: &str = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n)
        SELECT hex(zeroblob(500)) FROM n";
    /// Bytes of one of its rows, about.
    const ROW: usize = 1040;

    #[tokio::test]
    async fn a_statement_runs_no_further_than_its_client_reads() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(DatabaseOptions::writer(dir.path().join("a.db"))).unwrap();
        let (pipe, mut chunks) = CursorSink::new(1, 1 << 20, &Buffers::new(0));
        let rows = Arc::new(AtomicUsize::new(0));
        let sink = Counting(pipe, rows.clone());
        let running = tokio::spawn(run(database.clone(), ENDLESS.to_owned(), sink));

        let ahead = QUEUED_CHUNKS + 1;
        let most = |chunks: usize| chunks * (CHUNK_BYTES / ROW + 1);
        let begun = stands_still(&rows).await;
        assert!(begun <= most(ahead), "{begun} rows were made before any was taken");
        for taken in 1..=5 {
            let chunk = chunks.recv().await.unwrap();
            assert!(chunk.len() <= CHUNK_BYTES + ROW, "{}", chunk.len());
            let made = stands_still(&rows).await;
            assert!(made <= most(ahead + taken), "{made} rows were made after {taken} pieces");
        }
        drop(chunks);
        let ended = running.await.unwrap().unwrap_err();
        assert_eq!(ended.code(), "CLIENT_GONE");
        let made = rows.load(Ordering::Relaxed);
        assert!(made <= most(ahead + 5) + 1, "{made} rows: it went on without a client");
        tokio::task::spawn_blocking(move || database.close()).await.unwrap();
    }

    /// A database whose transactions last a second, with an endless statement on its way to a client that takes
    /// `chunks` at a time, `after` so long, as often as it is said. How the statement ended, once it goes away.
    async fn taken_in_bursts(chunks: usize, after: Duration, times: usize) -> &'static str {
        let dir = tempfile::tempdir().unwrap();
        let mut options = DatabaseOptions::writer(dir.path().join("a.db"));
        options.limits.total_transaction = Duration::from_secs(1);
        let database = Database::open(options).unwrap();
        let (pipe, mut taken) = CursorSink::new(1, 1 << 20, &Buffers::default());
        let sink = Counting(pipe, Arc::default());
        let running = tokio::spawn(run(database.clone(), ENDLESS.to_owned(), sink));
        for _ in 0..times {
            tokio::time::sleep(after).await;
            for _ in 0..chunks {
                let _ = taken.recv().await;
            }
        }
        drop(taken);
        let ended = running.await.unwrap();
        let code = match ended.map(|outcome| outcome.steps) {
            Err(error) => error.code(),
            Ok(_) => "",
        };
        tokio::task::spawn_blocking(move || database.close()).await.unwrap();
        code
    }

    /// What is sent gathers on its way: a client that is fast enough takes megabytes after a while of nothing.
    #[tokio::test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    async fn a_client_that_takes_much_at_a_time_is_waited_for() {
        assert_eq!(taken_in_bursts(32, Duration::from_millis(400), 8).await, "CLIENT_GONE");
    }

    /// It takes a little again and again, never so late that one wait is too long: all waits together are. Its
    /// snapshot would keep the log from being cut for as long as it liked.
    #[tokio::test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    async fn a_client_that_trickles_does_not_keep_its_snapshot() {
        assert_eq!(taken_in_bursts(1, Duration::from_millis(600), 8).await, "CLIENT_SLOW");
    }
}
