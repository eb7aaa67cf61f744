//! The file's header, the pages of a b-tree, and their cells.

use super::bytes::{damaged, u32_at, varint};
use crate::error::Result;

/// SQLite's own trees are not deeper than this (BTCURSOR_MAX_DEPTH).
pub const MAX_DEPTH: usize = 20;

const LEAST_USABLE_BYTES: usize = 480;

/// The numbers in a file's header that SQLite does not decrease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FileCounters {
    /// In WAL mode, only some of the commits that write page 1 increase it.
    changes: u32,
    cookie: u32,
    /// None with auto-vacuum. Otherwise only VACUUM shrinks a file, and that changes the cookie.
    pages: Option<u32>,
}

impl FileCounters {
    /// False with auto-vacuum, where any DELETE may shrink the file.
    pub fn has_shrunk_since(self, earlier: FileCounters) -> bool {
        self.pages.zip(earlier.pages).is_some_and(|(now, then)| now < then)
    }

    /// The name of a number which shows that this is not a later state of the `earlier` file.
    pub fn fallen_since(self, earlier: FileCounters) -> Option<&'static str> {
        let has_fallen = |now: u32, then: u32| now.wrapping_sub(then).cast_signed() < 0;
        if has_fallen(self.changes, earlier.changes) {
            return Some("change counter");
        }
        if has_fallen(self.cookie, earlier.cookie) {
            return Some("schema version");
        }
        (self.cookie == earlier.cookie && self.pages? < earlier.pages?).then_some("size")
    }
}

/// The beginning of page 1.
#[derive(Debug, Clone, Copy)]
pub struct FileHeader {
    /// Bytes of a page without those that are reserved at its end.
    pub usable: usize,
    pub page_size: u32,
    /// As the PRAGMA reports it: 0 is none, 1 full, and 2 incremental.
    pub auto_vacuum: u32,
    pub is_wal: bool,
    /// Changes with the schema.
    pub cookie: u32,
    /// 1 is UTF-8, 2 UTF-16le, and 3 UTF-16be. It is 0 before the first table.
    pub encoding: u32,
    pub user_version: i32,
    pub application_id: i32,
    pub counters: FileCounters,
}

impl FileHeader {
    pub const BYTES: usize = 100;

    /// How much of this page the file's header takes.
    pub fn bytes_on(page: u32) -> usize {
        if page == 1 { Self::BYTES } else { 0 }
    }

