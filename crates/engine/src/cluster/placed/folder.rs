//! The files of a placed copy, in `DATA_DIR/databases/NAME@ID/`.
//!
//! | file | content |
//! | --- | --- |
//! | `record.json` | its record in the register, without the epochs. It was last modified when the rows were last recounted |
//! | `unfinished` | nothing. It is there from opening the copy until that closes in step with its leader |
//! | `held` | how many held entries it had when it closed. It is missing if there never were any |
//! | `backup.json` | the state of its backup when it last closed as the leader |
//! | `ended` | the last epoch of which this follower is known to have every write; see `last_copy` |
//! | `NAME.…` | what a database of the configuration has in the data directory |

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use syncline_base::change::member::term_of;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::is_key;
use syncline_store::disk::{Disk, NativeDisk};

use super::PlacedOptions;
use super::copy::Found;
use super::idle_backup::unchecked;
use crate::backup::has_copy;
use crate::backup::record::{BackupRecord, BackupSettings};
use crate::options::{DatabaseOptions, PLACED_FOLDER};
use crate::state::damage::stored_damage;
use crate::state::file::{IfDamaged, StateFile, TEXT, decimal, io_failed, json};
use crate::state::membership::stored_member;

const RECORD: &str = "record.json";
const UNFINISHED: &str = "unfinished";
/// Begins the name of a folder that is being deleted. No key has a dot.
const DELETED_PREFIX: &str = ".deleted-";
/// Keeps a disk that corrupts every new copy of a database from filling up.
const MAX_SET_ASIDE: u32 = 3;

pub(super) struct Folder(PathBuf);

/// A key that comes from the register or from another node must not name another folder.
fn is_plain(key: &str) -> bool {
    is_key(key) && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-@".contains(&byte))
}

impl Folder {
    pub fn of(data_dir: &Path, key: &str) -> Option<Folder> {
        is_plain(key).then(|| Folder(data_dir.join(PLACED_FOLDER).join(key)))
    }

    pub fn exist_in(data_dir: &Path) -> bool {
        Folder::all_in(data_dir).is_ok_and(|all| !all.is_empty())
    }

    pub fn all_in(data_dir: &Path) -> Result<Vec<(String, Folder)>> {
        let failed = io_failed("the folder of the placed databases cannot be read");
        let entries = match fs::read_dir(data_dir.join(PLACED_FOLDER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Ok(Vec::new()),
            entries => entries.map_err(&failed)?,
        };
        let mut all = Vec::new();
        for entry in entries {
            let key = entry.map_err(&failed)?.file_name().to_string_lossy().into_owned();
            if let Some(folder) = Folder::of(data_dir, &key) {
                all.push((key, folder));
            }
        }
        Ok(all)
    }

    /// Whether it has neither a record nor a file of its database.
    pub fn is_blank(&self) -> bool {
        let is_leftover = |entry: io::Result<fs::DirEntry>| {
            entry.is_ok_and(|it| it.file_name().to_string_lossy().starts_with(".tmp"))
        };
        fs::read_dir(&self.0).is_ok_and(|mut it| it.all(is_leftover))
    }

    fn record_file(&self) -> StateFile<'static, EpochRecord> {
        let if_damaged = IfDamaged::Fail(|why| Error::storage(codes::COPY_FAILED, why));
        StateFile::new(&NativeDisk, self.0.join(RECORD), json(), if_damaged)
    }

    /// A record with this folder's placement. The error names the file.
    fn read_record(&self) -> Result<EpochRecord, String> {
        let path = self.0.join(RECORD);
        let record = self.record_file().load().map_err(|error| error.message().to_owned())?;
        let record = record.ok_or_else(|| format!("{} is missing", path.display()))?;
        if !record.placement.as_ref().is_some_and(|it| self.0.ends_with(it.key())) {
            return Err(format!("{} does not describe this database", path.display()));
        }
        Ok(record)
    }

