//! Opens a WebSocket to another node.

use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, Method, StatusCode};
use tokio_tungstenite::tungstenite::Error as WireError;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};
use tower_service::Service;

use super::silence::ReadTimeout;
use crate::net::Peers;
use crate::net::http::{Connector, HttpSocket, Lost, TIMED_OUT};
use crate::net::plain_link::REFUSED;

pub type PeerSocket = WebSocketStream<Box<dyn HttpSocket>>;

/// The library clears its read buffer before every read, so a large one slows small messages down.
pub fn config(largest_message: usize) -> WebSocketConfig {
    let limit = Some(largest_message);
    WebSocketConfig::default()
        .read_buffer_size(16 << 10)
        .max_message_size(limit)
        .max_frame_size(limit)
}

/// Connects to `path` at the node `url`, with this node's token. The connection fails once nothing has arrived
/// for `silence`, which also limits the handshake.
pub async fn connect(
    url: &str,
    path: &str,
    peers: &Peers,
    largest_message: usize,
    silence: Duration,
) -> Result<PeerSocket, Lost> {
    let address = format!("{url}{path}");
    let (plain, _) =
        super::request(Method::GET, &address, peers.token(), Bytes::new())?.into_parts();
    connect_with(&address, plain.headers, peers, largest_message, silence).await
}

/// The same with the headers of a client, and without this node's token.
pub async fn connect_with(
    address: &str,
    headers: HeaderMap,
    peers: &Peers,
    largest_message: usize,
    silence: Duration,
) -> Result<PeerSocket, Lost> {
    let guard = |socket| Box::new(ReadTimeout::new(socket, silence)) as Box<dyn HttpSocket>;
    tokio::time::timeout(silence, open(address, headers, peers, config(largest_message), guard))
        .await
        .unwrap_or_else(|_| Err(Lost::Unreachable(TIMED_OUT.into())))
}

/// Makes the handshake of [`connect`], and returns the bare connection. The other node must send nothing first. The
/// caller limits the time.
pub async fn tunnel(url: &str, path: &str, peers: &Peers) -> Result<Box<dyn HttpSocket>, Lost> {
    let address = format!("{url}{path}");
    let (plain, _) =
        super::request(Method::GET, &address, peers.token(), Bytes::new())?.into_parts();
    Ok(open(&address, plain.headers, peers, config(0), |socket| socket).await?.into_inner())
}

async fn open(
    address: &str,
    headers: HeaderMap,
    peers: &Peers,
    config: WebSocketConfig,
    guard: impl FnOnce(Box<dyn HttpSocket>) -> Box<dyn HttpSocket>,
) -> Result<PeerSocket, Lost> {
    let (plain, _) = super::request(Method::GET, address, None, Bytes::new())?.into_parts();
    if peers.plain_links().refuses(&plain.uri, &headers) {
        return Err(Lost::Untrusted(REFUSED.into()));
    }
    let mut upgrade =
        address.replacen("http", "ws", 1).into_client_request().map_err(handshake_failed)?;
    upgrade.headers_mut().extend(headers);
    let socket = Connector::new(peers.clone(), None).call(plain.uri).await?.into_inner();
    let opened = client_async_with_config(upgrade, guard(Box::new(socket)), Some(config)).await;
    Ok(opened.map_err(handshake_failed)?.0)
}

fn handshake_failed(error: WireError) -> Lost {
    let WireError::Http(response) = &error else { return Lost::Unreachable(error.to_string()) };
    let body =
        serde_json::from_slice::<serde_json::Value>(response.body().as_deref().unwrap_or_default());
    let message = body.ok().and_then(|body| Some(format!(": {}", body["message"].as_str()?)));
    Lost::Unreachable(format!("it answers {}{}", response.status(), message.unwrap_or_default()))
}

/// Whether this message of a failed [`connect`] says that the other node has refused this node's token.
pub fn is_token_refused(message: &str) -> bool {
    // After several wrong tokens, a node answers 429.
    [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::TOO_MANY_REQUESTS]
        .iter()
        .any(|status| message.contains(&format!("it answers {status}")))
}
