//! A cursor: a batch's results, fetched in portions.
//!
//! The batch runs like that of `POST /v3/cursor`, only as fast as the client fetches, and holds the stream's session
//! meanwhile. Results of forwarded or writing batches are buffered whole.

use bytes::Bytes;
use syncline_base::error::Result;
use syncline_engine::{Outcome, Program};
use tokio::sync::mpsc;

use super::execute::SocketCaller;
use crate::hrana::json::Json;
use crate::hrana::lines::CursorLines;
use crate::hrana::stream::{StreamGuard, StreamLocation};
use crate::hrana::streamed_batch::{self, BatchStart, Running};

/// A portion has no more bytes than this, whatever was asked for (but at least a row).
const PORTION: usize = 1 << 20;

pub(super) struct SocketCursor {
    /// The batch, until all of it is read.
    running: Option<(Running<StreamGuard>, mpsc::Receiver<Bytes>)>,
    /// Lines that were not taken yet.
    lines: Bytes,
    /// Nothing is lost if it is stopped.
    may_stop: bool,
    limit: usize,
}

impl SocketCursor {
    /// Starts `program` on a local stream, and returns the stream unless the batch still runs. Returns no cursor if
    /// the batch needs the writer; nothing has run then.
    pub async fn begin(
        caller: &SocketCaller,
        taken: StreamGuard,
        program: Program,
    ) -> (Option<SocketCursor>, Option<StreamGuard>) {
        let limit = caller.database.options().limits.response_bytes;
        let may_stop = program.steps.len() == 1 && is_autocommit(&taken);
        let mut cursor = SocketCursor { running: None, lines: Bytes::new(), may_stop, limit };
        let (node, database, options) = (&caller.node, &caller.database, caller.options.clone());
        match streamed_batch::begin(node, database, taken, program, options).await {
            BatchStart::Finished(taken, early, ran) => {
                cursor.finish(caller, early, ran);
                (Some(cursor), Some(taken))
            }
            BatchStart::Streaming(first, rest, running) => {
                (cursor.lines, cursor.running) = (first, Some((running, rest)));
                (Some(cursor), None)
            }
            BatchStart::NeedsWriter(taken) => (None, Some(taken)),
        }
    }

    /// A cursor on what the writer gave.
    pub fn relayed(caller: &SocketCaller, lines: Json) -> Result<SocketCursor> {
        let limit = caller.database.options().limits.response_bytes;
        let lines = lines.finish(true)?;
        Ok(SocketCursor { running: None, lines, may_stop: true, limit })
    }

    /// Writes at most `most` entries; gives the stream back when the batch is over.
    pub async fn fetch(
        &mut self,
        caller: &SocketCaller,
        most: u32,
        out: &mut Json,
    ) -> Option<StreamGuard> {
        out.raw(r#"{"type":"fetch_cursor","entries":["#);
        let begin = out.bytes.len();
        let mut back = None;
        let mut count = 0;
        let done = loop {
            if count >= most || out.bytes.len() - begin >= PORTION {
                break false;
            }
            if let Some(line) = self.line() {
                out.comma().raw(&String::from_utf8_lossy(&line));
                count += 1;
            } else if self.running.is_some() {
                back = self.advance(caller).await;
            } else {
                break true;
            }
        };
        out.raw(r#"],"done":"#).put(&done).raw("}");
        back
    }

    /// The next line, without its end.
    fn line(&mut self) -> Option<Bytes> {
        let end = self.lines.iter().position(|byte| *byte == b'\n')?;
        let line = self.lines.split_to(end + 1);
        Some(line.slice(..end))
    }

    /// Waits for more lines, or the end.
    async fn advance(&mut self, caller: &SocketCaller) -> Option<StreamGuard> {
        let (running, chunks) = self.running.as_mut()?;
        if let Some(chunk) = chunks.recv().await {
            self.lines = chunk;
            return None;
        }
        let (taken, ran) = running.await;
        self.running = None;
        self.finish(caller, Vec::new(), ran);
        Some(taken)
    }

    /// Takes over what is left of a batch that is over.
    fn finish(&mut self, caller: &SocketCaller, early: Vec<Bytes>, ran: Result<Outcome>) {
        let must = ran.as_ref().is_ok_and(|outcome| outcome.receipt.is_some());
        let mut lines = CursorLines::counted(&caller.node.limits.buffers);
        early.iter().for_each(|chunk| lines.json.bytes.extend_from_slice(chunk));
        if let Err(error) = lines.outcome(ran, self.limit) {
            lines.error(&error);
        }
        self.lines = lines.json.finish(must).unwrap_or_else(|error| {
            let mut lines = CursorLines::default();
            lines.error(&error);
            lines.json.bytes.into()
        });
    }

    /// Closes the cursor and returns the stream. A single read is stopped; any other batch runs to its end, or the
    /// client would silently lose its transaction.
    pub async fn close(mut self) -> Option<StreamGuard> {
        let (running, mut chunks) = self.running.take()?;
        if self.may_stop {
            drop(chunks);
        } else {
            while chunks.recv().await.is_some() {}
        }
        Some(running.await.0)
    }
}

fn is_autocommit(taken: &StreamGuard) -> bool {
    matches!(&taken.peek().place, StreamLocation::Local(session) if session.is_autocommit())
}
