//! One request and its response, which outlive the HTTP connections that carry them.
//!
//! ```text
//! HTTP bodies ──receive──▶ request spool ──▶ worker ──append──▶ response spool ──read──▶ HTTP responses
//! ```
//!
//! Both directions are addressed by byte offset, so data that arrives twice, or late on a dead connection, is harmless.
//! [`Exchange::take_request`] returns the request only once, and therefore a write runs only once.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_sync::endpoint::Interrupt;
use syncline_sync::endpoint::wire::Fault;
use tokio::sync::Notify;

use super::spool::Spool;

/// How far a streaming worker may be ahead of its client.
const MAX_UNSENT_BYTES: u64 = 256 << 10;
/// Sent bytes that are kept for a resumption. This exceeds the socket buffers of both ends.
const RESUME_WINDOW_BYTES: u64 = 16 << 20;
const MAX_SPOOLED_BYTES: u64 = 512 << 20;
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(100);

/// How a response reaches its client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// For a site. The worker never waits for the client, because it holds a shared database connection.
    Spooled,
    /// A slow client makes the worker wait, so a response can have any size.
    Streamed,
}

pub(super) struct Exchange {
    pub number: u64,
    delivery: Delivery,
    request_bytes: u64,
    state: Mutex<ExchangeState>,
    /// Wakes the tasks that wait for the response or for a cancellation.
    changed: Notify,
    /// Wakes a worker that is ahead of its client.
    drained: Condvar,
}

struct ExchangeState {
    /// `None` once the request was taken, or cancelled.
    request: Option<Spool>,
    response: Spool,
    sent: u64,
    /// Whether the worker waits while it is ahead of its client.
    waits_for_client: bool,
    stage: Stage,
    /// Set only while the request runs, since the connection then passes to another site.
    interrupt: Option<Interrupt>,
}

enum Stage {
    Open,
    Complete,
    Cancelled(Error),
}

impl ExchangeState {
    fn interrupt(&self) {
        if let Some(interrupt) = &self.interrupt {
            interrupt();
        }
    }

    fn check_not_cancelled(&self) -> Result<()> {
        match &self.stage {
            Stage::Cancelled(error) => Err(Fault::from(error).into_error()),
            Stage::Open | Stage::Complete => Ok(()),
        }
    }
}