    pub fn parse(bytes: &[u8]) -> Result<FileHeader> {
        if bytes.len() < Self::BYTES || !bytes.starts_with(b"SQLite format 3\0") {
            return Err(damaged());
        }
        let page_size = match u16::from_be_bytes([bytes[16], bytes[17]]) {
            1 => 65_536,
            size => usize::from(size),
        };
        let usable = page_size.saturating_sub(usize::from(bytes[20]));
        if !page_size.is_power_of_two() || usable < LEAST_USABLE_BYTES {
            return Err(damaged());
        }
        Ok(FileHeader {
            usable,
            page_size: page_size as u32,
            auto_vacuum: match (u32_at(bytes, 52)?, u32_at(bytes, 64)?) {
                (0, _) => 0,
                (_, 0) => 1,
                _ => 2,
            },
            is_wal: bytes[19] == 2,
            cookie: u32_at(bytes, 40)?,
            encoding: u32_at(bytes, 56)?,
            user_version: u32_at(bytes, 60)?.cast_signed(),
            application_id: u32_at(bytes, 68)?.cast_signed(),
            counters: FileCounters {
                changes: u32_at(bytes, 24)?,
                cookie: u32_at(bytes, 40)?,
                pages: if u32_at(bytes, 52)? == 0 { Some(u32_at(bytes, 28)?) } else { None },
            },
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TreeKind {
    /// Ordered by rowid.
    Table,
    /// An index, or a table WITHOUT ROWID.
    Index,
}

/// A page of a b-tree.
pub struct TreePage<'p> {
    /// Without the reserved bytes.
    bytes: &'p [u8],
    kind: TreeKind,
    /// Where each cell begins, in two bytes.
    pointers: &'p [u8],
    /// The end of those pointers.
    content_begins: usize,
    /// None in a leaf.
    pub last_child: Option<u32>,
}

/// The parts that a kind of page does not have are zero or empty.
#[derive(Default)]
pub struct Cell<'p> {
    pub child: u32,
    pub rowid: i64,
    /// All that the page holds of the row: length, rowid, the local part of the record, and the first overflow page.
    pub stored: &'p [u8],
    local: &'p [u8],
    record_length: usize,
    first_overflow: u32,
}

impl<'p> TreePage<'p> {
    /// Parses any page but page 1. `usable` comes from the [`FileHeader`].
    pub fn parse(page: &'p [u8], usable: usize, kind: TreeKind) -> Result<TreePage<'p>> {
        TreePage::parse_at(page, 0, usable, kind)
    }

    /// `start` is where the page's own header begins: see [`FileHeader::bytes_on`].
    pub fn parse_at(page: &'p [u8], start: usize, usable: usize, kind: TreeKind) -> Result<Self> {
        assert!(usable >= LEAST_USABLE_BYTES, "the header was checked");
        let bytes = page.get(..usable).ok_or_else(damaged)?;
        let last_child = match (kind, bytes[start]) {
            (TreeKind::Table, 0x0d) | (TreeKind::Index, 0x0a) => None,
            (TreeKind::Table, 0x05) | (TreeKind::Index, 0x02) => Some(u32_at(bytes, start + 8)?),
            _ => return Err(damaged()),
        };
        let header = start + if last_child.is_some() { 12 } else { 8 };
        let count = usize::from(u16::from_be_bytes([bytes[start + 3], bytes[start + 4]]));
        let content_begins = header + 2 * count;
        let pointers = bytes.get(header..content_begins).ok_or_else(damaged)?;
        Ok(TreePage { bytes, kind, pointers, content_begins, last_child })
    }

    pub fn has_records(&self) -> bool {
        self.kind == TreeKind::Index || self.last_child.is_none()
    }

    /// In the order of their keys.
    pub fn cells(&self) -> impl ExactSizeIterator<Item = Result<Cell<'p>>> {
        self.pointers.as_chunks().0.iter().map(|&at| self.cell(u16::from_be_bytes(at).into()))
    }

    #[inline(always)]
    fn cell(&self, at: usize) -> Result<Cell<'p>> {
        let mut rest =
            self.bytes.get(at..).filter(|_| at >= self.content_begins).ok_or_else(damaged)?;
        let mut cell = Cell::default();
        if self.last_child.is_some() {
            cell.child = u32_at(rest, 0)?;
            rest = &rest[4..];
        }
        let stored = rest;
        if self.has_records() {
            cell.record_length = i32::try_from(varint(&mut rest)?).map_err(|_| damaged())? as usize;
        }
        if self.kind == TreeKind::Table {
            cell.rowid = varint(&mut rest)?.cast_signed();
        }
        let local = self.local_length(cell.record_length);
        cell.local = rest.get(..local).ok_or_else(damaged)?;
        rest = &rest[local..];
        if local < cell.record_length {
            cell.first_overflow = u32_at(rest, 0)?;
            rest = &rest[4..];
        }
        cell.stored = &stored[..stored.len() - rest.len()];
        Ok(cell)
    }

    /// How many bytes of a record lie on the page itself.
    #[inline(always)]
    fn local_length(&self, length: usize) -> usize {
        let usable = self.bytes.len();
        let most = match self.kind {
            TreeKind::Table => usable - 35,
            TreeKind::Index => (usable - 12) * 64 / 255 - 23,
        };
        if length <= most {
            return length;
        }
        let least = (usable - 12) * 32 / 255 - 23;
        let fitting = least + (length - least) % (usable - 4);
        if fitting <= most { fitting } else { least }
    }
}

impl Cell<'_> {
    /// The whole record. A long one is put together in `buffer`, which grows only by the pages that `read_page` gives.
    #[inline(always)]
    pub fn record<'r>(
        &'r self,
        usable: usize,
        buffer: &'r mut Vec<u8>,
        mut read_page: impl FnMut(u32, &mut Vec<u8>) -> Result<()>,
    ) -> Result<&'r [u8]> {
        if self.local.len() == self.record_length {
            return Ok(self.local);
        }
        buffer.clear();
        buffer.extend_from_slice(self.local);
        let mut page = Vec::new();
        let mut next = self.first_overflow;
        while buffer.len() < self.record_length {
            read_page(next, &mut page)?;
            next = u32_at(&page, 0)?;
            let here = (self.record_length - buffer.len()).min(usable - 4);
            buffer.extend_from_slice(page.get(4..4 + here).ok_or_else(damaged)?);
        }
        Ok(buffer)
    }
}
