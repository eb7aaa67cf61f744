//! Decides whether a main file belongs to the WAL beside it.
//!
//! SQLite does not check this. If a backup is copied over the main file, SQLite reads some pages from the backup and
//! others from the old WAL, and even `integrity_check` may pass.
//!
//! A WAL restarts, with new salts, only after a checkpoint has copied all its pages and synced the main file. That state
//! of the main file is the WAL's *base*. Until the next restart, checkpoints can only replace pages of the base with pages
//! of the WAL. This holds whichever program checkpoints, and however far it gets. So the main file was overwritten if:
//!
//! - its first page has changed since the last look, and is not in the WAL;
//! - it is shorter than its header says, and the WAL does not explain that; or
//! - its own position, read without the WAL, is older than the base or belongs to another history.
//!
//! Unknown salts mean that the WAL has restarted since the last look. Everything that was committed at that look is then
//! in the base, so the last test still works.
//!
//! Only such evidence counts, never a doubt: the WAL of an overwritten file is set aside, and a valid WAL has
//! acknowledged writes.
//!
//! Left out: a byte-for-byte copy of the current base with an unchanged first page, which lacks other programs' edits or
//! the pages of a partial checkpoint; and, if the WAL has restarted since the last look, a copy that is at least as new
//! as that look.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Lineage, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::sqlite_format::wal::any_frame;
use syncline_base::sqlite_format::{FileHeader, u32_at};
use syncline_store::disk::{Disk, wal_of};
use syncline_store::sqlite::{is_foreign_file, position_without_log};
use xxhash_rust::xxh3::xxh3_128;

/// How often a check is repeated while another process keeps checkpointing.
const MAX_TRIES: usize = 10;

/// What is known about the main file under one WAL.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct WalBase {
    /// The WAL's salts. A truncated WAL has none.
    salts: Option<String>,
    /// The base has at least this version.
    version: Version,
    /// The hash of the main file's first page at the last look.
    page: Option<String>,
}

impl WalBase {
    /// The base according to a mark of release 0.3.0, which has only the first page.
    pub fn with_page(page: String, files: &FileState) -> WalBase {
        WalBase { salts: files.salts.clone(), version: Version(0), page: Some(page) }
    }

    pub fn page(&self) -> Option<&str> {
        self.page.as_deref()
    }

    fn is_of(&self, files: &FileState) -> bool {
        self.salts.is_some() && self.salts == files.salts
    }
}

/// The parts of a main file and its WAL that are cheap to read.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FileState {
    salts: Option<String>,
    /// Only the first bytes, if the main file is no database.
    first_page: Vec<u8>,
    length: u64,
}

impl FileState {
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<FileState> {
        let salts = read_wal(disk, path, 16, 8).map_err(read_failed)?;
        let salts = (salts.len() == 8).then(|| hex::encode(salts));
        let read = |length| disk.read_at(path, 0, length).map_err(read_failed);
        let mut first_page = read(FileHeader::BYTES)?;
        if let Ok(header) = FileHeader::parse(&first_page) {
            first_page = read(header.page_size as usize)?;
        }
        let length = disk.len(path).map_err(read_failed)?.unwrap_or(0);
        Ok(FileState { salts, first_page, length })
    }

    fn page_hash(&self) -> String {
        format!("{:032x}", xxh3_128(&self.first_page))
    }

    /// The pages that the main file has, if its header announces more.
    fn pages_if_short(&self) -> Option<u64> {
        let header = FileHeader::parse(&self.first_page).ok()?;
        let pages = self.length / u64::from(header.page_size);
        (pages < u64::from(u32_at(&self.first_page, 28).ok()?)).then_some(pages)
    }
}

/// Evidence that a main file does not belong to its WAL.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Mismatch {
    /// No checkpoint of this WAL can have left such a first page or length.
    Pages,
    /// The main file is older than the base, or from another history. A restore through SQLite's backup API, or of both
    /// files, looks the same, so this counts only if the WAL continues the known history.
    Position,
}

/// Follows the base from one look at the files to the next.
#[derive(Debug, Default)]
pub(super) struct BaseTracker {
    base: WalBase,
    /// The version that was committed before the last look.
    committed: Version,
    /// The files at that look, unless it is known only from a mark.
    seen: Option<FileState>,
}

