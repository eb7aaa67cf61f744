//! What the log has named and no round has confirmed.
//!
//! A transaction's *position* is the end of the commit before it, so a slot that is confirmed up to that position still
//! sends the transaction. Each key is kept once, with the position of its last change.

use std::collections::{BTreeMap, HashMap};

use super::event::{LogEvent, LoggedName, RowChange};
use super::keys::KeyLayout;
use super::visibility::Visibility;
use crate::endpoint::watch::{Cause, Change, ChangedKeys, Changes, MAX_KEY_BYTES};
use crate::endpoint::{Key, Row};

/// The memory that a key takes beside its bytes.
const KEY_OVERHEAD: usize = 80;

/// A position in the WAL.
pub(super) type Lsn = u64;
pub(super) type Layouts = HashMap<LoggedName, KeyLayout>;

#[derive(Default)]
pub(super) struct Backlog {
    layouts: Layouts,
    /// Includes tables that are not followed, because they may be followed before a snapshot sees the change.
    tables: HashMap<LoggedName, TableBacklog>,
    key_bytes: usize,
    /// The position of the last message that was not understood.
    unexplained: Option<Lsn>,
    /// The position of the transaction that is being read, or else of the next one.
    position: Lsn,
    /// The id of the transaction that is being read.
    xid: u32,
    newest_snapshot: Option<Visibility>,
    /// The transactions that `newest_snapshot` does not see, in the log's order.
    unseen: Vec<(u32, Lsn)>,
    /// A followed table that was written since this was last taken.
    pub written: Option<String>,
}

#[derive(Default)]
struct TableBacklog {
    keys: BTreeMap<Key, Lsn>,
    /// The new rows of a table without a key. They count as keys for the limit on memory.
    inserted: Vec<InsertedRow>,
    key_bytes: usize,
    /// The last change whose keys are unknown. Later changes keep their keys, so that a comparison can end.
    keyless: Option<(Lsn, Cause)>,
    /// The last TRUNCATE.
    truncated: Option<Lsn>,
}

struct InsertedRow {
    xid: u32,
    position: Lsn,
    row: Row,
}

impl TableBacklog {
    /// Replaces the keys by a comparison, and returns the bytes that this frees.
    fn drop_keys(&mut self, cause: Cause) -> usize {
        let inserts = std::mem::take(&mut self.inserted).into_iter().map(|it| it.position);
        let last = std::mem::take(&mut self.keys).into_values().chain(inserts).max();
        self.keyless = self.keyless.max(last.map(|position| (position, cause)));
        std::mem::take(&mut self.key_bytes)
    }
}

impl Backlog {
    pub fn set_layouts(&mut self, layouts: Layouts) {
        for (name, table) in &mut self.tables {
            if self.layouts.get(name) != layouts.get(name) {
                self.key_bytes -= table.drop_keys(Cause::Altered);
            }
        }
        self.layouts = layouts;
    }

    /// Takes the message at `lsn`, which is `None` if it was not understood.
    pub fn add(&mut self, lsn: Lsn, event: Option<LogEvent<'_>>) {
        match event {
            Some(LogEvent::Begin(xid)) => {
                self.xid = xid;
                if !sees(&self.newest_snapshot, xid) {
                    self.unseen.push((xid, self.position));
                }
            }
            Some(LogEvent::Commit) => self.position = self.position.max(lsn),
            Some(LogEvent::Row(name, change)) => self.add_row(name, &change),
            Some(LogEvent::Truncate(names)) => {
                for name in names {
                    self.note_write(&name);
                    let table = self.tables.entry(name).or_default();
                    table.keyless = Some((self.position, Cause::Altered));
                    table.truncated = Some(self.position);
                }
            }
            Some(LogEvent::Marker(_) | LogEvent::Other) => {}
            None => {
                self.unexplained = Some(self.position);
                self.written = Some("an unknown table".to_owned());
            }
        }
    }

    fn add_row(&mut self, name: LoggedName, change: &RowChange<'_>) {
        self.note_write(&name);
        let layout = self.layouts.get(&name);
        let table = self.tables.entry(name).or_default();
        if table.keyless.is_some_and(|(position, _)| position == self.position) {
            return;
        }
        let mut added = 0;
        if let Some(keys) = layout.and_then(|layout| layout.keys(change)) {
            for key in keys.into_iter().flatten() {
                let bytes = key_bytes(&key);
                if table.keys.insert(key, self.position).is_none() {
                    added += bytes;
                }
            }
        } else if let Some(row) = layout.and_then(|layout| layout.inserted_row(change)) {
            added = key_bytes(&row);
            table.inserted.push(InsertedRow { xid: self.xid, position: self.position, row });
        } else {
            table.keyless = Some((self.position, Cause::NoKey));
        }
        table.key_bytes += added;
        self.key_bytes += added;
        while self.key_bytes > MAX_KEY_BYTES {
            let largest = self.tables.values_mut().max_by_key(|table| table.key_bytes);
            self.key_bytes -= largest.expect("a table has the keys").drop_keys(Cause::TooManyKeys);
        }
    }

