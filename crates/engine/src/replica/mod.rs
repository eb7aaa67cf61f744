//! One copy of a database, whatever its node's role: rows, log and position, and the file that serves reads.
//!
//! | file | subject |
//! | --- | --- |
//! | `catch_up` | brings a replica into step with any [`Source`]: apply, rewind, or rebuild beside the live copy |
//! | `held_store` | keeps undone commits that the copy itself cannot keep |
//! | `held_review` | finds the undone commits that were never acknowledged, and expires them |
//! | `copy_file` | keeps the copy under a fixed name, for other programs to read |
//! | `refill` | builds a leader's copy anew, from a mirror's source |
//! | `retention` | which commits leave the log |
//! | `space` | what a copy does on a full disk |
//! | `files` | names in the data directory |
//!
//! A replica checkpoints by itself, unless the replica is [external](Location::External).

pub(super) mod catch_up;
pub(super) mod copy_file;
pub(super) mod files;
mod held_review;
pub(super) mod held_store;
mod log_view;
pub(super) mod refill;
pub(super) mod retention;
pub(super) mod space;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{Disk, FileId};
use syncline_store::sqlite::{CHECKPOINT_TRIES, LoggedSchema, SqliteStore, Sync};
use syncline_store::vfs::MemoryDisk;
use syncline_store::{Encoding, Source, Store};

use crate::options::{Role, WorkingCopy};
use crate::sql::stream::Settings;
use crate::state::corruption::is_sqlite_corruption;
use crate::state::freshness::age_of;
use crate::state::{Shared, lock};
use files::{FIXED, beside, copy_failed, copy_path, current_copy, current_number};

/// Where a replica's file lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Location {
    /// On an in-memory disk of its own, which goes with its last connection.
    Memory,
    /// In the data directory, under this number; or at `copy_file`, if that is [`FIXED`].
    DataDir(u64),
    /// In a file that the caller opened, and that the caller syncs and checkpoints.
    External,
}

/// The copy that serves SQL. One thread owns it: the writer's or the follower's.
pub struct Replica {
    pub(crate) store: SqliteStore,
    pub(crate) shared: Arc<Shared>,
    location: Location,
    /// The main file and the WAL that were open when this copy began to serve.
    files: [Option<FileId>; 2],
    /// The stream settings that the connection has now.
    settings: Settings,
    /// A client deferred its foreign keys. SQLite then prepares statements that it cannot undo alone, and would
    /// reuse them afterwards: one that broke a key would fail and leave its rows.
    pub(crate) deferred_keys: bool,
    last_review: Option<held_review::Review>,
    /// When a short log last tried to empty its WAL.
    wal_emptied: Instant,
}

fn replaced() -> Error {
    let message = "the database's files were removed or replaced while the node was running";
    Error::storage(codes::COPY_REPLACED, message)
        .hint("restart the node; stop it before you put a backup in place")
}

/// Adds [`replace_copy_hint`] to SQLite's bare report of corruption.
pub(crate) fn explain_corrupt_copy(shared: &Shared, error: Error) -> Error {
    if is_sqlite_corruption(&error)
        && let Some(hint) = replace_copy_hint(shared)
    {
        return error.hint(hint);
    }
    error
}

/// How to replace the node's disk copy, if its backing database can supply a new one. The node does not replace that
/// copy by itself, because the copy may have held entries.
pub(crate) fn replace_copy_hint(shared: &Shared) -> Option<String> {
    let backing_file = shared.options.backing.file();
    let (_, path) = current_copy(&shared.options).ok()??;
    let is_replaceable = !shared.membership.has_own_disk()
        && backing_file.is_none_or(|file| shared.role() == Role::Reader && file != path);
    is_replaceable.then(|| format!(
        "stop the node, and run `PRAGMA integrity_check` on its copy {}. If the copy is corrupt, move it and its \
         -wal and -shm files aside, so that the next start loads a new copy. Keep those files: they may contain held entries",
        path.display()
    ))
}

impl Replica {
    pub(crate) fn new(shared: &Arc<Shared>, mut store: SqliteStore, location: Location) -> Replica {
        store.release_held_when_applied();
        let (shared, settings) = (shared.clone(), Settings::default());
        Replica {
            store,
            shared,
            location,
            files: [None; 2],
            settings,
            deferred_keys: false,
            last_review: None,
            wal_emptied: Instant::now(),
        }
    }

