//! A stream wrapper that lets a guard inspect each read and write, and fail it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Enforces a limit on a stream. `transferred` is the number of bytes, or `Pending` if the stream is not ready.
pub trait Guard: Unpin {
    fn after_read(&mut self, _: &mut Context<'_>, _transferred: Poll<usize>) -> io::Result<()> {
        Ok(())
    }

    fn after_write(&mut self, _: &mut Context<'_>, _transferred: Poll<usize>) -> io::Result<()> {
        Ok(())
    }
}

pub struct Guarded<S, G> {
    pub stream: S,
    pub guard: G,
}

impl<S: AsyncRead + Unpin, G: Guard> AsyncRead for Guarded<S, G> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer)?;
        this.guard.after_read(context, read.map(|()| buffer.filled().len() - before))?;
        read.map(Ok)
    }
}

impl<S: AsyncWrite + Unpin, G: Guard> AsyncWrite for Guarded<S, G> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes)?;
        this.guard.after_write(context, written)?;
        written.map(Ok)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(context, pieces)?;
        this.guard.after_write(context, written)?;
        written.map(Ok)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}
