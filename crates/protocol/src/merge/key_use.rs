//! The keys that a transaction uses, read from its operations under the present schema.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use syncline_base::change::Value;
use syncline_base::change::identity::{Identity, is_same_value};
use syncline_base::change::layout::{Layout, ROWID};
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::message::{Operation, TableHeader, name_hash};
use super::notes::KeyHash;
use super::stamps::{RowKey, identity_key, row_key};
use super::tables::Tables;

/// Finds a table's present layout by its name.
pub type Layouts<'a> = dyn FnMut(&str) -> Result<Option<Arc<Layout>>> + 'a;

pub fn key_hash(key: &[u8]) -> KeyHash {
    xxh3_64(key)
}

pub(super) fn table_hash(table: &str) -> KeyHash {
    key_hash(&row_key(table, &[]))
}

/// The key that `after` has and `before` does not.
pub(super) fn gained_key(
    identity: &Identity,
    before: Option<&[Value]>,
    after: Option<&[Value]>,
) -> Option<RowKey> {
    let key = identity_key(identity, after?)?;
    let former = before.and_then(|row| identity_key(identity, row));
    (former.as_ref() != Some(&key)).then_some(key)
}

/// A row as an operation leaves it.
#[derive(Clone, Copy)]
pub struct WrittenRow<'a> {
    header: &'a TableHeader,
    values: &'a [Value],
}

impl WrittenRow<'_> {
    /// Whether `other` has all of these values. An operator may have supplied those that are NULL or missing here.
    pub fn is_repeated_by(&self, other: &WrittenRow<'_>) -> bool {
        self.header.columns.iter().zip(self.values).all(|(column, value)| {
            let repeated = other.header.place_of(column).and_then(|place| other.values.get(place));
            column == ROWID
                || *value == Value::Null
                || repeated.is_none_or(|it| is_same_value(it, value))
        })
    }
}

#[derive(Default)]
pub struct KeyUse<'a> {
    /// The keys that it gives to rows, each with the last such row.
    pub gives: BTreeMap<RowKey, WrittenRow<'a>>,
    /// Those of them that belong to counters which it inserts.
    pub(crate) counters: BTreeSet<RowKey>,
    /// The keys that its updates leave to their rows, each with the result of the first such update.
    pub(crate) keeps: BTreeMap<RowKey, WrittenRow<'a>>,
    /// The keys of earlier rows that it changes, or begins to refer to.
    pub needs: BTreeSet<RowKey>,
    /// The parents that its updates leave alone. They matter when a replay revives a row.
    pub(crate) keeps_parents: BTreeSet<RowKey>,
    /// The columns that it updates and the others of their groups, by the hashes of their names.
    pub updates: BTreeMap<RowKey, BTreeSet<u32>>,
    /// The keys, UNIQUE values and references that it gives up, and those that must have been given up before it.
    pub frees: BTreeSet<KeyHash>,
    pub takes: BTreeSet<KeyHash>,
    /// The tables that it writes, alters or refers to, and those that it alters.
    pub(crate) tables: BTreeSet<String>,
    pub alters: BTreeSet<&'a str>,
}

impl<'a> KeyUse<'a> {
    pub(crate) fn of(
        tables: &mut dyn Tables,
        headers: &'a [TableHeader],
        operations: &'a [Operation],
    ) -> Result<KeyUse<'a>> {
        KeyUse::under(&mut |table| tables.layout(table), headers, operations)
    }

    pub fn under(
        layouts: &mut Layouts<'_>,
        headers: &'a [TableHeader],
        operations: &'a [Operation],
    ) -> Result<KeyUse<'a>> {
        let mut keys = KeyUse::default();
        for operation in operations {
            match operation {
                Operation::Row { table, before, after } => {
                    let header = &headers[*table];
                    keys.tables.insert(header.name.clone());
                    if let Some(layout) = layouts(&header.name)? {
                        keys.add_row(&layout, header, before.as_deref(), after.as_deref());
                    }
                }
                Operation::Schema(step) => keys.alters.extend(step.tables()),
                Operation::Setting { .. } | Operation::Discard(_) | Operation::Decide(_) => {}
            }
        }
        keys.tables.extend(keys.alters.iter().map(|table| table.to_string()));
        Ok(keys)
    }

    fn add_row(
        &mut self,
        layout: &Layout,
        header: &'a TableHeader,
        before: Option<&[Value]>,
        after: Option<&'a [Value]>,
    ) {
        let written = WrittenRow { header, values: after.unwrap_or_default() };
        let before = before.map(|row| header.align(layout, row, &[]));
        let after = after.map(|row| header.align(layout, row, &[]));
        let (before, after) = (before.as_deref(), after.as_deref());

        if let Some(key) = before.and_then(|row| identity_key(&layout.identities[0], row)) {
            if let (Some(before), Some(after)) = (before, after) {
                let changed = (0..before.len()).filter(|column| before[*column] != after[*column]);
                let names = changed.map(|column| &layout.columns[column]).flat_map(|name| {
                    let group = header.together.iter().find(|group| group.contains(name));
                    group.into_iter().flatten().chain([name]).map(|it| name_hash(it))
                });
                self.updates.entry(key.clone()).or_default().extend(names);
            }
            self.need(key);
        }
        for identity in &layout.identities {
            if let Some(key) = gained_key(identity, after, before) {
                self.frees.insert(key_hash(&key));
                // The complement stands for the references to a key.
                self.takes.insert(!key_hash(&key));
            }
            if let Some(key) = gained_key(identity, before, after) {
                self.takes.insert(key_hash(&key));
                if before.is_none() && header.is_counter(layout) {
                    self.counters.insert(key.clone());
                }
                self.gives.insert(key, written);
            } else if let Some(key) = after.and_then(|row| identity_key(identity, row)) {
                self.keeps.entry(key).or_insert(written);
            }
        }
        for reference in &layout.references {
            self.frees.extend(gained_key(reference, after, before).map(|key| !key_hash(&key)));
            if let Some(key) = gained_key(reference, before, after) {
                self.tables.insert(reference.table.clone());
                self.need(key);
            } else {
                self.keeps_parents.extend(after.and_then(|row| identity_key(reference, row)));
            }
        }
        for columns in &layout.unique {
            let [old, new] = [before, after].map(|row| unique_hash(layout, columns, row?));
            if old != new {
                self.frees.extend(old);
                self.takes.extend(new);
            }
        }
    }

    fn need(&mut self, key: RowKey) {
        if !self.gives.contains_key(&key) {
            self.needs.insert(key);
        }
    }
}

/// None if a value is NULL.
fn unique_hash(layout: &Layout, columns: &[usize], row: &[Value]) -> Option<KeyHash> {
    let mut parts = Vec::new();
    for column in columns {
        parts.extend([Value::Text(layout.columns[*column].clone()), row[*column].clone()]);
    }
    (!parts.contains(&Value::Null)).then(|| key_hash(&row_key(&layout.name, &parts)))
}
