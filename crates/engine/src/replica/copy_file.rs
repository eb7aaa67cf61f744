//! A copy under a fixed name, which other programs read with their own SQLite.
//!
//! A connection stays with the file that it opened, so the file is never replaced. Each new copy is built in the data
//! directory as usual, and then installed:
//!
//! ```text
//! no file yet   its pages ─► a temporary file beside the name ─► rename
//! a rebuild     its pages ─► the live file, in one transaction through its WAL
//! ```
//!
//! # Invariants
//!
//! - `NAME.copy-file` records the path before a file gets there. Without that record, a file at the path is not ours.
//! - `NAME.copy` says [`FIXED`] only after the file is whole and synced, and the numbered copy is removed after that.
//!   So a crash leaves a whole copy, and the next start repeats what is missing.
//!
//! Left out: creating the folder, whose group and mode decide which users may read.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::Encoding;
use syncline_store::disk::{
    Disk, NativeDisk, directory_of, network_file_system, sync_directory_of,
};
use syncline_store::sqlite::{SqliteStore, is_foreign_file};

use super::files::{
    FIXED, beside, clear_next_copy, copy_failed, copy_path, current_number, directory_id,
    io_failed, make_current, open_synced, record_number, remove_database,
};
use super::{Location, Replica};
use crate::options::{DatabaseOptions, WorkingCopy};
use crate::state::file::{Format, IfDamaged, StateFile};

/// SQLite gives `-wal` and `-shm` the mode of the main file.
const MODE: u32 = 0o640;

/// Any bytes are a path.
fn path_record(options: &DatabaseOptions) -> StateFile<'_, PathBuf> {
    let format = Format::<PathBuf> {
        encode: |path| path.as_os_str().as_bytes().to_vec(),
        decode: |bytes| Ok(OsString::from_vec(bytes.to_vec()).into()),
    };
    StateFile::of(options, "copy-file", format, IfDamaged::Ignore)
}

/// Before a copy is opened: checks `copy_file`, and follows a change of that key since the last start.
pub(crate) fn prepare(options: &DatabaseOptions) -> Result<()> {
    let wanted = options.copy_file.as_deref().map(|path| usable_path(options, path)).transpose()?;
    let recorded = path_record(options).load()?;
    let is_fixed = recorded.is_some() && current_number(options)? == FIXED;
    let current = recorded.clone().filter(|path| is_fixed && exists(path));
    if let Some(path) = &wanted {
        // The operator has moved the file, or mounts its folder elsewhere.
        if is_fixed && current.is_none() && exists(path) && !is_foreign_file(&NativeDisk, path) {
            return path_record(options).save(path);
        }
        ensure_ours_or_free(options, path)?;
    }
    if !is_fixed {
        return Ok(());
    }

    // This also removes what an interrupted rebuild has left.
    let number = clear_next_copy(options)?;
    match current {
        Some(_) if recorded == wanted => return Ok(()),
        Some(path) if !is_foreign_file(&NativeDisk, &path) => take_back(options, &path, number)?,
        // The copy is lost, so the node starts as one without a copy.
        _ => {}
    }
    make_current(options, number)?;
    if recorded != wanted {
        path_record(options).remove()?;
    }
    Ok(())
}

/// The path with its folder's links resolved, if a copy can be kept there.
fn usable_path(options: &DatabaseOptions, path: &Path) -> Result<PathBuf> {
    let is_on_disk =
        options.working_copy == WorkingCopy::Disk && options.disk.vfs() == NativeDisk.vfs();
    if !options.replication.own_disk || !is_on_disk {
        return Err(refused(path, "needs a node that keeps a copy on a disk of its own")
            .hint("set it on a follower whose working copy is on disk"));
    }
    let folder = directory_of(path).canonicalize().ok().filter(|folder| {
        folder.is_dir() && rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).is_ok()
    });
    let Some((folder, name)) = folder.zip(path.file_name()) else {
        return Err(refused(path, "is not in a folder that this user may write")
            .hint("create the folder, with this user as its owner and the readers' group"));
    };
    if let Some(kind) = network_file_system(&folder) {
        return Err(refused(path, &format!("lies on {kind}"))
            .hint("put it on a local disk, and run a follower on each machine that reads"));
    }
    let is_reserved = name.as_bytes().starts_with(format!("{}.", options.name).as_bytes());
    if is_reserved && options.folder().canonicalize().is_ok_and(|own| own == folder) {
        return Err(refused(path, "is named like the node's own files")
            .hint("choose a path outside the data directory"));
    }
    Ok(folder.join(name))
}

