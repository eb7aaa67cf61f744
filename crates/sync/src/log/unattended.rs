//! What an unattended delete guard adds under `--log`: early counts, and the dialogue with the centre.
//!
//! The rows of all tables are counted when their comparisons begin, because the first slices of a wrong database would
//! otherwise overwrite rows before a later table shows the deletes.

use syncline_base::error::Result;

use super::follower::Follower;
use super::guard::too_many_deletes;
use super::reading::RoundInput;
use crate::compare::questions::count;
use crate::endpoint::registry::approval::WaitingChanges;
use crate::guard::pause::paused_table;
use crate::limit::{DeleteLimit, GuardDialogue};
use crate::record::now;
use crate::sides::Side;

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
            // The rows that have arrived since a stop must not make the deletes look smaller.
            if !state.has_too_many_deletes() {
                state.pass.rows_of_b = Some(in_b + state.pass.deletes);
            }
            state.pass.counted_deletes = state.pass.deletes + in_b.saturating_sub(in_a);
            if let Some(cause) = too_many_deletes(&mut *self.b, pair, 0, &mut state, &options)? {
                state.refusal = Some(paused_table(pair.name(), &cause));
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
            let (deletes, updates) = match state.has_too_many_deletes() {
                true => (state.pass.refused_deletes, state.pass.refused_updates),
                false => (0, 0),
            };
            let rows = state.pass.rows_of_b.unwrap_or(state.rows + state.postponed_deletes);
            WaitingChanges {
                table: pair.name().to_owned(),
                rows,
                deletes: deletes.max(state.postponed_deletes),
                // A row that is updated twice is counted twice.
                updates: updates.max(state.postponed_updates).min(rows.max(1)),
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
            let pass = &self.states[at].pass;
            if approved > pass.approved_deletes || !pass.is_approved {
                self.states.update(at, |state| {
                    state.pass.approved_deletes = approved;
                    state.pass.is_approved = true;
                });
                has_more = true;
            }
        }
        has_more
    }
}
