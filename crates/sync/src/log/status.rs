//! What a follower reports about its tables.

use syncline_base::finding::Finding;

use super::follower::Follower;
use super::state::TableState;
use crate::endpoint::watch::Cause;
use crate::guard::pause::paused_table;
use crate::pair::Pair;
use crate::report::{SyncReport, TableReport};

/// A comparison that has not ended.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct PendingComparison {
    pub table: String,
    pub cause: Cause,
    /// The rows compared so far.
    pub rows: u64,
    /// About how many rows A has.
    pub estimate: Option<u64>,
}

impl Follower {
    /// The tables that are followed, parents first.
    pub(crate) fn pairs(&self) -> &[Pair] {
        &self.tables.pairs
    }

    /// The comparisons that are under way or wait for their turn. A refused one is among [`Self::paused`] instead.
    pub(crate) fn comparisons(&self) -> Vec<PendingComparison> {
        let pending = |(at, state): (usize, &TableState)| {
            let pair = &self.tables.pairs[at];
            let cause = state.comparison.filter(|_| state.refusal.is_none())?.cause;
            let table = pair.name().to_owned();
            Some(PendingComparison { table, cause, rows: state.pass.rows, estimate: pair.a.rows })
        };
        self.states.unfinished().filter_map(pending).collect()
    }

    pub(crate) fn held_rows(&self) -> usize {
        self.states.held.values().map(|held| held.len()).sum()
    }

    pub(crate) fn paused(&self) -> Vec<Finding> {
        let mut paused = self.tables.paused.clone();
        paused.extend(self.failures.paused());
        paused.extend(self.states.unfinished().filter_map(|(_, state)| state.refusal.clone()));
        let stops = self.ruling.stops.iter();
        paused.extend(stops.filter_map(|(_, _, cause)| Some(paused_table(cause.table()?, cause))));
        paused.sort_by(|a, b| a.subject.cmp(&b.subject));
        paused.dedup_by(|a, b| a.subject == b.subject);
        paused
    }

    /// The time since which every table has been compared, in seconds of Unix time.
    pub(crate) fn compared_at(&self) -> Option<u64> {
        self.states.all().iter().map(|state| state.compared_at).min().flatten()
    }

    /// The state of all tables, with the writes of all rounds.
    pub fn report(&self) -> SyncReport {
        SyncReport {
            tables: (0..self.tables.pairs.len()).map(|at| self.table_report(at)).collect(),
            rounds: 1,
            only_b: self.tables.only_b.clone(),
            not_synced: self.tables.not_synced.clone(),
            paused: self.paused(),
            truncated_times: self.memory.times.truncated(),
        }
    }

    fn table_report(&self, at: usize) -> TableReport {
        let pair = &self.tables.pairs[at];
        let mut held: Vec<_> =
            self.states.held.get(&at).into_iter().flat_map(|held| held.values().cloned()).collect();
        held.sort_by(|a, b| a.key.cmp(&b.key));
        TableReport {
            table: pair.name().to_owned(),
            applied: self.applied.get(pair.name()).copied().unwrap_or_default(),
            held,
            compared_at: self.states[at].compared_at,
            postponed_deletes: self.states[at].postponed_deletes,
            postponed_updates: self.states[at].postponed_updates,
            columns_only_b: pair.agreement.only_b.clone(),
            columns_computed: pair.computed(),
            columns_central: pair.central_columns(&*self.b),
            ..TableReport::default()
        }
    }
}
