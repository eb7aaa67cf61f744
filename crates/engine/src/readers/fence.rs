//! Whether the backing file is still the one that this writer writes, and what it does if not.
//!
//! ```text
//! another file at the path, or none      ─► restored     stop writing, go on reading, wait for `resolve`
//! position row not as left: goes on      ─► fenced       hold what was not flushed, stop (exit 4)
//!                           does not     ─► restored
//! main file written by another program   ─► overwritten  stop (exit 5), before the log is mixed with it
//! its -wal or -shm file was removed      ─► log gone     set a copy aside, stop (exit 5)
//! ```
//!
//! [`wal_base`](super::wal_base) says how an overwritten file is recognized, and when it is not.

use std::path::Path;

use syncline_base::change::{Position, Standing};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::order::fence::{succeeds, was_overtaken};
use syncline_store::Store;

use super::backed_leader::BackedLeader;
use super::condition::OwnCopy;
use super::file::set_aside_path;
use super::mark;
use crate::options::{DatabaseOptions, Role};
use crate::replica::files::{beside, copy_failed, open_synced, remove_database};
use crate::replica::held_store;
use crate::state::health::State;
use crate::write::leader::Leader;

impl BackedLeader {
    pub fn ensure_files_in_place(&mut self) -> Result<()> {
        self.ensure_same_file()?;
        self.ensure_wal_is_shared()
    }

    /// Stops the writer if other processes can open its WAL but not its index. A checkpoint could then truncate frames
    /// that they rely on.
    pub fn ensure_wal_is_shared(&mut self) -> Result<()> {
        if self.backing.wal_index_is_gone()? && self.backing.log_is_ours()? {
            return self.ensure_wal_exists();
        }
        Ok(())
    }

    /// A rough check of the main file, which works even if the write-ahead log is gone.
    pub fn may_be_overwritten(&mut self) -> bool {
        let lineage = self.durable().lineage().clone();
        self.backing.files().is_some_and(|files| {
            !files.wal_base.seems_unchanged(files.disk.as_ref(), &files.path, &lineage)
        })
    }

    /// Asked after each commit, before it is acknowledged. Another main file at the path is a restore, and said so
    /// by [`ensure_same_file`](Self::ensure_same_file).
    pub fn ensure_wal_exists(&mut self) -> Result<()> {
        if !self.backing.log_is_gone()? {
            return Ok(());
        }
        // It is still open here, and what was acknowledged before may be in it alone.
        if let Err(error) = self.rescue() {
            tracing::error!(%error, "this node's own copy could not be set aside");
            if error.kind() == Kind::Corrupt {
                return Err(self.failed(overwritten()));
            }
        }
        Err(self.failed(
            Error::corrupt(
                codes::BACKING_LOG_GONE,
                "the write-ahead log (-wal) or its index (-shm) was removed or replaced while the database was open",
            )
            .hint("close programs such as sqlite3 that have the file open, then restart the node; \
                if it reports a restore, `syncline resolve --keep node` recovers \
                the commits from the write-ahead log"),
        ))
    }

    pub fn ensure_writable(&self) -> Result<()> {
        self.ensure_leader()?;
        self.ensure_undamaged()
    }

    /// Fails if another thread met a storage failure during this write: this thread's own sync is then not trusted
    /// either.
    pub fn ensure_storage_ok(&self) -> Result<()> {
        let health = self.shared.health();
        match health.state {
            State::Failed => Err(Error::storage(codes::SYNC_NOT_TRUSTED, health.note)
                .hint("restart the node, then ask with the receipt or repeat the write")),
            _ => Ok(()),
        }
    }

    /// Stops writing until an operator has decided the restore.
    pub fn restored(&mut self, why: &str) -> Error {
        let missing = self.last_in_backing();
        self.restored_without(missing, why)
    }

    /// The position of the last commit that this writer has put into the backing database.
    fn last_in_backing(&self) -> Position {
        let copy = &self.replica.store;
        if self.backing.is_itself() || !self.condition.has_unflushed() {
            return copy.position();
        }
        copy.position_at(self.shared.durable()).ok().flatten().unwrap_or(copy.position())
    }

    /// Stops writing because the backing database has lost the commit at `missing`.
    pub fn restored_without(&mut self, missing: Position, why: &str) -> Error {
        let mut note = format!("the backing database was restored: {why}; writing has stopped");
        if let Err(error) = self.rescue() {
            note.push_str(&format!("; this node's own copy could not be set aside: {error}"));
        }
        if let Err(error) = self.mark_missing(missing) {
            note.push_str(&format!("; a restart may not notice the restore: {error}"));
        }
        self.shared.set_health(State::Restored, note.clone());
        Error::new(Kind::Diverged, codes::RESTORED, note)
            .hint("decide with `syncline resolve --keep node` or `--keep backing`; reads continue")
    }

