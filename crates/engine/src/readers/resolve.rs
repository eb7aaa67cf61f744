//! Deciding a restore: keep what lies in the backing database, or this node's copy.
//!
//! ```text
//!                 this node's copy                    the backing file
//! keep backing    what only it had ─► held            goes on, in a new epoch
//! keep node       put in its place, in a new epoch    what only it had ─► held
//! ```
//!
//! The losing side goes into the [held store](held_store) first, so an interruption loses nothing.

use std::path::Path;

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::ServerStore;
use syncline_store::disk::link_target;
use syncline_store::sqlite::{ReadConnection, SqliteSource, SqliteStore};

use super::backed_leader::BackedLeader;
use super::backing::Backing;
use super::condition::OwnCopy;
use super::epoch::{open_backing_server, take_epoch_after_restore};
use super::file::{copy_beside, detach_wal, put_in_place, set_aside_path};
use super::unused_copy;
use crate::database::{Database, Keep};
use crate::options::BackingPlace;
use crate::replica::files::{beside, open_synced, remove_database};
use crate::replica::{Replica, explain_corrupt_copy, held_store};
use crate::state::health::State;

pub(crate) fn resolve(database: &Database, keep: Keep) -> Result<Position> {
    let queue = database
        .write_queue()
        .map_err(|error| error.hint("run `syncline resolve` at the writer"))?;
    let resolved = queue.task(move |leader| BackedLeader::of(leader).resolve(keep)).wait();
    resolved.map_err(|error| explain_corrupt_copy(database.shared(), error))
}

fn not_in_place(error: std::io::Error) -> Error {
    Error::storage(codes::RESOLVE_FAILED, format!("the copy cannot be put in place: {error}"))
}

fn no_node_copy() -> Error {
    Error::invalid(
        codes::NO_NODE_COPY,
        "this node has no writer's copy from before the restore",
    )
    .hint("keep the backing database; readers hold what they undo, and `syncline held replay` brings it back")
}

/// A server would record another program's indexes and triggers as committed, and no digest would show them.
fn ensure_schema_is_unchanged(copy: &mut SqliteStore) -> Result<()> {
    let logged = ReadConnection::open(copy.disk(), copy.path())?.logged_schema()?;
    copy.check_drift(logged)?;
    if copy.drift_findings().is_empty() {
        return Ok(());
    }
    let (path, findings) = (copy.path().display(), copy.drift_findings().join("; "));
    Err(Error::diverged(codes::SOURCE_DAMAGED, format!("this node's copy {path} was changed: {findings}"))
        .hint("undo the change with the program that made it, or use `--keep backing` and replay the held entries"))
}

impl BackedLeader {
    /// Decides a restore one way or the other.
    pub fn resolve(&mut self, keep: Keep) -> Result<Position> {
        if self.shared.state() != State::Restored {
            return Err(Error::invalid(
                codes::NOTHING_TO_RESOLVE,
                "this database was not restored",
            )
            .hint("`syncline status` shows how it is doing"));
        }
        let position = match keep {
            Keep::Peer | Keep::Source => {
                return Err(Error::invalid(
                    codes::REQUEST_INVALID,
                    "the other side of this restore is the backing database",
                )
                .hint("use --keep node or --keep backing"));
            }
            Keep::Backing => self.keep_backing()?,
            Keep::Node => self.keep_node()?,
        };
        tracing::info!(database = %self.shared.options.name, ?keep, %position, "resolved the restore");
        Ok(position)
    }

    /// Takes what lies in the backing database.
    fn keep_backing(&mut self) -> Result<Position> {
        let shared = self.shared.clone();
        match &shared.options.backing {
            BackingPlace::File(path) => {
                if self.backing.is_gone()? {
                    return Err(Error::diverged(
                        codes::BACKING_GONE,
                        "there is no backing file to keep",
                    )
                    .hint(
                        "put it back, or keep this node's copy: `syncline resolve --keep node`",
                    ));
                }
                self.detach_old_wal(path)?;
                let mut file = open_synced(&shared.options, path)?;
                self.with_node_copy(|copy| held_store::hold_all_of(&shared, copy, &mut file))?;
                self.resume_with_file(file)
            }
            BackingPlace::Server(place) => {
                let mut server = open_backing_server(&shared, place.as_ref())?;
                self.with_node_copy(|copy| {
                    held_store::hold_all_of(&shared, copy, server.as_mut())
                })?;
                self.resume_with_server(server)
            }
        }
    }

