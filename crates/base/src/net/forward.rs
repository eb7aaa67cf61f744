//! Passes a request to another node, and decides what a failure says about its outcome.
//!
//! | what happened | result | may this node send it again? |
//! | --- | --- | --- |
//! | no connection could be made | `WRITER_UNAVAILABLE` | yes |
//! | the node answered `NOT_READY`, which it does only before it begins a request | that response | yes |
//! | the node gave any other response, or a proxy rejected the request itself | that response | no |
//! | the connection broke or timed out, the node was given up, or a proxy failed | `OUTCOME_UNKNOWN` | no |
//!
//! A `GET` changes nothing, so its outcome is never unknown: it fails with `WRITER_UNAVAILABLE` instead.
//!
//! Callers choose the node and the headers. They retry only if [`was_not_started`] allows it, and they report a
//! response that they cannot parse with [`outcome_unknown`].

use std::fmt::Display;

use bytes::{Bytes, BytesMut};
use hyper::header::CONTENT_LENGTH;
use hyper::{HeaderMap, Method, StatusCode};

use super::http_client::{self, HttpClient, HttpResponse, Lost, Timeout};
use crate::buffers::Share;
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::wire_error::known_code;

const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// A response up to this size is always read whole, so that a broken connection can still become an error response.
const SMALL_RESPONSE_BYTES: u64 = 64 << 10;
/// The statuses with which a proxy rejects a request instead of passing it on.
const PROXY_REJECTIONS: [u16; 10] = [400, 401, 403, 404, 405, 413, 414, 421, 429, 431];

pub struct ForwardedRequest<'a> {
    pub method: Method,
    /// The node's address, without a trailing slash.
    pub node: &'a str,
    /// The path and the query.
    pub path: &'a str,
    /// The bearer token, unless `headers` has one.
    pub token: Option<&'a str>,
    pub headers: HeaderMap,
    pub body: Bytes,
    pub timeout: Timeout,
    pub body_mode: BodyMode,
}

/// How the body of the response is read.
pub enum BodyMode {
    Whole,
    /// Read whole, and counted against this node's buffers.
    Counted(Share),
    /// A successful response that may be large is left in [`NodeResponse::unread`].
    Streamed,
}

pub struct NodeResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// Empty if the body is still `unread`.
    pub body: Bytes,
    pub unread: Option<Box<HttpResponse>>,
    _share: Option<Share>,
}

/// Sends the request exactly once. `given_up` resolves, with the reason, when the node is no longer worth waiting for:
/// a frozen or cut-off node never closes its connections.
pub async fn forward(
    client: &HttpClient,
    request: ForwardedRequest<'_>,
    given_up: impl Future<Output = &'static str>,
) -> Result<NodeResponse> {
    let node = request.node;
    let may_write = request.method != Method::GET;
    let exchanged = tokio::select! {
        biased;
        exchanged = exchange(client, request) => exchanged,
        reason = given_up => Err(Lost::Broken(reason.into())),
    };
    exchanged.map_err(|lost| match lost {
        Lost::Broken(_) if may_write => outcome_unknown(node, lost),
        Lost::Broken(_) | Lost::Unreachable(_) | Lost::Untrusted(_) => not_started(node, lost),
    })
}

async fn exchange(
    client: &HttpClient,
    request: ForwardedRequest<'_>,
) -> Result<NodeResponse, Lost> {
    let url = format!("{}{}", request.node, request.path);
    let mut outgoing = http_client::request(request.method, &url, request.token, request.body)?;
    outgoing.headers_mut().extend(request.headers);
    let response = client.send(outgoing, request.timeout).await?;
    let response = read_body(response, request.body_mode).await?;
    if response.is_proxy_failure() {
        return Err(Lost::Broken(format!("a proxy answered {}", response.status)));
    }
    Ok(response)
}

async fn read_body(mut response: HttpResponse, mode: BodyMode) -> Result<NodeResponse, Lost> {
    let status = response.status;
    let headers = std::mem::take(&mut response.headers);
    let mut share = match mode {
        BodyMode::Streamed if status.is_success() && !is_small(&headers) => {
            let unread = Some(Box::new(response));
            return Ok(NodeResponse { status, headers, body: Bytes::new(), unread, _share: None });
        }
        BodyMode::Streamed | BodyMode::Whole => None,
        BodyMode::Counted(share) => Some(share),
    };
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(Lost::Broken("the response is too large".into()));
        }
        body.extend_from_slice(&chunk);
        // A response with a receipt may exceed the buffers: the client must learn that its write happened.
        if let Some(share) = &mut share
            && let Err(error) = share.cover(body.len())
            && !headers.contains_key("syncline-receipt")
        {
            return Err(Lost::Broken(error.message().into()));
        }
    }
    Ok(NodeResponse { status, headers, body: body.freeze(), unread: None, _share: share })
}

fn is_small(headers: &HeaderMap) -> bool {
    let length = headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
    length.is_some_and(|length| length <= SMALL_RESPONSE_BYTES)
}

impl NodeResponse {
    /// The error that the node reports, if the response is one. Its kind is `Unknown` unless the node has refused.
    pub fn error(&self) -> Option<Error> {
        if self.status.is_success() {
            return None;
        }
        let body: serde_json::Value = serde_json::from_slice(&self.body).ok()?;
        let field = |name: &str| body["error"][name].as_str();
        let kind = match (self.status.as_u16(), field("retry")) {
            // An internal error can happen after the commit.
            (500, _) => Kind::Unknown,
            (401 | 403, Some("no")) => Kind::Forbidden,
            (409, Some("yes" | "no")) => Kind::Conflict,
            (_, Some("no")) => Kind::Invalid,
            (_, Some("yes")) => Kind::Retry,
            _ => Kind::Unknown,
        };
        let error = Error::new(kind, known_code(field("code")?), field("message")?);
        Some(error.hint(field("hint").unwrap_or_default()))
    }

    /// Whether a proxy has answered in the node's place, and may have passed the request on before.
    fn is_proxy_failure(&self) -> bool {
        if self.status.is_success() || PROXY_REJECTIONS.contains(&self.status.as_u16()) {
            return false;
        }
        !self.headers.contains_key("syncline-node") && self.error().is_none()
    }
}

/// Whether the request has certainly had no effect, and may succeed later or at another node.
pub fn was_not_started(result: &Result<NodeResponse>) -> bool {
    match result {
        Ok(response) => response.error().is_some_and(|error| error.code() == codes::NOT_READY),
        Err(error) => error.code() == codes::WRITER_UNAVAILABLE,
    }
}

pub fn not_started(node: &str, why: impl Display) -> Error {
    let message = format!("the request could not be passed to the node at {node}: {why}");
    Error::unavailable(codes::WRITER_UNAVAILABLE, message)
        .hint("nothing was written; try again, and see `syncline status` if it lasts")
}

pub fn outcome_unknown(node: &str, why: impl Display) -> Error {
    let message =
        format!("the request was passed to the node at {node}, and its outcome is unknown: {why}");
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message).hint(
        "check whether it took effect before you repeat it; SQL with an Idempotency-Key is safe to send again",
    )
}
