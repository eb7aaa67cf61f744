//! Brings a replica into step with a source. [`heal`] chooses each step, and this file carries it out.
//!
//! ```text
//! catch_up ── in step
//!    ├─────── incremental   apply a batch, decide again
//!    ├─────── rewind        undo to the fork, hold, decide again
//!    └─────── full          left to the caller: `load` builds a copy beside the live one, and switches
//! ```
//!
//! A reader uses it at every poll; a writer when it starts, is promoted, or has lost the answer to a COMMIT.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use syncline_base::change::{Commit, Lineage, Position, Standing, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::heal::{self, Only, Rung};
use syncline_store::sqlite::{LoggedSchema, SqliteStore};
use syncline_store::{Encoding, Source, Store};

use super::files::{
    FIXED, beside, clear_next_copy, copy_failed, copy_path, current_copy, remove_database,
};
use super::log_view::LogView;
use super::{Location, Replica, held_store};
use crate::options::Role;
use crate::state::{Shared, lock};

/// Bytes of commits that are applied in one transaction.
const BATCH: usize = 4 << 20;

/// A call takes no more steps than this, for a busy source never stands still.
const MOST_STEPS: usize = 64;

/// Places in [`heal::RUNGS`].
const INCREMENTAL: usize = 0;
const REWIND: usize = 1;
pub(crate) const DIFF: usize = 2;
pub(crate) const FULL: usize = 3;

/// How far a call of [`Replica::catch_up`] got.
pub(crate) enum CatchUp {
    InStep,
    Behind,
    /// The logs cannot bring the copy into step, for this reason.
    NeedsRebuild(String),
}

/// Which side failed.
pub(crate) enum HealError {
    Source(Error),
    Copy(Error),
}

impl HealError {
    /// Sorts an error that came up while the source was read into the copy. Only the copy can run out of space.
    pub fn reading(error: Error) -> HealError {
        if error.code() == codes::DISK_FULL { Self::Copy(error) } else { Self::Source(error) }
    }

    pub fn writing(error: Error) -> HealError {
        if error.kind() == Kind::Storage { Self::Copy(error) } else { Self::reading(error) }
    }

    pub fn into_error(self) -> Error {
        let (Self::Source(error) | Self::Copy(error)) = self;
        error
    }
}

impl Replica {
    pub(crate) fn catch_up(&mut self, source: &mut dyn Source) -> Result<CatchUp, HealError> {
        for _ in 0..MOST_STEPS {
            let reached = match self.next_rung(source)? {
                Rung::InStep => {
                    self.ensure_in_place().map_err(HealError::Copy)?;
                    CatchUp::InStep
                }
                Rung::Incremental => self.apply_batch(source)?,
                Rung::Rewind(to) => self.rewind(to).map_err(HealError::Copy)?,
                Rung::Full(why) => CatchUp::NeedsRebuild(why.to_owned()),
            };
            if !matches!(reached, CatchUp::Behind) {
                return Ok(reached);
            }
        }
        Ok(CatchUp::Behind)
    }

    fn next_rung(&mut self, source: &mut dyn Source) -> Result<Rung, HealError> {
        let mut theirs = LogView::of(source).map_err(HealError::reading)?;
        self.shared.observe_source(&theirs.standing);
        // Every synchronous write waits for this, so the usual case reads nothing from this copy.
        let ahead = theirs.with_side(|theirs| {
            heal::step_ahead(self.store.position(), self.store.lineage(), theirs)
        });
        if let Some(rung) = ahead.map_err(HealError::reading)? {
            return Ok(rung);
        }
        let mine = LogView::of(&mut self.store).map_err(HealError::Copy)?;
        mine.compare(theirs, heal::next_step).map_err(HealError::reading)
    }

