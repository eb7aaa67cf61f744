//! Keeps a round's rows in the order of their keys: in memory, or in a temporary file once they are too large.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;

use rusqlite::{Connection, params};
use syncline_base::error::Result;

use crate::endpoint::sort::{failed, temporary};
use crate::endpoint::{Key, Range, Row, Sink};

const MAX_MEMORY_BYTES: usize = 32 << 20;
/// The memory that a row takes beyond its bytes.
const ROW_OVERHEAD: usize = 2 * size_of::<Entry>();

/// Tables are identified by their index in the write order.
#[derive(Default)]
pub(crate) struct RowStore {
    /// Empty once there is a file.
    memory: BTreeMap<usize, TableRows>,
    file: Option<Connection>,
    bytes: usize,
}

/// One table's rows in one buffer. Most arrive in order, so they are sorted only when a reader finds that necessary.
#[derive(Default)]
struct TableRows {
    bytes: Vec<u8>,
    entries: RefCell<Vec<Entry>>,
    is_unsorted: Cell<bool>,
}

/// Where a key and the row behind it are in the buffer.
#[derive(Clone, Copy)]
struct Entry {
    start: usize,
    key_end: usize,
    end: usize,
    is_removed: bool,
}

impl TableRows {
    fn key(&self, entry: &Entry) -> &[u8] {
        &self.bytes[entry.start..entry.key_end]
    }

    fn insert(&mut self, key: &[u8], row: &[u8]) {
        if self.entries.borrow().last().is_some_and(|last| key <= self.key(last)) {
            self.is_unsorted.set(true);
        }
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(row);
        let (key_end, end) = (start + key.len(), self.bytes.len());
        self.entries.get_mut().push(Entry { start, key_end, end, is_removed: false });
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        let found = self.sorted().binary_search_by(|entry| self.key(entry).cmp(key));
        found.is_ok_and(|at| !std::mem::replace(&mut self.entries.get_mut()[at].is_removed, true))
    }

    /// The newest entry of each key.
    fn sorted(&self) -> Ref<'_, Vec<Entry>> {
        if self.is_unsorted.take() {
            let mut entries = self.entries.borrow_mut();
            entries.sort_by(|a, b| self.key(a).cmp(self.key(b)).then(b.start.cmp(&a.start)));
            entries.dedup_by(|a, b| self.key(a) == self.key(b));
        }
        self.entries.borrow()
    }

    fn scan(
        &self,
        from: &[u8],
        visit: &mut impl FnMut(&[u8], &[u8]) -> Result<bool>,
    ) -> Result<()> {
        let entries = self.sorted();
        let first = entries.partition_point(|entry| self.key(entry) < from);
        for entry in entries[first..].iter().filter(|entry| !entry.is_removed) {
            if !visit(self.key(entry), &self.bytes[entry.key_end..entry.end])? {
                break;
            }
        }
        Ok(())
    }
}

