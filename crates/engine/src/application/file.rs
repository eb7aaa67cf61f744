//! Makes sure that the application's file exists, and is in WAL mode.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use syncline_backup::lease::LeaseHealth;
use syncline_backup::restore::publish_plain;
use syncline_backup::scratch_failed;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{beside, link_target, sync_directory_of};
use syncline_store::sqlite::watch::journal::{rollback_counter, turn_wal_on};
use syncline_store::sqlite::{Inexact, SqliteStore};

use super::own_copy::ChosenCopy;
use crate::mirror::forget_source;
use crate::options::DatabaseOptions;

/// What the user has decided for this start.
#[derive(Clone)]
pub struct Launch {
    pub allows_inexact: bool,
    pub keeps_source: bool,
    pub new_file_mode: Mode,
    /// Whether a new backup may begin in a location that seems to be a mistake.
    pub starts_empty: bool,
    /// The identities of the locations that the configuration names.
    pub known_backups: Vec<PathBuf>,
    pub takes_over: bool,
    pub lease: Option<LeaseHealth>,
    /// Whether the application runs behind a published port.
    pub is_published: bool,
    /// Whether this start only finds the first rows of a cluster.
    pub founds_cluster: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Provided {
    Found,
    Restored,
    Created,
}

pub(super) fn source_of(options: &DatabaseOptions) -> PathBuf {
    link_target(&options.replication.mirror.as_ref().expect("the database has a source").source)
}

pub(super) fn provide(
    options: &DatabaseOptions,
    copy: &ChosenCopy,
    launch: &Launch,
) -> Result<Provided> {
    let source = source_of(options);
    if source.try_exists().map_err(scratch_failed)? {
        if rollback_counter(&source)?.is_some() {
            // The file that was last mirrored was in WAL mode.
            forget_source(options)?;
            turn_wal_on(&source)?;
        }
        return Ok(Provided::Found);
    }
    // The new file may get the inode of the lost one.
    forget_source(options)?;
    let folder = WorkFolder::at(beside(&source, "-syncline.new"))?;
    let built = folder.file();
    let store = match copy {
        ChosenCopy::None => return create(&built, &source, launch).map(|()| Provided::Created),
        ChosenCopy::Restored(path) => {
            fs::copy(path, &built).map_err(scratch_failed)?;
            SqliteStore::open_scratch(&built)?
        }
        ChosenCopy::Kept(path) | ChosenCopy::Behind { path, .. } => {
            tracing::info!("{} is missing; restoring it from {}", source.display(), path.display());
            proved_copy(path, &built)?
        }
    };
    // Odd values cannot be refused when they are committed, so they must not prevent a failover.
    let fails_over = launch.is_published || launch.founds_cluster;
    restore(store, &source, |it| launch.allows_inexact || (fails_over && !it.lacks_schema))?;
    if rollback_counter(&source)?.is_none() {
        return Ok(Provided::Restored);
    }
    // The backup is that of an ordinary database, so the mirror knows nothing of this file.
    turn_wal_on(&source).map(|()| Provided::Found)
}

/// Writes the missing file from the node's open `copy`, and returns the position that it has.
pub(super) fn write_from(options: &DatabaseOptions, copy: &Path) -> Result<Position> {
    let source = source_of(options);
    forget_source(options)?;
    let folder = WorkFolder::at(beside(&source, "-syncline.new"))?;
    let store = proved_copy(copy, &folder.file())?;
    let position = store.position();
    // The mirror has refused an inexact schema before, unless that was allowed.
    restore(store, &source, |_| true)?;
    if rollback_counter(&source)?.is_some() {
        turn_wal_on(&source)?;
    }
    Ok(position)
}

fn proved_copy(copy: &Path, built: &Path) -> Result<SqliteStore> {
    let mut store = SqliteStore::open_copy_of(copy, built)?;
    let hint = "move the data directory away, so that the copy is loaded again from the backup or the cluster";
    store.prove().map_err(|error| error.hint(hint))?;
    Ok(store)
}

fn create(built: &Path, source: &Path, launch: &Launch) -> Result<()> {
    fs::write(built, []).map_err(scratch_failed)?;
    turn_wal_on(built)?;
    set_journals_aside(source)?;
    let publish = || {
        rustix::fs::chmod(built, launch.new_file_mode)?;
        tempfile::TempPath::try_from_path(built)?.persist_noclobber(source)?;
        sync_directory_of(source)
    };
    publish().map_err(scratch_failed)
}

fn restore(store: SqliteStore, source: &Path, allows: impl Fn(&Inexact) -> bool) -> Result<()> {
    let version = store.position().version;
    let plain = store.into_plain_file()?;
    admit_differences(&plain.inexact, source, version, allows(&plain.inexact))?;
    set_journals_aside(source)?;
    publish_plain(&plain, source)?;
    tracing::info!("restored {} at version {version}", source.display());
    Ok(())
}

fn admit_differences(
    inexact: &Inexact,
    source: &Path,
    version: Version,
    allows_inexact: bool,
) -> Result<()> {
    if inexact.is_unrecorded {
        tracing::warn!("restoring {}: {}", source.display(), Inexact::UNRECORDED);
    }
    if inexact.objects.is_empty() {
        return Ok(());
    }
    let objects = inexact.objects.iter().map(|(name, reason)| format!("{name}: {reason}"));
    let differences = objects.collect::<Vec<_>>().join("; ");
    let mut message =
        format!("a restore of {} differs from the original: {differences}", source.display());
    if !allows_inexact {
        let repair = match inexact.repair_sql {
            Some(_) => "run the SQL that it prints",
            None => "check these tables",
        };
        return Err(Error::diverged(codes::RESTORE_INEXACT, message).hint(format!(
            "add --allow-inexact to start anyway; or write the file with `syncline restore LOCATION \
             --to FILE`, and {repair}"
        )));
    }
    if inexact.has_plain_table() {
        message +=
            ". A plain table lacks its other constraints, collations and generated definitions";
    }
    tracing::warn!(
        repair_sql = inexact.repair_sql,
        "{message}. Later backups take this file for the original, so keep this warning: `syncline restore \
         LOCATION --position {version} --to FILE` repeats it only until that version expires"
    );
    Ok(())
}

/// Renames the closed file with its WAL, and returns its new path.
pub(super) fn set_aside(options: &DatabaseOptions) -> Result<PathBuf> {
    let source = source_of(options);
    let kept = orphan_path(&source);
    rename_with_wal(&source, &kept).map(|()| kept)
}

/// Replaces any file at `to`.
pub(super) fn rename_with_wal(from: &Path, to: &Path) -> Result<()> {
    for suffix in ["-wal", "-shm"] {
        let _ = fs::remove_file(beside(to, suffix));
    }
    fs::rename(from, to).map_err(scratch_failed)?;
    let _ = fs::rename(beside(from, "-wal"), beside(to, "-wal"));
    Ok(())
}

/// A free name for a file that is set aside. An earlier one may hold commits that are nowhere else.
fn orphan_path(file: &Path) -> PathBuf {
    let numbered = (2..u32::MAX).map(|number| format!(".orphaned-{number}"));
    let mut paths = std::iter::once(".orphaned".into()).chain(numbered).map(|it| beside(file, &it));
    paths.find(|path| !path.exists()).expect("no folder has so many files")
}

/// SQLite would apply the journals of the lost file to the new one. They may hold commits, so they are kept.
fn set_journals_aside(source: &Path) -> Result<()> {
    for suffix in ["-wal", "-journal", "-shm"] {
        let journal = beside(source, suffix);
        let cleared = match journal.metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Ok(file) if file.len() == 0 || suffix == "-shm" => fs::remove_file(&journal),
            _ => {
                let kept = orphan_path(&journal);
                tracing::warn!(
                    "{} belongs to a missing file; moving it to {}",
                    journal.display(),
                    kept.display()
                );
                fs::rename(&journal, kept)
            }
        };
        cleared.map_err(scratch_failed)?;
    }
    Ok(())
}

/// A temporary folder with a fixed name, so that killed processes do not fill the disk. The caller holds a lock for it.
struct WorkFolder(PathBuf);

impl WorkFolder {
    fn at(path: PathBuf) -> Result<WorkFolder> {
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).map_err(scratch_failed)?;
        Ok(WorkFolder(path))
    }

    fn file(&self) -> PathBuf {
        self.0.join("source.db")
    }
}

impl Drop for WorkFolder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
