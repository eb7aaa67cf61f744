//! Moves the map to a new snapshot, and finds the rows that may differ. It needs no collation, function or module.
//!
//! 1. A page is *dirty* if its hash has changed, or a page below it is dirty. Overflow pages lie below their cell's page:
//!    an update of equal size can change them alone.
//! 2. Each table is walked from its root, down to the clean pages that belonged to it.
//! 3. A cell that its page did not have is a row to put. A cell that its page no longer has leaves a *former* key.
//! 4. Pages that have lost their parent and were not reached again are forgotten. Their cells leave former keys too.
//!
//! A former key that no new cell has is a row to delete. A row that has only moved is put, which changes nothing.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use syncline_base::change::{Encoder, Object, ValueRef};
use syncline_base::error::Result;
use syncline_base::sqlite_format::{Cell, Field, MAX_DEPTH, TreeKind, TreePage, damaged};
use xxhash_rust::xxh3::xxh3_64;

use super::decoder::{Mirrored, RowDecoder, encoded};
use super::failure::RoundError;
use super::large_values::LargeUpdates;
use super::odd_values::{OddValues, marks_of};
use super::page_map::{KnownCell, NO_PAGE, Node, PageMap, TreeId, page_numbers};
use super::page_set::PageSet;
use super::snapshot::{SourceConnection, page_hash};

/// A table of the source, as the map knows it.
pub(super) struct Tree {
    pub definition: Object,
    pub decoder: Arc<RowDecoder>,
    pub root: u32,
    /// Its root in the map. None if the map does not have it yet: all its rows are then put, and no key is noted.
    pub mapped_root: Option<u32>,
    pub odd_values: OddValues,
    pub large_updates: LargeUpdates,
}

pub(super) type Trees = BTreeMap<TreeId, Tree>;

/// Takes a row of the snapshot, and returns whether it must be inserted again after the deletes.
pub(super) type PutRow<'a> = &'a mut dyn FnMut(&[ValueRef<'_>]) -> Result<bool, RoundError>;

/// The table that is being walked.
struct Target<'a> {
    id: TreeId,
    decoder: Arc<RowDecoder>,
    is_mapped: bool,
    put: PutRow<'a>,
}

/// Where a page hangs in its tree.
struct Link {
    page: u32,
    parent: u32,
    depth: usize,
    /// What the page's ancestors allow. It is wider than a rowid, so that it can begin behind the largest.
    rowids: RangeInclusive<i128>,
}

pub(super) struct Walk<'a> {
    snapshot: &'a mut SourceConnection,
    usable: usize,
    pub map: &'a mut PageMap,
    pub trees: &'a mut Trees,
    dirty: PageSet,
    /// The pages of b-trees that were read or have got another parent, and the overflow pages that were read.
    reached_nodes: PageSet,
    reached_overflow: PageSet,
    /// Pages that have lost their parent.
    orphans: PageSet,
    record: Vec<u8>,
    fields: Vec<Field>,
}

