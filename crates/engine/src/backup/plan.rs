//! The versions to which the databases of a node or a cluster are restored together.
//!
//! The plan is stored before the first database starts, because that one continues its backup at once. A restore that was
//! interrupted therefore resumes with the same versions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde::{Deserialize, Serialize};
use syncline_backup::fleet::{Fate, Member, PreparedParts, Trace, cut_together};
use syncline_backup::restore::Moment;
use syncline_backup::{Archive, Place, Survey};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::order::placement::RestorePoint;
use syncline_store::disk::{Disk, NativeDisk};

use crate::options::{DatabaseOptions, PLACED_FOLDER};
use crate::state::file::{IfDamaged, StateFile, TEXT, io_failed, json};

/// Backups that are read at the same time.
const READERS: usize = 8;
const LOG_EVERY: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RestorePlan {
    /// By key. A database without one is restored to its newest version.
    pub points: BTreeMap<String, RestorePoint>,
    /// The placed databases of the backup's list are not all recorded yet.
    pub is_recording: bool,
    /// The folders `NAME.ID` that no list explains, until an operator has dealt with them.
    pub unlisted: BTreeSet<String>,
}

/// Where a single node keeps its plan. It is lost together with the placed databases.
fn plan_file(data_dir: &Path) -> StateFile<'static, RestorePlan> {
    let if_damaged = IfDamaged::Fail(|why| {
        Error::unavailable(codes::DATA_DIR_UNAVAILABLE, why)
            .hint("move that file away if the restore had finished, or else the data directory")
    });
    StateFile::new(
        &NativeDisk,
        data_dir.join(PLACED_FOLDER).join("restore.json"),
        json(),
        if_damaged,
    )
}

/// Names the transactions that a restore could not make whole. It is a finding until an operator dismisses or
/// deletes it.
pub(crate) fn mismatch_file(data_dir: &Path) -> PathBuf {
    data_dir.join("restore-mismatches.txt")
}

/// Renames that file, which the operator may still need. Returns whether there was one.
pub(crate) fn set_mismatches_aside(data_dir: &Path) -> Result<bool> {
    let file = mismatch_file(data_dir);
    if !file.exists() {
        return Ok(false);
    }
    let renamed = NativeDisk.rename(&file, &file.with_extension("dismissed.txt"));
    renamed.map(|()| true).map_err(io_failed("restore-mismatches.txt cannot be renamed"))
}

impl RestorePlan {
    pub(crate) fn read(data_dir: &Path) -> Result<Option<RestorePlan>> {
        plan_file(data_dir).load()
    }

    pub(crate) fn write(&self, data_dir: &Path) -> Result<()> {
        let created = NativeDisk.create_dir_all(&data_dir.join(PLACED_FOLDER));
        created.map_err(io_failed("the folder of the placed databases cannot be created"))?;
        plan_file(data_dir).save(self)
    }
}

/// The restore points of the `lost` databases. Blocks on the backups of all.
///
/// The `dropped` ones, latest first, are only checked for mismatches, since an undrop would restore them.
pub(crate) fn restore_points(
    lost: &[DatabaseOptions],
    survivors: &[DatabaseOptions],
    dropped: &[DatabaseOptions],
) -> Result<BTreeMap<String, RestorePoint>> {
    let mut points = BTreeMap::new();
    let Some(first) = lost.first().or(dropped.first()) else { return Ok(points) };
    if lost.len() + survivors.len() + dropped.len() < 2 {
        return Ok(points);
    }
    let mut members = read_members(lost, Fate::Lost)?;
    let mut dropped = read_members(dropped, Fate::Dropped)?;
    dropped.retain(|member| member.trace.is_some());
    if dropped.is_empty() && members.iter().all(|member| member.trace.is_none()) {
        return Ok(points);
    }
    members.extend(read_members(survivors, Fate::Survived)?);
    members.extend(dropped);
    let data_dir = &first.data_dir;
    let cut = cut_together(&members, PreparedParts::Finished, data_dir)?;
    for (member, version) in members.into_iter().zip(cut.versions).take(lost.len()) {
        let Some(trace) = member.trace else { continue };
        let epoch = trace.catalog.lineage.last().map(|it| it.epoch).unwrap_or_default();
        points.insert(member.key, RestorePoint::Planned { version, last: trace.wanted, epoch });
    }
    if !cut.mismatches.is_empty() {
        add_mismatches(data_dir, cut.mismatches)?;
    }
    Ok(points)
}

