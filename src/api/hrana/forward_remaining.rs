//! The rest of a pipeline, run by the writer.
//!
//! The requests go as they came, byte for byte, with what their stream remembers. The texts that it stored go
//! before them; those extra results are taken off again. A stream stays at the writer as long as it has a
//! transaction there, or stored texts; then it comes back, so that its next reads run here.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::json::Json;
use super::request::Text;
use super::stream::{Place, Remote, Stream};
use crate::api::forward::{Answered, find_writer, has_not_begun, look_again, once_only};
use crate::api::http::headers::RECEIPT;
use crate::api::http::reply::{self, Response};
use crate::api::node::Node;
use crate::change::Position;
use crate::engine::{Database, Remembered};
use crate::error::{Error, Kind, Result};

/// How long a commit's news may take before the copy looks by itself: the stream that brings it may be
/// broken, as after the writer's restart.
const NEWS: Duration = Duration::from_millis(20);

/// A pipeline whose rest is to run elsewhere.
pub(super) struct Rest<'a> {
    /// This node.
    pub node: &'a Node,
    /// Whose writer.
    pub database: &'a Database,
    /// The request's headers.
    pub headers: &'a HeaderMap,
    /// Texts that the writer is to store first.
    pub texts: Vec<(i32, Arc<str>)>,
    /// What did not run here.
    pub requests: Vec<&'a str>,
    /// How long the client waits.
    pub timeout: Option<Duration>,
}

/// How it went.
pub(super) enum Ran {
    /// The results are written; the receipt, if the stream has one.
    Done(Option<Position>),
    /// The writer refused the whole, with this answer.
    Refused(Box<Response>),
}

/// What a writer answers.
#[derive(Deserialize)]
struct Answer<'a> {
    #[serde(borrow, default)]
    baton: Option<Text<'a>>,
    /// Of a stream that is done there.
    remembered: Option<Remembered>,
    #[serde(borrow)]
    results: Vec<&'a RawValue>,
}

impl Rest<'_> {
    /// Runs it, writes its results behind those already in `out`, and moves `stream` to the writer.
    pub async fn run(&self, stream: &mut Stream, out: &mut Json) -> Result<Ran> {
        once_only(self.headers, self.database)?;
        let (url, answered) = self.ask(stream, self.body(stream).into()).await?;
        if !answered.status.is_success() {
            return refused(&url, answered);
        }
        let answer: Answer<'_> = serde_json::from_slice(&answered.body)
            .map_err(|error| nonsense(&url, &error.to_string()))?;
        let extra = self.texts.len();
        if answer.results.len() != extra + self.requests.len() {
            return Err(nonsense(&url, "it answers another number of requests"));
        }
        for result in &answer.results[extra..] {
            out.comma().raw(result.get());
        }
        stream.texts.clear();
        stream.place = self.place(url, answer.baton, answer.remembered)?;
        Ok(Ran::Done(self.seen(&answered.headers).await))
    }

    /// The writer's answer, and its address. What begins there with this can wait for a writer that is being
    /// started: nothing has run as long as it cannot be reached, or is not ready.
    async fn ask(&self, stream: &Stream, body: Bytes) -> Result<(String, Answered)> {
        if let Place::Writer(remote) = &stream.place {
            let answered = self.post(&remote.url, stream, body).await?;
            return Ok((remote.url.clone(), answered));
        }
        let deadline = Instant::now() + self.wait();
        loop {
            let url = find_writer(self.database, deadline).await?;
            let answered = self.post(&url, stream, body.clone()).await;
            if !has_not_begun(&answered) || Instant::now() >= deadline {
                return Ok((url, answered?));
            }
            look_again(self.database).await;
        }
    }

    async fn post(&self, url: &str, stream: &Stream, body: Bytes) -> Result<Answered> {
        let path = format!("{url}/{}/v2/pipeline", self.database.options().name);
        let asks = (stream.principal(), self.headers);
        self.node.forwarder.send(Method::POST, &path, asks, body, self.timeout).await
    }

    /// The pipeline for the writer.
    fn body(&self, stream: &Stream) -> Vec<u8> {
        let baton = match &stream.place {
            Place::Writer(remote) => Some(remote.baton.as_str()),
            Place::Here(_) => None,
        };
        let mut json = Json::default();
        json.raw(r#"{"baton":"#).optional(baton);
        if let Place::Here(session) = &stream.place {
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

    /// Where the stream goes on after an answer: here, if the writer gave it back; or there, or (without a baton)
    /// nowhere. What its caller may do here is asked anew with each request.
    fn place(
        &self,
        url: String,
        baton: Option<Text<'_>>,
        remembered: Option<Remembered>,
    ) -> Result<Place> {
        let Some(remembered) = remembered else {
            let baton = baton.map(|baton| baton.0.into_owned()).unwrap_or_default();
            return Ok(Place::Writer(Remote { url, baton }));
        };
        let mut session = self.database.session();
        session.recall(&remembered).map_err(|error| nonsense(&url, error.message()))?;
        Ok(Place::Here(session))
    }

    /// The receipt in `headers`, after this node's own copy has it too (or the wait for it is over).
    async fn seen(&self, headers: &HeaderMap) -> Option<Position> {
        let receipt: Position = headers.get(RECEIPT)?.to_str().ok()?.parse().ok()?;
        if self.database.reached(receipt, self.wait().min(NEWS)).await.is_err() {
            self.database.wake();
            // A copy that is late says how late in its answer's headers: that is no error.
            let _ = self.database.reached(receipt, self.wait()).await;
        }
        Some(receipt)
    }

    /// How long the answer may wait for what this node must learn first.
    fn wait(&self) -> Duration {
        let wait = self.node.limits.forward_wait;
        self.timeout.map_or(wait, |timeout| timeout.min(wait))
    }
}

/// Passes a refusal on, except one that only says that we asked the wrong node.
fn refused(url: &str, answered: Answered) -> Result<Ran> {
    if answered.status == hyper::StatusCode::MISDIRECTED_REQUEST {
        return Err(Error::unavailable(
            "WRITER_UNAVAILABLE",
            format!("the node at {url} is not the writer (any more)"),
        )
        .hint("nothing was written; try again in a moment"));
    }
    let mut response = reply::full(answered.status, "application/json", answered.body);
    if let Some(kind) = answered.headers.get(CONTENT_TYPE) {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::clone(kind));
    }
    Ok(Ran::Refused(Box::new(response)))
}

fn nonsense(url: &str, what: &str) -> Error {
    Error::new(
        Kind::Unknown,
        "OUTCOME_UNKNOWN",
        format!("the writer at {url} gave an answer that makes no sense: {what}"),
    )
    .hint("is there a Syncline node of the same version?")
}
