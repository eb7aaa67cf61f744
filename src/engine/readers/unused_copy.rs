//! A disk copy that this node made as a reader and no longer uses, because it now writes to the backing file or keeps
//! its copy in memory. That copy may have held entries, and commits that the backing database has lost.

use crate::engine::follow::follower::Upstream;
use crate::engine::options::WorkingCopy;
use crate::engine::replica::files::{copy_on_disk, open_synced, remove_database};
use crate::engine::replica::held_store;
use crate::engine::state::Shared;
use crate::error::Result;
use crate::store::Source;
use crate::store::sqlite::SqliteStore;

/// Moves the copy's held entries to the held store, where they are listed and counted.
pub(super) fn move_held_entries(shared: &Shared) -> Result<()> {
    with_copy(shared, |mut copy| held_store::take_over(shared, &mut copy))
}

/// Does the same, and also holds the commits that `backing` lacks.
pub(super) fn hold_lost_commits(shared: &Shared, backing: &mut dyn Source) -> Result<()> {
    with_copy(shared, |mut copy| {
        held_store::take_over(shared, &mut copy)?;
        // The writer's own copy may have had the same commits. Comparing rows would hold them again in another form.
        let is_ahead = held_store::contains(shared, copy.position().chain)?
            || held_store::hold_only_in(shared, &mut copy, backing)?;
        // A later start would hold this copy's commits again, even after their replay. A copy in memory may undo them at any time.
        if is_ahead || shared.options.working_copy == WorkingCopy::Memory {
            let path = copy.path().to_owned();
            drop(copy);
            remove_database(shared.options.disk.as_ref(), &path);
            tracing::info!(database = %shared.options.name, file = %path.display(), "removed an unused copy");
        }
        Ok(())
    })
}

/// For a node that follows `upstream` with a copy in memory. If `upstream` is down, the commits wait for the next start.
pub(super) fn give_up(shared: &Shared, upstream: &mut dyn Upstream) -> Result<()> {
    if copy_on_disk(&shared.options)?.is_none() {
        return Ok(());
    }
    match upstream.connect() {
        Ok(backing) => hold_lost_commits(shared, backing),
        Err(_) => move_held_entries(shared),
    }
}

/// A damaged copy does not keep the node from starting.
fn with_copy(shared: &Shared, work: impl FnOnce(SqliteStore) -> Result<()>) -> Result<()> {
    let options = &shared.options;
    let Some((_, path)) = copy_on_disk(options)? else { return Ok(()) };
    if let Err(error) = open_synced(options, &path).and_then(work) {
        tracing::error!(database = %options.name, %error, kept = %path.display(), "could not check an unused copy for held entries");
    }
    Ok(())
}
