//! The writer's background work: checkpoints, the mark, trimming the log, and watching a server.
//!
//! ```text
//! checkpointer    ┌─ snapshot ─ checkpoint what it sees (most pages, most of the time) ─┐
//! writer         mark              groups go on …                         between two groups:
//!                                                         checkpoint the rest ─ log restarts ─ mark
//! ```
//!
//! The first mark says that a checkpoint is under way: a power loss may tear pages of the main file, and that must not
//! look like a restore.
//!
//! A failed sync of this thread may discard pages that the writer is about to sync. Until this thread has reported the
//! failure, the writer relies on hearing of it through its own file handle (Linux since 4.13).
//!
//! Left out: systems that report a failed sync to one handle only.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use syncline_base::background::{Background, StopSignal};
use syncline_base::change::{Epoch, Version};
use syncline_base::error::{Kind, Result};
use syncline_store::Trimmed;
use syncline_store::disk::wal_of;
use syncline_store::sqlite::Backlog;

use super::backed_leader::BackedLeader;
use super::external_writes::recount_backing;
use super::mark::{self, Mark};
use crate::database::Keep;
use crate::options::OnRestore;
use crate::replica::space::retention_cutoff;
use crate::state::health::State;
use crate::state::task::no_thread;
use crate::state::{Shared, lock};
use crate::write::leader::Leader;
use crate::write::write_queue::WriteQueue;

/// The thread wakes this often in each `mark_every`.
const TICKS: u32 = 5;

/// The log is trimmed, and an incomplete checkpoint retried, once in so many `mark_every`.
const TRIM: u32 = 10;

/// A write-ahead log that readers let grow beyond so many times its ordinary size is truncated.
const SHRINK: u64 = 4;

pub(super) fn start(shared: Arc<Shared>, queue: WriteQueue) -> Result<Background> {
    let now = Instant::now();
    let mut maintenance = Maintenance {
        checkpoint_at: shared.options.checkpoint_at,
        shared,
        queue,
        marked: now,
        trimmed: now,
        recounted: now,
        disconnected: None,
    };
    Background::spawn("syncline-checkpointer", move |stop| maintenance.run(&stop))
        .map_err(no_thread)
}

struct Maintenance {
    shared: Arc<Shared>,
    queue: WriteQueue,
    /// The size of the write-ahead log at which the next checkpoint is due.
    checkpoint_at: u64,
    marked: Instant,
    trimmed: Instant,
    /// When a damaged server's rows were last recounted.
    recounted: Instant,
    /// When the connection to a server was last found closed.
    disconnected: Option<Instant>,
}

impl Maintenance {
    fn run(&mut self, stop: &StopSignal) {
        while stop.sleep(self.shared.options.mark_every / TICKS) {
            match self.tick() {
                Ok(()) => {}
                Err(error) if matches!(error.kind(), Kind::Storage | Kind::Corrupt) => {
                    self.shared.storage_failed(&error)
                }
                Err(error) => tracing::warn!(%error, "background maintenance failed"),
            }
        }
    }

    fn tick(&mut self) -> Result<()> {
        let shared = self.shared.clone();
        let options = &shared.options;
        match shared.state() {
            State::Restored if options.on_restore == OnRestore::Adopt => {
                return self.between_groups(|leader| leader.resolve(Keep::Backing).map(drop));
            }
            state if state.has_given_up_backing() => return Ok(()),
            State::SourceDamaged => self.recheck_damaged_rows(),
            _ => {}
        }
        self.check_connection()?;
        let mut is_incomplete = false;
        if self.trimmed.elapsed() >= options.mark_every * TRIM {
            let last = std::mem::replace(&mut self.trimmed, Instant::now());
            if self.between_groups(BackedLeader::trim)? {
                // The next tick trims the rest.
                self.trimmed = last;
            }
            is_incomplete =
                self.between_groups(|leader| Ok(leader.backing.has_incomplete_checkpoint()))?;
        }
        let wal_bytes = || shared.counters.wal_bytes.load(Ordering::Relaxed);
        if is_incomplete || wal_bytes() >= self.checkpoint_at {
            self.checkpoint()?;
            // If readers held it back, the log stays large: retry when it has grown, or after a while.
            self.checkpoint_at = wal_bytes() + options.checkpoint_at;
        } else if self.marked.elapsed() >= options.mark_every {
            self.marked = Instant::now();
            self.between_groups(BackedLeader::write_mark)?;
        }
        Ok(())
    }

    /// A server that stops closes its connections, so its absence shows before the next write or renewal.
    fn check_connection(&mut self) -> Result<()> {
        let options = &self.shared.options;
        let was_just_tried = self.disconnected.is_some_and(|at| at.elapsed() < options.mark_every);
        if options.backing.file().is_none() && !was_just_tried {
            let was_lost = self.between_groups(|leader| Ok(leader.reconnect_if_lost()))?;
            self.disconnected = was_lost.then(Instant::now);
        }
        Ok(())
    }

    /// The program that changed the server's rows may have changed them back.
    fn recheck_damaged_rows(&mut self) {
        if self.recounted.elapsed() < self.shared.options.check_every {
            return;
        }
        let checked = recount_backing(&self.shared).and_then(|report| match report.equal {
            true => self.between_groups(BackedLeader::reload),
            false => Ok(()),
        });
        self.recounted = Instant::now();
        if let Err(error) = checked {
            tracing::warn!(%error, "could not recount the backing database");
        }
    }