    /// Writes this node's copy over the backing database.
    fn keep_node(&mut self) -> Result<Position> {
        let shared = self.shared.clone();
        match &shared.options.backing {
            BackingPlace::File(path) => self.keep_node_in_file(path),
            BackingPlace::Server(place) => {
                let mut server = open_backing_server(&shared, place.as_ref())?;
                let held = self.with_node_copy(|copy| {
                    ensure_schema_is_unchanged(copy)?;
                    held_store::hold_only_in(&shared, server.as_mut(), copy)
                })?;
                held.ok_or_else(no_node_copy)?;
                self.with_node_copy(|copy| {
                    server.replace(copy)?;
                    held_store::take_over(&shared, copy)
                })?;
                self.resume_with_server(server)
            }
        }
    }

    fn keep_node_in_file(&mut self, path: &Path) -> Result<Position> {
        let shared = self.shared.clone();
        let options = &shared.options;
        let target = link_target(path);
        let fresh = self.with_node_copy(|copy| copy_beside(&shared, copy, &target))?;
        let fresh = fresh.ok_or_else(no_node_copy)?;
        if !self.backing.is_gone()? {
            self.hold_theirs(&target)?;
        }
        put_in_place(options, &fresh, &target)?;
        let file = open_synced(options, path)?;
        self.resume_with_file(file)
    }

    /// Holds what only the backing file has; one that is no database of ours is set aside instead.
    fn hold_theirs(&mut self, path: &Path) -> Result<()> {
        let shared = self.shared.clone();
        let options = &shared.options;
        let theirs = self
            .detach_old_wal(path)
            .and_then(|()| SqliteSource::open(options.disk.clone(), path, None));
        let held = theirs.and_then(|mut theirs| {
            self.with_node_copy(|copy| held_store::hold_only_in(&shared, &mut theirs, copy))
        });
        let Err(error) = held else { return Ok(()) };
        let kept = beside(path, &format!(".unreadable-{}", shared.now().0));
        tracing::warn!(%error, kept = %kept.display(), "moved aside the file that was at the backing file's path");
        options.disk.rename(path, &kept).map_err(not_in_place)
    }

    /// A log that belongs to the file that was there before must not be read with the one that is there.
    fn detach_old_wal(&mut self, path: &Path) -> Result<()> {
        if self.backing.was_replaced()? && self.backing.log_is_ours()? {
            detach_wal(&self.shared.options, path)?;
        }
        Ok(())
    }

    /// Works on what this node had, apart from the backing file; none if it has nothing of its own.
    fn with_node_copy<T>(
        &mut self,
        work: impl FnOnce(&mut SqliteStore) -> Result<T>,
    ) -> Result<Option<T>> {
        match &self.own_copy {
            OwnCopy::LeftBehind(Some(path)) => {
                work(&mut open_synced(&self.shared.options, path)?).map(Some)
            }
            OwnCopy::LeftBehind(None) => Ok(None),
            OwnCopy::InUse | OwnCopy::Saved(_) => {
                let is_separate = !self.backing.is_itself() || self.backing.was_replaced()?;
                is_separate.then(|| work(&mut self.replica.store)).transpose()
            }
        }
    }

    fn resume_with_file(&mut self, mut file: SqliteStore) -> Result<Position> {
        let shared = self.shared.clone();
        file.wal_index()?.ensure_shared()?;
        unused_copy::hold_lost_commits(&shared, &mut file)?;
        take_epoch_after_restore(&shared, &mut file, true)?;
        *self = BackedLeader::of_file(&shared, file)?;
        self.resolved()
    }

    fn resume_with_server(&mut self, mut server: Box<dyn ServerStore>) -> Result<Position> {
        let shared = self.shared.clone();
        take_epoch_after_restore(&shared, server.as_mut(), true)?;
        let (copy, damage) = Replica::rebuild_as_found(&shared, server.as_mut())?;
        *self = BackedLeader::new(copy, Backing::on_server(server))?;
        self.set_damage(damage.as_ref());
        self.resolved()
    }

    fn resolved(&mut self) -> Result<Position> {
        let shared = self.shared.clone();
        self.reset_health();
        self.checkpoint_fully()?;
        remove_database(shared.options.disk.as_ref(), &set_aside_path(&shared.options));
        Ok(self.replica.store.position())
    }
}
