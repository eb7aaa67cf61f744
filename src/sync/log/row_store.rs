//! Keeps a round's rows in the order of their keys: in memory, or in a temporary file once they are too large.

use std::collections::BTreeMap;
use std::ops::Bound;

use rusqlite::{Connection, OptionalExtension, params};

use crate::endpoint::sort::{failed, temporary};
use crate::endpoint::{Key, Range, Row, Sink};
use crate::error::Result;

const MAX_MEMORY_BYTES: usize = 32 << 20;
/// The memory that a row takes beyond its bytes.
const ROW_OVERHEAD: usize = 112;

/// Tables are identified by their index in the write order.
#[derive(Default)]
pub(super) struct RowStore {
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

    /// Visits the rows of a range in ascending order.
    pub fn each(&self, at: usize, range: &Range, sink: &mut Sink<'_>) -> Result<()> {
        // No key is empty.
        let after = range.after.as_deref().unwrap_or_default();
        let Some(file) = &self.file else {
            let Some(rows) = self.memory.get(&at) else { return Ok(()) };
            return rows
                .range::<[u8], _>((Bound::Excluded(after), Bound::Unbounded))
                .take_while(|(key, _)| !range.ends_before(key))
                .try_for_each(|(key, row)| sink(key, row));
        };
        let sql = "SELECT key, row FROM rows WHERE at = ? AND key > ? ORDER BY key";
        let mut select = file.prepare_cached(sql).map_err(failed)?;
        let mut rows = select.query(params![at as i64, after]).map_err(failed)?;
        while let Some(row) = rows.next().map_err(failed)? {
            let bytes =
                |at: usize| row.get_ref(at).and_then(|it| Ok(it.as_blob()?)).map_err(failed);
            if range.ends_before(bytes(0)?) {
                break;
            }
            sink(bytes(0)?, bytes(1)?)?;
        }
        Ok(())
    }
}

fn insert_into(file: &Connection, at: usize, key: &[u8], row: &[u8]) -> Result<()> {
    let mut insert = file.prepare_cached("REPLACE INTO rows VALUES (?, ?, ?)").map_err(failed)?;
    insert.execute(params![at as i64, key, row]).map(drop).map_err(failed)
}
