//! What a writer remembers about held transactions, so that a later replay finds the rows that their writers saw.
//!
//! Marks vanish behind the horizon within seconds, but a transaction may stay held for weeks. Notes last until nothing is
//! held. They only advise the writer that plans a replay: no verdict and no digest depends on them. They are the rows of
//! [`WRITERS`] with negative keys, which older releases neither read nor copy.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use syncline_base::change::Value;
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::message::{Sight, TransactionId, WriterBatch, name_hash};
use super::state::{self, WRITERS};
use super::tables::{Tables, Values};

/// Notes are copied and deleted in pages of so many.
const PAGE_ROWS: usize = 1024;

/// The hash of a row's key, of a UNIQUE value, or of a table's name.
pub(super) type KeyHash = u64;

/// Tells apart the rows that have had one key. It is the id under which the transaction that gave the row this key is, or
/// would have been, held. The row that had the key before the key was watched has 0.
pub(super) type RowOrigin = i64;

/// What the writer of a held transaction saw under a key.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum SeenRow {
    Known(RowOrigin),
    /// The work of another held transaction.
    FromHeld(i64),
    /// This row or an earlier one: the marks that could tell were gone.
    Probably(RowOrigin),
    /// A row that had already lost the key to another row.
    Replaced,
    /// As `FromHeld`, but the writer had read messages that the stream has lost, and may have undone that work already.
    ProbablyFromHeld(i64),
}

impl SeenRow {
    pub fn is_guess(&self) -> bool {
        matches!(self, SeenRow::Probably(_) | SeenRow::ProbablyFromHeld(_))
    }
}

/// About one held transaction.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct EntryNote {
    /// The hash of its writer's name.
    pub writer: u32,
    /// The time that counted for it, and its number in the stream. The number is 0 if an older release held it.
    pub at: u64,
    pub place: u64,
    /// What its writer had seen, as far as the marks on tables and columns need it.
    pub seen: u64,
    pub sight: Sight,
    pub rows: BTreeMap<KeyHash, SeenRow>,
    /// The held transactions whose rows and tables it uses, each with such a key.
    pub causes: BTreeSet<(i64, KeyHash)>,
    /// As in [`KeyUse`](super::key_use::KeyUse).
    pub frees: BTreeSet<KeyHash>,
    pub takes: BTreeSet<KeyHash>,
    /// What a stored transaction lacks of its evidence and its table headers.
    pub ignoring: BTreeSet<usize>,
    pub fired: BTreeSet<usize>,
    pub together: Vec<Vec<Vec<String>>>,
}

/// About a key that a held transaction uses.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct KeyNote {
    /// The row that has the key, or had it last.
    pub row: RowOrigin,
    /// The columns of that row, by the hashes of their names.
    pub written: BTreeMap<u32, ColumnNote>,
    /// For each epoch, the place where it last gave the key to a row. Marks keep only the last of all.
    pub births: BTreeMap<u64, u64>,
}

/// About the writes to one column of a watched row.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct ColumnNote {
    /// When it was last written. A replayed value has the time of its held transaction.
    pub at: u64,
    /// Of the last write, unless that was a decision or nothing tells.
    author: Option<Author>,
    /// After this time, only that author's writer has written the column.
    alone_since: u64,
}

impl ColumnNote {
    pub fn written_at(at: u64) -> ColumnNote {
        ColumnNote { at, author: None, alone_since: at }
    }

    pub fn add_write(&mut self, at: u64, author: Option<&Author>) {
        let is_same_writer =
            self.author.as_ref().zip(author).is_some_and(|(old, new)| old.writer == new.writer);
        if !is_same_writer || at < self.at {
            self.alone_since = self.alone_since.max(self.at);
        }
        self.at = self.at.max(at);
        self.author = author.cloned();
    }

    pub fn add_decision(&mut self, held_at: u64, decided_at: u64) {
        self.add_write(held_at, None);
        self.alone_since = self.alone_since.max(decided_at);
    }

    /// Whether the writer of a held transaction wrote the current value on top of it, and nobody else wrote in between.
    pub fn supersedes(&self, id: TransactionId, entry: &EntryNote) -> bool {
        let saw_it = |author: &Author| {
            author.seen < entry.place
                && author.wrote < entry.at
                && author.shown.get(&id.tag).is_some_and(|it| it.contains(&id.version))
        };
        self.alone_since < entry.at && self.author.as_ref().is_some_and(saw_it)
    }
}

