//! Adds the rows beyond the cursors that B's constraints tie to a round's rows.
//!
//! ```text
//!        equal to the snapshot   │ cursor   waiting: missing or stale in B
//!   insert employee 3 ───────────┼─▶ its manager, 90                          found in A
//!   give user 4 an email ────────┼─▶ user 71, who has that email in B         found in B
//!   delete customer 5 ───────────┼─▶ order 800, which refers to it in B       found in B
//! ```
//!
//! Rows of one snapshot never conflict with each other. So once the round includes every waiting row that is tied to
//! one of its rows, directly or not, it can be written like a sync of whole tables. If a chain of such rows is too long,
//! as in a linked list, the round compares the rest of that table at once.
//!
//! Left out: values that only a collation makes equal, and unique indexes on expressions. A row that conflicts in such
//! a way is held until the comparison reaches the other row.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use syncline_base::error::Result;

use super::super::fetched::Fetched;
use super::super::state::TableStates;
use super::ties::{Tie, TieKind, Ties};
use crate::compare::read_only::ReadOnly;
use crate::compare::work::{Spool, Work};
use crate::compare::{LOOKED_UP, compare};
use crate::endpoint::{Key, Range};
use crate::pair::Pair;
use crate::sides::Sides;
use crate::write::blocked::columns::{SearchBudget, Tuple};

/// The longest chain that is followed row by row. Each step costs several round trips inside the snapshot.
const MAX_STEPS: usize = 100;

/// What a round reads of one table.
#[derive(Debug, Clone, Default)]
pub(in crate::log) struct Reading {
    pub keys: BTreeSet<Key>,
    pub slice: Option<Range>,
    /// Those of `keys` that a tie has found in B. The log does not vouch for deleting them.
    pub stale: Vec<Key>,
}

pub(super) fn complete<'p>(
    ties: &Ties,
    sides: &mut Sides<'_>,
    pairs: &'p [Pair],
    states: &TableStates,
    fetched: &mut Fetched<'p>,
    readings: &mut BTreeMap<usize, Reading>,
) -> Result<()> {
    let (pending, budget, step) = Default::default();
    let mut search = TieSearch { pairs, states, fetched, readings, pending, budget, step };
    for (at, reading) in &*search.readings {
        if ties.of(*at).iter().any(|tie| search.remaining(tie.table).is_some()) {
            search.pending.insert(*at, reading.clone());
        }
    }
    // After MAX_STEPS, each further step completes a table, so the loop ends.
    while !search.pending.is_empty() {
        for (at, Reading { keys, slice, .. }) in take(&mut search.pending) {
            if let Some(slice) = slice {
                search.follow_slice(sides, at, ties.of(at), slice)?;
            }
            for keys in Vec::from_iter(keys).chunks(LOOKED_UP) {
                ties.of(at).iter().try_for_each(|tie| search.follow_keys(sides, at, tie, keys))?;
            }
        }
        search.step += 1;
    }
    Ok(())
}

struct TieSearch<'s, 'p> {
    pairs: &'p [Pair],
    states: &'s TableStates,
    fetched: &'s mut Fetched<'p>,
    readings: &'s mut BTreeMap<usize, Reading>,
    /// The part of `readings` whose ties have yet to be followed.
    pending: BTreeMap<usize, Reading>,
    budget: SearchBudget,
    step: usize,
}

impl TieSearch<'_, '_> {
    /// The keys that will still wait for a comparison after this round.
    fn remaining(&self, at: usize) -> Option<Range> {
        let waiting = self.states[at].waiting()?;
        match self.readings.get(&at).and_then(|reading| reading.slice.as_ref()) {
            Some(slice) if slice.after <= waiting.after => {
                slice.upto.clone().map(|end| Range { after: Some(end), upto: None })
            }
            _ => Some(waiting),
        }
    }

    fn follow_slice(
        &mut self,
        sides: &mut Sides<'_>,
        at: usize,
        ties: &[Tie],
        slice: Range,
    ) -> Result<()> {
        self.fetched.read_slice(sides.a, at, slice.clone())?;
        let mut constraints = Vec::new();
        for tie in ties {
            if tie.kind == TieKind::Ancestor {
                self.follow_range(sides, at, tie, std::slice::from_ref(&slice))?;
            } else if self.may_find_rows(sides, tie)? {
                constraints.push(tie);
            }
        }
        if constraints.is_empty() {
            return Ok(());
        }
        let mut work = Work::new();
        let mut in_slice = Sides { a: &mut ReadOnly(&mut *self.fetched), b: &mut *sides.b };
        compare(&mut in_slice, &self.pairs[at], &slice, &mut |found| work.add(found))?;
        let mut differing = Spool::new();
        work.each_put(&mut |key, _| differing.push(&key))?;
        work.each_delete(&mut |key| differing.push(&key))?;
        for tie in constraints {
            in_groups(&mut differing, |keys| self.follow_keys(sides, at, tie, keys))?;
            if tie.kind != TieKind::Child {
                self.follow_range(sides, at, tie, work.ranges())?;
            }
        }
        Ok(())
    }

