//! A WebSocket to a placed database. It is served by this node's copy, or relayed message by message to a member.
//!
//! It ends with `1013` (try again) when that copy is dropped or moved, or has had no leader for `limits.forward_wait`.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, SEC_WEBSOCKET_PROTOCOL};
use syncline_base::buffers::Share;
use syncline_base::error::{Error, Result};
use syncline_base::net::forward::not_started;
use syncline_base::net::http_client::websocket::{self, PeerSocket};
use syncline_engine::{Database, Location, RemoteCopy, WantedCopy};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes};

use super::event_loop::{CLOSE_TIMEOUT, EventLoop, HELLO_TIMEOUT, Next, shutting_down};
use super::message::{ClientMessage, MessageType, hello};
use super::transport::{CloseReason, Received};
use crate::auth::principal::Principal;
use crate::http::connection::ServerStage;
use crate::http::routes::Route;
use crate::http::shares::Priority;
use crate::node::Node;
use crate::relay::{self, LONGEST_SILENCE};

/// A message, and its share of the node's buffers.
type Text = (Utf8Bytes, Share);

const LARGEST_RESPONSE: usize = 64 << 20;

pub(super) async fn locate(
    node: &Node,
    name: &str,
    principal: &Principal,
    headers: &HeaderMap,
) -> Result<Location> {
    principal.rights(name)?;
    node.locate(Some(name), Route::Socket, headers)
        .await?
        .ok_or_else(|| node.unknown(name, principal))
}

/// Waits through a failover.
pub(super) async fn ensure_serves(node: &Node, copy: &Database) -> Next {
    let wanted = WantedCopy::Serving(node.limits.forward_wait);
    match node.databases.locate(&copy.options().key(), wanted).await {
        Ok(Some(Location::Here(now))) if Arc::ptr_eq(now.shared(), copy.shared()) => Ok(()),
        Ok(Some(_)) => Err(try_again("NOT_READY: the database has moved")),
        Ok(None) => Err(try_again("DATABASE_UNKNOWN: the database was dropped")),
        Err(error) => Err(Some(CloseReason::of(&error))),
    }
}

fn try_again(why: &str) -> Option<CloseReason> {
    Some(CloseReason::new(CloseCode::Again, why))
}

/// Without a `location`, the client has yet to authenticate.
pub(super) async fn serve(mut client: EventLoop, location: Option<Location>) {
    let found = match location {
        Some(location) => Ok((location, None)),
        None => {
            locate_after_hello(&mut client).await.map(|(location, hello)| (location, Some(hello)))
        }
    };
    let ended = match found {
        Ok((Location::Here(copy), hello)) => {
            client.placed = Some(copy);
            let _ = client.identify();
            let greeted = match hello {
                Some((text, share)) => client.receive(Received::Text(text, share)).await,
                None => Ok(()),
            };
            match greeted {
                Ok(()) => return client.run().await,
                Err(reason) => reason,
            }
        }
        Ok((Location::Elsewhere(copies), hello)) => match connect(&client, copies).await {
            Ok((member, name)) => pass_messages(&mut client, member, &name, hello).await,
            Err(error) => Some(CloseReason::of(&error)),
        },
        Err(reason) => reason,
    };
    if let Some(reason) = ended {
        let close = async move {
            if client.transport.flush().await.is_ok() {
                client.transport.close(reason).await;
            }
        };
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }
}

/// Nothing is opened for a client that has shown no token.
async fn locate_after_hello(client: &mut EventLoop) -> Next<(Location, Text)> {
    let no_hello = || {
        Some(CloseReason::new(
            CloseCode::Policy,
            "AUTH_REQUIRED: the connection did not begin with a valid hello in time",
        ))
    };
    let first = async {
        loop {
            match client.transport.receive().await {
                Received::Text(text, share) => return Ok((text, share)),
                Received::Keepalive => {}
                Received::End(reason) => return Err(reason),
            }
        }
    };
    let within = client.node.limits.head_timeout.min(HELLO_TIMEOUT);
    let (text, share) = timeout(within, first).await.map_err(|_| no_hello())??;
    let message = ClientMessage::parse(&text)
        .ok()
        .filter(|it| it.kind == MessageType::Hello)
        .ok_or_else(no_hello)?;
    client.token = message.jwt.map(|jwt| jwt.0.trim().to_owned());

    let (node, name) = (&client.node, client.name.as_deref().unwrap_or_default());
    let located = match node.guard.login(client.token.as_deref(), client.connection.peer) {
        Ok(principal) => locate(node, name, &principal, &client.headers).await,
        Err(error) => Err(error),
    };
    located.map(|location| (location, (text, share))).map_err(|error: Error| {
        let reason =
            CloseReason::new(CloseCode::Policy, format!("{}: {}", error.code(), error.message()));
        client.transport.send(hello(&Err(error)));
        Some(reason)
    })
}

