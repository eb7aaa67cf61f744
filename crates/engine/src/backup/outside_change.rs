//! Remembers when another program's change was adopted or repaired, so that every backup takes a later snapshot.
//!
//! An earlier snapshot may not lead to the newest state: a commit that touched the other program's rows applies to no
//! copy, and an index that a repair has dropped may still be in the snapshot.
//!
//! Left out: other nodes do not learn of it, so a new leader does not take a snapshot that is still due.

use syncline_base::change::Version;
use syncline_base::error::Result;
use syncline_base::net::run_blocking;

use crate::database::Database;
use crate::mirror;
use crate::options::DatabaseOptions;
use crate::replica::Replica;
use crate::state::commit_kind::CommitKind;
use crate::state::file::{Format, IfDamaged, StateFile};
use crate::state::health::State;
use crate::write::commit::admit;

const UNKNOWN: Version = Version(u64::MAX);

fn change_file(options: &DatabaseOptions) -> StateFile<'_, Version> {
    let format = Format::<Version> {
        encode: |version| version.0.to_be_bytes().to_vec(),
        decode: |bytes| Ok(Version(u64::from_be_bytes(bytes.try_into()?))),
    };
    StateFile::of(options, "outside-change", format, IfDamaged::Assume(|| UNKNOWN))
}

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
    change_file(&shared.options).save(&shared.position().version)
}

pub(super) fn last_outside_change(
    options: &DatabaseOptions,
    head: Version,
) -> Result<Option<Version>> {
    let file = change_file(options);
    let recorded = file.load()?;
    if recorded != Some(UNKNOWN) {
        return Ok(recorded);
    }
    // Any commit may have been the adoption. Saving that assumption makes it cost one snapshot, not one for each commit.
    let assumed = Version(head.0.saturating_sub(1));
    file.save(&assumed)?;
    Ok(Some(assumed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn the_record_keeps_its_bytes() {
        let bytes = [0, 0, 0, 0, 0, 0, 1, 2];
        assert_eq!(
            change_file(&options()).assert_stored_as("main.outside-change", bytes),
            Version(258)
        );
    }

    #[test]
    fn a_damaged_record_makes_one_snapshot_due() {
        let options = options();
        assert_eq!(last_outside_change(&options, Version(9)).unwrap(), None);
        change_file(&options).overwrite("torn");
        for head in [9, 20] {
            assert_eq!(last_outside_change(&options, Version(head)).unwrap(), Some(Version(8)));
        }
    }
}