    fn checkpoint(&mut self) -> Result<()> {
        let options = &self.shared.options;
        let Some(file) = options.backing.file() else { return Ok(()) };
        let checkpointer = self.between_groups(|leader| {
            leader.begin_checkpoint()?;
            Ok(leader.backing.files().expect("the backing database is a file").checkpointer.clone())
        })?;
        let size = options.disk.len(&wal_of(file)).ok().flatten().unwrap_or(0);
        let shrink = size > SHRINK * options.checkpoint_at;
        let passed = lock(&checkpointer).pass();
        if !matches!(passed, Ok(Backlog::Copied)) {
            lock(&checkpointer).release_snapshot();
            passed?;
            return self.between_groups(|leader| leader.end_checkpoint(false));
        }
        self.between_groups(move |leader| {
            lock(&checkpointer).release_snapshot();
            leader.checkpoint(shrink)
        })
    }

    fn between_groups<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut BackedLeader) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.queue.deferred_task(|leader| work(BackedLeader::of(leader))).wait()
    }
}

impl BackedLeader {
    /// Whether the connection to a server was lost. Renewing the lease opens another, or says that the server is
    /// away.
    fn reconnect_if_lost(&mut self) -> bool {
        let is_lost = self.backing.server().is_some_and(|server| server.is_cut_off());
        if is_lost && let Err(error) = self.renew() {
            tracing::debug!(%error, "the backing database is unreachable");
        }
        is_lost
    }

    /// Writes the mark: the position of the durable copy, and what is known about its files.
    fn write_mark(&mut self) -> Result<()> {
        // What is not synced must not be remembered: its loss would look like a restore.
        self.flush()?;
        self.ensure_wal_is_shared()?;
        self.ensure_not_overwritten()?;
        let mut mark = self.current_mark();
        let options = &self.shared.options;
        let (own, disk) = (mark::own_file(options), options.disk.as_ref());
        let last = own.load()?;
        // This task may have been queued before the writer noticed the restore.
        if self.shared.state() == State::Restored {
            mark.missing = last.as_ref().and_then(|last| last.missing.clone());
        }
        if last.as_ref() != Some(&mark) {
            own.save(&mark)?;
        }
        self.backing.files().map_or(Ok(()), |files| mark::leave_beside(disk, &files.path, &mark))
    }

    pub fn current_mark(&mut self) -> Mark {
        let shared = self.shared.clone();
        let durable = self.durable();
        let mut mark =
            Mark::of(shared.options.disk.as_ref(), durable.position(), durable.lineage());
        mark.intact_since = Epoch(shared.intact_since.load(Ordering::Relaxed));
        if let Some(files) = self.backing.files() {
            files.describe_in(&mut mark);
        }
        mark
    }

    /// From now on a power loss may tear pages of the main file, and the mark says so.
    fn begin_checkpoint(&mut self) -> Result<()> {
        self.ensure_same_file()?;
        // A checkpoint saves the commits of a removed WAL, but must not mix them into a restored main file.
        if self.backing.log_is_gone()? && self.may_be_overwritten() {
            self.ensure_wal_exists()?;
        }
        if let Some(files) = self.backing.files_mut() {
            files.is_checkpoint_complete = false;
        }
        self.write_mark()
    }

    /// Brings the rest of the write-ahead log into the main file, and lets it start over: in place, or from
    /// nothing.
    fn checkpoint(&mut self, shrink: bool) -> Result<()> {
        self.ensure_wal_is_shared()?;
        let Some(file) = self.file() else { return self.write_mark() };
        let done = file.checkpoint_rest(shrink);
        self.publish_wal_size();
        let is_complete = done.map_err(|error| self.failed(error))?;
        self.end_checkpoint(is_complete)
    }

    fn end_checkpoint(&mut self, is_complete: bool) -> Result<()> {
        let committed = self.durable().position().version;
        if let Some(files) = self.backing.files_mut() {
            // This saves searching the WAL for the new first page.
            files.accept(committed)?;
            files.is_checkpoint_complete = is_complete;
        }
        self.write_mark()
    }

    /// A whole checkpoint on the writer's thread, which truncates the write-ahead log.
    pub fn checkpoint_fully(&mut self) -> Result<()> {
        self.begin_checkpoint()?;
        self.checkpoint(true)
    }

    /// Trims the logs by one step, and returns whether more is due. Commits that a registered reader still needs are
    /// kept, unless the log is too large: then that reader is given up.
    fn trim(&mut self) -> Result<bool> {
        self.ensure_recovered()?;
        let shared = self.shared.clone();
        let (readers, head) = (lock(&shared.readers).all(), self.replica.store.position().version);
        let mut keep = shared.backed_up_to(head);
        for reader in readers.iter().filter(|reader| !reader.lost) {
            // A reader on another history has yet to rewind to a fork that is not known here.
            let is_known = self.has_in_history(reader.position)?;
            keep = keep.min(if is_known { reader.position.version } else { Version(0) });
        }
        // A server's log takes no room on this node's disk.
        let is_disk_low = self.backing.files().is_some() && shared.disk().is_low();
        let (cutoff, size) = (retention_cutoff(&shared, is_disk_low), shared.options.log_keep_size);
        let Trimmed { oldest, mut more } = self.durable().trim(cutoff, size, keep)?;
        let flushed = self.durable().position().version;
        let oldest = oldest.unwrap_or(flushed.next());
        shared.log_trimmed_to(oldest);
        if !self.backing.is_itself() && flushed == head {
            more |= self.replica.trim()?;
        }
        Ok(more)
    }
}