    fn apply_batch(&mut self, source: &mut dyn Source) -> Result<CatchUp, HealError> {
        let before = self.store.position().version;
        let commits = source.after(before, BATCH).map_err(HealError::reading)?;
        let Standing { lineage, position, .. } = source.standing().map_err(HealError::reading)?;
        if position.version == Version(0)
            && before == Version(0)
            && position.digest != self.store.position().digest
        {
            return Ok(CatchUp::NeedsRebuild(
                "the source began with rows that no commit has".into(),
            ));
        }
        let mut applied = self.apply_with_room(&lineage, &commits, source);
        if commits.len() > 1 && applied.as_ref().is_err_and(|it| it.code() == codes::DISK_FULL) {
            applied = self.apply_one_by_one(&lineage, &commits, source);
        }
        match applied {
            Ok(after) => assert_eq!(after.version.0, before.0 + commits.len() as u64, "a gap"),
            Err(error) if matches!(error.kind(), Kind::Diverged | Kind::Corrupt) => {
                self.shared.count_mismatch();
                return Ok(CatchUp::NeedsRebuild(error.message().to_owned()));
            }
            Err(error) => return Err(HealError::writing(error)),
        }
        // The next fetch confirms the published position.
        self.ensure_in_place().map_err(HealError::Copy)?;
        if !commits.is_empty() {
            self.count_heal(INCREMENTAL);
        }
        let options = &self.shared.options;
        for parent in self.store.take_dropped_parents().map_err(HealError::Copy)? {
            if self.shared.foreign_keys() && !options.explicit_foreign_keys {
                self.shared.orphans.watch_children_of(&parent, options);
            }
        }
        // A held commit that comes back with the leader's history is no longer held.
        if self.shared.counters.held_in_copy.load(Ordering::Relaxed) > 0 {
            self.publish_held().map_err(HealError::Copy)?;
        }
        self.publish();
        if let Some(finding) = self.store.drift_findings().first() {
            self.shared.count_mismatch();
            return Ok(CatchUp::NeedsRebuild(finding.clone()));
        }
        if let Some(to) = self.store.compaction_due.take() {
            self.compact_log(to).map_err(HealError::Copy)?;
        }
        if self.store.is_vacuum_due {
            self.vacuum_as_copy().map_err(HealError::Copy)?;
        }
        Ok(if self.store.position() == position { CatchUp::InStep } else { CatchUp::Behind })
    }

    fn apply_with_room(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        source: &mut dyn Source,
    ) -> Result<Position> {
        if self.location != Location::Memory {
            self.free_space()?;
            self.shared.disk().make_room_for_commit()?;
        }
        self.store.apply(lineage, commits, &mut |c, i| source.part(c.version(), i))
    }

    /// A batch needs room in the WAL and in the file at once. Single commits let the WAL shrink in between.
    fn apply_one_by_one(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        source: &mut dyn Source,
    ) -> Result<Position> {
        for commit in commits.chunks(1) {
            self.shared.disk().measure();
            self.apply_with_room(lineage, commit, source)?;
            self.ensure_in_place()?;
            self.publish();
        }
        Ok(self.store.position())
    }

    /// A copy that cannot vacuum is still a right one, so only a failing disk stops it.
    fn vacuum_as_copy(&mut self) -> Result<()> {
        match self.vacuum() {
            Err(error) if error.kind() != Kind::Storage => {
                tracing::warn!(database = %self.shared.options.name, %error, "this copy keeps its free pages");
                Ok(())
            }
            done => done,
        }
    }

    /// Undoes and holds the commits after `to`. A copy in memory holds them where they outlive the process.
    fn rewind(&mut self, to: Version) -> Result<CatchUp> {
        let (before, in_memory) = (self.store.position(), self.location == Location::Memory);
        if in_memory {
            held_store::hold(&self.shared, &mut self.store, to, "undone")?;
        }
        match self.store.rewind(to, "undone", self.shared.now()) {
            Err(error) if error.code() == codes::UNDO_IMPOSSIBLE => {
                return Ok(CatchUp::NeedsRebuild(error.message().to_owned()));
            }
            rewound => rewound?,
        };
        if in_memory {
            self.store.held()?.iter().try_for_each(|held| self.store.discard(held.id))?;
        }
        *lock(&self.shared.undone) = Some(before);
        self.count_heal(REWIND);
        self.publish_held()?;
        self.publish();
        Ok(CatchUp::Behind)
    }

    /// Builds a full copy of `source` while `live` goes on serving, and then puts it in `live`'s place.
    pub(crate) fn load(
        shared: &Arc<Shared>,
        live: &mut Option<Replica>,
        source: &mut dyn Source,
    ) -> Result<(), HealError> {
        let mut fresh = Replica::filled(shared, source)?;
        if let Some(old) = live {
            let inherited = fresh.inherit(&mut old.store, source).map_err(HealError::writing);
            inherited.inspect_err(|_| fresh.remove_files())?;
        }
        fresh.replace(live).map_err(HealError::Copy)
    }

