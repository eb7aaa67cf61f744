//! Counts the rows of both sides for an unattended delete guard.

use syncline_base::error::Result;

use super::follower::Follower;
use super::guard::counts_deletes;
use super::reading::RoundInput;
use crate::compare::questions::count;
use crate::memory::guard::GuardMemory;
use crate::sides::Side;

impl Follower {
    /// Counts the tables whose comparison begins or is tried again, and those whose walk has met a delete. The first
    /// slices of a wrong database would otherwise overwrite rows before a later one shows the deletes.
    pub(super) fn count_surplus(
        &mut self,
        input: &RoundInput<'_>,
        guard: &mut GuardMemory,
    ) -> Result<()> {
        if !self.options.unattended_guard || self.options.yes {
            return Ok(());
        }
        let tables = self.tables.clone();
        let begun = input.begun.iter().map(|(table, _)| tables.by_name[table]);
        let sliced = input.fetched.tables.iter().filter(|(_, table)| table.slice.is_some());
        let due = sliced.map(|(at, _)| *at).filter(|at| {
            let state = &self.states[*at];
            state.has_too_many_deletes() || state.pass.deletes > 0 && state.pass.rows_of_a.is_none()
        });
        for at in Vec::from_iter(begun.chain(due)) {
            let pair = &tables.pairs[at];
            if !counts_deletes(pair, &self.states[at], guard) {
                continue;
            }
            let (in_a, in_b) = self.count_rows(at)?;
            guard.rows.insert(pair.name().to_owned(), in_b);
            self.states.update(at, |state| {
                // The rows that have arrived since a refusal must not make the deletes look smaller.
                if !state.has_too_many_deletes() {
                    state.pass.rows_of_b = Some(in_b + state.pass.deletes);
                }
                state.pass.rows_of_a = Some(in_a);
                state.pass.counted_deletes = state.pass.deletes + in_b.saturating_sub(in_a);
            });
        }
        Ok(())
    }

    /// The tables whose waiting changes may have been undone in A, by a tenth or more. A count is only a reason to compare,
    /// because A is ahead of B.
    pub(super) fn possibly_repaired(&mut self) -> Result<Vec<usize>> {
        let mut found = Vec::new();
        for at in self.states.guarded.clone() {
            let (sums, postponed) = (self.states[at].guarded, self.states[at].postponed_updates);
            let is_stopped = self.ruling.stops.iter().any(|(stopped, ..)| *stopped == at);
            let (in_a, in_b) = if sums.deletes > 0 { self.count_rows(at)? } else { (0, 0) };
            if in_b.saturating_sub(in_a) * 10 < sums.deletes * 9
                || is_stopped && sums.updates > 0 && postponed * 10 > sums.updates * 11
            {
                found.push(at);
            }
        }
        Ok(found)
    }

    /// A's rows and B's. A is not counted if B has none.
    fn count_rows(&mut self, at: usize) -> Result<(u64, u64)> {
        let tables = self.tables.clone();
        self.in_use = Side::B;
        let in_b = count(&mut *self.b, tables.pairs[at].plan_b())?;
        self.in_use = Side::A;
        let a = self.watch().source();
        Ok((if in_b == 0 { 0 } else { count(a, tables.pairs[at].plan_a())? }, in_b))
    }
}
