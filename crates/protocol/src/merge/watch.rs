//! Keeps the [notes](super::notes) current: which rows the writer of a held transaction saw, and what has become of them.
//!
//! ```text
//! stream                         note of the key "sam"    note of the entry
//! a1 inserts sam
//! b1 inserts sam, and is held    row 0
//! b2 updates sam, and is held    row 0                    b2 saw the row of b1
//! a2 deletes sam                 row 0
//! a3 replays b1                  row a3                   b1 has arrived as row a3, so b2 may follow
//! ```

use std::collections::{BTreeSet, HashMap};

use syncline_base::error::{Error, Result};

use super::apply::Applier;
use super::key_use::{KeyUse, key_hash, table_hash};
use super::marks::{Mark, MarkKind, Viewpoint};
use super::message::{
    Operation, Sight, TableHeader, TransactionId, WriterBatch, WriterTransaction, name_hash,
};
use super::notes::{
    self, Author, ColumnNote, EntryNote, KeyHash, KeyNote, Notes, RowOrigin, SeenRow, Subject,
};
use super::progress::Progress;
use super::stamps::{RowKey, Stamps};
use super::state::{self, REJECTED, Rejected, StateKey, WRITERS, rejected_id};
use super::tables::{Tables, each_row};
use super::transaction::StreamPlace;

/// Whether there are notes. Without any, merging does no work for them.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Watch {
    #[default]
    Idle,
    Active,
    /// Nothing has been held since this place. Until every writer has read that far, a transaction may still arrive that
    /// builds on a decided one.
    Ending(u64),
}

impl Watch {
    pub fn load(tables: &mut dyn Tables) -> Result<Watch> {
        Ok(if notes::exist(tables)? { Watch::Active } else { Watch::Idle })
    }

    /// Like [`Applier::apply`], and notes the outcome.
    pub fn apply(
        &mut self,
        tables: &mut dyn Tables,
        applier: &mut Applier<'_>,
        merged: &Merged<'_>,
    ) -> Result<Option<Error>> {
        let Merged { batch, transaction, view, place } = *merged;
        let WriterTransaction { id, ref operations, .. } = *transaction;
        let savepoint = (*self != Watch::Idle).then(|| applier.stamps.savepoint());
        let refused = applier.apply(tables, batch, transaction, view, place)?;
        if let Some(savepoint) = savepoint.filter(|_| refused.is_none()) {
            let born = &applier.stamps.born_since(&savepoint, place.count + 1);
            let author = Author::of(batch, id);
            Applied { id, author, headers: &batch.tables, operations, place, born }.save(tables)?;
        }
        // The rules of 0.2.0 can hold a part of a transaction that applies.
        if (refused.is_some() || view.is_none())
            && let Some(rejected) =
                applier.overlay.get(tables, &StateKey::Rejected(rejected_id(id)))?
        {
            merged.note_held(tables, applier.stamps, &rejected)?;
            *self = Watch::Active;
        }
        Ok(refused)
    }

    pub fn is_sweeping(self, progress: &Progress) -> bool {
        matches!(self, Watch::Ending(place) if place <= progress.horizons().place)
    }

    /// Deletes some notes, once none is needed.
    pub fn sweep(&mut self, tables: &mut dyn Tables, progress: &Progress) -> Result<()> {
        if *self == Watch::Active && tables.scan(REJECTED, None, 1)?.is_empty() {
            *self = Watch::Ending(progress.summary.count);
        }
        if self.is_sweeping(progress) && !notes::delete_some(tables)? {
            *self = Watch::Idle;
        }
        Ok(())
    }
}

/// A transaction at its place in the stream.
pub(super) struct Merged<'a> {
    pub batch: &'a WriterBatch,
    pub transaction: &'a WriterTransaction,
    pub view: Option<Viewpoint<'a>>,
    pub place: StreamPlace,
}

