//! The accept loop, and the task that serves one connection.
//!
//! At shutdown an idle connection closes at once, and a busy one after its response. An upgraded connection goes on
//! in the same task, so it keeps its slot, its stall timeout and its part in the shutdown.

use std::convert::Infallible;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::http::connection::{Connection, Stage};
use super::http::limits::HttpLimits;
use super::http::routes::Door;
use super::http::stall::Stall;
use super::node::Node;
use super::{dispatch, metrics};

/// Accepts until the node drains; the listener closes with it. Whoever answers keeps a clone of
/// `answering`.
pub(super) async fn accept(
    listener: TcpListener,
    door: Door,
    node: Arc<Node>,
    answering: mpsc::Sender<Infallible>,
) {
    let mut stage = node.stage.clone();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stage.wait_for(|stage| *stage != Stage::Serving) => return,
        };
        match accepted {
            Ok((stream, from)) => welcome((stream, from.ip()), door, &node, &answering),
            Err(error) => {
                // Out of file descriptors, most likely: closing a connection frees one.
                tracing::warn!(%error, "a connection could not be accepted");
                node.connections.make_room();
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    }
}

fn welcome(
    (stream, peer): (TcpStream, IpAddr),
    door: Door,
    node: &Arc<Node>,
    answering: &mpsc::Sender<Infallible>,
) {
    let local = stream.local_addr().ok().map(|address| address.ip());
    // A client that waits for an answer waits for the last packet too.
    let _ = stream.set_nodelay(true);
    let Some(connection) = node.connections.admit(local, Some(peer)) else {
        metrics::refused("CONNECTIONS_FULL");
        let _ = stream.try_write(FULL);
        return;
    };
    let (node, answering) = (node.clone(), answering.clone());
    tokio::spawn(async move {
        match &node.tls {
            None => serve(stream, door, &node, &connection).await,
            Some(tls) => {
                let hello = tls.acceptor().accept(stream);
                // Whoever does not speak TLS, or not in time, gets no answer that it could read.
                if let Some(stream) = greeted(hello, &node, &connection).await {
                    serve(stream, door, &node, &connection).await;
                }
            }
        }
        node.connections.leave(&connection);
        drop(answering);
    });
}

/// What a connection goes on as after `hello`, unless that fails or takes too long. Until then it is idle: nobody waits
/// for an answer, so when it is called it goes.
async fn greeted<S>(
    hello: impl Future<Output = std::io::Result<S>>,
    node: &Node,
    connection: &Connection,
) -> Option<S> {
    tokio::select! {
        hello = tokio::time::timeout(node.limits.head_timeout, hello) => hello.ok()?.ok(),
        () = connection.called() => None,
    }
}

const FULL: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\
content-type: application/json\r\ncontent-length: 137\r\n\r\n\
{\"error\":{\"code\":\"CONNECTIONS_FULL\",\"message\":\"all connections of this node are busy\",\
\"hint\":\"try again; use keep-alive\",\"retry\":\"yes\"}}\n";

async fn serve<S>(stream: S, door: Door, node: &Arc<Node>, connection: &Arc<Connection>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_http(stream, door, node, connection).await;
    if let Some(upgraded) = connection.take_continuation() {
        upgraded.await;
    }
}

async fn serve_http<S>(stream: S, door: Door, node: &Arc<Node>, connection: &Arc<Connection>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let answer =
        |request: hyper::Request<Incoming>| dispatch::answer(node, door, connection, request);
    let HttpLimits { head_timeout, stall_timeout, .. } = node.limits;
    let io = TokioIo::new(Stall::new(stream, stall_timeout));
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(head_timeout)
        .max_buf_size(64 << 10)
        .serve_connection(io, service_fn(answer))
        .with_upgrades();
    tokio::pin!(served);
    loop {
        tokio::select! {
            biased;
            _ = served.as_mut() => return,
            () = connection.called() => match *node.stage.borrow() {
                Stage::Draining => served.as_mut().graceful_shutdown(),
                Stage::Ended => return,
                Stage::Serving if node.connections.gives_way(connection) => return,
                Stage::Serving => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_has_the_length_it_says() {
        let text = std::str::from_utf8(FULL).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("content-length: {}", body.len())), "{}", body.len());
    }
}
