//! Turns a reader into the writer.
//!
//! The new writer continues the backing database, whatever the reader's copy has. So without `accept_loss`, the promotion
//! fails if that database is known to have lost commits.

use std::path::Path;

use syncline_base::change::{Epoch, Position};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::Store;
use syncline_store::disk::link_target;

use super::backed_leader::BackedLeader;
use super::backing::Backing;
use super::epoch::{open_backing_file, open_backing_server, take_epoch, take_epoch_after_restore};
use super::file::{CREATE_FOLDER, copy_beside, is_missing, put_in_place};
use super::mark;
use super::open::start;
use super::unused_copy;
use crate::database::WriterRole;
use crate::follow::follower::Follower;
use crate::options::{BackingPlace, DatabaseOptions, OnRestore, WorkingCopy};
use crate::replica::Replica;
use crate::replica::files::beside;
use crate::state::lock;

/// Takes the epoch, and starts a writer on the follower's replica. `held` is the last undone commit that it holds.
///
/// Also returns why acknowledged writes may be lost.
pub(crate) fn promote(
    follower: &mut Follower,
    held: Option<Position>,
    accept_loss: bool,
) -> Result<(WriterRole, Vec<String>)> {
    let shared = follower.shared.clone();
    let options = &shared.options;
    let mut recreation = None;
    match options.backing.file() {
        Some(path) if is_missing(options, path)? => {
            recreation = recreate_file(follower, path, accept_loss)?
        }
        Some(path) => ensure_file_fits_wal(options, path)?,
        None => {}
    }
    // This comes first, because opening an empty database for writing initializes it.
    let evidence = evidence_of_reader(follower, held)?;
    let is_restored = accept_restore(options, evidence, accept_loss)? || recreation.is_some();
    let ((replica, caveats), backing) = match &options.backing {
        BackingPlace::File(path) => {
            let mut file = open_backing_file(&shared, path)?;
            let begun = begin_epoch(follower, &mut file, is_restored, accept_loss)?;
            (begun, Backing::in_file(options, file)?)
        }
        BackingPlace::Server(place) => {
            let mut server = open_backing_server(&shared, place.as_ref())?;
            let begun = begin_epoch(follower, server.as_mut(), is_restored, accept_loss)?;
            (begun, Backing::on_server(server))
        }
    };
    Ok((start(BackedLeader::new(replica, backing)?)?, caveats))
}

/// Returns whether there is evidence of a restore, and fails if the promotion must not accept it.
fn accept_restore(
    options: &DatabaseOptions,
    evidence: Option<String>,
    accept_loss: bool,
) -> Result<bool> {
    let Some(why) = evidence else { return Ok(false) };
    if !accept_loss && options.on_restore == OnRestore::Stop {
        return Err(restored(&why));
    }
    tracing::warn!(database = %options.name, why, "promoting although the backing database has lost commits");
    Ok(true)
}

/// Takes the next epoch in `store`, and returns the follower's replica, in step with it, and the caveats.
fn begin_epoch(
    follower: &mut Follower,
    store: &mut dyn Store,
    is_restored: bool,
    accept_loss: bool,
) -> Result<(Replica, Vec<String>)> {
    let shared = follower.shared.clone();
    let options = &shared.options;
    let evidence = mark::last_writer_was_ahead(&shared, store)?;
    let is_restored = accept_restore(options, evidence, accept_loss)? || is_restored;
    let mut caveats = Vec::new();
    if is_restored {
        caveats.push("the backing database was restored, or has lost commits".into());
    }
    // A writer flushes before it releases its epoch. Nothing records its level, so this node's stands in for it.
    if let Some(holder) = store.standing()?.holder.filter(|_| options.acknowledge == Level::Memory)
    {
        let node = holder.node;
        caveats.push(format!(
            "under acknowledge = \"memory\", {node} may not have flushed its last commits"
        ));
    }
    let take_over = accept_loss || options.take_over;
    let taken = match is_restored {
        true => take_epoch_after_restore(&shared, store, take_over),
        false => take_epoch(&shared, store, take_over).map(drop),
    };
    taken.map_err(held_by_another)?;
    if options.working_copy == WorkingCopy::Memory {
        unused_copy::hold_saved_commits(&shared, store, None);
        unused_copy::hold_lost_commits(&shared, store)?;
    } else {
        let in_use = follower.replica.as_mut().map(|replica| &mut replica.store);
        unused_copy::hold_saved_commits(&shared, store, in_use);
    }
    Ok((follower.hand_over(store)?, caveats))
}

