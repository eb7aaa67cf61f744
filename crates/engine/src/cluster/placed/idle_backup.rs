//! Keeps closed databases backed up. The node that led one last is *responsible* for it.
//!
//! Opening a database lists, repairs and expires its backup. So a *check* only opens it, and records the outcome when it
//! closes. A check is due without a record for the present settings, after a failure, and four times in `keep_for`.
//!
//! # Invariants
//!
//! - A closed database has a finding unless a record shows that its backup was complete when it closed.
//! - A finding stays while the database reopens, until the running backup has a result of its own.

use std::time::{Duration, Instant, SystemTime};

use syncline_base::backoff::Backoff;

use crate::backup::record::BackupRecord;
use crate::database::verdict::Finding;

const CHECKS_PER_PERIOD: u32 = 4;
const FIRST_RETRY: Duration = Duration::from_secs(2);
const LONGEST_RETRY: Duration = Duration::from_secs(900);

pub(super) struct IdleBackup {
    record: Option<BackupRecord>,
    /// None while the register has no record of the database.
    is_responsible: Option<bool>,
    /// It is open for a check, or is to be opened.
    pub is_requested: bool,
    pub not_before: Instant,
    backoff: Backoff,
}

fn pending(what: &str) -> Option<Finding> {
    let hint = "the node backs up idle databases a few at a time; a request to one backs it up now";
    Some(Finding::new(Finding::BACKUP, what, hint))
}

/// Stands in for a record that is missing or outdated.
pub(super) fn unchecked() -> BackupRecord {
    let finding = pending("no current backup is known at the configured location");
    BackupRecord { finding, ..BackupRecord::default() }
}

/// The record of a database that closes. A backup that is only a moment behind can no longer catch up by itself.
pub(super) fn at_closing(mut record: BackupRecord) -> BackupRecord {
    if record.behind_since.is_some() && record.finding.is_none() {
        record.finding = pending("the backup lacks the last commits");
    }
    record
}

impl IdleBackup {
    pub fn new(record: Option<BackupRecord>) -> IdleBackup {
        IdleBackup {
            record,
            is_responsible: None,
            is_requested: false,
            not_before: Instant::now(),
            backoff: Backoff::new(FIRST_RETRY, LONGEST_RETRY),
        }
    }

    pub fn record(&self) -> Option<&BackupRecord> {
        self.record.as_ref().filter(|_| self.is_responsible != Some(false))
    }

    pub fn remember(&mut self, record: BackupRecord) {
        self.record = Some(at_closing(record));
    }

    pub fn set_responsible(&mut self, is_responsible: bool, is_open: bool) {
        self.is_responsible = Some(is_responsible);
        if is_responsible && !is_open {
            self.record.get_or_insert_with(unchecked);
        }
    }

    /// The copy has closed in `term`. Without a `result`, the earlier record holds if no epoch has begun since.
    pub fn closed(&mut self, result: Option<BackupRecord>, term: u64) {
        if result.as_ref().is_some_and(|record| record.finding.is_none()) {
            self.backoff.reset();
        }
        self.record = result.or(self.record.take().filter(|record| record.term == term));
        self.is_requested = false;
        if self.is_responsible == Some(true) {
            self.record.get_or_insert_with(unchecked);
            self.not_before = Instant::now() + self.backoff.next_pause();
        }
    }

    pub fn is_due(&self, now: Instant, wall: SystemTime) -> bool {
        let Some(record) = &self.record else { return false };
        // A time in the future shows that the clock was wrong.
        let since_check = record.checked_at.and_then(|at| wall.duration_since(at).ok());
        let interval = record.settings.keep_for / CHECKS_PER_PERIOD;
        self.is_responsible == Some(true)
            && now >= self.not_before
            && (record.finding.is_some() || since_check.is_none_or(|since| since >= interval))
    }
}
