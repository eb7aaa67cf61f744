//! When rows were inserted, when their columns were written, and the [marks](super::marks) on their keys.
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
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use syncline_base::change::identity::Identity;
use syncline_base::change::{Encoder, Value};
use syncline_base::error::Result;

use super::marks::{Mark, MarkKind, SchemaMarks};
use super::message::{Stamp, name_hash};
use super::state::{self, RECENT, STAMPS, WRITERS};
use super::tables::{Tables, Values};

/// Stored bytes of the chunks that stay in memory: about 150,000 stamps.
const RECENT_BYTES: usize = 8 << 20;
const CHUNK_ROWS: usize = 4096;
/// Beyond twice the stamps that it wrote, a round retires about so many, and sweeps so many.
const RETIRED: usize = 4096;
const SWEPT: usize = 512;

/// The row of [`WRITERS`].
pub(super) const SCHEMA_MARKS_KEY: u64 = 2;

/// Stamps up to a time, and marks up to a place in the stream, decide nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Horizon {
    pub time: u64,
    pub place: u64,
}

impl Horizon {
    fn covers(self, other: Horizon) -> bool {
        other.time <= self.time && other.place <= self.place
    }

    fn raise(&mut self, other: Horizon) {
        self.time = self.time.max(other.time);
        self.place = self.place.max(other.place);
    }
}

/// The default is that of a row from before the horizon.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RowStamps {
    pub inserted: Stamp,
    /// By the hash of the column's name.
    pub columns: BTreeMap<u32, Stamp>,
    /// Stored in an annex.
    #[serde(skip)]
    pub marks: Vec<Mark>,
}

impl RowStamps {
    pub fn of(&self, column: &str) -> Stamp {
        self.columns.get(&name_hash(column)).copied().unwrap_or(self.inserted)
    }

    /// The horizon from which on it may be forgotten.
    fn newest(&self) -> Horizon {
        Horizon {
            time: self
                .columns
                .values()
                .fold(self.inserted.at, |newest, stamp| newest.max(stamp.at)),
            place: self.marks.iter().map(|mark| mark.place).max().unwrap_or(0),
        }
    }

    fn decode(bytes: &[u8]) -> Result<RowStamps> {
        let (stamps, marks) = state::decode_with_annex(bytes)?;
        Ok(RowStamps { marks, ..stamps })
    }
}

/// A table's name and a primary key.
pub type RowKey = Arc<[u8]>;

pub(crate) fn row_key(table: &str, key: &[Value]) -> RowKey {
    let mut encoder = begin_key(table);
    for value in key {
        append_to_key(&mut encoder, value);
    }
    encoder.0.into()
}

/// Equal for all rows that have, or refer to, what the database takes for one key. None if a value is NULL.
pub fn identity_key(identity: &Identity, row: &[Value]) -> Option<RowKey> {
    let mut encoder = begin_key(&identity.name);
    for column in &identity.columns {
        match &*column.canonical(row) {
            Value::Null => return None,
            value => append_to_key(&mut encoder, value),
        }
    }
    Some(encoder.0.into())
}

fn begin_key(name: &str) -> Encoder {
    let mut encoder = Encoder(Vec::with_capacity(name.len() + 16));
    encoder.bytes(name.as_bytes());
    encoder
}

/// Integers are big-endian, so that the stamps of consecutive rows share a page.
fn append_to_key(encoder: &mut Encoder, value: &Value) {
    match value {
        Value::Integer(number) => {
            encoder.0.extend([u8::MAX].into_iter().chain(number.to_be_bytes()))
        }
        other => encoder.value(other.as_ref()),
    }
}

/// A state to [roll back](Stamps::roll_back) to, until the next save.
pub(crate) struct StampsSavepoint {
    unsaved: usize,
    schema: Arc<SchemaMarks>,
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
    newest: Horizon,
    bytes: usize,
    rows: Vec<RowKey>,
}

#[derive(Default)]
pub struct Stamps {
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
    swept_to: Horizon,
    sweeping: Option<Values>,
    /// They are few and seldom change, so a change copies them.
    schema: Arc<SchemaMarks>,
    saved_schema: Arc<SchemaMarks>,
}

