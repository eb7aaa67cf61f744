//! A connection whose incoming bytes wait at the gate. It knows nothing of HTTP, so the rule is the same for a status line,
//! a part of a body and a WebSocket's frame.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use syncline_base::error::Result;
use syncline_base::net::http::HttpSocket;
use syncline_engine::Gate;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Nothing more is read while bytes wait. A large response takes one wait for so many bytes, if the file keeps changing.
const MAX_HELD_BYTES: usize = 1 << 20;
const READ_BYTES: usize = 16 << 10;

/// Ends a connection's incoming bytes after those that are held.
#[derive(Default)]
pub(super) struct Cut {
    is_cut: AtomicBool,
    reader: AtomicWaker,
}

impl Cut {
    pub fn cut(&self) {
        self.is_cut.store(true, Ordering::Release);
        self.reader.wake();
    }

    pub fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Acquire)
    }
}

enum Incoming {
    /// These bytes may go. If there are none, the socket is read.
    Passed(Bytes),
    /// No bytes stand for the end of the stream, which can complete a response too.
    Waiting(Bytes, BoxFuture<'static, Result<()>>),
    Refused,
}

pub(super) struct HeldStream {
    socket: Box<dyn HttpSocket>,
    /// None for a tunnel, whose bytes have passed the leader's gate.
    gate: Option<Gate>,
    cut: Arc<Cut>,
    incoming: Incoming,
    /// The socket has failed after the held bytes. It reports that only once.
    was_reset: bool,
}

impl HeldStream {
    pub fn new(socket: Box<dyn HttpSocket>, gate: Option<Gate>, cut: Arc<Cut>) -> HeldStream {
        HeldStream { socket, gate, cut, incoming: Incoming::Passed(Bytes::new()), was_reset: false }
    }

    /// Adds what else has arrived, so that it shares the wait.
    fn read_ahead(&mut self, context: &mut Context<'_>, held: &mut Vec<u8>) {
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        while held.len() < MAX_HELD_BYTES {
            let mut more = ReadBuf::uninit(&mut space);
            match Pin::new(&mut self.socket).poll_read(context, &mut more) {
                Poll::Ready(Ok(())) if !more.filled().is_empty() => held.extend(more.filled()),
                ended => {
                    self.was_reset = matches!(ended, Poll::Ready(Err(_)));
                    return;
                }
            }
        }
    }
}

impl AsyncRead for HeldStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            match &mut this.incoming {
                Incoming::Refused => return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
                Incoming::Waiting(bytes, pass) => {
                    if let Err(error) = ready!(pass.poll_unpin(context)) {
                        this.incoming = Incoming::Refused;
                        return Poll::Ready(Err(io::Error::other(error.message().to_owned())));
                    }
                    let is_end = bytes.is_empty();
                    this.incoming = Incoming::Passed(std::mem::take(bytes));
                    if is_end {
                        return Poll::Ready(Ok(()));
                    }
                }
                Incoming::Passed(bytes) if !bytes.is_empty() => {
                    let length = bytes.len().min(out.remaining());
                    out.put_slice(&bytes[..length]);
                    bytes.advance(length);
                    return Poll::Ready(Ok(()));
                }
                Incoming::Passed(_) => {
                    if this.was_reset {
                        return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
                    }
                    this.cut.reader.register(context.waker());
                    if this.cut.is_cut() {
                        return Poll::Ready(Ok(()));
                    }
                    // The bytes come first, and the look at the files second.
                    let start = out.filled().len();
                    ready!(Pin::new(&mut this.socket).poll_read(context, out))?;
                    let Some(gate) = this.gate.as_ref().filter(|gate| !gate.is_clear()).cloned()
                    else {
                        return Poll::Ready(Ok(()));
                    };
                    let mut held = out.filled()[start..].to_vec();
                    out.set_filled(start);
                    if !held.is_empty() {
                        this.read_ahead(context, &mut held);
                    }
                    this.incoming =
                        Incoming::Waiting(held.into(), async move { gate.pass().await }.boxed());
                }
            }
        }
    }
}

impl AsyncWrite for HeldStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
