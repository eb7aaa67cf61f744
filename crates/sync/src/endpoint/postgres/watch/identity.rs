//! Tells a table that has lost rows or partitions from one that was replaced, as by a restore.

use std::collections::BTreeMap;
use std::fmt;

use xxhash_rust::xxh3::xxh3_64;

use super::catalog::TablePart;

/// The oids of a table and its partitions, by the hashes of their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableIdentity(BTreeMap<u64, u32>);

impl TableIdentity {
    pub fn of(parts: &[TablePart]) -> TableIdentity {
        TableIdentity(parts.iter().map(entry).collect())
    }

    pub fn parse(text: &str) -> Option<TableIdentity> {
        let entries = text.split(' ').map(|entry| {
            let (name, oid) = entry.split_once(':')?;
            Some((u64::from_str_radix(name, 16).ok()?, oid.parse().ok()?))
        });
        entries.collect::<Option<_>>().map(TableIdentity)
    }

    /// Whether the table is still the same, and no partition was recreated under its name.
    pub fn is_kept_by(&self, parts: &[TablePart]) -> bool {
        let mut entries = parts.iter().map(entry);
        entries.next().is_some_and(|(name, oid)| self.0.get(&name) == Some(&oid))
            && entries.all(|(name, oid)| self.0.get(&name).is_none_or(|old| *old == oid))
    }

    pub fn has_more_than(&self, parts: &[TablePart]) -> bool {
        let now = TableIdentity::of(parts);
        self.0.keys().any(|name| !now.0.contains_key(name))
    }
}

fn entry(part: &TablePart) -> (u64, u32) {
    (xxh3_64(part.sql.as_bytes()), part.oid)
}

impl fmt::Display for TableIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(name, oid)| format!("{name:x}:{oid}"));
        f.write_str(&entries.collect::<Vec<_>>().join(" "))
    }
}