    /// Makes the next start notice the restore too. It may have lost only commits that are newer than the last periodic
    /// mark.
    fn mark_missing(&mut self, missing: Position) -> Result<()> {
        let shared = self.shared.clone();
        let options = &shared.options;
        let mut mark = mark::read_own(options)?.unwrap_or_else(|| self.current_mark());
        if mark.missing.is_some() || matches!(self.own_copy, OwnCopy::LeftBehind(_)) {
            return Ok(());
        }
        mark.missing = Some(missing.to_string());
        let lineage = self.replica.store.lineage();
        if succeeds(lineage, &mark.lineage) {
            mark.lineage = lineage.clone();
        }
        mark::own_file(options).save(&mark)
    }

    pub fn ensure_same_file(&mut self) -> Result<()> {
        if !self.backing.was_replaced()? {
            return Ok(());
        }
        Err(match self.backing.is_gone()? {
            true => self.restored("the backing file is gone"),
            false => self.restored("another file was put in the place of the backing file"),
        })
    }

    /// Only checkpoints may write the main file: after any other write it no longer fits its log.
    pub fn ensure_not_overwritten(&mut self) -> Result<()> {
        let version = self.durable().position().version;
        let lineage = self.durable().lineage().clone();
        let Some(files) = self.backing.files() else { return Ok(()) };
        let checked = files.wal_base.check(files.disk.as_ref(), &files.path, &lineage);
        // The check reads by path, so its result means nothing if a file was replaced. The next write, renewal or
        // checkpoint reports the replacement.
        if self.backing.was_replaced()? || self.backing.log_is_gone()? {
            return Ok(());
        }
        if let Ok(state) = checked? {
            let files = self.backing.files_mut().expect("they were checked");
            // Another program's checkpoint may have been partial.
            files.is_checkpoint_complete &= files.wal_base.has_first_page_of(&state);
            files.wal_base.accept(state, version);
            return Ok(());
        }
        // A new writer or a restore through SQLite's backup API changes the main file too, but also the position row.
        if self.is_fenced() {
            return Err(self.fenced());
        }
        Err(self.failed(overwritten()))
    }

    /// Sets this node's own copy aside, while it is still open: `resolve --keep node` puts it back, also
    /// after a restart. If it was the file whose name another one took, reads go on from there.
    pub fn rescue(&mut self) -> Result<()> {
        if self.is_saved()
            || (self.backing.is_itself()
                && !self.backing.was_replaced()?
                && !self.backing.log_is_gone()?)
        {
            return Ok(());
        }
        self.save_own_copy()?;
        if self.backing.is_itself() {
            let options = &self.shared.options;
            self.shared.serving.switch_to(options.disk.clone(), set_aside_path(options));
        }
        Ok(())
    }

    fn is_saved(&self) -> bool {
        match self.own_copy {
            OwnCopy::InUse => false,
            OwnCopy::Saved(position) => position == self.replica.store.position(),
            OwnCopy::LeftBehind(_) => true,
        }
    }

    /// Copies the replica to the data directory, unless it is there already.
    pub fn save_own_copy(&mut self) -> Result<()> {
        if self.is_saved() {
            return Ok(());
        }
        // SQLite copies no database that its own connection is writing.
        self.replica.store.rollback()?;
        let shared = self.shared.clone();
        let options = &shared.options;
        let (path, disk) = (set_aside_path(options), options.disk.clone());
        // Under its name only when it is whole: half a copy must never be kept.
        let growing = beside(&path, ".growing");
        remove_database(disk.as_ref(), &growing);
        let copied = self.replica.store.copy_pages(disk.as_ref(), &growing);
        copied.inspect_err(|_| remove_database(disk.as_ref(), &growing))?;
        if self.backing.is_itself() && !self.backing.was_replaced()? && self.may_be_overwritten() {
            ensure_not_mixed(options, &growing)?;
        }
        remove_database(disk.as_ref(), &path);
        disk.rename(&growing, &path).map_err(copy_failed)?;
        remove_database(disk.as_ref(), &growing);
        self.own_copy = OwnCopy::Saved(self.replica.store.position());
        Ok(())
    }

