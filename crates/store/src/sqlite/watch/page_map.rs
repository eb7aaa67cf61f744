//! Describes the snapshot that the copy equals, and holds what a round puts aside.
//!
//! | table | a row for | has |
//! | --- | --- | --- |
//! | `page` | each page of a table, overflow pages too | its hash, and its parent or the page of its cell |
//! | `node` | each page of a table's b-tree | its children; the hash, key and overflow pages of each cell |
//! | `touched` | each key that the round has met | whether the new snapshot has it |
//! | `deferred` | each row that waits for a UNIQUE value | its values |
//!
//! It is a cache in a temporary database, which SQLite moves to a file beyond 64 MiB. It has no journal, so a round that
//! fails discards it.

use rusqlite::{Connection, OpenFlags};
use syncline_base::change::ValueRef::{self, Blob, Integer};
use syncline_base::change::{Decoder, Encoder};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::raw::{Db, RawStatement};

const TABLES: &str = "PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA cache_size = -65536; BEGIN; \
    CREATE TABLE page (number INTEGER PRIMARY KEY, hash, parent); \
    CREATE TABLE node (number INTEGER PRIMARY KEY, tree, children, cells); \
    CREATE TABLE touched (tree, key, is_present, PRIMARY KEY (tree, key)) WITHOUT ROWID; \
    CREATE TABLE deferred (tree, row)";

/// Stands for one definition of one table. It is never used again.
pub(super) type TreeId = i64;

/// The parent of a root.
pub(super) const NO_PAGE: u32 = 0;

/// A page of a b-tree.
#[derive(Default, PartialEq)]
pub(super) struct Node {
    pub tree: TreeId,
    pub children: Vec<u32>,
    /// Encoded [`KnownCell`]s.
    pub cells: Vec<u8>,
}

/// What the map keeps of a row.
pub(super) struct KnownCell<'a> {
    /// Of the bytes on its own page.
    pub hash: u64,
    /// See [`marks_of`](super::odd_values::marks_of).
    pub marks: &'a [u8],
    pub key: &'a [u8],
    /// See [`page_numbers`].
    pub overflow: &'a [u8],
}

impl KnownCell<'_> {
    pub fn write(&self, cells: &mut Encoder) {
        cells.0.extend_from_slice(&self.hash.to_be_bytes());
        cells.bytes(self.marks);
        cells.bytes(self.key);
        cells.bytes(self.overflow);
    }

    pub fn read_all(cells: &[u8]) -> Result<Vec<KnownCell<'_>>> {
        let mut decoder = Decoder(cells);
        let mut all = Vec::new();
        while !decoder.is_empty() {
            all.push(KnownCell {
                hash: decoder.u64()?,
                marks: decoder.bytes()?,
                key: decoder.bytes()?,
                overflow: decoder.bytes()?,
            });
        }
        Ok(all)
    }
}

/// Reads page numbers of four bytes each.
pub(super) fn page_numbers(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().copied().map(u32::from_ne_bytes)
}

pub(super) struct PageMap {
    // Statements drop before their connection.
    select_page: RawStatement,
    replace_page: RawStatement,
    delete_page: RawStatement,
    adopt_node: RawStatement,
    select_node: RawStatement,
    replace_node: RawStatement,
    delete_node: RawStatement,
    touch: RawStatement,
    defer: RawStatement,
    gone: [RawStatement; 2],
    deferred: [RawStatement; 2],
    db: Db,
    _connection: Connection,
}

/// What a round has put aside.
#[derive(Clone, Copy)]
pub(super) enum Aside {
    GoneKeys,
    DeferredRows,
}

fn failed(error: Error) -> Error {
    let message = format!("the mirror cannot keep its map of pages: {}", error.message());
    Error::unavailable(codes::SPILL_FAILED, message)
        .hint("free space in the directory for temporary files, or set TMPDIR to another one")
}

fn number(page: u32) -> ValueRef<'static> {
    Integer(page.into())
}

impl PageMap {
    pub fn new() -> Result<PageMap> {
        let connection =
            Connection::open_with_flags("", OpenFlags::default()).map_err(from_rusqlite);
        connection.and_then(PageMap::within).map_err(failed)
    }

