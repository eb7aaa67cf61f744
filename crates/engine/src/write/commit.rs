//! The one path that a leader's commits take.
//!
//! ```text
//! admit ─► begin ─► write ─► stamp ─► seal ─► sync ─► Unacknowledged ─┬─► acknowledged ─┬─► position
//!                                                                     └─► waive ────────┘
//! ```
//!
//! `commit_as` runs all of these steps for a commit that has a group to itself. Clients' transactions share one sync, so
//! `run` calls [`admit`] and the preset's stamp for each of them, and their sessions wait for the acknowledgement. Locks and
//! the phases of a spanning transaction are such transactions: they need a session's scheduling and idempotency key.
//!
//! Left out: changes that are not a unit of the leader's own copy. A mirror's fill, and adopting or repairing rows in
//! PostgreSQL, use another database's transaction. They pass the admission, and an adoption is acknowledged as usual.

use syncline_base::change::{Position, Timestamp};
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::SqliteStore;

use super::leader::Leader;
use super::prepared::{awaits_decision, is_prepared};
use super::unacknowledged::Unacknowledged;
use crate::replica::Replica;
use crate::replica::space::ensure_room_to_grow;
use crate::state::Shared;
use crate::state::commit_kind::CommitKind;
use crate::state::task::closing;

/// Fails if the preset, or the present state of the database, forbids such a commit.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn admit(replica: &Replica, kind: CommitKind) -> Result<()> {
    replica.shared.write_rules.admit(kind)?;
    if is_requested(kind) {
        if *replica.shared.writes_ended.borrow() {
            return Err(closing());
        }
        // In a live mirror they are plain on purpose, and a restore keeps them so.
        if !replica.shared.write_rules.has_source() {
            replica.store.ensure_columns_are_generated()?;
        }
    }
    let disk = replica.shared.disk();
    match kind {
        CommitKind::Replay | CommitKind::Restore | CommitKind::Adopt | CommitKind::FormatSwitch => {
            ensure_not_prepared(replica)?;
            ensure_space(replica)
        }
        // Space is checked for each statement, because DELETE and DROP must work on a full disk.
        CommitKind::Client | CommitKind::Vacuum => ensure_not_prepared(replica),
        // These are small, and may be needed to get a blocked application going again. So they may use the disk's reserve.
        CommitKind::Lock | CommitKind::MergeDecision => {
            ensure_not_prepared(replica)?;
            disk.make_room_for_commit()
        }
        // These leave the tables as a prepared part expects them, or finish that part.
        CommitKind::LockExpiry | CommitKind::Repair | CommitKind::Spanning => {
            disk.make_room_for_commit()
        }
        // The changes are already committed elsewhere, under presets that prepare nothing.
        CommitKind::MirrorRound => disk.make_room_for_commit(),
        // Most rounds write nothing, so only one that has found no space borrows the reserve, for the next.
        CommitKind::Merge => Ok(()),
    }
}

/// Whether a client or an operator would be told that the commit is safe, so that the last backup must have it.
fn is_requested(kind: CommitKind) -> bool {
    match kind {
        CommitKind::Client
        | CommitKind::Vacuum
        | CommitKind::Lock
        | CommitKind::Spanning
        | CommitKind::Replay
        | CommitKind::Restore
        | CommitKind::Adopt
        | CommitKind::MergeDecision => true,
        CommitKind::LockExpiry
        | CommitKind::Repair
        | CommitKind::FormatSwitch
        | CommitKind::MirrorRound
        | CommitKind::Merge => false,
    }
}

/// The prepared part of a spanning transaction must still fit the tables when its decision arrives.
fn ensure_not_prepared(replica: &Replica) -> Result<()> {
    if is_prepared(&replica.store) { Err(awaits_decision()) } else { Ok(()) }
}

/// On a full disk, the reserve is for statements that free pages. Other writes need free pages in the file.
pub(crate) fn ensure_space(replica: &Replica) -> Result<()> {
    ensure_room_to_grow(&replica.shared, &replica.store, 0)
}

/// Whether the work reads an upload, an old log or suspect rows. Damage that it finds there must not stop the database.
fn reads_suspect_data(kind: CommitKind) -> bool {
    match kind {
        CommitKind::Replay | CommitKind::Restore | CommitKind::Adopt | CommitKind::Repair => true,
        CommitKind::Client
        | CommitKind::Vacuum
        | CommitKind::Lock
        | CommitKind::LockExpiry
        | CommitKind::Spanning
        | CommitKind::FormatSwitch
        | CommitKind::MirrorRound
        | CommitKind::Merge
        | CommitKind::MergeDecision => false,
    }
}

