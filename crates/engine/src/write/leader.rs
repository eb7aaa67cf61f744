//! The seam between running SQL and making it count.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::SqliteStore;

use super::unacknowledged::Unacknowledged;
use crate::replica::Replica;
use crate::state::health::State;
use crate::state::{Shared, lock};

/// A replica in an epoch of its own. It decides whether this node may write, and makes commits durable.
pub trait Leader: Any + Send {
    fn shared(&self) -> &Arc<Shared>;

    fn replica(&mut self) -> &mut Replica;

    fn into_replica(self: Box<Self>) -> Replica;

    /// Fails if this node is known to have lost the right to write. Does no I/O.
    fn ensure_leader(&self) -> Result<()>;

    /// Fails unless the epoch is still this node's, checked now.
    fn confirm(&mut self) -> Result<()>;

    /// Whether all commits are durable, and [`confirm`](Self::confirm) would succeed. It changes nothing, so a group may
    /// be open.
    fn is_confirmed(&mut self) -> bool;

    /// Keeps the epoch alive; called three times in each `lease`.
    fn renew(&mut self) -> Result<()>;

    /// Begins a group that will commit at `level`.
    fn begin(&mut self, level: Level) -> Result<()>;

    /// Whether [`begin`](Self::begin) would neither write nor ask a server.
    fn can_begin_at_once(&self) -> bool;

    /// Commits the open group, as durably as `level` says, and publishes its position.
    ///
    /// After `DISK_FULL` nothing is kept and writing may resume. Any other storage error stops the database, and the
    /// outcome is unknown.
    fn commit(&mut self, level: Level) -> Result<Position>;

    /// Whether one member may have caused this error of [`commit`](Self::commit), so that the others can succeed.
    fn is_member_error(&self, error: &Error) -> bool;

    /// Whether commits were acknowledged from memory and are not durable yet.
    fn has_unflushed(&self) -> bool;

    /// Makes them durable. Called between groups.
    fn flush(&mut self) -> Result<()>;

    /// The position of the commit at `version`, if a log still has it.
    fn position_at(&mut self, version: Version) -> Result<Option<Position>>;

    /// Sets the database's health after an error of the storage, and returns the error.
    fn failed(&mut self, error: Error) -> Error;

    /// Makes a commit of the rows that were changed outside Syncline.
    fn adopt(&mut self) -> Result<Unacknowledged>;

    /// Drops the commits up to `common` from this node's logs. Called between groups.
    fn compact_log(&mut self, common: Version) -> Result<()> {
        self.replica().compact_log(common)
    }

    /// Gives the free pages of this node's files back. Called between groups.
    fn vacuum(&mut self) -> Result<()> {
        self.replica().vacuum()
    }

    /// The store whose file takes room on [the disk](Shared::disk).
    fn file_on_disk(&mut self) -> &SqliteStore;

    /// Shrinks that file's WAL, if the disk is nearly full. Called between groups.
    fn free_space(&mut self) -> Result<()>;

    /// Flushes, or else saves the unflushed commits where the next start finds them.
    fn flush_or_save(&mut self) -> Result<()>;

    /// Makes everything durable, and gives up the epoch. If acknowledged commits can be neither flushed nor saved, it
    /// also [stops](Shared::stop) the process.
    fn close(&mut self) -> Result<()>;
}

impl dyn Leader {
    pub(crate) fn store(&mut self) -> &mut SqliteStore {
        &mut self.replica().store
    }

    /// [`Leader::begin`], whose failures the verdict must know.
    pub(crate) fn begin_group(&mut self, level: Level) -> Result<()> {
        let begun = self.free_space().and_then(|()| self.begin(level));
        begun.inspect_err(|error| self.note_failed_write(error, Duration::ZERO))
    }

    /// The same for [`Leader::commit`].
    pub(crate) fn commit_group(&mut self, level: Level) -> Result<Position> {
        let before = self.store().position();
        let committed = self.commit(level);
        match &committed {
            Ok(position) if *position == before => {}
            Ok(_) => lock(&self.shared().write_failures).end(),
            Err(error) => self.note_failed_write(error, self.shared().options.lease),
        }
        committed
    }

    /// Renews the lease, and finds out whether writes that have failed work again. Call it between groups.
    pub(crate) fn renew_and_check(&mut self) -> Result<()> {
        let renewed = self.free_space().and_then(|()| self.renew());
        renewed.inspect_err(|error| self.note_failure(error, Duration::ZERO))?;
        if lock(&self.shared().write_failures).is_empty() {
            return Ok(());
        }
        let tried = self.begin_group(Level::Disk).and_then(|()| self.store().rollback());
        tried.map_err(|error| self.failed(error))?;
        lock(&self.shared().write_failures).end_if_outdated(Instant::now());
        Ok(())
    }

    fn note_failed_write(&self, error: &Error, counts_for: Duration) {
        // Other kinds refuse what a client has written, or change the state.
        if matches!(error.kind(), Kind::Retry | Kind::Unavailable | Kind::Unknown) {
            self.note_failure(error, counts_for);
        }
    }

    fn note_failure(&self, error: &Error, counts_for: Duration) {
        let shared = self.shared();
        if matches!(shared.state(), State::Ok | State::SourceDamaged) {
            lock(&shared.write_failures).record(error, Instant::now(), counts_for);
        } else {
            lock(&shared.write_failures).end();
        }
    }
}

/// The error of a write that a failing storage may or may not have kept.
pub(crate) fn outcome_unknown(cause: &Error) -> Error {
    let first = if cause.code() == codes::DISK_FULL {
        "free space on the disk"
    } else {
        "restart the node"
    };
    Error::new(
        Kind::Unknown,
        codes::OUTCOME_UNKNOWN,
        format!("the storage failed while this write was being made durable: {}", cause.message()),
    )
    .hint(format!("{first}, then ask with the receipt or repeat with the same Idempotency-Key"))
}
