//! Makes the application's file equal to the copy, before a command starts behind a published port.
//!
//! A file that differs may have commits that no client was told of, or may have lost acknowledged ones in a power loss.
//! So it is set aside and written anew, and nobody is asked.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use syncline_backup::scratch_failed;
use syncline_base::codes;
use syncline_base::error::{Kind, Result};
use syncline_store::disk::beside;
use syncline_store::sqlite::watch::FileIdentity;

use super::file::{self, source_of};
use crate::database::Database;
use crate::mirror::attachment::{Attachment, FirstRound};
use crate::mirror::{self, attach, detach};
use crate::options::DatabaseOptions;
use crate::state::file::{IfDamaged, StateFile, json};

/// Each is as large as the database.
const MAX_REPLACED_FILES: u32 = 2;

/// `NAME.published`: the file that last ran behind a published port.
#[derive(Serialize, Deserialize)]
pub(super) struct PublishedRecord {
    pub file: Option<FileIdentity>,
    /// False after a clean stop, when the file had every commit of the copy.
    pub is_running: bool,
}

impl PublishedRecord {
    fn file(options: &DatabaseOptions) -> StateFile<'_, PublishedRecord> {
        let unclean = || PublishedRecord { file: None, is_running: true };
        StateFile::of(options, "published", json(), IfDamaged::Assume(unclean))
    }

    pub fn load(options: &DatabaseOptions) -> Result<Option<PublishedRecord>> {
        PublishedRecord::file(options).load()
    }

    pub fn save(options: &DatabaseOptions, is_running: bool) -> Result<()> {
        let file = FileIdentity::at(&source_of(options)).ok();
        PublishedRecord { file, is_running }.store(options)
    }

    pub fn store(&self, options: &DatabaseOptions) -> Result<()> {
        PublishedRecord::file(options).save(self)
    }

    pub fn remove(options: &DatabaseOptions) -> Result<()> {
        PublishedRecord::file(options).remove()
    }
}

/// This node leads, and no other process has the file open. Blocks on storage.
pub(super) fn provide(database: &Database) -> Result<Arc<Attachment>> {
    let attachment = match mirror::attachment(database) {
        Some(judged) => judged,
        None => attach_if_equal(database)?.map_or_else(|| write_anew(database), Ok)?,
    };
    PublishedRecord::save(database.options(), true)?;
    Ok(attachment)
}

fn attach_if_equal(database: &Database) -> Result<Option<Arc<Attachment>>> {
    if !source_of(database.options()).exists() {
        return Ok(None);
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
    let published = PublishedRecord::load(options)?.and_then(|it| it.file);
    // Any other file may have rows that are nowhere else, and is never deleted.
    let kept = if published.is_some() && published == FileIdentity::at(&source).ok() {
        make_room(|number| beside(&source, &format!(".replaced-{number}")))?
    } else {
        file::orphan_path(&source)
    };
    file::rename_with_wal(&source, &kept)?;
    tracing::warn!(
        "{why}; writing it anew from Syncline's copy. The old file is now {}",
        kept.display()
    );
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