    fn note_write(&mut self, name: &LoggedName) {
        if self.written.is_none() {
            self.written = self.layouts.get(name).map(|layout| layout.table.clone());
        }
    }

    /// Forgets the ids that this snapshot sees, because every later snapshot sees them too.
    pub fn observe(&mut self, snapshot: &Visibility) {
        self.unseen.retain(|(xid, _)| !snapshot.sees(*xid));
        self.newest_snapshot = Some(snapshot.clone());
    }

    pub fn position(&self) -> Lsn {
        self.position
    }

    pub fn unseen_transactions(&self) -> usize {
        self.unseen.len()
    }

    /// The position of the first transaction that the newest snapshot does not see.
    pub fn floor(&self) -> Lsn {
        self.unseen.first().map_or(self.position, |(_, position)| *position)
    }

    pub fn is_unexplained(&self) -> bool {
        self.unexplained.is_some()
    }

    pub fn is_truncated(&self, name: &LoggedName) -> bool {
        self.tables.get(name).is_some_and(|table| table.truncated.is_some())
    }

    /// A followed table with unconfirmed changes.
    pub fn changed_table(&self) -> Option<&str> {
        let layout = match self.unexplained {
            Some(_) => self.layouts.values().next(),
            None => self.tables.keys().find_map(|name| self.layouts.get(name)),
        };
        layout.map(|layout| layout.table.as_str())
    }

    /// Adds the changes of the followed tables, except those of partitions that the round reads whole.
    pub fn collect(&self, changes: &mut Changes, read_whole: &[&LoggedName]) {
        if self.unexplained.is_some() {
            for layout in self.layouts.values() {
                add_comparison(changes, &layout.table, Cause::Unexplained);
            }
        }
        for (name, table) in self.tables.iter().filter(|(name, _)| !read_whole.contains(name)) {
            let Some(layout) = self.layouts.get(name) else { continue };
            match table.keyless {
                Some((_, cause)) => add_comparison(changes, &layout.table, cause),
                None => add_keys(changes, &layout.table, table.keys.keys().cloned()),
            }
            if let Some(Change::Keys(changed)) = changes.get_mut(&layout.table) {
                let seen = table.inserted.iter().filter(|it| sees(&self.newest_snapshot, it.xid));
                changed.inserted.extend(seen.map(|it| it.row.clone()));
            }
        }
    }

    /// Also forgets the inserted rows that the round's snapshot has seen above the floor, since B has them now.
    pub fn forget_below(&mut self, floor: Lsn) {
        self.unexplained.take_if(|position| *position < floor);
        self.tables.retain(|_, table| {
            table.keyless.take_if(|(position, _)| *position < floor);
            table.truncated.take_if(|position| *position < floor);
            table.keys.retain(|_, position| *position >= floor);
            table.inserted.retain(|it| !sees(&self.newest_snapshot, it.xid));
            let rows = table.inserted.iter().map(|it| &it.row);
            table.key_bytes = table.keys.keys().chain(rows).map(key_bytes).sum();
            table.keyless.is_some() || table.key_bytes > 0
        });
        self.key_bytes = self.tables.values().map(|table| table.key_bytes).sum();
    }
}

fn sees(snapshot: &Option<Visibility>, xid: u32) -> bool {
    snapshot.as_ref().is_some_and(|snapshot| snapshot.sees(xid))
}

pub(super) fn key_bytes(key: &Key) -> usize {
    key.capacity() + KEY_OVERHEAD
}

pub(super) fn add_comparison(changes: &mut Changes, table: &str, cause: Cause) {
    if !matches!(changes.get(table), Some(Change::Compare(other)) if *other <= cause) {
        changes.insert(table.to_owned(), Change::Compare(cause));
    }
}

pub(super) fn add_keys(changes: &mut Changes, table: &str, keys: impl IntoIterator<Item = Key>) {
    let change = changes.entry(table.to_owned()).or_insert(Change::Keys(ChangedKeys::default()));
    if let Change::Keys(changed) = change {
        if changed.keys.is_empty() {
            // Building a set at once is much faster than inserting each key.
            changed.keys = keys.into_iter().collect();
        } else {
            changed.keys.extend(keys);
        }
    }
}
