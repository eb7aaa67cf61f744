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
//! {"type": "replication_index", "replication_index": null}   except for Node.js
//! ```
//!
//! The Rust and Python SDKs send every statement this way. A local read-only batch is streamed while it runs
//! ([`lines`](super::lines)). The first chunk carries the baton, but the stream is in use until the last line. Small
//! results are sent at once, and so are those of a batch that writes, after its sync. A batch for the writer is
//! forwarded as a pipeline, and its results are rewritten as lines.
//!
//! # What is left out
//!
//! Rows that the writer reads for us do not leave before the batch is done, nor do those of a batch that
//! writes; the limits on responses are for them. Over HTTP a response that has begun cannot become an error:
//! from then on errors are lines.

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use serde::Deserialize;
use serde_json::value::RawValue;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Assumed, Database, Outcome, Program, is_open_after};
use syncline_store::sqlite::text::StatementKind;
use tokio::sync::mpsc;

use super::base_url::base_url;
use super::json::Json;
use super::lines::{CursorLines, last_line};
use super::pipeline::{self, PipelineStream, belongs_to_writer, describe};
use super::program::batch;
use super::relayed::{self, or_null};
use super::request::{self, Text, from_json};
use super::stream::{NextTurn, StreamHolder};
use super::streamed_batch::{BatchStart, Running, begin};
use super::surrogates::read_sql;
use crate::auth::principal::Principal;
use crate::http::handler::ApiRequest;
use crate::http::headers;
use crate::http::reply::{self, ApiResult, Response};
use crate::node::Node;

const LINES: &str = "application/x-ndjson";

#[derive(Deserialize)]
struct CursorBody<'a> {
    #[serde(borrow, default)]
    baton: Option<Text<'a>>,
    #[serde(borrow)]
    batch: request::Batch<'a>,
}

/// The unparsed body, for forwarding.
#[derive(Deserialize)]
struct RawCursor<'a> {
    #[serde(borrow, default)]
    baton: Option<&'a RawValue>,
    #[serde(borrow)]
    batch: &'a RawValue,
}

/// Answers `POST …/cursor`.
pub(crate) async fn answer(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let ApiRequest { head, body, principal, connection } = call;
    let body = read_sql(node, &head.headers, body).await?;
    pipeline::ensure_within_share(node, database, &connection, &body.bytes)?;
    let options = headers::options(&head.headers)?;
    let cursor: CursorBody<'_> = from_json(&body.bytes)?;
    let context = CursorContext { node, database, head: &head };
    let mut open =
        match PipelineStream::of(node, database, &principal, cursor.baton.as_ref(), false).await {
            Err(error) if error.code() == codes::STREAM_EXPIRED => {
                return context.run_as_pipeline(&body.bytes, &principal).await;
            }
            open => open?,
        };
    open.stream().take_headers(&head.headers)?;
    open.stream().note_options(&options);
    let mut next_turn = None;
    let begun = if belongs_to_writer(database, &options, open.stream()) {
        BatchStart::NeedsWriter(open)
    } else {
        match batch(Some(cursor.batch), &open.stream().texts) {
            Ok(program) => {
                if leaves_session_unchanged(&program) {
                    next_turn = open.stream().next_turn();
                } else if may_end_in_transaction(&program, !open.stream().is_known_autocommit()) {
                    next_turn = Some(NextTurn::InTransaction);
                }
                begin(node, database, open, program, options).await
            }
            // Nothing has run. The pipeline gives the error.
            Err(_) => BatchStart::NeedsWriter(open),
        }
    };
    match begun {
        BatchStart::Finished(open, early, ran) => buffered(&context, open, &early, ran),
        BatchStart::Streaming(first, rest, running) => {
            Ok(streamed(&context, first, rest, running, next_turn))
        }
        // The pipeline takes the stream again: nothing has run.
        BatchStart::NeedsWriter(open) => {
            open.release(false);
            context.run_as_pipeline(&body.bytes, &principal).await
        }
    }
}

/// A streamed response sends its baton first. That baton can describe the session only if the batch cannot change it.
fn leaves_session_unchanged(program: &Program) -> bool {
    program.steps.iter().all(|step| {
        let sql = &step.statement.sql;
        StatementKind::of(sql) == StatementKind::Query
            && !sql.to_ascii_lowercase().contains("syncline_")
    })
}

