//! Requests for a placed database, at a node that may have no copy of it.
//!
//! ```text
//! client ──▶ a node without a copy ──▶ the leader, or else another member ──▶ from there on like any request
//! ```
//!
//! The request goes as it came, with the client's token, and the response comes back as it arrives. The relaying node keeps
//! nothing, so a stream lives at the member. A request is relayed once: a node that turns out to have no copy either says
//! `NOT_READY`, and the first one looks again. [`syncline_base::net::forward`] decides what a failure means.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::forward::{
    BodyMode, ForwardedRequest, forward, not_started, was_not_started,
};
use syncline_base::net::http_client::{HttpResponse, Timeout};
use syncline_engine::{Location, RemoteCopy, WantedCopy};
use syncline_transport::message::LARGEST_REQUEST;
use tokio::time::Instant;

use super::hrana::own_base;
use super::http::body::read;
use super::http::connection::ServerStage;
use super::http::handler::ApiRequest;
use super::http::headers::{RELAYED, RELAYED_BASE};
use super::http::reply::{ApiResult, Body, Response};
use super::http::routes::Route;
use super::metrics;
use super::node::Node;

/// Longer than any statement may run by default. A member that is gone is noticed by its heartbeats.
pub(super) const LONGEST_SILENCE: Duration = Duration::from_secs(660);
const RETRY_EVERY: Duration = Duration::from_millis(20);

/// Calls `attempt` with one member after the other, for as long as none has begun the request.
pub(super) async fn try_members<T, F: Future<Output = Result<T>>>(
    node: &Node,
    name: &str,
    mut copies: Vec<RemoteCopy>,
    attempt: impl Fn(RemoteCopy) -> F,
) -> Result<T> {
    let until = Instant::now() + node.limits.forward_wait;
    loop {
        for copy in copies {
            match attempt(copy).await {
                Err(error)
                    if error.code() == codes::WRITER_UNAVAILABLE && Instant::now() < until => {}
                result => return result,
            }
        }
        tokio::time::sleep(RETRY_EVERY).await;
        let left = until.saturating_duration_since(Instant::now());
        copies = match node.databases.locate(name, WantedCopy::Serving(left)).await? {
            Some(Location::Elsewhere(copies)) => copies,
            // This node has become a member meanwhile.
            Some(Location::Here(_)) => {
                vec![RemoteCopy { node: node.name().into(), url: node.advertise.clone() }]
            }
            None => {
                return Err(Error::invalid(codes::DATABASE_UNKNOWN, format!("{name} was dropped")));
            }
        };
    }
}

pub(super) async fn relay(
    node: &Arc<Node>,
    name: &str,
    route: Route,
    copies: Vec<RemoteCopy>,
    call: ApiRequest,
) -> ApiResult {
    let ApiRequest { head, body, .. } = call;
    let largest = if matches!(route, Route::Replicate | Route::Replay) {
        LARGEST_REQUEST
    } else {
        node.limits.body
    };
    let body = read(&node.limits, &head.headers, body, largest.max(super::backup::LARGEST_REQUEST))
        .await?;
    let send = |copy| send(node, copy, route, &head, body.bytes.clone());
    let response = try_members(node, name, copies, send).await;
    metrics::forwarded(&response);
    response
}

/// The client's headers, without those that are about its own connection.
pub(super) fn headers_for_member(node: &Node, from_client: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in from_client {
        let is_for_this_node =
            matches!(name.as_str(), "host" | "origin" | "content-length" | "expect");
        if !is_for_this_node && !is_hop_by_hop(name) && !name.as_str().starts_with("sec-") {
            headers.append(name, value.clone());
        }
    }
    headers.insert(RELAYED, node.name.clone());
    headers.remove(RELAYED_BASE);
    if let Some(base) =
        own_base(node, from_client).and_then(|base| HeaderValue::from_str(base).ok())
    {
        headers.insert(RELAYED_BASE, base);
    }
    headers
}

fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(name.as_str(), "connection" | "keep-alive" | "te" | "transfer-encoding" | "upgrade")
}

/// Fails with `WRITER_UNAVAILABLE` only if nothing has run.
pub(super) async fn send(
    node: &Arc<Node>,
    member: RemoteCopy,
    route: Route,
    head: &Parts,
    body: Bytes,
) -> ApiResult {
    let request = ForwardedRequest {
        method: head.method.clone(),
        node: &member.url,
        path: head.uri.path_and_query().map_or("", |path| path.as_str()),
        token: None,
        headers: headers_for_member(node, &head.headers),
        body,
        timeout: Timeout::Idle(LONGEST_SILENCE),
        body_mode: BodyMode::Streamed,
    };
    let given_up = async {
        node.databases.fell_silent(&member.node).await;
        "the node has stopped answering"
    };
    let result = forward(&node.forwarder.client, request, given_up).await;
    let may_retry = was_not_started(&result);
    let from_member = result?;
    if may_retry && let Some(error) = from_member.error() {
        return Err(not_started(&member.url, error.message()));
    }

    let mut response = Response::new(match from_member.unread {
        Some(unread) => stream_from(node.clone(), member.node, route, *unread),
        None => Body::Full(Some(from_member.body).filter(|bytes| !bytes.is_empty())),
    });
    *response.status_mut() = from_member.status;
    for (name, value) in from_member.headers.iter().filter(|(name, _)| !is_hop_by_hop(name)) {
        response.headers_mut().append(name, value.clone());
    }
    Ok(response)
}

/// The rest of a response. It breaks off when the member falls silent, or when this node stops.
fn stream_from(node: Arc<Node>, member: String, route: Route, response: HttpResponse) -> Body {
    let is_endless = matches!(route, Route::Changes | Route::Wake);
    let next = move |state: Option<(Arc<Node>, String, HttpResponse)>| async move {
        let (node, member, mut response) = state?;
        let mut stage = node.stage.clone();
        let must_end = |stage: &ServerStage| {
            *stage == ServerStage::Ended || (is_endless && *stage == ServerStage::Draining)
        };
        let chunk = tokio::select! {
            chunk = response.chunk() => chunk.map_err(|lost| io::Error::other(lost.to_string())).transpose()?,
            () = node.databases.fell_silent(&member) => Err(io::ErrorKind::TimedOut.into()),
            _ = stage.wait_for(must_end) => Err(io::ErrorKind::ConnectionAborted.into()),
        };
        let state = chunk.is_ok().then_some((node, member, response));
        Some((chunk, state))
    };
    Body::Relayed(stream::unfold(Some((node, member, response)), next).boxed())
}
