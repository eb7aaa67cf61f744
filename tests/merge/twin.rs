//! The dumb twin: reads the stream from its start, copies all rows for each transaction, and forgets nothing.
//!
//! This file has the rules of 0.2.0, and what they share with those in `current`.

use std::collections::{BTreeMap, BTreeSet};

use crate::current::{Deed, Event, Trial, new_parent};
use crate::memory::{COUNTER, CUSTOMER, NAMES, NOTE, Rows, VISIT, fold, number};
use crate::merge::message::{
    Operation, RuleSupport, StreamMessage, TransactionId, WriterBatch, WriterTransaction, name_hash,
};
use crate::merge::state::rejected_id;

/// A time that is further ahead of its message's arrival does not count.
pub const MOST_AHEAD: u64 = 5_000_000;

pub type Stamp = (u64, u32);
/// A table and an id.
pub type Key = (usize, i64);
/// A table, and a row before and after.
pub type Edit = (usize, Option<Vec<i64>>, Option<Vec<i64>>);

/// False if the key is taken or a constraint breaks.
pub fn edit(rows: &mut Rows, (table, before, after): &Edit) -> bool {
    before.iter().for_each(|row| drop(rows.remove(&(*table, row[0]))));
    after.as_ref().is_none_or(|row| rows.insert((*table, row[0]), row.clone()).is_none())
        && keeps_unique_and_check(rows)
}

pub fn keeps_unique_and_check(rows: &Rows) -> bool {
    let mut taken = BTreeSet::new();
    rows.iter().all(|((table, _), row)| match *table {
        CUSTOMER => row[3] >= 0 && (row[2] == 0 || taken.insert(&row[2..3])),
        VISIT => taken.insert(&row[2..4]),
        _ => true,
    })
}

pub fn has_orphan(rows: &Rows) -> bool {
    rows.iter().any(|((table, _), row)| *table == VISIT && !rows.contains_key(&(CUSTOMER, row[1])))
}

pub fn edits(batch: &WriterBatch, transaction: &WriterTransaction) -> Vec<Edit> {
    let plain = |operation: &Operation| {
        let Operation::Row { table, before, after } = operation else { return None };
        let [before, after] =
            [before, after].map(|row| Some(row.as_ref()?.iter().map(number).collect()));
        let table = NAMES.iter().position(|name| *name == batch.tables[*table].name).unwrap();
        Some((table, before, after))
    };
    transaction.operations.iter().filter_map(plain).collect()
}

#[derive(Default, Clone, Copy)]
struct Heard {
    at: u64,
    seen: u64,
    counts: bool,
}

/// A value of a note.
#[derive(Clone, Copy)]
pub struct Version {
    stamp: Stamp,
    pub value: i64,
    /// The place in the stream where it lost.
    since: u64,
}

#[derive(Default, Clone)]
pub struct Twin {
    pub rows: Rows,
    pub held: BTreeSet<i64>,
    pub applied: Vec<TransactionId>,
    /// One for each column that clients update; that of the id is the INSERT's.
    pub stamps: BTreeMap<Key, [Stamp; 6]>,
    pub events: Vec<Event>,
    /// How often a row has changed.
    pub changes: usize,
    /// For each note in conflict, the stamp of the value that shows, and the other values.
    pub conflicts: BTreeMap<Key, (Stamp, Vec<Version>)>,
    /// By the hash of the writer's name.
    heard: BTreeMap<u32, Heard>,
    pub horizon: u64,
    pub place_horizon: u64,
}

impl Twin {
    pub fn new(rows: Rows) -> Twin {
        Twin { rows, ..Twin::default() }
    }

