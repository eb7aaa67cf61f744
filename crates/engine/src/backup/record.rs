//! What a node remembers of a placed database's backup while the database is closed.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize, Serializer};
use syncline_base::change::member::term_of;
use syncline_base::net::Address;

use crate::database::Database;
use crate::database::verdict::{Finding, Grade, Verdict};
use crate::options::{BackupOptions, Role};
use crate::state::lock;

/// A record says nothing about a backup with other settings.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BackupSettings {
    location: String,
    key_file: Option<PathBuf>,
    pub keep_for: Duration,
}

impl BackupSettings {
    pub fn of(options: &BackupOptions) -> BackupSettings {
        BackupSettings {
            location: Address::new(&options.to).recorded(),
            key_file: options.key_file.clone(),
            keep_for: options.keep_for,
        }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BackupRecord {
    pub settings: BackupSettings,
    /// The term that this node led. Every opening begins another.
    pub term: u64,
    /// The location has all writes up to this version. None without a known restore point.
    pub stored: Option<u64>,
    /// None while it lacks no write.
    pub behind_since: Option<SystemTime>,
    /// When the location was last listed, repaired and expired.
    pub checked_at: Option<SystemTime>,
    #[serde(serialize_with = "store_finding")]
    pub finding: Option<Finding>,
    /// Whether the location had every acknowledged write. Releases up to 0.4.0 do not record it.
    pub is_complete: Option<bool>,
}

/// Stores only the fields that a backup's finding uses.
fn store_finding<S: Serializer>(finding: &Option<Finding>, to: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Stored<'a> {
        code: &'a str,
        grade: Grade,
        what: &'a str,
        hint: &'a str,
    }
    let stored = finding.as_ref().map(|it| Stored {
        code: &it.code,
        grade: it.grade,
        what: &it.what,
        hint: &it.hint,
    });
    stored.serialize(to)
}

impl BackupRecord {
    pub fn had_every_write(&self) -> bool {
        self.is_complete.unwrap_or(self.stored.is_some() && self.behind_since.is_none())
    }

    pub fn age(&self) -> Option<Duration> {
        let behind_for = self.behind_since.and_then(|since| since.elapsed().ok());
        self.stored.map(|_| behind_for.unwrap_or_default())
    }
}

/// What its backups need from a database that no client uses.
#[derive(Clone, Copy)]
pub(crate) enum BackupDuty {
    Done,
    /// The backup fails, and a later opening can retry just as well.
    Retry,
    StayOpen,
}

impl Database {
    /// None unless this node leads, and its configured backup has caught up or has a finding. Never waits for storage.
    pub(crate) fn backup_record(&self) -> Option<BackupRecord> {
        let settings = BackupSettings::of(self.options().backup.as_ref()?);
        let all = self.backup_status()?;
        let mut verdict = Verdict::default();
        self.judge_backup(&mut verdict);
        let finding = verdict.findings.into_iter().next();
        let term = term_of(self.position().epoch);
        let is_complete = Some(self.backup_lacks(self.required_version()).is_none());

        let view = lock(&self.shared().backup);
        let tracked = view.configured.as_ref()?;
        let status = all.with_others().find(|status| status.to == tracked.report.place)?;
        if tracked.unproven_since.is_some() && finding.is_none() {
            return None;
        }
        let now = SystemTime::now();
        Some(BackupRecord {
            settings,
            term,
            stored: status.version,
            behind_since: (status.age_ms > 0).then(|| now - Duration::from_millis(status.age_ms)),
            checked_at: tracked.checked_at.map(|at| now - at.elapsed()),
            finding,
            is_complete,
        })
    }

    pub(crate) fn backup_duty(&self) -> BackupDuty {
        if self.role() != Role::Writer {
            return BackupDuty::Done;
        }
        let head = self.position().version;
        let is_written = self.shared().before_deferred_commits(head) == head;
        let is_behind = self.is_backup_behind();
        let view = lock(&self.shared().backup);
        // Only the open copy knows of a `backup --follow`, and reports it if it has died.
        if view.external.values().any(|backup| backup.sends_heartbeats) {
            return BackupDuty::StayOpen;
        }
        match &view.configured {
            // An accepted loss must reach the backup, or the lost commits would later count as a rival's.
            Some(_) if is_behind && (is_written || view.has_accepted_loss) => BackupDuty::StayOpen,
            Some(backup) if backup.report.problem.is_some() => BackupDuty::Retry,
            Some(backup) if is_behind || backup.checked_at.is_none() => BackupDuty::StayOpen,
            Some(_) | None => BackupDuty::Done,
        }
    }
}
