//! Lets the application start again after a power loss has taken the end of its WAL.
//!
//! With `synchronous = NORMAL`, SQLite does not sync the WAL at a commit, while the mirror syncs its copy. So the copy can
//! have commits that the file has lost. That is no stale file which someone has put there, and needs no decision.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::beside;
use syncline_store::sqlite::watch::{FileIdentity, is_open_elsewhere};
use syncline_store::sqlite::{inexact_objects, is_exact_in_file};

use super::file::{set_aside, source_of};
use crate::database::Database;
use crate::mirror::{LOST_WAL, was_mirroring};
use crate::options::DatabaseOptions;

/// Whether the mirror ended abruptly, and the same file still has a `-wal`. Call it before the file is opened.
pub(super) fn may_have_happened(options: &DatabaseOptions) -> Result<bool> {
    let source = source_of(options);
    let Ok(identity) = FileIdentity::at(&source) else { return Ok(false) };
    Ok(beside(&source, "-wal").exists()
        && !is_open_elsewhere(&source)
        && was_mirroring(options, &identity)?)
}

/// Whether the file was refused for having gone back, and the copy can replace it exactly.
pub(super) fn explains(database: &Database, refusal: &Error) -> bool {
    let is_exact = || {
        let inexact = inexact_objects(database.shared().serving.snapshot()?.db)?;
        Ok::<_, Error>(inexact.iter().all(|(_, reason)| is_exact_in_file(reason)))
    };
    refusal.code() == codes::RESTORED
        && refusal.message().contains(LOST_WAL)
        && database.options().replication.mirror.as_ref().is_some_and(|it| it.exclude.is_empty())
        && is_exact().unwrap_or(false)
}

/// Renames the closed file, so that it is restored from the copy.
pub(super) fn set_file_aside(options: &DatabaseOptions) -> Result<()> {
    let kept = set_aside(options)?;
    tracing::warn!(
        "{} has lost its last commits, as after a power loss; rebuilding it from Syncline's copy, which has them. The old \
         file is now {}",
        source_of(options).display(),
        kept.display()
    );
    Ok(())
}
