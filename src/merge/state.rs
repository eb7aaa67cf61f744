//! What merging keeps in the database. Each table has a key and a value in postcard.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::message::{Stamp, TransactionId, WriterBatch};
use super::tables::{Tables, Values};
use crate::change::{Encoder, Object, ObjectKind, SchemaStep, Value};
use crate::error::{Error, Result};

/// [`RowStamps`] of the rows that were written lately.
pub(crate) const STAMPS: &str = "syncline_row";
/// Each [`CellConflict`].
pub(crate) const CONFLICTS: &str = "syncline_version";
/// Each [`Rejected`].
pub(crate) const REJECTED: &str = "syncline_rejected";
/// For each epoch's tag, the last version that counts.
pub(crate) const ORIGINS: &str = "syncline_origin";
/// The progress of all writers, and this one's own cursor.
pub(crate) const WRITERS: &str = "syncline_writer";
/// This writer's batches, and how to undo those that were repeated.
pub(crate) const OUTBOX: &str = "syncline_outbox";
pub(crate) const UNDO: &str = "syncline_undo";

/// The ids of rejected transactions lie above those of a node's own held commits, and fit a JavaScript number.
pub(crate) const FIRST_REJECTED: i64 = 1 << 52;

pub(super) fn create_tables(tables: &mut dyn Tables) -> Result<()> {
    for name in [STAMPS, CONFLICTS, REJECTED, ORIGINS, WRITERS, OUTBOX, UNDO] {
        let (key, end) = if name == STAMPS { ("BLOB", " WITHOUT ROWID") } else { ("INTEGER", "") };
        if tables.layout(name)?.is_none() {
            let sql = format!("CREATE TABLE {name} (key {key} PRIMARY KEY, value BLOB){end}");
            tables.change_schema(&SchemaStep::Create(Object {
                kind: ObjectKind::Table,
                name: name.into(),
                table: name.into(),
                sql,
            }))?;
        }
    }
    Ok(())
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, Vec::with_capacity(32)).expect("state is plain data")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(broken)
}

pub(crate) fn broken(why: impl std::fmt::Display) -> Error {
    Error::unavailable(
        "MERGE_STATE_BROKEN",
        format!("this writer's tables are not as merging left them: {why}"),
    )
    .hint("run `syncline verify` here; `syncline resolve --keep peer` takes another writer's rows")
}

pub(super) fn value_of(mut row: Values) -> Vec<u8> {
    if let Some(Value::Blob(bytes)) = row.pop() { bytes } else { Vec::new() }
}

pub(super) fn read(tables: &mut dyn Tables, table: &str, key: u64) -> Result<Option<Vec<u8>>> {
    Ok(tables.get(table, &[Value::Integer(key as i64)])?.map(value_of))
}

pub(crate) fn load<T: DeserializeOwned>(
    tables: &mut dyn Tables,
    table: &str,
    key: u64,
) -> Result<Option<T>> {
    read(tables, table, key)?.as_deref().map(decode).transpose()
}

/// Writes nothing if the value is there already.
pub(super) fn write(
    tables: &mut dyn Tables,
    table: &str,
    key: u64,
    value: Option<Vec<u8>>,
) -> Result<()> {
    let stored = read(tables, table, key)?;
    replace(tables, (table, Value::Integer(key as i64)), stored, value)
}

fn replace(
    tables: &mut dyn Tables,
    (table, key): (&str, Value),
    old: Option<Vec<u8>>,
    new: Option<Vec<u8>>,
) -> Result<()> {
    if old == new {
        return Ok(());
    }
    let (before, after) =
        (old.map(|old| [key.clone(), Value::Blob(old)]), new.map(|new| [key, Value::Blob(new)]));
    tables.put(table, before.as_ref().map(|row| &row[..]), after.as_ref().map(|row| &row[..]))
}

/// A row without stamps is older than the horizon.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct RowStamps {
    pub inserted: Stamp,
    /// By the hash of the column's name.
    pub columns: BTreeMap<u32, Stamp>,
}