/// The writer of a transaction, and the earlier own transactions that it had not undone.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Author {
    writer: u32,
    /// It had undone all that was held up to this place.
    seen: u64,
    /// As in [`Sight`]. If the stream loses its tail, an undone transaction can get a later place, but keeps its time.
    wrote: u64,
    /// Versions by epoch. To stay small, each range begins after the last hidden transaction.
    shown: BTreeMap<u64, Range<u64>>,
}

impl Author {
    /// None under the rules of 0.2.0.
    pub fn of(batch: &WriterBatch, id: TransactionId) -> Option<Author> {
        let Sight { wrote, ref pending, .. } = *batch.sight.as_ref()?;
        let shown = pending.epochs.iter().map(|(&tag, epoch)| {
            let end = if tag == id.tag { id.version } else { epoch.last_version.saturating_add(1) };
            let earlier = TransactionId { tag, version: 0 }..TransactionId { tag, version: end };
            let start = pending.hidden.range(earlier).next_back().map_or(0, |it| it.version + 1);
            (tag, start..end)
        });
        let writer = name_hash(&batch.writer);
        Some(Author { writer, seen: batch.seen, wrote, shown: shown.collect() })
    }
}

#[derive(Clone, Copy, Serialize)]
pub(super) enum Subject {
    /// Has an [`EntryNote`].
    Entry(i64),
    /// Has a [`KeyNote`].
    Key(KeyHash),
    /// Has a [`RowOrigin`] once the held transaction's work on this key has arrived: the row that it became, or joined.
    Arrival(i64, KeyHash),
}

impl Subject {
    pub fn key(self) -> i64 {
        xxh3_64(&state::encode(&self)) as i64 | i64::MIN
    }
}

/// The stored notes, and changes to them that are not written yet.
#[derive(Default)]
pub(super) struct Notes {
    changed: HashMap<i64, Vec<u8>>,
}

impl Notes {
    pub fn get<T: DeserializeOwned>(
        &self,
        tables: &mut dyn Tables,
        subject: Subject,
    ) -> Result<Option<T>> {
        let key = subject.key();
        match self.changed.get(&key) {
            Some(bytes) => state::decode(bytes).map(Some),
            None => state::load(tables, WRITERS, key as u64),
        }
    }

    pub fn set(&mut self, subject: Subject, note: &impl Serialize) {
        self.changed.insert(subject.key(), state::encode(note));
    }

    pub fn flush(self, tables: &mut dyn Tables) -> Result<()> {
        for (key, bytes) in BTreeMap::from_iter(self.changed) {
            state::write(tables, WRITERS, key as u64, Some(bytes))?;
        }
        Ok(())
    }
}

fn page(tables: &mut dyn Tables, after: Option<&[Value]>, limit: usize) -> Result<Vec<Values>> {
    let mut rows = tables.scan(WRITERS, after, limit)?;
    rows.retain(|row| matches!(row[0], Value::Integer(..0)));
    Ok(rows)
}

pub(super) fn exist(tables: &mut dyn Tables) -> Result<bool> {
    Ok(!page(tables, None, 1)?.is_empty())
}

/// Returns whether more may be left.
pub(super) fn delete_some(tables: &mut dyn Tables) -> Result<bool> {
    let rows = page(tables, None, PAGE_ROWS)?;
    for row in &rows {
        tables.put(WRITERS, Some(row), None)?;
    }
    Ok(rows.len() == PAGE_ROWS)
}

pub(super) fn delete_all(tables: &mut dyn Tables) -> Result<()> {
    while delete_some(tables)? {}
    Ok(())
}

pub(super) fn replace_all(tables: &mut dyn Tables, source: &mut dyn Tables) -> Result<()> {
    delete_all(tables)?;
    let mut rows = page(source, None, PAGE_ROWS)?;
    while let Some(last) = rows.last() {
        for row in &rows {
            tables.put(WRITERS, None, Some(row))?;
        }
        rows = page(source, Some(&last[..1]), PAGE_ROWS)?;
    }
    Ok(())
}