    /// Serves the file that `copy` puts at the path that it is given, if it returns true. There must be no `live` copy.
    pub(crate) fn load_file(
        shared: &Arc<Shared>,
        live: &mut Option<Replica>,
        copy: impl FnOnce(&Path) -> Result<bool>,
    ) -> Result<(), HealError> {
        assert!(live.is_none(), "what only a live copy has would be lost");
        let number = clear_next_copy(&shared.options).map_err(HealError::Copy)?;
        if !copy(&copy_path(&shared.options, number)).map_err(HealError::reading)? {
            return Ok(());
        }
        let mut fresh =
            Replica::open(shared, Some(number), Encoding::default()).map_err(HealError::Copy)?;
        // A backing file names its writer.
        fresh.store.release().and_then(|()| fresh.replace(live)).map_err(HealError::Copy)
    }

    /// Serves a synced `file` of the data directory in the place of an empty copy.
    pub(crate) fn adopt_file(
        shared: &Arc<Shared>,
        live: &mut Option<Replica>,
        file: &Path,
    ) -> Result<()> {
        assert!(shared.own_view().is_empty(), "what only a live copy has would be lost");
        let options = &shared.options;
        let number = clear_next_copy(options)?;
        options.disk.rename(file, &copy_path(options, number)).map_err(copy_failed)?;
        Replica::open(shared, Some(number), Encoding::default())?.replace(live)
    }

    /// Rebuilds this copy unless it has the position and the schema of `source`, which must stand still.
    pub(crate) fn prepare_to_write(&mut self, source: &mut dyn Source) -> Result<()> {
        let (mine, theirs) = (self.store.standing()?, source.standing()?);
        let is_in_step = mine.position == theirs.position && mine.lineage == theirs.lineage;
        if is_in_step {
            // No digest covers indexes and triggers, and a trigger that another program has added must not fire.
            let Some(committed) = source.recorded_schema()? else { return Ok(()) };
            let found = self.store.objects().cloned().collect();
            self.store.check_drift(Some(LoggedSchema { committed, found }))?;
            let Some(why) = self.store.drift_findings().first() else { return Ok(()) };
            tracing::warn!(database = %self.shared.options.name, why, "copying everything");
            self.shared.count_mismatch();
        }
        held_store::hold_all_of(&self.shared, &mut self.store, source)?;
        match Replica::rebuild(&self.shared, source) {
            // A repair of the source needs this copy's rows. Until then, the writer reports the changed schema.
            Err(error) if is_in_step && error.code() == codes::SOURCE_DAMAGED => {}
            fresh => *self = fresh?,
        }
        Ok(())
    }

    /// Builds and serves a writer's new copy of `source`, and removes the former disk copy. The caller must already have
    /// held what only that copy has. If the disk is full or fails, the new copy is in memory.
    pub(crate) fn rebuild(shared: &Arc<Shared>, source: &mut dyn Source) -> Result<Replica> {
        let former = current_copy(&shared.options)?;
        let filled = Replica::filled(shared, source).map_err(HealError::into_error);
        let fresh = match filled.and_then(Replica::into_current) {
            Err(error) if error.code() == codes::DISK_FULL || error.kind() == Kind::Storage => {
                tracing::warn!(database = %shared.options.name, %error, "keeping the copy in memory until the next start");
                Replica::in_memory(shared, source)?
            }
            fresh => fresh?,
        };
        fresh.supersede(former)
    }

    /// The same, but a damaged source is read again into memory, and the error is returned beside that copy.
    /// A copy with wrong rows must not outlive the process.
    pub(crate) fn rebuild_as_found(
        shared: &Arc<Shared>,
        source: &mut dyn Source,
    ) -> Result<(Replica, Option<Error>)> {
        match Replica::rebuild(shared, source) {
            Err(error) if error.code() == codes::SOURCE_DAMAGED => {
                let (fresh, damage) = Replica::in_memory_as_found(shared, source)?;
                Ok((fresh.supersede(current_copy(&shared.options)?)?, damage))
            }
            fresh => Ok((fresh?, None)),
        }
    }

    fn supersede(mut self, former: Option<(u64, PathBuf)>) -> Result<Replica> {
        self.serve()?;
        // A `copy_file` is only ever replaced in place, because other programs have it open.
        if let Some((_, path)) = former.filter(|(number, _)| *number != FIXED) {
            remove_database(self.shared.options.disk.as_ref(), &path);
        }
        Ok(self)
    }

    /// A full copy of `source` that is not yet the current one.
    fn filled(shared: &Arc<Shared>, source: &mut dyn Source) -> Result<Replica, HealError> {
        let encoding = source.encoding().map_err(HealError::reading)?;
        let mut fresh = Replica::create(shared, encoding).map_err(HealError::Copy)?;
        fresh
            .store
            .fill(source)
            .map_err(HealError::reading)
            .inspect_err(|_| fresh.remove_files())?;
        Ok(fresh)
    }

