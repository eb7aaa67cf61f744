//! The HTTP/1 exchange on one connection, for a node's ports and for published ones.

use std::convert::Infallible;
use std::sync::Arc;

use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::HttpService;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};

use super::connection::{ClientConnection, Connections, ServerStage};
use super::limits::HttpLimits;
use super::stall::WriteTimer;

/// Answers the requests of one connection, until it closes, is upgraded, or must end.
pub(crate) async fn serve_http<S, A>(
    stream: S,
    answer: A,
    (limits, buffer_bytes): (&HttpLimits, usize),
    stage: impl Fn() -> ServerStage,
    connections: &Connections,
    connection: &Arc<ClientConnection>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: HttpService<Incoming, Error = Infallible, ResBody: 'static>,
    <A::ResBody as Body>::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let io = TokioIo::new(WriteTimer::around(stream, limits.stall_timeout));
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_timeout)
        .max_buf_size(buffer_bytes)
        .serve_connection(io, answer)
        .with_upgrades();
    tokio::pin!(served);
    loop {
        tokio::select! {
            biased;
            _ = served.as_mut() => return,
            () = connection.notified() => match stage() {
                ServerStage::Draining => served.as_mut().graceful_shutdown(),
                ServerStage::Ended => return,
                ServerStage::Serving if connections.must_close(connection) => return,
                ServerStage::Serving => {}
            }
        }
    }
}
