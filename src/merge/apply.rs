//! One transaction at its place. The same code applies another writer's, repeats an own one, and confirms it.

use std::borrow::Cow;

use super::cell::CellWrite;
use super::journal::{Journal, undo};
use super::message::{Operation, Stamp, TableHeader, WriterBatch, WriterTransaction, name_hash};
use super::rules::Rule;
use super::stamps::{RowKey, RowStamps, Stamps, row_key};
use super::state::{CellConflict, CellVersion, Overlay, Rejected, StateKey, rejected_id};
use super::tables::{Tables, is_refusal, refusal};
use crate::change::Value;
use crate::change::layout::{Layout, is_system_table};
use crate::error::{Error, Result};

/// Where in the stream a transaction is applied.
#[derive(Clone, Copy)]
pub(super) struct StreamPlace {
    /// The transactions before it.
    pub count: u64,
    pub horizon: u64,
    /// Its rows are in the tables as its client wrote them, and nothing has come between. Only its state is missing.
    pub is_in_place: bool,
}

pub(super) struct Applier<'a> {
    pub stamps: &'a mut Stamps,
    pub overlay: Overlay,
    /// Of the last transaction.
    pub journal: Journal,
}

impl<'a> Applier<'a> {
    pub fn new(stamps: &'a mut Stamps) -> Applier<'a> {
        Applier { stamps, overlay: Overlay::default(), journal: Journal::default() }
    }

    /// Returns why the transaction was held as a whole, if it was.
    pub fn apply(
        &mut self,
        tables: &mut dyn Tables,
        batch: &WriterBatch,
        transaction: &WriterTransaction,
        place: StreamPlace,
    ) -> Result<Option<Error>> {
        let Applier { stamps, overlay, journal } = self;
        journal.clear();
        let mark = stamps.mark();
        let stamp = Stamp { at: transaction.at, writer: name_hash(&batch.writer) };
        let mut open =
            OpenTransaction { tables, stamps, overlay, journal, batch, stamp, place, lost: None };
        let applied =
            transaction.operations.iter().try_for_each(|operation| open.operation(operation));
        let mut lost = open.lost;
        let refused = match applied.and_then(|()| journal.check_references(tables)) {
            Err(error) if !is_refusal(&error) => return Err(error),
            applied => applied.err(),
        };
        if let Some(error) = &refused {
            undo(tables, &journal.entries)?;
            journal.clear();
            overlay.roll_back();
            stamps.roll_back(mark);
            lost = Some((error.message().into(), transaction.operations.clone()));
        }
        if let Some((reason, operations)) = lost {
            let transactions = vec![WriterTransaction { operations, ..*transaction }];
            let batch = WriterBatch {
                writer: batch.writer.clone(),
                tables: batch.tables.clone(),
                transactions,
                ..WriterBatch::default()
            };
            overlay.set(
                StateKey::Rejected(rejected_id(transaction.id)),
                &Rejected { reason, is_whole: refused.is_some(), batch },
            );
        }
        journal.digest = journal.digest.wrapping_add(overlay.commit(tables)?);
        Ok(refused)
    }
}

struct OpenTransaction<'a> {
    tables: &'a mut dyn Tables,
    stamps: &'a mut Stamps,
    overlay: &'a mut Overlay,
    journal: &'a mut Journal,
    batch: &'a WriterBatch,
    stamp: Stamp,
    place: StreamPlace,
    /// What is held although the rest applies, and why.
    lost: Option<(String, Vec<Operation>)>,
}

/// The row that an operation addresses.
struct RowAddress<'a> {
    header: &'a TableHeader,
    layout: &'a Layout,
    key: Vec<Value>,
}

impl RowAddress<'_> {
    fn row_key(&self) -> RowKey {
        row_key(&self.layout.name, &self.key)
    }

    /// The columns beside the key, with their rules.
    fn columns(&self) -> impl Iterator<Item = (usize, &String, &Rule)> {
        let plain =
            self.layout.columns.iter().enumerate().filter(|(i, _)| !self.layout.key.contains(i));
        plain.map(|(i, name)| (i, name, self.header.rule(name)))
    }

    fn is_counter(&self) -> bool {
        let mut written =
            self.columns().filter(|(_, name, _)| self.header.place_of(name).is_some()).peekable();
        written.peek().is_some() && written.all(|(.., rule)| *rule == Rule::Sum)
    }
}