impl RowStore {
    /// The memory that all rows would take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn insert(&mut self, at: usize, key: &[u8], row: &[u8]) -> Result<()> {
        self.bytes += key.len() + row.len() + ROW_OVERHEAD;
        if let Some(file) = &self.file {
            return insert_into(file, at, key, row);
        }
        self.memory.entry(at).or_default().insert(key, row);
        if self.bytes > MAX_MEMORY_BYTES { self.spill() } else { Ok(()) }
    }

    /// Returns whether there was such a row.
    pub fn remove(&mut self, at: usize, key: &[u8]) -> Result<bool> {
        let Some(file) = &self.file else {
            return Ok(self.memory.get_mut(&at).is_some_and(|rows| rows.remove(key)));
        };
        let mut delete =
            file.prepare_cached("DELETE FROM rows WHERE at = ? AND key = ?").map_err(failed)?;
        Ok(delete.execute(params![at as i64, key]).map_err(failed)? > 0)
    }

    fn spill(&mut self) -> Result<()> {
        let file =
            temporary("CREATE TABLE rows (at INTEGER, key BLOB, row BLOB, PRIMARY KEY (at, key))")?;
        for (at, rows) in std::mem::take(&mut self.memory) {
            rows.scan(&[], &mut |key, row| insert_into(&file, at, key, row).map(|()| true))?;
        }
        self.file = Some(file);
        Ok(())
    }

    pub fn get(&self, at: usize, key: &[u8]) -> Result<Option<Row>> {
        let mut found = None;
        self.scan(at, key, &mut |stored, row| {
            found = (stored == key).then(|| row.to_vec());
            Ok(false)
        })?;
        Ok(found)
    }

    /// Visits each key with its row, if there is one. Neighbouring rows share one search.
    pub fn each_of(
        &self,
        at: usize,
        mut keys: &[Key],
        mut visit: impl FnMut(&Key, Option<&[u8]>) -> Result<()>,
    ) -> Result<()> {
        while let Some(first) = keys.first() {
            let before = keys.len();
            self.scan(at, first, &mut |stored, row| match keys {
                [key, rest @ ..] if key == stored => {
                    keys = rest;
                    visit(key, Some(row)).map(|()| true)
                }
                _ => Ok(false),
            })?;
            if keys.len() == before {
                visit(first, None)?;
                keys = &keys[1..];
            }
        }
        Ok(())
    }

    /// Visits the rows of a range in ascending order.
    pub fn each(&self, at: usize, range: &Range, sink: &mut Sink<'_>) -> Result<()> {
        // No key is empty.
        let after = range.after.as_deref().unwrap_or_default();
        self.scan(at, after, &mut |key, row| {
            let is_within = !range.ends_before(key);
            if is_within && key != after {
                sink(key, row)?;
            }
            Ok(is_within)
        })
    }

    /// Visits the rows from a key on, as long as `visit` returns true.
    fn scan(
        &self,
        at: usize,
        from: &[u8],
        visit: &mut impl FnMut(&[u8], &[u8]) -> Result<bool>,
    ) -> Result<()> {
        let Some(file) = &self.file else {
            return self.memory.get(&at).map_or(Ok(()), |rows| rows.scan(from, visit));
        };
        let sql = "SELECT key, row FROM rows WHERE at = ? AND key >= ? ORDER BY key";
        let mut select = file.prepare_cached(sql).map_err(failed)?;
        let mut rows = select.query(params![at as i64, from]).map_err(failed)?;
        while let Some(row) = rows.next().map_err(failed)? {
            let bytes =
                |at: usize| row.get_ref(at).and_then(|it| Ok(it.as_blob()?)).map_err(failed);
            if !visit(bytes(0)?, bytes(1)?)? {
                break;
            }
        }
        Ok(())
    }
}

fn insert_into(file: &Connection, at: usize, key: &[u8], row: &[u8]) -> Result<()> {
    let mut insert = file.prepare_cached("REPLACE INTO rows VALUES (?, ?, ?)").map_err(failed)?;
    insert.execute(params![at as i64, key, row]).map(drop).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_in_any_order_find_their_rows_in_memory_and_in_the_file() {
        let mut store = RowStore::default();
        store.insert(0, &[4], b"replaced").unwrap();
        for (at, key) in [(0, 6), (0, 2), (0, 3), (0, 4), (0, 5), (0, 7), (1, 5), (1, 8)] {
            store.insert(at, &[key], &[key, key]).unwrap();
        }
        assert_eq!(
            [5, 5, 3, 1].map(|key| store.remove(0, &[key]).unwrap()),
            [true, false, true, false]
        );
        store.insert(0, &[3], &[3, 3]).unwrap();
        let keys = [1, 2, 3, 5, 6, 7, 8, 4, 4, 2, 6].map(|key| vec![key]);
        let expected =
            keys.clone().map(|key| ([2, 3, 4, 6, 7].contains(&key[0]).then(|| key.repeat(2)), key));
        for _ in 0..2 {
            let mut found = Vec::new();
            let visited = store.each_of(0, &keys, |key, row| {
                found.push((row.map(<[u8]>::to_vec), key.clone()));
                Ok(())
            });
            visited.unwrap();
            assert_eq!(found, expected);
            assert_eq!(keys.clone().map(|key| (store.get(0, &key).unwrap(), key)), expected);
            store.spill().unwrap();
        }
    }
}
