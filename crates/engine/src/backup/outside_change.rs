//! Remembers when another program's change was adopted or repaired, so that every backup takes a later snapshot.
//!
//! An earlier snapshot may not lead to the newest state: a commit that touched the other program's rows applies to no
//! copy, and an index that a repair has dropped may still be in the snapshot.
//!
//! Left out: other nodes do not learn of it, so a new leader does not take a snapshot that is still due.

use syncline_backup::scratch_failed;
use syncline_base::change::Version;
use syncline_base::error::Result;
use syncline_base::net::run_blocking;

use crate::database::Database;
use crate::mirror;
use crate::options::DatabaseOptions;
use crate::replica::Replica;
use crate::state::commit_kind::CommitKind;
use crate::state::health::State;
use crate::write::commit::admit;

const FILE: &str = "outside-change";

impl Database {
    /// Whether a commit may build on a change that was neither adopted nor repaired.
    pub(super) fn may_have_unrestorable_commits(&self) -> bool {
        let shared = self.shared();
        // At a stopped mirror, this state describes the application's file, from which nothing is committed meanwhile.
        mirror::status::failure_code(shared).is_none()
            && shared.reported_health().state == State::SourceDamaged
    }

    /// Commits the stored rows and schema. Blocks until the commit is acknowledged.
    pub(crate) fn adopt_outside_change(&self) -> Result<()> {
        let adoption = self.commit_command(|leader| {
            record_outside_change(leader.replica(), CommitKind::Adopt)?;
            leader.adopt()
        });
        run_blocking(adoption).map(drop)
    }

    /// Writes back the committed rows and schema. Blocks on storage.
    pub(crate) fn repair_outside_change(&self) -> Result<()> {
        let repair = self.write_queue()?.task(|leader| {
            // A snapshot is recounted, so it never has changed rows.
            if !leader.store().drift_findings().is_empty() {
                record_outside_change(leader.replica(), CommitKind::Repair)?;
            }
            leader.repair()
        });
        repair.wait()
    }
}

/// This comes first, so that no crash leaves an adoption or a repair without its record.
fn record_outside_change(replica: &Replica, kind: CommitKind) -> Result<()> {
    // A command that is refused, for example on a full disk, needs no record.
    admit(replica, kind)?;
    let shared = &replica.shared;
    let options = &shared.options;
    let version = shared.position().version.0.to_be_bytes();
    options.disk.write_atomic(&options.data_file(FILE), &version).map_err(scratch_failed)
}

pub(super) fn last_outside_change(options: &DatabaseOptions) -> Result<Option<Version>> {
    let bytes = options.disk.read(&options.data_file(FILE)).map_err(scratch_failed)?;
    let bytes = bytes.and_then(|bytes| <[u8; 8]>::try_from(bytes).ok());
    Ok(bytes.map(|bytes| Version(u64::from_be_bytes(bytes))))
}