impl Merged<'_> {
    /// `rejected` is what was stored of the transaction.
    fn note_held(
        &self,
        tables: &mut dyn Tables,
        stamps: &Stamps,
        rejected: &Rejected,
    ) -> Result<()> {
        let Merged { batch, transaction, place, .. } = *self;
        // A batch under the rules of 0.2.0 does not say what its writer's tables showed. Assume its whole epoch.
        let mut assumed = Sight::default();
        assumed.pending.add(transaction);
        let horizon = place.horizon.place;
        let is_late = batch.seen < horizon;
        let view =
            self.view.unwrap_or(Viewpoint { sight: &assumed, seen: batch.seen, is_late, horizon });

        let keys = KeyUse::of(tables, &batch.tables, rejected.operations())?;
        let mut entry = EntryNote {
            at: place.at,
            place: place.count + 1,
            seen: view.seen,
            sight: sight_of_schema(view.sight, stamps),
            ignoring: transaction.evidence.ignoring.clone(),
            fired: transaction.evidence.fired.clone(),
            together: batch.tables.iter().map(|table| table.together.clone()).collect(),
            ..EntryNote::default()
        };
        for table in &keys.tables {
            let mut marks = stamps.schema_marks().get(table).map_or(vec![], |it| it.table.clone());
            marks.retain(|mark| mark.by != transaction.id);
            if let Some(cause) = view.without_horizon().relied_on(&marks, MarkKind::Held) {
                entry.causes.insert((rejected_id(cause.by), table_hash(table)));
            }
        }
        save_entry(tables, stamps, rejected, &keys, entry, |_, key, mut marks| {
            marks.retain(|mark| mark.by != transaction.id);
            let read_other_stream = view.seen != batch.seen;
            match seen_row(view, key, &marks) {
                SeenRow::FromHeld(cause) if read_other_stream => SeenRow::ProbablyFromHeld(cause),
                seen => seen,
            }
        })
    }
}

/// Leaves out the hidden transactions that no mark on a table or column names. There can be one for each held transaction.
fn sight_of_schema(sight: &Sight, stamps: &Stamps) -> Sight {
    let tables = stamps.schema_marks().values();
    let marks = tables.flat_map(|it| it.columns.values().flatten().chain(&it.table));
    let mut small = Sight::default();
    small.pending.epochs = sight.pending.epochs.clone();
    small.pending.hidden =
        marks.map(|mark| mark.by).filter(|id| sight.pending.hidden.contains(id)).collect();
    small
}

/// Rules 2 and 3, as the judge applies them.
fn seen_row(view: Viewpoint<'_>, key: &KeyNote, marks: &[Mark]) -> SeenRow {
    if let Some(cause) = view.relied_on(marks, MarkKind::Held) {
        let is_own = |tag| view.sight.pending.epochs.contains_key(tag);
        let was_given_again = key.births.iter().any(|(tag, at)| is_own(tag) && *at > cause.place);
        if was_given_again { SeenRow::Replaced } else { SeenRow::FromHeld(rejected_id(cause.by)) }
    } else if !view.knows_row(marks) {
        SeenRow::Replaced
    } else if view.is_late && view.seen_birth(marks).is_none() {
        SeenRow::Probably(key.row)
    } else {
        SeenRow::Known(key.row)
    }
}

/// Begins to watch the keys of a held transaction, and completes its note.
fn save_entry(
    tables: &mut dyn Tables,
    stamps: &Stamps,
    rejected: &Rejected,
    keys: &KeyUse<'_>,
    mut entry: EntryNote,
    seen_under: impl Fn(KeyHash, &KeyNote, Vec<Mark>) -> SeenRow,
) -> Result<()> {
    let mut notes = Notes::default();
    let of_rows = keys.gives.keys().chain(keys.keeps.keys());
    for key in BTreeSet::from_iter(of_rows.chain(&keys.needs).chain(&keys.keeps_parents)) {
        let hash = key_hash(key);
        let row = stamps.get(tables, key)?;
        let note = notes.get(tables, Subject::Key(hash))?.unwrap_or_else(|| {
            let columns = row.columns.iter();
            let written =
                columns.map(|(name, it)| (*name, ColumnNote::written_at(it.at))).collect();
            let note = KeyNote { written, ..KeyNote::default() };
            notes.set(Subject::Key(hash), &note);
            note
        });
        let seen = seen_under(hash, &note, row.marks);
        entry.rows.insert(hash, seen);
        if let SeenRow::FromHeld(cause) | SeenRow::ProbablyFromHeld(cause) = seen
            && keys.needs.contains(key)
        {
            entry.causes.insert((cause, hash));
        }
    }
    entry.writer = name_hash(&rejected.batch.writer);
    entry.frees = keys.frees.clone();
    entry.takes = keys.takes.clone();
    notes.set(Subject::Entry(rejected.id()), &entry);
    notes.flush(tables)
}

