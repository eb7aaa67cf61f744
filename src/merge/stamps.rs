//! When rows were inserted, and when their columns were written.
//!
//! Most stamps fall behind the horizon within seconds, and a table row for each would cost more than the write that it
//! describes. So recent stamps are looked up in memory, and stored as one *chunk* for each round. Only when the horizon
//! waits, and memory is full, do the oldest chunks spill into a table with a row for each stamp.
//!
//! ```text
//! round ─► memory, and a row of RECENT ─► behind the horizon: gone
//!                                      └► memory is full: rows of STAMPS ─► behind the horizon: swept
//! ```
//!
//! A stamp behind the horizon decides nothing, so each writer may forget it at its own time. But a later entry can have
//! an earlier time than the one that it replaces. That is why chunks retire in order, and delete what they have hidden.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::message::Stamp;
use super::state::{self, RECENT, STAMPS};
use super::tables::{Tables, Values};
use crate::change::{Encoder, Value};
use crate::error::Result;

/// Stored bytes of the chunks that stay in memory: about 250,000 stamps.
const RECENT_BYTES: usize = 8 << 20;
const CHUNK_ROWS: usize = 4096;
/// Beyond twice the stamps that it wrote, a round retires about so many, and sweeps so many.
const RETIRED: usize = 4096;
const SWEPT: usize = 512;

/// The default is that of a row from before the horizon.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RowStamps {
    pub inserted: Stamp,
    /// By the hash of the column's name.
    pub columns: BTreeMap<u32, Stamp>,
}

impl RowStamps {
    fn newest(&self) -> u64 {
        self.columns.values().fold(self.inserted.at, |newest, stamp| newest.max(stamp.at))
    }
}

/// A table's name and a primary key.
pub(crate) type RowKey = Arc<[u8]>;

/// Integers are big-endian, so that the stamps of consecutive rows share a page.
pub(crate) fn row_key(table: &str, key: &[Value]) -> RowKey {
    let mut encoder = Encoder(Vec::with_capacity(table.len() + 16));
    encoder.bytes(table.as_bytes());
    for value in key {
        match value {
            Value::Integer(number) => {
                encoder.0.extend([u8::MAX].into_iter().chain(number.to_be_bytes()))
            }
            other => encoder.value(other.as_ref()),
        }
    }
    encoder.0.into()
}

struct RecentStamps {
    stamps: RowStamps,
    /// The last chunk that has the row; none until it is saved.
    chunk: Option<u64>,
}

/// What is kept in memory of a row of [`RECENT`].
#[derive(Default)]
struct StampChunk {
    number: u64,
    newest: u64,
    bytes: usize,
    rows: Vec<RowKey>,
}

#[derive(Default)]
pub(crate) struct Stamps {
    /// Chunks spill beyond so many bytes. It changes no result.
    pub most_bytes: usize,
    bytes: usize,
    recent: HashMap<RowKey, RecentStamps>,
    chunks: VecDeque<StampChunk>,
    /// The rows that were set since the last save, with what they had before.
    unsaved: Vec<(RowKey, Option<RecentStamps>)>,
    /// Whether [`STAMPS`] may have rows.
    has_spilled: bool,
    /// The horizon at which the last pass over [`STAMPS`] began, and its place while it is under way.
    swept_to: u64,
    sweeping: Option<Values>,
}

impl Stamps {
    pub(crate) fn load(tables: &mut dyn Tables) -> Result<Stamps> {
        let has_spilled = !tables.scan(STAMPS, None, 1)?.is_empty();
        let mut all = Stamps { most_bytes: RECENT_BYTES, has_spilled, ..Stamps::default() };
        for row in tables.scan(RECENT, None, usize::MAX)? {
            let [Value::Integer(number), Value::Blob(bytes)] = &row[..] else { continue };
            let mut chunk =
                StampChunk { number: *number as u64, bytes: bytes.len(), ..StampChunk::default() };
            for (key, stamps) in state::decode::<Vec<(Vec<u8>, RowStamps)>>(bytes)? {
                let key = RowKey::from(key);
                chunk.newest = chunk.newest.max(stamps.newest());
                chunk.rows.push(key.clone());
                all.recent.insert(key, RecentStamps { stamps, chunk: Some(chunk.number) });
            }
            all.bytes += chunk.bytes;
            all.chunks.push_back(chunk);
        }
        Ok(all)
    }

    pub(crate) fn get(&self, tables: &mut dyn Tables, row: &RowKey) -> Result<RowStamps> {
        if let Some(recent) = self.recent.get(row) {
            return Ok(recent.stamps.clone());
        }
        self.spilled(tables, row)?.as_deref().map_or(Ok(RowStamps::default()), state::decode)
    }

