//! A cursor: what a batch gives, taken in portions.
//!
//! The batch runs as that of `POST /v3/cursor` does, and no further ahead than its client takes; while the
//! cursor is open, the stream's session runs with it. What the writer ran for us, or what writes, is there as a
//! whole.

use bytes::Bytes;
use tokio::sync::mpsc;

use super::execute::Caller;
use crate::api::hrana::json::Json;
use crate::api::hrana::lines::Lines;
use crate::api::hrana::stream::{Place, Taken};
use crate::api::hrana::streamed_batch::{self, Begun, Running};
use crate::engine::{Outcome, Program};
use crate::error::Result;

/// A portion has no more bytes than this, whatever was asked for (but at least a row).
const PORTION: usize = 1 << 20;

/// What a batch gives.
pub(super) struct Cursor {
    /// The batch, until all of it is read.
    running: Option<(Running<Taken>, mpsc::Receiver<Bytes>)>,
    /// Lines that were not taken yet.
    lines: Bytes,
    /// Nothing is lost if it is stopped.
    may_stop: bool,
    limit: usize,
}

impl Cursor {
    /// Begins `program` on a stream that is here, which comes back if it does not run with the cursor. No cursor
    /// for what belongs to the writer: nothing of it has run.
    pub async fn begin(
        caller: &Caller,
        taken: Taken,
        program: Program,
    ) -> (Option<Cursor>, Option<Taken>) {
        let limit = caller.database.options().limits.response_bytes;
        let may_stop = program.steps.len() == 1 && is_autocommit(&taken);
        let mut cursor = Cursor { running: None, lines: Bytes::new(), may_stop, limit };
        let (node, database, options) = (&caller.node, &caller.database, caller.options.clone());
        match streamed_batch::begin(node, database, taken, program, options).await {
            Begun::Over(taken, early, ran) => {
                cursor.finish(caller, early, ran);
                (Some(cursor), Some(taken))
            }
            Begun::Runs(first, rest, running) => {
                (cursor.lines, cursor.running) = (first, Some((running, rest)));
                (Some(cursor), None)
            }
            Begun::Elsewhere(taken) => (None, Some(taken)),
        }
    }

    /// A cursor on what the writer gave.
    pub fn relayed(caller: &Caller, lines: Json) -> Result<Cursor> {
        let limit = caller.database.options().limits.response_bytes;
        let lines = lines.finish(true)?;
        Ok(Cursor { running: None, lines, may_stop: true, limit })
    }

    /// Writes at most `most` entries; gives the stream back when the batch is over.
    pub async fn fetch(&mut self, caller: &Caller, most: u32, out: &mut Json) -> Option<Taken> {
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
    async fn advance(&mut self, caller: &Caller) -> Option<Taken> {
        let (running, pieces) = self.running.as_mut()?;
        if let Some(piece) = pieces.recv().await {
            self.lines = piece;
            return None;
        }
        let (taken, ran) = running.await;
        self.running = None;
        self.finish(caller, Vec::new(), ran);
        Some(taken)
    }

    /// Takes over what is left of a batch that is over.
    fn finish(&mut self, caller: &Caller, early: Vec<Bytes>, ran: Result<Outcome>) {
        let must = ran.as_ref().is_ok_and(|outcome| outcome.receipt.is_some());
        let mut lines = Lines::counted(&caller.node.limits.buffers);
        early.iter().for_each(|piece| lines.json.bytes.extend_from_slice(piece));
        if let Err(error) = lines.outcome(ran, self.limit) {
            lines.error(&error);
        }
        self.lines = lines.json.finish(must).unwrap_or_else(|error| {
            let mut lines = Lines::default();
            lines.error(&error);
            lines.json.bytes.into()
        });
    }

    /// Ends it; the stream goes on where its batch ended. One that only reads is stopped; another runs to its
    /// end, or the client's transaction would be gone without a word.
    pub async fn close(mut self) -> Option<Taken> {
        let (running, mut pieces) = self.running.take()?;
        if self.may_stop {
            drop(pieces);
        } else {
            while pieces.recv().await.is_some() {}
        }
        Some(running.await.0)
    }
}

fn is_autocommit(taken: &Taken) -> bool {
    matches!(&taken.look().place, Place::Here(session) if session.is_autocommit())
}
