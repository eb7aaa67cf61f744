//! Copies in the data directory that this node no longer uses. They may have held entries, and commits that the backing
//! database has lost.
//!
//! - A reader's *disk copy* is unused once the node writes to the backing file, or keeps its copy in memory.
//! - The *saved copy* of a writer that noticed a restore is unused once a node has accepted that restore. A writer
//!   also saves its copy if it cannot flush when it stops.

use std::path::PathBuf;

use syncline_base::error::Result;
use syncline_store::Source;
use syncline_store::sqlite::SqliteStore;

use super::file::saved_copy;
use super::mark;
use crate::follow::follower::Upstream;
use crate::options::WorkingCopy;
use crate::replica::files::{copy_on_disk, current_copy, open_synced, remove_database};
use crate::replica::held_store;
use crate::state::Shared;

/// Moves the disk copy's held entries to the held store, where they are listed and counted.
pub(super) fn move_held_entries(shared: &Shared) -> Result<()> {
    with_copy(shared, disk_copy(shared)?, |mut copy| held_store::take_over(shared, &mut copy));
    Ok(())
}

/// Does the same, and also holds the disk copy's commits that `backing` lacks.
pub(super) fn hold_lost_commits(shared: &Shared, backing: &mut dyn Source) -> Result<()> {
    with_copy(shared, disk_copy(shared)?, |mut copy| {
        let is_ahead = held_store::hold_all_of(shared, &mut copy, backing)?;
        // A later start would hold this copy's commits again, even after their replay. A copy in memory may undo them at any time.
        if is_ahead || shared.options.working_copy == WorkingCopy::Memory {
            remove(shared, copy);
        }
        Ok(())
    });
    Ok(())
}

/// Holds the saved copy's commits that `backing` lacks, and removes that copy.
///
/// `in_use` is the disk copy that the node goes on with. That copy may have undone the same commits, or be about to.
pub(super) fn hold_saved_commits(
    shared: &Shared,
    backing: &mut dyn Source,
    in_use: Option<&mut SqliteStore>,
) {
    with_copy(shared, saved_copy(&shared.options), |mut saved| {
        let chain_in_use = in_use.as_deref().map(|copy| copy.position().chain);
        held_store::take_over(shared, &mut saved)?;
        if let Some(copy) = in_use {
            held_store::take_over(shared, copy)?;
        }
        if chain_in_use != Some(saved.position().chain) {
            held_store::hold_only_in(shared, &mut saved, backing)?;
        }
        remove(shared, saved);
        Ok(())
    });
}

/// For a node that is about to follow `upstream`. If `upstream` is down, the commits wait for the next start.
pub(super) fn give_up(shared: &Shared, upstream: &mut dyn Upstream) -> Result<()> {
    give_up_saved_copy(shared, upstream)?;
    if shared.options.working_copy != WorkingCopy::Memory || disk_copy(shared)?.is_none() {
        return Ok(());
    }
    match upstream.connect() {
        Ok(backing) => hold_lost_commits(shared, backing),
        Err(_) => move_held_entries(shared),
    }
}

/// Until a later writer has accepted the restore, `resolve --keep node` may still need the saved copy.
fn give_up_saved_copy(shared: &Shared, upstream: &mut dyn Upstream) -> Result<()> {
    let options = &shared.options;
    let Some(path) = saved_copy(options) else { return Ok(()) };
    if let Ok(backing) = upstream.connect()
        && let Ok(standing) = backing.standing()
        && mark::has_later_writer(options, standing.lineage)?
    {
        let mut in_use =
            current_copy(options)?.and_then(|(_, path)| open_synced(options, &path).ok());
        hold_saved_commits(shared, backing, in_use.as_mut());
    } else {
        tracing::warn!(database = %options.name, file = %path.display(),
            "this copy from before a restore may have commits that are not held yet");
    }
    Ok(())
}

fn disk_copy(shared: &Shared) -> Result<Option<PathBuf>> {
    Ok(copy_on_disk(&shared.options)?.map(|(_, path)| path))
}

/// A damaged copy does not keep the node from starting.
fn with_copy(shared: &Shared, path: Option<PathBuf>, work: impl FnOnce(SqliteStore) -> Result<()>) {
    let options = &shared.options;
    let Some(path) = path else { return };
    if let Err(error) = open_synced(options, &path).and_then(work) {
        tracing::error!(database = %options.name, %error, kept = %path.display(), "could not check an unused copy for held entries");
    }
}

fn remove(shared: &Shared, copy: SqliteStore) {
    let path = copy.path().to_owned();
    drop(copy);
    remove_database(shared.options.disk.as_ref(), &path);
    tracing::info!(database = %shared.options.name, file = %path.display(), "removed an unused copy");
}