    /// Opens the copy with this number in the data directory, or else a new one in memory.
    fn open(shared: &Arc<Shared>, number: Option<u64>, encoding: Encoding) -> Result<Replica> {
        let options = &shared.options;
        let (disk, path): (Arc<dyn Disk>, _) = match number {
            Some(number) => (options.disk.clone(), copy_path(options, number)),
            None => (Arc::new(MemoryDisk::new()), format!("/{}.db", options.name).into()),
        };
        // A backing database has every commit, so a copy beside it may lose its end when the power fails.
        let sync = if shared.membership.has_own_disk() { Sync::Full } else { Sync::Normal };
        let limit = options.limits.commit_bytes;
        let mut store = SqliteStore::open_for(encoding, disk, &path, sync, limit)?;
        store.compresses_log = number.is_some() && options.compresses_log();
        if number == Some(FIXED) && options.keeps_short_log() {
            // Free pages can be read, too.
            store.db().execute_batch("PRAGMA secure_delete = ON")?;
        }
        store.follow()?;
        store.checkpoint_by_itself(options.wal_room())?;
        Ok(Replica::new(shared, store, number.map_or(Location::Memory, Location::DataDir)))
    }

    /// Opens and serves the copy that an earlier run left on disk.
    pub(crate) fn reopen(shared: &Arc<Shared>) -> Result<Option<Replica>> {
        current_copy(&shared.options)?
            .map(|(number, _)| Replica::serve_copy(shared, number))
            .transpose()
            .map_err(|error| explain_corrupt_copy(shared, error))
    }

    /// Opens or creates the copy with this number, and serves it.
    pub(crate) fn serve_copy(shared: &Arc<Shared>, number: u64) -> Result<Replica> {
        let mut replica = Replica::open(shared, Some(number), Encoding::Utf8)?;
        if shared.options.copy_file.is_some() && number != FIXED {
            replica = replica.into_current()?;
        }
        replica.serve()?;
        // The copy was complete at the time of its last commit.
        shared.was_fresh(age_of(replica.store.standing()?.at, shared.now()));
        Ok(replica)
    }

    /// Opens the copy that is being served, whose last owner has closed it.
    pub(crate) fn resume(shared: &Arc<Shared>) -> Result<Replica> {
        shared.disk().make_room_for_metadata();
        let mut replica =
            Replica::open(shared, Some(current_number(&shared.options)?), Encoding::Utf8)?;
        replica.files = replica.files_at_path()?;
        if replica.store.position() == shared.position() && shared.serving.file()?.is_in_place() {
            return Ok(replica);
        }
        Err(replaced())
    }

    /// A full copy of `source` in memory. Fails with `SOURCE_DAMAGED` if its rows do not give its digest.
    pub(crate) fn in_memory(shared: &Arc<Shared>, source: &mut dyn Source) -> Result<Replica> {
        let mut replica = Replica::open(shared, None, source.encoding()?)?;
        replica.store.fill(source)?;
        Ok(replica)
    }

    /// The same, but a damaged source is copied too, and the error is returned beside the copy.
    pub(crate) fn in_memory_as_found(
        shared: &Arc<Shared>,
        source: &mut dyn Source,
    ) -> Result<(Replica, Option<Error>)> {
        let mut replica = Replica::open(shared, None, source.encoding()?)?;
        let damage = replica.store.fill_as_found(source)?;
        Ok((replica, damage))
    }

    /// Turns a writer's replica into a follower's; none if a follower keeps its copy elsewhere.
    pub(crate) fn into_following(mut self) -> Result<Option<Replica>> {
        match (self.location, self.shared.options.working_copy) {
            (Location::External, _) => Ok(None),
            (Location::Memory, WorkingCopy::Disk) => {
                held_store::take_over(&self.shared, &mut self.store).map(|()| None)
            }
            _ => self.store.follow().map(|()| Some(self)),
        }
    }

    /// Directs reads to this copy.
    pub(crate) fn serve(&mut self) -> Result<()> {
        self.shared.serving.switch_to(self.store.disk().clone(), self.store.path().to_owned());
        self.shared.counters.verified.store(self.store.verified()?.0, Ordering::Relaxed);
        self.files = self.files_at_path()?;
        self.publish_held()?;
        self.publish();
        Ok(())
    }

    /// Announces how many pending commits this copy holds. Call it after that number may have changed.
    pub(crate) fn publish_held(&self) -> Result<()> {
        self.shared
            .counters
            .held_in_copy
            .store(self.store.pending_held_count()?, Ordering::Relaxed);
        Ok(())
    }

    fn files_at_path(&self) -> Result<[Option<FileId>; 2]> {
        let identity = |suffix| self.store.disk().identity(&beside(self.store.path(), suffix));
        Ok([identity("").map_err(copy_failed)?, identity("-wal").map_err(copy_failed)?])
    }