impl RowStamps {
    pub fn newest(&self) -> u64 {
        self.columns.values().fold(self.inserted.at, |newest, stamp| newest.max(stamp.at))
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct CellVersion {
    /// The default for a value from before the horizon.
    pub stamp: Stamp,
    pub value: Value,
    /// A writer has seen it once it has merged so many transactions.
    pub since: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct CellConflict {
    pub table: String,
    pub key: Values,
    pub column: String,
    pub shown: CellVersion,
    pub others: Vec<CellVersion>,
}

/// A transaction that lost, or the part of it that did.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rejected {
    pub reason: String,
    pub is_whole: bool,
    /// It has that one transaction.
    pub batch: WriterBatch,
}

pub(crate) fn rejected_id(id: TransactionId) -> i64 {
    FIRST_REJECTED | (xxh3_64(&encode(&id)) >> 12) as i64
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StateKey {
    Stamps(Vec<u8>),
    Conflict(i64),
    Rejected(i64),
}

impl StateKey {
    /// Integers are big-endian, so that the stamps of consecutive rows share a page.
    pub fn stamps(table: &str, key: &[Value]) -> StateKey {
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
        StateKey::Stamps(encoder.0)
    }

    pub fn conflict(table: &str, key: &[Value], column: &str) -> StateKey {
        StateKey::Conflict((xxh3_64(&encode(&(table, key, column))) >> 12) as i64)
    }

    /// What an entry adds to the summary's digest.
    fn term(&self, value: &Option<Vec<u8>>) -> u128 {
        match (self, value) {
            // Each writer deletes stamps at its own time.
            (_, None) | (StateKey::Stamps(_), _) => 0,
            (StateKey::Conflict(_), Some(value)) => xxh3_128(value),
            // Not the reason: of two broken constraints, each writer's SQLite may name another.
            (StateKey::Rejected(id), Some(_)) => xxh3_128(&id.to_le_bytes()),
        }
    }

    fn place(self) -> (&'static str, Value) {
        match self {
            StateKey::Stamps(key) => (STAMPS, Value::Blob(key)),
            StateKey::Conflict(id) => (CONFLICTS, Value::Integer(id)),
            StateKey::Rejected(id) => (REJECTED, Value::Integer(id)),
        }
    }
}

struct Cached {
    stored: Option<Vec<u8>>,
    current: Option<Vec<u8>>,
}

/// Changes to the state that are not written yet. Those of unconfirmed transactions never are.
#[derive(Default)]
pub(super) struct Overlay {
    entries: BTreeMap<StateKey, Cached>,
    /// The open transaction's.
    open: BTreeMap<StateKey, Option<Vec<u8>>>,
}

impl Overlay {
    fn cached(&mut self, tables: &mut dyn Tables, key: StateKey) -> Result<&mut Cached> {
        Ok(match self.entries.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let (table, key) = entry.key().clone().place();
                let stored = tables.get(table, &[key])?.map(value_of);
                entry.insert(Cached { current: stored.clone(), stored })
            }
        })
    }

    pub fn get<T: DeserializeOwned>(
        &mut self,
        tables: &mut dyn Tables,
        key: &StateKey,
    ) -> Result<Option<T>> {
        match self.open.get(key) {
            Some(value) => value.as_deref().map(decode).transpose(),
            None => self.cached(tables, key.clone())?.current.as_deref().map(decode).transpose(),
        }
    }

    pub fn set(&mut self, key: StateKey, value: &impl Serialize) {
        self.open.insert(key, Some(encode(value)));
    }

    pub fn remove(&mut self, key: StateKey) {
        self.open.insert(key, None);
    }

    pub fn roll_back(&mut self) {
        self.open.clear();
    }

    /// Returns what the transaction adds to the summary's digest.
    pub fn commit(&mut self, tables: &mut dyn Tables) -> Result<u128> {
        let mut digest = 0u128;
        while let Some((key, value)) = self.open.pop_first() {
            let cached = self.cached(tables, key.clone())?;
            digest = digest.wrapping_add(key.term(&value)).wrapping_sub(key.term(&cached.current));
            cached.current = value;
        }
        Ok(digest)
    }

    /// Returns how many entries there were.
    pub fn flush(self, tables: &mut dyn Tables) -> Result<usize> {
        let count = self.entries.len();
        self.entries
            .into_iter()
            .try_for_each(|(key, it)| replace(tables, key.place(), it.stored, it.current))?;
        Ok(count)
    }
}