    pub fn held_file(&self) -> StateFile<'static, usize> {
        StateFile::new(&NativeDisk, self.0.join("held"), decimal(), IfDamaged::Assume(|| 1))
    }

    /// A copy whose count is unknown must not pass for one that holds nothing.
    fn held(&self) -> usize {
        self.held_file().load().map_or(1, Option::unwrap_or_default)
    }

    /// A folder without a usable record is kept as one that has data.
    pub fn read(&self, options: &PlacedOptions) -> Found {
        let held = self.held();
        let mut stored = match self.read_record() {
            Ok(stored) => stored,
            Err(why) => {
                tracing::warn!("a placed copy has no usable record: {why}");
                return Found {
                    record_damage: Some(why),
                    has_data: true,
                    held,
                    ..Found::default()
                };
            }
        };
        let placement = stored.placement.as_mut().expect("a usable record has one");
        let database = options.database_options(placement);
        let member = stored_member(&database);
        // Older releases did not store this with the record.
        placement.had_epoch |= member.as_ref().is_some_and(|it| it.record.vouched.0 > 0);
        let is_empty = has_copy(&database).is_ok_and(|has_copy| !has_copy);
        // Without its file, a copy is no longer the member that it was.
        let member = member.filter(|_| !is_empty).unwrap_or_default();
        let term = term_of(member.record.roster.epoch);
        // Until the register names the last leader, the placement's first node answers for a missing record.
        let should_lead = placement.nodes.first() == Some(&database.node);
        let missing = (should_lead && database.backup.is_some()).then(unchecked);
        Found {
            id: member.id,
            is_empty,
            term,
            damage: stored_damage(&database),
            backup: self.read_backup(&database, term).or(missing),
            is_unfinished: self.0.join(UNFINISHED).exists(),
            has_data: fs::read_dir(&self.0).is_ok_and(|entries| entries.count() > 1),
            held,
            recounted: fs::metadata(self.0.join(RECORD)).and_then(|file| file.modified()).ok(),
            stored: Some(stored),
            record_damage: None,
        }
    }

    /// None if the settings have changed, or the database has been open since.
    fn read_backup(&self, options: &DatabaseOptions, term: u64) -> Option<BackupRecord> {
        let settings = BackupSettings::of(options.backup.as_ref()?);
        self.backup_file().load().ok()?.filter(|it| it.settings == settings && it.term == term)
    }

    /// It needs no sync: if this is lost or torn, the next start checks the backup again.
    pub fn backup_file(&self) -> StateFile<'static, BackupRecord> {
        StateFile::new(&NativeDisk, self.0.join("backup.json"), json(), IfDamaged::Ignore)
    }

    pub fn has_record(&self) -> bool {
        self.0.join(RECORD).exists()
    }

    pub fn store(&self, record: &EpochRecord, recounted: SystemTime) -> Result<()> {
        let created = NativeDisk.create_dir_all(&self.0);
        created.map_err(io_failed("a database's folder cannot be created"))?;
        self.record_file().save(record)?;
        self.note_recount(recounted);
        Ok(())
    }

    /// Names an ended epoch of which the copy has every write. If this is lost, a recovery only needs an operator.
    pub fn ended_file(&self) -> StateFile<'static, String> {
        StateFile::new(&NativeDisk, self.0.join("ended"), TEXT, IfDamaged::Ignore)
    }

    /// If this is lost, the rows are only recounted at another time.
    pub fn note_recount(&self, at: SystemTime) {
        let _ = File::open(self.0.join(RECORD)).and_then(|file| file.set_modified(at));
    }

    /// It needs no sync of its own: the copy syncs its member file in this folder before it takes part in an epoch.
    pub fn mark_unfinished(&self) -> Result<()> {
        let created = File::create(self.0.join(UNFINISHED));
        created.map(drop).map_err(io_failed("a database's folder cannot be written"))
    }

    pub fn mark_finished(&self) {
        let _ = fs::remove_file(self.0.join(UNFINISHED));
    }

    /// Deletes all but the record.
    pub fn delete_data(&self) -> Result<()> {
        let delete = || -> io::Result<()> {
            let mut paths = Vec::new();
            for entry in fs::read_dir(&self.0)? {
                paths.push(entry?.path());
            }
            // The anchor goes first, so that what a crash leaves is not taken for the member that it was.
            // The copy's number goes last, because a copy does not open without it.
            let is = |path: &PathBuf, kind: &str| path.extension().is_some_and(|it| it == kind);
            paths.sort_by_key(|path| (!is(path, "anchor"), is(path, "copy")));
            for path in paths.iter().filter(|path| !path.ends_with(RECORD)) {
                let removed =
                    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
                // A temporary file may have gone since the listing.
                if removed.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
                    return removed;
                }
            }
            Ok(())
        };
        delete().map_err(io_failed("a database's files cannot be deleted"))
    }

    /// Renames the folder first, so that no late thread creates a file in it, and a crash leaves no half of a copy.
    pub fn delete(&self) -> Result<()> {
        let key = self.0.file_name().expect("it is named by its key").to_string_lossy();
        let renamed = self.0.with_file_name(format!("{DELETED_PREFIX}{key}"));
        // An earlier copy of this database may have left one.
        remove_renamed(&renamed);
        let moved = NativeDisk.rename(&self.0, &renamed);
        moved.map_err(io_failed("a database's folder cannot be deleted"))?;
        remove_renamed(&renamed);
        Ok(())
    }

    /// Renames the folder to one that the node neither reads nor deletes, and returns that.
    pub fn set_aside(&self) -> Result<PathBuf> {
        let key = self.0.file_name().expect("it is named by its key").to_string_lossy();
        let mut names =
            (1..=MAX_SET_ASIDE).map(|n| self.0.with_file_name(format!("corrupt-{n}.{key}")));
        let kept = names.find(|path| !path.exists()).ok_or_else(|| {
            let message = format!("the copy is corrupt, as {MAX_SET_ASIDE} earlier ones were");
            Error::storage(codes::COPY_FAILED, message)
                .hint("check that node's disk, and move its folders databases/corrupt-*.* away")
        })?;
        NativeDisk
            .rename(&self.0, &kept)
            .map_err(io_failed("a corrupt copy cannot be set aside"))?;
        Ok(kept)
    }

    /// Removes what [`delete`](Self::delete) has left.
    pub fn finish_deletions(data_dir: &Path) {
        for entry in fs::read_dir(data_dir.join(PLACED_FOLDER)).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(DELETED_PREFIX) {
                remove_renamed(&entry.path());
            }
        }
    }
}

