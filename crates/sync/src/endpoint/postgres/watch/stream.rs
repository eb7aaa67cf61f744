//! The thread that reads the slot, and answers the server however long a round takes.

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, BytesMut};
use postgres_protocol::message::frontend;
use syncline_base::error::{Error, Result};

use super::backlog::{Backlog, Lsn};
use super::connection::{Connection, Frame, unexpected};
use super::event::LogEvent;
use super::pgoutput::Pgoutput;
use super::server::Server;
use super::slot::ReplicationSlot;
use super::test_decoding;
use crate::endpoint::postgres::failure::lost;

/// Bounds the memory for transaction ids, at 32 MB, while no round begins.
const MAX_UNSEEN_TRANSACTIONS: usize = 2_000_000;
/// Confirming costs the server a wake-up, so fast rounds share a confirmation.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(100);
/// The server sends each message by itself, and waking a reader costs it more than decoding. So after this many messages
/// without a marker, the reader pauses whenever it has found less than `SHORT_READ_BYTES`.
const BULK_MESSAGES: usize = 1000;
const BULK_PAUSE: Duration = Duration::from_micros(500);
const SHORT_READ_BYTES: usize = 32 << 10;
const NO_PANIC: &str = "no thread panics while it holds the stream's state";

/// A marker that we look for. It is found by its content, because Aurora reports wrong positions for markers.
#[derive(Default)]
pub(super) struct Marker {
    pub content: Option<String>,
    /// The position of the marker's transaction, once the log has shown it.
    pub position: Option<Lsn>,
}

#[derive(Default)]
pub(super) struct StreamState {
    pub backlog: Backlog,
    /// Whether the slot exists, and this connection holds it.
    pub is_streaming: bool,
    /// The marker that was written last.
    pub ceiling: Marker,
    /// The marker that B had stored at the start.
    pub witness: Marker,
    /// The server may remove the log before this position.
    pub confirmed: Lsn,
    /// Set when the floor rises, or a round has to wait for the server. The thread clears it.
    pub has_progressed: bool,
    /// When the last bytes arrived.
    pub received_at: Option<Instant>,
    failure: Option<Error>,
    is_stopped: bool,
}

#[derive(Default)]
struct SharedState {
    state: Mutex<StreamState>,
    changed: Condvar,
}

impl SharedState {
    fn lock(&self) -> MutexGuard<'_, StreamState> {
        self.state.lock().expect(NO_PANIC)
    }
}

#[derive(Default)]
pub(super) struct SlotStream {
    shared: Arc<SharedState>,
    thread: Option<JoinHandle<()>>,
}

impl SlotStream {
    /// Creates the slot if it is missing, and reads it. Both happen in the background.
    pub fn spawn(&mut self, connection: Connection, slot: &ReplicationSlot, server: &Server) {
        assert!(self.thread.is_none(), "a stream starts once");
        let create = slot.create_command(server);
        let start = slot.start_command();
        let mut reader = SlotReader {
            connection,
            shared: self.shared.clone(),
            pgoutput: slot.uses_pgoutput().then(Pgoutput::default),
            stall_timeout: server.stall_timeout,
            stall_bytes: server.stall_bytes,
            received: 0,
            messages_since_marker: 0,
            reported: (Instant::now(), 0),
            progress: (Instant::now(), 0),
        };
        self.thread = Some(std::thread::spawn(move || {
            let failure = reader.run(create.as_deref(), &start).err();
            reader.shared.lock().failure = failure;
            reader.shared.changed.notify_all();
        }));
    }

