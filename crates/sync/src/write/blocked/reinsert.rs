//! Unblocks held rows that wait for each other, by deleting and inserting them in one transaction.
//!
//! A parent cannot change a referenced value while its children have the old one, and the children cannot go first. A
//! did both in one cascade, but no write of ours may cascade. So the transaction deletes these rows and their
//! descendants, and then inserts A's version of the held rows and B's version of the others. B refuses all of it if any
//! other row would be affected.
//!
//! Left out: tables with triggers or unsynced columns, where reinserting a row is not the same as updating it. And MySQL
//! as B, which may hide triggers and cascading foreign keys from its user. The rows then stay held.

use std::collections::{BTreeMap, BTreeSet};

use syncline_base::codes;
use syncline_base::error::Result;

use super::columns::{Reference, SearchBudget};
use crate::compare::LOOKED_UP;
use crate::endpoint::{Batch, Endpoint, Engine, Key, Row};
use crate::guard::unequal_keys::unsynced_columns;
use crate::job::TableJob;
use crate::memory::Attempted;
use crate::pair::Pair;
use crate::sides::Sides;
use crate::write::apply::existing_keys;

/// By the table's index among all tables of the sync.
type KeysByTable = BTreeMap<usize, BTreeSet<Key>>;

#[derive(Default)]
struct Replacement {
    deletes: Vec<Key>,
    puts: Vec<(Key, Row)>,
}

/// Returns whether B was changed. `pairs` are all tables of the sync, in write order.
pub(super) fn replace(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    jobs: &mut [TableJob<'_>],
    attempted: &mut Attempted,
) -> Result<bool> {
    if sides.b.engine() != Engine::Postgres {
        return Ok(false);
    }
    let place = |job: &TableJob<'_>| {
        pairs
            .iter()
            .position(|pair| pair.name() == job.pair.name())
            .expect("a job's table is synced")
    };
    let mut held = KeysByTable::new();
    for job in jobs.iter().filter(|job| !job.held.rows.is_empty()) {
        let keys = take_untried(attempted, job);
        if !keys.is_empty() {
            held.insert(place(job), keys);
        }
    }
    if held.values().map(BTreeSet::len).sum::<usize>() < 2
        || !has_old_version(sides.b, pairs, &held)?
    {
        return Ok(false);
    }
    let Some(all) = with_descendants(sides.b, pairs, &held)? else { return Ok(false) };
    let Some(tables) = read_rows(sides, pairs, &held, all)? else { return Ok(false) };
    let batch = |at: usize| Batch { plan: pairs[at].plan_b(), puts: &[], deletes: &[], state: &[] };
    let deletes = tables.iter().rev().map(|(at, it)| Batch { deletes: &it.deletes, ..batch(*at) });
    let puts = tables.iter().map(|(at, it)| Batch { puts: &it.puts, ..batch(*at) });
    // Whatever the error, the rows stay held for their original reasons.
    if sides.b.apply_together(&Vec::from_iter(deletes.chain(puts))).is_err() {
        return Ok(false);
    }
    for job in jobs.iter_mut().filter(|job| !job.held.rows.is_empty()) {
        let at = place(job);
        for key in held.get(&at).into_iter().flatten() {
            let row = job.held.rows[key].row.clone();
            let applied = &mut job.outcome.applied;
            match (tables[&at].deletes.binary_search(key).is_ok(), row.is_empty()) {
                (was_there, true) => applied.deleted += u64::from(was_there),
                (true, false) => applied.updated += 1,
                (false, false) => applied.inserted += 1,
            }
            attempted.entry(job.pair.name().to_owned()).or_default().remove(&(key.clone(), row));
        }
    }
    Ok(true)
}

/// The rows that a constraint holds back, that the round has read, and that are new since the last attempt.
fn take_untried(attempted: &mut Attempted, job: &TableJob<'_>) -> BTreeSet<Key> {
    let constraints = [codes::PARENT_MISSING, codes::CASCADE_REFUSED, codes::VALUE_TAKEN];
    if !job.may_delete() || job.links.checks_hidden_rows {
        return BTreeSet::new();
    }
    let tried = attempted.entry(job.pair.name().to_owned()).or_default();
    tried.retain(|(key, row)| job.held.rows.get(key).is_some_and(|held| held.row == *row));
    let untried = job.held.readable().filter(|(key, held)| {
        constraints.contains(&&*held.code) && tried.insert(((*key).clone(), held.row.clone()))
    });
    untried.map(|(key, _)| key.clone()).collect()
}

/// Whether B has any of these rows. Rows that B lacks block no other.
fn has_old_version(b: &mut dyn Endpoint, pairs: &[Pair], held: &KeysByTable) -> Result<bool> {
    for (at, keys) in held {
        if !existing_keys(b, &pairs[*at], &Vec::from_iter(keys.iter().cloned()))?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds all rows of B that refer to these, directly or not. `None` if they are too many, or cannot be reinserted.
fn with_descendants(
    b: &mut dyn Endpoint,
    pairs: &[Pair],
    held: &KeysByTable,
) -> Result<Option<KeysByTable>> {
    let references = Reference::all(&Vec::from_iter(pairs));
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
        for reference in references.iter().filter(|reference| reference.parent == at) {
            let child = pairs[reference.child].plan_b();
            for keys in keys.chunks(LOOKED_UP).filter(|_| !child.is_multiset()) {
                let tuples = Vec::from_iter(
                    reference.referenced.by_keys(b, pair.plan_b(), keys)?.into_values(),
                );
                reference.referring.find(b, child, &tuples, &mut |key| {
                    if budget.admits(&key)
                        && all.entry(reference.child).or_default().insert(key.clone())
                    {
                        pending.entry(reference.child).or_default().insert(key);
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
