//! Recounts the copy on request, and mends it.
//!
//! Rows that were changed outside Syncline are reported, and never undone unasked. `adopt` makes them a commit, so
//! that every copy follows; `repair` writes back what the history says. The exception is a cluster with a sound
//! copy: that one takes the lead, and the damaged file is set aside.

use syncline_base::background::StopSignal;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::heal::recount::VerifyReport;

use super::Database;
use crate::options::Role;
use crate::replica::catch_up::HealError;
use crate::state::commit_kind::CommitKind;
use crate::state::corruption::FileCheck;

/// What `verify` does about rows that do not give the digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerifyMode {
    /// Report them.
    Report,
    /// Turn them into a commit.
    Adopt,
    /// Write the old ones back.
    Repair,
}

impl Database {
    /// Checks the pages and indexes, which no digest covers.
    pub(crate) fn check_file(&self) -> Result<FileCheck> {
        let shared = self.shared();
        match shared.find_corruption(&StopSignal::default()) {
            // The connections that are already open can still count the rows of a file that was replaced.
            Err(error) if error.code() == codes::RESTORED && !shared.damage.has_earlier() => {
                let unchecked =
                    vec![format!("could not check the pages and indexes: {}", error.message())];
                Ok(FileCheck { corruption: None, unchecked })
            }
            checked => checked,
        }
    }

    /// Call [`Self::check_file`] first, because this forgets corruption that was found earlier.
    pub(crate) fn recount_copy(&self) -> Result<VerifyReport> {
        self.check_rows_and_schema().inspect_err(|error| {
            if error.kind() == Kind::Corrupt {
                self.shared().damage.record_corruption(error);
            }
        })
    }

    fn check_rows_and_schema(&self) -> Result<VerifyReport> {
        let mut report = VerifyReport::of(self.with_reader(|reader| reader.recount())?);
        let logged = self.with_reader(|reader| reader.logged_schema())?;
        report.add(self.with_replica(move |replica| replica.check_drift(logged))?);
        self.shared().damage.forget_earlier();
        if report.equal {
            let version = report.position.version;
            self.with_replica(move |replica| replica.set_verified(version))?;
        }
        Ok(report)
    }

    /// Call it before the recount: matching rows at a node that cannot adopt say nothing about an adoption.
    pub(crate) fn ensure_may_adopt(&self) -> Result<()> {
        match self.role() {
            Role::Writer => self.shared().write_rules.admit(CommitKind::Adopt),
            Role::Reader => Err(reader_cannot_adopt()),
        }
    }

    pub(crate) fn mend_copy(&self, mode: VerifyMode) -> Result<()> {
        match (self.role(), mode) {
            (_, VerifyMode::Report) => Ok(()),
            (Role::Writer, VerifyMode::Adopt) => self.adopt_outside_change(),
            (Role::Writer, VerifyMode::Repair) => self.repair_outside_change(),
            (Role::Reader, VerifyMode::Adopt) => Err(reader_cannot_adopt()),
            (Role::Reader, VerifyMode::Repair) => self.with_follower(|follower| {
                follower.rebuild("asked for").map_err(HealError::into_error)
            }),
        }
    }
}

fn reader_cannot_adopt() -> Error {
    Error::invalid(codes::NOT_WRITER, "only the writer can adopt rows").hint(
        "run `syncline verify` at the node whose file was changed; at a reader, `--repair` rebuilds the copy",
    )
}
