//! Puts the comparisons before the [delete guard](crate::guard::deletes).
//!
//! A comparison goes through a table in slices, whose changes add up, or a mass delete would pass slice by slice.
//!
//! An explicit limit stops a comparison at its slice, which is tried again. Under the other rules, the comparison goes on
//! without the changes that wait, and leaves their exact sums. Those hold the stop until another comparison has ended, or
//! a person approves.

use std::collections::HashMap;

use syncline_base::error::Result;

use super::describe::FollowedTables;
use super::state::{Sums, TableState, TableStates};
use crate::endpoint::Endpoint;
use crate::guard::deletes::{self, Changes, Ruling};
use crate::guard::pause::paused_table;
use crate::job::context::WriteContext;
use crate::job::permit::Permit;
use crate::limit::Stop;
use crate::memory::guard::GuardMemory;
use crate::pair::Pair;

/// Whether the deletes that a comparison finds count. Those that only stand in for keys of the log do not, unless they
/// may be the ones that wait.
pub(super) fn counts_deletes(pair: &Pair, state: &TableState, guard: &GuardMemory) -> bool {
    !state.stands_in_for_keys()
        || state.has_too_many_deletes()
        || state.guarded.deletes > 0
        || guard.is_stopped(pair.name())
}

/// Judges the comparisons as far as they have come, and the `logged_updates` of this round by table.
pub(super) fn rule(
    b: &mut dyn Endpoint,
    tables: &FollowedTables,
    states: &mut TableStates,
    logged_updates: &HashMap<usize, u64>,
    writing: &mut WriteContext<'_>,
) -> Result<Ruling> {
    let mut changes = Vec::new();
    for (at, (pair, state)) in tables.pairs.iter().zip(states.all()).enumerate() {
        let TableState { pass, guarded, .. } = state;
        changes.push(Changes {
            pair,
            rows_in_b: pass.rows_of_b,
            rows_in_a: pass.rows_of_a.or((!guarded.is_zero()).then_some(state.rows)),
            deletes: pass.seen_deletes.max(pass.counted_deletes).max(guarded.deletes),
            updates: pass
                .seen_updates
                .max(guarded.updates)
                .max(*logged_updates.get(&at).unwrap_or(&0)),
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
    for (at, deletes) in &ruling.approved {
        states.update(*at, |state| {
            state.pass.approved_deletes = *deletes;
            state.pass.is_approved = true;
        });
    }
    for (at, stop, cause) in &ruling.stops {
        let may_replace = states[*at].refusal.is_none() || states[*at].has_too_many_deletes();
        let refusal = Some(paused_table(tables.pairs[*at].name(), cause));
        if matches!(stop, Stop::OverLimit(_)) && may_replace && states[*at].refusal != refusal {
            states.update(*at, |state| state.refusal = refusal);
        }
    }
    for (at, table) in changes.iter().enumerate() {
        let guarded = match ruling.permit(at) {
            _ if !writing.options.unattended_guard || states[at].refusal.is_some() => {
                Sums::default()
            }
            Permit::All => states[at].guarded,
            Permit::NoDeletes => Sums { deletes: table.deletes, ..states[at].guarded },
            Permit::OnlyInserts => Sums { deletes: table.deletes, updates: table.updates },
        };
        if (table.rows_in_b, guarded) != (states[at].pass.rows_of_b, states[at].guarded) {
            states.update(at, |state| {
                state.pass.rows_of_b = table.rows_in_b;
                state.guarded = guarded;
            });
        }
    }
    Ok(ruling)
}
