//! Implements [`Store`] for SQLite.

use syncline_base::change::{
    Commit, DatabaseDigest, Epoch, Holder, Lineage, Position, Tag, Timestamp, ValueRef, Version,
};
use syncline_base::error::{Kind, Result};

use super::meta::log;
use super::meta::state::{self, int};
use super::{SqliteStore, recount, source};
use crate::history::{self, unreachable_version};
use crate::trim::{Trim, Trimmed};
use crate::{Parts, Store};

impl Store for SqliteStore {
    fn position(&self) -> Position {
        self.position
    }

    fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    fn confirm(&mut self) -> Result<()> {
        // An open group has passed the fence, and holds the write lock.
        if self.has_group() {
            return Ok(());
        }
        self.begin()?;
        self.rollback()
    }

    fn recount(&mut self) -> Result<DatabaseDigest> {
        let db = self.db;
        source::in_snapshot(db, || recount::database(db))
    }

    fn set_verified(&mut self, version: Version) -> Result<()> {
        let args = [int(version.0)];
        self.in_group(|store| state::update_position(store.db, "verified = ?1", &args))
    }

    fn apply(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position> {
        match self.try_apply(lineage, commits, parts) {
            Ok(position) => Ok(position),
            Err((0, error)) => Err(error),
            Err((fitting, error)) if error.kind() == Kind::Diverged => {
                self.try_apply(lineage, &commits[..fitting], parts).map_err(|(_, e)| e)?;
                Err(error)
            }
            Err((_, error)) => Err(error),
        }
    }

    fn append(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position> {
        self.try_apply(lineage, commits, parts).map_err(|(_, error)| error)
    }

    fn rewind(&mut self, to: Version, reason: &str, now: Timestamp) -> Result<Position> {
        self.begin()?;
        let undone = self.rewind_inside(to, reason, now);
        if undone.is_err() {
            self.rollback()?;
            self.load()?;
        }
        undone
    }

    fn take_epoch_above(&mut self, floor: Epoch, tag: Tag, holder: &Holder) -> Result<Position> {
        self.commit_epoch(floor, tag, Some(holder))
    }

    fn begin_epoch(&mut self, floor: Epoch, tag: Tag) -> Result<Position> {
        self.commit_epoch(floor, tag, None)
    }

    fn renew(&mut self, lease: Timestamp) -> Result<()> {
        self.in_group(|store| state::update_position(store.db, "lease = ?1", &[int(lease.0)]))
    }

    fn release(&mut self) -> Result<()> {
        self.in_group(|store| store.write_holder(None))
    }

    fn trim(&mut self, older_than: Timestamp, size: u64, keep_after: Version) -> Result<Trimmed> {
        let mut trim = Trim::new(older_than, keep_after, state::log_bytes(self.db)?, size);
        log::plan_trim(self.db, &mut trim)?;
        if let Some(to) = trim.to {
            self.in_group(|store| log::delete_to(store.db, to))?;
        }
        Ok(Trimmed { oldest: log::oldest(self.db)?, more: trim.more })
    }
}

impl SqliteStore {
    /// The position of the commit at `version`, if the log has it.
    pub fn position_at(&self, version: Version) -> Result<Option<Position>> {
        Ok(log::commit_at(self.db, version)?.as_ref().map(Commit::position))
    }

    /// Runs `work` in a transaction behind the fence.
    pub(super) fn in_group(
        &mut self,
        work: impl FnOnce(&mut SqliteStore) -> Result<()>,
    ) -> Result<()> {
        self.begin()?;
        let done = work(self).and_then(|()| self.commit().map(|_| ()));
        if done.is_err() {
            self.rollback()?;
        }
        done
    }

    fn commit_epoch(
        &mut self,
        floor: Epoch,
        tag: Tag,
        holder: Option<&Holder>,
    ) -> Result<Position> {
        self.db.execute_batch("BEGIN IMMEDIATE")?;
        let taken = self.write_epoch(floor, tag).and_then(|()| self.write_holder(holder));
        let taken = taken.and_then(|()| self.db.execute_batch("COMMIT"));
        if taken.is_err() && !self.db.is_autocommit() {
            self.db.execute_batch("ROLLBACK")?;
        }
        taken?;
        self.load()?;
        Ok(self.position)
    }

    fn write_epoch(&mut self, floor: Epoch, tag: Tag) -> Result<()> {
        let row = state::position(self.db)?;
        let mut lineage = state::lineage(self.db)?;
        let epoch_entry = history::next_epoch(&row.position, &lineage, floor, tag);
        debug_assert!(
            epoch_entry.epoch > row.position.epoch,
            "a new epoch is above the stored one"
        );
        lineage.begin(epoch_entry);
        state::write_lineage(self.db, &lineage)?;
        let position = Position { epoch: epoch_entry.epoch, ..row.position };
        self.write_position(position, tag, row.at)
    }

    fn write_holder(&self, holder: Option<&Holder>) -> Result<()> {
        let Some(holder) = holder else {
            return state::update_position(self.db, "node = NULL, lease = 0", &[]);
        };
        state::update_position(
            self.db,
            "node = ?1, directory = ?2, pid = ?3, advertise = ?4, lease = ?5",
            &[
                ValueRef::Text(&holder.node),
                ValueRef::Text(&holder.directory),
                ValueRef::Integer(holder.pid.into()),
                ValueRef::Text(&holder.advertise),
                int(holder.lease.0),
            ],
        )
    }

    fn rewind_inside(&mut self, to: Version, reason: &str, now: Timestamp) -> Result<Position> {
        let db = self.db;
        if to == self.position.version {
            return self.commit();
        }
        self.mark_schema_changed();
        let reached = log::oldest(db)?.is_some_and(|oldest| oldest <= to.next());
        if !reached || to > self.position.version {
            return Err(unreachable_version(to));
        }
        let commits = log::after(db, to, usize::MAX)?;
        for commit in commits.iter().rev() {
            self.undo_commit(commit, &mut |c, index| log::part(db, c.version(), index))?;
        }
        // Held in their order, so that a replay can follow it.
        for commit in &commits {
            self.hold(commit, reason, now, &mut |c, index| log::part(db, c.version(), index))?;
        }
        let first = commits.first().ok_or_else(|| unreachable_version(to))?;
        let at = log::at(db, to)?;
        log::delete_after(db, to)?;
        let (lineage, epoch_entry) = history::cut(&self.lineage, to)?;
        state::write_lineage(db, &lineage)?;
        let (chain, digest) = (first.header().previous, self.ledger.total());
        self.set_head(Position { epoch: epoch_entry.epoch, version: to, chain, digest }, at);
        self.tag = epoch_entry.tag;
        self.lineage = lineage;
        self.prepare_commit()?;
        self.finish_commit()
    }
}
