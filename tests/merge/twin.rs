//! The dumb twin: reads the stream from its start, copies all rows for each transaction, and forgets no stamp.

use std::collections::{BTreeMap, BTreeSet};

use crate::memory::{COUNTER, CUSTOMER, NAMES, Rows, VISIT, fold, number};
use crate::merge::message::{
    Operation, StreamMessage, TransactionId, WriterBatch, WriterTransaction, name_hash,
};
use crate::merge::state::rejected_id;

type Stamp = (u64, u32);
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
        let Operation::Row { table, before, after } = operation else { unreachable!() };
        let [before, after] =
            [before, after].map(|row| Some(row.as_ref()?.iter().map(number).collect()));
        (NAMES.iter().position(|name| *name == batch.tables[*table].name).unwrap(), before, after)
    };
    transaction.operations.iter().map(plain).collect()
}

#[derive(Default, Clone)]
pub struct Twin {
    pub rows: Rows,
    pub held: BTreeSet<i64>,
    pub applied: Vec<TransactionId>,
    /// One for each column; that of the id is the INSERT's.
    stamps: BTreeMap<(usize, i64), [Stamp; 6]>,
    heard: BTreeMap<String, (u64, bool)>,
    horizon: u64,
}

impl Twin {
    pub fn read(&mut self, message: &StreamMessage) {
        let knows =
            |twin: &Twin, id: Option<TransactionId>| id.is_none_or(|id| twin.applied.contains(&id));
        match message {
            StreamMessage::Beat(beat) => {
                if knows(self, beat.previous)
                    && self.heard.get(&beat.writer).is_none_or(|(at, _)| *at < beat.at)
                {
                    self.hear(&beat.writer, beat.at, &beat.removes);
                }
            }
            StreamMessage::Batch(batch) => {
                for (i, transaction) in batch.transactions.iter().enumerate() {
                    let previous =
                        if i == 0 { batch.previous } else { Some(batch.transactions[i - 1].id) };
                    if knows(self, previous) && !knows(self, Some(transaction.id)) {
                        self.apply(batch, transaction);
                        self.hear(&batch.writer, transaction.at, &[]);
                    }
                }
            }
        }
    }

    fn hear(&mut self, writer: &str, at: u64, removes: &[String]) {
        let heard = self.heard.entry(writer.into()).or_default();
        *heard = (heard.0.max(at), true);
        self.heard
            .iter_mut()
            .filter(|(name, _)| removes.contains(name))
            .for_each(|(_, heard)| heard.1 = false);
        self.horizon = self
            .horizon
            .max(self.heard.values().filter(|it| it.1).map(|it| it.0).min().unwrap_or(0));
    }

    pub fn apply(&mut self, batch: &WriterBatch, transaction: &WriterTransaction) {
        let (before, id) = ((self.rows.clone(), self.stamps.clone()), rejected_id(transaction.id));
        let stamp = (transaction.at, name_hash(&batch.writer));
        if !edits(batch, transaction).into_iter().all(|edit| self.change(edit, stamp, id))
            || has_orphan(&self.rows)
        {
            (self.rows, self.stamps) = before;
            self.held.insert(id);
        }
        self.applied.push(transaction.id);
    }

    fn change(&mut self, (table, old, new): Edit, stamp: Stamp, id: i64) -> bool {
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
            return edit(&mut self.rows, &(table, row, None));
        };
        let Some(row) = row.filter(|_| old.is_some() || table == COUNTER) else {
            self.stamps.insert(key, [stamp; 6]);
            return edit(&mut self.rows, &(table, None, Some(new)));
        };
        stamps[0] = if old.is_none() { stamps[0].min(stamp) } else { stamps[0] };
        let (old, mut out) = (old.unwrap_or(vec![key.1, 0]), row.clone());
        for i in (0..row.len()).filter(|i| old[*i] != new[*i]) {
            let is_newer = is_late || stamp >= stamps[i];
            let (older, newer) = if is_newer { (row[i], new[i]) } else { (new[i], row[i]) };
            stamps[i] = stamps[i].max(stamp);
            out[i] = match (table, i) {
                (CUSTOMER, 3) | (COUNTER, 1) => row[i] + new[i] - old[i],
                (CUSTOMER, 5) if older != newer && (row[i] != old[i] || !is_newer) => {
                    fold(older, newer)
                }
                _ => newer,
            };
        }
        self.stamps.insert((table, out[0]), if out[0] == key.1 { stamps } else { [stamp; 6] });
        edit(&mut self.rows, &(table, Some(row), Some(out)))
    }
}
