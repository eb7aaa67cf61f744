//! The files of a database in the data directory.
//!
//! A copy on disk is `NAME.copy-7.db`, and `NAME.copy` holds the number of the current one. A new copy is built
//! under the next number. `NAME.building` has that number first, so a leftover can be told from an operator's file.

use std::io;
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::Disk;
use syncline_store::sqlite::{SqliteStore, Sync};

use crate::options::{DatabaseOptions, WorkingCopy};
pub(crate) use syncline_store::disk::beside;

/// In place of a copy's number: the one at `copy_file`.
pub(super) const FIXED: u64 = u64::MAX;

/// Removes a database's files; those that are not there are no error.
pub(crate) fn remove_database(disk: &dyn Disk, path: &Path) {
    for suffix in ["", "-wal", "-shm"] {
        let _ = disk.remove(&beside(path, suffix));
    }
}

/// `DISK_FULL`, if that is the cause.
pub(crate) fn disk_full(what: &str, error: &std::io::Error) -> Option<Error> {
    (error.kind() == std::io::ErrorKind::StorageFull).then(|| {
        Error::unavailable(codes::DISK_FULL, format!("{what}: {error}"))
            .hint("free space on the disk that holds the data directory")
    })
}

pub(crate) fn io_failed(what: &str) -> impl Fn(io::Error) -> Error + '_ {
    move |error| {
        let refused = || {
            Error::unavailable(codes::DATA_DIR_UNAVAILABLE, format!("{what}: {error}"))
                .hint("check that the directory exists and that this user may write it")
        };
        disk_full(what, &error).unwrap_or_else(refused)
    }
}

pub(crate) fn copy_failed(error: io::Error) -> Error {
    Error::storage(codes::COPY_FAILED, format!("the copy cannot be reached: {error}"))
}

/// Opens or creates a database whose commits are synced.
pub(crate) fn open_synced(options: &DatabaseOptions, path: &Path) -> Result<SqliteStore> {
    SqliteStore::open(options.disk.clone(), path, Sync::Full, options.limits.commit_bytes)
}

/// Copy 0 is the file with which a leader began.
pub(crate) fn copy_path(options: &DatabaseOptions, number: u64) -> PathBuf {
    let named = match number {
        0 => options.backing.file(),
        FIXED => options.copy_file.as_deref(),
        _ => None,
    };
    named.map_or_else(|| options.data_file(&format!("copy-{number}.db")), Path::to_owned)
}

/// The number of the current copy; 0 if there never was one.
pub(crate) fn current_number(options: &DatabaseOptions) -> Result<u64> {
    let bytes = options.disk.read(&options.data_file("copy")).map_err(copy_failed)?;
    Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).trim().parse().unwrap_or(0))
}

/// The number for a new copy, whose files do not exist. A file that no build has left is renamed, never removed.
pub(crate) fn clear_next_copy(options: &DatabaseOptions) -> Result<u64> {
    let number = match current_number(options)? {
        FIXED => 1,
        current => current + 1,
    };
    let disk = options.disk.as_ref();
    let path = copy_path(options, number);
    let marker = options.data_file("building");
    let text = number.to_string().into_bytes();
    if disk.read(&marker).map_err(copy_failed)?.as_ref() != Some(&text) {
        set_aside(options, &path)?;
        let marked = disk.write_atomic(&marker, &text);
        marked.map_err(|error| {
            disk_full("a new copy cannot be created", &error).unwrap_or_else(|| copy_failed(error))
        })?;
    }
    remove_database(disk, &path);
    Ok(number)
}

fn set_aside(options: &DatabaseOptions, path: &Path) -> Result<()> {
    let disk = options.disk.as_ref();
    if disk.identity(path).map_err(copy_failed)?.is_none() {
        return Ok(());
    }
    let kept = beside(path, &format!(".found-{}", options.clock.now().0));
    for suffix in ["-wal", ""] {
        if disk.identity(&beside(path, suffix)).map_err(copy_failed)?.is_some() {
            disk.rename(&beside(path, suffix), &beside(&kept, suffix)).map_err(copy_failed)?;
        }
    }
    tracing::warn!(database = %options.name, file = %kept.display(), "an unknown file had the name of the next copy, and was renamed");
    Ok(())
}

/// The highest number among the files that are named like copies.
pub(crate) fn highest_copy_found(options: &DatabaseOptions) -> Option<u64> {
    let prefix = format!("{}.copy-", options.name);
    let number = |entry: std::fs::DirEntry| {
        entry.file_name().to_str()?.strip_prefix(&prefix)?.strip_suffix(".db")?.parse().ok()
    };
    std::fs::read_dir(options.folder()).ok()?.flatten().filter_map(number).max()
}

pub(crate) fn make_current(options: &DatabaseOptions, number: u64) -> Result<()> {
    let written =
        options.disk.write_atomic(&options.data_file("copy"), number.to_string().as_bytes());
    written.map_err(|e| {
        Error::storage(
            codes::COPY_FAILED,
            format!("the new copy cannot be made the current one: {e}"),
        )
    })
}

/// The number and path of the current copy, if this node keeps one on disk.
pub(crate) fn current_copy(options: &DatabaseOptions) -> Result<Option<(u64, PathBuf)>> {
    if options.working_copy == WorkingCopy::Memory {
        return Ok(None);
    }
    copy_on_disk(options)
}

/// The same, even if the node now keeps its copy in memory.
pub(crate) fn copy_on_disk(options: &DatabaseOptions) -> Result<Option<(u64, PathBuf)>> {
    let number = current_number(options)?;
    let path = copy_path(options, number);
    Ok(options
        .disk
        .identity(&path)
        .map_err(copy_failed)?
        .filter(|_| number > 0)
        .map(|_| (number, path)))
}

/// The random id of the data directory; made at first use.
pub(crate) fn directory_id(options: &DatabaseOptions) -> Result<String> {
    let path = options.data_dir.join("node-id");
    let failed = io_failed("the data directory's id cannot be kept");
    if let Some(id) = options.disk.read(&path).map_err(&failed)? {
        return Ok(String::from_utf8_lossy(&id).trim().to_owned());
    }
    let id = format!("{:016x}{:016x}", random()?, random()?);
    options.disk.write_atomic(&path, id.as_bytes()).map_err(&failed)?;
    Ok(id)
}

pub(crate) fn random() -> Result<u64> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| {
        Error::unavailable(
            codes::NO_RANDOMNESS,
            format!("the system gives no random numbers: {error}"),
        )
    })?;
    Ok(u64::from_be_bytes(bytes))
}
