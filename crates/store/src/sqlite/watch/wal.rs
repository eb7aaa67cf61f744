//! Which pages has the application written? Reads the WAL's frame headers, and takes no lock.
//!
//! The header of the wal-index (`-shm`) counts commits across restarts of the WAL. A restart overwrites the WAL from
//! its beginning, so the frames that were not read yet usually still lie further on, under the old salt:
//!
//! ```text
//! │ new salt: unread │ old salt: read │ old salt: unread │ older salts
//! ```
//!
//! If the unread frames have as many commits as the header has counted, none was missed. The format is
//! <https://www.sqlite.org/walformat.html>.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use syncline_base::sqlite_format::u32_at;
use syncline_base::sqlite_format::wal::{FRAME_HEADER_BYTES, WAL_HEADER_BYTES, any_frame};

use super::page_set::PageSet;

pub(super) const INDEX_HEADER_BYTES: usize = 48;

/// SQLite locks these bytes of `-shm`, but never reads or writes them. Only a reset clears them.
const SEAL_OFFSET: u64 = 120;
const SEAL: [u8; 8] = *b"syncline";

/// How often the header is read while a writer is changing it.
const HEADER_TRIES: usize = 100;

/// SQLite checkpoints, and so syncs the WAL, after 1,000 frames. A power loss then takes no more commits than that.
const MAX_MARKED_COMMITS: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IndexHeader {
    /// `iChange`, which wraps around.
    commits: u32,
    page_size: u32,
    /// The committed frames under this salt.
    frames: u32,
    salt: [u8; 8],
    /// The frames that a checkpoint has copied to the database file.
    backfilled: u32,
}

impl IndexHeader {
    pub fn is_empty(&self) -> bool {
        self.frames == 0
    }

    fn frame_bytes(&self) -> u64 {
        u64::from(self.page_size) + FRAME_HEADER_BYTES as u64
    }

    fn offset_of(&self, frame: u32) -> u64 {
        WAL_HEADER_BYTES as u64 + u64::from(frame) * self.frame_bytes()
    }
}

struct FrameHeader {
    page: u32,
    is_commit: bool,
    /// The second half of the running checksum.
    checksum: u32,
}

/// How far a WAL has reached.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct WalMark {
    salt: [u8; 8],
    frames: u32,
    /// The running checksum at each of the latest commits.
    checksums: VecDeque<u32>,
}

impl WalMark {
    /// Whether this is the same WAL as `earlier`, with fewer commits. SQLite changes the salt before it reuses a frame.
    pub fn has_lost_end_of(&self, earlier: &WalMark) -> bool {
        self.salt == earlier.salt && self.frames < earlier.frames
    }

    /// Whether the last commit is known not to be among those of `earlier`.
    pub fn ends_outside(&self, earlier: &WalMark) -> bool {
        earlier.checksums.len() < MAX_MARKED_COMMITS
            && self.checksums.back().is_some_and(|last| !earlier.checksums.contains(last))
    }
}

/// The WAL's running checksum.
struct Checksum {
    sums: [u32; 2],
    read_word: fn([u8; 4]) -> u32,
}

impl Checksum {
    /// The last bit of the magic number gives the byte order.
    fn for_wal(header: &[u8]) -> Checksum {
        let read_word = if header[3] & 1 == 1 { u32::from_be_bytes } else { u32::from_le_bytes };
        Checksum { sums: [0, 0], read_word }
    }

    fn add(&mut self, bytes: &[u8]) {
        let [first, second] = &mut self.sums;
        let (words, _) = bytes.as_chunks::<4>();
        let (pairs, _) = words.as_chunks::<2>();
        for [even, odd] in pairs {
            *first = first.wrapping_add((self.read_word)(*even)).wrapping_add(*second);
            *second = second.wrapping_add((self.read_word)(*odd)).wrapping_add(*first);
        }
    }