    pub fn read(&mut self, message: &StreamMessage) {
        let knows =
            |twin: &Twin, id: Option<TransactionId>| id.is_none_or(|id| twin.applied.contains(&id));
        match message {
            StreamMessage::Beat(beat) => {
                let arrived = beat.arrived.filter(|_| beat.support == RuleSupport::InUse);
                let at = self.time(beat.at, arrived);
                if knows(self, beat.previous)
                    && self.heard.get(&name_hash(&beat.writer)).is_none_or(|heard| heard.at < at)
                {
                    self.hear(&beat.writer, at, beat.summary.count, &beat.removes);
                }
            }
            StreamMessage::Batch(batch) => {
                for (i, transaction) in batch.transactions.iter().enumerate() {
                    let previous =
                        if i == 0 { batch.previous } else { Some(batch.transactions[i - 1].id) };
                    if knows(self, previous) && !knows(self, Some(transaction.id)) {
                        let arrived = batch.arrived.filter(|_| batch.sight.is_some());
                        let at = self.time(transaction.at, arrived);
                        self.apply(batch, transaction, (at, name_hash(&batch.writer)));
                        self.hear(&batch.writer, at, batch.seen, &[]);
                    }
                }
            }
        }
    }

    /// The time that counts for a message.
    fn time(&self, at: u64, arrived: Option<u64>) -> u64 {
        let newest = self.heard.values().map(|heard| heard.at).max().unwrap_or(0);
        match arrived {
            Some(arrived) if at > arrived + MOST_AHEAD => arrived.max(newest + 1).min(at),
            _ => at,
        }
    }

    fn hear(&mut self, writer: &str, at: u64, seen: u64, removes: &[String]) {
        let heard = self.heard.entry(name_hash(writer)).or_default();
        *heard = Heard { at: heard.at.max(at), seen, counts: true };
        for name in removes {
            self.heard.entry(name_hash(name)).or_default().counts = false;
        }
        let counting = || self.heard.values().filter(|heard| heard.counts);
        self.horizon = self.horizon.max(counting().map(|it| it.at).min().unwrap_or(0));
        self.place_horizon =
            self.place_horizon.max(counting().map(|it| it.seen).min().unwrap_or(0));
    }

    fn apply(&mut self, batch: &WriterBatch, transaction: &WriterTransaction, stamp: Stamp) {
        self.applied.push(transaction.id);
        let before = self.clone();
        let id = rejected_id(transaction.id);
        let applies = match Trial::new(self, batch, transaction, stamp) {
            Some(trial) => trial.applies(self),
            None => {
                edits(batch, transaction)
                    .into_iter()
                    .all(|edit| self.change(batch, edit, stamp, id))
                    && !has_orphan(&self.rows)
            }
        };
        let mut is_first_decision = true;
        for closed in transaction.operations.iter().filter_map(Operation::closed_entry) {
            is_first_decision &= self.held.remove(&closed);
        }
        // Version 0.3.0 lets a second decision pass if that changes no row.
        let is_harmless = !batch.has_revised_rules && self.changes == before.changes;
        if applies && (is_first_decision || is_harmless) {
            return;
        }
        *self = before;
        let decides = transaction.operations.iter().any(|it| it.closed_entry().is_some());
        if !(decides && batch.has_revised_rules) {
            self.held.insert(id);
        }
        for (table, old, new) in edits(batch, transaction) {
            if let Some(new) = &new
                && old.as_ref().is_none_or(|old| old[0] != new[0])
            {
                self.record((table, new[0]), Deed::FailedToGive);
            }
            if let Some(former_parent) = new_parent(&(table, new, old)) {
                self.record(former_parent, Deed::FailedToUnlink);
            }
        }
    }

    /// Adds to the history of the transaction that is being applied.
    pub fn record(&mut self, key: Key, deed: Deed) {
        let by = *self.applied.last().unwrap();
        self.events.push(Event { place: self.applied.len() as u64, by, key, deed });
    }

    /// Like [`edit`], and records what that does to keys.
    pub fn put(&mut self, change: &Edit) -> bool {
        let (table, old, new) = change;
        self.changes += usize::from(old != new);
        let [old, new] = [old, new].map(|row| row.as_ref().map(|row| (*table, row[0])));
        if let Some(key) = old.filter(|_| old != new) {
            self.conflicts.remove(&key);
            self.record(key, Deed::Vacated);
            if new.is_some() {
                self.record(key, Deed::MovedAway);
            }
        }
        if let Some(key) = new.filter(|_| old != new) {
            self.record(key, Deed::GaveToRow);
        }
        if let Some(parent) = new_parent(change) {
            self.record(parent, Deed::Referred);
        }
        edit(&mut self.rows, change)
    }

