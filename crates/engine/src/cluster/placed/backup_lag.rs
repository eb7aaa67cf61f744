//! Notes in a database's record while its backup is known to be behind.
//!
//! Only the leader knows that, and a restore is needed just when its disk is lost. The record is also in the backup's
//! list of databases, so the knowledge can outlast all nodes.

use std::sync::Arc;

use futures_util::future::join_all;
use syncline_backup::fleet::folder_of;
use syncline_manager::raft::Swap;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::keys_of;
use tokio::time::{sleep, timeout};

use super::Placed;
use crate::backup::record::BackupRecord;
use crate::state::lock;

const SWAPS_AT_ONCE: usize = 64;

/// None if the record tells neither, as for a backup that has yet to be checked.
fn is_behind(backup: &BackupRecord) -> Option<bool> {
    match (&backup.finding, backup.behind_since) {
        (None, _) => Some(false),
        (Some(_), Some(_)) => Some(true),
        (Some(_), None) => None,
    }
}

impl Placed {
    /// Runs as long as the node, if that has a backup location.
    pub(super) async fn keep_recording_lags(self: Arc<Self>) {
        while self.options.template.backup.is_some() {
            sleep(self.lease()).await;
            self.record_backup_lags().await;
        }
    }

    /// Waits a part of a lease at most. The next call repeats what has failed.
    pub(in crate::cluster) async fn record_backup_lags(&self) {
        let swaps = self.lag_swaps();
        if !swaps.is_empty() && self.manager.has_majority() {
            let submitted = swaps.into_iter().map(|swap| self.manager.submit_and_learn(swap));
            let _ = timeout(self.lease() / 4, join_all(submitted)).await;
        }
    }

    fn lag_swaps(&self) -> Vec<Swap> {
        let mut known = Vec::new();
        for (key, copy) in lock(&self.copies).iter() {
            if let Some(is_behind) = copy.backup_record().as_ref().and_then(is_behind) {
                known.push((key.clone(), is_behind));
            }
        }
        let directory = self.manager.directory();
        let swap = |(key, is_behind): (String, bool)| {
            let placed = directory.placed.get(&key)?;
            let record = &placed.record;
            let has_led = match &record.complete {
                Some(last) => last.leader.name == self.own_name(),
                None => self.is_alone && !record.is_restoring(),
            };
            // A change would make a candidate fail.
            if !has_led || record.trying.is_some() || record.remarks.is_backup_behind == is_behind {
                return None;
            }
            let mut record = EpochRecord::clone(record);
            record.remarks.is_backup_behind = is_behind;
            Some(Swap::new(&key, placed.revision, &record))
        };
        known.into_iter().filter_map(swap).take(SWAPS_AT_ONCE).collect()
    }

    /// Whether `place` is the backup of an earlier database called `name`, and was last known to be behind.
    pub(super) fn is_lagging_backup(&self, name: &str, place: &str) -> bool {
        let directory = self.manager.directory();
        directory.placed.range(keys_of(name)).any(|(_, earlier)| {
            earlier.record.remarks.is_backup_behind
                && place.contains(&folder_of(earlier.placement()))
        })
    }
}
