//! The mark: a node's record of its database, kept outside the database because a restore rolls that back too.
//!
//! The mark is a small file in the data directory, and at most a second old. It has the lineage and the position, the
//! identities of the main file and the WAL, and the [base](super::wal_base) of that WAL.
//!
//! Another node may have been the writer since, and have checkpointed. So a writer leaves its mark beside
//! the backing file, too. It counts only if its lineage goes on from one's own mark: a file that was put
//! back together with the mark beside it does not.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Epoch, Lineage, Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::sqlite_format::wal::WAL_HEADER_BYTES;
use syncline_protocol::heal::restore::restore_evidence;
use syncline_protocol::order::fence::succeeds;
use syncline_store::Source;
use syncline_store::disk::{Disk, FileId, wal_of};
use syncline_store::sqlite::SqliteSource;

use super::wal_base::{BaseTracker, FileState, Mismatch, WalBase};
use crate::options::DatabaseOptions;
use crate::replica::files::beside;
use crate::state::Shared;
use crate::state::file::{IfDamaged, StateFile, disk_full, json};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Mark {
    /// As text.
    pub position: String,
    pub lineage: Lineage,
    /// Device and number of the main file.
    pub file: (u64, u64),
    /// … and of its write-ahead log.
    #[serde(default)]
    pub log: Option<(u64, u64)>,
    /// When that log was created, because a file system reuses the numbers of removed files.
    #[serde(default)]
    pub log_created: Option<SystemTime>,
    /// The hash of the main file's first page. None from the start of a checkpoint until one has completed, because a
    /// power loss may tear pages then.
    pub page: Option<String>,
    /// Release 0.3.0 does not write this field, and relies on `page`.
    #[serde(default)]
    pub base: Option<WalBase>,
    /// Tells whether the machine has restarted since.
    #[serde(default, rename = "run")]
    pub boot_id: Option<String>,
    /// See [`intact_since`].
    #[serde(default, rename = "settled")]
    pub intact_since: Epoch,
    /// While a restore is undecided, the last position that the database must have to be the right one again. It cannot
    /// replace `position`, which says how far the WAL's base is known. Releases before 0.5 ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

fn io(what: &str, error: std::io::Error) -> Error {
    if let Some(full) = disk_full(what, &error) {
        return full;
    }
    Error::storage(codes::MARK_FAILED, format!("{what}: {error}"))
        .hint("check the data directory: space, permissions, and that it is on a healthy disk")
        .source(error)
}

fn identity(disk: &dyn Disk, path: &Path) -> Result<Option<(u64, u64)>> {
    let id = disk.identity(path).map_err(|e| io("the backing file cannot be reached", e))?;
    Ok(id.map(numbers))
}

fn numbers(FileId { device, object }: FileId) -> (u64, u64) {
    (device, object)
}

pub(super) fn path(options: &DatabaseOptions) -> PathBuf {
    options.data_file("mark")
}

fn mark_file(disk: &dyn Disk, path: PathBuf) -> StateFile<'_, Mark> {
    let if_damaged = IfDamaged::Fail(|why| {
        Error::corrupt(codes::MARK_CORRUPT, format!("the mark file {why}"))
            .hint("if this database was not restored, remove that file and start again")
    });
    StateFile::new(disk, path, json(), if_damaged).on_io_error(io)
}

pub(super) fn own_file(options: &DatabaseOptions) -> StateFile<'_, Mark> {
    mark_file(options.disk.as_ref(), path(options))
}

/// Where the last writer, whichever node it was, left its mark for the others.
fn file_beside<'a>(disk: &'a dyn Disk, file: &Path) -> StateFile<'a, Mark> {
    mark_file(disk, beside(file, "-mark"))
}

/// The mark that this node wrote last.
pub(super) fn read_own(options: &DatabaseOptions) -> Result<Option<Mark>> {
    own_file(options).load()
}

/// The mark that the last writer left beside a backing file.
pub(super) fn read_beside(options: &DatabaseOptions) -> Result<Option<Mark>> {
    options.backing.file().map_or(Ok(None), |file| file_beside(options.disk.as_ref(), file).load())
}

impl Mark {
    /// Remembers where the database stands now.
    pub fn of(disk: &dyn Disk, position: Position, lineage: &Lineage) -> Mark {
        Mark {
            position: position.to_string(),
            lineage: lineage.clone(),
            file: (0, 0),
            log: None,
            log_created: None,
            page: None,
            base: None,
            boot_id: disk.boot_id(),
            intact_since: Epoch::default(),
            missing: None,
        }
    }

    /// Whether a power loss may have torn or undone writes to the main file.
    fn may_be_torn(&self, disk: &dyn Disk) -> bool {
        self.page.is_none() && !self.is_from_this_boot(disk)
    }

    fn is_from_this_boot(&self, disk: &dyn Disk) -> bool {
        self.boot_id.is_some() && self.boot_id == disk.boot_id()
    }