impl Stamps {
    pub(crate) fn load(tables: &mut dyn Tables) -> Result<Stamps> {
        let has_spilled = !tables.scan(STAMPS, None, 1)?.is_empty();
        let mut all = Stamps { most_bytes: RECENT_BYTES, has_spilled, ..Stamps::default() };
        all.schema = Arc::new(state::load(tables, WRITERS, SCHEMA_MARKS_KEY)?.unwrap_or_default());
        all.saved_schema = all.schema.clone();
        for row in tables.scan(RECENT, None, usize::MAX)? {
            let [Value::Integer(number), Value::Blob(bytes)] = &row[..] else { continue };
            let mut chunk =
                StampChunk { number: *number as u64, bytes: bytes.len(), ..StampChunk::default() };
            let (entries, marks): (Vec<(Vec<u8>, RowStamps)>, Vec<_>) =
                state::decode_with_annex(bytes)?;
            let mut marks = marks.into_iter();
            for (key, mut stamps) in entries {
                stamps.marks = marks.next().unwrap_or_default();
                let key = RowKey::from(key);
                chunk.newest.raise(stamps.newest());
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
        self.spilled(tables, row)?.as_deref().map_or(Ok(RowStamps::default()), RowStamps::decode)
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

    pub(super) fn schema_marks(&self) -> &SchemaMarks {
        &self.schema
    }

    pub(super) fn schema_marks_mut(&mut self) -> &mut SchemaMarks {
        Arc::make_mut(&mut self.schema)
    }

    pub(crate) fn savepoint(&self) -> StampsSavepoint {
        StampsSavepoint { unsaved: self.unsaved.len(), schema: self.schema.clone() }
    }

    /// The keys that the transaction at `place`, which began at `savepoint`, has given to rows.
    pub(super) fn born_since(&self, savepoint: &StampsSavepoint, place: u64) -> BTreeSet<RowKey> {
        let is_birth = |mark: &Mark| mark.kind == MarkKind::Born && mark.place == place;
        let keys = self.unsaved[savepoint.unsaved..].iter().map(|(key, _)| key);
        keys.filter(|key| self.recent[*key].stamps.marks.iter().any(is_birth)).cloned().collect()
    }

    pub(crate) fn roll_back(&mut self, savepoint: StampsSavepoint) {
        self.schema = savepoint.schema;
        for (row, former) in self.unsaved.drain(savepoint.unsaved..).rev() {
            match former {
                Some(former) => self.recent.insert(row, former),
                None => self.recent.remove(&row),
            };
        }
    }

    /// Stores what was set, and forgets some of what is behind the horizon.
    pub(crate) fn save(&mut self, tables: &mut dyn Tables, horizon: Horizon) -> Result<()> {
        if !Arc::ptr_eq(&self.schema, &self.saved_schema) && !self.schema.is_empty() {
            state::write(tables, WRITERS, SCHEMA_MARKS_KEY, Some(state::encode(&*self.schema)))?;
            self.saved_schema = self.schema.clone();
        }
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
    pub(crate) fn is_sweeping(&self, horizon: Horizon) -> bool {
        self.sweeping.is_some() || self.can_retire(horizon)
    }

    fn can_retire(&self, horizon: Horizon) -> bool {
        self.chunks.front().is_some_and(|chunk| horizon.covers(chunk.newest))
    }

    fn append_chunk<'a>(
        &mut self,
        tables: &mut dyn Tables,
        rows: impl Iterator<Item = &'a RowKey>,
    ) -> Result<()> {
        let number = self.chunks.back().map_or(0, |last| last.number + 1);
        let mut chunk = StampChunk { number, ..StampChunk::default() };
        for row in rows {
            if let Some(recent) = self.recent.get_mut(row).filter(|it| it.chunk.is_none()) {
                recent.chunk = Some(number);
                chunk.newest.raise(recent.stamps.newest());
                chunk.rows.push(row.clone());
            }
        }
        if chunk.rows.is_empty() {
            return Ok(());
        }
        let entries: Vec<_> =
            chunk.rows.iter().map(|row| (&row[..], &self.recent[row].stamps)).collect();
        let marks: Vec<_> = entries.iter().map(|(_, stamps)| &stamps.marks).collect();
        let bytes = state::encode(&(&entries, marks));
        chunk.bytes = bytes.len();
        self.bytes += chunk.bytes;
        self.chunks.push_back(chunk);
        state::replace(tables, (RECENT, Value::Integer(number as i64)), None, Some(bytes))
    }

    /// Moves the stamps that no later chunk has replaced to [`STAMPS`], unless they are behind the horizon.
    fn retire(
        &mut self,
        tables: &mut dyn Tables,
        chunk: StampChunk,
        horizon: Horizon,
    ) -> Result<()> {
        for row in chunk.rows {
            let Entry::Occupied(entry) = self.recent.entry(row) else { continue };
            if entry.get().chunk != Some(chunk.number) {
                continue;
            }
            let (row, RecentStamps { stamps, .. }) = entry.remove_entry();
            let kept = (!horizon.covers(stamps.newest()))
                .then(|| state::encode(&(&stamps, &stamps.marks)));
            let hidden = self.spilled(tables, &row)?;
            if hidden != kept {
                self.has_spilled = true;
                state::replace(tables, (STAMPS, Value::Blob(row.to_vec())), hidden, kept)?;
            }
        }
        self.bytes -= chunk.bytes;
        state::delete(tables, RECENT, chunk.number)
    }

    fn sweep(&mut self, tables: &mut dyn Tables, horizon: Horizon, budget: usize) -> Result<()> {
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
                && horizon.covers(RowStamps::decode(stamps)?.newest())
            {
                tables.put(STAMPS, Some(&row), None)?;
            }
        }
        Ok(())
    }
}
