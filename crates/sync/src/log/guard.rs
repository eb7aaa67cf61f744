//! The delete guard for comparisons, which go through a table in slices. `guard::limit` has the rules.
//!
//! The deletes of a pass add up, or a mass delete would pass the guard slice by slice.

use syncline_base::error::{Error, Result};

use super::state::TableState;
use crate::compare::questions::count;
use crate::endpoint::Endpoint;
use crate::job::TableJob;
use crate::limit::DeleteLimit;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::record::now;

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
    let what =
        format!("a comparison would delete at least {deletes} of {rows} rows of {}", pair.name());
    Ok(Some(refusal(b, limit, &what, options)))
}

/// The refusal, if A may be the wrong database, and the pass would delete or overwrite too many rows. That is so after a
/// stop, until the missing rows are back, and in a comparison while a table `is_missing` from A or cannot be synced.
pub(super) fn too_many_changes(
    b: &dyn Endpoint,
    job: &TableJob<'_>,
    state: &mut TableState,
    options: &SyncOptions,
    is_missing: bool,
) -> Option<Error> {
    let is_suspect = state.has_too_many_deletes()
        || is_missing && state.comparison.is_some() && state.counts_deletes();
    let (pass, found) = (&mut state.pass, job.work.counts);
    let rows = pass.rows_of_b.filter(|_| is_suspect && !pass.is_approved)?;
    let deletes = (pass.deletes + found.only_in_b).max(pass.counted_deletes);
    let updates = pass.updates + found.changed;
    let limit = DeleteLimit::of(job.pair, options);
    if limit.allows_from_suspect(deletes + updates, rows, state.losses, now()) {
        return None;
    }
    (pass.refused_deletes, pass.refused_updates) = (deletes, updates);
    let what = format!(
        "a comparison would delete or overwrite at least {} of {rows} rows of {}",
        deletes + updates,
        job.pair.name()
    );
    Some(refusal(b, limit, &what, options))
}

fn refusal(b: &dyn Endpoint, limit: DeleteLimit, what: &str, options: &SyncOptions) -> Error {
    let effect = match options.unattended_guard {
        true => "no table deletes or updates rows until this is resolved",
        false => "only deletes that the log explains go on until this is resolved",
    };
    limit.refusal(what, effect, b.site(), "restart the sync with --yes or a larger --max-delete")
}