    /// Whether the WAL beside `file` is the file that this mark's writer had open.
    fn has_log_of(&self, disk: &dyn Disk, file: &Path) -> Result<bool> {
        let wal = wal_of(file);
        let Some(log) = identity(disk, &wal)? else { return Ok(false) };
        Ok(self.log.is_none_or(|known| known == log)
            && self.log_created.is_none_or(|known| disk.created(&wal) == Some(known)))
    }

    /// Remembers which files the writer has open.
    pub fn remember_files(
        &mut self,
        file: Option<FileId>,
        log: Option<FileId>,
        log_created: Option<SystemTime>,
    ) {
        self.file = file.map(numbers).unwrap_or_default();
        self.log = log.map(numbers);
        self.log_created = log_created;
    }
}

/// For a file that was written under another preset since the marks were made. They would take that for a restore.
pub(crate) fn forget_mark(options: &DatabaseOptions) -> Result<()> {
    own_file(options).remove()?;
    options.backing.file().map_or(Ok(()), |file| file_beside(options.disk.as_ref(), file).remove())
}

/// For a file that is about to be replaced. A mark that has seen a commit stays, to show what the new file lacks.
pub(crate) fn forget_blank_mark(options: &DatabaseOptions) -> Result<()> {
    for mark in [read_own(options)?, read_beside(options)?].into_iter().flatten() {
        let seen: Position = mark.position.parse()?;
        if seen.version > Version(0) || seen.digest.0 != 0 || mark.missing.is_some() {
            return Ok(());
        }
    }
    forget_mark(options)
}

/// The last writer's mark: the one beside the file, unless this node has its own and that writer was no successor.
fn read_last(disk: &dyn Disk, file: &Path, mine: Option<&Mark>) -> Result<Option<Mark>> {
    let there = file_beside(disk, file).load()?;
    let is_newer = |there: &Mark| mine.is_none_or(|mine| succeeds(&there.lineage, &mine.lineage));
    Ok(there.filter(is_newer).or_else(|| mine.cloned()))
}

/// Whether a writer has begun an epoch since this node wrote its mark. `stored` is the backing database's lineage,
/// which counts if there is no mark beside that database.
pub(super) fn has_later_writer(options: &DatabaseOptions, stored: Lineage) -> Result<bool> {
    let epoch = |lineage: Lineage| lineage.0.last().map(|entry| entry.epoch);
    let own = read_own(options)?.and_then(|mark| epoch(mark.lineage));
    Ok(own < epoch(read_beside(options)?.map_or(stored, |mark| mark.lineage)))
}

/// Leaves the mark beside the backing file, for the next writer.
pub(super) fn leave_beside(disk: &dyn Disk, file: &Path, mark: &Mark) -> Result<()> {
    let left = file_beside(disk, file);
    // A writer that was overtaken, and has not noticed yet, must not hide its successor's.
    if left.load()?.is_some_and(|there| there == *mark || succeeds(&there.lineage, &mark.lineage)) {
        return Ok(());
    }
    left.save(mark)
}

/// The first epoch of which no commit may be missing, for a writer that has just begun `epoch`. After a reboot that is
/// `epoch` itself: a power loss may have taken commits that were acknowledged from memory.
pub(super) fn intact_since(options: &DatabaseOptions, epoch: Epoch) -> Result<Epoch> {
    let disk = options.disk.as_ref();
    let marks = [read_own(options)?, read_beside(options)?];
    match marks.iter().flatten().all(|mark| mark.is_from_this_boot(disk)) {
        true => Ok(marks.iter().flatten().map(|mark| mark.intact_since).max().unwrap_or_default()),
        false => Ok(epoch),
    }
}

/// Whether the last writer left its mark for the main file that lies there now: then it has opened it, and
/// decided what to do about whatever lay beside it.
pub(super) fn writer_accepted(disk: &dyn Disk, file: &Path) -> bool {
    let there = disk.identity(file).ok().flatten().map(numbers);
    let mark = file_beside(disk, file).load().ok().flatten();
    there.is_some() && there == mark.map(|mark| mark.file)
}

/// Continues the last writer's knowledge of the WAL's base, if the database in `store` continues that writer's history.
pub(super) fn inherit_base(
    options: &DatabaseOptions,
    store: &mut dyn Source,
) -> Result<BaseTracker> {
    let Some(file) = options.backing.file() else { return Ok(BaseTracker::default()) };
    let last = read_last(options.disk.as_ref(), file, read_own(options)?.as_ref())?;
    if let Some(last) = last
        && !last.may_be_torn(options.disk.as_ref())
        && content_was_restored(store, &last)?.is_none()
        && let Some(base) = last.base
    {
        return Ok(BaseTracker::new(base, last.position.parse::<Position>()?.version));
    }
    Ok(BaseTracker::default())
}

/// Why the main file does not belong to the WAL that the last writer left; none if nothing shows that.
pub(super) fn files_were_restored(
    disk: &Arc<dyn Disk>,
    file: &Path,
    mine: Option<&Mark>,
) -> Result<Option<&'static str>> {
    loop {
        let Some(last) = read_last(disk.as_ref(), file, mine)? else { return Ok(None) };
        let mismatch = files_mismatch(disk, file, &last)?;
        // That writer may still be running, and may have resolved a restore meanwhile.
        if mismatch.is_none() || read_last(disk.as_ref(), file, mine)? == Some(last) {
            return Ok(mismatch);
        }
    }
}