    fn within(connection: Connection) -> Result<PageMap> {
        let db = Db::of(&connection);
        db.execute_batch(TABLES)?;
        Ok(PageMap {
            select_page: db.prepare("SELECT hash, parent FROM page WHERE number = ?1")?,
            replace_page: db.prepare("REPLACE INTO page VALUES (?1, ?2, ?3)")?,
            delete_page: db.prepare("DELETE FROM page WHERE number = ?1")?,
            adopt_node: db.prepare(
                "UPDATE page SET parent = ?3 WHERE number = ?1 AND (SELECT tree FROM node WHERE number = ?1) = ?2",
            )?,
            select_node: db.prepare("SELECT tree, children, cells FROM node WHERE number = ?1")?,
            replace_node: db.prepare("REPLACE INTO node VALUES (?1, ?2, ?3, ?4)")?,
            delete_node: db.prepare("DELETE FROM node WHERE number = ?1")?,
            touch: db.prepare("INSERT INTO touched VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET is_present = 1 WHERE ?3")?,
            defer: db.prepare("INSERT INTO deferred VALUES (?1, ?2)")?,
            gone: [db.prepare("SELECT tree, key FROM touched WHERE NOT is_present")?, db.prepare("DELETE FROM touched")?],
            deferred: [db.prepare("SELECT tree, row FROM deferred")?, db.prepare("DELETE FROM deferred")?],
            db,
            _connection: connection,
        })
    }

    /// A page's hash and parent.
    pub fn page(&mut self, page: u32) -> Result<Option<(i64, u32)>> {
        let mut found = None;
        let read = self.select_page.rows(&[number(page)], |row| {
            found = Some((row.i64(0), row.i64(1) as u32));
            Ok(())
        });
        read.map(|()| found).map_err(failed)
    }

    /// Visits each page with its hash, in the order of the file.
    pub fn each_page(&mut self, mut each: impl FnMut(u32, i64) -> Result<()>) -> Result<()> {
        let mut pages = self.db.prepare("SELECT number, hash FROM page").map_err(failed)?;
        while pages.step().map_err(failed)? {
            each(pages.i64(0) as u32, pages.i64(1))?;
        }
        Ok(())
    }

    pub fn set_page(&mut self, page: u32, hash: i64, parent: u32) -> Result<()> {
        self.replace_page.execute(&[number(page), Integer(hash), number(parent)]).map_err(failed)
    }

    pub fn remove_page(&mut self, page: u32) -> Result<()> {
        self.delete_page.execute(&[number(page)]).map_err(failed)
    }

    /// Gives a page another parent, and returns true, if it is a node of this tree.
    pub fn adopt(&mut self, page: u32, tree: TreeId, parent: u32) -> Result<bool> {
        self.adopt_node.execute(&[number(page), Integer(tree), number(parent)]).map_err(failed)?;
        Ok(self.db.changes() == 1)
    }

    pub fn node(&mut self, page: u32) -> Result<Option<Node>> {
        let mut found = None;
        let read = self.select_node.rows(&[number(page)], |row| {
            let children = page_numbers(row.blob(1)?).collect();
            found = Some(Node { tree: row.i64(0), children, cells: row.blob(2)?.to_vec() });
            Ok(())
        });
        read.map(|()| found).map_err(failed)
    }

    pub fn set_node(&mut self, page: u32, node: &Node) -> Result<()> {
        let children: Vec<u8> =
            node.children.iter().flat_map(|child| child.to_ne_bytes()).collect();
        let row = [number(page), Integer(node.tree), Blob(&children), Blob(&node.cells)];
        self.replace_node.execute(&row).map_err(failed)
    }

    pub fn remove_node(&mut self, page: u32) -> Result<()> {
        self.delete_node.execute(&[number(page)]).map_err(failed)
    }

    /// Notes a key of the new snapshot.
    pub fn note_present(&mut self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.touch.execute(&[Integer(tree), Blob(key), Integer(1)]).map_err(failed)
    }

    /// Notes a key of the copy. It has gone, unless it is also noted as present.
    pub fn note_former(&mut self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.touch.execute(&[Integer(tree), Blob(key), Integer(0)]).map_err(failed)
    }

    /// Notes every key at and below a page as present.
    pub fn note_all_present(&mut self, page: u32) -> Result<()> {
        let node = self.node(page)?.expect("the tree was just walked");
        for cell in KnownCell::read_all(&node.cells)? {
            self.note_present(node.tree, cell.key)?;
        }
        for child in node.children {
            self.note_all_present(child)?;
        }
        Ok(())
    }

    pub fn defer(&mut self, tree: TreeId, row: &[u8]) -> Result<()> {
        self.defer.execute(&[Integer(tree), Blob(row)]).map_err(failed)
    }

    /// Visits the keys or rows that were put aside, and forgets them.
    pub fn drain<E: From<Error>>(
        &mut self,
        aside: Aside,
        mut each: impl FnMut(TreeId, &[ValueRef<'_>]) -> Result<(), E>,
    ) -> Result<(), E> {
        let [select, clear] = match aside {
            Aside::GoneKeys => &mut self.gone,
            Aside::DeferredRows => &mut self.deferred,
        };
        while select.step().map_err(failed)? {
            let mut decoder = Decoder(select.blob(1)?);
            let mut values = Vec::new();
            while !decoder.is_empty() {
                values.push(decoder.value()?);
            }
            each(select.i64(0), &values)?;
        }
        select.reset();
        Ok(clear.execute(&[]).map_err(failed)?)
    }
}