    pub fn state(&self) -> MutexGuard<'_, StreamState> {
        self.shared.lock()
    }

    /// Returns whether the condition came true within the limit. Fails if the stream has ended.
    pub fn wait(&self, limit: Duration, is_met: impl Fn(&StreamState) -> bool) -> Result<bool> {
        let is_waiting = |state: &mut StreamState| state.failure.is_none() && !is_met(state);
        let (state, _) = self
            .shared
            .changed
            .wait_timeout_while(self.state(), limit, is_waiting)
            .expect(NO_PANIC);
        match &state.failure {
            Some(failure) => Err(failure.duplicate()),
            None => Ok(is_met(&state)),
        }
    }

    /// Closes the connection.
    pub fn stop(&mut self) {
        if let Ok(mut state) = self.shared.state.lock() {
            state.is_stopped = true;
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Drop for SlotStream {
    fn drop(&mut self) {
        self.stop();
    }
}

struct SlotReader {
    connection: Connection,
    shared: Arc<SharedState>,
    /// `None` with `test_decoding`.
    pgoutput: Option<Pgoutput>,
    stall_timeout: Duration,
    stall_bytes: Option<u64>,
    /// How far the server has read its WAL.
    received: Lsn,
    messages_since_marker: usize,
    /// When the last status was sent, and what it confirmed.
    reported: (Instant, Lsn),
    /// When the rounds last made progress, and `received` at that time.
    progress: (Instant, Lsn),
}

impl SlotReader {
    fn run(&mut self, create: Option<&str>, start: &str) -> Result<()> {
        if let Some(create) = create {
            // Otherwise a process that is stopped between the two commands would keep its slot forever.
            let millis = self.stall_timeout.as_millis();
            self.command(&format!("SET idle_session_timeout = {millis}"), b'Z')?;
            self.command(create, b'Z')?;
        }
        self.command(start, b'W')?;
        self.shared.lock().is_streaming = true;
        self.shared.changed.notify_all();
        while !self.shared.lock().is_stopped {
            self.receive_available()?;
            self.check_progress()?;
            self.shared.lock().received_at = Some(self.connection.received_at);
            let has_news = self.shared.lock().confirmed > self.reported.1;
            let interval = if has_news { CONFIRM_INTERVAL } else { self.stall_timeout / 4 };
            if self.reported.0.elapsed() >= interval {
                self.report()?;
            }
        }
        self.report()
    }

    /// Takes the messages that have arrived, and then waits briefly for more.
    fn receive_available(&mut self) -> Result<()> {
        let mut bytes = 0;
        while let Some(frame) = self.connection.take()? {
            bytes += frame.body.len();
            self.receive(&frame)?;
        }
        self.shared.changed.notify_all();
        if self.messages_since_marker > BULK_MESSAGES && (1..SHORT_READ_BYTES).contains(&bytes) {
            std::thread::sleep(BULK_PAUSE);
        }
        self.connection.fill()
    }

    /// Runs a command up to the message with this tag. The session's `lock_timeout` bounds the wait.
    fn command(&mut self, command: &str, tag: u8) -> Result<()> {
        self.connection.send(|out| frontend::query(command, out))?;
        while self.connection.poll()?.is_none_or(|frame| frame.tag != tag) {
            if self.shared.lock().is_stopped {
                return Err(lost("it was closed"));
            }
        }
        Ok(())
    }

    fn receive(&mut self, frame: &Frame) -> Result<()> {
        match (frame.tag, &frame.body[..]) {
            // Two positions and a time come before the plugin's message.
            (b'd', [b'w', rest @ ..]) => {
                let (mut header, message) = rest.split_at_checked(24).ok_or_else(unexpected)?;
                self.decode(header.get_u64(), message, frame.is_cut);
                Ok(())
            }
            (b'd', [b'k', rest @ .., wants_reply]) => {
                self.received = Lsn::from_be_bytes(*rest.first_chunk().ok_or_else(unexpected)?);
                if *wants_reply == 0 { Ok(()) } else { self.report() }
            }
            // A notice, or a changed setting.
            (b'N' | b'S', _) => Ok(()),
            (b'c' | b'C', _) => Err(lost("the server is shutting down")),
            _ => Err(unexpected()),
        }
    }

    fn decode(&mut self, lsn: Lsn, message: &[u8], is_cut: bool) {
        let event = match &mut self.pgoutput {
            Some(pgoutput) => pgoutput.decode(message),
            None => test_decoding::decode(message, is_cut),
        };
        let state = &mut *self.shared.lock();
        self.messages_since_marker += 1;
        if let Some(LogEvent::Marker(content)) = event {
            self.messages_since_marker = 0;
            for marker in [&mut state.ceiling, &mut state.witness] {
                if marker.content.as_deref().map(str::as_bytes) == Some(content) {
                    marker.position.get_or_insert(state.backlog.position());
                }
            }
        }
        if event == Some(LogEvent::Commit) {
            self.received = self.received.max(lsn);
        }
        state.backlog.add(lsn, event);
    }

    /// Ends the stream if the rounds are stuck, because our keepalives would preserve the slot until the disk is full.
    fn check_progress(&mut self) -> Result<()> {
        let mut state = self.shared.lock();
        if std::mem::take(&mut state.has_progressed) || self.progress.1 == 0 {
            self.progress = (Instant::now(), self.received);
        }
        let stalled_for = self.progress.0.elapsed();
        let bytes = self.received.saturating_sub(self.progress.1);
        let keeps_too_much =
            stalled_for > self.stall_timeout && self.stall_bytes.is_some_and(|limit| bytes > limit);
        if !keeps_too_much && state.backlog.unseen_transactions() < MAX_UNSEEN_TRANSACTIONS {
            return Ok(());
        }
        let reason = format!(
            "sync closed it, because no round succeeded for {} s while the server wrote {} MiB of WAL",
            stalled_for.as_secs(),
            bytes >> 20
        );
        Err(lost(reason)
            .hint("check that B accepts writes; with --slot, sync resumes without a comparison"))
    }

    /// Sends a status, whose flush position moves the slot.
    ///
    /// A second status withdraws that position at once. A server that shuts down waits until each client has flushed
    /// everything, which we never have. Without a flush position it only waits until the client has received
    /// everything, and never chooses the client as a synchronous standby.
    fn report(&mut self) -> Result<()> {
        let confirmed = self.shared.lock().confirmed;
        let (_, before) = std::mem::replace(&mut self.reported, (Instant::now(), confirmed));
        self.connection.send(|out| {
            if confirmed > before {
                put_status(out, self.received, confirmed)?;
            }
            put_status(out, self.received, 0)
        })
    }
}

fn put_status(out: &mut BytesMut, received: Lsn, flushed: Lsn) -> std::io::Result<()> {
    let mut status = vec![b'r'];
    status.put_u64(received);
    status.put_u64(flushed);
    // No applied position, no time, and no request for a reply.
    status.put_bytes(0, 17);
    frontend::CopyData::new(status.as_slice())?.write(out);
    Ok(())
}
