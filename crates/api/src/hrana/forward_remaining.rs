//! Forwards the remaining requests of a pipeline to the writer.
//!
//! The requests are sent byte for byte, with their session's state. Stored SQL is sent ahead of them, and those extra
//! results are stripped. The writer hands a stream back as soon as it can, so that the stream's next reads run
//! locally and its next writes find a new leader. Until then the stream cannot move: if a request does not reach it, or
//! its response is lost, the session is lost too. Nothing can commit a transaction whose baton is forgotten.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::forward::{NodeResponse, outcome_unknown, was_not_started};
use syncline_engine::{Database, StreamState, session_lost};

use super::json::Json;
use super::request::Text;
use super::stream::{Remote, SqlStream, StreamLocation};
use crate::forward::{WriterRequest, ensure_not_forwarded, for_client, try_writers};
use crate::http::headers::{ACKNOWLEDGED, RECEIPT};
use crate::http::reply::Response;
use crate::node::Node;

/// How long to wait for a wake-up before polling: the wake stream may be broken, as after the writer's restart.
const WAKE_GRACE: Duration = Duration::from_millis(20);

const MISDIRECTED: StatusCode = StatusCode::MISDIRECTED_REQUEST;

pub(super) struct RemainingRequests<'a> {
    pub node: &'a Node,
    pub database: &'a Database,
    pub headers: &'a HeaderMap,
    /// Texts that the writer is to store first.
    pub texts: Vec<(i32, Arc<str>)>,
    /// What did not run here.
    pub requests: Vec<&'a str>,
    /// How long the client waits.
    pub timeout: Option<Duration>,
}

pub(super) enum ForwardOutcome {
    /// The results are written; the receipt, if the stream has one, and the level that it has reached.
    Done(Option<Position>, Option<HeaderValue>),
    /// The writer refused the whole, with this answer.
    Refused(Box<Response>),
    /// The stream was at the writer, and has lost its session. Nothing has run, unless the error's outcome is unknown.
    Lost(Error),
}

impl ForwardOutcome {
    /// The writer's refusal, if any. The caller has dealt with a loss, or has forwarded a local stream.
    pub fn refusal(self) -> Option<Box<Response>> {
        match self {
            ForwardOutcome::Done(..) => None,
            ForwardOutcome::Refused(response) => Some(response),
            ForwardOutcome::Lost(_) => unreachable!("only a stream at the writer can be lost"),
        }
    }
}

#[derive(Deserialize)]
struct WriterPipeline<'a> {
    #[serde(borrow, default)]
    baton: Option<Text<'a>>,
    /// Set when the writer hands the stream back.
    remembered: Option<StreamState>,
    /// Set when the writer keeps the stream.
    session: Option<Box<RawValue>>,
    #[serde(default)]
    is_autocommit: bool,
    /// The stored SQL of a stream that is handed back.
    #[serde(default)]
    stored: Vec<(i32, String)>,
    #[serde(borrow)]
    results: Vec<&'a RawValue>,
}