    fn spilled(&self, tables: &mut dyn Tables, row: &RowKey) -> Result<Option<Vec<u8>>> {
        if !self.has_spilled {
            return Ok(None);
        }
        Ok(tables.get(STAMPS, &[Value::Blob(row.to_vec())])?.map(state::value_of))
    }

    pub(crate) fn set(&mut self, row: RowKey, stamps: RowStamps) {
        let former = self.recent.insert(row.clone(), RecentStamps { stamps, chunk: None });
        self.unsaved.push((row, former));
    }

    /// A place to [roll back](Self::roll_back) to, until the next save.
    pub(crate) fn mark(&self) -> usize {
        self.unsaved.len()
    }

    pub(crate) fn roll_back(&mut self, mark: usize) {
        for (row, former) in self.unsaved.drain(mark..).rev() {
            match former {
                Some(former) => self.recent.insert(row, former),
                None => self.recent.remove(&row),
            };
        }
    }

    /// Stores what was set, and forgets some of what is behind the horizon.
    pub(crate) fn save(&mut self, tables: &mut dyn Tables, horizon: u64) -> Result<()> {
        let unsaved = std::mem::take(&mut self.unsaved);
        for rows in unsaved.chunks(CHUNK_ROWS) {
            self.append_chunk(tables, rows.iter().map(|(row, _)| row))?;
        }
        let mut budget = RETIRED + 2 * unsaved.len();
        while (self.bytes > self.most_bytes || (budget > 0 && self.can_retire(horizon)))
            && let Some(chunk) = self.chunks.pop_front()
        {
            budget = budget.saturating_sub(chunk.rows.len() + 16);
            self.retire(tables, chunk, horizon)?;
        }
        self.sweep(tables, horizon, SWEPT + 2 * unsaved.len())
    }

    /// Whether another save would forget more.
    pub(crate) fn is_sweeping(&self, horizon: u64) -> bool {
        self.sweeping.is_some() || self.can_retire(horizon)
    }

    fn can_retire(&self, horizon: u64) -> bool {
        self.chunks.front().is_some_and(|chunk| chunk.newest <= horizon)
    }

    fn append_chunk<'a>(
        &mut self,
        tables: &mut dyn Tables,
        rows: impl Iterator<Item = &'a RowKey>,
    ) -> Result<()> {
        let number = self.chunks.back().map_or(0, |last| last.number + 1);
        let (mut chunk, mut entries) = (StampChunk { number, ..StampChunk::default() }, Vec::new());
        for row in rows {
            if let Some(recent) = self.recent.get_mut(row).filter(|it| it.chunk.is_none()) {
                recent.chunk = Some(number);
                chunk.newest = chunk.newest.max(recent.stamps.newest());
                chunk.rows.push(row.clone());
                entries.push((&row[..], recent.stamps.clone()));
            }
        }
        if entries.is_empty() {
            return Ok(());
        }
        let bytes = state::encode(&entries);
        chunk.bytes = bytes.len();
        self.bytes += chunk.bytes;
        self.chunks.push_back(chunk);
        state::replace(tables, (RECENT, Value::Integer(number as i64)), None, Some(bytes))
    }

    /// Moves the stamps that no later chunk has replaced to [`STAMPS`], unless they are behind the horizon.
    fn retire(&mut self, tables: &mut dyn Tables, chunk: StampChunk, horizon: u64) -> Result<()> {
        for row in chunk.rows {
            let Entry::Occupied(entry) = self.recent.entry(row) else { continue };
            if entry.get().chunk != Some(chunk.number) {
                continue;
            }
            let (row, RecentStamps { stamps, .. }) = entry.remove_entry();
            let kept = (stamps.newest() > horizon).then(|| state::encode(&stamps));
            let hidden = self.spilled(tables, &row)?;
            if hidden != kept {
                self.has_spilled = true;
                state::replace(tables, (STAMPS, Value::Blob(row.to_vec())), hidden, kept)?;
            }
        }
        self.bytes -= chunk.bytes;
        state::delete(tables, RECENT, chunk.number)
    }

    fn sweep(&mut self, tables: &mut dyn Tables, horizon: u64, budget: usize) -> Result<()> {
        let is_swept =
            self.sweeping.is_none() && std::mem::replace(&mut self.swept_to, horizon) == horizon;
        if is_swept || !self.has_spilled {
            return Ok(());
        }
        let rows = tables.scan(STAMPS, self.sweeping.as_deref(), budget)?;
        self.has_spilled = self.sweeping.is_some() || !rows.is_empty();
        self.sweeping = rows.get(budget - 1).map(|last| last[..1].to_vec());
        for row in rows {
            if let Value::Blob(stamps) = &row[1]
                && state::decode::<RowStamps>(stamps)?.newest() <= horizon
            {
                tables.put(STAMPS, Some(&row), None)?;
            }
        }
        Ok(())
    }
}
