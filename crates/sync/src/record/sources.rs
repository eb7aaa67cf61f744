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

use crate::endpoint::identity::DatabaseIdentity;
use crate::endpoint::{Endpoint, Table, registry};

use super::keep::{StateEntries, StateStore, as_text, parse, whole_path};
use crate::pair::Pair;
use crate::pair::estimate::is_loopback;
use crate::sides::Sides;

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

    /// A path or a loopback address leads to another database on each machine.
    fn is_same_database(&self, other: &Source) -> bool {
        let is_local = self.address.starts_with("sqlite:") || is_loopback(&self.address);
        self.id == other.id || self.address == other.address && !is_local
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
    /// Recognizes the source under another address, until its server or machine restarts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    identities: Vec<DatabaseIdentity>,
    /// The source no longer has the table, and a person has confirmed that to the delete guard.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_gone: bool,
    /// Another source has written the same rows since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_replaced: bool,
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
    pub identities: Vec<DatabaseIdentity>,
    pub entries: Vec<SourceEntry>,
    /// The entries that will say that a table is gone from A, once a person has confirmed that.
    pub missing: Vec<SourceEntry>,
}

impl Sources {
    pub fn new(own: Source, identities: &[DatabaseIdentity]) -> Sources {
        Sources { own, identities: identities.to_vec(), ..Sources::default() }
    }

    /// `identities` are those of A.
    pub fn for_sync(Sides { a, b }: &Sides<'_>, identities: &[DatabaseIdentity]) -> Sources {
        match b.site() {
            Some(_) => Sources::new(Source::of_site(), &[]),
            None => Sources::new(Source::of(a.address()), identities),
        }
    }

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
            identities: self.identities.clone(),
            is_gone: false,
            is_replaced: false,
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

    /// Adds the entries of the sites that this source owns, if `b` is a central database.
    pub fn read_sites(&mut self, b: &mut dyn Endpoint) -> Result<()> {
        for record in registry::records(b)? {
            if record.ownership.owner.is_some_and(|owner| owner.id == self.own.id) {
                for (_, text) in b.state(&format!("{}{PREFIX}", record.site.state_prefix()))? {
                    self.entries.push(SourceEntry { source: self.own.clone(), ..parse(&text)? });
                }
            }
        }
        Ok(())
    }

    fn has_own_identity(&self, entry: &SourceEntry) -> bool {
        entry.identities.iter().any(|identity| self.identities.contains(identity))
    }

    /// The tables that were synced from this database, or from its address on any machine.
    pub fn synced_tables(&self) -> impl Iterator<Item = &str> {
        let is_own =
            |it: &&SourceEntry| it.source.address == self.own.address || self.has_own_identity(it);
        self.entries.iter().filter(is_own).map(|entry| &*entry.table)
    }

    /// The source that has last written the table, unless that is this database.
    pub fn predecessor(&self, pair: &Pair) -> Option<&Source> {
        let mut latest =
            self.entries.iter().filter(|it| it.table == pair.b.name && !it.is_replaced);
        let is_own =
            |it: &SourceEntry| it.source.is_same_database(&self.own) || self.has_own_identity(it);
        let is_another = !latest.clone().any(is_own);
        latest.next().filter(|_| is_another).map(|entry| &entry.source)
    }

    /// Whether a sync from another address has written the table since this one, whose position then means nothing.
    pub fn was_interrupted(&self, pair: &Pair) -> bool {
        self.predecessor(pair).is_some_and(|other| other.address != self.own.address)
    }

    /// The entries by which this source takes a table over. It `replaces` the other sources of the same rows, unless it
    /// leaves columns to them.
    pub fn takeover(&self, pair: &Pair, replaces: bool) -> Result<StateEntries> {
        let own = self.own_entry(pair);
        if self.entries.contains(&own) {
            return Ok(Vec::new());
        }
        let mut entries = vec![(own.name(), Some(as_text(&own)?))];
        for other in self.others(pair) {
            if other.covers_same_rows(&own) {
                entries.push((other.name(), None));
            } else if replaces && other.filter == own.filter && !other.is_replaced {
                let replaced = SourceEntry { is_replaced: true, ..other.clone() };
                entries.push((other.name(), Some(as_text(&replaced)?)));
            }
        }
        Ok(entries)
    }

    /// Another source that may have written the rows outside this sync's condition.
    pub fn rival<'s>(&'s self, pair: &'s Pair) -> Option<&'s Source> {
        let own = self.own_entry(pair);
        self.others(pair).find(|other| !other.covers_same_rows(&own)).map(|other| &other.source)
    }
}
