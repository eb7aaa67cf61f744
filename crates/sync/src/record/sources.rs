//! Records which sources have been synced into each table of B.
//!
//! The state has an entry `source/ID/TABLE` for each source and table. It is written before the source's first row.
//! A source is an address on a machine, because branch offices often use the same path or private IP address.
//!
//! An entry with this sync's address and condition, but from another machine, is reported and then replaced. It covers
//! the same rows, so there are no rows to protect, and a container may have a new host name in every run.
//!
//! Left out: which source wrote a particular row. `--site` records that.

use std::fmt;

use serde::{Deserialize, Serialize};
use syncline_base::error::{Kind, Result};
use xxhash_rust::xxh3::xxh3_64;

use crate::endpoint::{Endpoint, Table};

use super::keep::{StateStore, parse, whole_path};
use crate::pair::Pair;

/// The start of the entries' names.
const PREFIX: &str = "source/";

/// A database that is synced into B.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    /// A hash of the machine's ID, its host name and the address.
    pub id: String,
    address: String,
    host: String,
}

impl Source {
    /// The source under `--site`. A site has a state of its own, and the registry of sites detects a second source.
    pub fn of_site() -> Source {
        Source { id: "site".to_owned(), ..Source::default() }
    }

    /// The source that this machine reaches at `address`.
    pub fn of(address: &str) -> Source {
        let address = whole_path(address);
        let host = syncline_base::net::host_name();
        let machine = std::fs::read_to_string("/etc/machine-id").unwrap_or_default();
        let hash = xxh3_64(format!("{} {host} {address}", machine.trim()).as_bytes());
        Source { id: format!("{hash:016x}"), address, host }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.address, self.host)
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceEntry {
    pub source: Source,
    /// The table's name in B.
    pub table: String,
    filter: Option<String>,
    /// The source no longer has the table, and the delete guard has seen a round without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_gone: bool,
}

impl SourceEntry {
    pub fn name(&self) -> String {
        format!("{PREFIX}{}/{}", self.source.id, self.table)
    }

    pub fn covers_same_rows(&self, other: &SourceEntry) -> bool {
        self.source.address == other.source.address && self.filter == other.filter
    }
}

/// This sync's source, and the recorded ones.
#[derive(Default)]
pub(crate) struct Sources {
    pub own: Source,
    pub entries: Vec<SourceEntry>,
    /// The new entries for the tables that this round is the first to miss in A.
    pub missing: Vec<SourceEntry>,
}

impl Sources {
    /// Reads the entries of B and of the state file.
    pub fn read(&mut self, b: &mut dyn Endpoint, keep: &StateStore) -> Result<()> {
        let mut entries = match b.state(PREFIX) {
            Err(error) if keep.is_file() && error.kind() == Kind::Forbidden => Vec::new(),
            entries => entries?,
        };
        if keep.is_file() {
            entries.extend(keep.entries(b, PREFIX)?);
        }
        self.entries = entries.iter().map(|(_, text)| parse(text)).collect::<Result<_>>()?;
        Ok(())
    }

    pub fn own_entry(&self, pair: &Pair) -> SourceEntry {
        SourceEntry {
            source: self.own.clone(),
            table: pair.b.name.clone(),
            filter: pair.plan_b().filter.clone(),
            is_gone: false,
        }
    }

    /// Whether this source has been synced into the table.
    pub fn has_own(&self, table: &str) -> bool {
        self.entries
            .iter()
            .any(|entry| entry.source == self.own && entry.table.eq_ignore_ascii_case(table))
    }

    /// `only_b` are the tables that A lacks.
    pub fn find_missing(&mut self, only_b: &[Table]) {
        let is_missing = |entry: &&SourceEntry| {
            entry.source == self.own
                && !entry.is_gone
                && only_b.iter().any(|table| table.name == entry.table)
        };
        let gone = |entry: &SourceEntry| SourceEntry { is_gone: true, ..entry.clone() };
        self.missing = self.entries.iter().filter(is_missing).map(gone).collect();
    }

    pub fn others<'s>(&'s self, pair: &'s Pair) -> impl Iterator<Item = &'s SourceEntry> {
        self.entries.iter().filter(|entry| entry.table == pair.b.name && entry.source != self.own)
    }

    /// Another source that may have written the rows outside this sync's condition.
    pub fn rival<'s>(&'s self, pair: &'s Pair) -> Option<&'s Source> {
        let own = self.own_entry(pair);
        self.others(pair).find(|other| !other.covers_same_rows(&own)).map(|other| &other.source)
    }
}