fn may_end_in_transaction(program: &Program, is_open: bool) -> bool {
    is_open_after(&program.steps, is_open, Assumed::Success)
        || is_open_after(&program.steps, is_open, Assumed::Failure)
}

struct CursorContext<'a> {
    node: &'a Node,
    database: &'a Database,
    head: &'a Parts,
}

/// The complete response of a finished batch.
fn buffered(
    context: &CursorContext<'_>,
    open: PipelineStream,
    early: &[Bytes],
    ran: Result<Outcome>,
) -> ApiResult {
    let limit = context.database.options().limits.response_bytes;
    let receipt = ran.as_ref().ok().and_then(|outcome| outcome.receipt);
    let mut lines = context.first_line(open.keep(context.node, context.database).as_deref());
    lines.json.is_plain = headers::wants_plain_values(&context.head.headers)?;
    early.iter().for_each(|chunk| lines.json.bytes.extend_from_slice(chunk));
    let ran = lines.outcome(ran, limit);
    lines.tail(ran.err().as_ref(), last_line(&context.head.headers));
    let bytes = lines.json.finish(receipt.is_some())?;
    let mut response = reply::full(StatusCode::OK, LINES, bytes);
    describe(&mut response, context.database, receipt);
    Ok(response)
}

/// The response of a batch that is still running.
fn streamed(
    context: &CursorContext<'_>,
    first: Bytes,
    chunks: mpsc::Receiver<Bytes>,
    running: Running<PipelineStream>,
    next_turn: Option<NextTurn>,
) -> Response {
    let place = context.node.streams.reserve();
    let lines = context.first_line(Some(&place.baton(next_turn, context.database)));
    let begun = stream::iter([Bytes::from(lines.json.bytes), first]);
    let rest = stream::unfold(chunks, |mut chunks| async {
        chunks.recv().await.map(|chunk| (chunk, chunks))
    });
    // A task returns the stream, since a client may drop the body after its rows and still use the baton. The batch
    // stops when the receiver is dropped.
    let ended = tokio::spawn(async move {
        let (open, ran) = running.await;
        place.fill(open.into_stream());
        ran.err()
    });
    let last_line = last_line(&context.head.headers);
    let end = async move {
        let mut lines = CursorLines::default();
        let closing = |_| Some(Error::unavailable(codes::CLOSING, "this node is shutting down"));
        lines.tail(ended.await.unwrap_or_else(closing).as_ref(), last_line);
        Bytes::from(lines.json.bytes)
    };
    let mut response = reply::stream(LINES, begun.chain(rest).chain(end.into_stream()).boxed());
    reply::set_error_chunk(&mut response, move |error| {
        let mut lines = CursorLines::default();
        lines.tail(Some(error), last_line);
        lines.json.bytes.into()
    });
    describe(&mut response, context.database, None);
    response
}

impl CursorContext<'_> {
    /// A response's first line.
    fn first_line(&self, baton: Option<&str>) -> CursorLines {
        let mut lines = CursorLines::counted(&self.node.limits.buffers);
        let base = baton.and_then(|_| base_url(self.node, self.database, self.head));
        lines.head(baton, base.as_deref());
        lines
    }

    /// Runs the batch in `body` as a pipeline, and rewrites its results as lines.
    async fn run_as_pipeline(&self, body: &[u8], principal: &Principal) -> ApiResult {
        let CursorContext { node, database, head: request } = *self;
        let response =
            pipeline::run(node, database, request, &as_pipeline(body)?, principal).await?;
        relayed::rewrite(response, |bytes, head| {
            head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(LINES));
            relayed::lines(bytes, last_line(&request.headers), &node.limits.buffers)
        })
    }
}

fn as_pipeline(body: &[u8]) -> Result<Vec<u8>> {
    let cursor: RawCursor<'_> = from_json(body)?;
    let mut json = Json::default();
    json.raw(r#"{"baton":"#).raw(or_null(cursor.baton));
    json.raw(r#","requests":[{"type":"batch","batch":"#).raw(cursor.batch.get()).raw("}]}");
    Ok(json.bytes)
}