    /// Fails if the served copy's files have lost their names. SQLite would go on writing to them without an error, but
    /// those commits would be gone after a restart. With a backing database, no commit depends on these files.
    pub(crate) fn ensure_in_place(&self) -> Result<()> {
        if self.shared.membership.has_own_disk() && self.files_at_path()? != self.files {
            return Err(replaced());
        }
        Ok(())
    }

    /// Announces lineage and position. All of it is durable, here or at the source.
    pub(crate) fn publish(&self) {
        self.shared.note_epochs(self.store.lineage());
        self.shared.is_format_2.store(self.store.replicates_rowids(), Ordering::Relaxed);
        // Held over both, so that a view never pairs one history's position with another's lineage.
        let mut lineage = lock(&self.shared.lineage);
        lineage.clone_from(self.store.lineage());
        self.shared.publish(self.store.position(), self.store.position().version);
    }

    /// Switches from applying commits to running clients' SQL.
    pub(crate) fn serve_clients(&mut self) -> Result<()> {
        // The status must show what opening has found, even before the first write.
        if !self.store.drift_findings().is_empty() {
            self.check_drift(None)?;
        }
        self.store.serve_clients()?;
        self.settings.foreign_keys = true;
        self.set_stream(Settings::initial(self.shared.foreign_keys()))
    }

    /// Gives the connection the settings of the stream whose transaction comes next.
    pub(crate) fn set_stream(&mut self, settings: Settings) -> Result<()> {
        if self.settings != settings {
            settings.apply(self.store.db(), &mut self.store.client)?;
            self.settings = settings;
        }
        Ok(())
    }

    /// Begins the transaction of a group.
    pub(crate) fn begin(&mut self) -> Result<()> {
        if std::mem::take(&mut self.deferred_keys) {
            // The setting is off already; setting it makes SQLite prepare every statement anew.
            self.store.db().execute_batch("PRAGMA defer_foreign_keys = OFF")?;
        }
        self.store.begin()?;
        self.shared
            .damage
            .record_drift(self.store.drift_findings(), self.store.drift_blocks_writes());
        Ok(())
    }

    /// Lists the schema objects that another program has changed, and shows them in the status.
    pub(crate) fn check_drift(&mut self, logged: Option<LoggedSchema>) -> Result<Vec<String>> {
        self.store.check_drift(logged)?;
        self.shared
            .damage
            .record_drift(self.store.drift_findings(), self.store.drift_blocks_writes());
        Ok(self.store.drift_findings().to_vec())
    }

    pub(crate) fn is_in_data_dir(&self) -> bool {
        matches!(self.location, Location::DataDir(_))
    }

    /// Makes all commits of a copy on the node's own disk durable. A synced write takes the earlier ones along, and
    /// nothing reads the lease of such a copy.
    pub(crate) fn sync(&mut self) -> Result<()> {
        self.store.renew(self.shared.now())
    }

    /// Gives free pages back. If a long read holds the checkpoint up, the file shrinks at a later one.
    pub(crate) fn vacuum(&mut self) -> Result<()> {
        assert_ne!(self.location, Location::External, "its owner checkpoints such a file");
        self.store.vacuum()?;
        self.truncate_wal()
    }

    fn truncate_wal(&mut self) -> Result<()> {
        for _ in 0..CHECKPOINT_TRIES {
            if self.store.checkpoint_rest(true)? {
                break;
            }
        }
        Ok(())
    }

    fn is_disk_low(&self) -> bool {
        self.location != Location::Memory && self.shared.disk().is_low()
    }

    /// On a nearly full disk, gives back what the WAL of a copy in the data directory takes. Call it between groups.
    pub(crate) fn free_space(&mut self) -> Result<()> {
        if !self.is_in_data_dir() || !space::must_shrink_wal(&self.shared, &self.store) {
            return Ok(());
        }
        self.ensure_in_place()?;
        space::shrink_wal(&self.shared, || self.store.checkpoint_rest(true).map(drop))
    }

    /// Does a round of work on the query planner's statistics, and returns whether it has stored any. Call it between groups.
    pub(crate) fn refresh_statistics(&mut self) -> Result<bool> {
        if self.is_disk_low() {
            return Ok(false);
        }
        self.store.refresh_statistics(|| self.shared.background_pace())
    }

    /// Recounts every stored row.
    pub(crate) fn rows_match_digest(&mut self) -> Result<bool> {
        Ok(self.store.recount()?.total() == self.store.position().digest)
    }

    /// Records that a recount at `version` has just agreed.
    pub(crate) fn set_verified(&mut self, version: Version) -> Result<()> {
        self.store.set_verified(version)?;
        self.shared.counters.verified.store(version.0, Ordering::Relaxed);
        self.shared.counters.verified_when.store(self.shared.now().0, Ordering::Relaxed);
        Ok(())
    }
}
