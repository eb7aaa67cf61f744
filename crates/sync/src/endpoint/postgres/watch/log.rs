//! The log from the rounds' side: resuming it, and reading it up to a marker.
//!
//! Some waits here can take hours. Each returns `ENDPOINT_BUSY` with its reason after a few seconds, and the next call
//! goes on waiting.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::silence::MAX_SILENCE;

use super::backlog::{Layouts, Lsn};
use super::connection::Connection;
use super::event::MARKER_PREFIX;
use super::server::{IS_SYNCHRONOUS, SYNCHRONOUS_PROBLEM, Server, unavailable};
use super::slot::{ReplicationSlot, random_id};
use super::stream::{Marker, SlotStream};
use super::versions::CopiedVersions;
use super::visibility::Visibility;
use super::writers;
use crate::endpoint::postgres::failure::lost;
use crate::endpoint::postgres::locks::retry_while_locked;
use crate::endpoint::postgres::session::{SyncSession, quote};
use crate::endpoint::watch::{Cause, Checkpoint};

pub(super) const WITNESS_ENTRY: &str = "marker";
pub(super) const FLOOR_ENTRY: &str = "lsn";
const MAX_WAIT: Duration = Duration::from_secs(3);

/// The steps before the first round, in their order.
#[derive(Clone, Copy)]
enum Startup {
    /// The stream creates or acquires the slot. B's floor is here if the slot may reach back to it.
    Acquiring(Option<Lsn>),
    /// The log must show the witness before a new marker.
    SeekingWitness,
    /// Everything will be compared. The slot can omit a commit that is still invisible, so all transactions up to
    /// this id must end first.
    Draining(i64),
    Done,
}

pub(super) struct SlotLog {
    /// The session for markers, and for other statements outside the snapshot.
    pub session: SyncSession,
    pub slot: ReplicationSlot,
    pub stream: SlotStream,
    /// The replication connection, until the stream takes it.
    connection: Option<Connection>,
    /// The server's process for that connection.
    sender_pid: String,
    startup: Startup,
    /// When the last marker was written, or the server was last seen decoding.
    busy_at: Instant,
}

impl SlotLog {
    pub fn open(
        mut session: SyncSession,
        slot: ReplicationSlot,
        mut connection: Connection,
    ) -> Result<SlotLog> {
        // The server sends only flushed WAL, so a marker must be flushed. It need not wait for a standby.
        session.batch(&format!(
            "SET synchronous_commit = local; \
             PREPARE mark(text) AS SELECT {IS_SYNCHRONOUS}, pg_logical_emit_message(true, '{MARKER_PREFIX}', $1)"
        ))?;
        Ok(SlotLog {
            session,
            slot,
            stream: SlotStream::default(),
            sender_pid: connection.value("SELECT pg_backend_pid()")?,
            connection: Some(connection),
            startup: Startup::Acquiring(None),
            busy_at: Instant::now(),
        })
    }

    /// Returns a cause if it is already clear that the log does not continue `saved`.
    pub fn resume(&mut self, saved: &Checkpoint) -> Result<Option<Cause>> {
        let has_slot = self.slot.find(&mut self.session)?;
        let floor = saved.get(FLOOR_ENTRY).and_then(|text| text.parse().ok());
        self.startup = Startup::Acquiring(floor.filter(|_| has_slot));
        self.stream.state().witness.content = saved.get(WITNESS_ENTRY).cloned();
        Ok(match floor {
            None => Some(Cause::FirstLoad),
            Some(_) if has_slot => None,
            Some(_) => Some(Cause::LogLost),
        })
    }

    pub fn has_started(&self) -> bool {
        self.connection.is_none()
    }

    /// The first call starts the stream, which cannot find keys without layouts.
    pub fn set_layouts(&mut self, layouts: Layouts, server: &Server) -> Result<()> {
        self.stream.state().backlog.set_layouts(layouts);
        self.observe()?;
        if let Some(connection) = self.connection.take() {
            self.stream.spawn(connection, &self.slot, server);
        }
        Ok(())
    }

    /// Completes the startup, and reads up to the last marker. Doubts all tables if the log does not continue B's.
    pub fn catch_up(&mut self, copied: &mut CopiedVersions) -> Result<()> {
        loop {
            self.startup = match self.startup {
                Startup::Acquiring(floor) => self.acquire(floor, copied)?,
                Startup::SeekingWitness => self.seek_witness(copied)?,
                Startup::Draining(xid) => self.drain(xid)?,
                Startup::Done => return self.await_marker(),
            };
        }
    }

