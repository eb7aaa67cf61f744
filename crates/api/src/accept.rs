//! The accept loop, and the task that serves one connection.
//!
//! At shutdown an idle connection closes at once, and a busy one after its response. An upgraded connection goes on
//! in the same task, so it keeps its slot, its stall timeout and its part in the shutdown.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use hyper::service::service_fn;
use syncline_base::codes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::http::connection::{ClientConnection, FULL, ServerStage};
use super::http::repoll::repolled;
use super::http::routes::Listener;
use super::http::serve::serve_http;
use super::node::Node;
use super::{dispatch, metrics};

/// Accepts connections until the node drains. Each connection's task holds a clone of `answering`.
pub(super) async fn accept(
    socket: TcpListener,
    listener: Listener,
    node: Arc<Node>,
    answering: mpsc::Sender<Infallible>,
) {
    let mut stage = node.stage.clone();
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            // The port must be free by the time that the server counts as stopped.
            _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => return drop(socket),
        };
        match accepted {
            Ok((stream, from)) => admit((stream, from.ip()), listener, &node, &answering),
            Err(error) => {
                // Out of file descriptors, most likely: closing a connection frees one.
                tracing::warn!(%error, "a connection could not be accepted");
                node.connections.make_room();
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    }
}

fn admit(
    (stream, peer): (TcpStream, IpAddr),
    listener: Listener,
    node: &Arc<Node>,
    answering: &mpsc::Sender<Infallible>,
) {
    let local = stream.local_addr().ok().map(|address| address.ip());
    // Nagle's algorithm would delay a response's last packet.
    let _ = stream.set_nodelay(true);
    let Some(connection) = node.connections.admit(listener, local, Some(peer)) else {
        metrics::refused(codes::CONNECTIONS_FULL);
        let _ = stream.try_write(FULL);
        return;
    };
    let (node, answering) = (node.clone(), answering.clone());
    tokio::spawn(async move {
        match &node.tls {
            None => serve(stream, listener, &node, &connection).await,
            Some(tls) => {
                let hello = tls.acceptor().accept(stream);
                // After a failed handshake the client could not read a response.
                if let Some(stream) = handshake(hello, &node, &connection).await {
                    serve(stream, listener, &node, &connection).await;
                }
            }
        }
        node.connections.leave(&connection);
        drop(answering);
    });
}

/// Completes the TLS handshake. Until then the connection counts as idle, and closes when it is notified.
async fn handshake<S>(
    hello: impl Future<Output = std::io::Result<S>>,
    node: &Node,
    connection: &ClientConnection,
) -> Option<S> {
    tokio::select! {
        hello = tokio::time::timeout(node.limits.head_timeout, hello) => hello.ok()?.ok(),
        () = connection.notified() => None,
    }
}

async fn serve<S>(
    stream: S,
    listener: Listener,
    node: &Arc<Node>,
    connection: &Arc<ClientConnection>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let answer = service_fn(|request| dispatch::answer(node, listener, connection, request));
    let Node { limits, connections, stage, .. } = &**node;
    let stage = || *stage.borrow();
    repolled(serve_http(stream, answer, (limits, 64 << 10), stage, connections, connection)).await;
    if let Some(upgraded) = connection.take_continuation() {
        upgraded.await;
    }
}
