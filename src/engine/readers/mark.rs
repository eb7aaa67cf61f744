//! The mark: what a node remembers of its database outside it, so that a restore, which puts back its
//! own evidence, is noticed.
//!
//! A small file in the data directory, at most a second old: lineage and position, which file it was,
//! and what its first page was as last checkpointed. A `-wal` that lies beside another main file is
//! never used with it: SQLite would mix the two, and `integrity_check` would say ok.
//!
//! Another node may have been the writer since, and have checkpointed. So a writer leaves its mark beside
//! the backing file, too. It counts only if its lineage goes on from one's own mark: a file that was put
//! back together with the mark beside it does not.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::change::{Epoch, Lineage, Position};
use crate::codes;
use crate::engine::options::DatabaseOptions;
use crate::engine::replica::files::{beside, disk_full, io_failed};
use crate::engine::state::corruption::file_fault;
use crate::error::{Error, Kind, Result};
use crate::protocol::heal::recount::VerifyReport;
use crate::protocol::heal::restore::restore_evidence;
use crate::protocol::order::fence::succeeds;
use crate::store::Source;
use crate::store::disk::{Disk, FileId};
use crate::store::sqlite::ReadConnection;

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
    /// The hash of its first page on the disk; none while a checkpoint may be changing it.
    pub page: Option<String>,
    /// In place of `page` after a partial checkpoint, whose writes a power loss may undo.
    #[serde(default)]
    pub unsynced_page: Option<String>,
    /// The salts that the WAL had while `page` was the first page. They change whenever the WAL restarts.
    #[serde(default)]
    pub wal_salts: Option<String>,
    /// Tells whether the machine has restarted since.
    #[serde(default, rename = "run")]
    pub boot_id: Option<String>,
    /// See [`intact_since`].
    #[serde(default, rename = "settled")]
    pub intact_since: Epoch,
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
    Ok(id.map(|FileId { device, object }| (device, object)))
}

pub(super) fn path(options: &DatabaseOptions) -> PathBuf {
    options.data_file("mark")
}

/// The mark that this node wrote last.
pub(super) fn read_own(options: &DatabaseOptions) -> Result<Option<Mark>> {
    read(options.disk.as_ref(), &path(options))
}

pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Mark>> {
    let bytes = disk
        .read(path)
        .map_err(|e| io("the mark file (this node's last position) cannot be read", e))?;
    bytes
        .map(|bytes| {
            serde_json::from_slice(&bytes).map_err(|error| {
                Error::corrupt(
                    codes::MARK_CORRUPT,
                    format!("the mark file {} does not parse: {error}", path.display()),
                )
                .hint("if this database was not restored, remove that file and start again")
            })
        })
        .transpose()
}

pub(super) fn write(disk: &dyn Disk, path: &Path, mark: &Mark) -> Result<()> {
    let bytes = serde_json::to_vec(mark).expect("a mark is plain data");
    disk.write_atomic(path, &bytes)
        .map_err(|e| io("the mark file (this node's last position) cannot be written", e))
}

impl Mark {
    /// Remembers where the database stands now.
    pub fn of(disk: &dyn Disk, position: Position, lineage: &Lineage) -> Mark {
        Mark {
            position: position.to_string(),
            lineage: lineage.clone(),
            file: (0, 0),
            log: None,
            page: None,
            unsynced_page: None,
            wal_salts: None,
            boot_id: disk.boot_id(),
            intact_since: Epoch::default(),
        }
    }

    /// Remembers which files the database has. Set `page` first.
    pub fn remember_files(&mut self, disk: &dyn Disk, file: &Path) -> Result<()> {
        self.file = identity(disk, file)?.unwrap_or_default();
        self.log = identity(disk, &beside(file, "-wal"))?;
        // The salts come first, because another program may checkpoint between the two reads.
        let salts = wal_salts(disk, file);
        if self.page.is_some() && first_page_hash(disk, file).ok().flatten() == self.page {
            self.wal_salts = salts;
        }
        Ok(())
    }
}

/// Where the last writer, whichever node it was, left its mark for the others.
fn path_beside(file: &Path) -> PathBuf {
    beside(file, "-mark")
}

/// For a file that was written under another preset since the marks were made. They would take that for a restore.
pub(crate) fn forget_mark(options: &DatabaseOptions) -> Result<()> {
    let mut marks = std::iter::once(path(options)).chain(options.backing.file().map(path_beside));
    marks
        .try_for_each(|mark| options.disk.remove(&mark))
        .map_err(io_failed("the mark file (this node's last position) cannot be removed"))
}

