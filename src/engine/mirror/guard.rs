//! Keeps a wrong file from reaching the copies. A round that fails here stops the mirror until an operator decides.
//!
//! | the file | a round may |
//! | --- | --- |
//! | has stayed open since the last change | do anything |
//! | was opened anew since then, and may be another one | delete up to `max_delete` |
//! | is *suspect* | find no difference |
//!
//! A file is suspect once it has stopped the mirror, so that neither new rows nor a restart decide for the operator. At a
//! promotion, so is a file that is too old to be an export of the copy. `NAME.suspect` names the cause and the file.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::state::options_of;
use crate::change::{DatabaseDigest, Timestamp};
use crate::codes;
use crate::engine::replica::files::io_failed;
use crate::engine::state::Shared;
use crate::error::{Error, Result};
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::watch::{RoundReport, RowLoss};

const SUSPECT: &str = "suspect";

/// Why a file is suspect.
#[derive(Clone, Copy)]
enum Suspicion {
    LackedRows,
    TooOld,
}

impl Suspicion {
    const ALL: [Suspicion; 2] = [Self::LackedRows, Self::TooOld];

    /// The content of `NAME.suspect` for this source.
    fn record(self, source: &Path) -> Vec<u8> {
        let cause = match self {
            Self::LackedRows => "lacked-rows",
            Self::TooOld => "too-old",
        };
        format!("{cause} {}", identity_of(source).unwrap_or_default()).into_bytes()
    }

    fn describe(self) -> &'static str {
        match self {
            Self::LackedRows => {
                "lacked more rows than mirror.max_delete allows when it was read earlier"
            }
            Self::TooOld => {
                "was not exported from the copy: the file is older than the copy's last commit"
            }
        }
    }
}

/// Checks one round of a file that was opened anew since its last change.
pub(super) struct Guard<'a> {
    pub shared: &'a Shared,
    /// The served copy's.
    pub before: DatabaseDigest,
    /// `total_changes` of the copy that the round writes, before it.
    pub changes_before: u64,
}

impl Guard<'_> {
    pub fn check(&self, round: &RoundReport, copy: &mut SqliteStore) -> Result<()> {
        #[cfg(feature = "planted")]
        if crate::planted("mirror-no-guard") {
            return Ok(());
        }
        let limit = options_of(self.shared).max_delete;
        let RowLoss { deleted, before } = self.loss(round, copy)?;
        let why = if limit.exceeded_by(deleted, before) {
            mark_suspect(self.shared, Suspicion::LackedRows)?;
            format!(
                "lacks {deleted} of the copy's {before} rows, more than mirror.max_delete = {limit}"
            )
        } else if let Some(suspicion) = suspicion(self.shared)?
            && self.differs(copy)?
        {
            format!("differs from the copy, and {}", suspicion.describe())
        } else {
            return Ok(());
        };
        Err(Error::diverged(codes::RESTORED, format!("the mirror has stopped: its source {why}")).hint(
            "if the copy is right, move the file and its -wal and -shm away, and run `syncline export` to its path. \
             If the file is right, run `syncline resolve --keep source` to make every copy match the file",
        ))
    }

    /// The digest leaves out indexes, views, triggers and settings.
    fn differs(&self, copy: &mut SqliteStore) -> Result<bool> {
        if copy.present_digests().total() != self.before.total() {
            return Ok(true);
        }
        let served = self.shared.serving.snapshot()?;
        Ok(!copy.has_schema_of(served.db)?)
    }

    /// Comparing keys reads whole tables. It is left out if the round has written too few rows to exceed the limit.
    fn loss(&self, round: &RoundReport, copy: &mut SqliteStore) -> Result<RowLoss> {
        let by_count = round.loss(&self.before, None, copy)?;
        let written = copy.db().total_changes() - self.changes_before;
        if !options_of(self.shared)
            .max_delete
            .exceeded_by(by_count.deleted + written, by_count.before)
        {
            return Ok(by_count);
        }
        let served = self.shared.serving.snapshot()?;
        round.loss(&self.before, Some(served.db), copy)
    }
}

/// For a follower that becomes the mirror. A file from before the copy's last commit would undo what came since.
pub(super) fn suspect_if_older(shared: &Shared, last_commit: Timestamp) -> Result<()> {
    let metadata = options_of(shared).source.metadata();
    let created = metadata.and_then(|it| it.created().or_else(|_| it.modified()));
    if created.is_ok_and(|at| at < UNIX_EPOCH + Duration::from_micros(last_commit.0)) {
        mark_suspect(shared, Suspicion::TooOld)?;
    }
    Ok(())
}

/// A round has accepted the source.
pub(super) fn clear_suspect(shared: &Shared) -> Result<()> {
    if stored_record(shared)?.is_none() {
        return Ok(());
    }
    let removed = shared.options.disk.remove(&shared.options.data_file(SUSPECT));
    removed.map_err(io_failed("the mirror cannot record that it has resumed"))
}

fn mark_suspect(shared: &Shared, suspicion: Suspicion) -> Result<()> {
    let record = suspicion.record(&options_of(shared).source);
    let written = shared.options.disk.write_atomic(&shared.options.data_file(SUSPECT), &record);
    written.map_err(io_failed("the mirror cannot record that its source needs a decision"))
}

/// None unless the record names the file that is at the source's path now.
fn suspicion(shared: &Shared) -> Result<Option<Suspicion>> {
    let Some(stored) = stored_record(shared)? else { return Ok(None) };
    let source = &options_of(shared).source;
    Ok(Suspicion::ALL.into_iter().find(|suspicion| suspicion.record(source) == stored))
}

fn stored_record(shared: &Shared) -> Result<Option<Vec<u8>>> {
    let read = shared.options.disk.read(&shared.options.data_file(SUSPECT));
    read.map_err(io_failed("the mirror cannot tell whether its source needs a decision"))
}

/// With the time of creation, because inodes are reused. Without the device, whose number can change at a boot.
fn identity_of(source: &Path) -> Option<String> {
    let metadata = source.metadata().ok()?;
    let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    Some(format!("{} {}", metadata.ino(), created.unwrap_or_default().as_nanos()))
}