/// Whether nobody relies on such a commit before it has reached the database's level.
fn awaits_database_level(kind: CommitKind) -> bool {
    match kind {
        CommitKind::Replay
        | CommitKind::Restore
        | CommitKind::LockExpiry
        | CommitKind::FormatSwitch => true,
        // In a cluster, the gate holds the application's answers until then.
        CommitKind::MirrorRound => true,
        // The client chooses the level, so `run` decides.
        CommitKind::Client | CommitKind::Vacuum | CommitKind::Lock | CommitKind::Spanning => false,
        // Another program has committed these changes, and was told so.
        CommitKind::Adopt => false,
        // These follow the log or the stream.
        CommitKind::Repair | CommitKind::Merge | CommitKind::MergeDecision => false,
    }
}

/// An admitted commit that is being written.
pub(crate) struct Draft<'a> {
    pub store: &'a mut SqliteStore,
    pub shared: &'a Shared,
    kind: CommitKind,
    stamped: Option<Timestamp>,
}

impl Draft<'_> {
    /// Lets the preset check the rows written so far, and returns the commit's time. This happens once: after the work,
    /// unless the work calls it.
    pub fn stamp(&mut self) -> Result<Timestamp> {
        if let Some(at) = self.stamped {
            return Ok(at);
        }
        let at = self.shared.write_rules.stamp_unit(self.kind, self.shared, self.store)?;
        self.stamped = Some(at);
        Ok(at)
    }

    /// Seals the decision written so far as a commit of its own, and begins the next one in the same group. The
    /// position counts only once the whole group is acknowledged.
    pub fn seal_decision(&mut self) -> Result<Position> {
        assert_eq!(
            self.kind,
            CommitKind::MergeDecision,
            "other kinds are checked once, as a whole"
        );
        assert!(!self.store.unit().is_barrier, "only the last commit's barrier is awaited");
        let at = self.stamp()?;
        let position = self.store.commit_unit(at, None)?.expect("a decision writes to the outbox");
        self.stamped = None;
        self.store.begin_unit(false)?;
        Ok(position)
    }

    /// Runs `work` as a unit, and seals the unit. Also returns whether the commit is a barrier.
    fn write<T>(mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, bool)> {
        // A repair is not logged, so it has no unit.
        if self.kind == CommitKind::Repair {
            return Ok((work(&mut self)?, false));
        }
        self.store.begin_unit(self.shared.write_rules.needs_savepoint(self.kind))?;
        let size_limit = match (self.kind, self.shared.options.max_size) {
            (CommitKind::Replay | CommitKind::Restore, Some(max_size)) => {
                self.store.size_mark()?.map(|mark| (mark, max_size))
            }
            // The other kinds are small, or record changes that have already happened.
            _ => None,
        };
        let written = work(&mut self).and_then(|value| {
            if let Some((mark, max_size)) = size_limit
                && self.store.has_group()
            {
                self.store.ensure_within_size(mark, max_size)?;
            }
            let at = if self.store.has_group() { Some(self.stamp()?) } else { None };
            Ok((value, at))
        });
        let (value, at) = self.store.end_plain_writes().and(written)?;
        let Some(at) = at else { return Ok((value, false)) };
        let is_barrier = self.store.unit().is_barrier;
        self.store.unit().awaits_quorum |=
            awaits_database_level(self.kind) && self.shared.membership.awaits_quorum(None);
        self.store.commit_unit(at, None)?;
        Ok((value, is_barrier))
    }
}

impl dyn Leader {
    /// Admits, stamps and commits what `work` writes, as a group of its own. Call it between groups.
    ///
    /// Nothing is committed if `work` fails, or rolls the store back.
    pub(crate) fn commit_as<T>(
        &mut self,
        kind: CommitKind,
        level: Level,
        work: impl FnOnce(&mut Draft<'_>) -> Result<T>,
    ) -> Result<(T, Unacknowledged)> {
        admit(self.replica(), kind)?;
        self.begin_group(level)?;
        let Replica { shared, store, .. } = self.replica();
        let draft = Draft { store, shared, kind, stamped: None };
        let committed = match draft.write(work) {
            Ok(written) if self.store().has_group() => self.commit_group(level).map(|_| written),
            Ok(written) => Ok(written),
            Err(error) if reads_suspect_data(kind) => Err(error),
            Err(error) => Err(self.failed(error)),
        };
        if committed.is_err() {
            self.store().rollback().map_err(|error| self.failed(error))?;
        }
        let (value, is_barrier) = committed?;
        Ok((value, Unacknowledged::new(self.store().position(), is_barrier)))
    }
}
