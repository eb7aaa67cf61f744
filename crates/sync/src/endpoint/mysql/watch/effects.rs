//! What one or more transactions may have changed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::super::binlog::key::RowChange;
use super::super::binlog::statement::Mentions;
use super::super::binlog::target::TableName;
use super::scope::Scope;
use super::statements::MAX_TABLES;
use crate::endpoint::Key;
use crate::endpoint::watch::{Cause, Change, ChangedKeys, Changes};

/// What a key costs beside its bytes: its share of a tree's node, and the allocator's rounding.
const KEY_OVERHEAD: usize = 64;

#[derive(Debug, Clone, Default)]
pub(super) struct Effects {
    /// By folded names. Tables that are not followed appear too, without keys, since they may be followed later.
    pub tables: BTreeMap<String, Change>,
    /// Why every table is compared.
    pub everything: Option<Cause>,
    /// The other tables that statements have written. Until the catalog clears them, every table is compared.
    pub unjudged: BTreeSet<TableName>,
    /// The folded names of the tables that were truncated, or have lost partitions.
    pub truncated: BTreeSet<String>,
    /// The names in other DDL.
    pub altered: Option<Mentions>,
    /// Whether the tables must be described again once the transactions are visible.
    pub changes_schema: bool,
}

impl Effects {
    /// Anything may have happened, including DDL.
    pub fn unknown(cause: Cause) -> Effects {
        Effects { everything: Some(cause), ..Effects::ddl(Mentions::everything()) }
    }

    pub fn ddl(names: Mentions) -> Effects {
        Effects { altered: Some(names), changes_schema: true, ..Effects::default() }
    }

    pub fn has_rows(&self) -> bool {
        !self.tables.is_empty() || self.everything.is_some() || !self.unjudged.is_empty()
    }

    pub fn alters(&self, scope: &Scope, table: &str) -> bool {
        self.altered.as_ref().is_some_and(|names| names.includes(table))
            || self.truncated.contains(&*scope.fold(table))
    }

    pub fn merge(&mut self, other: Effects) {
        self.everything = self.everything.or(other.everything);
        self.changes_schema |= other.changes_schema;
        self.truncated.extend(other.truncated);
        self.unjudged.extend(other.unjudged);
        if self.unjudged.len() > MAX_TABLES {
            self.unjudged.clear();
            self.everything.get_or_insert(Cause::Unexplained);
        }
        if let Some(names) = &other.altered {
            self.altered.get_or_insert_default().extend(names);
        }
        for (table, change) in other.tables {
            match self.tables.entry(table) {
                Entry::Vacant(entry) => {
                    entry.insert(change);
                }
                Entry::Occupied(entry) => merge_change(entry.into_mut(), change),
            }
        }
    }

    /// Replaces the table's keys, if it has any, by a comparison.
    pub fn discard_keys(&mut self, table: &str, cause: Cause) {
        if let Some(change) = self.tables.get_mut(table) {
            merge_change(change, Change::Compare(cause));
        }
    }

    /// Replaces the inserted rows of tables without a key by comparisons.
    pub fn discard_rows(&mut self) {
        for change in self.tables.values_mut().filter(|change| has_inserted_rows(change)) {
            *change = Change::Compare(Cause::NoKey);
        }
    }

    pub fn has_inserted_rows(&self) -> bool {
        self.tables.values().any(has_inserted_rows)
    }

    /// One of the followed tables that may have changed.
    pub fn any_table<'a>(&self, scope: &'a Scope) -> Option<&'a String> {
        if let Some(table) = self.tables.keys().find_map(|table| scope.tables.get(table)) {
            return Some(&table.name);
        }
        if self.everything.is_none() && self.altered.is_none() && self.truncated.is_empty() {
            return None;
        }
        scope.names().find(|table| self.everything.is_some() || self.alters(scope, table))
    }

    pub fn needs_round(&self, scope: &Scope) -> bool {
        self.changes_schema || !self.unjudged.is_empty() || self.any_table(scope).is_some()
    }

    pub fn into_changes(self, scope: &Scope) -> Changes {
        if let Some(cause) =
            self.everything.or((!self.unjudged.is_empty()).then_some(Cause::Unexplained))
        {
            return scope.names().map(|table| (table.clone(), Change::Compare(cause))).collect();
        }
        let followed = |(table, change): (String, Change)| {
            Some((scope.tables.get(&table)?.name.clone(), change))
        };
        let mut changes: Changes = self.tables.into_iter().filter_map(followed).collect();
        for table in self.truncated.iter().filter_map(|table| scope.tables.get(table)) {
            let change =
                changes.entry(table.name.clone()).or_insert(Change::Compare(Cause::Truncated));
            merge_change(change, Change::Compare(Cause::Truncated));
        }
        if let Some(names) = self.altered {
            for table in scope.names().filter(|table| names.includes(table)) {
                changes.insert(table.clone(), Change::Compare(Cause::Altered));
            }
        }
        changes
    }
}

fn has_inserted_rows(change: &Change) -> bool {
    matches!(change, Change::Keys(changed) if !changed.inserted.is_empty())
}

fn merge_change(change: &mut Change, other: Change) {
    match (change, other) {
        (Change::Compare(own), Change::Compare(other)) => *own = other.min(*own),
        (Change::Compare(_), Change::Keys(_)) => {}
        (Change::Keys(own), Change::Keys(mut other)) => {
            if other.keys.len() > own.keys.len() {
                std::mem::swap(own, &mut other);
            }
            own.keys.extend(other.keys);
            own.replaced.extend(other.replaced);
            own.inserted.extend(other.inserted);
            own.is_rekeyed |= other.is_rekeyed;
            own.has_deletes |= other.has_deletes;
        }
        (change, compare @ Change::Compare(_)) => *change = compare,
    }
}

/// Records a row, and returns an upper bound of the memory that this takes.
pub(super) fn record(changed: &mut ChangedKeys, row: RowChange) -> usize {
    match row {
        RowChange::Updated(key) => {
            let bytes = key_bytes(&key);
            changed.keys.insert(key);
            bytes
        }
        RowChange::InsertedOrDeleted(key) => {
            changed.replaced.insert(key.clone());
            2 * record(changed, RowChange::Updated(key))
        }
        RowChange::InsertedWithoutKey(row) => {
            let bytes = key_bytes(&row);
            changed.inserted.push(row);
            bytes
        }
        RowChange::Rekeyed(old, new) => {
            changed.is_rekeyed = true;
            record(changed, RowChange::InsertedOrDeleted(old))
                + record(changed, RowChange::InsertedOrDeleted(new))
        }
    }
}

pub(super) fn memory(change: &Change) -> usize {
    match change {
        Change::Keys(changed) => changed
            .keys
            .iter()
            .chain(&changed.replaced)
            .chain(&changed.inserted)
            .map(key_bytes)
            .sum(),
        Change::Compare(_) => 0,
    }
}

fn key_bytes(key: &Key) -> usize {
    key.capacity() + KEY_OVERHEAD
}
