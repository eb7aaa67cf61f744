//! Cancels a session's statement, and waits until the server has processed the request.
//!
//! A cancel request has its own connection, and hits whichever statement is running when the server gets to it. It can
//! even hit two, because the server signals first the session's process and then its process group. The server closes the
//! connection after both signals, so libpq waits for that. The driver does not wait, so the connection is made here.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::join_all;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio::time::timeout;
use tokio_postgres::config::Host;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{CancelToken, Client};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::place::{PostgresPlace, socket_path};
use crate::net;

/// Returns whether the request has been processed. If not, the session must not be used again.
///
/// The driver does not tell which of the URL's addresses the session uses, so each address gets the request. A server
/// ignores a request with a key that it does not know.
pub(crate) fn cancel_statement(place: &PostgresPlace, client: &Client) -> bool {
    let place = place.current();
    let Ok(tls) = place.connector() else { return false };
    let request = CancelRequest { place: &place, token: client.cancel_token(), tls };
    let hosts = (0..place.config().get_hosts().len()).map(|index| request.send_to_host(index));
    // The limit applies once to connecting, and once to the request.
    let outcomes = net::wait(2 * place.limit(), join_all(hosts)).unwrap_or_default().concat();
    outcomes.contains(&CancelOutcome::Processed) && !outcomes.contains(&CancelOutcome::Unknown)
}

#[derive(Clone, Copy, PartialEq)]
enum CancelOutcome {
    NotSent,
    Processed,
    /// The request may still arrive.
    Unknown,
}

struct CancelRequest<'a> {
    place: &'a PostgresPlace,
    token: CancelToken,
    tls: MakeRustlsConnect,
}

impl CancelRequest<'_> {
    async fn send_to_host(&self, index: usize) -> Vec<CancelOutcome> {
        let config = self.place.config();
        let port = self.place.port(index);
        let name = match &config.get_hosts()[index] {
            Host::Tcp(name) => name.as_str(),
            Host::Unix(folder) => {
                let path = socket_path(folder, port);
                return vec![self.send("", UnixStream::connect(path)).await];
            }
        };
        let addresses = match config.get_hostaddrs().get(index) {
            Some(ip) => vec![SocketAddr::new(*ip, port)],
            None => lookup_host((name, port)).await.into_iter().flatten().collect(),
        };
        join_all(addresses.iter().map(|address| self.send(name, TcpStream::connect(address)))).await
    }

    async fn send<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        host_name: &str,
        connect: impl Future<Output = io::Result<S>>,
    ) -> CancelOutcome {
        let Ok(Ok(socket)) = timeout(self.place.limit(), connect).await else {
            return CancelOutcome::NotSent;
        };
        let Ok(tls) = MakeTlsConnect::<S>::make_tls_connect(&mut self.tls.clone(), host_name);
        match self.token.cancel_query_raw(AwaitClose(socket), tls).await {
            Ok(()) => CancelOutcome::Processed,
            Err(_) => CancelOutcome::Unknown,
        }
    }
}

/// A socket whose `shutdown` waits for the server to close the connection. The driver calls it after the request.
struct AwaitClose<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for AwaitClose<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for AwaitClose<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut discarded = [0; 256];
        loop {
            let mut buffer = ReadBuf::new(&mut discarded);
            match ready!(self.as_mut().poll_read(cx, &mut buffer)) {
                Ok(()) if !buffer.filled().is_empty() => {}
                // The server does not read the closing message of TLS, so its close can be a reset.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {
                    return Poll::Ready(Ok(()));
                }
                closed => return Poll::Ready(closed),
            }
        }
    }
}
