//! What a leader says of its backup.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::engine::database::Database;
use crate::engine::database::verdict::{Finding, Grade, Verdict};
use crate::engine::options::Role;

/// A backup may be so much further behind than it is meant to be, before that is a finding.
const TOLERANCE: Duration = Duration::from_secs(60);

/// A continuous backup, as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStatus {
    /// Its folder or bucket.
    pub to: String,
    /// The newest version that it can restore; none while that is not known, or its first snapshot is under way.
    pub version: Option<u64>,
    /// The commits that it lacks.
    pub behind: Option<u64>,
    /// The age of its newest moment: 0 while it lacks nothing. Without a version, the time since it began.
    pub age_ms: u64,
    /// Why its last attempt failed.
    pub problem: Option<String>,
}

impl Database {
    /// None unless this node leads, and has a continuous backup. Never waits for storage.
    pub(in crate::engine) fn backup_status(&self) -> Option<BackupStatus> {
        let shared = self.shared();
        let last = shared.last_backup_report().filter(|_| self.role() == Role::Writer)?;
        let head = self.position();
        let stored = last.report.stored;
        let is_complete = stored.is_some_and(|tip| tip.chain == head.chain);
        let age = if is_complete { Duration::ZERO } else { shared.now().since(last.complete_at) };
        Some(BackupStatus {
            to: last.report.place,
            version: stored.map(|tip| tip.version.0),
            behind: stored.map(|tip| head.version.0.saturating_sub(tip.version.0)),
            age_ms: age.as_millis() as u64,
            problem: last.report.problem,
        })
    }

    pub(in crate::engine) fn judge_backup(&self, verdict: &mut Verdict) {
        let Some(BackupStatus { to, age_ms, problem, .. }) = self.backup_status() else { return };
        let every = self.options().backup.as_ref().map_or(Duration::ZERO, |backup| backup.every);
        let age = Duration::from_millis(age_ms);
        if let Some(problem) = problem {
            let what = format!("the backup fails: {problem}");
            let hint = "it tries again by itself; the log is kept for it, up to log.keep_size";
            verdict.add(Finding::BACKUP, Grade::Degraded, what, hint);
        } else if age > every.saturating_add(TOLERANCE) {
            let what = format!("the backup at {to} is {} s behind", age.as_secs());
            let hint = "a first snapshot takes a while; else check its link, and that `syncline backup --follow` runs";
            verdict.add(Finding::BACKUP, Grade::Degraded, what, hint);
        }
    }
}
