//! SQL over a WebSocket: many streams over one connection, requests sent without waiting for answers.
//!
//! ```text
//! message ──▶ meter ──▶ transport ──▶ event_loop ──▶ queues ──▶ execute ──▶ local session, or the writer
//! ```
//!
//! Each stream has a queue. Its requests run in order, streams run concurrently, and responses leave when ready.
//!
//! A client chooses the ids of its streams, cursors and stored SQL, and uses them before it knows whether they were
//! opened. A request for an unknown stream fails alone, whereas a malformed message closes the connection.
//!
//! A connection is one task, and requests are futures within it. They run on the sessions' threads, so a slow
//! statement delays only its stream, and closing the connection cancels everything. When the [`queues`] or the output
//! are full, the task stops reading.
//!
//! A stream counts as any other of the node, and lasts as long as its connection; but a transaction or a cursor
//! that idles is ended as over HTTP, and [`recovery`] says how the stream continues. One that went to
//! the writer lives there under a baton, and the writer is told now and then that it is still wanted.
//!
//! A connection to a [`placed`] database is tied to one copy, which may be at another node.
//!
//! # What is left out
//!
//! `hrana3-protobuf`, since no SDK asks for it alone; compression. `Idempotency-Key` belongs to one request, and
//! the headers of the upgrade go with all of them: it is refused there.

mod cursor;
mod event_loop;
mod execute;
mod message;
mod meter;
mod placed;
mod queues;
mod recovery;
mod transport;

use std::sync::Arc;

