//! Reads a whole b-tree in the order of its keys, without a map and without comparing anything.

use syncline_base::error::Result;
use syncline_base::sqlite_format::{FileHeader, MAX_DEPTH, TreeKind, TreePage, damaged};

use super::page_set::PageSet;

pub(super) struct TreeReader<'a> {
    pub kind: TreeKind,
    pub usable: usize,
    /// Gets every page of the tree once, overflow pages included.
    pub read_page: &'a mut dyn FnMut(u32, &mut Vec<u8>) -> Result<()>,
    pub visit_record: &'a mut dyn FnMut(&[u8]) -> Result<()>,
}

impl TreeReader<'_> {
    pub fn read(mut self, root: u32) -> Result<()> {
        self.descend(root, 0, &mut PageSet::default())
    }

    fn descend(&mut self, number: u32, depth: usize, reached: &mut PageSet) -> Result<()> {
        if depth >= MAX_DEPTH {
            return Err(damaged());
        }
        let mut bytes = Vec::new();
        self.read_once(number, &mut bytes, reached)?;
        let usable = self.usable;
        let page = TreePage::parse_at(&bytes, FileHeader::bytes_on(number), usable, self.kind)?;
        let mut buffer = Vec::new();
        for cell in page.cells() {
            let cell = cell?;
            if page.last_child.is_some() {
                self.descend(cell.child, depth + 1, reached)?;
            }
            if page.has_records() {
                let record = cell.record(usable, &mut buffer, |next, into| {
                    self.read_once(next, into, reached)
                })?;
                (self.visit_record)(record)?;
            }
        }
        page.last_child.map_or(Ok(()), |last| self.descend(last, depth + 1, reached))
    }

    fn read_once(&mut self, number: u32, into: &mut Vec<u8>, reached: &mut PageSet) -> Result<()> {
        if reached.insert(number) { (self.read_page)(number, into) } else { Err(damaged()) }
    }
}