impl RemainingRequests<'_> {
    /// Runs it, writes its results behind those already in `out`, and moves `stream` to the writer.
    pub async fn run(&self, stream: &mut SqlStream, out: &mut Json) -> Result<ForwardOutcome> {
        ensure_not_forwarded(self.headers, self.database)?;
        let body = Bytes::from(self.body(stream));
        let (url, answered) = match &stream.place {
            StreamLocation::Local(session) => {
                assert!(session.is_autocommit(), "a transaction cannot move to the writer");
                // Nothing has run while the writer is unreachable or not ready, so the request is repeated.
                let (stream, body) = (&*stream, &body);
                let attempt =
                    |url: String| async move { self.post(&url, stream, body.clone()).await };
                try_writers(self.database, self.wait(), attempt).await?
            }
            StreamLocation::Writer(remote) => {
                match unless_lost(self.post(&remote.url, stream, body).await) {
                    Ok(answered) => (remote.url.clone(), answered),
                    Err(error) => return Ok(ForwardOutcome::Lost(error)),
                }
            }
        };
        if !answered.status.is_success() {
            return refused(&url, answered);
        }
        let answer = parse_answer(&url, &answered)?;
        let extra = self.texts.len();
        if answer.results.len() != extra + self.requests.len() {
            return Err(malformed(&url, "it answers another number of requests"));
        }
        for result in &answer.results[extra..] {
            out.comma().raw(result.get());
        }
        stream.texts.clear();
        for (id, sql) in &answer.stored {
            // The write must be reported. A text that this node has no room for fails when it is next used.
            let _ = stream.texts.store(*id, sql);
        }
        stream.place = self.place(url, answer)?;
        Ok(ForwardOutcome::Done(
            self.await_receipt(&answered.headers).await,
            answered.headers.get(ACKNOWLEDGED).cloned(),
        ))
    }

    async fn post(&self, url: &str, stream: &SqlStream, body: Bytes) -> Result<NodeResponse> {
        let request = WriterRequest {
            database: self.database,
            method: Method::POST,
            path: format!("/{}/v2/pipeline", self.database.options().name),
            principal: stream.principal(),
            headers: self.headers,
            body,
            timeout: self.timeout,
        };
        self.node.forwarder.send(url, &request).await
    }

    /// The pipeline for the writer.
    fn body(&self, stream: &SqlStream) -> Vec<u8> {
        let baton = match &stream.place {
            StreamLocation::Writer(remote) => Some(remote.baton.as_str()),
            StreamLocation::Local(_) => None,
        };
        let mut json = Json::default();
        json.raw(r#"{"baton":"#).optional(baton);
        if let StreamLocation::Local(session) = &stream.place {
            json.raw(r#","remembered":"#).put(&session.remembered());
        }
        json.raw(r#","requests":["#);
        for (id, sql) in &self.texts {
            json.comma().raw(r#"{"type":"store_sql","sql_id":"#).put(id);
            json.raw(r#","sql":"#).put(&**sql).raw("}");
        }
        for request in &self.requests {
            json.comma().raw(request);
        }
        json.raw("]}");
        json.bytes
    }

    /// Where the stream continues: locally if the writer handed it back, else at the writer. An empty baton means
    /// that it has ended. The caller's rights are set again with each request.
    fn place(&self, url: String, answer: WriterPipeline<'_>) -> Result<StreamLocation> {
        let Some(remembered) = answer.remembered else {
            let baton = answer.baton.map(|baton| baton.0.into_owned()).unwrap_or_default();
            let WriterPipeline { session: state, is_autocommit, .. } = answer;
            return Ok(StreamLocation::Writer(Remote { url, baton, state, is_autocommit }));
        };
        let mut session = self.database.session();
        session.recall(&remembered).map_err(|error| malformed(&url, error.message()))?;
        Ok(StreamLocation::Local(session))
    }

    /// The receipt in `headers`, after this node's own copy has it too (or the wait for it is over).
    async fn await_receipt(&self, headers: &HeaderMap) -> Option<Position> {
        let receipt: Position = headers.get(RECEIPT)?.to_str().ok()?.parse().ok()?;
        if self.database.caught_up_with(receipt, self.wait().min(WAKE_GRACE)).await.is_err() {
            self.database.wake();
            // A copy that is late says how late in its response's headers: that is no error.
            let _ = self.database.reached(receipt, self.wait()).await;
        }
        Some(receipt)
    }

    /// How long to wait for a writer, or for the local copy to catch up.
    fn wait(&self) -> Duration {
        let wait = self.node.limits.forward_wait;
        self.timeout.map_or(wait, |timeout| timeout.min(wait))
    }
}

/// The response to a request for a stream at the writer, unless that stream is out of reach.
fn unless_lost(answered: Result<NodeResponse>) -> Result<NodeResponse> {
    if was_not_started(&answered) {
        return Err(session_lost());
    }
    let answered = answered?;
    if matches!(answered.status, StatusCode::NOT_FOUND | MISDIRECTED) {
        return Err(session_lost());
    }
    match answered.error() {
        Some(error) if error.kind() == Kind::Unknown => Err(error),
        _ => Ok(answered),
    }
}

fn parse_answer<'a>(url: &str, answered: &'a NodeResponse) -> Result<WriterPipeline<'a>> {
    serde_json::from_slice(&answered.body).map_err(|error| malformed(url, &error.to_string()))
}

/// Passes a refusal on, except one that only says that we asked the wrong node.
fn refused(url: &str, answered: NodeResponse) -> Result<ForwardOutcome> {
    if answered.status == MISDIRECTED {
        return Err(Error::unavailable(
            codes::WRITER_UNAVAILABLE,
            format!("the node at {url} is not the writer (any more)"),
        )
        .hint("nothing was written; try again in a moment"));
    }
    Ok(ForwardOutcome::Refused(Box::new(for_client(answered))))
}

fn malformed(url: &str, what: &str) -> Error {
    outcome_unknown(url, format_args!("the response is invalid: {what}"))
}