/// A transaction whose rows are in the tables.
pub(super) struct Applied<'a> {
    pub id: TransactionId,
    pub author: Option<Author>,
    pub headers: &'a [TableHeader],
    pub operations: &'a [Operation],
    pub place: StreamPlace,
    /// The keys that it gave to rows. An insert that joined a row gave none.
    pub born: &'a BTreeSet<RowKey>,
}

impl Applied<'_> {
    /// For a confirmed transaction. The entries that it closes must still be in their table.
    fn save(&self, tables: &mut dyn Tables) -> Result<()> {
        let mut notes = Notes::default();
        self.note(tables, &mut notes)?;
        for id in self.operations.iter().filter_map(Operation::closed_entry) {
            state::write(tables, WRITERS, Subject::Entry(id).key() as u64, None)?;
        }
        notes.flush(tables)
    }

    pub fn note(&self, tables: &mut dyn Tables, notes: &mut Notes) -> Result<()> {
        for key in self.born {
            change_key(tables, notes, key, |note| {
                note.row = rejected_id(self.id);
                note.written.clear();
                note.births.retain(|_, place| *place > self.place.horizon.place);
                note.births.insert(self.id.tag, self.place.count + 1);
            })?;
        }

        let keys = KeyUse::of(tables, self.headers, self.operations)?;
        let mut held_at = None;
        for id in self.operations.iter().filter_map(Operation::closed_entry) {
            if let Some(entry) = notes.get::<EntryNote>(tables, Subject::Entry(id))?
                && let Some(rejected) = state::load(tables, REJECTED, id as u64)?
            {
                // A replayed value is not newer than the held transactions that followed it.
                held_at = Some(entry.at);
                self.note_arrivals(tables, notes, &keys, &rejected, &entry)?;
            }
        }
        for (key, columns) in &keys.updates {
            change_key(tables, notes, key, |note| {
                for column in columns {
                    let written = note.written.entry(*column).or_default();
                    match held_at {
                        Some(at) => written.add_decision(at, self.place.at),
                        None => written.add_write(self.place.at, self.author.as_ref()),
                    }
                }
            })?;
        }
        Ok(())
    }

    /// A row that a decision writes as the held transaction had it is that transaction's row. So a replay and a resolution
    /// need not be told apart.
    fn note_arrivals(
        &self,
        tables: &mut dyn Tables,
        notes: &mut Notes,
        keys: &KeyUse<'_>,
        rejected: &Rejected,
        entry: &EntryNote,
    ) -> Result<()> {
        let held = KeyUse::of(tables, &rejected.batch.tables, rejected.operations())?;
        for table in held.alters.intersection(&keys.alters) {
            notes.set(Subject::Arrival(rejected.id(), table_hash(table)), &RowOrigin::default());
        }
        for (key, original) in &held.gives {
            let hash = key_hash(key);
            let is_repeated = keys.gives.get(key).is_some_and(|row| original.is_repeated_by(row));
            // SQL can join a counter only by updating it.
            let is_joined = held.counters.contains(key) && keys.updates.contains_key(key);
            if (is_repeated || is_joined)
                && let Some(note) = notes.get::<KeyNote>(tables, Subject::Key(hash))?
            {
                notes.set(Subject::Arrival(rejected.id(), hash), &note.row);
            }
        }
        for (key, original) in &held.keeps {
            // A revived row must not pass for a row that its writer may never have seen.
            if entry.rows.get(&key_hash(key)).is_some_and(SeenRow::is_guess) {
                continue;
            }
            let is_revived = self.born.contains(key)
                && !held.gives.contains_key(key)
                && keys.gives.get(key).is_some_and(|row| original.is_repeated_by(row));
            if is_revived && let Some(row) = expected_row(tables, notes, entry, key_hash(key))? {
                change_key(tables, notes, key, |note| note.row = row)?;
            }
        }
        Ok(())
    }
}