    fn matches(&self, stored: &[u8]) -> bool {
        self.sums.map(u32::to_be_bytes).as_flattened() == stored
    }
}

/// Whether the database file has a page of this WAL, as it does after even part of a checkpoint. Fails for a WAL without
/// a header. No connection of this process may have the file open.
pub(super) fn shares_a_page(wal: &Path, database: &Path) -> io::Result<bool> {
    let wal = File::open(wal)?;
    let database = File::open(database)?;
    let read = |offset, length| {
        let mut bytes = Vec::with_capacity(length);
        (&wal).seek(SeekFrom::Start(offset))?;
        (&wal).take(length as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let mut page = Vec::new();
    let is_shared = any_frame(read, |frame| {
        page.resize(frame.page.len(), 0);
        let offset = u64::from(frame.page_number.saturating_sub(1)) * page.len() as u64;
        database.read_exact_at(&mut page, offset).is_ok() && page == frame.page
    })?;
    is_shared.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

pub struct WalTail {
    /// A duplicate of SQLite's own descriptor, because a second `open` would defeat the lease. Closing it drops this
    /// process's locks on the file, so it must outlive every connection.
    pub(super) index: File,
    pub(super) wal: File,
    /// How far the frames are read.
    read_to: Option<IndexHeader>,
    /// See [`WalMark`].
    checksums: VecDeque<u32>,
    /// None if any page may have changed.
    pages: Option<PageSet>,
    /// Some committed frames lack salt and checksum, as SQLite before 3.50.2 writes them after some ROLLBACK TO. A
    /// checkpoint keeps their commits, but a recovery would lose them.
    pub(super) is_unrecoverable: bool,
}

impl WalTail {
    pub(super) fn new(index: File, wal: File) -> WalTail {
        let checksums = VecDeque::new();
        WalTail { index, wal, read_to: None, checksums, pages: None, is_unrecoverable: false }
    }

    /// None while a writer is changing it, or has died doing so. The next snapshot then recovers it.
    pub(super) fn header(&self) -> Option<IndexHeader> {
        let mut bytes = [0; 2 * INDEX_HEADER_BYTES + 4];
        for _ in 0..HEADER_TRIES {
            self.index.read_exact_at(&mut bytes, 0).ok()?;
            let (first, rest) = bytes.split_at(INDEX_HEADER_BYTES);
            let is_initialized = first[12] != 0;
            if is_initialized && rest.starts_with(first) {
                let number = |at: usize| u32::from_ne_bytes([0, 1, 2, 3].map(|i| bytes[at + i]));
                let page_size = u16::from_ne_bytes([first[14], first[15]]);
                return Some(IndexHeader {
                    commits: number(8),
                    page_size: if page_size == 1 { 65_536 } else { page_size.into() },
                    frames: number(16),
                    salt: first[32..40].try_into().expect("eight bytes"),
                    backfilled: number(2 * INDEX_HEADER_BYTES),
                });
            }
            std::thread::yield_now();
        }
        None
    }

    /// As of the last poll. None for a WAL without a header, and while a writer restarts it.
    pub(super) fn mark(&self) -> Option<WalMark> {
        let index = self.read_to?;
        if index.frames > 0 {
            let checksums = self.checksums.clone();
            return Some(WalMark { salt: index.salt, frames: index.frames, checksums });
        }
        // A recovery that has found no frame leaves the index without a salt. A restart changes the index first.
        let mut salt = [0; 8];
        self.wal.read_exact_at(&mut salt, 16).ok()?;
        let mark = WalMark { salt, frames: 0, checksums: VecDeque::new() };
        (index.salt == salt || index.salt == [0; 8]).then_some(mark)
    }

    /// The bytes of the frames that no checkpoint has copied yet, as of the last poll.
    pub(super) fn backlog_bytes(&self) -> u64 {
        let Some(header) = self.read_to else { return 0 };
        u64::from(header.frames.saturating_sub(header.backfilled)) * header.frame_bytes()
    }

    /// Whether the database file has every commit now.
    pub(super) fn is_checkpointed(&self) -> bool {
        self.header().is_some_and(|header| header.backfilled == header.frames)
    }

    /// A process that finds no lock on `-shm` resets it, and with it the count of commits. The seal reveals that.
    pub(super) fn seal(&self) -> io::Result<()> {
        self.index.write_all_at(&SEAL, SEAL_OFFSET)
    }

    pub(super) fn is_sealed(&self) -> bool {
        let mut bytes = [0; SEAL.len()];
        self.index.read_exact_at(&mut bytes, SEAL_OFFSET).is_ok() && bytes == SEAL
    }

    /// False if the WAL may have commits that `-shm` lacks, as a process with `locking_mode = EXCLUSIVE` writes them.
    pub(super) fn ends_as_indexed(&self) -> bool {
        let Some(header) = self.header() else { return false };
        match header.frames.checked_sub(1) {
            Some(last) => {
                self.frame(&header, 0).and(self.frame(&header, last)).is_some()
                    && self.frame(&header, header.frames).is_none()
            }
            None => self.wal.metadata().is_ok_and(|wal| wal.len() == 0),
        }
    }

    /// The pages that no snapshot has seen, if a close has checkpointed and removed this WAL.
    pub(super) fn last_pages(&mut self) -> Option<PageSet> {
        let is_removed = |file: &File| file.metadata().is_ok_and(|it| it.nlink() == 0);
        if !(is_removed(&self.wal) && is_removed(&self.index) && self.is_checkpointed()) {
            return None;
        }
        self.poll();
        self.pages.take()
    }

    /// Adds all frames to the last pages of the WAL before. That misses nothing unless a checkpoint has run since.
    pub(super) fn continue_from(&mut self, last_pages: PageSet) {
        self.read_to = self.header().map(|header| IndexHeader { frames: 0, ..header });
        self.pages = Some(last_pages);
        self.poll();
    }

    /// Whether a committed frame lacks the salt or the checksum that SQLite's recovery requires. Reads the whole WAL.
    pub(super) fn would_recovery_lose_commits(&self) -> io::Result<bool> {
        let Some(index) = self.header().filter(|index| index.frames > 0) else { return Ok(false) };
        let mut header = [0; WAL_HEADER_BYTES];
        self.wal.read_exact_at(&mut header, 0)?;
        let mut checksum = Checksum::for_wal(&header);
        checksum.add(&header[..24]);

        let mut frame = vec![0; index.frame_bytes() as usize];
        for number in 0..index.frames {
            self.wal.read_exact_at(&mut frame, index.offset_of(number))?;
            checksum.add(&frame[..8]);
            checksum.add(&frame[FRAME_HEADER_BYTES..]);
            if frame[8..16] != index.salt || !checksum.matches(&frame[16..FRAME_HEADER_BYTES]) {
                // If the WAL has restarted meanwhile, these frames were checkpointed and then overwritten.
                return Ok(self.header().is_some_and(|now| now.salt == index.salt));
            }
        }
        Ok(false)
    }

    /// Reads the new frames, and returns whether anything was committed since the last snapshot began.
    pub fn poll(&mut self) -> bool {
        let old = self.read_to;
        // The second try is for a restart during the first.
        if !self.read_since(old) && !self.read_since(old) {
            self.pages = None;
        }
        self.pages.as_ref().is_none_or(|pages| !pages.is_empty())
    }

    /// Calls `begin_snapshot`, and returns every page in which that snapshot may differ from the one before. None means all.
    pub(super) fn around<T>(&mut self, begin_snapshot: impl FnOnce() -> T) -> (T, Option<PageSet>) {
        self.poll();
        let before = self.pages.replace(PageSet::default());
        let snapshot = begin_snapshot();
        // These commits may lie before the snapshot or after it, so they count for this round and the next.
        self.poll();
        let (Some(mut pages), Some(during)) = (before, &self.pages) else {
            return (snapshot, None);
        };
        pages.insert_all(during);
        (snapshot, Some(pages))
    }

    /// Returns whether every frame after `old` was found.
    fn read_since(&mut self, old: Option<IndexHeader>) -> bool {
        self.read_to = self.header();
        let Some(new) = self.read_to else { return false };
        let continued = old.filter(|old| old.salt == new.salt);
        if continued.is_none() {
            self.is_unrecoverable = false;
            self.checksums.clear();
        }
        let first = continued.map_or(0, |old| old.frames);
        let current = self.note_pages(&new, first..new.frames);
        if current.end != new.frames {
            self.is_unrecoverable |= self.header().is_some_and(|now| now.salt == new.salt);
            return false;
        }

        let Some(old) = old else { return false };
        let counted = new.commits.wrapping_sub(old.commits);
        if continued.is_some() {
            // A recovery sets the count back, and may have taken frames with it.
            return counted as usize <= current.len() && self.still_stand(&new, &current);
        }
        let former = self.note_pages(&old, old.frames..u32::MAX);
        let found = self.commits_in(&old, former.clone()) + self.commits_in(&new, current.clone());
        found == counted && self.still_stand(&old, &former) && self.still_stand(&new, &current)
    }

    /// Notes the pages of these frames as far as they have the header's salt, and returns those frames.
    fn note_pages(&mut self, header: &IndexHeader, frames: Range<u32>) -> Range<u32> {
        let mut end = frames.start;
        while end < frames.end
            && let Some(frame) = self.frame(header, end)
        {
            if let Some(pages) = &mut self.pages {
                pages.insert(frame.page);
            }
            if frame.is_commit && self.read_to.is_some_and(|now| now.salt == header.salt) {
                if self.checksums.len() == MAX_MARKED_COMMITS {
                    self.checksums.pop_front();
                }
                self.checksums.push_back(frame.checksum);
            }
            end += 1;
        }
        frames.start..end
    }

    /// A restart overwrites frames in their order. If the first still stands, none was read half overwritten.
    fn still_stand(&self, header: &IndexHeader, frames: &Range<u32>) -> bool {
        frames.is_empty() || self.frame(header, frames.start).is_some()
    }

    /// Never too many: SQLite may repeat a commit's last frame to fill a sector, which must not hide a lost commit.
    fn commits_in(&self, header: &IndexHeader, frames: Range<u32>) -> u32 {
        let mut commits = 0;
        let mut previous = None;
        for frame in frames {
            let this = self.frame(header, frame).map(|it| (it.page, it.is_commit));
            let is_commit = this.is_some_and(|(_, is_commit)| is_commit);
            if is_commit && (this != previous || self.differs_from_previous(header, frame)) {
                commits += 1;
            }
            previous = this;
        }
        commits
    }

    fn differs_from_previous(&self, header: &IndexHeader, frame: u32) -> bool {
        let length = header.frame_bytes() as usize;
        let mut both = vec![0; 2 * length];
        let read = self.wal.read_exact_at(&mut both, header.offset_of(frame - 1));
        read.is_ok() && both[FRAME_HEADER_BYTES..length] != both[length + FRAME_HEADER_BYTES..]
    }

    /// None unless the frame has the header's salt.
    fn frame(&self, header: &IndexHeader, frame: u32) -> Option<FrameHeader> {
        let mut bytes = [0; FRAME_HEADER_BYTES];
        self.wal.read_exact_at(&mut bytes, header.offset_of(frame)).ok()?;
        if bytes[8..16] != header.salt {
            return None;
        }
        let word = |at| u32_at(&bytes, at).ok();
        Some(FrameHeader { page: word(0)?, is_commit: word(4)? != 0, checksum: word(20)? })
    }
}
