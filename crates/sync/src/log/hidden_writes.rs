//! Finds the rows that match `--where` in A, but not in B after they were written, as when the collations differ.
//!
//! No sync deletes such a row, because B's rows outside the condition may belong to somebody else. Once A has deleted the
//! row, no comparison sees it either. So the table's state keeps some of the keys, and they prevent a cut-over.
//!
//! Left out: the rows of a round that is interrupted between its write and this check.

use syncline_base::error::Result;

use super::fetched::Fetched;
use super::follower::Follower;
use crate::display::show_key;
use crate::endpoint::{Endpoint, Key};
use crate::guard::hidden::hidden_keys;
use crate::job::TableJob;

const MAX_KEPT: usize = 10;

/// Some keys that B hides, among the `known` ones and those that the job has made equal.
pub(super) fn find(
    b: &mut dyn Endpoint,
    fetched: &Fetched<'_>,
    at: usize,
    job: &TableJob<'_>,
    known: &[Key],
) -> Result<Vec<Key>> {
    let plan = job.pair.plan_b();
    let mut keys = known.to_vec();
    // The keys of refused rows are unknown, and B may hide older versions of those rows.
    let table =
        fetched.tables.get(&at).filter(|_| plan.filter.is_some() && job.outcome.skipped.is_none());
    let Some(table) = table else { return Ok(keys) };
    for key in &table.keys {
        if !job.held.rows.contains_key(key) && fetched.rows.get(at, key)?.is_some() {
            keys.push(key.clone());
        }
    }
    if let Some(slice) = job.scan.range().filter(|_| table.differences > 0) {
        fetched.rows.each(at, slice, &mut |key, _| {
            if !job.held.rows.contains_key(key) {
                keys.push(key.to_vec());
            }
            Ok(())
        })?;
    }
    keys.sort();
    keys.dedup();
    let hidden = hidden_keys(b, plan, &keys)?;
    Ok(keys.into_iter().filter(|key| hidden.contains(key)).take(MAX_KEPT).collect())
}

/// Describes each table in which B still hides a recorded row.
pub(super) fn remaining(follower: &mut Follower) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for (pair, state) in follower.tables.pairs.iter().zip(follower.states.all()) {
        let hidden = hidden_keys(&mut *follower.b, pair.plan_b(), &state.hidden_writes)?;
        problems.extend(hidden.iter().min().map(|key| describe(pair.name(), key)));
    }
    Ok(problems)
}

pub(super) fn describe(table: &str, key: &[u8]) -> String {
    format!(
        "{table}: copied rows do not match --where in B, such as the key {}, so their deletes do not reach B; \
         use a condition that selects the same rows in A and B",
        show_key(key)
    )
}
