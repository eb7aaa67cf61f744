//! References that no foreign key declares. Only a value shows them: it equals the key of a row.
//!
//! Any value may be a coincidence, so one counts only if that key does not name the row that its writer saw:
//!
//! - an earlier undone commit has inserted the row, and was not replayed;
//! - the row was there at the fork, and this history has given its key to another;
//! - the key is a hidden rowid, which a replay may change.
//!
//! A key of several columns is known by its last one. Left out: keys that passed on in a gap of the log, and references
//! that do not have the key's own value, such as those within JSON.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use syncline_base::change::layout::{Layout, ROWID, is_system_table};
use syncline_base::change::{Value, Version};
use syncline_base::error::Result;
use syncline_protocol::merge::key_use::Layouts;
use syncline_protocol::merge::message::{Operation, WriterBatch};
use syncline_protocol::merge::stamps::identity_key;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Equal for a number in each of its forms. None for what is no key.
fn value_hash(value: &Value) -> Option<u64> {
    let whole = |number: i64| xxh3_64(&number.to_be_bytes());
    match value {
        Value::Null => None,
        Value::Integer(number) => Some(whole(*number)),
        Value::Real(real) => (real.fract() == 0.0).then(|| whole(*real as i64)),
        Value::Text(text) => Some(text.parse().map_or_else(|_| xxh3_64(text.as_bytes()), whole)),
        Value::Blob(blob) => Some(xxh3_64(blob)),
    }
}

/// A row's key, as a column could refer to it.
#[derive(Clone)]
pub(crate) struct KeyValue {
    pub value: u64,
    /// Of the whole key, with its table.
    pub hash: u64,
    pub layout: Arc<Layout>,
    is_rowid: bool,
}

impl KeyValue {
    /// The table's key, unless it ends with a declared reference, and a hidden rowid beside it.
    fn all_of(layout: &Arc<Layout>, row: &[Value]) -> impl Iterator<Item = KeyValue> {
        let at = |place: usize, hash: Option<u64>| {
            let (value, is_rowid) = (value_hash(&row[place])?, layout.columns[place] == ROWID);
            let hash = hash.unwrap_or_else(|| xxh3_64_with_seed(layout.name.as_bytes(), value));
            Some(KeyValue { value, hash, layout: layout.clone(), is_rowid })
        };
        let last =
            layout.key.last().filter(|last| layout.key.len() == 1 || !is_declared(layout, **last));
        let key = last.zip(identity_key(&layout.identities[0], row));
        let key = key.and_then(|(last, key)| at(*last, Some(xxh3_64(&key))));
        key.into_iter().chain(layout.has_rowid_beside_key().then(|| at(0, None)).flatten())
    }

    /// A replay gives the row another rowid if this one is taken.
    pub fn is_renumbered(&self) -> bool {
        self.is_rowid && self.layout.has_rowid_beside_key()
    }
}

fn is_declared(layout: &Layout, place: usize) -> bool {
    layout.references.iter().flat_map(|it| &it.columns).any(|column| column.place == place)
}

/// The keys that a commit gives to rows, and those that it frees. One that it does both to has not passed on.
#[derive(Default)]
pub(crate) struct KeyChanges {
    pub gives: Vec<KeyValue>,
    frees: Vec<KeyValue>,
}

impl KeyChanges {
    pub fn of(batch: &WriterBatch, layouts: &mut Layouts<'_>) -> Result<KeyChanges> {
        let mut changes = KeyChanges::default();
        for operation in batch.operations() {
            let Operation::Row { table, before, after } = operation else { continue };
            let header = &batch.tables[*table];
            let Some(layout) = layouts(&header.name)? else { continue };
            for (row, keys) in [(before, &mut changes.frees), (after, &mut changes.gives)] {
                if let Some(row) = row {
                    keys.extend(KeyValue::all_of(&layout, &header.align(&layout, row, &[])));
                }
            }
        }
        let mut balance: HashMap<u64, i64> = HashMap::new();
        for (keys, step) in [(&changes.gives, 1), (&changes.frees, -1)] {
            keys.iter().for_each(|key| *balance.entry(key.hash).or_default() += step);
        }
        changes.gives.retain(|key| balance[&key.hash] > 0);
        changes.frees.retain(|key| balance[&key.hash] < 0);
        Ok(changes)
    }
}