    /// Spares a first load the search for stale rows, of which an empty B has none.
    fn may_find_rows(&self, sides: &mut Sides<'_>, tie: &Tie) -> Result<bool> {
        let Some(remaining) = self.remaining(tie.table) else { return Ok(false) };
        let plan = self.pairs[tie.table].plan_b();
        Ok(tie.kind == TieKind::Parent
            || plan.is_multiset()
            || sides.b.nth_key(plan, remaining.after.as_ref(), 1)?.is_some())
    }

    /// Follows a tie from all of A's rows in these parts of a slice.
    fn follow_range(
        &mut self,
        sides: &mut Sides<'_>,
        at: usize,
        tie: &Tie,
        ranges: &[Range],
    ) -> Result<()> {
        if self.remaining(tie.table).is_none() {
            return Ok(());
        }
        let plan = self.pairs[at].plan_a();
        let mut tuples = Spool::new();
        for range in ranges {
            self.fetched.rows.each(at, range, &mut |_, row| {
                tie.own.in_values(&plan.values(row)?).map_or(Ok(()), |tuple| tuples.push(&tuple))
            })?;
        }
        in_groups(&mut tuples, |tuples| self.add_rows(sides, tie, tuples))
    }

    /// Follows a tie from those of these rows whose tied columns differ between A and B.
    fn follow_keys(
        &mut self,
        sides: &mut Sides<'_>,
        at: usize,
        tie: &Tie,
        keys: &[Key],
    ) -> Result<()> {
        if self.remaining(tie.table).is_none() {
            return Ok(());
        }
        let pair = &self.pairs[at];
        let in_a = tie.own.by_keys(sides.a, pair.plan_a(), keys)?;
        let mut in_b = || tie.own.by_keys(sides.b, pair.plan_b(), keys);
        let (mut tuples, other) = match tie.kind {
            TieKind::Ancestor => (in_a, Default::default()),
            TieKind::Parent | TieKind::Rival => (in_a, in_b()?),
            TieKind::Child => (in_b()?, in_a),
        };
        tuples.retain(|key, tuple| other.get(key) != Some(&*tuple));
        self.add_rows(sides, tie, &Vec::from_iter(tuples.into_values()))
    }

    /// Adds the waiting rows that have one of these tuples to the round.
    fn add_rows(&mut self, sides: &mut Sides<'_>, tie: &Tie, tuples: &[Tuple]) -> Result<()> {
        let Some(remaining) = self.remaining(tie.table).filter(|_| !tuples.is_empty()) else {
            return Ok(());
        };
        let pair = &self.pairs[tie.table];
        if pair.plan_a().is_multiset() {
            self.add_rest(tie.table);
            return Ok(());
        }
        let is_in_b = matches!(tie.kind, TieKind::Child | TieKind::Rival);
        let reading = self.readings.entry(tie.table).or_default();
        let mut is_too_much = false;
        let mut add = |key: Key| {
            let is_in_slice = reading.slice.as_ref().is_some_and(|slice| slice.contains(&key));
            if !remaining.contains(&key) || is_in_slice || reading.keys.contains(&key) {
                return;
            }
            if self.step >= MAX_STEPS || !self.budget.admits(&key) {
                is_too_much = true;
                return;
            }
            if is_in_b {
                reading.stale.push(key.clone());
            }
            reading.keys.insert(key.clone());
            self.pending.entry(tie.table).or_default().keys.insert(key);
        };
        if is_in_b {
            tie.columns.find(sides.b, pair.plan_b(), tuples, &mut add)?;
        } else {
            tie.columns.find(sides.a, pair.plan_a(), tuples, &mut add)?;
        }
        if is_too_much {
            self.add_rest(tie.table);
        }
        Ok(())
    }

    /// Extends the table's slice to all rows that wait.
    fn add_rest(&mut self, at: usize) {
        let reading = self.readings.entry(at).or_default();
        reading.slice = self.states[at].waiting();
        reading.stale.clear();
        self.pending.entry(at).or_default().slice.clone_from(&reading.slice);
        assert!(self.remaining(at).is_none(), "no row of a completed table waits");
    }
}

fn in_groups(spool: &mut Spool, mut visit: impl FnMut(&[Vec<u8>]) -> Result<()>) -> Result<()> {
    let mut group = Vec::new();
    spool.each(&mut |record| {
        group.push(record);
        if group.len() < LOOKED_UP { Ok(()) } else { visit(&take(&mut group)) }
    })?;
    if group.is_empty() { Ok(()) } else { visit(&group) }
}
