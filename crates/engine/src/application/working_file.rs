//! Makes the application's file equal to the copy, before a command starts behind a published port.
//!
//! A file that differs may have commits that no client was told of, or may have lost acknowledged ones in a power loss.
//! So it is set aside and written anew, and nobody is asked.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use syncline_backup::scratch_failed;
use syncline_base::change::LineageEntry;
use syncline_base::codes;
use syncline_base::error::{Kind, Result};
use syncline_store::disk::beside;
use syncline_store::sqlite::watch::FileIdentity;

use super::file::{self, source_of};
use crate::database::Database;
use crate::mirror::attachment::{Attachment, FirstRound};
use crate::mirror::published::PublishedRecord;
use crate::mirror::{self, attach, detach};
use crate::options::DatabaseOptions;
use crate::state::lock;

/// Each is as large as the database.
const MAX_REPLACED_FILES: u32 = 2;

fn record(database: &Database, is_running: bool) -> Result<()> {
    let (options, epoch) = (database.options(), database.position().epoch);
    let file = FileIdentity::at(&source_of(options)).ok();
    PublishedRecord { file, is_running, epoch }.store(options)
}

/// The file is closed, and has every commit of the copy. The application need not have synced them.
pub(super) fn note_clean_stop(database: &Database) -> Result<()> {
    let source = source_of(database.options());
    for path in [beside(&source, "-wal"), source].iter().filter(|it| it.exists()) {
        fs::File::open(path).and_then(|file| file.sync_all()).map_err(scratch_failed)?;
    }
    record(database, false)
}

/// This node leads, and no other process has the file open. Blocks on storage.
pub(super) fn provide(database: &Database) -> Result<Arc<Attachment>> {
    let attachment = match mirror::attachment(database) {
        Some(judged) => judged,
        None => attach_if_equal(database)?.map_or_else(|| write_anew(database), Ok)?,
    };
    record(database, true)?;
    Ok(attachment)
}

fn attach_if_equal(database: &Database) -> Result<Option<Arc<Attachment>>> {
    let source = source_of(database.options());
    if !source.exists() {
        return Ok(None);
    }
    if has_missed_commits(database)? {
        let why = format!("{} is from an earlier leadership", source.display());
        return set_aside(database.options(), &why).map(|()| None);
    }
    let attachment = attach(database, FirstRound::Equal)?;
    let Err(why) = database.log_reading(database.read_source(false)) else {
        return Ok(Some(attachment));
    };
    detach(database);
    // These say nothing about the file.
    if matches!(why.kind(), Kind::Retry | Kind::Storage) || why.code() == codes::CLOSING {
        return Err(why);
    }
    set_aside(database.options(), why.message())?;
    Ok(None)
}

/// Whether the file is this node's last working copy, and later epochs have written. That spares a failover the comparison.
fn has_missed_commits(database: &Database) -> Result<bool> {
    let Some(record) = own_record(database.options())? else { return Ok(false) };
    let lineage = lock(&database.shared().lineage);
    let has_written = |[entry, next]: &[LineageEntry; 2]| {
        entry.epoch > record.epoch && next.first > entry.first.next()
    };
    Ok(database.shared().membership.is_managed() && lineage.0.array_windows().any(has_written))
}

/// None unless the file at the path is the one that last ran behind a published port.
fn own_record(options: &DatabaseOptions) -> Result<Option<PublishedRecord>> {
    let found = FileIdentity::at(&source_of(options)).ok();
    Ok(PublishedRecord::load(options)?.filter(|it| found.is_some() && it.file == found))
}

fn write_anew(database: &Database) -> Result<Arc<Attachment>> {
    let copy = database.shared().serving.file()?.path.clone();
    let attachment =
        attach(database, FirstRound::Written(file::write_from(database.options(), &copy)?))?;
    database.wait_until_source_is_open()?;
    Ok(attachment)
}

/// Renames the closed file, so that it is written anew.
pub(super) fn set_aside(options: &DatabaseOptions, why: &str) -> Result<()> {
    let source = source_of(options);
    let note = |kept: &Path| {
        format!(
            "{why}; writing it anew from Syncline's copy. The old file is now {}",
            kept.display()
        )
    };
    if own_record(options)?.is_some() {
        let kept = make_room(|number| beside(&source, &format!(".replaced-{number}")))?;
        file::rename_with_wal(&source, &kept)?;
        tracing::info!("{}", note(&kept));
    } else {
        // Any other file may have rows that are nowhere else, and is never deleted.
        tracing::warn!("{}", note(&file::set_aside(options)?));
    }
    Ok(())
}

/// Renumbers the files that were set aside before, so that the newest is always the first.
fn make_room(path_of: impl Fn(u32) -> PathBuf) -> Result<PathBuf> {
    for number in (1..MAX_REPLACED_FILES).rev() {
        if fs::exists(path_of(number)).map_err(scratch_failed)? {
            file::rename_with_wal(&path_of(number), &path_of(number + 1))?;
        }
    }
    Ok(path_of(1))
}
