//! Backs a file up once: one round of a mirror, and one pass of its backup.
//!
//! A mirror reads only files in WAL mode. So a file with a rollback journal is copied first, and the mirror reads that
//! snapshot.

use std::path::Path;
use std::time::Duration;

use syncline_backup::origin::Progress;
use syncline_backup::{BackupJob, Shipper, scratch_failed};
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::watch::FileIdentity;
use syncline_store::sqlite::watch::journal::{copy_as_wal, rollback_counter};

use super::file::source_of;
use super::rollback::RollbackRecord;
use super::session::{abandon, lead, prepare};
use crate::backup::{job_of, remove_leftovers, scratch_folder};
use crate::database::Database;
use crate::mirror::forget_source;
use crate::mirror::published::PublishedRecord;
use crate::mirror::status::InexactObject;
use crate::options::DatabaseOptions;

const REPORT_EVERY: Duration = Duration::from_millis(200);

/// Returns the stored version, and what a restore of it does not give back exactly. Blocks.
pub fn back_up_file(
    mut options: DatabaseOptions,
    keep_for: Option<Duration>,
    keeps_source: bool,
    progress: Progress<'_>,
) -> Result<(Version, Vec<InexactObject>)> {
    let file = source_of(&options);
    if !file.metadata().is_ok_and(|file| file.len() > 0) {
        let message = format!("{} does not exist, or is empty", file.display());
        return Err(Error::invalid(codes::SOURCE_MISSING, message)
            .hint("name a SQLite file, or a node as http(s)://HOST:PORT"));
    }
    if !keeps_source {
        PublishedRecord::ensure_stopped_cleanly(&options, &file)?;
    }
    let needs_snapshot = rollback_counter(&file)?.is_some();
    if needs_snapshot {
        let snapshot = scratch_folder(&options).join("source.db");
        options.replication.mirror.as_mut().expect("the database has a source").source = snapshot;
    }
    progress("reading the backup", 0, 0)?;
    // Unlike an application, this has nothing to do without the backup.
    let (database, copy) = prepare(options, None, false)?;
    let read = if needs_snapshot {
        read_snapshot(&database, &file, keeps_source, progress)
    } else {
        read_in_place(&database, &file, keeps_source, progress)
    };
    let stored = read.and_then(|()| store(&database, keep_for, progress));
    let source = source_of(database.options());
    let stored = stored.map_err(|error| explain(abandon(&database, &copy, error), &source, &file));
    database.close();
    remove_leftovers(database.options());
    stored
}

fn read(database: &Database, keeps_source: bool, progress: Progress<'_>) -> Result<()> {
    let rounds = async {
        database.read_source(keeps_source).await?;
        database.finish_source().await
    };
    database.report_reading(rounds, REPORT_EVERY, &mut |bytes| progress("bytes read", bytes, 0))
}

fn read_in_place(
    database: &Database,
    file: &Path,
    keeps_source: bool,
    progress: Progress<'_>,
) -> Result<()> {
    let last = RollbackRecord::take(database.options(), file)?;
    lead(database)?;
    read(database, keeps_source || last.is_some_and(|it| it.is_current(database)), progress)
}

fn read_snapshot(
    database: &Database,
    file: &Path,
    keeps_source: bool,
    progress: Progress<'_>,
) -> Result<()> {
    let options = database.options();
    let last = RollbackRecord::load(options)?;
    progress("copying the file", 0, 0)?;
    let identity = FileIdentity::at(file).map_err(scratch_failed)?;
    database.scratch_folder()?;
    let counter = copy_as_wal(file, &source_of(options))?;
    forget_source(options)?;
    lead(database)?;

    let has_advanced =
        last.is_some_and(|it| it.precedes(&identity, counter) && it.is_current(database));
    read(database, keeps_source || has_advanced, progress)?;
    RollbackRecord::save(database, identity, counter)
}

fn store(
    database: &Database,
    keep_for: Option<Duration>,
    progress: Progress<'_>,
) -> Result<(Version, Vec<InexactObject>)> {
    let backup = database.options().backup.as_ref().expect("the caller has named a location");
    let tip = Shipper::once(BackupJob { keep_for, ..job_of(database, backup)? }, progress)?;
    Ok((tip.version, database.mirror_status().unwrap_or_default().inexact))
}

/// `source` is what the mirror has read: `file`, or its snapshot.
fn explain(error: Error, source: &Path, file: &Path) -> Error {
    if error.code() != codes::RESTORED {
        let rename = |text: &str| text.replace(&*source.to_string_lossy(), &file.to_string_lossy());
        return Error::new(error.kind(), error.code(), rename(error.message()))
            .hint(rename(error.hint_text()));
    }
    let message = format!(
        "{} differs from the backup in this location, and may be older, emptied or unrelated",
        file.display()
    );
    Error::diverged(codes::RESTORED, message)
        .hint("check the file and the location; to store the file as the newest version, add --keep-source")
}
