//! Backs a file up once: one round of a mirror, and one pass of its backup.
//!
//! A mirror reads only files in WAL mode. So a file with a rollback journal is copied first, and the mirror reads that
//! snapshot. The mirror cannot know where a snapshot comes from: `NAME.rollback` records that.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::file::source_of;
use super::session::{abandon, lead, prepare};
use crate::backup::origin::Progress;
use crate::backup::{BackupJob, Shipper, scratch_failed};
use crate::change::Version;
use crate::codes;
use crate::engine::backup::{job_of, remove_leftovers, scratch_folder};
use crate::engine::database::Database;
use crate::engine::mirror::forget_source;
use crate::engine::mirror::status::InexactObject;
use crate::engine::options::DatabaseOptions;
use crate::engine::replica::files::io_failed;
use crate::engine::state::backup_view::Host;
use crate::error::{Error, Result};
use crate::store::sqlite::watch::journal::{copy_as_wal, rollback_counter};

const RECORD: &str = "rollback";
const REPORT_EVERY: Duration = Duration::from_millis(200);

/// The file with a rollback journal that was last backed up.
#[derive(Serialize, Deserialize)]
struct RollbackRecord {
    /// The inode, with its time of creation because inodes are reused.
    identity: (u64, Option<SystemTime>),
    /// SQLite raises it with each commit.
    counter: u32,
    /// The copy's chain afterwards.
    chain: String,
}

/// Returns the stored version, and what a restore of it does not give back exactly. Blocks.
pub(crate) fn back_up_file(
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
    let needs_snapshot = rollback_counter(&file)?.is_some();
    if needs_snapshot {
        let snapshot = scratch_folder(&options).join("source.db");
        options.replication.mirror.as_mut().expect("the database has a source").source = snapshot;
    }
    progress("reading the backup", 0, 0)?;
    // Unlike an application, this has nothing to do without the backup.
    let (database, copy) = prepare(options, Host::SingleBackup, false)?;
    let read = if needs_snapshot {
        read_snapshot(&database, &file, keeps_source, progress)
    } else {
        lead(&database).and_then(|()| read(&database, keeps_source, progress))
    };
    let stored = read.and_then(|()| store(&database, keep_for, progress));
    let stored = stored.map_err(|error| explain(abandon(&database, &copy, error), &file));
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

fn read_snapshot(
    database: &Database,
    file: &Path,
    keeps_source: bool,
    progress: Progress<'_>,
) -> Result<()> {
    let options = database.options();
    let path = options.data_file(RECORD);
    let failed = io_failed("the record of the last backup cannot be kept");
    let last = options.disk.read(&path).map_err(&failed)?;
    let last = last.and_then(|bytes| serde_json::from_slice::<RollbackRecord>(&bytes).ok());

    progress("copying the file", 0, 0)?;
    let metadata = file.metadata().map_err(scratch_failed)?;
    let identity = (metadata.ino(), metadata.created().ok());
    database.scratch_folder()?;
    let counter = copy_as_wal(file, &source_of(options))?;
    forget_source(options)?;
    lead(database)?;

    let chain = || database.position().chain.0.to_string();
    let has_advanced = last
        .is_some_and(|it| it.identity == identity && it.counter < counter && it.chain == chain());
    read(database, keeps_source || has_advanced, progress)?;
    let record = serde_json::to_vec(&RollbackRecord { identity, counter, chain: chain() });
    options.disk.write_atomic(&path, &record.expect("it is plain data")).map_err(&failed)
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

fn explain(error: Error, file: &Path) -> Error {
    if error.code() != codes::RESTORED {
        return error;
    }
    let message = format!(
        "{} differs from its last backup, and may be older, emptied or unrelated",
        file.display()
    );
    Error::diverged(codes::RESTORED, message)
        .hint("check the file and the location; to store the file as the newest version, add --keep-source")
}
