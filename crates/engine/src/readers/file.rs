//! A SQLite backing file and its write-ahead log: checking that they belong together, and replacing them.

use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{link_target, network_file_system, wal_of};
use syncline_store::sqlite::{SqliteStore, copy_without_log};

use super::mark::{self, Mark};
use crate::options::DatabaseOptions;
use crate::replica::files::{beside, copy_on_disk, io_failed, remove_database};
use crate::replica::held_store;
use crate::state::Shared;

pub(super) const CREATE_FOLDER: &str =
    "create the backing file's folder if it is gone, let the node write there, and try again";

/// WAL needs memory that processes share; network file systems have none.
pub(crate) fn check_file_system(options: &DatabaseOptions) -> Result<()> {
    let Some(path) = options.backing.file() else { return Ok(()) };
    let directory = path.parent().unwrap_or(Path::new("."));
    match network_file_system(directory) {
        Some(name) => Err(Error::invalid(
            codes::NETWORK_FILE_SYSTEM,
            format!(
                "{} is on {name}; a SQLite backing file is for the processes of one machine",
                path.display()
            ),
        )
        .hint("put it on a local disk, or use a PostgreSQL backing database")),
        None => Ok(()),
    }
}

/// What SQLite cannot read stays so, however often it is tried: names the file, and the way back.
pub(super) fn unreadable(path: &Path, error: Error) -> Error {
    if !["SQLITE_NOTADB", codes::SQLITE_CORRUPT].contains(&error.code()) {
        return error;
    }
    let message =
        format!("the backing file {} cannot be read: {}", path.display(), error.message());
    Error::corrupt(codes::BACKING_UNREADABLE, message)
        .hint("stop the node, put a backup in the file's place and start it again; or move the file away, and promote a reader that has a copy with --accept-loss")
        .source(error)
}

/// Where the node's own copy is kept while a restore waits for a decision.
pub(super) fn set_aside_path(options: &DatabaseOptions) -> PathBuf {
    options.data_file("before-restore.db")
}

/// The copy that the writer saved when it noticed a restore, if there is one.
pub(super) fn saved_copy(options: &DatabaseOptions) -> Option<PathBuf> {
    let path = set_aside_path(options);
    matches!(options.disk.identity(&path), Ok(Some(_))).then_some(path)
}

/// Checks the files against the last writer's mark before SQLite opens them, and detaches the write-ahead log of another
/// file. Returns the evidence of a restore, if there is any.
pub(super) fn check_files(
    options: &DatabaseOptions,
    path: &Path,
    own_mark: Option<&Mark>,
) -> Result<Option<String>> {
    if is_missing(options, path)? {
        return ensure_new_database(options, path, own_mark).map(|()| None);
    }
    let restored = mark::files_were_restored(&options.disk, path, own_mark)?;
    if restored.is_some() {
        mark::adopt_last(options, path)?;
    }
    // Even an empty log must go: readers that have the old file open still use it.
    if restored.is_some() || mark::log_is_of_another_file(options.disk.as_ref(), path, own_mark)? {
        detach_wal(options, path)?;
    }
    Ok(restored.map(str::to_owned))
}

/// An empty file counts as missing, because `sqlite3` creates one when you look for the database.
pub(crate) fn is_missing(options: &DatabaseOptions, path: &Path) -> Result<bool> {
    match options.disk.len(path).map_err(io_failed("the backing file cannot be reached"))? {
        None => Ok(true),
        Some(0) => mark::log_is_empty(options.disk.as_ref(), &wal_of(path)),
        Some(_) => Ok(false),
    }
}

/// Fails if this node's data directory shows that the missing file has existed.
fn ensure_new_database(
    options: &DatabaseOptions,
    path: &Path,
    own_mark: Option<&Mark>,
) -> Result<()> {
    let (known, promote, evidence) = match (own_mark, copy_on_disk(options)?) {
        (Some(_), _) => {
            ("had written to it", "promote a reader that has a copy", mark::path(options))
        }
        (None, Some((_, copy))) => {
            ("has a copy of it", "start this node as a disk reader and promote it", copy)
        }
        (None, None) => return Ok(()),
    };
    let message =
        format!("the backing file {} is gone or empty; this node {known}", path.display());
    Err(Error::diverged(codes::BACKING_GONE, message).hint(format!(
        "put it back (a backup will do), {promote} with --accept-loss, or remove {} to begin an empty database",
        evidence.display()
    )))
}

/// Detaches a main file from a log that belongs to another one.
///
/// A process that has the main file open has read the log's index, which processes share by main file. So the content
/// is copied to a new file that no process has open.
pub(crate) fn detach_wal(options: &DatabaseOptions, path: &Path) -> Result<()> {
    let disk = options.disk.as_ref();
    let path = &link_target(path);
    let fresh = beside(path, ".parted");
    remove_database(disk, &fresh);
    copy_without_log(disk, path, &fresh)?;
    put_in_place(options, &fresh, path)
}

/// Writes `copy` to a new file beside `path`, for [`put_in_place`].
pub(super) fn copy_beside(shared: &Shared, copy: &mut SqliteStore, path: &Path) -> Result<PathBuf> {
    // Held entries stay at this node. In the new file, they could be replayed a second time.
    held_store::take_over(shared, copy)?;
    let options = &shared.options;
    let fresh = beside(path, ".resolving");
    remove_database(options.disk.as_ref(), &fresh);
    copy.copy_pages(options.disk.as_ref(), &fresh).map_err(|error| match error.code() {
        codes::BACKING_UNAVAILABLE => error.hint(CREATE_FOLDER),
        _ => error,
    })?;
    Ok(fresh)
}

/// Puts a new file at the database's place, without the log that lies there. `path` must not be a symbolic link.
pub(crate) fn put_in_place(options: &DatabaseOptions, fresh: &Path, path: &Path) -> Result<()> {
    set_log_aside(options, path)?;
    let disk = options.disk.as_ref();
    disk.rename(fresh, path).map_err(io_failed("the database cannot be put in its place"))?;
    remove_database(disk, fresh);
    Ok(())
}

/// A write-ahead log that belongs to another main file is kept, but out of SQLite's way; an empty one
/// only goes.
fn set_log_aside(options: &DatabaseOptions, path: &Path) -> Result<()> {
    let now = options.clock.now().0;
    let failed = io_failed("the old write-ahead log cannot be set aside");
    let wal = beside(path, "-wal");
    if mark::log_is_empty(options.disk.as_ref(), &wal)? {
        options.disk.remove(&wal).map_err(&failed)?;
    } else {
        let spare = beside(path, &format!("-wal.before-restore-{now}"));
        options.disk.rename(&wal, &spare).map_err(&failed)?;
        tracing::warn!(kept = %spare.display(), "set the write-ahead log of the replaced database aside");
    }
    options.disk.remove(&beside(path, "-shm")).map_err(&failed)
}