/// Makes the last writer's mark this node's own. Once the WAL is set aside, only that mark shows the restore to the next
/// start.
pub(super) fn adopt_last(options: &DatabaseOptions, file: &Path) -> Result<()> {
    let last = read_last(options.disk.as_ref(), file, read_own(options)?.as_ref())?;
    last.map_or(Ok(()), |last| own_file(options).save(&last))
}

fn files_mismatch(disk: &Arc<dyn Disk>, file: &Path, mark: &Mark) -> Result<Option<&'static str>> {
    if log_is_empty(disk.as_ref(), &wal_of(file))? {
        return Ok(None);
    }
    if lies_beside_another_file(disk.as_ref(), file, mark)? {
        return Ok(Some("the database file was replaced, but its old write-ahead log remains"));
    }
    Ok(was_overwritten(disk, file, mark)?
        .then_some("the main file was overwritten beside the old write-ahead log"))
}

fn was_overwritten(shared_disk: &Arc<dyn Disk>, file: &Path, mark: &Mark) -> Result<bool> {
    let disk = shared_disk.as_ref();
    if mark.may_be_torn(disk) {
        return Ok(false);
    }
    let base = match (&mark.base, &mark.page) {
        (Some(base), _) => base.clone(),
        (None, Some(page)) if identity(disk, file)? == Some(mark.file) => {
            WalBase::with_page(page.clone(), &FileState::read(disk, file)?)
        }
        (None, _) => return Ok(false),
    };
    let seen: Position = mark.position.parse()?;
    match BaseTracker::new(base, seen.version).check(disk, file, &mark.lineage)? {
        Ok(_) => Ok(false),
        Err(Mismatch::Pages) => Ok(true),
        Err(Mismatch::Position) => wal_continues(shared_disk, file, mark),
    }
}

/// Whether the WAL ends in the mark's epoch, and not before its position.
fn wal_continues(disk: &Arc<dyn Disk>, file: &Path, mark: &Mark) -> Result<bool> {
    let seen: Position = mark.position.parse()?;
    match SqliteSource::open(disk.clone(), file, None).and_then(|mut both| both.standing()) {
        Ok(end) => Ok(end.position.version >= seen.version
            && mark.lineage.0.last().is_some_and(|epoch| epoch.tag == end.tag)),
        // Either a mixture, or another program's database with its own WAL.
        Err(error)
            if matches!(error.kind(), Kind::Corrupt | Kind::Invalid)
                || error.code() == codes::BACKING_EMPTY =>
        {
            mark.has_log_of(disk.as_ref(), file)
        }
        Err(error) => Err(error),
    }
}

/// Whether the log is one that was left, and the main file is not. (Where both are others, they were moved
/// here together, or another writer made the log.)
fn lies_beside_another_file(disk: &dyn Disk, file: &Path, left: &Mark) -> Result<bool> {
    Ok(left.has_log_of(disk, file)? && identity(disk, file)? != Some(left.file))
}

/// Whether the log at the file's place, perhaps an empty one, is of a file that lay there before.
pub(super) fn log_is_of_another_file(
    disk: &dyn Disk,
    file: &Path,
    mine: Option<&Mark>,
) -> Result<bool> {
    let last = read_last(disk, file, mine)?;
    last.map_or(Ok(false), |last| lies_beside_another_file(disk, file, &last))
}

/// Whether there is nothing in a write-ahead log but its header, if that.
pub(super) fn log_is_empty(disk: &dyn Disk, wal: &Path) -> Result<bool> {
    let length = disk.len(wal).map_err(|e| io("the write-ahead log cannot be reached", e))?;
    Ok(length.unwrap_or(0) <= WAL_HEADER_BYTES as u64)
}

/// Why the opened file is not the database that its last writer left. This node may never have seen the missing commits.
pub(super) fn last_writer_was_ahead(
    shared: &Shared,
    store: &mut dyn Source,
) -> Result<Option<String>> {
    let Some(last) = read_beside(&shared.options)? else { return Ok(None) };
    // The mark may be left from a database that was deleted.
    if last.lineage.0.first() != store.standing()?.lineage.0.first() {
        return Ok(None);
    }
    // The restored file may not list every epoch that was used.
    shared.note_epochs(&last.lineage);
    let is_restored = content_was_restored(store, &last)?.is_some();
    Ok(is_restored.then(|| format!("the last writer had already committed {}", last.position)))
}

/// Why the opened database is not the one that this node left; none if it is.
pub(super) fn content_was_restored(store: &mut dyn Source, mark: &Mark) -> Result<Option<String>> {
    let standing = store.standing()?;
    for seen in mark.missing.iter().chain([&mark.position]) {
        let seen: Position = seen.parse()?;
        let evidence =
            restore_evidence(seen, &mark.lineage, &standing, store.chain_at(seen.version)?);
        if evidence.is_some() {
            return Ok(evidence);
        }
    }
    Ok(None)
}