/// Returns the socket, and the name of its node.
fn connect(
    client: &EventLoop,
    copies: Vec<RemoteCopy>,
) -> impl Future<Output = Result<(PeerSocket, String)>> + use<> {
    let (node, name) = (client.node.clone(), client.name.clone().unwrap_or_default());
    let mut headers = relay::headers_for_member(&node, &client.headers);
    headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(client.version.name()));
    let bearer = client
        .token
        .as_ref()
        .and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
    headers.extend(bearer.map(|bearer| (Some(AUTHORIZATION), bearer)));
    async move {
        let (node, name, headers) = (&node, &name, &headers);
        let attempt = |member: RemoteCopy| async move {
            let address = format!("{}/{name}", member.url);
            let open = websocket::connect_with(
                &address,
                headers.clone(),
                &node.peers,
                LARGEST_RESPONSE,
                LONGEST_SILENCE,
            );
            // The handshake carries no request, so nothing has run if it fails.
            match timeout(node.limits.forward_wait, open).await {
                Ok(Ok(socket)) => Ok((socket, member.node)),
                Ok(Err(lost)) => Err(not_started(&member.url, lost)),
                Err(_) => Err(not_started(&member.url, "the node does not answer")),
            }
        };
        relay::try_members(node, name, copies, attempt).await
    }
}

/// Returns why the client's connection is closed; none if the client is gone.
async fn pass_messages(
    client: &mut EventLoop,
    member: PeerSocket,
    name: &str,
    hello: Option<Text>,
) -> Option<CloseReason> {
    let (node, connection) = (client.node.clone(), client.connection.clone());
    let database = client.name.as_deref().unwrap_or_default();
    let transport = &mut client.transport;
    transport.trust(node.limits.body);
    let (mut to_member, mut from_member) = member.split();
    // The member stops reading while its responses are not read, so the two directions must not wait for each other.
    let (upward, mut queued) = mpsc::channel::<Text>(1);
    let mut unanswered = usize::from(hello.is_some_and(|hello| upward.try_send(hello).is_ok()));
    let mut sending = std::pin::pin!(async {
        while let Some((text, _share)) = queued.recv().await
            && to_member.send(Message::Text(text)).await.is_ok()
        {}
        // The other direction says why.
        std::future::pending::<()>().await
    });
    let mut fell_silent = node.databases.fell_silent(name);
    let lost = || try_again("OUTCOME_UNKNOWN: the connection to the node with the database broke");
    let mut busy = None;
    loop {
        let stage = *node.stage.borrow();
        if stage == ServerStage::Ended || (stage == ServerStage::Draining && unanswered == 0) {
            return Some(shutting_down());
        }
        busy = (unanswered > 0).then(|| busy.take().unwrap_or_else(|| connection.busy()));
        tokio::select! {
            (place, received) = async { (upward.reserve().await, transport.receive().await) }, if stage == ServerStage::Serving => match received {
                Received::Text(text, share) => {
                    // Only the member knows whether a transaction is open, and it applies the usual share if not.
                    if let Err(error) = node.claim_connection(database, Priority::Unblocking, &connection) {
                        return Some(CloseReason::of(&error));
                    }
                    place.expect("the receiver outlives this loop").send((text, share));
                    unanswered += 1;
                }
                Received::Keepalive => {}
                Received::End(reason) => return reason,
            },
            message = from_member.next() => match message {
                Some(Ok(Message::Text(text))) => {
                    transport.send(Bytes::from(text));
                    unanswered = unanswered.saturating_sub(1);
                }
                Some(Ok(Message::Ping(_))) => transport.ping(),
                Some(Ok(Message::Close(Some(frame)))) => return Some(CloseReason::new(frame.code, frame.reason.as_str())),
                Some(Ok(Message::Close(None)) | Err(_)) | None => return lost(),
                Some(Ok(_)) => {}
            },
            () = connection.notified() => if stage == ServerStage::Serving && node.connections.must_close(&connection) {
                return try_again("CONNECTIONS_FULL: an idle connection made room for another");
            },
            () = &mut sending => {}
            () = &mut fell_silent => return lost(),
        }
        if transport.is_unflushed() {
            timeout(LONGEST_SILENCE, transport.flush()).await.ok()?.ok()?;
        }
    }
}