/// The row that a held transaction means by a key. None if no row that the key has had since can be that one.
pub(super) fn expected_row(
    tables: &mut dyn Tables,
    notes: &Notes,
    entry: &EntryNote,
    key: KeyHash,
) -> Result<Option<RowOrigin>> {
    match entry.rows.get(&key) {
        Some(SeenRow::Known(row) | SeenRow::Probably(row)) => Ok(Some(*row)),
        Some(SeenRow::FromHeld(cause) | SeenRow::ProbablyFromHeld(cause)) => {
            notes.get(tables, Subject::Arrival(*cause, key))
        }
        Some(SeenRow::Replaced) | None => Ok(None),
    }
}

/// Does nothing unless the key is watched.
fn change_key(
    tables: &mut dyn Tables,
    notes: &mut Notes,
    key: &RowKey,
    change: impl FnOnce(&mut KeyNote),
) -> Result<()> {
    let subject = Subject::Key(key_hash(key));
    if let Some(mut note) = notes.get(tables, subject)? {
        change(&mut note);
        notes.set(subject, &note);
    }
    Ok(())
}

/// Writes the notes from scratch, after an older release has merged. `count` is the number of merged transactions.
///
/// Only the entries and their reasons can tell what their writers saw. An entry counts as building on the last earlier one
/// of its writer that gives one of its keys to a row.
pub(super) fn adopt_entries(tables: &mut dyn Tables, stamps: &Stamps, count: u64) -> Result<()> {
    notes::delete_all(tables)?;
    let Some(layout) = tables.layout(REJECTED)? else { return Ok(()) };
    let mut order = BTreeSet::new();
    each_row(tables, &layout, |_, row| {
        let rejected: Rejected = state::decode(&state::value_of(row))?;
        order.insert((rejected.batch.transactions[0].at, rejected.id()));
        Ok(())
    })?;

    let mut givers_by_writer: HashMap<String, HashMap<KeyHash, i64>> = HashMap::new();
    for (at, id) in order {
        let rejected: Rejected = state::load(tables, REJECTED, id as u64)?.expect("it was listed");
        let keys = KeyUse::of(tables, &rejected.batch.tables, rejected.operations())?;
        let givers = givers_by_writer.entry(rejected.batch.writer.clone()).or_default();
        let says = |phrases: &[&str]| phrases.iter().any(|it| rejected.reason.contains(it));

        let mut entry = EntryNote { at, ..EntryNote::default() };
        if !says(&["was dropped", "is gone", "was renamed or"]) {
            entry.seen = count;
        }
        if says(&["it counts a row", "has counted a row"]) {
            entry.fired.extend(0..rejected.operations().len());
        }
        if says(&["builds on a held change"]) {
            let tables = keys.tables.iter().map(|table| table_hash(table));
            entry.causes.extend(tables.filter_map(|table| Some((*givers.get(&table)?, table))));
        }
        let has_cause = keys.needs.iter().any(|key| givers.contains_key(&key_hash(key)));
        let saw_other_row =
            says(&["replaced by another"]) || (says(&["transaction is held"]) && !has_cause);
        // If the row was gone then, a row that has its key now is another one.
        let is_unsure = says(&["too old to merge", "deleted meanwhile", "another key", "FOREIGN"]);
        save_entry(tables, stamps, &rejected, &keys, entry, |hash, key, _| {
            match givers.get(&hash) {
                Some(cause) => SeenRow::FromHeld(*cause),
                None if saw_other_row => SeenRow::Replaced,
                None if is_unsure && !has_cause => SeenRow::Probably(key.row),
                None => SeenRow::Known(key.row),
            }
        })?;
        givers.extend(keys.gives.keys().map(|key| (key_hash(key), id)));
        givers.extend(keys.alters.iter().map(|table| (table_hash(table), id)));
    }
    Ok(())
}
