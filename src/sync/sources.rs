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
use xxhash_rust::xxh3::xxh3_64;

use crate::codes;
use crate::endpoint::{Endpoint, Table};
use crate::error::{Error, Kind, Result};

use super::apply::{WriteContext, as_text};
use super::compare::Ends;
use super::event::Event;
use super::job::TableJob;
use super::keep::{StateStore, parse, whole_path};
use super::pair::Pair;
use super::pause::Paused;

/// The start of the entries' names.
pub(super) const PREFIX: &str = "source/";

/// A database that is synced into B.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    /// A hash of the machine's ID, its host name and the address.
    pub id: String,
    address: String,
    host: String,
}

impl Source {
    /// The source that this machine reaches at `address`.
    pub fn of(address: &str) -> Source {
        let address = whole_path(address);
        let host = crate::net::host_name();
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

#[derive(PartialEq, Serialize, Deserialize)]
struct SourceEntry {
    source: Source,
    /// The table's name in B.
    table: String,
    filter: Option<String>,
}

impl SourceEntry {
    fn name(&self) -> String {
        format!("{PREFIX}{}/{}", self.source.id, self.table)
    }

    fn covers_same_rows(&self, other: &SourceEntry) -> bool {
        self.source.address == other.source.address && self.filter == other.filter
    }
}

/// This sync's source, and the recorded ones.
#[derive(Default)]
pub(super) struct Sources {
    own: Source,
    entries: Vec<SourceEntry>,
}

impl Sources {
    /// Reads the entries, warns of other sources, and marks the tables whose writes must be checked.
    pub fn load(
        ends: &mut Ends<'_>,
        jobs: &mut [TableJob<'_>],
        writing: &mut WriteContext<'_>,
    ) -> Result<Sources> {
        let own = match ends.1.site() {
            // A site has a state of its own, and the registry of sites detects a second source.
            Some(_) => Source { id: "site".to_owned(), ..Source::default() },
            None => Source::of(ends.0.address()),
        };
        let mut sources = Sources { own, entries: Vec::new() };
        sources.read(ends.1, &writing.keep)?;
        for job in jobs {
            let is_new = !sources.entries.contains(&sources.own_entry(job.pair));
            let plan = job.pair.plan(1);
            // A new source checks too, because another one may start during its first load.
            job.checks_hidden_rows = plan.filter.is_some()
                && ends.1.site().is_none()
                && !plan.is_multiset()
                && (is_new || sources.rival(job.pair).is_some());
            if let Some(other) = sources.others(job.pair).next() {
                (writing.events)(Event::Note(&second_source(job.pair, &other.source)));
            } else if job.checks_hidden_rows && writing.keep.is_file() {
                (writing.events)(Event::Note(&format!(
                    "{}: with --state, B does not record this source, so another source could overwrite its rows \
                     despite --where; use --site if there are several",
                    job.pair.name()
                )));
            }
        }
        Ok(sources)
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

    fn own_entry(&self, pair: &Pair) -> SourceEntry {
        SourceEntry {
            source: self.own.clone(),
            table: pair.b.name.clone(),
            filter: pair.plan(1).filter.clone(),
        }
    }

    fn others<'s>(&'s self, pair: &'s Pair) -> impl Iterator<Item = &'s SourceEntry> {
        self.entries.iter().filter(|entry| entry.table == pair.b.name && entry.source != self.own)
    }

    /// Another source that may have written the rows outside this sync's condition.
    pub fn rival<'s>(&'s self, pair: &'s Pair) -> Option<&'s Source> {
        let own = self.own_entry(pair);
        self.others(pair).find(|other| !other.covers_same_rows(&own)).map(|other| &other.source)
    }

    /// Those of B's own tables that this source used to have.
    pub fn vanished(&self, only_b: &[Table]) -> Vec<Paused> {
        let was_synced = |table: &&Table| {
            self.entries.iter().any(|entry| entry.table == table.name && entry.source == self.own)
        };
        let pause = |table: &Table| {
            let what = format!("A no longer has the table {}; its rows stay in B", table.name);
            let cause = Error::invalid(codes::MISSING_TABLE, what)
                .hint("if the table was dropped on purpose, leave it out with --exclude");
            Paused::new(&table.name, &cause)
        };
        only_b.iter().filter(was_synced).map(pause).collect()
    }
}

/// Saves this source's missing entries. B is not contacted if there are none.
pub(super) fn record(
    b: &mut dyn Endpoint,
    jobs: &[TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let sources = &writing.sources;
    let mut state = Vec::new();
    for job in jobs {
        let own = sources.own_entry(job.pair);
        if !sources.entries.contains(&own) {
            let replaced = sources.others(job.pair).filter(|other| other.covers_same_rows(&own));
            state.extend(replaced.map(|other| (other.name(), None)));
            state.push((own.name(), Some(as_text(&own)?)));
        }
    }
    if state.is_empty() {
        return Ok(());
    }
    match writing.keep.write(b, jobs[0].pair.plan(1), &state) {
        // A sync without version columns and held rows needs no state, so its user may lack the privilege.
        Err(error)
            if error.kind() == Kind::Forbidden || error.code() == codes::ENDPOINT_READ_ONLY =>
        {
            (writing.events)(Event::Note(&format!(
                "this source cannot be recorded in B, so a second source would not be detected: {}",
                error.message()
            )));
            Ok(())
        }
        written => written,
    }
}

fn second_source(pair: &Pair, other: &Source) -> String {
    let effect = match pair.plan(1).filter {
        Some(_) => "overwrites or deletes that source's rows if they match --where",
        None => "overwrites or deletes that source's rows",
    };
    format!(
        "warning: {} was also synced from another source, {other} (ID {}). This sync {effect}; \
         use --site to keep the sources apart",
        pair.name(),
        other.id
    )
}
