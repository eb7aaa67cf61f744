//! The delete guard for comparisons, which go through a table in slices. `guard::limit` has the rules.
//!
//! The deletes of a pass add up, or a mass delete would pass the guard slice by slice. An unattended guard also counts the
//! rows of all tables when their comparisons begin, because the first slices of a wrong database would otherwise
//! overwrite rows before a later table shows the deletes.

use super::follower::Follower;
use super::reading::RoundInput;
use super::state::TableState;
use crate::endpoint::Endpoint;
use crate::endpoint::registry::approval::WaitingChanges;
use crate::error::{Error, Result};
use crate::sync::find::questions::count;
use crate::sync::guard::limit::{DeleteLimit, GuardDialogue};
use crate::sync::guard::pause::Paused;
use crate::sync::options::SyncOptions;
use crate::sync::pair::Pair;
use crate::sync::sides::Side;
use crate::sync::write::apply::now;

/// The refusal, if the pass would delete too many rows with the `found` ones.
pub(super) fn too_many_deletes(
    b: &mut dyn Endpoint,
    pair: &Pair,
    found: u64,
    state: &mut TableState,
    options: &SyncOptions,
) -> Result<Option<Error>> {
    let deletes = (state.pass.deletes + found).max(state.pass.counted_deletes);
    if options.yes || deletes == 0 || !state.counts_deletes() {
        return Ok(None);
    }
    let rows = match state.pass.rows_of_b {
        Some(rows) => rows,
        None => count(b, pair.plan_b())?,
    };
    state.pass.rows_of_b = Some(rows);
    let (limit, approved) = (DeleteLimit::of(pair, options), state.pass.approved_deletes);
    if limit.allows(deletes, rows, state.losses, now())
        || approved > 0 && limit.allows_beyond(approved, deletes, rows)
    {
        return Ok(None);
    }
    state.pass.refused_deletes = deletes;
    let effect = match options.unattended_guard {
        true => "no table deletes or updates rows until this is resolved",
        false => "no comparison deletes rows until this is resolved",
    };
    let remedy = "restart the sync with --yes or a larger --max-delete";
    let what =
        format!("a comparison would delete at least {deletes} of {rows} rows of {}", pair.name());
    Ok(Some(limit.refusal(&what, effect, b.site(), remedy)))
}

impl Follower {
    /// Counts the rows of the tables whose comparison begins, or is tried again after the guard has stopped it.
    pub(super) fn count_surplus(&mut self, input: &RoundInput<'_>) -> Result<()> {
        let (tables, options) = (self.tables.clone(), self.options.clone());
        if !options.unattended_guard || options.yes {
            return Ok(());
        }
        let begun = input.begun.iter().map(|(table, _)| tables.by_name[table]);
        let sliced = input.fetched.tables.iter().filter(|(_, table)| table.slice.is_some());
        let retried =
            sliced.map(|(at, _)| *at).filter(|at| self.states[*at].has_too_many_deletes());
        for at in Vec::from_iter(begun.chain(retried)) {
            let (pair, mut state) = (&tables.pairs[at], self.states[at].clone());
            if !state.counts_deletes() {
                continue;
            }
            self.in_use = Side::B;
            let in_b = count(&mut *self.b, pair.plan_b())?;
            self.in_use = Side::A;
            let in_a = if in_b == 0 { 0 } else { count(self.watch().source(), pair.plan_a())? };
            state.pass.rows_of_b = Some(in_b + state.pass.deletes);
            state.pass.counted_deletes = state.pass.deletes + in_b.saturating_sub(in_a);
            if let Some(cause) = too_many_deletes(&mut *self.b, pair, 0, &mut state, &options)? {
                state.refusal = Some(Paused::new(pair.name(), &cause));
            }
            self.states.update(at, |old| *old = state);
        }
        Ok(())
    }

    /// The changes of each table that wait for the guard, with the table's index.
    fn waiting_changes(&self) -> Vec<(usize, WaitingChanges)> {
        if !self.states.is_guarded() {
            return Vec::new();
        }
        let changes = self.tables.pairs.iter().zip(self.states.all()).map(|(pair, state)| {
            let refused = if state.has_too_many_deletes() { state.pass.refused_deletes } else { 0 };
            WaitingChanges {
                table: pair.name().to_owned(),
                rows: state.pass.rows_of_b.unwrap_or(state.rows + state.postponed_deletes),
                deletes: refused.max(state.postponed_deletes),
                updates: state.postponed_updates,
            }
        });
        changes.enumerate().filter(|(_, it)| it.deletes + it.updates > 0).collect()
    }

    pub(super) fn ask_guard(&self, dialogue: &mut GuardDialogue) {
        dialogue.waiting = self.waiting_changes().into_iter().map(|(_, changes)| changes).collect();
    }

    /// Gives each pass its approved deletes, if the approval covers all that waits. Returns whether any pass got more.
    pub(super) fn take_approval(&mut self, dialogue: &GuardDialogue) -> bool {
        let waiting = self.waiting_changes();
        let is_covered = |(at, changes): &(usize, WaitingChanges)| {
            let limit = DeleteLimit::of(&self.tables.pairs[*at], &self.options);
            dialogue.covers(changes, limit, self.states[*at].losses, now())
        };
        if !waiting.iter().all(is_covered) {
            return false;
        }
        let mut has_more = false;
        for (at, changes) in waiting {
            let approved = dialogue.approved_deletes(&changes.table, changes.rows);
            if approved > self.states[at].pass.approved_deletes {
                self.states.update(at, |state| state.pass.approved_deletes = approved);
                has_more = true;
            }
        }
        has_more
    }
}