impl<'a> Walk<'a> {
    /// `dropped_roots` are those of the trees that are gone.
    pub fn new(
        snapshot: &'a mut SourceConnection,
        usable: usize,
        map: &'a mut PageMap,
        trees: &'a mut Trees,
        dropped_roots: PageSet,
    ) -> Walk<'a> {
        Walk {
            snapshot,
            usable,
            map,
            trees,
            dirty: PageSet::default(),
            reached_nodes: PageSet::default(),
            reached_overflow: PageSet::default(),
            orphans: dropped_roots,
            record: Vec::new(),
            fields: Vec::new(),
        }
    }

    /// Step 1, among the `written` pages, or else among all.
    pub fn find_dirty(&mut self, written: Option<PageSet>) -> Result<()> {
        let mut changed = PageSet::default();
        let mut compare = |page: u32, known: i64| {
            if self.snapshot.with_page(page, page_hash)? != Some(known) {
                changed.insert(page);
            }
            Ok(())
        };
        match written {
            None => self.map.each_page(compare)?,
            Some(mut written) => {
                while let Some(page) = written.pop() {
                    if let Some((known, _)) = self.map.page(page)? {
                        compare(page, known)?;
                    }
                }
            }
        }
        while let Some(mut page) = changed.pop() {
            while page != NO_PAGE && self.dirty.insert(page) {
                (_, page) = self.map.page(page)?.ok_or_else(damaged)?;
            }
        }
        Ok(())
    }

    /// The trees that have to be walked.
    pub fn changed_trees(&self) -> Vec<TreeId> {
        let has_changed =
            |tree: &Tree| tree.mapped_root != Some(tree.root) || self.dirty.contains(tree.root);
        self.trees.iter().filter(|(_, tree)| has_changed(tree)).map(|(id, _)| *id).collect()
    }

    /// Steps 2 and 3, for one table.
    pub fn walk(&mut self, id: TreeId, put: PutRow<'_>) -> Result<(), RoundError> {
        let tree = self.trees.get_mut(&id).expect("it is one of the trees");
        let former_root = tree.mapped_root.replace(tree.root);
        let mut target =
            Target { id, decoder: tree.decoder.clone(), is_mapped: former_root.is_some(), put };
        let rowids = i64::MIN.into()..=i64::MAX.into();
        let root = Link { page: tree.root, parent: NO_PAGE, depth: 0, rowids };
        self.descend(&mut target, former_root.as_slice(), &[root])
    }

    /// Step 4, after all tables: a page can have moved to any of them.
    pub fn forget_orphans(&mut self) -> Result<()> {
        while let Some(page) = self.orphans.pop() {
            if self.reached_nodes.contains(page) {
                continue;
            }
            let node = self.map.node(page)?.ok_or_else(damaged)?;
            self.map.remove_node(page)?;
            self.forget_page(page)?;
            self.forget_contents(&node)?;
        }
        Ok(())
    }

    /// Goes on with the children of a page, which had the `former` ones in this tree.
    fn descend(
        &mut self,
        target: &mut Target<'_>,
        former: &[u32],
        children: &[Link],
    ) -> Result<(), RoundError> {
        // Most children keep their place, counted from the first or from the last.
        let is_same = |(was, is): &(&u32, &Link)| **was == is.page;
        let front = former.iter().zip(children).take_while(is_same).count();
        let back = former[front..]
            .iter()
            .rev()
            .zip(children[front..].iter().rev())
            .take_while(is_same)
            .count();
        for page in &former[front..former.len() - back] {
            self.orphans.insert(*page);
        }

        for (place, child) in children.iter().enumerate() {
            let is_clean = !self.dirty.contains(child.page);
            let has_kept_place = place < front || place >= children.len() - back;
            if is_clean && has_kept_place {
                continue;
            }
            if child.depth >= MAX_DEPTH || self.is_reached(child.page) {
                return Err(damaged().into());
            }
            self.reached_nodes.insert(child.page);
            let is_kept = is_clean
                && target.is_mapped
                && self.map.adopt(child.page, target.id, child.parent)?;
            if !is_kept {
                self.visit(target, child)?;
            }
        }
        Ok(())
    }

    fn visit(&mut self, target: &mut Target<'_>, link: &Link) -> Result<(), RoundError> {
        let mut bytes = Vec::new();
        self.snapshot.read_page(link.page, &mut bytes)?;
        let page = TreePage::parse(&bytes, self.usable, target.decoder.kind)?;
        let children = children_of(&page, target.decoder.kind, link)?;

        let mut former = self.map.node(link.page)?.unwrap_or_default();
        if former.tree != target.id {
            self.forget_contents(&std::mem::take(&mut former))?;
        }
        let node = Node {
            tree: target.id,
            children: children.iter().map(|child| child.page).collect(),
            cells: self.compare_cells(target, link.page, &page, &former)?,
        };
        self.map.set_page(link.page, page_hash(&bytes), link.parent)?;
        if node != former {
            self.map.set_node(link.page, &node)?;
        }
        self.descend(target, &former.children, &children)
    }

    /// Returns the page's cells as the map keeps them.
    fn compare_cells(
        &mut self,
        target: &mut Target<'_>,
        number: u32,
        page: &TreePage<'_>,
        former: &Node,
    ) -> Result<Vec<u8>, RoundError> {
        let mut known = KnownCell::read_all(&former.cells)?;
        known.sort_unstable_by_key(|cell| cell.hash);
        let mut is_kept = vec![false; known.len()];
        let mut cells = Encoder::default();

        let has_records = page.has_records();
        for cell in page.cells().take_while(|_| has_records) {
            let cell = cell?;
            let hash = xxh3_64(cell.stored);
            match known.binary_search_by_key(&hash, |cell| cell.hash) {
                Ok(same) if is_kept[same] => return Err(damaged().into()),
                Ok(same)
                    if !page_numbers(known[same].overflow).any(|it| self.dirty.contains(it)) =>
                {
                    is_kept[same] = true;
                    known[same].write(&mut cells);
                }
                _ => self.put_cell(target, number, &cell, hash, &mut cells)?,
            }
        }
        for (cell, is_kept) in known.iter().zip(is_kept) {
            if !is_kept {
                self.forget_cell(former.tree, cell)?;
            }
        }
        Ok(cells.0)
    }

    fn put_cell(
        &mut self,
        target: &mut Target<'_>,
        page: u32,
        cell: &Cell<'_>,
        hash: u64,
        cells: &mut Encoder,
    ) -> Result<(), RoundError> {
        let mut overflow = Vec::new();
        let record = cell.record(self.usable, &mut self.record, |next, bytes| {
            if self.reached_nodes.contains(next) || !self.reached_overflow.insert(next) {
                return Err(damaged());
            }
            overflow.extend_from_slice(&next.to_ne_bytes());
            self.snapshot.read_page(next, bytes)?;
            self.map.set_page(next, page_hash(bytes), page)
        })?;
        let decoded = target.decoder.row(cell.rowid, record, &mut self.fields)?;
        let row: Vec<ValueRef<'_>> = decoded.iter().map(Mirrored::value).collect();
        let key = target.decoder.key_of(&row);

        let marks = marks_of(&decoded);
        if !marks.is_empty() {
            self.trees.get_mut(&target.id).expect("it is being walked").odd_values.add(&marks);
        }
        KnownCell { hash, marks: &marks, key: &key, overflow: &overflow }.write(cells);
        if target.is_mapped {
            self.map.note_present(target.id, &key)?;
        }
        let is_deferred = (target.put)(&row)?;
        if is_deferred {
            self.map.defer(target.id, &encoded(row))?;
        }
        Ok(())
    }

    fn forget_contents(&mut self, node: &Node) -> Result<()> {
        for child in &node.children {
            self.orphans.insert(*child);
        }
        for cell in KnownCell::read_all(&node.cells)? {
            self.forget_cell(node.tree, &cell)?;
        }
        Ok(())
    }

    fn forget_cell(&mut self, id: TreeId, cell: &KnownCell<'_>) -> Result<()> {
        for page in page_numbers(cell.overflow) {
            self.forget_page(page)?;
        }
        // A table that was dropped or altered has no use for its former keys.
        let Some(tree) = self.trees.get_mut(&id) else { return Ok(()) };
        tree.odd_values.remove(cell.marks);
        self.map.note_former(id, cell.key)
    }

    /// The page may have found a new use earlier in this walk.
    fn forget_page(&mut self, page: u32) -> Result<()> {
        if self.is_reached(page) { Ok(()) } else { self.map.remove_page(page) }
    }

    fn is_reached(&self, page: u32) -> bool {
        self.reached_nodes.contains(page) || self.reached_overflow.contains(page)
    }
}

/// Also checks that the page's rowids rise within its bounds.
fn children_of(page: &TreePage<'_>, kind: TreeKind, link: &Link) -> Result<Vec<Link>> {
    if link.depth > 0 && page.cells().len() == 0 {
        return Err(damaged());
    }
    let child = |page, rowids| Link { page, parent: link.page, depth: link.depth + 1, rowids };
    let mut lowest = *link.rowids.start();
    let highest = *link.rowids.end();
    let mut children = Vec::new();
    for cell in page.cells() {
        let cell = cell?;
        let rowid = i128::from(cell.rowid);
        if kind == TreeKind::Table && !(lowest..=highest).contains(&rowid) {
            return Err(damaged());
        }
        if page.last_child.is_some() {
            children.push(child(cell.child, lowest..=rowid));
        }
        lowest = rowid + 1;
    }
    children.extend(page.last_child.map(|last| child(last, lowest..=highest)));
    Ok(children)
}
