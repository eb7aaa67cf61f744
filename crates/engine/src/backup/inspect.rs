//! Lists and checks the configured backup, at any node that has its settings.
//!
//! Damage that a listing or a check finds is a finding of this node, until the next one finds none. Only the check's
//! result outlasts a restart, because a leader that starts stores missing objects again.

use std::path::{Path, absolute};

use serde::Serialize;
use syncline_backup::activity::{Activity, RestorePoint};
use syncline_backup::origin::Progress;
use syncline_backup::restore::Moment;
use syncline_backup::{Archive, Catalog, Place, Verification, verify};
use syncline_base::change::{Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::database::Database;
use crate::database::verdict::{Finding, Grade, Verdict};
use crate::options::{BackupOptions, Role};
use crate::state::backup_view::BackupCheck;
use crate::state::lock;

/// What a backup can restore, as one listing shows it.
#[derive(Default, Serialize)]
pub struct RestorePoints {
    /// As a command needs it: an absolute path, or a URL with its parameters.
    location: String,
    key_file: Option<String>,
    listed_at: String,
    /// Oldest first.
    ranges: Vec<RestorableRange>,
    bytes: u64,
    /// Why nothing, or not everything, can be restored. Each includes its next step.
    problems: Vec<String>,
    last_check: Option<BackupCheck>,
}

/// Versions without a gap.
#[derive(Serialize)]
struct RestorableRange {
    first_version: u64,
    last_version: u64,
    from: String,
    to: String,
    snapshots: Vec<String>,
}

fn shown(path: &Path) -> String {
    absolute(path).unwrap_or_else(|_| path.into()).display().to_string()
}

/// Also returns what the backup lacks, for which `expected` is a version that it is known to have stored.
fn load(options: &BackupOptions, expected: Option<Version>) -> Result<(Catalog, Vec<Error>)> {
    let archive = Archive::open(&Place::parse(&options.to)?, options.key_file.as_deref())?;
    let lost = |version: Version| {
        let message =
            format!("{} has lost commits: it had stored version {version}", archive.place);
        Error::corrupt(codes::BACKUP_MISSING, message)
            .hint("put its objects back, or restart the leader, which stores what is missing")
    };
    let mut catalog = match (Catalog::load(archive.clone()), expected) {
        (Err(error), Some(version)) if error.code() == codes::BACKUP_EMPTY => {
            return Err(lost(version));
        }
        (catalog, _) => catalog?,
    };
    let is_short = |catalog: &Catalog| expected.filter(|version| *version > catalog.last_version());
    // A listing beside a merge or an expiry can show a gap that never existed.
    if !catalog.history.gaps.is_empty() || is_short(&catalog).is_some() {
        catalog = Catalog::load(archive.clone())?;
    }
    let mut missing = Vec::new();
    for gap in &catalog.history.gaps {
        if catalog.end_of_harmless(gap)?.is_none() {
            missing.push(catalog.gap_error(gap));
        }
    }
    missing.extend(catalog.ensure_readable().err());
    if missing.is_empty() {
        missing.extend(is_short(&catalog).map(lost));
    }
    Ok((catalog, missing))
}

fn ranges_of(catalog: &Catalog) -> Vec<RestorableRange> {
    let mut ranges = Vec::new();
    for range in &catalog.history.ranges {
        // The snapshot of a new database has no commit, so the time of its upload stands for it.
        let times = range
            .snapshots
            .iter()
            .map(|it| if it.name.at.0 > 0 { it.name.at } else { it.modified });
        let snapshots: Vec<Timestamp> = times.collect();
        let to = Some(range.latest()).filter(|at| at.0 > 0).unwrap_or(snapshots[0]);
        ranges.push(RestorableRange {
            first_version: range.first().version.0,
            last_version: range.last().0,
            from: snapshots[0].min(to).to_string(),
            to: to.to_string(),
            snapshots: snapshots.iter().map(Timestamp::to_string).collect(),
        });
    }
    ranges
}

impl Database {
    /// A version that this leader has stored. A placed database counts the empty commit that begins an epoch as
    /// stored before it is.
    fn stored_version(&self) -> Option<Version> {
        let stored = lock(&self.shared().backup).configured.as_ref()?.report.stored?.version;
        let first = lock(&self.shared().lineage).last()?.first;
        let may_be_deferred = self.options().placed_id.is_some() && stored <= first;
        (self.role() == Role::Writer && !may_be_deferred).then_some(stored)
    }

    /// None if this node has no backup settings. Blocks on the backup's store.
    pub fn restore_points(&self) -> Option<RestorePoints> {
        let options = self.options().backup.as_ref()?;
        let mut points = RestorePoints {
            location: match Place::parse(&options.to) {
                Ok(Place::Folder(path)) => shown(&path),
                _ => options.to.clone(),
            },
            key_file: options.key_file.as_deref().map(shown),
            listed_at: self.shared().now().to_string(),
            ..RestorePoints::default()
        };
        let problems = match load(options, self.stored_version()) {
            Ok((catalog, missing)) => {
                (points.bytes, points.ranges) = (catalog.listing.bytes(), ranges_of(&catalog));
                missing
            }
            Err(error) => vec![error],
        };
        points.problems = problems.iter().map(Error::message_with_hint).collect();

        let mut view = lock(&self.shared().backup);
        // A store that does not answer says nothing about its objects.
        match problems.first() {
            Some(error) if error.kind() != Kind::Corrupt => {}
            damage => view.listed_damage = damage.map(Error::message_with_hint),
        }
        points.last_check = view.last_verification.clone();
        Some(points)
    }

    fn backup_options(&self) -> Result<&BackupOptions> {
        self.options().backup.as_ref().ok_or_else(|| {
            let message = format!("this node has no backup settings for {}", self.options().name);
            Error::invalid(codes::BACKUP_EMPTY, message)
                .hint("set backup.to in the configuration of every node")
        })
    }

    /// What `syncline restore` would find for `moment`. Blocks on the backup's store.
    pub fn restore_point(&self, moment: Moment) -> Result<RestorePoint> {
        // A restore would give the newest state, with the mistake that it is meant to undo.
        if matches!(moment, Moment::At(time) if time > self.shared().now()) {
            return Err(Error::invalid(codes::MOMENT_UNAVAILABLE, "this time is in the future")
                .hint("give the time in UTC"));
        }
        load(self.backup_options()?, None)?.0.describe(moment)
    }

    /// Blocks on the backup's store.
    pub fn backup_activity(&self) -> Result<Activity> {
        Ok(load(self.backup_options()?, None)?.0.activity())
    }

    /// Does what `syncline backup verify` does, and remembers the result. Blocks, and needs room for one copy.
    pub fn verify_backup(&self, progress: Progress<'_>) -> Result<BackupCheck> {
        let options = self.backup_options()?;
        let found = match load(options, self.stored_version()) {
            Ok((mut catalog, missing)) => {
                let found = verify(&mut catalog, &self.scratch_folder()?, progress)?;
                if found.problems.is_empty() {
                    Verification { problems: missing, ..found }
                } else {
                    found
                }
            }
            Err(error) if error.kind() == Kind::Corrupt => {
                Verification { problems: vec![error], ..Verification::default() }
            }
            // The store does not answer, or the first snapshot is still under way.
            Err(error) => return Err(error),
        };
        let check = BackupCheck {
            location: options.to.clone(),
            at: self.shared().now().to_string(),
            snapshots: found.snapshots,
            commits: found.commits,
            version: found.newest.map(|position| position.version.0),
            problems: found.problems.iter().map(Error::message_with_hint).collect(),
        };
        check.save(self.options());
        lock(&self.shared().backup).last_verification = Some(check.clone());
        Ok(check)
    }

    pub(super) fn judge_checked_backup(&self, verdict: &mut Verdict) {
        let view = lock(&self.shared().backup);
        let tested = view.last_verification.as_ref().and_then(|check| check.problems.first());
        if let Some(problem) = tested.or(view.listed_damage.as_ref()) {
            verdict.add(
                Finding::BACKUP,
                Grade::Degraded,
                format!("the last check of the backup has failed: {problem}"),
                "repair the backup, and check it again under Backups in that node's console",
            );
        }
    }
}
