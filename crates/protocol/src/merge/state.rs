//! What merging keeps in the database. Each table has a key and a value in postcard.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use syncline_base::change::{Object, ObjectKind, SchemaStep, Value};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::message::{Operation, Stamp, TransactionId, WriterBatch};
use super::tables::{Tables, Values};

/// The [stamps](super::stamps) of the rows that were written lately: in chunks, and one by one.
pub(crate) const RECENT: &str = "syncline_recent";
pub(crate) const STAMPS: &str = "syncline_row";
/// Each [`CellConflict`]. One that [expires](super::expiring) has a negative key, and is followed by its time.
pub const CONFLICTS: &str = "syncline_version";
/// Each [`Rejected`].
pub const REJECTED: &str = "syncline_rejected";
/// The ids of lost transactions that an operator has taken from [`REJECTED`], and of decisions that lost.
/// Their receipts must still say that they lost.
pub const DISCARDED: &str = "syncline_discarded";
/// For each epoch's tag, the last version that counts.
pub const ORIGINS: &str = "syncline_origin";
/// The progress of all writers, this one's own cursor, the marks on tables and columns, and the [notes](super::notes).
pub const WRITERS: &str = "syncline_writer";
/// This writer's batches, and how to undo those that were repeated.
pub(crate) const OUTBOX: &str = "syncline_outbox";
pub(crate) const UNDO: &str = "syncline_undo";

/// The ids of rejected transactions lie above those of a node's own held commits, and fit a JavaScript number.
pub const FIRST_REJECTED: i64 = 1 << 52;

pub(super) const DECIDED_MEANWHILE: &str =
    "it replays a held transaction that was replayed or discarded meanwhile";

pub(super) fn create_tables(tables: &mut dyn Tables) -> Result<()> {
    for name in [RECENT, STAMPS, CONFLICTS, REJECTED, DISCARDED, ORIGINS, WRITERS, OUTBOX, UNDO] {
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

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::serialize_with_flavor(value, Vec::with_capacity(32)).expect("state is plain data")
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(broken)
}

/// A value, and what follows it. Release 0.2.0 stored no such annex, which gives its default.
pub(super) fn decode_with_annex<T: DeserializeOwned, A: DeserializeOwned + Default>(
    bytes: &[u8],
) -> Result<(T, A)> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(broken)?;
    let annex = if rest.is_empty() { A::default() } else { decode(rest)? };
    Ok((value, annex))
}

/// The same with a second annex, which release 0.3.0 did not store.
pub(super) fn decode_with_annexes<T, A, B>(bytes: &[u8]) -> Result<(T, A, B)>
where
    T: DeserializeOwned,
    A: DeserializeOwned + Default,
    B: DeserializeOwned + Default,
{
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(broken)?;
    let (first, second) =
        if rest.is_empty() { Default::default() } else { decode_with_annex(rest)? };
    Ok((value, first, second))
}

/// Reads a last field that older releases do not write.
pub(super) fn if_stored<'de, T, D>(rest: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + Default,
    D: Deserializer<'de>,
{
    Ok(T::deserialize(rest).unwrap_or_default())
}

pub fn broken(why: impl std::fmt::Display) -> Error {
    Error::unavailable(
        codes::MERGE_STATE_BROKEN,
        format!("this writer's tables do not match its merge state: {why}"),
    )
    .hint("run `syncline verify` here; `syncline resolve --keep peer` takes another writer's rows")
}

pub(super) fn value_of(mut row: Values) -> Vec<u8> {
    if let Some(Value::Blob(bytes)) = row.pop() { bytes } else { Vec::new() }
}

pub(super) fn read(tables: &mut dyn Tables, table: &str, key: u64) -> Result<Option<Vec<u8>>> {
    Ok(tables.get(table, &[Value::Integer(key as i64)])?.map(value_of))
}

