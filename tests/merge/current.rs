//! The twin's four current rules. It searches the whole history where the product keeps marks.

use crate::memory::{COUNTER, CUSTOMER, NAMES, NOTE, STOCK, TAGS, VISIT, fold};
use crate::merge::message::{Sight, TransactionId, WriterBatch, WriterTransaction};
use crate::twin::{Edit, Key, Stamp, Twin, edits, has_orphan};

/// What a transaction did to a key.
#[derive(Clone, Copy, PartialEq)]
pub enum Deed {
    GaveToRow,
    Joined,
    MovedAway,
    Vacated,
    Referred,
    /// The transaction is held. It would have given the key to a row, or ended a reference to it.
    FailedToGive,
    FailedToUnlink,
}

#[derive(Clone, Copy)]
pub struct Event {
    /// The transaction's number in the stream, from 1.
    pub place: u64,
    pub by: TransactionId,
    pub key: Key,
    pub deed: Deed,
}

/// A transaction under the current rules, and what its writer had seen.
pub struct Trial<'a> {
    batch: &'a WriterBatch,
    sight: &'a Sight,
    transaction: &'a WriterTransaction,
    edits: Vec<Edit>,
    stamp: Stamp,
    /// Its writer had not read up to the horizon of places.
    is_late: bool,
}

/// The transaction is held.
struct Held;

fn require(condition: bool) -> Result<(), Held> {
    if condition { Ok(()) } else { Err(Held) }
}

fn sum_column(table: usize) -> Option<usize> {
    match table {
        CUSTOMER => Some(STOCK),
        COUNTER => Some(1),
        _ => None,
    }
}

/// The customer that an edit makes a visit refer to.
pub fn new_parent((table, old, new): &Edit) -> Option<Key> {
    let parent = new.as_ref().filter(|_| *table == VISIT)?[1];
    old.as_ref().is_none_or(|old| old[1] != parent).then_some((CUSTOMER, parent))
}

