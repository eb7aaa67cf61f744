//! What a leader knows of its continuous backup, whether that runs in this process or in another.

use std::thread::Thread;
use std::time::Instant;

use crate::backup::origin::BackupReport;
use crate::change::{Timestamp, Version};

#[derive(Default)]
pub(crate) struct BackupView {
    /// None unless a backup has reported to this node as the leader.
    pub last: Option<LastReport>,
    /// The thread of a configured backup. Unparking it makes it store at once.
    pub thread: Option<Thread>,
    /// The version of the last snapshot that was begun, for a backup or an export.
    pub snapshot: Option<Version>,
}

impl BackupView {
    /// Whether a backup works, and has neither stored `version` nor begun a snapshot of it.
    pub fn is_about_to_take(&self, version: Version) -> bool {
        let Some(LastReport { report, .. }) = &self.last else { return false };
        let is_stored = report.stored.is_some_and(|tip| tip.version >= version);
        report.problem.is_none() && !is_stored && self.snapshot != Some(version)
    }
}

#[derive(Clone)]
pub(crate) struct LastReport {
    pub report: BackupReport,
    pub heard: Instant,
    /// The backup has all commits up to this time. Until it has any, it is the time of its first report.
    pub complete_at: Timestamp,
}