pub fn load<T: DeserializeOwned>(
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

/// The row must be there.
pub(super) fn delete(tables: &mut dyn Tables, table: &str, key: u64) -> Result<()> {
    tables.put(table, Some(&[Value::Integer(key as i64), Value::Null]), None)
}

pub(super) fn replace(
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

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CellVersion {
    /// The default for a value from before the horizon.
    pub stamp: Stamp,
    pub value: Value,
    /// A writer has seen it once it has merged so many transactions.
    pub(crate) since: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CellConflict {
    pub table: String,
    pub key: Values,
    pub column: String,
    pub shown: CellVersion,
    pub others: Vec<CellVersion>,
}

/// A transaction that lost, or the part of it that did.
#[derive(Debug, Serialize, Deserialize)]
pub struct Rejected {
    pub reason: String,
    pub is_whole: bool,
    /// It has that one transaction.
    pub batch: WriterBatch,
}

impl Rejected {
    pub(crate) fn id(&self) -> i64 {
        rejected_id(self.batch.transactions[0].id)
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        &self.batch.transactions[0].operations
    }

    /// The part of an encoded one that all writers share: of two broken constraints, each SQLite may name another.
    pub(crate) fn without_reason(encoded: &[u8]) -> &[u8] {
        postcard::take_from_bytes::<&str>(encoded).map_or(encoded, |(_, rest)| rest)
    }

    /// False for a DELETE that took unseen changes with it: it has applied, and only those changes are held.
    pub fn has_lost(&self) -> bool {
        self.is_whole
            || self
                .batch
                .operations()
                .any(|it| matches!(it, Operation::Row { before: Some(_), .. }))
    }
}

pub fn rejected_id(id: TransactionId) -> i64 {
    FIRST_REJECTED | (xxh3_64(&encode(&id)) >> 12) as i64
}

pub fn conflict_id(table: &str, key: &[Value], column: &str) -> i64 {
    (xxh3_64(&encode(&(table, key, column))) >> 12) as i64
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StateKey {
    Conflict(i64),
    Expiring(i64),
    Rejected(i64),
    Discarded(i64),
}

impl StateKey {
    pub fn conflict(table: &str, key: &[Value], column: &str) -> StateKey {
        StateKey::Conflict(conflict_id(table, key, column))
    }

    pub fn expiring(table: &str, key: &[Value], column: &str) -> StateKey {
        StateKey::Expiring(conflict_id(table, key, column))
    }

    /// What an entry adds to the summary's digest.
    fn term(&self, value: &Option<Vec<u8>>) -> u128 {
        match (self, value) {
            (_, None) | (StateKey::Expiring(_), _) => 0,
            (StateKey::Discarded(id), Some(_)) => xxh3_128(&(!id).to_le_bytes()),
            (StateKey::Conflict(_), Some(value)) => xxh3_128(value),
            (StateKey::Rejected(_), Some(value)) => xxh3_128(Rejected::without_reason(value)),
        }
    }

    fn place(self) -> (&'static str, Value) {
        match self {
            StateKey::Conflict(id) => (CONFLICTS, Value::Integer(id)),
            StateKey::Expiring(id) => (CONFLICTS, Value::Integer(!id)),
            StateKey::Rejected(id) => (REJECTED, Value::Integer(id)),
            StateKey::Discarded(id) => (DISCARDED, Value::Integer(id)),
        }
    }
}

struct Cached {
    stored: Option<Vec<u8>>,
    current: Option<Vec<u8>>,
}

/// Changes to conflicts and held transactions that are not written yet. Those of unconfirmed transactions never are.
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
                let (table, key) = entry.key().place();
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
            None => self.cached(tables, *key)?.current.as_deref().map(decode).transpose(),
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
            let cached = self.cached(tables, key)?;
            digest = digest.wrapping_add(key.term(&value)).wrapping_sub(key.term(&cached.current));
            cached.current = value;
        }
        Ok(digest)
    }

    pub fn flush(self, tables: &mut dyn Tables) -> Result<()> {
        self.entries
            .into_iter()
            .try_for_each(|(key, it)| replace(tables, key.place(), it.stored, it.current))
    }
}
