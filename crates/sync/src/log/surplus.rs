//! Counts all rows for an unattended delete guard when the comparisons begin. The first slices of a wrong database would
//! otherwise overwrite rows before a later table shows the deletes.

use syncline_base::error::Result;

use super::follower::Follower;
use super::guard::counts_deletes;
use super::reading::RoundInput;
use crate::compare::questions::count;
use crate::memory::guard::GuardMemory;
use crate::sides::Side;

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
