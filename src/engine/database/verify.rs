//! Recounts the copy on request, and mends it.
//!
//! Rows that were changed outside Syncline are reported, and never undone unasked. `adopt` makes them a commit, so
//! that every copy follows; `repair` writes back what the history says.

use super::Database;
use crate::codes;
use crate::engine::options::Role;
use crate::engine::replica::catch_up::HealError;
use crate::error::{Error, Result};
use crate::net::run_blocking;
use crate::protocol::heal::recount::VerifyReport;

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
    pub(crate) fn recount_copy(&self) -> Result<VerifyReport> {
        let report = VerifyReport::of(self.with_reader(|reader| reader.recount())?);
        if report.equal {
            let version = report.position.version;
            self.with_replica(move |replica| replica.set_verified(version))?;
        }
        Ok(report)
    }

    pub(crate) fn mend_copy(&self, mode: VerifyMode) -> Result<()> {
        match (self.role(), mode) {
            (_, VerifyMode::Report) => Ok(()),
            (Role::Writer, VerifyMode::Adopt) => {
                run_blocking(self.commit_command(|leader| leader.adopt())).map(drop)
            }
            (Role::Writer, VerifyMode::Repair) => {
                self.write_queue()?.task(|leader| leader.repair()).wait()
            }
            (Role::Reader, VerifyMode::Adopt) => {
                Err(Error::invalid(codes::NOT_WRITER, "only the writer can adopt rows")
                    .hint("run `syncline verify --repair` here to rebuild this reader's copy"))
            }
            (Role::Reader, VerifyMode::Repair) => self.with_follower(|follower| {
                follower.rebuild("asked for").map_err(HealError::into_error)
            }),
        }
    }
}