fn add_mismatches(data_dir: &Path, mismatches: Vec<String>) -> Result<()> {
    let file = StateFile::new(&NativeDisk, mismatch_file(data_dir), TEXT, IfDamaged::Ignore);
    let mut text = file.load()?.unwrap_or_default();
    for mismatch in mismatches {
        tracing::warn!("{mismatch}");
        if !text.contains(&mismatch) {
            text += &(mismatch + "\n");
        }
    }
    file.save(&text)
}

fn read_members(databases: &[DatabaseOptions], fate: Fate) -> Result<Vec<Member>> {
    let count = AtomicUsize::new(1);
    let read = |options: &DatabaseOptions| {
        let trace = match read_trace(options) {
            Ok(trace) => trace,
            // Its own restore reports this, and the others need not wait.
            Err(error)
                if fate != Fate::Lost
                    || matches!(error.kind(), Kind::Corrupt | Kind::Diverged)
                    || error.code() == codes::BACKUP_EMPTY =>
            {
                None
            }
            Err(error) => return Err(error),
        };
        let done = count.fetch_add(1, Ordering::Relaxed);
        if done.is_multiple_of(LOG_EVERY) {
            tracing::info!("planning the restore: {done} of {} backups read", databases.len());
        }
        Ok(Member { key: options.key(), trace, fate })
    };
    std::thread::scope(|scope| {
        let mut readers = Vec::new();
        for share in databases.chunks(databases.len().div_ceil(READERS).max(1)) {
            readers.push(scope.spawn(move || share.iter().map(read).collect::<Result<Vec<_>>>()));
        }
        let mut members = Vec::new();
        for reader in readers {
            members.extend(reader.join().expect("reading a backup does not panic")?);
        }
        Ok(members)
    })
}

/// Of the backup that `recover` would choose. None if there is none.
fn read_trace(options: &DatabaseOptions) -> Result<Option<Trace>> {
    for archive in [options.own_archive()?, options.source_archive()?].into_iter().flatten() {
        if let Some(survey) = Survey::unless_empty(archive)? {
            let mut catalog = survey.catalog(None)?;
            let newest = catalog.find(Moment::Newest)?;
            return Trace::read(catalog, newest).map(Some);
        }
    }
    Ok(None)
}

impl DatabaseOptions {
    /// `backup.to`.
    #[doc(hidden)]
    pub fn own_archive(&self) -> Result<Option<Archive>> {
        let Some(backup) = &self.backup else { return Ok(None) };
        Archive::open(&Place::parse(&backup.to)?, backup.key_file.as_deref()).map(Some)
    }

    /// `backup.restore_from`.
    pub(crate) fn source_archive(&self) -> Result<Option<Archive>> {
        let Some(source) = &self.restore_from else { return Ok(None) };
        Archive::open(&Place::parse(&source.location)?, source.key_file.as_deref()).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_keeps_its_bytes() {
        let folder = tempfile::tempdir().unwrap();
        RestorePlan::default().write(folder.path()).unwrap();
        let bytes = concat!(
            r#"{"points":{"a":"newest","b@01":{"planned":{"version":3,"last":4,"epoch":2}}},"#,
            r#""is_recording":true,"unlisted":["c.02"]}"#
        );
        let file = plan_file(folder.path());
        file.assert_stored_as("databases/restore.json", bytes);
        file.overwrite("{");
        assert!(RestorePlan::read(folder.path()).is_err());
    }

    #[test]
    fn earlier_mismatches_are_never_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("restore-mismatches.txt");
        let add = || add_mismatches(folder.path(), vec!["one".into(), "two".into()]);
        std::fs::write(&file, b"one\n\xff\n").unwrap();
        add().unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "one\n\u{fffd}\ntwo\n");

        // A link to itself can be replaced, but not read.
        std::fs::remove_file(&file).unwrap();
        std::os::unix::fs::symlink(&file, &file).unwrap();
        assert!(add().is_err());
    }
}