/// A promoted reader must not write to a main file that belongs to another WAL, and cannot decide a restore.
fn ensure_file_fits_wal(options: &DatabaseOptions, path: &Path) -> Result<()> {
    match mark::files_were_restored(&options.disk, path, mark::read_own(options)?.as_ref())? {
        None => Ok(()),
        Some(why) => Err(Error::diverged(codes::RESTORED, why)
            .hint("keep this reader running, because it may have the only copy of newer rows; run `syncline resolve` at the \
                writer, and replay what this reader then holds; if no writer is running, start one with role = \"writer\"")),
    }
}

/// Keeps other readers from recreating the backing file at the same time.
type RecreationLock = Box<dyn Send + Sync>;

/// Puts the reader's copy, if it has one, in the place of a missing backing file.
fn recreate_file(
    follower: &mut Follower,
    path: &Path,
    accept_loss: bool,
) -> Result<Option<RecreationLock>> {
    let options = &follower.shared.options;
    let gone = |hint: &'static str| {
        let message = format!("the backing file {} is gone or empty", path.display());
        Err(Error::diverged(codes::BACKING_GONE, message).hint(hint))
    };
    match &mut follower.replica {
        Some(replica) if accept_loss => {
            let target = link_target(path);
            let lock = lock_missing_file(options, &target)?;
            let fresh = copy_beside(&follower.shared, &mut replica.store, &target)?;
            put_in_place(options, &fresh, &target)?;
            Ok(Some(lock))
        }
        Some(_) => gone(
            "put it back; if the writer is still running, use `syncline resolve --keep node` there; otherwise \
             promote the reader with the highest version with --accept-loss, which recreates the file from its copy",
        ),
        None if !accept_loss && mark::read_beside(options)?.is_some() => gone(
            "put it back, or promote a reader that has a copy; here, --accept-loss begins an empty database",
        ),
        // The first writer of a new database may be a promoted reader.
        None => Ok(None),
    }
}

fn lock_missing_file(options: &DatabaseOptions, path: &Path) -> Result<RecreationLock> {
    let lock = options.disk.lock(&beside(path, "-recreation.lock")).map_err(|error| {
        let message = format!("{} cannot be created: {error}", path.display());
        Error::unavailable(codes::BACKING_UNAVAILABLE, message).hint(CREATE_FOLDER)
    })?;
    match lock {
        Some(lock) if is_missing(options, path)? => Ok(lock),
        _ => {
            Err(Error::retry(codes::ROLE_CHANGING, "another reader is recreating the backing file")
                .hint("that reader becomes the writer; see `syncline status`"))
        }
    }
}

/// How this reader knows that the backing database has lost commits, unless a writer has resolved that.
fn evidence_of_reader(follower: &mut Follower, held: Option<Position>) -> Result<Option<String>> {
    // This also drops a removed WAL index, which new connections would inherit. `hand_over` deals with other errors.
    let is_empty = follower.poll().is_err_and(|error| error.code() == codes::BACKING_EMPTY);
    if is_empty && follower.replica.is_some() {
        return Ok(Some("it no longer has Syncline's tables".into()));
    }
    let shared = &follower.shared;
    // After a restart, only the held commits show what was undone.
    let undone = held.into_iter().chain(*lock(&shared.undone));
    let Some(undone) = undone.max_by_key(|it| (it.epoch, it.version)) else { return Ok(None) };
    // A later writer has accepted the loss, or a reboot explains it.
    let intact_since = mark::intact_since(&shared.options, Epoch(undone.epoch.0 + 1))?;
    let is_settled = undone.epoch < intact_since.max(shared.position().epoch);
    Ok((!is_settled).then(|| format!("this reader had already seen {undone}")))
}

fn restored(why: &str) -> Error {
    let message = format!("the backing database was restored or has lost commits: {why}");
    Error::diverged(codes::RESTORED, message).hint(
        "start the writer and run `syncline resolve` there; or promote with --accept-loss to continue with the rows \
         that the backing database has now, then restart the old writer as a reader, and \
         replay any entries that the readers then hold",
    )
}

/// Gives `HOLDER_ALIVE` the hint that fits a promotion.
fn held_by_another(error: Error) -> Error {
    match error.code() {
        codes::HOLDER_ALIVE => error.hint(
            "if that writer has stopped, try again when its lease has expired; otherwise stop it first, \
             or take over at once with --accept-loss",
        ),
        _ => error,
    }
}
