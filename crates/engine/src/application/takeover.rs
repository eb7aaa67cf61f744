//! Starts on a volume that a takeover has left behind: that of the old `run`, or of a successor that had stored no commit.
//!
//! The volume may have commits that the backup lacks, in the copy or only in the file. They are stored first. Then the
//! backup's own rules say which branch stands, and if that is another, the start begins again without the file and the copy.

use syncline_backup::{Branch, BranchState, Shipper, Survey};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;
use syncline_store::sqlite::watch::is_open_elsewhere;

use super::file::{self, source_of};
use super::own_copy;
use crate::backup::job_of;
use crate::database::Database;
use crate::options::DatabaseOptions;
use crate::state::lock;

/// A process that has outlived its `run` could still write to a file that is set aside. Call it before the file is opened.
pub(super) fn ensure_unused(options: &DatabaseOptions) -> Result<()> {
    let source = source_of(options);
    if !is_open_elsewhere(&source) {
        return Ok(());
    }
    let message =
        format!("the file must be written anew, but a process still has {} open", source.display());
    Err(Error::diverged(codes::HOLDER_ALIVE, message).hint("end that process, and run again"))
}

/// Stores what only this volume has, and returns whether its history then stands. The mirror has accepted the file.
pub(super) fn store_last_commits(database: &Database, is_replaced: bool) -> Result<bool> {
    run_blocking(database.read_source(false))?;
    let backup = database.options().backup.as_ref().expect("the copy is behind its backup");
    let job = job_of(database, backup)?;
    let lineage = lock(&database.shared().lineage).clone();
    let own = Branch::of_node(&lineage, database.position().version);

    let mut survey = Survey::load(job.archive.clone())?;
    // A superseded branch would expire unnoticed. A closed one has been dismissed, and must not come back.
    let is_kept = |it: &Branch| it.state != BranchState::Superseded && it.contains(&own);
    if !survey.branches.iter().any(is_kept) {
        if is_replaced {
            survey.mark_replaced(own.id)?;
        }
        let stored = Shipper::once(job.clone(), &mut |_, _, _| Ok(()));
        survey = Survey::load(job.archive)?;
        // The shipper also fails if it has stored everything, but another branch stands.
        if !survey.branches.iter().any(is_kept) {
            return Err(stored.err().unwrap_or_else(|| survey.lacks_snapshot()));
        }
    }
    Ok(own.contains(survey.choose(None)?))
}

/// Makes the next attempt restore the backup. The file goes first, because the copy could rebuild it after a crash.
pub(super) fn give_way(options: &DatabaseOptions, keeps_source: bool) -> Result<()> {
    if !keeps_source {
        let kept = file::set_aside(options)?;
        tracing::warn!(
            "{} lacks the commits of another `syncline run`; restoring the backup. The old file is now {}",
            source_of(options).display(),
            kept.display()
        );
    }
    own_copy::discard(options)
}
