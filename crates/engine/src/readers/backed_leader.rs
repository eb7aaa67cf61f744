//! A commit over the writer's replica (its working copy) and the backing database.
//!
//! ```text
//! working copy = backing file      begin ─ units ─ log, position ─ COMMIT (the sync)
//!
//! working copy ≠ backing file      begin ─ units ─ log, position ┐
//!                                              backing: COMMIT ──┤  under `disk`
//!                                  COMMIT of the working copy ───┘
//!                                              backing: COMMIT ────  under `memory`: later
//! ```
//!
//! If the working copy's COMMIT fails after the backing's, the process stops and reloads. What the
//! backing database does not have yet is in the working copy's log: flushing is copying the log.

use std::any::Any;
use std::cmp::Ordering::{Equal, Greater, Less};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use syncline_base::change::{Commit, Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::{CHECKPOINT_TRIES, SqliteStore, Sync};
use syncline_store::{Source, Store};

use super::backing::{Backing, BackingFiles};
use super::condition::{Condition, Event, OwnCopy};
use crate::options::WorkingCopy;
use crate::replica::retention::drop_log_to;
use crate::replica::space::{must_shrink_wal, shrink_wal};
use crate::replica::{Location, Replica};
use crate::state::Shared;
use crate::state::health::State;
use crate::write::leader::Leader;
use crate::write::unacknowledged::Unacknowledged;

/// How many bytes of commits are flushed in one transaction of the backing database.
const FLUSH: usize = 8 << 20;

/// What a page takes in the write-ahead log, about.
const PAGE: u64 = 4096;

/// The hint for a backing file with wrong rows, which only a writer that works on that file can repair.
pub(super) const VERIFY_ON_DISK: &str =
    "start this node with working_copy = \"disk\", then `syncline verify --repair` or `--adopt`";

/// The writer of a backing database.
pub(super) struct BackedLeader {
    pub replica: Replica,
    pub backing: Backing,
    pub shared: Arc<Shared>,
    pub condition: Condition,
    pub own_copy: OwnCopy,
}

impl BackedLeader {
    /// Directs reads and writes to `replica`, which equals the backing database.
    pub fn new(replica: Replica, backing: Backing) -> Result<BackedLeader> {
        let mut leader = BackedLeader {
            shared: replica.shared.clone(),
            replica,
            backing,
            condition: Condition::InStep,
            own_copy: OwnCopy::InUse,
        };
        leader.serve()?;
        Ok(leader)
    }

    /// The writer of a backing file. Its replica is the file itself, or a copy in memory.
    pub fn of_file(shared: &Arc<Shared>, mut file: SqliteStore) -> Result<BackedLeader> {
        match shared.options.working_copy {
            WorkingCopy::Disk => {
                let mut replica = Replica::new(shared, file, Location::External);
                let backing = Backing::itself(&shared.options, &mut replica.store)?;
                Self::new(replica, backing)
            }
            WorkingCopy::Memory => {
                let replica = Replica::in_memory(shared, &mut file).map_err(|error| {
                    if error.code() == codes::SOURCE_DAMAGED {
                        error.hint(VERIFY_ON_DISK)
                    } else {
                        error
                    }
                })?;
                Self::new(replica, Backing::in_file(&shared.options, file)?)
            }
        }
    }

    /// The leader that a task of this folder is given.
    pub fn of(leader: &mut dyn Leader) -> &mut BackedLeader {
        (leader as &mut dyn Any).downcast_mut().expect("this folder started the writer")
    }

    pub fn serve(&mut self) -> Result<()> {
        self.replica.serve_clients()?;
        if let Some(server) = self.backing.server() {
            self.replica.store.set_refusals(server.refusals());
        }
        self.replica.serve()
    }

    /// The store that is durable: what stands there has been acknowledged.
    pub fn durable(&mut self) -> &mut dyn Store {
        self.backing.durable(&mut self.replica.store)
    }

    /// The same, if it is a file.
    pub fn file(&mut self) -> Option<&mut SqliteStore> {
        self.backing.file(&mut self.replica.store)
    }

    fn set_sync(&mut self, sync: Sync) -> Result<()> {
        self.backing.set_sync(&mut self.replica.store, sync)
    }

    fn commit_both(&mut self, level: Level) -> Result<Position> {
        if self.replica.store.group_commits().is_empty() {
            return self.replica.store.commit();
        }
        self.replica.store.prepare_commit()?;
        if level > Level::Memory {
            self.copy_log()?;
        }
        // From here on the backing database has it: this copy must not lose it.
        self.replica.store.finish_commit().map_err(|error| {
            let message = format!("the working copy could not follow: {}", error.message());
            Error::storage(codes::WORKING_COPY_FAILED, message)
                .hint("restart the node to reload its working copy")
        })
    }

    /// Publishes the replica's position, and how much of it is durable.
    fn publish(&mut self) {
        self.clear_outage();
        self.publish_wal_size();
        let position = self.replica.store.position();
        let durable = if self.has_unflushed() { self.shared.durable() } else { position.version };
        self.shared.publish(position, durable);
    }

    /// The checkpointer decides by this size when a checkpoint is due.
    pub fn publish_wal_size(&mut self) {
        let pages = self.file().map_or(0, |file| file.log_pages());
        self.shared.counters.wal_bytes.store(pages * PAGE, Ordering::Relaxed);
    }

    /// Copies to the backing database what it lacks: commits acknowledged from memory, then the open group.
    fn copy_log(&mut self) -> Result<()> {
        loop {
            let Some(backing) = self.backing.beside() else { return Ok(()) };
            // What was committed here may go in portions. The open group goes as one: if it fails, nothing
            // of it may be there.
            let (there, here) = (backing.position().version, self.replica.store.position().version);
            let commits = match there.cmp(&here) {
                Less => {
                    let mut commits = self.replica.store.after(there, FLUSH)?;
                    commits.retain(|commit| commit.version() <= here);
                    commits
                }
                Equal => self.replica.store.group_commits().to_vec(),
                Greater => return Ok(()),
            };
            if commits.is_empty() {
                return Ok(());
            }
            self.append_to_backing(&commits)?;
        }
    }

    fn append_to_backing(&mut self, commits: &[Commit]) -> Result<()> {
        let Some(backing) = self.backing.beside() else { return Ok(()) };
        let (lineage, store) = (self.replica.store.lineage().clone(), &mut self.replica.store);
        let mut parts = |c: &Commit, i| store.part(c.version(), i);
        match backing.append(&lineage, commits, &mut parts) {
            Ok(_) => Ok(()),
            Err(error) if error.code() == codes::FENCED => Err(self.fenced()),
            Err(error) if error.kind() == Kind::Unknown => {
                let last = commits.last().expect("something was flushed").position();
                self.recover_commit(last, error)
            }
            // Other programs may write to a server. A commit that conflicts with their rows is refused, and the writer
            // goes on.
            Err(error) if error.kind() == Kind::Diverged && self.backing.files().is_none() => {
                let message = format!("the backing database refuses this write: {}", error.message());
                Err(Error::diverged(codes::BACKING_DIFFERS, message).hint(
                    "either a rule of its own refuses the row (the message names it), or another program changed its rows: `syncline verify` says which",
                ))
            }
            Err(error) => Err(self.failed(match error.kind() {
                Kind::Diverged => Error::corrupt(
                    codes::BACKING_DIVERGED,
                    format!("the backing database no longer has the rows of this copy: {}", error.message()),
                )
                .hint("open it with working_copy = \"disk\", then `syncline verify` says what is different"),
                _ => error,
            })),
        }
    }

    fn flush_and_release(&mut self) -> Result<()> {
        // Also after a commit that found no space, if there is some by now: what it wrote of itself behind
        // the log's end may be whole, and the next start would take it for done. This writes over it.
        let state = self.shared.state();
        if !matches!(state, State::Ok | State::DiskFull | State::Stale | State::SourceDamaged) {
            return Ok(());
        }
        self.shared.disk().make_room_for_metadata();
        self.flush()?;
        self.release_epoch()?;
        self.checkpoint_fully()
    }

    fn clear_outage(&self) {
        self.shared.source.unreachable.store(false, Ordering::Relaxed);
        if matches!(self.shared.state(), State::DiskFull | State::Stale) {
            self.reset_health();
        }
    }
}

impl Leader for BackedLeader {
    fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    fn replica(&mut self) -> &mut Replica {
        &mut self.replica
    }

    fn into_replica(self: Box<Self>) -> Replica {
        self.replica
    }

    fn ensure_leader(&self) -> Result<()> {
        let health = self.shared.health();
        match health.state {
            State::Restored => Err(Error::new(Kind::Diverged, codes::RESTORED, health.note).hint(
                "decide with `syncline resolve --keep node` or `--keep backing`; reads continue",
            )),
            State::Fenced => Err(Error::new(Kind::Diverged, codes::FENCED, health.note)
                .hint("another node is the writer now: see `syncline status`")),
            State::Failed => self.shared.ensure_not_failed(),
            _ => Ok(()),
        }
    }

    fn confirm(&mut self) -> Result<()> {
        self.ensure_leader()?;
        self.ensure_recovered()?;
        self.ensure_files_in_place()?;
        self.ensure_not_fenced()
    }

    fn is_confirmed(&mut self) -> bool {
        !self.has_unflushed()
            && self.ensure_leader().is_ok()
            && !self.condition.is_in_doubt()
            && matches!(self.backing.was_replaced(), Ok(false))
            && matches!(self.backing.wal_index_is_gone(), Ok(false))
            && self.durable().confirm().is_ok()
    }

    fn renew(&mut self) -> Result<()> {
        self.ensure_leader()?;
        self.ensure_recovered()?;
        self.ensure_same_file()?;
        self.ensure_wal_exists()?;
        let lease = self.shared.now() + self.shared.options.lease;
        self.set_sync(Sync::Full)?;
        match self.durable().renew(lease) {
            Err(error) if error.code() == codes::FENCED => Err(self.fenced()),
            Err(error) => Err(self.failed(error)),
            Ok(()) => {
                if !self.shared.membership.relies_on_followers() {
                    self.shared.was_fresh(std::time::Duration::ZERO);
                }
                self.clear_outage();
                Ok(())
            }
        }
    }

    fn begin(&mut self, level: Level) -> Result<()> {
        self.ensure_writable()?;
        self.ensure_recovered()?;
        if self.has_unflushed() && self.shared.state() == State::DiskFull {
            // Without space, memory must not fill with what cannot be made durable.
            self.flush()?;
        }
        self.set_sync(if level == Level::Memory { Sync::Normal } else { Sync::Full })?;
        self.ensure_same_file()?;
        let may_compress = self.shared.options.compresses_log();
        if let Some(file) = self.file() {
            file.compresses_log = may_compress;
        }
        self.replica.begin().map_err(|error| self.explain_fence(error))
    }

    fn can_begin_at_once(&self) -> bool {
        self.backing.is_itself() && !self.condition.is_in_doubt() && !self.has_unflushed()
    }

    fn commit(&mut self, level: Level) -> Result<Position> {
        let before = self.replica.store.position();
        let committed = if self.backing.is_itself() {
            self.replica.store.commit()
        } else {
            self.commit_both(level)
        };
        let counts = committed.and_then(|position| {
            self.ensure_storage_ok()?;
            self.ensure_wal_exists()?;
            Ok(position)
        });
        let position = counts.map_err(|error| self.failed(error))?;
        assert!(
            position.epoch == before.epoch && position.version >= before.version,
            "{position} after {before}"
        );
        // A group without commits syncs nothing, so it does not make earlier commits durable.
        if position != before {
            let event =
                if level == Level::Memory { Event::CommittedInMemory } else { Event::Flushed };
            self.condition.apply(event);
        }
        self.publish();
        Ok(position)
    }

    fn is_member_error(&self, error: &Error) -> bool {
        [codes::DISK_FULL, codes::BACKING_DIFFERS, codes::BACKING_CONSTRAINT]
            .contains(&error.code())
    }

    fn has_unflushed(&self) -> bool {
        self.condition.has_unflushed()
    }

    fn flush(&mut self) -> Result<()> {
        if !self.has_unflushed() {
            return Ok(());
        }
        self.ensure_writable()?;
        self.recover_before_flush()?;
        if self.backing.is_itself() {
            // A commit that is synced takes all before it along.
            self.renew()?;
        } else {
            self.copy_log()?;
        }
        self.ensure_storage_ok()?;
        self.ensure_wal_exists()?;
        self.condition.apply(Event::Flushed);
        self.publish();
        Ok(())
    }

    fn position_at(&mut self, version: Version) -> Result<Option<Position>> {
        let here = self.replica.store.position_at(version)?;
        let (None, Some(backing)) = (here, self.backing.beside()) else { return Ok(here) };
        // An unreachable backing database only costs the retry its receipt.
        let there = backing.after(Version(version.0.saturating_sub(1)), 1).unwrap_or_default();
        Ok(there.iter().find(|commit| commit.version() == version).map(Commit::position))
    }

    fn failed(&mut self, error: Error) -> Error {
        // SQLite reports a second WAL index as an I/O error.
        if error.kind() == Kind::Storage
            && let Err(cause) = self.ensure_wal_is_shared()
            && cause.kind() == Kind::Corrupt
        {
            return cause;
        }
        if error.code() == codes::DISK_FULL {
            self.shared.disk().measure();
            let note = "no space is left for the database; reads continue";
            self.shared.set_health(State::DiskFull, note);
        } else if is_unavailable(&error) {
            self.shared.source.unreachable.store(true, Ordering::Relaxed);
            let note = format!("writes are refused, reads continue: {}", error.message());
            self.shared.set_health(State::Stale, note);
        } else if matches!(error.kind(), Kind::Storage | Kind::Corrupt) {
            // Only the replica has what was acknowledged from memory, or what a corrupt file has lost.
            let alone = self.has_unflushed() || error.kind() == Kind::Corrupt;
            if alone
                && !self.backing.is_itself()
                && let Err(error) = self.rescue()
            {
                tracing::error!(%error, "this node's own copy could not be set aside");
            }
            self.shared.storage_failed(&error);
        }
        error
    }

    fn adopt(&mut self) -> Result<Unacknowledged> {
        if self.backing.server().is_some() {
            self.adopt_from_server()
        } else {
            <dyn Leader>::adopt_stored_rows(self)
        }
    }

    fn compact_log(&mut self, common: Version) -> Result<()> {
        self.flush()?;
        self.replica.compact_log(common)?;
        if self.backing.is_itself() { Ok(()) } else { drop_log_to(self.durable(), common) }
    }

    fn vacuum(&mut self) -> Result<()> {
        self.flush()?;
        self.ensure_files_in_place()?;
        self.ensure_not_overwritten()?;
        if !self.backing.is_itself() {
            self.replica.vacuum()?;
        }
        self.file().map_or(Ok(()), SqliteStore::vacuum)?;
        for _ in 0..CHECKPOINT_TRIES {
            self.checkpoint_fully()?;
            if !self.backing.has_incomplete_checkpoint() {
                break;
            }
        }
        Ok(())
    }

    fn file_on_disk(&mut self) -> &SqliteStore {
        if self.backing.files().is_none() {
            return &self.replica.store;
        }
        self.file().expect("the backing database is a file")
    }

    fn free_space(&mut self) -> Result<()> {
        if !self.shared.disk().is_tight() || self.ensure_leader().is_err() {
            return Ok(());
        }
        let shared = self.shared.clone();
        let freed = match self.backing.files().map(BackingFiles::is_checkpointing) {
            None => self.replica.free_space(),
            Some(false) if must_shrink_wal(&shared, self.file_on_disk()) => {
                shrink_wal(&shared, || self.checkpoint_fully())
            }
            Some(_) => Ok(()),
        };
        freed.map_err(|error| self.failed(error))
    }

    fn flush_or_save(&mut self) -> Result<()> {
        self.flush().or_else(|_| self.save_own_commits())
    }

    fn close(&mut self) -> Result<()> {
        let released = self.flush_and_release();
        if let Err(error) = self.save_own_commits() {
            self.stop_for_loss(&error);
        }
        released
    }
}

/// Whether the backing database is out of reach, or takes no writes, for now.
fn is_unavailable(error: &Error) -> bool {
    [codes::BACKING_UNAVAILABLE, codes::BACKING_READ_ONLY].contains(&error.code())
}

#[cfg(test)]
mod tests {
    use crate::replica::files::beside;
    use crate::{Database, DatabaseOptions, Program, RequestOptions, Statement, WorkingCopy};

    #[test]
    fn a_copy_in_memory_does_not_keep_all_that_was_ever_written() {
        let directory = tempfile::tempdir().unwrap();
        let options = DatabaseOptions {
            working_copy: WorkingCopy::Memory,
            ..DatabaseOptions::writer(directory.path().join("main.db"))
        };
        let database = Database::open(options).unwrap();
        let mut session = database.session();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut run = |sql: &str| {
            let (program, options) =
                (Program::single(Statement::new(sql, [])), RequestOptions::default());
            runtime.block_on(session.run(program, &options)).unwrap();
        };
        run("CREATE TABLE t (id INTEGER PRIMARY KEY, x BLOB)");
        run("INSERT INTO t VALUES (1, '')");
        let place = database.shared().serving.file().unwrap();
        let wal_bytes = || place.disk.len(&beside(&place.path, "-wal")).unwrap().unwrap();
        // A background reader can delay the checkpoints for a while. Without any, each round adds at least 30 MB.
        let stops_growing = (0..5).any(|_| {
            let before = wal_bytes();
            for _ in 0..30 {
                run("UPDATE t SET x = randomblob(1000000)");
            }
            wal_bytes() < before + 30_000_000
        });
        assert!(stops_growing, "{} bytes", wal_bytes());
        database.close();
    }
}