impl OpenTransaction<'_> {
    fn is_behind_horizon(&self) -> bool {
        self.stamp.at <= self.place.horizon
    }

    fn operation(&mut self, operation: &Operation) -> Result<()> {
        match operation {
            Operation::Row { table, before, after } => {
                self.row(*table, before.as_deref(), after.as_deref())
            }
            Operation::Schema(step) => self.journal.change_schema(self.tables, step),
            Operation::Setting { .. } if self.place.is_in_place => Ok(()),
            Operation::Setting { name, after, .. } => self.journal.set(self.tables, name, *after),
            Operation::Discard(id) => {
                let (key, is_replay) = (StateKey::Rejected(*id), !self.journal.entries.is_empty());
                let rejected: Option<Rejected> = self.overlay.get(self.tables, &key)?;
                if rejected.is_none() && is_replay {
                    return Err(refusal("it replays what was replayed or discarded meanwhile"));
                }
                if rejected.is_some_and(|it| it.has_lost()) {
                    self.overlay.set(StateKey::Discarded(*id), &true);
                }
                self.overlay.remove(key);
                Ok(())
            }
            Operation::Decide(id) => {
                let conflict = self.unseen_part_of(&StateKey::Conflict(*id))?;
                conflict
                    .into_iter()
                    .for_each(|conflict| self.keep_conflict(StateKey::Conflict(*id), conflict));
                Ok(())
            }
        }
    }

    fn row(
        &mut self,
        table: usize,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        let header = &self.batch.tables[table];
        let has_key = |layout: &Layout| {
            layout.key.iter().all(|column| header.place_of(&layout.columns[*column]).is_some())
        };
        let layout = self
            .tables
            .layout(&header.name)?
            .filter(|layout| has_key(layout) && !is_system_table(&layout.name));
        let layout =
            &*layout.ok_or_else(|| refusal(format_args!("the table {} is gone", header.name)))?;
        let Some(image) = before.or(after) else { return Ok(()) };
        let row =
            RowAddress { header, layout, key: layout.key_of(&header.align(layout, image, &[])) };
        let current = if self.place.is_in_place {
            before.map(Cow::from)
        } else {
            self.tables.get(&layout.name, &row.key)?.map(Cow::from)
        };
        let defaults = if header.columns == layout.columns {
            Vec::new()
        } else {
            self.tables.defaults(&layout.name)?
        };
        let [old, new] = [before, after].map(|image| {
            Some(header.align(layout, image?, current.as_deref().unwrap_or(&defaults)))
        });
        if self.is_behind_horizon() && current != old {
            return Err(refusal(format_args!(
                "it is from behind the horizon, and a row of {} has changed since",
                layout.name
            )));
        }
        let stamps: RowStamps = if current.is_some() {
            self.stamps.get(self.tables, &row.row_key())?
        } else {
            RowStamps::default()
        };
        let is_younger = stamps.inserted > self.stamp && !self.is_behind_horizon();
        match (
            old.as_deref(),
            new.as_deref(),
            current.as_deref().filter(|_| old.is_none() || !is_younger),
        ) {
            (None, Some(new), Some(current)) if row.is_counter() => {
                self.update(&row, None, new, current, stamps)
            }
            (None, Some(new), _) => self.insert(layout, None, new),
            (Some(old), Some(new), Some(current)) => {
                self.update(&row, Some(old), new, current, stamps)
            }
            (Some(old), None, Some(current)) => self.delete(&row, table, old, current),
            (Some(_), Some(_), None) => {
                self.lose("the row that it updates was deleted meanwhile", table, before, after);
                Ok(())
            }
            (_, None, _) => Ok(()),
        }
    }

    fn lose(
        &mut self,
        reason: &str,
        table: usize,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) {
        let operation =
            Operation::Row { table, before: before.map(Vec::from), after: after.map(Vec::from) };
        self.lost.get_or_insert_with(|| (reason.into(), Vec::new())).1.push(operation);
    }

    fn put(
        &mut self,
        layout: &Layout,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        if self.place.is_in_place || before == after {
            self.journal.count(&layout.name, before, after);
            return Ok(());
        }
        self.journal.put(self.tables, &layout.name, before, after)
    }

    /// A row that gets another key counts as inserted.
    fn insert(&mut self, layout: &Layout, moved: Option<&[Value]>, new: &[Value]) -> Result<()> {
        self.stamps.set(
            row_key(&layout.name, &layout.key_of(new)),
            RowStamps { inserted: self.stamp, ..RowStamps::default() },
        );
        self.put(layout, moved, Some(new))
    }

    fn delete(
        &mut self,
        row: &RowAddress<'_>,
        table: usize,
        old: &[Value],
        current: &[Value],
    ) -> Result<()> {
        if old != current {
            let value = |name| {
                row.layout
                    .columns
                    .iter()
                    .position(|it| it == name)
                    .map_or(Value::Null, |i| current[i].clone())
            };
            let deleted: Vec<_> = row.header.columns.iter().map(value).collect();
            self.lose(
                "it deleted a row with changes that its writer had not seen",
                table,
                None,
                Some(&deleted),
            );
        }
        self.forget(row);
        self.put(row.layout, Some(current), None)
    }

    fn forget(&mut self, row: &RowAddress<'_>) {
        self.stamps.set(row.row_key(), RowStamps::default());
        for (_, column, _) in row.columns().filter(|(.., rule)| **rule == Rule::Versions) {
            self.overlay.remove(StateKey::conflict(&row.layout.name, &row.key, column));
        }
    }

    /// Without `old`, it is an INSERT that adds to a row of counters.
    fn update(
        &mut self,
        row: &RowAddress<'_>,
        old: Option<&[Value]>,
        new: &[Value],
        current: &[Value],
        mut stamps: RowStamps,
    ) -> Result<()> {
        let mut merged = current.to_vec();
        for (i, column, rule) in row.columns() {
            let seen = old
                .map_or(if *rule == Rule::Sum { &Value::Integer(0) } else { &new[i] }, |old| {
                    &old[i]
                });
            if *seen == new[i] {
                continue;
            }
            let stamp = stamps.columns.entry(name_hash(column)).or_insert(stamps.inserted);
            let write = CellWrite {
                seen,
                written: &new[i],
                current: &current[i],
                is_newer: self.stamp >= *stamp || self.is_behind_horizon(),
            };
            merged[i] = write.outcome(rule, self.tables)?;
            if *rule == Rule::Versions {
                self.note_versions(row, column, &write, *stamp)?;
            }
            *stamp = self.stamp.max(*stamp);
        }
        if row.layout.key.iter().any(|column| new[*column] != current[*column]) {
            row.layout.key.iter().for_each(|column| merged[*column] = new[*column].clone());
            self.forget(row);
            return self.insert(row.layout, Some(current), &merged);
        }
        if old.is_none() {
            stamps.inserted = stamps.inserted.min(self.stamp);
        }
        self.stamps.set(row.row_key(), stamps);
        self.put(row.layout, Some(current), Some(&merged))
    }

    /// A conflict without the values that this transaction's writer had seen or written.
    fn unseen_part_of(&mut self, key: &StateKey) -> Result<Option<CellConflict>> {
        let mut conflict: Option<CellConflict> = self.overlay.get(self.tables, key)?;
        let is_unseen =
            |it: &CellVersion| it.since > self.batch.seen && it.stamp.writer != self.stamp.writer;
        conflict.iter_mut().for_each(|conflict| conflict.others.retain(is_unseen));
        Ok(conflict)
    }

    fn note_versions(
        &mut self,
        row: &RowAddress<'_>,
        column: &str,
        write: &CellWrite<'_>,
        stamp: Stamp,
    ) -> Result<()> {
        let key = StateKey::conflict(&row.layout.name, &row.key, column);
        // Some writers have deleted a stamp that is behind the horizon, so none may use it.
        let remembered = if stamp.at > self.place.horizon { stamp } else { Stamp::default() };
        let (stamp, mut others) = self
            .unseen_part_of(&key)?
            .map_or((remembered, Vec::new()), |it| (it.shown.stamp, it.others));
        let version = |stamp, value: &Value| CellVersion {
            stamp,
            value: value.clone(),
            since: self.place.count + 1,
        };
        let (met, written) = (version(stamp, write.current), version(self.stamp, write.written));
        let (shown, hidden) = if write.is_newer { (written, met) } else { (met, written) };
        others.extend(write.clashes().then_some(hidden));
        others.retain(|other| other.value != shown.value);
        self.keep_conflict(
            key,
            CellConflict {
                table: row.layout.name.clone(),
                key: row.key.clone(),
                column: column.into(),
                shown,
                others,
            },
        );
        Ok(())
    }

    fn keep_conflict(&mut self, key: StateKey, conflict: CellConflict) {
        if conflict.others.is_empty() {
            self.overlay.remove(key)
        } else {
            self.overlay.set(key, &conflict)
        }
    }
}
