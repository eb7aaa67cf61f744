//! Puts the comparisons before the [delete guard](crate::guard::deletes).
//!
//! A comparison goes through a table in slices, whose changes add up, or a mass delete would pass slice by slice.
//!
//! A stopped comparison stays at its slice, and tries that slice again. But if only a table's deletes wait, the comparison
//! goes on without them, and later counts show whether the rows are back.

use syncline_base::error::Result;

use super::describe::FollowedTables;
use super::state::{TableState, TableStates};
use crate::endpoint::Endpoint;
use crate::guard::deletes::{self, Changes, Ruling};
use crate::guard::pause::paused_table;
use crate::job::context::WriteContext;
use crate::limit::Stop;
use crate::memory::guard::GuardMemory;
use crate::pair::Pair;

/// Whether the deletes that a comparison finds count. Those that only stand in for keys of the log do not, unless they
/// may be the ones that wait.
pub(super) fn counts_deletes(pair: &Pair, state: &TableState, guard: &GuardMemory) -> bool {
    !state.stands_in_for_keys() || state.has_too_many_deletes() || guard.is_stopped(pair.name())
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
