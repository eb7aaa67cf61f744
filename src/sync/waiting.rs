//! Rows that wait: for a row that they refer to, for one that stands in their way, or to be let go.

use std::collections::HashSet;

use crate::endpoint::{Endpoint, Engine, Key, Plan};
use crate::error::{Error, Kind, Result};

use super::apply::Writing;
use super::compare::{Ends, LOOKED_UP, rows_of_both};
use super::held::{Held, show_key};
use super::job::Job;
use super::parents::Parent;

/// Parents of one foreign key that could not be written, and are not in B.
pub(super) struct Missing {
    parent: Parent,
    keys: HashSet<Key>,
}

/// Why a row has to wait for one of these; none if it need not.
pub(super) fn keeps_out(parents: &[Missing], plan: &Plan, row: &[u8]) -> Result<Option<Error>> {
    for Missing { parent, keys } in parents {
        if let Some(key) = parent.key_in(&plan.values(row)?).filter(|key| keys.contains(key)) {
            let what = format!("it refers to a held row of {}: {}", parent.name, show_key(&key));
            return Ok(Some(Error::new(Kind::Behind, "PARENT_HELD", what)));
        }
    }
    Ok(None)
}

/// Where the engine does not enforce foreign keys, rows that depend on a held one wait with it all the same.
pub(super) fn waiting_for(
    b: &mut dyn Endpoint,
    jobs: &[Job<'_>],
    at: usize,
) -> Result<Vec<Missing>> {
    if b.engine() != Engine::Sqlite {
        return Ok(Vec::new());
    }
    let mut missing = Vec::new();
    for parent in jobs[at].parents.iter().filter(|parent| !jobs[parent.at].held.is_empty()) {
        let keys = parent.missing(b, jobs[parent.at].held.keys().cloned().collect())?;
        missing.push(Missing { parent: parent.clone(), keys });
    }
    Ok(missing)
}

/// Tries held rows again, all of a table together: they may only have stood in each other's way, or have waited
/// for one that is there by now.
pub(super) fn try_again(
    ends: &mut Ends<'_>,
    jobs: &mut [Job<'_>],
    writing: &mut Writing<'_>,
) -> Result<()> {
    loop {
        let before: usize = jobs.iter().map(|job| job.held.len()).sum();
        // Where B refuses too many rows, they are not in each other's way.
        for at in (0..jobs.len()).filter(|at| jobs[*at].refused == 0).collect::<Vec<_>>() {
            let waits = waiting_for(ends.1, jobs, at)?;
            let job = &mut jobs[at];
            let plan = job.pair.plan(0);
            let is_new =
                |key: &Key, held: &Held| job.before.get(key).is_none_or(|b| b.row != held.row);
            let again = job.held.iter().filter(|(key, held)| held.waits || is_new(key, held));
            let keys: Vec<Key> = again.map(|(key, _)| key.clone()).collect();
            if keys.is_empty() {
                continue;
            }
            let mut writer = job.writer(ends.1, writing, None);
            let mut gone: HashSet<Key> = keys.iter().cloned().collect();
            ends.0.rows(plan, &keys, &mut |key, row| {
                gone.remove(key);
                match keeps_out(&waits, plan, row)? {
                    None => writer.put_again(key, row),
                    Some(_) => Ok(()),
                }
            })?;
            writer.flush()?;
            writer.remove(&gone.into_iter().collect::<Vec<_>>())?;
            job.wrote(writer, None)?;
        }
        let after: usize = jobs.iter().map(|job| job.held.len()).sum();
        if after >= before {
            return Ok(());
        }
    }
}

/// Lets go of held rows that both sides agree on by now: A changed its mind, or somebody mended B.
pub(super) fn let_go(
    ends: &mut Ends<'_>,
    jobs: &mut [Job<'_>],
    writing: &mut Writing<'_>,
) -> Result<()> {
    for job in jobs.iter_mut().filter(|job| !job.held.is_empty()) {
        let mut agreed = Vec::new();
        let keys: Vec<Key> = job.held.keys().cloned().collect();
        for group in keys.chunks(LOOKED_UP) {
            let (a, b) = rows_of_both(ends, job.pair, group)?;
            agreed.extend(group.iter().filter(|key| a.get(*key) == b.get(*key)));
        }
        let name = |key: &&Key| (writing.keep.held_name(job.pair, key), None);
        let state: Vec<_> = agreed.iter().map(name).collect();
        if !state.is_empty() {
            writing.keep.write(ends.1, job.pair.plan(1), &state)?;
            agreed.into_iter().for_each(|key| drop(job.held.remove(key)));
        }
    }
    Ok(())
}
