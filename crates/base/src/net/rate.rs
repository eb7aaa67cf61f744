//! A limit on bytes per second, and a socket that obeys it.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::{stop, timer};

/// Data passes in slices of a tenth of a second. An idle period earns credit for one slice, and no more.
const SLICES_PER_SECOND: u64 = 10;
const SLICE: Duration = Duration::from_millis(1000 / SLICES_PER_SECOND);

/// Unlimited by default. Clones share the limit and the budget.
#[derive(Clone, Default)]
pub struct RateLimit(Arc<Budget>);

#[derive(Default)]
struct Budget {
    /// 0 means no limit.
    bytes_per_second: AtomicU64,
    /// When the recorded bytes will have passed at that rate.
    due: Mutex<Option<Instant>>,
}

impl RateLimit {
    pub fn set(&self, bytes_per_second: Option<u64>) {
        self.0.bytes_per_second.store(bytes_per_second.unwrap_or(0), Ordering::Relaxed);
    }

    pub fn get(&self) -> Option<u64> {
        Some(self.0.bytes_per_second.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    fn due(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.due.lock().expect("no panic while held")
    }

    /// How many of `wanted` bytes may pass at once.
    pub fn slice(&self, wanted: usize) -> usize {
        self.get()
            .map_or(wanted, |rate| rate.div_ceil(SLICES_PER_SECOND).min(wanted as u64) as usize)
    }

    pub fn record(&self, bytes: usize) {
        let Some(rate) = self.get() else { return };
        let now = Instant::now();
        let mut due = self.due();
        let start = due.map_or(now, |due| due.max(now));
        *due = Some(start + Duration::from_secs_f64(bytes as f64 / rate as f64));
    }

    /// How long the next bytes must wait.
    pub fn delay(&self) -> Option<Duration> {
        self.get()?;
        self.due().and_then(|due| due.checked_duration_since(Instant::now() + SLICE))
    }

    /// Records bytes, and blocks until more may pass.
    pub fn pace(&self, bytes: usize) {
        self.record(bytes);
        if let Some(delay) = self.delay() {
            stop::sleep(delay);
        }
    }
}

/// Limits the sum of both directions. Delaying a read slows the peer only once the socket buffers are full, so a peer that
/// knows the limit should also pace what it sends.
pub(super) struct LimitedSocket<S> {
    socket: S,
    rate: RateLimit,
    /// One task polls both directions, so they can share a timer.
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S> LimitedSocket<S> {
    pub fn new(socket: S, rate: RateLimit) -> Self {
        LimitedSocket { socket, rate, pause: None }
    }

    fn poll_budget(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Some(delay) = self.rate.delay() {
            ready!(self.pause.insert(Box::pin(timer(delay))).as_mut().poll(context));
        }
        Poll::Ready(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.rate.get().is_none() {
            return Pin::new(&mut self.socket).poll_read(context, buffer);
        }
        ready!(self.poll_budget(context));
        let length = self.rate.slice(buffer.remaining());
        let mut slice = ReadBuf::new(buffer.initialize_unfilled_to(length));
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut slice))?;
        let read = slice.filled().len();
        buffer.advance(read);
        self.rate.record(read);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_budget(context));
        let slice = &bytes[..self.rate.slice(bytes.len())];
        let written = ready!(Pin::new(&mut self.socket).poll_write(context, slice))?;
        self.rate.record(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
