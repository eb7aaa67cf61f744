//! Puts the comparisons before the [delete guard](crate::guard::deletes).
//!
//! A comparison goes through a table in slices, whose changes add up, or a mass delete would pass slice by slice. Without
//! an explicit limit, all rows are also counted when the comparisons begin. The first slices of a wrong database would
//! otherwise overwrite rows before a later table shows the deletes.
//!
//! A stopped comparison stays at its slice, and tries that slice again. But if only a table's deletes wait, the comparison
//! goes on without them, and later counts show whether the rows are back.

use syncline_base::error::Result;

use super::describe::FollowedTables;
use super::follower::Follower;
use super::reading::RoundInput;
use super::state::{TableState, TableStates};
use crate::compare::questions::count;
use crate::compare::{Found, compare};
use crate::endpoint::chunk::Difference;
use crate::endpoint::{Endpoint, Range};
use crate::guard::deletes::{self, Changes, Ruling};
use crate::guard::pause::paused_table;
use crate::job::context::WriteContext;
use crate::limit::Stop;
use crate::memory::guard::GuardMemory;
use crate::pair::Pair;
use crate::sides::{Side, Sides};

/// Whether the deletes that a comparison finds count. Those that only stand in for keys of the log do not, unless they
/// may be the ones that wait.
pub(super) fn counts_deletes(pair: &Pair, state: &TableState, guard: &GuardMemory) -> bool {
    !state.stands_in_for_keys() || state.has_too_many_deletes() || guard.is_stopped(pair.name())
}

impl Follower {
    /// Counts the rows of the tables whose comparison begins, and of stopped tables when they are tried again.
    pub(super) fn count_surplus(
        &mut self,
        input: &RoundInput<'_>,
        is_closing: bool,
        guard: &mut GuardMemory,
    ) -> Result<()> {
        if !self.options.unattended_guard || self.options.yes {
            return Ok(());
        }
        let tables = self.tables.clone();
        let begun = input.begun.iter().map(|(table, _)| tables.by_name[table]);
        let sliced = input.fetched.tables.iter().filter(|(_, table)| table.slice.is_some());
        let retried =
            sliced.map(|(at, _)| *at).filter(|at| self.states[*at].has_too_many_deletes());
        let shrunk = guard.stopped().filter_map(|table| tables.by_name.get(table).copied());
        let shrunk = shrunk.filter(|at| {
            let state = &self.states[*at];
            state.refusal.is_none() && (is_closing || state.pass.rows_of_b.is_none())
        });
        for at in Vec::from_iter(begun.chain(retried).chain(shrunk)) {
            let pair = &tables.pairs[at];
            if !counts_deletes(pair, &self.states[at], guard) {
                continue;
            }
            self.in_use = Side::B;
            let in_b = count(&mut *self.b, pair.plan_b())?;
            guard.rows.insert(pair.name().to_owned(), in_b);
            self.in_use = Side::A;
            let in_a = if in_b == 0 { 0 } else { count(self.watch().source(), pair.plan_a())? };
            self.states.update(at, |state| {
                // A refused slice shows again what it finds. The rows that have arrived since must not count.
                if !state.has_too_many_deletes() {
                    state.pass.rows_of_b = Some(in_b + state.pass.deletes);
                    state.pass.seen_deletes = 0;
                }
                state.pass.rows_of_a = Some(in_a);
                state.pass.counted_deletes = state.pass.deletes + in_b.saturating_sub(in_a);
            });
        }
        Ok(())
    }
}

/// Judges the comparisons as far as they have come, and refuses those that must not go on.
pub(super) fn rule(
    b: &mut dyn Endpoint,
    tables: &FollowedTables,
    states: &mut TableStates,
    writing: &mut WriteContext<'_>,
) -> Result<Ruling> {
    let mut changes = Vec::new();
    for (pair, state) in tables.pairs.iter().zip(states.all()) {
        let pass = &state.pass;
        changes.push(Changes {
            pair,
            rows_in_b: pass.rows_of_b,
            rows_in_a: pass.rows_of_a,
            deletes: pass.seen_deletes.max(pass.counted_deletes),
            updates: pass.seen_updates,
            postponed: (state.postponed_deletes, state.postponed_updates),
            approved: pass.is_approved.then_some(pass.approved_deletes),
            is_partial: state.comparison.is_some() || state.refusal.is_some(),
        });
    }
    writing.memory.guard.waiting.clear();
    let mut ruling = deletes::rule(b, &mut changes, writing)?;
    for (at, _, cause) in &mut ruling.stops {
        *cause = cause.duplicate().with_table(tables.pairs[*at].name());
    }
    for (at, table) in changes.iter().enumerate() {
        if table.rows_in_b != states[at].pass.rows_of_b {
            states.update(at, |state| state.pass.rows_of_b = table.rows_in_b);
        }
    }
    for (at, deletes) in &ruling.approved {
        states.update(*at, |state| {
            state.pass.approved_deletes = *deletes;
            state.pass.is_approved = true;
        });
    }
    for (at, _, cause) in ruling.stops.iter().filter(|(_, stop, _)| *stop != Stop::Shrinks) {
        let refusal = Some(paused_table(tables.pairs[*at].name(), cause));
        if states[*at].refusal != refusal {
            states.update(*at, |state| state.refusal = refusal);
        }
    }
    Ok(ruling)
}

/// Compares the tables that another source has filled, before any slice is written. Fails if A would replace its rows.
pub(super) fn check_new_source(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    writing: &WriteContext<'_>,
) -> Result<()> {
    let mut tables = Vec::new();
    for pair in pairs.iter().filter(|pair| writing.sources.predecessor(pair).is_some()) {
        if writing.options.yes {
            break;
        }
        let mut changes = Changes::none(pair);
        sides.both(|end, _| end.begin())?;
        let totals = compare(sides, pair, &Range::ALL, &mut |found| {
            let Found::Rows(rows) = found else { return Ok(()) };
            for (_, difference) in rows {
                changes.deletes += u64::from(difference == Difference::OnlyInB);
                changes.updates += u64::from(difference == Difference::Changed);
            }
            writing.check_stop()
        });
        sides.both(|end, _| end.end())?;
        let [in_a, in_b] = totals?.rows.map(Some);
        tables.push(Changes { rows_in_a: in_a, rows_in_b: in_b, ..changes });
    }
    deletes::refuse_replacement(&tables, writing)
}
