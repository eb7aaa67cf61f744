//! `POST /v3/cursor`: one batch whose results come as lines.
//!
//! ```text
//! {"baton": null, "batch": {"steps": […]}}
//!
//! {"baton": "…", "base_url": null}                         one object a line from here on
//! {"type": "step_begin", "step": 0, "cols": […]}
//! {"type": "row", "row": […]}
//! {"type": "step_end", "affected_row_count": 0, "last_insert_rowid": null}
//! {"type": "step_error", "step": 1, "error": {…}}          perhaps after rows; a skipped step has no line
//! {"type": "error", "error": {…}}                          nothing of the batch ran, or no more of it
//! {"type": "replication_index", "replication_index": null}
//! ```
//!
//! The Rust and Python SDKs send each statement so. A batch that only reads, here, is answered while it
//! runs ([`lines`](super::lines)): the first piece brings the answer's head, and the baton of the stream,
//! which is in use until the last line. A small answer is there at once, and so is that of a batch that
//! writes: it waits for its sync. What belongs to the writer goes there as a pipeline of one batch, and
//! only its results are written anew.
//!
//! # What is left out
//!
//! Rows that the writer reads for us do not leave before the batch is done, nor do those of a batch that
//! writes; the limits on answers are for them. Over HTTP an answer that has begun cannot become an error:
//! from then on errors are lines.

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

use super::json::Json;
use super::lines::Lines;
use super::pipeline::{self, Open, base_url, belongs_to_writer, describe};
use super::program::batch;
use super::relayed::{self, or_null};
use super::request::{self, Text, from_json};
use super::stream::Holder;
use super::streamed_batch::{Begun, Running, begin};
use crate::api::http::body::read;
use crate::api::http::handler::Call;
use crate::api::http::headers;
use crate::api::http::reply::{self, Answer, Response};
use crate::api::node::Node;
use crate::engine::{Database, Outcome};
use crate::error::{Error, Result};

const LINES: &str = "application/x-ndjson";

/// What arrives.
#[derive(Deserialize)]
struct Cursor<'a> {
    #[serde(borrow, default)]
    baton: Option<Text<'a>>,
    #[serde(borrow)]
    batch: request::Batch<'a>,
}

/// The same as it came, for sending it on.
#[derive(Deserialize)]
struct RawCursor<'a> {
    #[serde(borrow, default)]
    baton: Option<&'a RawValue>,
    #[serde(borrow)]
    batch: &'a RawValue,
}

/// Answers `POST …/cursor`.
pub(in crate::api) async fn answer(node: &Node, database: &Database, call: Call) -> Answer {
    let Call { head, body, principal, .. } = call;
    let body = read(&node.limits, &head.headers, body, node.limits.body).await?;
    let options = headers::options(&head.headers)?;
    let cursor: Cursor<'_> = from_json(&body.bytes)?;
    let mut open = match Open::of(node, database, &principal, cursor.baton.as_ref(), false) {
        Err(error) if pipeline::is_lost(&head, &error) => {
            return as_lines(node, pipeline::closed(1, &error));
        }
        open => open?,
    };
    let begun = if belongs_to_writer(database, &options, open.stream()) {
        Begun::Elsewhere(open)
    } else {
        match batch(Some(cursor.batch), &open.stream().texts) {
            Ok(program) => begin(node, database, open, program, options).await,
            Err(error) => Begun::Over(open, Vec::new(), Err(error)),
        }
    };
    let asked = Asked { node, database, head: &head };
    match begun {
        Begun::Over(open, early, ran) => return at_once(&asked, open, &early, ran),
        Begun::Runs(first, rest, running) => return Ok(bit_by_bit(&asked, first, rest, running)),
        // The pipeline takes the stream again: nothing has run.
        Begun::Elsewhere(open) => open.settle(false),
    }
    let response =
        pipeline::run(node, database, &head, &as_pipeline(&body.bytes)?, &principal).await?;
    as_lines(node, response)
}

/// Who was asked, and how.
struct Asked<'a> {
    node: &'a Node,
    database: &'a Database,
    head: &'a Parts,
}

/// The answer of a batch that is over: all of it.
fn at_once(asked: &Asked<'_>, open: Open, early: &[Bytes], ran: Result<Outcome>) -> Answer {
    let limit = asked.database.options().limits.response_bytes;
    let receipt = ran.as_ref().ok().and_then(|outcome| outcome.receipt);
    let mut lines = asked.begun(open.keep(asked.node).as_deref());
    early.iter().for_each(|piece| lines.json.bytes.extend_from_slice(piece));
    let ran = lines.outcome(ran, limit);
    lines.tail(ran.err().as_ref());
    let bytes = lines.json.finish(receipt.is_some())?;
    let mut response = reply::full(StatusCode::OK, LINES, bytes);
    describe(&mut response, asked.database, receipt);
    Ok(response)
}

/// The answer of a batch that runs: its beginning, and the rest as it comes.
fn bit_by_bit(
    asked: &Asked<'_>,
    first: Bytes,
    pieces: mpsc::Receiver<Bytes>,
    running: Running<Open>,
) -> Response {
    let place = asked.node.streams.reserve();
    let lines = asked.begun(Some(&place.baton()));
    let begun = stream::iter([Bytes::from(lines.json.bytes), first]);
    let rest = stream::unfold(pieces, |mut pieces| async {
        pieces.recv().await.map(|piece| (piece, pieces))
    });
    // Not by the body: a client that has its rows may go away, and still come back with the baton. The
    // run ends when nobody takes its pieces.
    let ended = tokio::spawn(async move {
        let (open, ran) = running.await;
        place.fill(open.into_stream());
        ran.err()
    });
    let end = async move {
        let mut lines = Lines::default();
        let closing = |_| Some(Error::unavailable("CLOSING", "this node is shutting down"));
        lines.tail(ended.await.unwrap_or_else(closing).as_ref());
        Bytes::from(lines.json.bytes)
    };
    let mut response = reply::stream(LINES, begun.chain(rest).chain(end.into_stream()).boxed());
    describe(&mut response, asked.database, None);
    response
}

impl Asked<'_> {
    /// An answer's first line.
    fn begun(&self, baton: Option<&str>) -> Lines {
        let mut lines = Lines::counted(&self.node.limits.buffers);
        let base = baton.and_then(|_| base_url(self.node, self.database, self.head));
        lines.head(baton, base.as_deref());
        lines
    }
}

fn as_pipeline(body: &[u8]) -> Result<Vec<u8>> {
    let cursor: RawCursor<'_> = from_json(body)?;
    let mut json = Json::default();
    json.raw(r#"{"baton":"#).raw(or_null(cursor.baton));
    json.raw(r#","requests":[{"type":"batch","batch":"#).raw(cursor.batch.get()).raw("}]}");
    Ok(json.bytes)
}

fn as_lines(node: &Node, response: Response) -> Answer {
    relayed::rewrite(response, |bytes, head| {
        head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(LINES));
        relayed::lines(bytes, &node.limits.buffers)
    })
}
