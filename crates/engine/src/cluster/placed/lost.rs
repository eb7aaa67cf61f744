//! A placed database whose nodes all answer, but have lost its files.
//!
//! An empty copy loads the rows from any other one. If there is none, the database is *lost*: it is restored under
//! `restore = "if-empty"`, and otherwise refuses its clients until an operator acts.
//!
//! # Invariants
//!
//! - A database that has had an epoch starts empty only if an operator accepts the loss. Each copy stores that fact with
//!   its record, so the fact outlasts the register.
//! - Outdated reports cannot make a backup replace a copy. They only take the record back to before its first epoch,
//!   whose candidate asks every placed node again, and restores only if all are empty.

use syncline_base::error::Result;
use syncline_base::net::run_blocking;
use syncline_manager::duty::ElectionInput;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::RestorePoint;

use super::{Placed, PlacedOptions};
use crate::cluster::candidacy::copy_lost;

impl PlacedOptions {
    pub(super) fn restores_lost(&self) -> bool {
        self.template.backup.as_ref().is_some_and(|backup| backup.restore_if_empty)
    }
}

impl Placed {
    fn is_lost(&self, key: &str, record: &EpochRecord) -> bool {
        ElectionInput { database: key, record, nodes: &self.manager.presence.nodes() }.is_lost()
    }

    /// Fails if waiting for a leader has no point.
    pub(super) fn ensure_not_lost(&self, key: &str, record: &EpochRecord) -> Result<()> {
        if !self.options.restores_lost() && self.is_lost(key, record) {
            return Err(copy_lost());
        }
        Ok(())
    }

    /// Gives a lost database a restore point, from which `restoring` continues. Blocks on the manager.
    pub(super) fn request_restore(&self, key: &str) {
        let request = |record: &mut EpochRecord| {
            if self.is_lost(key, record) {
                record.complete = None;
                record.trying = None;
                let placement = record.placement.as_mut().expect("only a placed database is lost");
                placement.had_epoch = true;
                // This very change gets that serial.
                placement.adopted_at = Some(placement.serial + 1);
                record.begin_restore(RestorePoint::Newest);
            }
            Ok(())
        };
        let requested = self
            .manager
            .ensure_majority()
            .and_then(|()| run_blocking(self.change_record(key, request)));
        if let Err(error) = requested {
            tracing::debug!(database = key, %error, "could not record the restore of a lost database");
            // The tender repeats the step at once.
            std::thread::sleep(self.manager.presence.interval());
        }
    }
}
