//! Cancels a session's statement, and waits until the server has processed the request.
//!
//! A cancel request has its own connection, and hits whichever statement is running when the server gets to it. It can
//! even hit two, because the server signals first the session's process and then its process group. The server closes the
//! connection after both signals, so libpq waits for that. The driver does not wait, so the connection is made here.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::CancelToken;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::address::{ServerAddress, socket_path};
use super::place::PostgresPlace;
use super::session::PostgresSession;
use crate::net;

/// Returns whether the request has been processed. If not, the session must not be used again.
pub fn cancel_statement(place: &PostgresPlace, session: &PostgresSession) -> bool {
    let Ok(tls) = place.current().connector() else { return false };
    let token = session.client.cancel_token();
    let request = async {
        match &session.address {
            ServerAddress::Tcp { name, address } => {
                send(token, tls, name, TcpStream::connect(address).await?).await
            }
            ServerAddress::Unix { folder, port } => {
                send(token, tls, "", UnixStream::connect(socket_path(folder, *port)).await?).await
            }
        }
    };
    matches!(net::wait(place.limit(), request), Some(Ok(())))
}

async fn send<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    token: CancelToken,
    mut tls: MakeRustlsConnect,
    host_name: &str,
    socket: S,
) -> io::Result<()> {
    let Ok(tls) = MakeTlsConnect::<S>::make_tls_connect(&mut tls, host_name);
    token.cancel_query_raw(AwaitClose(socket), tls).await.map_err(io::Error::other)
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
