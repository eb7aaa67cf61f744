//! What a leader knows of its continuous backup, whether that runs in this process or in another.

use std::thread::Thread;
use std::time::Instant;

use crate::backup::origin::BackupReport;
use crate::change::Timestamp;

#[derive(Default)]
pub(crate) struct BackupView {
    /// None unless a backup has reported to this node as the leader.
    pub last: Option<LastReport>,
    /// The thread of a configured backup. Unparking it makes it store at once.
    pub thread: Option<Thread>,
}

#[derive(Clone)]
pub(crate) struct LastReport {
    pub report: BackupReport,
    pub heard: Instant,
    /// The backup has all commits up to this time. Until it has any, it is the time of its first report.
    pub complete_at: Timestamp,
}