    fn acquire(&mut self, floor: Option<Lsn>, copied: &mut CopiedVersions) -> Result<Startup> {
        if !self.stream.wait(MAX_WAIT, |state| state.is_streaming)? {
            return Err(self.waiting_for_writers()?);
        }
        // Nobody else can move the slot from now on.
        let position = self.slot.position(&mut self.session)?;
        self.stream.state().confirmed = position;
        if floor.is_none_or(|floor| floor < position) {
            return self.start_over(Cause::LogLost, copied);
        }
        self.mark()?;
        Ok(Startup::SeekingWitness)
    }

    fn seek_witness(&mut self, copied: &mut CopiedVersions) -> Result<Startup> {
        self.await_marker()?;
        let is_found = self.stream.state().witness.position.is_some();
        if is_found { Ok(Startup::Done) } else { self.start_over(Cause::OtherHistory, copied) }
    }

    fn start_over(&mut self, cause: Cause, copied: &mut CopiedVersions) -> Result<Startup> {
        copied.doubt_all(cause);
        Ok(Startup::Draining(self.session.row("SELECT txid_current()")?.get(0)))
    }

    fn drain(&mut self, xid: i64) -> Result<Startup> {
        self.observe()?;
        let sql = format!("SELECT txid_snapshot_xmin(txid_current_snapshot()) > {xid}");
        retry_while_locked(MAX_WAIT, || match self.session.row(&sql)?.get(0) {
            true => Ok(Startup::Done),
            false => Err(self.waiting_for_writers()?),
        })
    }

    fn waiting_for_writers(&mut self) -> Result<Error> {
        let oldest = writers::oldest(&mut self.session)?;
        let oldest = oldest.map_or(String::new(), |writer| format!("; the oldest is {writer}"));
        let what = format!("the replication slot waits for open transactions to end{oldest}");
        Ok(Error::retry(codes::ENDPOINT_BUSY, what)
            .hint("wait, or end that transaction: see pg_stat_activity and pg_prepared_xacts"))
    }

    /// Commits a new marker, and returns its content.
    pub fn mark(&mut self) -> Result<String> {
        let content = random_id();
        self.busy_at = Instant::now();
        self.stream.state().ceiling = Marker { content: Some(content.clone()), position: None };
        let written = self.session.row(&format!("EXECUTE mark('{content}')"));
        let row = written.inspect_err(|_| self.stream.state().ceiling = Marker::default())?;
        // A reload can change this setting at any time.
        if row.get(0) {
            return Err(unavailable(&[SYNCHRONOUS_PROBLEM.to_owned()]));
        }
        Ok(content)
    }

    /// Returns whether the log has been read up to the last marker within the limit.
    pub fn reaches_marker(&self, limit: Duration) -> Result<bool> {
        self.stream.wait(limit, |state| {
            state.ceiling.content.is_none() || state.ceiling.position.is_some()
        })
    }

    pub fn await_marker(&mut self) -> Result<()> {
        if self.reaches_marker(MAX_WAIT)? {
            return Ok(());
        }
        // Silence proves nothing, since the server may be decoding a large transaction. So ask whether it still does.
        self.slot.position(&mut self.session)?;
        self.ensure_not_silent()?;
        self.observe()?;
        self.stream.state().has_progressed = true;
        Err(still_decoding())
    }

    /// Fails if no bytes arrive although the server has nothing left to decode, or waits for us to read.
    fn ensure_not_silent(&mut self) -> Result<()> {
        let waiting = format!(
            "SELECT FROM pg_stat_activity WHERE pid = {} AND wait_event_type = 'Client'",
            quote(&self.sender_pid)
        );
        if self.session.rows(&waiting)?.is_empty() {
            self.busy_at = Instant::now();
        }
        let received_at = self.stream.state().received_at.unwrap_or(self.busy_at);
        match received_at.max(self.busy_at).elapsed() < MAX_SILENCE {
            true => Ok(()),
            false => Err(lost("the replication connection has fallen silent")),
        }
    }

    /// Spares the backlog from remembering transactions that are already visible. No round may be open.
    fn observe(&mut self) -> Result<()> {
        let snapshot =
            Visibility::parse(self.session.row("SELECT pg_current_snapshot()::text")?.get(0))?;
        self.stream.state().backlog.observe(&snapshot);
        Ok(())
    }
}

impl Drop for SlotLog {
    /// A server that is creating a slot does not notice that its client has gone.
    fn drop(&mut self) {
        let is_streaming = || self.stream.wait(Duration::ZERO, |state| state.is_streaming);
        if self.has_started() && !std::thread::panicking() && matches!(is_streaming(), Ok(false)) {
            let _ = self
                .session
                .batch(&format!("SELECT pg_cancel_backend({})", quote(&self.sender_pid)));
        }
    }
}

pub(super) fn still_decoding() -> Error {
    Error::retry(codes::ENDPOINT_BUSY, "PostgreSQL is still decoding its log")
        .hint("wait: sync continues when it has read the backlog, or a large transaction")
}
