//! Unblocks held rows that wait for each other, by deleting and inserting them in one transaction.
//!
//! A parent cannot change a referenced value while its children have the old one, and the children cannot go first. A
//! did both in one cascade, but no write of ours may cascade. So the transaction deletes these rows and their
//! descendants, and then inserts A's version of the held rows and B's version of the others. B refuses all of it if any
//! other row would be affected.
//!
//! Left out: tables with triggers or unsynced columns, where reinserting a row is not the same as updating it. And MySQL
//! as B, which may hide triggers and cascading foreign keys from its user. The rows then stay held.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::columns::SearchBudget;
use super::ties::{TieKind, Ties};
use crate::codes;
use crate::endpoint::{Batch, Endpoint, Engine, Key, Row};
use crate::error::Result;
use crate::sync::find::compare::LOOKED_UP;
use crate::sync::guard::unequal_keys::unsynced_columns;
use crate::sync::job::TableJob;
use crate::sync::pair::Pair;
use crate::sync::sides::Sides;

type KeysByTable = BTreeMap<usize, BTreeSet<Key>>;

/// Remembers the held rows that it has tried, so that a hopeless row neither costs time nor blocks later ones.
#[derive(Default)]
pub(super) struct Reinserter {
    /// The table, the key and the hash of A's row.
    tried: BTreeMap<usize, HashSet<(Key, String)>>,
}

#[derive(Default)]
struct Replacement {
    deletes: Vec<Key>,
    puts: Vec<(Key, Row)>,
}

impl Reinserter {
    /// `places` has the index in `pairs` of each job. Returns whether B was changed.
    pub fn run(
        &mut self,
        ties: &Ties,
        sides: &mut Sides<'_>,
        pairs: &[Pair],
        places: &[usize],
        jobs: &mut [TableJob<'_>],
    ) -> Result<bool> {
        if sides.b.engine() != Engine::Postgres {
            return Ok(false);
        }
        let held = self.untried(places, jobs);
        if held.values().map(BTreeSet::len).sum::<usize>() < 2 {
            return Ok(false);
        }
        let Some(all) = with_descendants(ties, sides.b, pairs, &held)? else { return Ok(false) };
        let Some(tables) = read_rows(sides, pairs, &held, all)? else { return Ok(false) };
        let batch =
            |at: usize| Batch { plan: pairs[at].plan_b(), puts: &[], deletes: &[], state: &[] };
        let deletes =
            tables.iter().rev().map(|(at, it)| Batch { deletes: &it.deletes, ..batch(*at) });
        let puts = tables.iter().map(|(at, it)| Batch { puts: &it.puts, ..batch(*at) });
        // Whatever the error, the rows stay held for their original reasons.
        if !matches!(sides.b.apply_together(&Vec::from_iter(deletes.chain(puts))), Ok(Some(_))) {
            return Ok(false);
        }
        for (at, job) in places.iter().zip(jobs) {
            for key in held.get(at).into_iter().flatten() {
                let was_there = tables[at].deletes.binary_search(key).is_ok();
                self.tried
                    .entry(*at)
                    .or_default()
                    .remove(&(key.clone(), job.held[key].row.clone()));
                match (was_there, job.held[key].row.is_empty()) {
                    (_, true) => job.applied.deleted += u64::from(was_there),
                    (true, false) => job.applied.updated += 1,
                    (false, false) => job.applied.inserted += 1,
                }
            }
        }
        Ok(true)
    }

    /// The rows that a constraint holds back, that the round has read, and that are new since the last attempt.
    fn untried(&mut self, places: &[usize], jobs: &[TableJob<'_>]) -> KeysByTable {
        let constraints = [codes::PARENT_MISSING, codes::CASCADE_REFUSED, codes::VALUE_TAKEN];
        let mut untried = KeysByTable::new();
        for (at, job) in
            places.iter().zip(jobs).filter(|(_, job)| job.may_delete && !job.checks_hidden_rows)
        {
            let tried = self.tried.entry(*at).or_default();
            tried.retain(|(key, row)| job.held.get(key).is_some_and(|held| held.row == *row));
            for (key, held) in job.readable_held() {
                if constraints.contains(&&*held.code)
                    && tried.insert((key.clone(), held.row.clone()))
                {
                    untried.entry(*at).or_default().insert(key.clone());
                }
            }
        }
        untried
    }
}

/// Adds all rows of B that refer to these, directly or not. `None` if they are too many, or cannot be reinserted.
fn with_descendants(
    ties: &Ties,
    b: &mut dyn Endpoint,
    pairs: &[Pair],
    held: &KeysByTable,
) -> Result<Option<KeysByTable>> {
    let mut all = held.clone();
    let mut pending = held.clone();
    let mut budget = SearchBudget::default();
    while let Some((at, keys)) = pending.pop_first() {
        let pair = &pairs[at];
        if pair.plan_b().is_multiset()
            || !pair.b.triggers.is_empty()
            || !unsynced_columns(pair).is_empty()
        {
            return Ok(None);
        }
        let keys = Vec::from_iter(keys);
        for tie in ties.of(at).iter().filter(|tie| tie.kind == TieKind::Child) {
            let child = pairs[tie.table].plan_b();
            for keys in keys.chunks(LOOKED_UP).filter(|_| !child.is_multiset()) {
                let tuples = Vec::from_iter(tie.own.by_keys(b, pair.plan_b(), keys)?.into_values());
                tie.columns.find(b, child, &tuples, &mut |key| {
                    if budget.admits(&key) && all.entry(tie.table).or_default().insert(key.clone())
                    {
                        pending.entry(tie.table).or_default().insert(key);
                    }
                })?;
            }
        }
    }
    Ok((!budget.is_exceeded()).then_some(all))
}

/// `None` if the rows do not fit in memory.
fn read_rows(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    held: &KeysByTable,
    all: KeysByTable,
) -> Result<Option<BTreeMap<usize, Replacement>>> {
    let mut tables = BTreeMap::new();
    let mut budget = SearchBudget::default();
    for (at, keys) in all {
        let mut table = Replacement::default();
        let mut put = |key: &[u8], row: &[u8]| {
            if budget.admits(row) {
                table.puts.push((key.to_vec(), row.to_vec()));
            }
            Ok(())
        };
        let held = held.get(&at);
        if let Some(keys) = held {
            sides.a.rows(pairs[at].plan_a(), &Vec::from_iter(keys.iter().cloned()), &mut put)?;
        }
        for keys in Vec::from_iter(keys).chunks(LOOKED_UP) {
            sides.b.rows(pairs[at].plan_b(), keys, &mut |key, row| {
                table.deletes.push(key.to_vec());
                if held.is_some_and(|held| held.contains(key)) { Ok(()) } else { put(key, row) }
            })?;
        }
        table.deletes.sort_unstable();
        tables.insert(at, table);
    }
    Ok((!budget.is_exceeded()).then_some(tables))
}