    /// The values in conflict that the writer of `batch` had neither read nor written.
    pub fn unseen_versions(&self, key: Key, batch: &WriterBatch) -> Vec<Version> {
        let is_own = |(at, writer): Stamp| {
            writer == name_hash(&batch.writer)
                && batch.sight.as_ref().is_none_or(|sight| sight.has_written(at))
        };
        let all = self.conflicts.get(&key).into_iter().flat_map(|(_, others)| others);
        all.filter(|it| it.since > batch.seen && !is_own(it.stamp)).copied().collect()
    }

    /// Lists the loser of a write to a note. Call it before the row and its stamps change.
    pub fn write_note(
        &mut self,
        key: Key,
        batch: &WriterBatch,
        (stamp, value): (Stamp, i64),
        is_newer: bool,
        clashes: bool,
    ) {
        let last = self.stamps.get(&key).map(|it| it[NOTE]).filter(|it| it.0 > self.horizon);
        let met_stamp = self.conflicts.get(&key).map_or(last.unwrap_or_default(), |it| it.0);
        let since = self.applied.len() as u64;
        let met = Version { stamp: met_stamp, value: self.rows[&key][NOTE], since };
        let written = Version { stamp, value, since };
        let (winner, loser) = if is_newer { (written, met) } else { (met, written) };

        let mut others = self.unseen_versions(key, batch);
        if clashes {
            others.push(loser);
        }
        others.retain(|other| other.value != winner.value);
        self.conflicts.insert(key, (winner.stamp, others));
        self.conflicts.retain(|_, (_, others)| !others.is_empty());
    }

    /// One write under the rules of 0.2.0.
    fn change(
        &mut self,
        batch: &WriterBatch,
        (table, old, new): Edit,
        stamp: Stamp,
        id: i64,
    ) -> bool {
        let key = (table, old.as_ref().or(new.as_ref()).unwrap()[0]);
        let (row, mut stamps) =
            (self.rows.get(&key).cloned(), self.stamps.get(&key).copied().unwrap_or_default());
        let is_late = stamp.0 <= self.horizon;
        if is_late && row != old {
            return false;
        }
        if old.is_some() && (row.is_none() || (stamps[0] > stamp && !is_late)) {
            self.held.extend(new.map(|_| id));
            return true;
        }
        let Some(new) = new else {
            self.held.extend((row != old).then_some(id));
            return self.put(&(table, row, None));
        };
        let Some(row) = row.filter(|_| old.is_some() || table == COUNTER) else {
            self.stamps.insert(key, [stamp; 6]);
            return self.put(&(table, None, Some(new)));
        };
        if old.is_none() {
            stamps[0] = stamps[0].min(stamp);
            self.record(key, Deed::Joined);
        }
        let (old, mut out) = (old.unwrap_or(vec![key.1, 0]), row.clone());
        for i in (0..row.len()).filter(|i| old[*i] != new[*i]) {
            let is_newer = is_late || stamp >= stamps[i];
            let (older, newer) = if is_newer { (row[i], new[i]) } else { (new[i], row[i]) };
            let clashes = older != newer && (row[i] != old[i] || !is_newer);
            if (table, i) == (CUSTOMER, NOTE) {
                self.write_note(key, batch, (stamp, new[i]), is_newer, clashes);
            }
            stamps[i] = stamps[i].max(stamp);
            out[i] = match (table, i) {
                (CUSTOMER, 3) | (COUNTER, 1) => row[i] + new[i] - old[i],
                (CUSTOMER, 5) if clashes => fold(older, newer),
                _ => newer,
            };
        }
        self.stamps.insert((table, out[0]), if out[0] == key.1 { stamps } else { [stamp; 6] });
        self.put(&(table, Some(row), Some(out)))
    }
}
