//! Lists and checks the configured backup, at any node that has its settings.

use serde::Serialize;

use crate::backup::origin::Progress;
use crate::backup::{Archive, Catalog, Place, verify};
use crate::change::Timestamp;
use crate::codes;
use crate::engine::database::Database;
use crate::engine::options::BackupOptions;
use crate::engine::state::backup_view::BackupCheck;
use crate::engine::state::lock;
use crate::error::{Error, Result};

/// What a backup can restore, as one listing shows it.
#[derive(Default, Serialize)]
pub(crate) struct RestorePoints {
    /// As configured, with the parameters that a command needs.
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

fn describe(error: &Error) -> String {
    match error.hint_text() {
        "" => error.message().into(),
        hint => format!("{}; {hint}", error.message()),
    }
}

fn load(options: &BackupOptions) -> Result<Catalog> {
    Catalog::load(Archive::open(&Place::parse(&options.to)?, options.key_file.as_deref())?)
}

impl RestorePoints {
    fn list(&mut self, options: &BackupOptions) -> Result<()> {
        let catalog = load(options)?;
        self.bytes = catalog.listing.bytes();
        for range in &catalog.history.ranges {
            // The snapshot of a new database has no commit, so the time of its upload stands for it.
            let times = range
                .snapshots
                .iter()
                .map(|it| if it.name.at.0 > 0 { it.name.at } else { it.modified });
            let snapshots: Vec<Timestamp> = times.collect();
            let to = Some(range.latest()).filter(|at| at.0 > 0).unwrap_or(snapshots[0]);
            self.ranges.push(RestorableRange {
                first_version: range.first().version.0,
                last_version: range.last().0,
                from: snapshots[0].min(to).to_string(),
                to: to.to_string(),
                snapshots: snapshots.iter().map(Timestamp::to_string).collect(),
            });
        }
        for gap in &catalog.history.gaps {
            if catalog.end_of_harmless(gap)?.is_none() {
                self.problems.push(describe(&catalog.gap_error(gap)));
            }
        }
        catalog.ensure_readable()
    }
}

impl Database {
    /// None if this node has no backup settings. Blocks on the backup's store.
    pub(crate) fn restore_points(&self) -> Option<RestorePoints> {
        let options = self.options().backup.as_ref()?;
        let mut points = RestorePoints {
            location: options.to.clone(),
            key_file: options.key_file.as_ref().map(|path| path.display().to_string()),
            listed_at: self.shared().now().to_string(),
            last_check: lock(&self.shared().backup).last_verification.clone(),
            ..RestorePoints::default()
        };
        if let Err(error) = points.list(options) {
            points.problems.push(describe(&error));
        }
        Some(points)
    }

    /// Does what `syncline backup verify` does, and remembers the result. Blocks, and needs room for one copy.
    pub(crate) fn verify_backup(&self, progress: Progress<'_>) -> Result<BackupCheck> {
        let options = self.options().backup.as_ref().ok_or_else(|| {
            let message = format!("this node has no backup settings for {}", self.options().name);
            Error::invalid(codes::BACKUP_EMPTY, message)
                .hint("set backup.to in the configuration of every node")
        })?;
        let mut catalog = load(options)?;
        let found = verify(&mut catalog, &self.scratch_folder()?, progress)?;
        let check = BackupCheck {
            at: self.shared().now().to_string(),
            snapshots: found.snapshots,
            commits: found.commits,
            version: found.newest.map(|position| position.version.0),
            problems: found.problems.iter().map(describe).collect(),
        };
        lock(&self.shared().backup).last_verification = Some(check.clone());
        Ok(check)
    }
}
