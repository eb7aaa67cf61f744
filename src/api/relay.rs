//! Requests for a placed database, at a node that may have no copy of it.
//!
//! ```text
//! client ──▶ a node without a copy ──▶ the leader, or else another member ──▶ from there on like any request
//! ```
//!
//! The request goes as it came, with the client's token, and the response comes back as it arrives. The relaying node keeps
//! nothing, so a stream lives at the member. A request is relayed once: a node that turns out to have no copy either says
//! `NOT_READY`, and the first one looks again. Failures mean what they mean in [`forward`](super::forward).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::header::{CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use tokio::time::Instant;

use super::hrana::own_base;
use super::http::body::read;
use super::http::connection::ServerStage;
use super::http::handler::ApiRequest;
use super::http::headers::{FORWARDED, RELAYED, RELAYED_BASE};
use super::http::reply::{ApiResult, Body, Response};
use super::http::routes::{Route, ServedBy};
use super::metrics;
use super::node::Node;
use crate::codes;
use crate::engine::{Database, Location, PlacedFinder, RemoteCopy};
use crate::error::{Error, Kind, Result};
use crate::net::http_client::{self, HttpResponse, Lost, Timeout};
use crate::protocol::order::placement::{is_key, name_in};
use crate::transport::message::LARGEST_REQUEST;

/// Longer than any statement may run by default. A member that is gone is noticed by its heartbeats.
pub(super) const LONGEST_SILENCE: Duration = Duration::from_secs(660);
const RETRY_EVERY: Duration = Duration::from_millis(20);
/// A response up to this size is read whole, so that a break is answered with an error.
const SMALL_RESPONSE: u64 = 64 << 10;

/// Where the placed database `name` serves this request. None if there is no such database.
pub(super) async fn locate(
    node: &Node,
    name: &str,
    route: Route,
    headers: &HeaderMap,
) -> Result<Option<Location>> {
    let Some(placed) = node.placed.get() else { return Ok(None) };
    match route {
        Route::Replicate if is_key(name) => {
            return Ok(Some(Location::Here(placed.database_for_peer(name).await?)));
        }
        Route::TransactionPhase => {}
        _ if is_key(name) => return Ok(None),
        _ => {}
    }
    if route.served_by() == ServedBy::OwnCopy {
        return Ok(Some(Location::Here(placed.open_here(name).await?)));
    }
    let is_from_node = route == Route::TransactionPhase
        || headers.contains_key(RELAYED)
        || headers.contains_key(FORWARDED);
    match placed.locate(name, node.limits.forward_wait).await? {
        Some(Location::Elsewhere(_)) if is_from_node => {
            let message = format!(
                "the node that the request was passed to has no usable copy of {}",
                name_in(name)
            );
            Err(Error::unavailable(codes::NOT_READY, message).hint("nothing was done; try again"))
        }
        location => Ok(location),
    }
}

/// A database of the configuration, or this node's copy of a placed one, for a request about that copy.
pub(super) async fn own_copy(node: &Node, name: &str) -> Result<Option<Database>> {
    match (node.databases.get(name), node.placed.get()) {
        (Some(database), _) => Ok(Some(database.clone())),
        (None, Some(placed)) => placed.open_here(name).await.map(Some),
        (None, None) => Ok(None),
    }
}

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
        copies = match node.placed.locate(name, left).await? {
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
    #[cfg(feature = "planted")]
    if crate::planted("relayed-twice") {
        let _ = try_members(node, name, copies.clone(), send).await;
    }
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
async fn send(
    node: &Arc<Node>,
    member: RemoteCopy,
    route: Route,
    head: &Parts,
    body: Bytes,
) -> ApiResult {
    let url =
        format!("{}{}", member.url, head.uri.path_and_query().map_or("", |path| path.as_str()));
    let mut request = http_client::request(head.method.clone(), &url, None, body)
        .map_err(|lost| unreachable(&member, lost))?;
    request.headers_mut().extend(headers_for_member(node, &head.headers));

    let exchange = async {
        let mut response =
            node.forwarder.client.send(request, Timeout::Idle(LONGEST_SILENCE)).await?;
        let headers = std::mem::take(&mut response.headers);
        let length = headers
            .get(CONTENT_LENGTH)
            .and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
        let status = response.status;
        let body = match length.is_some_and(|length| length <= SMALL_RESPONSE) {
            true => Body::Full(Some(response.bytes().await?).filter(|bytes| !bytes.is_empty())),
            false => stream_from(node.clone(), member.node.clone(), route, response),
        };
        Ok((status, headers, body))
    };
    let exchanged = tokio::select! {
        exchanged = exchange => exchanged,
        () = node.placed.fell_silent(&member.node) => Err(Lost::Broken("it has stopped answering".into())),
    };
    let (status, headers, body) = match exchanged {
        Ok(parts) => parts,
        Err(lost @ Lost::Broken(_)) if head.method != Method::GET => {
            return Err(outcome_unknown(&member, lost));
        }
        Err(lost) => return Err(unreachable(&member, lost)),
    };
    if let Some(why) = why_not_ready(status, &body) {
        return Err(unreachable(&member, Lost::Unreachable(why)));
    }

    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in headers.iter().filter(|(name, _)| !is_hop_by_hop(name)) {
        response.headers_mut().append(name, value.clone());
    }
    Ok(response)
}

fn why_not_ready(status: StatusCode, body: &Body) -> Option<String> {
    let (StatusCode::SERVICE_UNAVAILABLE, Body::Full(Some(bytes))) = (status, body) else {
        return None;
    };
    let refusal: serde_json::Value = serde_json::from_slice(bytes).ok()?;
    let error = &refusal["error"];
    (error["code"] == codes::NOT_READY)
        .then(|| error["message"].as_str().unwrap_or_default().to_owned())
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
            () = node.placed.fell_silent(&member) => Err(io::ErrorKind::TimedOut.into()),
            _ = stage.wait_for(must_end) => Err(io::ErrorKind::ConnectionAborted.into()),
        };
        let state = chunk.is_ok().then_some((node, member, response));
        Some((chunk, state))
    };
    Body::Relayed(stream::unfold(Some((node, member, response)), next).boxed())
}

pub(super) fn unreachable(member: &RemoteCopy, lost: Lost) -> Error {
    let message = format!("{}, which has the database, cannot serve it: {lost}", member.node);
    Error::unavailable(codes::WRITER_UNAVAILABLE, message)
        .hint("nothing was done; try again, and see `syncline cluster status` if it lasts")
}

fn outcome_unknown(member: &RemoteCopy, lost: Lost) -> Error {
    let message = format!(
        "the connection to {}, which has the database, broke before it answered",
        member.node
    );
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
        .hint(
            "it may have been written; with an Idempotency-Key the same request can be sent again",
        )
        .source(lost)
}
