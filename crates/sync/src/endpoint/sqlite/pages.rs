//! A table read from the pages of its b-tree: its rows in the order of their rowids, as records.
//!
//! SQL would decode every value, copy it, and hand it over by three calls: that is most of what a digest costs.
//! Pages come from `sqlite_dbpage`, so that they are those of the connection's transaction, whether they lie in
//! the file, in its log, or in memory.
//!
//! Left out: index b-trees, and so tables WITHOUT ROWID and the order of any other key.

use rusqlite::{CachedStatement, Connection};
use syncline_base::error::Result;
use syncline_base::sqlite_format::{FileHeader, MAX_DEPTH, TreeKind, TreePage, damaged};

use super::failure::failed;

/// Reads pages in the connection's transaction.
pub(super) struct Pages<'c> {
    select: CachedStatement<'c>,
    /// Bytes of a page without those that are reserved at its end.
    usable: usize,
    /// A page for each level of the tree, kept between reads.
    levels: Vec<Vec<u8>>,
    record: Vec<u8>,
}

/// Rowids above `after`, up to and including `upto`.
#[derive(Clone, Copy)]
pub(super) struct Rowids {
    pub after: Option<i64>,
    pub upto: Option<i64>,
}

/// Receives a rowid and its record.
pub(super) type RecordSink<'a> = dyn FnMut(i64, &[u8]) -> Result<()> + 'a;

impl<'c> Pages<'c> {
    /// None where this SQLite, or this connection, shows no pages.
    pub fn open(connection: &'c Connection) -> Result<Option<Pages<'c>>> {
        let sql = "SELECT data FROM sqlite_dbpage WHERE schema = 'main' AND pgno = ?";
        let Ok(select) = connection.prepare_cached(sql) else { return Ok(None) };
        let mut pages = Pages { select, usable: 0, levels: Vec::new(), record: Vec::new() };
        let mut first = Vec::new();
        pages.page(1, &mut first)?;
        pages.usable = FileHeader::parse(&first)?.usable;
        Ok(Some(pages))
    }

    /// All rows of a table between two rowids, in their order.
    pub fn walk(&mut self, root: u32, rowids: Rowids, then: &mut RecordSink<'_>) -> Result<()> {
        self.subtree(root, 0, rowids, then)
    }

    fn page(&mut self, number: u32, into: &mut Vec<u8>) -> Result<()> {
        let mut rows = self.select.query([number]).map_err(failed)?;
        let row = rows.next().map_err(failed)?.ok_or_else(damaged)?;
        let page = row.get_ref(0).map_err(failed)?.as_blob().map_err(|_| damaged())?;
        into.clear();
        into.extend_from_slice(page);
        Ok(())
    }

    fn subtree(
        &mut self,
        number: u32,
        depth: usize,
        rowids: Rowids,
        then: &mut RecordSink<'_>,
    ) -> Result<()> {
        if depth >= MAX_DEPTH {
            return Err(damaged());
        }
        if self.levels.len() <= depth {
            self.levels.push(Vec::new());
        }
        let mut page = std::mem::take(&mut self.levels[depth]);
        let done = self.page(number, &mut page).and_then(|()| {
            let page = TreePage::parse(&page, self.usable, TreeKind::Table)?;
            match page.last_child {
                Some(last_child) => self.interior(&page, last_child, depth, rowids, then),
                None => self.leaf(&page, rowids, then),
            }
        });
        self.levels[depth] = page;
        done
    }

    fn interior(
        &mut self,
        page: &TreePage<'_>,
        last_child: u32,
        depth: usize,
        rowids: Rowids,
        then: &mut RecordSink<'_>,
    ) -> Result<()> {
        for cell in page.cells() {
            let cell = cell?;
            if rowids.after.is_some_and(|after| cell.rowid <= after) {
                continue;
            }
            self.subtree(cell.child, depth + 1, rowids, then)?;
            if rowids.upto.is_some_and(|upto| upto <= cell.rowid) {
                return Ok(());
            }
        }
        self.subtree(last_child, depth + 1, rowids, then)
    }

    fn leaf(
        &mut self,
        page: &TreePage<'_>,
        rowids: Rowids,
        then: &mut RecordSink<'_>,
    ) -> Result<()> {
        let mut buffer = std::mem::take(&mut self.record);
        for cell in page.cells() {
            let cell = cell?;
            if rowids.after.is_some_and(|after| cell.rowid <= after) {
                continue;
            }
            if rowids.upto.is_some_and(|upto| cell.rowid > upto) {
                break;
            }
            let record =
                cell.record(self.usable, &mut buffer, |number, into| self.page(number, into))?;
            then(cell.rowid, record)?;
        }
        self.record = buffer;
        Ok(())
    }
}