/// The last writer's mark: this node's own, or that of a successor.
fn last_of<'a>(mine: &'a Mark, beside: Option<&'a Mark>) -> &'a Mark {
    beside.filter(|there| succeeds(&there.lineage, &mine.lineage)).unwrap_or(mine)
}

/// Leaves the mark beside the backing file, unless it says already what others need of it.
pub(super) fn leave_beside(disk: &dyn Disk, file: &Path, mark: &Mark) -> Result<()> {
    let path = path_beside(file);
    if let Some(there) = read(disk, &path)? {
        let matters = |m: &Mark| {
            let pages = (m.page.clone(), m.unsynced_page.clone());
            (m.file, m.log, pages, m.lineage.clone(), m.boot_id.clone(), m.intact_since)
        };
        let same = matters(&there) == matters(mark);
        // A writer that was overtaken, and has not noticed yet, must not hide its successor's.
        if same || succeeds(&there.lineage, &mark.lineage) {
            return Ok(());
        }
    }
    write(disk, &path, mark)
}

/// The first epoch of which no commit may be missing, for a writer that has just begun `epoch`. After a reboot that is
/// `epoch` itself: a power loss may have taken commits that were acknowledged from memory.
pub(super) fn intact_since(options: &DatabaseOptions, epoch: Epoch) -> Result<Epoch> {
    let (disk, file) = (options.disk.as_ref(), options.backing.file());
    let beside = file.map(|file| read(disk, &path_beside(file))).transpose()?;
    let marks = [read_own(options)?, beside.flatten()];
    let run = disk.boot_id();
    let same_run = |mark: &Mark| mark.boot_id.is_some() && mark.boot_id == run;
    match marks.iter().flatten().all(same_run) {
        true => Ok(marks.iter().flatten().map(|mark| mark.intact_since).max().unwrap_or_default()),
        false => Ok(epoch),
    }
}

/// Whether the last writer left its mark for the main file that lies there now: then it has opened it, and
/// decided what to do about whatever lay beside it.
pub(super) fn writer_accepted(disk: &dyn Disk, file: &Path) -> bool {
    let there = disk.identity(file).ok().flatten().map(|id| (id.device, id.object));
    let mark = read(disk, &path_beside(file)).ok().flatten();
    there.is_some() && there == mark.map(|mark| mark.file)
}

fn hash(page: &[u8]) -> String {
    format!("{:032x}", xxh3_128(page))
}

/// The hash of the first page as it lies in the main file.
pub(super) fn first_page_hash(disk: &dyn Disk, file: &Path) -> Result<Option<String>> {
    Ok(first_page(disk, file)?.map(|page| hash(&page)))
}

/// Whether the first page in the main file is the one with this hash, or one that the log holds: then a
/// checkpoint wrote it.
pub(super) fn first_page_is(disk: &dyn Disk, file: &Path, known: &str) -> Result<bool> {
    let Some(page) = first_page(disk, file)? else { return Ok(false) };
    Ok(known == hash(&page) || wal_holds(disk, &beside(file, "-wal"), &page)?)
}

/// The first page as it lies in the main file; none if there is no file yet.
fn first_page(disk: &dyn Disk, file: &Path) -> Result<Option<Vec<u8>>> {
    let reach = |e| io("the backing file cannot be read", e);
    if disk.len(file).map_err(reach)?.unwrap_or(0) < 512 {
        return Ok(None);
    }
    let header = disk.read_at(file, 16, 2).map_err(reach)?;
    let size = match u16::from_be_bytes([header[0], header[1]]) {
        1 => 65536,
        size => usize::from(size),
    };
    Ok(Some(disk.read_at(file, 0, size).map_err(reach)?))
}

/// Why the files, before anything opens them, are not those that this node left; none if they are.
pub(super) fn files_were_restored(
    disk: &Arc<dyn Disk>,
    file: &Path,
    mine: &Mark,
) -> Result<Option<String>> {
    loop {
        let beside = read(disk.as_ref(), &path_beside(file))?;
        let last = last_of(mine, beside.as_ref());
        let mismatch = files_mismatch(disk, file, last)?;
        // Its writer may live and be in a checkpoint: mark and page must be of the same moment.
        if mismatch.is_none() || read(disk.as_ref(), &path_beside(file))? == beside {
            return Ok(mismatch);
        }
    }
}