impl<'a> Trial<'a> {
    pub fn new(
        twin: &Twin,
        batch: &'a WriterBatch,
        transaction: &'a WriterTransaction,
        stamp: Stamp,
    ) -> Option<Trial<'a>> {
        let sight = batch.sight.as_ref()?;
        let is_late = batch.seen < twin.place_horizon;
        Some(Trial { batch, sight, transaction, edits: edits(batch, transaction), stamp, is_late })
    }

    /// False if the transaction is held. The caller then puts the twin back.
    pub fn applies(&self, twin: &mut Twin) -> bool {
        (0..self.edits.len()).all(|index| self.write(twin, index).is_ok())
            && self.check_references(twin).is_ok()
    }

    fn saw(&self, event: &Event) -> bool {
        let pending = &self.sight.pending;
        let last_shown = pending.epochs.get(&event.by.tag).map_or(0, |epoch| epoch.last_version);
        event.place <= self.batch.seen
            || (event.by.version <= last_shown && !pending.hidden.contains(&event.by))
    }

    /// The history of a key. Only for a late transaction may the horizon hide a part of it.
    fn history(&self, twin: &Twin, key: Key, deeds: &[Deed]) -> Vec<Event> {
        let since = if self.is_late { twin.place_horizon } else { 0 };
        let is_wanted = |it: &&Event| it.key == key && it.place > since && deeds.contains(&it.deed);
        twin.events.iter().filter(is_wanted).copied().collect()
    }

    fn missed(&self, twin: &Twin, key: Key, deed: Deed) -> bool {
        self.history(twin, key, &[deed]).iter().any(|event| !self.saw(event))
    }

    /// The insertion of the key's last row, and the inserts that joined it.
    fn births(&self, twin: &Twin, key: Key) -> Vec<Event> {
        let mut all = self.history(twin, key, &[Deed::GaveToRow, Deed::Joined]);
        all.split_off(all.iter().rposition(|it| it.deed == Deed::GaveToRow).unwrap_or(0))
    }

    /// Rule 2. A row without an insertion is older than the history.
    fn saw_row(&self, twin: &Twin, key: Key) -> bool {
        let births = self.births(twin, key);
        births.iter().all(|it| it.deed == Deed::Joined) || births.iter().any(|it| self.saw(it))
    }

    /// Rule 3: the last row that the writer saw under this key came from an own transaction that is held.
    fn builds_on_held(&self, twin: &Twin, key: Key) -> bool {
        let births = self.births(twin, key);
        self.history(twin, key, &[Deed::FailedToGive]).iter().any(|held| {
            let is_replaced = births.iter().any(|it| it.place > held.place && self.saw(it));
            held.place > self.batch.seen && self.saw(held) && !is_replaced
        })
    }

    /// Whether it changes a sum in a row that it has not inserted.
    fn changes_a_sum(&self) -> bool {
        self.edits.iter().enumerate().any(|(index, (table, old, new))| {
            let (Some(column), Some(old)) = (sum_column(*table), old) else { return false };
            let Some(new) = new else { return true };
            let inserts_it = |(other, before, after): &Edit| {
                other == table && before.is_none() && after.as_ref().unwrap()[0] == new[0]
            };
            old[column] != new[column] && !self.edits[..index].iter().any(inserts_it)
        })
    }

    fn write(&self, twin: &mut Twin, index: usize) -> Result<(), Held> {
        let (table, old, new) = &self.edits[index];
        let key = (*table, old.as_ref().or(new.as_ref()).unwrap()[0]);
        let Some(old) = old else { return self.insert(twin, index, key, new.as_ref().unwrap()) };

        require(!self.builds_on_held(twin, key))?;
        let Some(row) = twin.rows.get(&key).cloned() else {
            let only_deletes = self.edits.iter().all(|(.., new)| new.is_none());
            let has_moved = self.missed(twin, key, Deed::MovedAway);
            return require(only_deletes && !has_moved && !self.is_late);
        };
        require(self.saw_row(twin, key))?;

        let was_counted = self.transaction.evidence.fired.contains(&index) && self.changes_a_sum();
        let needs_its_values =
            new.is_none() || was_counted || self.is_late || self.stamp.0 <= twin.horizon;
        require(!needs_its_values || row == *old)?;

        let merged = new.as_ref().map(|new| self.merge(twin, key, [old, new], needs_its_values));
        if merged.as_ref().is_none_or(|merged| merged[0] != key.1) {
            require(twin.unseen_versions(key, self.batch).is_empty())?;
        }
        if let Some(merged) = merged.as_ref().filter(|merged| merged[0] != key.1) {
            let kept = twin.stamps.get(&key).filter(|_| self.batch.has_revised_rules);
            let stamps = kept.copied().unwrap_or_default().map(|it| it.max(self.stamp));
            twin.stamps.insert((*table, merged[0]), stamps);
        }
        require(twin.put(&(*table, Some(row), merged)))
    }

    fn insert(&self, twin: &mut Twin, index: usize, key: Key, new: &[i64]) -> Result<(), Held> {
        let Some(row) = twin.rows.get_mut(&key) else {
            twin.stamps.insert(key, [self.stamp; 6]);
            return require(twin.put(&(key.0, None, Some(new.to_vec()))));
        };
        let evidence = &self.transaction.evidence;
        require(!evidence.fired.contains(&index))?;
        if key.0 == COUNTER && !self.is_late {
            row[1] += new[1];
            twin.changes += 1;
            let stamps = twin.stamps.entry(key).or_default();
            stamps[0] = stamps[0].min(self.stamp);
        } else {
            require(evidence.ignoring.contains(&index) && row == new && !self.changes_a_sum())?;
        }
        twin.record(key, Deed::Joined);
        Ok(())
    }

    /// The row after an update. Sets the stamps of its columns.
    fn merge(&self, twin: &mut Twin, key: Key, [old, new]: [&[i64]; 2], wins: bool) -> Vec<i64> {
        let row = twin.rows[&key].clone();
        let stamps = twin.stamps.get(&key).copied().unwrap_or_default();
        let mut merged = row.clone();
        merged[0] = new[0];
        for i in 1..row.len() {
            let group = group_of(self.batch, key.0, i);
            if group.iter().all(|column| old[*column] == new[*column]) {
                continue;
            }
            let is_newer = wins || group.iter().all(|column| self.stamp >= stamps[*column]);
            let (older, newer) = if is_newer { (row[i], new[i]) } else { (new[i], row[i]) };
            let clashes = older != newer && (row[i] != old[i] || !is_newer);
            if (key.0, i) == (CUSTOMER, NOTE) {
                twin.write_note(key, self.batch, (self.stamp, new[i]), is_newer, clashes);
            }
            twin.stamps.entry(key).or_default()[i] = stamps[i].max(self.stamp);
            merged[i] = match (key.0, i) {
                (CUSTOMER, STOCK) | (COUNTER, 1) => row[i] + new[i] - old[i],
                (CUSTOMER, TAGS) if clashes => fold(older, newer),
                _ => newer,
            };
        }
        merged
    }

    /// Rules 2 and 3 for parents, at the transaction's end.
    fn check_references(&self, twin: &Twin) -> Result<(), Held> {
        require(!has_orphan(&twin.rows))?;
        let own: Vec<_> = twin.events.iter().filter(|it| it.by == self.transaction.id).collect();

        let referred = own.iter().filter(|it| it.deed == Deed::Referred).map(|it| it.key);
        for parent in self.edits.iter().filter_map(new_parent).chain(referred) {
            require(self.saw_row(twin, parent) && !self.builds_on_held(twin, parent))?;
            require(!self.is_late || self.births(twin, parent).iter().any(|it| self.saw(it)))?;
        }

        for (i, event) in own.iter().enumerate() {
            let key = event.key;
            let was_vacated = own[..i].iter().any(|it| it.key == key && it.deed == Deed::Vacated);
            if key.0 == CUSTOMER && event.deed == Deed::GaveToRow && was_vacated {
                // The key passes to another row, so its children must be those that the writer saw.
                require(!self.is_late && !self.missed(twin, key, Deed::Referred))?;
                let unlinks = self.history(twin, key, &[Deed::FailedToUnlink]);
                require(!unlinks.iter().any(|it| it.place > self.batch.seen && self.saw(it)))?;
            }
        }
        Ok(())
    }
}

/// The columns that are written whenever one of them is.
fn group_of(batch: &WriterBatch, table: usize, column: usize) -> Vec<usize> {
    let header = batch.tables.iter().find(|it| it.name == NAMES[table]).unwrap();
    match header.together.iter().find(|group| group.contains(&header.columns[column])) {
        Some(group) => {
            (1..header.columns.len()).filter(|i| group.contains(&header.columns[*i])).collect()
        }
        None => vec![column],
    }
}