fn remove_renamed(folder: &Path) {
    if let Err(error) = fs::remove_dir_all(folder)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(folder = %folder.display(), %error, "a deleted copy's files stay until the next start");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::placed::copy::LocalCopy;

    #[test]
    fn an_unknown_count_of_held_entries_is_not_zero() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder(directory.path().into());
        assert_eq!(folder.held(), 0);
        folder.held_file().assert_stored_as("held", "12");
        assert_eq!(folder.held(), 12);
        folder.held_file().overwrite("");
        assert_eq!(folder.held(), 1);
        folder.held_file().remove().unwrap();
        fs::create_dir(directory.path().join("held")).unwrap();
        assert_eq!(folder.held(), 1);
    }

    #[test]
    fn an_unusable_record_is_a_finding_that_names_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder(directory.path().into());
        let options = PlacedOptions::around(DatabaseOptions::writer("main.db"));
        let assert_reported = |why: &str| {
            let findings = LocalCopy::found(folder.read(&options)).lasting_findings(false);
            assert!(findings[0].what.contains(&format!("record.json {why}")), "{findings:?}");
        };
        assert_reported("is missing");
        folder.record_file().overwrite("");
        assert_reported("is damaged");
        folder.record_file().save(&EpochRecord::default()).unwrap();
        assert_reported("does not describe");
        folder.record_file().remove().unwrap();
        fs::create_dir(directory.path().join(RECORD)).unwrap();
        assert_reported("cannot be read");
    }

    #[test]
    fn a_key_names_no_other_folder() {
        for key in ["../x@1", "a/b@1", "/etc@1", "..@1", "a\0@1", "a", ""] {
            assert!(Folder::of(Path::new("data"), key).is_none(), "{key:?}");
        }
        let folder = Folder::of(Path::new("data"), "shop-7@00ff").unwrap();
        assert_eq!(folder.0, Path::new("data/databases/shop-7@00ff"));
    }
}