impl BaseTracker {
    /// Continues from a mark, which was written after version `committed`.
    pub fn new(base: WalBase, committed: Version) -> BaseTracker {
        BaseTracker { base, committed, seen: None }
    }

    pub fn base(&self) -> &WalBase {
        &self.base
    }

    /// Returns the state of the files, or the evidence against them. Other processes may checkpoint meanwhile.
    pub fn check(
        &self,
        disk: &dyn Disk,
        path: &Path,
        lineage: &Lineage,
    ) -> Result<Result<FileState, Mismatch>> {
        let mut files = FileState::read(disk, path)?;
        for _ in 0..MAX_TRIES {
            let mismatch = if !self.pages_fit(disk, path, &files)? {
                Mismatch::Pages
            } else if !position_fits(disk, path, self.base_version(&files), lineage) {
                Mismatch::Position
            } else {
                break;
            };
            let before = std::mem::replace(&mut files, FileState::read(disk, path)?);
            if before.salts == files.salts && before.first_page == files.first_page {
                return Ok(Err(mismatch));
            }
        }
        Ok(Ok(files))
    }

    fn pages_fit(&self, disk: &dyn Disk, path: &Path, files: &FileState) -> Result<bool> {
        // After a partial checkpoint, this saves reading a long WAL at every look.
        if let Some(seen) = &self.seen
            && seen.first_page == files.first_page
            && seen.length <= files.length
        {
            return Ok(true);
        }
        let is_changed =
            files.length == 0 || (self.base.is_of(files) && !self.has_first_page_of(files));
        let short_pages = files.pages_if_short();
        if !is_changed && short_pages.is_none() {
            return Ok(true);
        }
        let read = |offset, length| read_wal(disk, path, offset, length);
        let is_explained = any_frame(read, |frame| {
            // The checkpoint of a commit that has shrunk the database truncates the file.
            let has_truncated =
                frame.database_pages.is_some() && frame.database_pages <= short_pages;
            let has_written = frame.page_number == 1 && frame.page == files.first_page;
            has_written || (!is_changed && has_truncated)
        });
        Ok(is_explained.map_err(read_failed)? == Some(true))
    }

    /// Whether the main file seems unchanged since the last look. This needs no WAL, so a checkpoint is a change too.
    pub fn seems_unchanged(&self, disk: &dyn Disk, path: &Path, lineage: &Lineage) -> bool {
        FileState::read(disk, path).is_ok_and(|files| self.has_first_page_of(&files))
            && position_fits(disk, path, self.base.version, lineage)
    }

    /// The version that the base of the current WAL has at least.
    fn base_version(&self, files: &FileState) -> Version {
        if self.base.is_of(files) { self.base.version } else { self.committed }
    }

    /// Accepts `files`, which were read after version `committed` was committed.
    pub fn accept(&mut self, files: FileState, committed: Version) {
        self.base = WalBase {
            salts: files.salts.clone(),
            version: self.base_version(&files),
            page: Some(files.page_hash()),
        };
        self.committed = committed;
        self.seen = Some(files);
    }

    /// Whether the first page is as it was at the last look.
    pub fn has_first_page_of(&self, files: &FileState) -> bool {
        self.base.page == Some(files.page_hash())
    }
}

/// Whether the main file alone has at least the version `oldest` of `lineage`.
fn position_fits(disk: &dyn Disk, path: &Path, oldest: Version, lineage: &Lineage) -> bool {
    if oldest == Version(0) {
        return true;
    }
    match position_without_log(disk, path) {
        Ok((position, tag)) => {
            position.version >= oldest && lineage.0.iter().any(|epoch| epoch.tag == tag)
        }
        // After part of a checkpoint, a valid file may be unreadable without its WAL.
        Err(_) => !is_foreign_file(disk, path),
    }
}

/// Reads from the WAL of the main file at `path`. A missing WAL is empty.
fn read_wal(disk: &dyn Disk, path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    match disk.read_at(&wal_of(path), offset, length) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => bytes,
    }
}

fn read_failed(error: io::Error) -> Error {
    let message = format!("the backing file or its write-ahead log cannot be read: {error}");
    Error::storage(codes::MARK_FAILED, message)
        .hint("check the permissions of both files, and that they are on a healthy disk")
        .source(error)
}