fn ensure_ours_or_free(options: &DatabaseOptions, path: &Path) -> Result<()> {
    let is_taken = if path_record(options).load()?.as_deref() == Some(path) {
        exists(path) && is_foreign_file(&NativeDisk, path)
    } else {
        ["", "-wal", "-journal"].iter().any(|suffix| exists(&beside(path, suffix)))
    };
    if is_taken {
        return Err(refused(path, "or its journal exists, and is not this node's copy").hint(
            "choose another path, or move that file away with its -wal; Syncline overwrites no file",
        ));
    }
    Ok(())
}

/// Copies the file into the data directory. The file itself stays, because another program may be using it.
fn take_back(options: &DatabaseOptions, path: &Path, number: u64) -> Result<()> {
    open_synced(options, path)?.copy_to_new_file(&copy_path(options, number))?;
    tracing::warn!(database = %options.name, file = %path.display(), "this file is no longer the copy_file, and gets no more commits; remove it");
    Ok(())
}

impl Replica {
    /// Makes this copy the one that the next start opens. Under `copy_file`, returns the copy at that name instead.
    pub(super) fn into_current(self) -> Result<Replica> {
        let options = &self.shared.options;
        let Location::DataDir(number) = self.location else { return Ok(self) };
        let Some(path) = &options.copy_file else {
            return make_current(options, number).map(|()| self);
        };
        record_number(options)?;
        if let Err(error) = self.install_at(&usable_path(options, path)?) {
            if current_number(options)? != number {
                self.remove_files();
            }
            return Err(error);
        }
        make_current(options, FIXED)?;
        self.remove_files();
        // The former connection no longer describes the file, so the node must not go on with it.
        Replica::open(&self.shared, Some(FIXED), Encoding::default())
            .map_err(|error| copy_failed(std::io::Error::other(error)))
    }

    fn install_at(&self, path: &Path) -> Result<()> {
        let options = &self.shared.options;
        match self.shared.serving.file() {
            Ok(served) if exists(path) && !served.is_in_place() => {
                let message = format!("{} was replaced while the node was running", path.display());
                return Err(Error::storage(codes::COPY_REPLACED, message)
                    .hint("move that file away, and restart the node"));
            }
            Ok(_) => {}
            Err(_) => ensure_ours_or_free(options, path)?,
        }
        if exists(path) { self.store.overwrite(path) } else { create(options, &self.store, path) }
    }
}

/// Copies rather than moves: the folder may be on another file system, and gives a new file its group.
fn create(options: &DatabaseOptions, copy: &SqliteStore, path: &Path) -> Result<()> {
    let failed = io_failed("the copy_file cannot be written");
    let building = beside(path, &format!(".building-{}", directory_id(options)?));
    remove_database(&NativeDisk, &building);
    let building = tempfile::TempPath::try_from_path(building).map_err(&failed)?;
    copy.copy_to_new_file(&building)?;
    fs::set_permissions(&building, Permissions::from_mode(MODE)).map_err(&failed)?;

    // Copying takes time, in which another program may have taken the name.
    ensure_ours_or_free(options, path)?;
    path_record(options).save(&path.into())?;
    // The WAL of a lost file must not be applied to this one.
    for suffix in ["-wal", "-shm"] {
        NativeDisk.remove(&beside(path, suffix)).map_err(&failed)?;
    }
    building.persist_noclobber(path).map_err(|refusal| failed(refusal.error))?;
    sync_directory_of(path).map_err(&failed)
}

/// A file that cannot be looked at counts as present, so that it is not taken for lost.
fn exists(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

fn refused(path: &Path, why: &str) -> Error {
    Error::invalid(codes::COPY_FILE_REFUSED, format!("copy_file {} {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn the_recorded_path_keeps_its_bytes() {
        path_record(&options()).assert_stored_as("main.copy-file", b"/srv/caf\xe9 .db");
    }
}
