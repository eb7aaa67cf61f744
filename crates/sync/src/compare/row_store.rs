//! Keeps a round's rows in the order of their keys: in memory, or in a temporary file once they are too large.

use std::collections::BTreeMap;
use std::ops::Bound;

use rusqlite::{Connection, OptionalExtension, params};
use syncline_base::error::Result;

use crate::endpoint::sort::{failed, temporary};
use crate::endpoint::{Key, Range, Row, Sink};

const MAX_MEMORY_BYTES: usize = 32 << 20;
/// The memory that a row takes beyond its bytes.
const ROW_OVERHEAD: usize = 112;

/// Tables are identified by their index in the write order.
#[derive(Default)]
pub(crate) struct RowStore {
    /// Empty once there is a file.
    memory: BTreeMap<usize, BTreeMap<Key, Row>>,
    file: Option<Connection>,
    bytes: usize,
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
        self.memory.entry(at).or_default().insert(key.to_vec(), row.to_vec());
        if self.bytes > MAX_MEMORY_BYTES { self.spill() } else { Ok(()) }
    }

    /// Returns whether there was such a row.
    pub fn remove(&mut self, at: usize, key: &[u8]) -> Result<bool> {
        let Some(file) = &self.file else {
            return Ok(self.memory.get_mut(&at).and_then(|rows| rows.remove(key)).is_some());
        };
        let mut delete =
            file.prepare_cached("DELETE FROM rows WHERE at = ? AND key = ?").map_err(failed)?;
        Ok(delete.execute(params![at as i64, key]).map_err(failed)? > 0)
    }

    fn spill(&mut self) -> Result<()> {
        let file =
            temporary("CREATE TABLE rows (at INTEGER, key BLOB, row BLOB, PRIMARY KEY (at, key))")?;
        for (at, rows) in std::mem::take(&mut self.memory) {
            for (key, row) in rows {
                insert_into(&file, at, &key, &row)?;
            }
        }
        self.file = Some(file);
        Ok(())
    }

    pub fn get(&self, at: usize, key: &[u8]) -> Result<Option<Row>> {
        let Some(file) = &self.file else {
            return Ok(self.memory.get(&at).and_then(|rows| rows.get(key)).cloned());
        };
        let mut select =
            file.prepare_cached("SELECT row FROM rows WHERE at = ? AND key = ?").map_err(failed)?;
        select.query_row(params![at as i64, key], |row| row.get(0)).optional().map_err(failed)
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
            let Some(rows) = self.memory.get(&at) else { return Ok(()) };
            for (key, row) in rows.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)) {
                if !visit(key, row)? {
                    break;
                }
            }
            return Ok(());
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
        for (at, key) in [(0, 2), (0, 3), (0, 4), (0, 6), (0, 7), (1, 5), (1, 8)] {
            store.insert(at, &[key], &[key, key]).unwrap();
        }
        let keys = [1, 2, 3, 5, 6, 7, 8, 4, 4, 2, 6].map(|key| vec![key]);
        let expected = keys.clone().map(|key| (store.get(0, &key).unwrap(), key));
        for _ in 0..2 {
            let mut found = Vec::new();
            let visited = store.each_of(0, &keys, |key, row| {
                found.push((row.map(<[u8]>::to_vec), key.clone()));
                Ok(())
            });
            visited.unwrap();
            assert_eq!(found, expected);
            store.spill().unwrap();
        }
    }
}
