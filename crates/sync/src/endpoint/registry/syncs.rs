//! The last round of each of a site's syncs.
//!
//! A site may split its database among several syncs, and a healthy sync must not hide one that has stopped. So each
//! table counts for the sync that finished it last. A sync's entry is removed when other syncs have taken over all its
//! tables, which is how a run by hand disappears from the record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::text::bounded;

/// The tables with problems that a sync names. The others are summed up in one entry.
const MAX_TABLES: usize = 50;
/// A larger sync is tracked by a sample of its tables.
const MAX_COVERED: usize = 1000;
const MAX_SYNCS: usize = 16;
const WHOLE_TABLE: u32 = 0;

/// A table whose rows are not all in B.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableProblem {
    pub table: String,
    pub held: u64,
    pub paused: bool,
    pub reason: String,
    /// The site no longer fills this table, or this `TABLE.COLUMN`, which a person at the centre can acknowledge.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfilled: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct FinishedRound {
    /// Seconds since the last complete comparison, if the site knows of one.
    pub comparison_age: Option<u64>,
    /// The claim's `selection_hash`, if the round ignored saved positions as the claim demanded.
    pub compared_selection: Option<u32>,
    pub tables: Vec<TableProblem>,
    pub coverage: Coverage,
    /// The sync leaves out no table, row or column.
    pub selects_all: bool,
}

/// Pairs each table of a sync with its `--where` and `--columns`. Hashes keep an idle round small.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Coverage(Vec<(u32, u32)>);

impl Coverage {
    /// `restriction` is empty if the sync takes the whole table.
    pub fn add(&mut self, table: &str, restriction: &str) {
        let part = if restriction.is_empty() { WHOLE_TABLE } else { text_hash(restriction) };
        self.0.push((text_hash(table), part));
    }
}

pub(crate) fn text_hash(text: &str) -> u32 {
    xxh3_64(text.as_bytes()) as u32
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRecord {
    pub selection: String,
    pub last_round: u64,
    pub(crate) last_comparison: Option<u64>,
    pub(crate) tables: Vec<TableProblem>,
    coverage: Coverage,
}

impl SyncRecord {
    /// Removes the tables of which another sync has covered at least the same part.
    fn remove_covered(&mut self, covered: &BTreeMap<u32, u32>) {
        for (table, _) in self.coverage.0.extract_if(.., |(table, part)| {
            covered.get(table).is_some_and(|other| *other == WHOLE_TABLE || other == part)
        }) {
            self.tables.retain(|problem| text_hash(&problem.table) != table);
        }
    }
}

/// Adds a round to `syncs`, which is ordered oldest first.
pub(super) fn record_round(
    syncs: &mut Vec<SyncRecord>,
    selection: String,
    round: &FinishedRound,
    now: u64,
) {
    let previous = syncs.iter().find(|sync| sync.selection == selection);
    let last_comparison = match round.comparison_age {
        Some(age) => now.checked_sub(age),
        None => previous.and_then(|sync| sync.last_comparison),
    };
    let covered = round.coverage.0.iter().copied().collect();
    syncs.retain_mut(|sync| {
        sync.remove_covered(&covered);
        !round.selects_all && sync.selection != selection && !sync.coverage.0.is_empty()
    });
    // The oldest entries stay, because they reveal a sync that has stopped.
    syncs.truncate(MAX_SYNCS - 1);
    syncs.push(SyncRecord {
        selection,
        last_round: now,
        last_comparison,
        tables: bounded_tables(&round.tables),
        coverage: Coverage(covered.into_iter().take(MAX_COVERED).collect()),
    });
}

/// Limits the number of tables and their text, without losing a held row from the count.
pub(crate) fn bounded_tables(tables: &[TableProblem]) -> Vec<TableProblem> {
    let mut out: Vec<TableProblem> = Vec::new();
    for table in tables {
        if let Some(others) = out.get_mut(MAX_TABLES) {
            others.table = "(other tables)".into();
            others.held = others.held.saturating_add(table.held);
            others.paused |= table.paused;
            others.unfilled &= table.unfilled;
        } else {
            let reason = bounded(&table.reason);
            out.push(TableProblem { table: bounded(&table.table), reason, ..*table });
        }
    }
    out
}
