//! Retries held rows, and releases those that no longer differ.

use std::collections::HashSet;

use crate::codes;
use crate::endpoint::{Endpoint, Engine, Key, Plan};
use crate::error::{Error, Kind, Result};

use super::apply::WriteContext;
use super::blocked::deadlock::free_unique_values;
use super::held::{Held, show_key};
use crate::sync::find::compare::{LOOKED_UP, rows_of_both};
use crate::sync::guard::hidden::hidden_keys;
use crate::sync::job::TableJob;
use crate::sync::pair::parents::Parent;
use crate::sync::sides::Sides;

/// Parents of one foreign key that could not be written, and are not in B.
pub(in crate::sync) struct MissingParents {
    parent: Parent,
    keys: HashSet<Key>,
    is_same_table: bool,
}

/// Why a row has to wait for one of these; none if it need not.
pub(in crate::sync) fn blocked_by(
    parents: &[MissingParents],
    plan: &Plan,
    own_key: &[u8],
    row: &[u8],
) -> Result<Option<Error>> {
    for MissingParents { parent, keys, is_same_table } in parents {
        let blocks = |key: &Key| keys.contains(key) && !(*is_same_table && key == own_key);
        if let Some(key) = parent.key_in(&plan.values(row)?).filter(blocks) {
            let what = format!("it refers to a held row of {}: {}", parent.name, show_key(&key));
            return Ok(Some(Error::new(Kind::Behind, codes::PARENT_HELD, what)));
        }
    }
    Ok(None)
}

/// SQLite does not enforce foreign keys here, but the children of a held row must still wait for it. On every engine
/// they must wait if another source's row has the parent's key.
pub(in crate::sync) fn missing_parents(
    b: &mut dyn Endpoint,
    jobs: &[TableJob<'_>],
    at: usize,
) -> Result<Vec<MissingParents>> {
    let mut missing = Vec::new();
    for parent in jobs[at].parents.iter().filter(|parent| !jobs[parent.at].held.is_empty()) {
        let held = &jobs[parent.at].held;
        let contested = held.iter().filter(|(_, held)| held.code == codes::OTHER_SOURCE);
        let mut keys: HashSet<Key> = contested.map(|(key, _)| key.clone()).collect();
        if b.engine() == Engine::Sqlite {
            keys.extend(parent.missing(b, held.keys().cloned().collect())?);
        }
        if !keys.is_empty() {
            let is_same_table = parent.at == at;
            missing.push(MissingParents { parent: parent.clone(), keys, is_same_table });
        }
    }
    Ok(missing)
}

/// Retries each table's held rows together: they may have conflicted with each other, or their parents may have
/// arrived.
pub(in crate::sync) fn retry_held(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    retry_while_rows_arrive(sides, jobs, writing)?;
    if free_unique_values(sides, jobs)? {
        retry_while_rows_arrive(sides, jobs, writing)?;
    }
    Ok(())
}

fn retry_while_rows_arrive(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    loop {
        let before: usize = jobs.iter().map(|job| job.held.len()).sum();
        // If B refused too many rows, conflicts among them are not the cause.
        for at in (0..jobs.len()).filter(|at| jobs[*at].refused == 0).collect::<Vec<_>>() {
            let waits = missing_parents(sides.b, jobs, at)?;
            let job = &mut jobs[at];
            let plan = job.pair.plan_a();
            let is_new =
                |key: &Key, held: &Held| job.before.get(key).is_none_or(|b| b.row != held.row);
            let again = job.readable_held().filter(|(key, held)| held.waits || is_new(key, held));
            let keys: Vec<Key> = again.map(|(key, _)| key.clone()).collect();
            if keys.is_empty() {
                continue;
            }
            let mut writer = job.writer(sides.b, writing, None);
            let mut gone: HashSet<Key> = keys.iter().cloned().collect();
            sides.a.rows(plan, &keys, &mut |key, row| {
                gone.remove(key);
                match blocked_by(&waits, plan, key, row)? {
                    None => writer.put_again(key, row),
                    Some(_) => Ok(()),
                }
            })?;
            writer.flush()?;
            if job.may_delete {
                let mut gone: Vec<Key> = gone.into_iter().collect();
                // B deletes by key alone, but its row with a held key may be outside the condition.
                let hidden = hidden_keys(writer.b, job.pair.plan_b(), &gone)?;
                gone.retain(|key| !hidden.contains(key));
                writer.remove(&gone)?;
            }
            job.finish_writer(writer, None)?;
        }
        let after: usize = jobs.iter().map(|job| job.held.len()).sum();
        if after >= before {
            return Ok(());
        }
    }
}

/// Releases held rows that are now equal on both sides, because A changed or an operator repaired B.
pub(in crate::sync) fn release_equal(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    for job in jobs.iter_mut().filter(|job| !job.held.is_empty()) {
        let mut agreed = Vec::new();
        let keys: Vec<Key> = job.readable_held().map(|(key, _)| key.clone()).collect();
        for group in keys.chunks(LOOKED_UP) {
            let (a, b) = rows_of_both(sides, job.pair, group)?;
            agreed.extend(group.iter().filter(|key| a.get(*key) == b.get(*key)));
        }
        let name = |key: &&Key| (writing.keep.held_name(job.pair, key), None);
        let state: Vec<_> = agreed.iter().map(name).collect();
        if !state.is_empty() {
            writing.keep.write(sides.b, job.pair.plan_b(), &state)?;
            agreed.into_iter().for_each(|key| drop(job.held.remove(key)));
        }
    }
    Ok(())
}
