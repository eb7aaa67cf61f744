//! The files of a database in the data directory.
//!
//! A copy on disk is `NAME.copy-7.db`, and `NAME.copy` holds the number of the current one. A new copy is built
//! under the next number. `NAME.building` has that number first, so a leftover can be told from an operator's file.
//! `NAME.copy` is written before the first build, so a complete copy without it means that the number was lost.

use std::io;
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::Disk;
use syncline_store::sqlite::{SqliteStore, Sync};

use crate::options::{DatabaseOptions, WorkingCopy};
use crate::state::corruption::is_sqlite_corruption;
pub(crate) use crate::state::file::io_failed;
use crate::state::file::{IfDamaged, StateFile, TEXT, decimal, disk_full};
pub(crate) use syncline_store::disk::beside;

/// In place of a copy's number: the one at `copy_file`.
pub(super) const FIXED: u64 = u64::MAX;

/// Removes a database's files; those that are not there are no error.
pub(crate) fn remove_database(disk: &dyn Disk, path: &Path) {
    for suffix in ["", "-wal", "-shm"] {
        let _ = disk.remove(&beside(path, suffix));
    }
}

pub(crate) fn copy_failed(error: io::Error) -> Error {
    Error::storage(codes::COPY_FAILED, format!("the copy cannot be reached: {error}"))
}

fn number_failed(what: &str, error: io::Error) -> Error {
    Error::storage(codes::COPY_FAILED, format!("{what}: {error}"))
}

fn build_failed(what: &str, error: io::Error) -> Error {
    disk_full(what, &error).unwrap_or_else(|| number_failed(what, error))
}

/// Guessing the number could serve an older copy, and build the next one in the place of the current one.
fn number_unknown(why: String) -> Error {
    Error::storage(codes::COPY_FAILED, why).hint(format!(
        "write the number N of the current NAME.copy-N.db into it, 0 for NAME.db, or {FIXED} for a copy_file; \
         at a follower, you can also move the data directory away"
    ))
}

fn current_file(options: &DatabaseOptions) -> StateFile<'_, u64> {
    StateFile::of(options, "copy", decimal(), IfDamaged::Fail(number_unknown))
        .on_io_error(number_failed)
}

/// Without the number, a leftover is set aside like an operator's file.
fn building_file(options: &DatabaseOptions) -> StateFile<'_, u64> {
    StateFile::of(options, "building", decimal(), IfDamaged::Ignore).on_io_error(build_failed)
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
    Ok(current_file(options).load()?.unwrap_or(0))
}

/// Fails if `NAME.copy` is missing although a copy other than copy 0 was in use. No build may be under way.
pub(crate) fn ensure_number_not_lost(options: &DatabaseOptions) -> Result<()> {
    if current_file(options).load()?.is_some() || !has_used_another_copy(options)? {
        return Ok(());
    }
    let path = options.data_file("copy");
    Err(number_unknown(format!("{} is missing, but this node has a copy", path.display())))
}

fn has_used_another_copy(options: &DatabaseOptions) -> Result<bool> {
    let exists = |path: &Path| options.disk.identity(path).map(|id| id.is_some());
    let has = |suffix: &str| exists(&options.data_file(suffix)).map_err(copy_failed);
    if has("copy-file")? {
        return Ok(true);
    }
    // Otherwise, a file that is named like a copy is an operator's.
    if !has("building")? && !has("member")? {
        return Ok(false);
    }
    if highest_copy_found(options).is_some_and(|number| number > 1) {
        return Ok(true);
    }
    // Releases up to 0.5.0 built copy 1 without `NAME.copy`. A copy gets its lineage in the commit that completes it.
    let first = copy_path(options, 1);
    if !exists(&first).map_err(copy_failed)? {
        return Ok(false);
    }
    match open_synced(options, &first) {
        Err(error) if is_sqlite_corruption(&error) => Ok(false),
        opened => Ok(!opened?.lineage().0.is_empty()),
    }
}

/// Writes `NAME.copy` if there is none. Call it before a copy other than copy 0 is created.
pub(super) fn record_number(options: &DatabaseOptions) -> Result<()> {
    if current_file(options).load()?.is_some() {
        return Ok(());
    }
    ensure_number_not_lost(options)?;
    current_file(options).on_io_error(build_failed).save(&0)
}

/// The number for a new copy, whose files do not exist. A file that no build has left is renamed, never removed.
pub(crate) fn clear_next_copy(options: &DatabaseOptions) -> Result<u64> {
    record_number(options)?;
    let number = match current_number(options)? {
        FIXED => 1,
        current => current + 1,
    };
    let path = copy_path(options, number);
    let building = building_file(options);
    if building.load()? != Some(number) {
        set_aside(options, &path)?;
        building.save(&number)?;
    }
    remove_database(options.disk.as_ref(), &path);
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
    current_file(options).save(&number)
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
    let file = StateFile::new(options.disk.as_ref(), path, TEXT, IfDamaged::Ignore);
    if let Some(id) = file.load()? {
        return Ok(id.trim().to_owned());
    }
    let id = format!("{:016x}{:016x}", random()?, random()?);
    // Releases before 0.6 ignore the newline, and write none. So it tells their directories apart, whoever made this one.
    file.save(&format!("{id}\n"))?;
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

#[cfg(test)]
mod tests {
    use syncline_base::change::{Epoch, Tag};
    use syncline_store::Store;

    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn the_numbers_keep_their_bytes() {
        let options = options();
        assert_eq!(current_file(&options).assert_stored_as("main.copy", "12"), 12);
        assert_eq!(building_file(&options).assert_stored_as("main.building", "13"), 13);
        current_file(&options).overwrite("7\n");
        assert_eq!(current_number(&options).unwrap(), 7);
    }

    #[test]
    fn a_damaged_number_does_not_cost_the_current_copy() {
        let options = options();
        let copy = copy_path(&options, clear_next_copy(&options).unwrap());
        options.disk.write_atomic(&copy, b"rows").unwrap();
        current_file(&options).overwrite("\0");
        assert_eq!(clear_next_copy(&options).unwrap_err().code(), codes::COPY_FAILED);
        assert_eq!(options.disk.read(&copy).unwrap().unwrap(), b"rows");
    }

    fn complete_first_copy(options: &DatabaseOptions) -> PathBuf {
        let copy = copy_path(options, clear_next_copy(options).unwrap());
        open_synced(options, &copy).unwrap().begin_epoch(Epoch(0), Tag(7)).unwrap();
        copy
    }

    #[test]
    fn a_missing_number_does_not_cost_the_current_copy() {
        let options = options();
        let copy = complete_first_copy(&options);
        current_file(&options).remove().unwrap();
        assert_eq!(ensure_number_not_lost(&options).unwrap_err().code(), codes::COPY_FAILED);
        assert_eq!(clear_next_copy(&options).unwrap_err().code(), codes::COPY_FAILED);
        assert_eq!(open_synced(&options, &copy).unwrap().lineage().0.len(), 1);
    }

    #[test]
    fn an_interrupted_first_build_is_repeated() {
        let options = options();
        let copy = complete_first_copy(&options);
        ensure_number_not_lost(&options).unwrap();
        assert_eq!(clear_next_copy(&options).unwrap(), 1);

        // What release 0.5.0 leaves.
        drop(open_synced(&options, &copy).unwrap());
        current_file(&options).remove().unwrap();
        ensure_number_not_lost(&options).unwrap();
        assert_eq!(clear_next_copy(&options).unwrap(), 1);
    }
}
