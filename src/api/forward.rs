//! Sending on to the writer what only the writer may run.
//!
//! Two failures matter. If the connection could not be made, nothing was sent: `WRITER_UNAVAILABLE`,
//! try again. If it broke afterwards, nobody here knows whether the writer ran it:
//! `OUTCOME_UNKNOWN`, ask with the idempotency key. A forwarded request says so in a header, and a node
//! that is not the writer refuses it: a request goes one step, never in a circle.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use tokio::time::Instant;

use super::auth::principal::Principal;
use super::http::headers::{ACKNOWLEDGE, FORWARDED, IDEMPOTENCY_KEY, READ, RECEIPT, TIMEOUT};
use super::metrics;
use super::trace::{TRACEPARENT, TRACESTATE};
use crate::buffers::{Buffers, Share};
use crate::dial::Peers;
use crate::engine::Database;
use crate::error::{Error, Kind, Result};
use crate::peer::{self, Lost, PeerClient, PeerResponse, Timeout};

/// Bytes of an answer that we are willing to pass on.
const LARGEST: usize = 64 << 20;
/// How long the writer may take, unless the client said.
const PATIENCE: Duration = Duration::from_secs(660);
/// How often a writer is looked for while none is known.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// The headers that go with a request.
const PASSED_ON: [HeaderName; 8] = [
    READ,
    ACKNOWLEDGE,
    TIMEOUT,
    IDEMPOTENCY_KEY,
    AUTHORIZATION,
    CONTENT_TYPE,
    TRACEPARENT,
    TRACESTATE,
];

/// Speaks to the writer, over connections that are kept.
pub(super) struct Forwarder {
    client: PeerClient,
    node: HeaderValue,
    buffers: Buffers,
}

/// What the writer answered.
pub(super) struct Answered {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
    /// The memory that it takes.
    _share: Share,
}

impl Forwarder {
    /// Forwards in the name of `node`; large responses count against its `buffers`.
    pub fn new(node: HeaderValue, peers: Peers, buffers: Buffers) -> Self {
        Forwarder { client: PeerClient::new(peers), node, buffers }
    }

    /// Sends a request on behalf of a client, with its token and those of its headers that are passed on.
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        (principal, headers): (&Principal, &HeaderMap),
        body: Bytes,
        timeout: Option<Duration>,
    ) -> Result<Answered> {
        let mut request = peer::request(method, url, None, body).map_err(|error| {
            Error::unavailable("WRITER_UNAVAILABLE", format!("{url:?} is no address of a writer"))
                .hint("check `writer` in the configuration, or the writer's `advertise`")
                .source(error)
        })?;
        let to = request.headers_mut();
        for name in PASSED_ON {
            if let Some(value) = headers.get(&name) {
                to.insert(name, value.clone());
            }
        }
        if let Some(authorization) = principal.authorization() {
            to.insert(AUTHORIZATION, authorization.clone());
        }
        to.insert(FORWARDED, self.node.clone());
        let timeout = Timeout::Total(timeout.unwrap_or(PATIENCE));
        let answered = match self.client.send(request, timeout).await {
            Ok(response) => self.buffer(url, response).await,
            Err(lost @ Lost::Broken(_)) => Err(cut(url, lost)),
            Err(lost) => Err(unreachable(url, lost)),
        };
        metrics::forwarded(&answered);
        answered
    }

    /// Reads a response. One that does not fit into the node's buffers counts as lost, unless it has a receipt: the
    /// client must learn that its write happened.
    async fn buffer(&self, url: &str, mut response: PeerResponse) -> Result<Answered> {
        let (mut bytes, mut share) = (BytesMut::new(), self.buffers.share());
        while let Some(chunk) = response.chunk().await.map_err(|lost| cut(url, lost))? {
            if bytes.len() + chunk.len() > LARGEST {
                return Err(cut(url, "length limit exceeded"));
            }
            bytes.extend_from_slice(&chunk);
            if let Err(error) = share.cover(bytes.len())
                && !response.headers.contains_key(RECEIPT)
            {
                return Err(cut(url, error));
            }
        }
        let PeerResponse { status, headers, .. } = response;
        Ok(Answered { status, headers, body: bytes.freeze(), _share: share })
    }
}

/// Where the writer of `database` is. If none is known, one that has just been started or promoted is
/// looked for: its restart then costs the clients of a reader a moment, not an error.
pub(super) async fn find_writer(database: &Database, until: Instant) -> Result<String> {
    loop {
        match writer(database) {
            Err(_) if Instant::now() < until => look_again(database).await,
            found => return found,
        }
    }
}

/// Gives a writer that is being started a moment.
pub(super) async fn look_again(database: &Database) {
    database.wake();
    tokio::time::sleep(LOOK_AGAIN).await;
}

/// Whether nothing of a request can have run: nobody took it, or a node that is still opening its databases.
pub(super) fn has_not_begun(answered: &Result<Answered>) -> bool {
    match answered {
        Ok(answered) if answered.status == StatusCode::SERVICE_UNAVAILABLE => {
            let refusal = serde_json::from_slice::<serde_json::Value>(&answered.body);
            refusal.is_ok_and(|refusal| refusal["error"]["code"] == "NOT_READY")
        }
        Ok(_) => false,
        Err(error) => error.code() == "WRITER_UNAVAILABLE",
    }
}

/// Where the writer of `database` is.
pub(super) fn writer(database: &Database) -> Result<String> {
    let url = database.writer_url().ok_or_else(|| {
        Error::unavailable("WRITER_UNAVAILABLE", "this node knows of no live writer")
            .hint("start the writer, or `syncline promote` a reader")
    })?;
    Ok(url.trim_end_matches('/').to_owned())
}

/// Refuses to send a request further that was forwarded already.
pub(super) fn once_only(headers: &HeaderMap, database: &Database) -> Result<()> {
    let Some(from) = headers.get(FORWARDED) else { return Ok(()) };
    let writer = database.writer_url();
    let writer = writer.as_deref().unwrap_or("not known here");
    Err(Error::unavailable(
        "NOT_WRITER",
        format!("{from:?} takes this node for the writer, but the writer is {writer}"),
    )
    .hint("the other node will learn of the new writer; try again"))
}

fn unreachable(url: &str, error: Lost) -> Error {
    Error::unavailable("WRITER_UNAVAILABLE", format!("the writer at {url} cannot be reached"))
        .hint("nothing was written; try again, or `syncline promote` a reader")
        .source(error)
}

fn cut(url: &str, error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::new(
        Kind::Unknown,
        "OUTCOME_UNKNOWN",
        format!("the connection to the writer at {url} broke before it answered"),
    )
    .hint("it may have been written; with an Idempotency-Key the same request can be sent again")
    .source(error)
}