/// A value that a commit writes to a column without a foreign key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mention {
    pub value: u64,
    table: u64,
    is_in_key: bool,
}

impl Mention {
    /// With `has_steps`, the present layouts may not be those of the rows, so every column counts.
    pub fn all_in(
        batch: &WriterBatch,
        has_steps: bool,
        layouts: &mut Layouts<'_>,
    ) -> Result<BTreeSet<Mention>> {
        let mut all = BTreeSet::new();
        for operation in batch.operations() {
            let Operation::Row { table, before, after: Some(after) } = operation else { continue };
            let header = &batch.tables[*table];
            let layout =
                layouts(&header.name)?.filter(|it| !has_steps && it.columns == header.columns);
            let table = xxh3_64(header.name.as_bytes());
            for (place, value) in after.iter().enumerate() {
                let is_new = before.as_ref().is_none_or(|before| before.get(place) != Some(value));
                let is_checked = layout.as_ref().is_some_and(|it| is_declared(it, place));
                if is_new && !is_checked && header.columns[place] != ROWID {
                    let is_in_key = layout.as_ref().is_some_and(|it| it.key.contains(&place));
                    all.extend(value_hash(value).map(|value| Mention { value, table, is_in_key }));
                }
            }
        }
        Ok(all)
    }

    /// A table's key is no reference to that table. One that refers to itself does not do so by a hidden rowid.
    pub fn may_name(self, key: &KeyValue) -> bool {
        let is_own_table = self.table == xxh3_64(key.layout.name.as_bytes());
        self.value == key.value && !(is_own_table && (self.is_in_key || key.is_rowid))
    }
}

/// A key that has been given to a row for at least the second time.
struct Reuse {
    key: KeyValue,
    /// When a row first had it.
    since: Version,
    again: Version,
}

/// What a stretch of the log has done to the keys with some values.
#[derive(Default)]
pub(crate) struct ValueHistory {
    /// All tables, unless nothing is watched.
    pub layouts: HashMap<String, Arc<Layout>>,
    watched: HashSet<u64>,
    /// By the key's hash. 0 stands for a row that is older than the stretch.
    first_given: HashMap<u64, Version>,
    /// By the value, and then by the key's hash.
    reuses: HashMap<u64, HashMap<u64, Reuse>>,
    /// The last commit that took a rowid beside a key, for each such table.
    numbered: HashMap<String, Version>,
}

impl ValueHistory {
    /// `tables` names all tables.
    pub fn watching<'a>(
        mentions: impl IntoIterator<Item = &'a Mention>,
        tables: &[String],
        layouts: &mut Layouts<'_>,
    ) -> Result<ValueHistory> {
        let watched: HashSet<_> = mentions.into_iter().map(|mention| mention.value).collect();
        let mut all = HashMap::new();
        for table in tables.iter().filter(|it| !watched.is_empty() && !is_system_table(it)) {
            all.extend(layouts(table)?.map(|layout| (table.clone(), layout)));
        }
        Ok(ValueHistory { layouts: all, watched, ..ValueHistory::default() })
    }

    /// Adds the next commit, unless it is a replay.
    pub fn add(&mut self, version: Version, changes: KeyChanges) {
        for key in changes.frees.iter().filter(|key| self.watched.contains(&key.value)) {
            self.first_given.entry(key.hash).or_default();
        }
        for key in changes.gives {
            if key.is_renumbered() {
                self.numbered.insert(key.layout.name.clone(), version);
            }
            if !self.watched.contains(&key.value) {
                continue;
            }
            let since = *self.first_given.entry(key.hash).or_insert(version);
            if since < version {
                let reuses = self.reuses.entry(key.value).or_default();
                reuses.insert(key.hash, Reuse { key, since, again: version });
            }
        }
    }

    /// The tables in which the value named one row at the `fork`, and names another now.
    pub fn reused_in(&self, mention: Mention, fork: Version) -> impl Iterator<Item = &str> {
        let reuses = self.reuses.get(&mention.value).into_iter().flat_map(HashMap::values);
        reuses
            .filter(move |it| it.since <= fork && fork < it.again && mention.may_name(&it.key))
            .map(|it| it.key.layout.name.as_str())
    }

    /// Whether rows of `table` have taken rowids since the `fork`.
    pub fn has_numbered(&self, table: &str, fork: Version) -> bool {
        self.numbered.get(table).is_some_and(|version| *version > fork)
    }
}