impl Exchange {
    pub fn new(number: u64, request_bytes: u64, delivery: Delivery) -> Exchange {
        let state = ExchangeState {
            request: Some(Spool::default()),
            response: Spool::default(),
            sent: 0,
            waits_for_client: delivery != Delivery::Spooled,
            stage: Stage::Open,
            interrupt: None,
        };
        Exchange {
            number,
            delivery,
            request_bytes,
            state: Mutex::new(state),
            changed: Notify::new(),
            drained: Condvar::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, ExchangeState> {
        self.state.lock().expect("no panic while held")
    }

    /// Stores the bytes at `offset` of the request. Bytes that are known already, or that follow a gap, are ignored.
    pub fn receive(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        if offset.saturating_add(bytes.len() as u64) > self.request_bytes {
            return Err(super::decode::malformed());
        }
        let mut state = self.state();
        state.check_not_cancelled()?;
        let Some(request) = &mut state.request else { return Ok(()) };
        let Some(known) = request.end().checked_sub(offset) else { return Ok(()) };
        request.append(bytes.get(known as usize..).unwrap_or_default())
    }

    /// The number of bytes received, while the request is incomplete.
    pub fn partly_received(&self) -> Option<u64> {
        self.state().request.as_ref().map(Spool::end).filter(|end| *end < self.request_bytes)
    }

    /// Returns the complete request to the first caller only.
    pub fn take_request(&self) -> Option<Spool> {
        self.state().request.take_if(|request| request.end() == self.request_bytes)
    }

    /// Whether the request is queued or running.
    pub fn is_running(&self) -> bool {
        let state = self.state();
        state.request.is_none() && matches!(state.stage, Stage::Open)
    }

    /// Runs `work` unless the request was cancelled. A cancellation in the meantime calls `interrupt`.
    pub fn run(&self, interrupt: Interrupt, work: impl FnOnce() -> Result<()>) -> Result<()> {
        {
            let mut state = self.state();
            state.check_not_cancelled()?;
            state.interrupt = Some(interrupt);
        }
        let result = work();
        self.state().interrupt = None;
        result
    }

    /// Stores the whole response, for a worker that holds a lock which others need.
    pub fn stop_waiting_for_client(&self) {
        self.state().waits_for_client = false;
    }

    /// Adds whole frames to the response. `is_last` completes the response, and never waits for the client.
    pub fn append(&self, frames: &[u8], is_last: bool) -> Result<()> {
        let must_wait = |state: &mut ExchangeState| {
            !is_last
                && state.waits_for_client
                && matches!(state.stage, Stage::Open)
                && state.response.end() - state.sent > MAX_UNSENT_BYTES
        };
        let mut state =
            self.drained.wait_while(self.state(), must_wait).expect("no panic while held");
        state.check_not_cancelled()?;
        let unsent = state.response.end() - state.sent;
        let appended = match self.delivery == Delivery::Spooled && unsent > MAX_SPOOLED_BYTES {
            true => Err(response_too_large()),
            false => state.response.append(frames),
        };
        match appended {
            Ok(()) if is_last => state.stage = Stage::Complete,
            Ok(()) => {}
            Err(error) => self.abort(&mut state, error),
        }
        self.changed.notify_waiters();
        state.check_not_cancelled()
    }

    /// Fails if the response cannot be sent from this offset.
    pub fn check_resumable(&self, offset: u64) -> Result<()> {
        let state = self.state();
        state.check_not_cancelled()?;
        if state.response.contains(offset) { Ok(()) } else { Err(client_lost()) }
    }

    /// Waits for up to `max` bytes of the response. `None` means that no more will come.
    pub async fn read(&self, offset: u64, max: usize) -> Option<Vec<u8>> {
        loop {
            let changed = self.changed.notified();
            {
                let mut state = self.state();
                if offset != state.response.end() {
                    return self.read_stored(&mut state, offset, max);
                }
                if !matches!(state.stage, Stage::Open) {
                    return None;
                }
            }
            changed.await;
        }
    }

    fn read_stored(&self, state: &mut ExchangeState, offset: u64, max: usize) -> Option<Vec<u8>> {
        if !state.response.contains(offset) {
            return None;
        }
        let read = state.response.read(offset, max);
        let bytes = read.map_err(|error| self.abort(state, error)).ok()?;
        state.sent = state.sent.max(offset + bytes.len() as u64);
        state.response.discard_before(state.sent.saturating_sub(RESUME_WINDOW_BYTES));
        self.drained.notify_one();
        Some(bytes)
    }

    /// Stops a request whose response is not complete. A call that cannot be interrupted runs until its next output.
    pub fn cancel(&self) {
        let mut state = self.state();
        if matches!(state.stage, Stage::Open) {
            self.abort(&mut state, client_lost());
        }
    }

    /// Like `cancel`, but also frees a complete response.
    pub fn discard(&self) {
        self.abort(&mut self.state(), client_lost());
    }

    fn abort(&self, state: &mut ExchangeState, error: Error) {
        state.stage = Stage::Cancelled(error);
        state.request = None;
        state.response = Spool::default();
        state.interrupt();
        self.changed.notify_waiters();
        self.drained.notify_one();
    }

    /// Repeats the interrupt after a cancellation, because SQLite ignores one that arrives between two statements.
    pub async fn keep_interrupting(&self) -> ! {
        self.cancelled().await;
        loop {
            tokio::time::sleep(INTERRUPT_INTERVAL).await;
            self.state().interrupt();
        }
    }

    pub async fn cancelled(&self) {
        loop {
            let changed = self.changed.notified();
            if matches!(self.state().stage, Stage::Cancelled(_)) {
                return;
            }
            changed.await;
        }
    }
}

fn client_lost() -> Error {
    let message = "the gateway can no longer resume this request, and its outcome is unknown";
    Error::unavailable(codes::GATEWAY_LOST, message)
        .hint("run the same command again: it compares first, and does what is still to be done")
}

fn response_too_large() -> Error {
    let message = format!("a response to a site exceeds {} MiB", MAX_SPOOLED_BYTES >> 20);
    Error::unavailable(codes::GATEWAY_SPOOL_FULL, message)
        .hint("run this command once with a direct connection to the central database")
}