    /// An empty copy where the options want it.
    fn create(shared: &Arc<Shared>, encoding: Encoding) -> Result<Replica> {
        if !shared.is_on_disk() {
            return Replica::open(shared, None, encoding);
        }
        Replica::open(shared, Some(clear_next_copy(&shared.options)?), encoding)
    }

    /// Takes over what the `old` copy holds, and holds what only that copy has.
    fn inherit(&mut self, old: &mut SqliteStore, source: &mut dyn Source) -> Result<()> {
        let (shared, fresh) = (&self.shared, &mut self.store);
        for held in old.held()? {
            let at = held.commit.position();
            let is_back = at.version <= fresh.position().version
                && fresh.lineage().has(at)
                && source.chain_at(at.version)? == Some(at.chain);
            if !is_back {
                held_store::copy_held(&held, old, fresh)?;
            }
        }
        let only = LogView::of(old)?.compare(LogView::of(source)?, heal::only_in)?;
        if only != Only::Nothing {
            *lock(&shared.undone) = Some(old.position());
        }
        match only {
            Only::Nothing => Ok(()),
            Only::Rows(fork) => held_store::hold_rows(shared, old, fresh, fork, source),
            Only::Commits(fork) if self.location == Location::Memory => {
                held_store::hold(shared, old, fork, "undone").map(drop)
            }
            Only::Commits(fork) => {
                held_store::hold_tail(fresh, old, fork, "undone", shared.now(), &HashSet::new())
            }
        }
    }

    fn replace(self, live: &mut Option<Replica>) -> Result<()> {
        if let Some(live) = live {
            live.replace_with(self)?;
            let by_diff = live.shared.source.sent_diff.load(Ordering::Relaxed);
            live.count_heal(if by_diff { DIFF } else { FULL });
            return live.record_fill();
        }
        let first = live.insert(self.into_current()?);
        first.serve()?;
        // A writer's copy comes from the very file that had drifted.
        if first.shared.role() == Role::Reader {
            first.shared.damage.forget_earlier();
        }
        first.record_fill()
    }

    /// Puts a newly built copy in the place of this one, which is being served. Afterwards it applies commits, as a
    /// follower's copy does.
    pub(super) fn replace_with(&mut self, fresh: Replica) -> Result<()> {
        let old = std::mem::replace(self, fresh.into_current()?);
        self.serve()?;
        if self.shared.known_damage().is_some()
            && self.shared.membership.state().cluster.knows_damage
        {
            old.set_aside();
        }
        self.shared.damage.record_drift(&[], false);
        self.shared.damage.forget_earlier();
        old.remove_files();
        drop(old);
        if self.location == Location::DataDir(FIXED) {
            // The whole database has passed through the WAL. The copy is right even if that cannot shrink now.
            let _ = self.truncate_wal();
        }
        Ok(())
    }

    /// Filling has counted every row.
    fn record_fill(&mut self) -> Result<()> {
        self.set_verified(self.store.position().version)?;
        self.shared.record_recount(None);
        Ok(())
    }

    /// A cluster repairs a copy unasked, and the damage may be an edit that someone wants to keep.
    fn set_aside(&self) {
        if !self.owns_files() {
            return;
        }
        let disk = self.store.disk();
        let path = self.store.path();
        let kept = self.shared.options.data_file("before-repair");
        remove_database(disk.as_ref(), &kept);
        let moved = ["", "-wal"]
            .into_iter()
            .try_for_each(|suffix| disk.rename(&beside(path, suffix), &beside(&kept, suffix)));
        let file = kept.display();
        match moved {
            Ok(()) => tracing::warn!(%file, "replaced a damaged copy, and kept its file"),
            Err(error) => tracing::warn!(%file, %error, "could not keep a damaged copy's file"),
        }
    }

    fn owns_files(&self) -> bool {
        matches!(self.location, Location::DataDir(number) if number != FIXED)
            && self.store.path().starts_with(&self.shared.options.data_dir)
    }

    pub(super) fn remove_files(&self) {
        if self.owns_files() {
            remove_database(self.store.disk().as_ref(), self.store.path());
        }
    }

    pub(crate) fn count_heal(&self, rung: usize) {
        let (shared, position) = (&self.shared, self.store.position());
        shared.counters.healed[rung].fetch_add(1, Ordering::Relaxed);
        shared.counters.healed_when[rung].store(shared.now().0, Ordering::Relaxed);
        if rung != INCREMENTAL {
            tracing::info!(database = %shared.options.name, rung = heal::RUNGS[rung], %position, "healed");
        }
    }
}
