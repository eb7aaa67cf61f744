//! Chooses and reads the slices of a round: those of pending comparisons, and then those that the walk owes.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use syncline_base::error::Result;
use syncline_base::test_hooks;

use super::describe::is_read_whole;
use super::fetched::Fetched;
use super::slice_size::{self, TARGET_BYTES, TARGET_READING};
use super::state::{TableState, TableStates};
use crate::endpoint::watch::Cause;
use crate::endpoint::{Endpoint, Range};
use crate::pair::Pair;
use crate::record::now;

/// Tables per round. Each one costs several round trips to B.
const MAX_TABLES: usize = 64;
const MAX_WALKED_TABLES: usize = 4;
/// The walk aims to end after this part of `--walk`.
const WALK_MARGIN: f64 = 0.9;

#[derive(Default)]
pub(super) struct Slicer {
    /// The rows of each table's next slice.
    sizes: HashMap<String, usize>,
    /// The table whose turn it is. Turns rotate, so that a table that is compared again and again starves no other.
    turn: usize,
    /// The tables whose walk is due, and those whose refused slice is to be tried again.
    pub due: BTreeSet<usize>,
}

impl Slicer {
    pub fn size(&self, pair: &Pair) -> usize {
        if let Some(rows) = test_hooks::slice_rows() {
            return rows;
        }
        self.sizes.get(pair.name()).copied().unwrap_or_else(|| slice_size::first(&pair.a))
    }

    /// Finds the tables whose walk is due. A pass is spread evenly over the time since the previous one.
    pub fn schedule_walk(&mut self, pairs: &[Pair], states: &TableStates, within: Duration) {
        let now = now();
        for (at, (pair, state)) in pairs.iter().zip(states.all()).enumerate() {
            let rows = if is_read_whole(pair) {
                u64::MAX
            } else {
                state.pass.rows + self.size(pair) as u64
            };
            let share = (rows as f64 / state.rows.max(1) as f64).min(1.0);
            // A clock that was set back must not stop the walk.
            let elapsed = now.abs_diff(state.compared_at.unwrap_or(0)) as f64;
            if state.comparison.is_none()
                && state.refusal.is_none()
                && elapsed >= within.as_secs_f64() * WALK_MARGIN * share
            {
                self.due.insert(at);
            }
        }
    }

    pub fn read(
        &self,
        a: &mut dyn Endpoint,
        pairs: &[Pair],
        states: &TableStates,
        fetched: &mut Fetched<'_>,
    ) -> Result<()> {
        let pending = states.unfinished().filter(|(_, state)| state.refusal.is_none());
        // A change of a table without a key belongs to this round, like the log's keys.
        let (urgent, mut queue): (Vec<usize>, Vec<usize>) =
            pending.map(|(at, _)| at).partition(|at| {
                is_read_whole(&pairs[*at])
                    && states[*at].comparison.is_some_and(|it| it.cause >= Cause::NoKey)
            });
        queue.sort_by_key(|at| *at < self.turn);
        queue.truncate(MAX_TABLES);
        let due = self
            .due
            .iter()
            .filter(|at| states[**at].comparison.is_none() || states[**at].refusal.is_some());
        let due: Vec<usize> = due.copied().take(MAX_WALKED_TABLES).collect();
        let started = Instant::now();
        for tables in [queue, due] {
            for at in tables {
                let is_last = self
                    .read_one(a, (at, &pairs[at]), &states[at], fetched)
                    .map_err(|error| error.with_table(pairs[at].name()))?;
                if !is_last
                    || fetched.rows.bytes() >= TARGET_BYTES
                    || started.elapsed() >= TARGET_READING
                {
                    break;
                }
            }
        }
        for at in urgent {
            fetched
                .read_slice(a, at, Range::ALL)
                .map_err(|error| error.with_table(pairs[at].name()))?;
        }
        Ok(())
    }

    /// Returns whether the slice is the table's last.
    fn read_one(
        &self,
        a: &mut dyn Endpoint,
        (at, pair): (usize, &Pair),
        state: &TableState,
        fetched: &mut Fetched<'_>,
    ) -> Result<bool> {
        if is_read_whole(pair) {
            return fetched.read_slice(a, at, Range::ALL).map(|_| true);
        }
        if fetched.tables.get(&at).is_none_or(|table| table.slice.is_none()) {
            fetched.read_next(a, at, state.pass.cursor.as_ref(), self.size(pair))?;
        }
        Ok(fetched.tables[&at].slice.as_ref().is_some_and(|slice| slice.upto.is_none()))
    }

    /// Learns from a round that was written.
    pub fn succeeded(
        &mut self,
        pairs: &[Pair],
        states: &TableStates,
        fetched: &Fetched<'_>,
        took: Duration,
    ) {
        let all_rows: usize =
            fetched.tables.values().map(|table| table.keys.len() + table.cost.rows).sum();
        for (at, table) in &fetched.tables {
            let Some(slice) = &table.slice else { continue };
            self.due.remove(at);
            if slice.upto.is_some() {
                let share = took.mul_f64(table.cost.rows as f64 / all_rows.max(1) as f64);
                let size = slice_size::next(table.cost, share, states[*at].comparison.is_none());
                self.sizes.insert(pairs[*at].name().to_owned(), size);
            }
        }
        let has_ended = |at: &usize| {
            fetched
                .tables
                .get(at)
                .and_then(|it| it.slice.as_ref())
                .is_some_and(|slice| slice.upto.is_none())
        };
        let pending =
            states.unfinished().filter(|(_, state)| state.refusal.is_none()).map(|(at, _)| at);
        self.turn =
            pending.filter(|at| !has_ended(at)).min_by_key(|at| *at < self.turn).unwrap_or(0);
    }
}