fn files_mismatch(shared_disk: &Arc<dyn Disk>, file: &Path, mark: &Mark) -> Result<Option<String>> {
    let disk = shared_disk.as_ref();
    if identity(disk, file)?.is_none() {
        return Ok(Some(format!("{} is gone", file.display())));
    }
    if log_is_empty(disk, &beside(file, "-wal"))? {
        return Ok(None);
    }
    if lies_beside_another_file(disk, file, mark)? {
        return Ok(Some(
            "the database file was replaced, but its old write-ahead log remains".into(),
        ));
    }
    if identity(disk, file)? != Some(mark.file) {
        return Ok(None);
    }
    let Some(page) = mark.page.as_ref().or(mark.unsynced_page.as_ref()) else { return Ok(None) };
    if first_page_is(disk, file, page)? {
        return Ok(None);
    }
    // If the WAL has restarted, the page may come from another program's checkpoint. The WAL then has acknowledged commits.
    let is_same_wal = mark.wal_salts.is_some() && mark.wal_salts == wal_salts(disk, file);
    if !is_same_wal && fits_its_wal(shared_disk, file)? {
        return Ok(None);
    }
    Ok(Some("the main file was overwritten beside the old write-ahead log".into()))
}

fn wal_salts(disk: &dyn Disk, file: &Path) -> Option<String> {
    disk.read_at(&beside(file, "-wal"), 16, 8).ok().map(hex::encode)
}

/// Whether the file and its WAL together have intact pages, and the rows that their last commit has recorded.
/// This reads the whole database, and writes to neither file.
fn fits_its_wal(disk: &Arc<dyn Disk>, file: &Path) -> Result<bool> {
    // SQLite deletes the WAL of an empty file.
    if first_page(disk.as_ref(), file)?.is_none() {
        return Ok(false);
    }
    tracing::info!(file = %file.display(), "the database file has changed since the last checkpoint; checking all rows");
    let open = || ReadConnection::open(disk, file);
    let fits = file_fault(open())
        .and_then(|fault| Ok(fault.is_none() && VerifyReport::of(open()?.recount()?).equal));
    match fits {
        Err(error) if matches!(error.kind(), Kind::Corrupt | Kind::Invalid) => Ok(false),
        fits => fits,
    }
}

/// Whether the log is one that was left, and the main file is not. (Where both are others, they were moved
/// here together, or another writer made the log.)
fn lies_beside_another_file(disk: &dyn Disk, file: &Path, left: &Mark) -> Result<bool> {
    let log = identity(disk, &beside(file, "-wal"))?;
    let was_left = log.is_some() && (left.log.is_none() || left.log == log);
    Ok(was_left && identity(disk, file)? != Some(left.file))
}

/// Whether the log at the file's place, perhaps an empty one, is of a file that lay there before.
pub(super) fn log_is_of_another_file(disk: &dyn Disk, file: &Path, mine: &Mark) -> Result<bool> {
    let there = read(disk, &path_beside(file))?;
    lies_beside_another_file(disk, file, last_of(mine, there.as_ref()))
}

/// Whether there is nothing in a write-ahead log but its header, if that.
pub(super) fn log_is_empty(disk: &dyn Disk, wal: &Path) -> Result<bool> {
    let length = disk.len(wal).map_err(|e| io("the write-ahead log cannot be reached", e))?;
    Ok(length.unwrap_or(0) <= 32)
}

/// Whether the write-ahead log holds `page` as a version of page 1: then a checkpoint wrote it.
fn wal_holds(disk: &dyn Disk, wal: &Path, page: &[u8]) -> Result<bool> {
    let bytes = disk.read(wal).map_err(|e| io("the write-ahead log cannot be read", e))?;
    let bytes = bytes.unwrap_or_default();
    if bytes.len() < 32 {
        return Ok(false);
    }
    let salts = &bytes[16..24];
    let frames = bytes[32..].chunks_exact(24 + page.len());
    Ok(frames.into_iter().any(|f| f[..4] == [0, 0, 0, 1] && &f[8..16] == salts && &f[24..] == page))
}

/// Why the opened database is not the one that this node left; none if it is.
pub(super) fn content_was_restored(store: &mut dyn Source, mark: &Mark) -> Result<Option<String>> {
    let seen: Position = mark.position.parse()?;
    Ok(restore_evidence(seen, &mark.lineage, &store.standing()?, store.chain_at(seen.version)?))
}
