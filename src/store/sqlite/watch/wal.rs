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

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::page_set::PageSet;
use crate::sqlite_format::u32_at;

const WAL_HEADER_BYTES: u64 = 32;
const FRAME_HEADER_BYTES: usize = 24;
const INDEX_HEADER_BYTES: usize = 48;

/// How often the header is read while a writer is changing it.
const HEADER_TRIES: usize = 100;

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
    fn frame_bytes(&self) -> u64 {
        u64::from(self.page_size) + FRAME_HEADER_BYTES as u64
    }
}

#[derive(Default)]
struct FramesRead {
    frames: u32,
    commits: u32,
}

pub(crate) struct WalTail {
    /// Closing it drops this process's locks on the file, so it must outlive every connection.
    pub(super) index: File,
    pub(super) wal: File,
    /// How far the frames are read.
    read_to: Option<IndexHeader>,
    /// None if any page may have changed.
    pages: Option<PageSet>,
    /// The application repeats commit frames to fill a sector, so their number proves nothing.
    is_padded: bool,
}

impl WalTail {
    pub(super) fn new(index: File, wal: File) -> WalTail {
        WalTail { index, wal, read_to: None, pages: None, is_padded: false }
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

    /// The bytes of the frames that no checkpoint has copied yet, as of the last poll.
    pub(super) fn backlog_bytes(&self) -> u64 {
        let Some(header) = self.read_to else { return 0 };
        u64::from(header.frames.saturating_sub(header.backfilled)) * header.frame_bytes()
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
        let (Some(old), Some(new)) = (old, self.read_to) else { return false };
        let counted = new.commits.wrapping_sub(old.commits);
        let is_restarted = new.salt != old.salt;
        let first = if is_restarted { 0 } else { old.frames };

        let mut found = 0;
        if is_restarted {
            found += self.read_frames(&old, old.frames..u32::MAX).commits;
        }
        let current = self.read_frames(&new, first..new.frames);
        found += current.commits;
        self.is_padded |= found > counted;

        let is_whole = first + current.frames == new.frames && found >= counted;
        is_whole && !(is_restarted && self.is_padded)
    }

    /// Notes the pages of these frames, as far as they have the header's salt.
    fn read_frames(&mut self, header: &IndexHeader, frames: std::ops::Range<u32>) -> FramesRead {
        let mut read = FramesRead::default();
        for frame in frames.clone() {
            let Some((page, is_commit)) = self.frame(header, frame) else { break };
            if let Some(pages) = &mut self.pages {
                pages.insert(page);
            }
            read.frames += 1;
            read.commits += u32::from(is_commit);
        }
        // A restart overwrites the frames in their order. If the first still stands, none was read half overwritten.
        if read.frames > 0 && self.frame(header, frames.start).is_none() {
            return FramesRead::default();
        }
        read
    }

    /// The frame's page, and whether it ends a commit.
    fn frame(&self, header: &IndexHeader, frame: u32) -> Option<(u32, bool)> {
        let mut bytes = [0; FRAME_HEADER_BYTES];
        let offset = WAL_HEADER_BYTES + u64::from(frame) * header.frame_bytes();
        self.wal.read_exact_at(&mut bytes, offset).ok()?;
        if bytes[8..16] != header.salt {
            return None;
        }
        Some((u32_at(&bytes, 0).ok()?, u32_at(&bytes, 4).ok()? != 0))
    }
}