use futures_util::FutureExt;
use hyper::StatusCode;
use hyper::header::{
    CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use hyper::http::request::Parts;
use hyper::upgrade::OnUpgrade;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::auth::guard::bearer;
use crate::http::handler::ApiRequest;
use crate::http::headers;
use crate::http::reply::{self, ApiResult, Body, Response};
use crate::node::Node;
use event_loop::{EventLoop, LoopState};
use message::HranaVersion;
use transport::Transport;

/// Whether a request wants to go on as a WebSocket.
pub(crate) fn is_wanted(head: &Parts) -> bool {
    let upgrade = head.headers.get(UPGRADE).and_then(|to| to.to_str().ok());
    upgrade.is_some_and(|to| to.eq_ignore_ascii_case("websocket"))
}

/// Answers the request to go on as a WebSocket to the database called `name`, or to the one at the root.
pub(crate) async fn answer(node: &Arc<Node>, name: Option<&str>, call: ApiRequest) -> ApiResult {
    let ApiRequest { mut head, principal, connection, .. } = call;
    let options = headers::options(&head.headers)?;
    if options.request.is_some() {
        return Err(Error::invalid(
            codes::IDEMPOTENCY_KEY_AMBIGUOUS,
            "an Idempotency-Key came with a whole connection, not with one request",
        )
        .hint("send a write that needs one to /v2/pipeline"));
    }
    let token = bearer(&head.headers).map(str::to_owned);
    let asks_later = token.is_none() && node.guard.authenticate(None).is_err();
    let placed_name = name.filter(|name| {
        !node.databases.configured().contains_key(*name) && node.placed.get().is_some()
    });
    let is_placed = placed_name.is_some();
    if name.is_none() {
        node.learn_of_tenants(&head.headers).await?;
    }
    let mut location = None;
    // A client that authenticates later is checked then, so that it cannot probe for databases.
    match placed_name {
        _ if asks_later => {}
        Some(name) => location = Some(placed::locate(node, name, &principal, &head.headers).await?),
        None => drop(node.database_for_sql(name, &principal, &head.headers)?),
    }
    let agreed = negotiate(&head.headers)?;
    let (response, upgrade) = switch(&mut head, agreed)?;
    let (node, name, going) = (node.clone(), name.map(str::to_owned), connection.clone());
    let event_loop = async move {
        let Ok(upgraded) = upgrade.await else { return };
        let mut event_loop = EventLoop {
            transport: Transport::new(upgraded, &node).await,
            version: agreed.unwrap_or(HranaVersion::Hrana1),
            connection: going,
            texts: node.streams.texts(),
            node,
            name,
            headers: head.headers,
            options,
            token,
            caller: None,
            placed: None,
            state: LoopState::default(),
        };
        if is_placed {
            return placed::serve(event_loop, location).await;
        }
        // Without a token it may fail: then a `hello` has to bring one.
        let _ = event_loop.identify();
        event_loop.run().await;
    };
    connection.continue_as(event_loop.boxed());
    Ok(response)
}

/// The newest version that the client offers; none if it offers none at all, which means the oldest.
fn negotiate(headers: &HeaderMap) -> Result<Option<HranaVersion>> {
    let offered = headers.get_all(SEC_WEBSOCKET_PROTOCOL);
    let offered = offered.iter().filter_map(|value| value.to_str().ok());
    let offered: Vec<&str> = offered.flat_map(|value| value.split(',')).map(str::trim).collect();
    let offers =
        |version: &HranaVersion| offered.iter().any(|o| o.eq_ignore_ascii_case(version.name()));
    if offered.is_empty() {
        return Ok(None);
    }
    HranaVersion::ALL.into_iter().find(offers).map(Some).ok_or_else(|| {
        reply::not_implemented(
            "none of the WebSocket subprotocols that were offered is supported",
            "offer hrana3, hrana2 or hrana1: the JSON forms of the protocol",
        )
    })
}

/// Accepts a WebSocket that carries another protocol.
pub(crate) fn switch_to_socket(head: &mut Parts) -> Result<(Response, OnUpgrade)> {
    switch(head, None)
}

/// The response after which the connection is a WebSocket.
fn switch(head: &mut Parts, agreed: Option<HranaVersion>) -> Result<(Response, OnUpgrade)> {
    let invalid = |what: &str| {
        Error::invalid(
            codes::WEBSOCKET_INVALID,
            format!("this is not a WebSocket handshake: {what}"),
        )
        .hint("connect with a WebSocket client (version 13, over HTTP/1.1)")
    };
    if head.headers.get(SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
        return Err(invalid("Sec-WebSocket-Version is not 13"));
    }
    let key = head.headers.get(SEC_WEBSOCKET_KEY);
    let key = key.ok_or_else(|| invalid("it has no Sec-WebSocket-Key"))?;
    let accept = derive_accept_key(key.as_bytes());
    let upgrade = head.extensions.remove::<OnUpgrade>();
    let upgrade = upgrade.ok_or_else(|| invalid("`Connection` does not ask for an upgrade"))?;
    let mut response = Response::new(Body::Full(None));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let mut put = |name: HeaderName, value: &str| {
        let value = HeaderValue::from_str(value).expect("plain text");
        response.headers_mut().insert(name, value);
    };
    put(CONNECTION, "upgrade");
    put(UPGRADE, "websocket");
    put(SEC_WEBSOCKET_ACCEPT, &accept);
    if let Some(version) = agreed {
        put(SEC_WEBSOCKET_PROTOCOL, version.name());
    }
    Ok((response, upgrade))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreed(offers: &[&'static str]) -> Option<Option<HranaVersion>> {
        let pair = |offer: &&'static str| (SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(offer));
        let mut headers = HeaderMap::new();
        for (name, value) in offers.iter().map(pair) {
            headers.append(name, value);
        }
        negotiate(&headers).ok()
    }

    #[test]
    fn the_newest_version_that_both_speak_is_agreed_on() {
        assert_eq!(agreed(&["hrana1, hrana2"]), Some(Some(HranaVersion::Hrana2)));
        assert_eq!(
            agreed(&["hrana3-protobuf", "HRANA3 ,hrana1"]),
            Some(Some(HranaVersion::Hrana3))
        );
        assert_eq!(agreed(&["hrana1"]), Some(Some(HranaVersion::Hrana1)));
        assert_eq!(agreed(&[]), Some(None), "the first clients did not say");
        assert_eq!(agreed(&["hrana3-protobuf"]), None);
        assert_eq!(agreed(&["chat"]), None);
    }
}