    fn is_fenced(&mut self) -> bool {
        self.durable().confirm().is_err_and(|error| error.code() == codes::FENCED)
    }

    /// Fails if another writer has taken over the backing store, or if the store was restored.
    pub fn ensure_not_fenced(&mut self) -> Result<()> {
        self.durable().confirm().map_err(|error| self.explain_fence(error))
    }

    /// Passes an error on. If it is the store's `FENCED`, acts on its cause first.
    pub fn explain_fence(&mut self, error: Error) -> Error {
        if error.code() == codes::FENCED { self.fenced() } else { error }
    }

    /// Gives up the epoch. This is the last chance to save this node's copy after a restore through SQLite's backup API.
    pub fn release_epoch(&mut self) -> Result<()> {
        self.ensure_wal_is_shared()?;
        if self.backing.files().is_some()
            && self.is_fenced()
            && successor(self.durable())?.is_none()
        {
            return Err(self.fenced());
        }
        self.durable().release()
    }

    /// The position row is not as this writer left it: overtaken, or restored.
    pub fn fenced(&mut self) -> Error {
        let overtaken = match successor(self.durable()) {
            Ok(overtaken) => overtaken,
            Err(error) => return error,
        };
        let Some(theirs) = overtaken else {
            return self.restored("its position is not the one this writer left");
        };
        let by = theirs.holder.map_or("another writer".to_owned(), |h| {
            format!("node {:?} (process {})", h.node, h.pid)
        });
        let mut note = format!("{by} took epoch {} of this database", theirs.position.epoch);
        match self.hold_unflushed() {
            Ok(0) => {}
            Ok(held) => note.push_str(&format!(
                "; {held} commits that were acknowledged from memory are held in {}",
                self.shared.options.data_dir.display()
            )),
            Err(error) => {
                note.push_str(&format!("; what it acknowledged from memory is lost: {error}"));
                self.stop_for_loss(&error);
            }
        }
        self.shared.set_health(State::Fenced, note.clone());
        let fenced = |hint| Error::new(Kind::Diverged, codes::FENCED, note.clone()).hint(hint);
        let next = match self.shared.options.role {
            Role::Reader => "start this node again: it follows the new writer",
            Role::Writer => {
                "set role = \"reader\" in this node's configuration, and start it again"
            }
        };
        self.shared.stop(4, fenced(next).to_string());
        fenced("send writes to the new writer")
    }

    /// Holds the unflushed commits: the backing database now belongs to another writer.
    fn hold_unflushed(&mut self) -> Result<u64> {
        let Some(backing) = self.backing.beside() else { return Ok(0) };
        let there = backing.position().version;
        // No client has been answered for an open group.
        self.replica.store.rollback()?;
        held_store::hold(&self.shared, &mut self.replica.store, there, "fenced")
    }
}

fn overwritten() -> Error {
    Error::corrupt(
        codes::BACKING_OVERWRITTEN,
        "the database file was overwritten while it was open: it no longer fits its log",
    )
    .hint(
        "restart the node, which treats the file as a restored backup; then run `syncline resolve`",
    )
}

/// Moves a saved copy out of the way if it is damaged. The main file may have been overwritten before its WAL was removed,
/// and the copy then mixes the pages of both.
fn ensure_not_mixed(options: &DatabaseOptions, copy: &Path) -> Result<()> {
    let checked = open_synced(options, copy).and_then(|mut store| {
        store.prove()?;
        store.check_integrity()
    });
    match checked {
        Err(error) if matches!(error.kind(), Kind::Corrupt | Kind::Diverged) => {
            // It may still have rows that exist nowhere else.
            let kept = options.data_file(&format!("damaged-{}.db", options.clock.now().0));
            options.disk.rename(copy, &kept).map_err(copy_failed)?;
            remove_database(options.disk.as_ref(), copy);
            let message = format!(
                "this node's copy has pages of the overwriting file, and was kept as {}: {}",
                kept.display(),
                error.message()
            );
            Err(Error::corrupt(codes::BACKING_OVERWRITTEN, message))
        }
        // A check that could not run is no reason to give up acknowledged writes.
        _ => Ok(()),
    }
}

/// The stored standing if another writer has taken over; none if the database was restored.
fn successor(backing: &mut dyn Store) -> Result<Option<Standing>> {
    let mine = backing.position();
    let (stored, chain) = (backing.standing()?, backing.chain_at(mine.version)?);
    Ok(was_overtaken(backing.lineage(), mine, &stored, chain).then_some(stored))
}
