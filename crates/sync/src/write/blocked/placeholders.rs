//! Unblocks held rows that wait only for each other.
//!
//! After a restore, a customer may be entered again with another id. No order of writes then satisfies B:
//!
//! ```text
//!   insert customer 4 ── needs the email of ──▶ delete customer 3
//!           ▲                                          │ is referenced by
//!           └──────── refers to ── update order 7 ◀────┘
//! ```
//!
//! Setting the outdated email to NULL breaks the cycle. That row stays held until it is deleted or updated, so the next
//! round finishes the work after an interruption.
//!
//! Left out: unique keys without a nullable column, values that only a collation makes equal, and tables with a
//! condition, which a row with NULL might no longer match.

use std::collections::{HashMap, HashSet};

use syncline_base::change::{Digest, Value};
use syncline_base::codes;
use syncline_base::error::Result;

use crate::endpoint::{Batch, Endpoint, Key, canon};

use super::relink::unless_refused;
use crate::compare::{LOOKED_UP, rows_of};
use crate::job::TableJob;
use crate::job::deferred::takes_null;
use crate::pair::Pair;
use crate::sides::{Side, Sides};
use crate::write::apply::apply_batch;

/// A table's index in the write order, and a key.
type RowId = (usize, Key);
/// A table's index, the index of one of its unique keys, and the hash of the key's values.
type UniqueValue = (usize, usize, Digest);

/// What one side's version of a held row means for other rows.
struct Links {
    parents: Vec<RowId>,
    unique: Vec<UniqueValue>,
}

/// One row cannot be written before another.
struct Wait<'r> {
    row: &'r RowId,
    blocker: &'r RowId,
    /// The unique key whose value the blocker has to give up, if that is the reason.
    unique_key: Option<usize>,
}

/// Clears the outdated unique values that deadlocked rows wait for. Returns whether B was changed.
pub(crate) fn free_unique_values(sides: &mut Sides<'_>, jobs: &[TableJob<'_>]) -> Result<bool> {
    let held = || jobs.iter().flat_map(|job| job.held.rows.values());
    if held().count() < 2 || !held().any(|held| held.code == codes::VALUE_TAKEN) {
        return Ok(false);
    }
    let in_a = read_links(sides.a, Side::A, jobs)?;
    let in_b = read_links(sides.b, Side::B, jobs)?;
    let mut waits = find_waits(&in_a, &in_b);
    waits.retain(|Wait { row, .. }| {
        let job = &jobs[row.0];
        job.outcome.skipped.is_none()
            && job.held.rows[&row.1].waits
            && (job.may_delete() || in_a.contains_key(row))
    });
    keep_deadlocked(&mut waits);

    let mut blockers: HashMap<(usize, usize), HashSet<&Key>> = HashMap::new();
    for Wait { blocker: (at, key), unique_key, .. } in waits {
        if let Some(column) = unique_key.and_then(|index| clearable_column(jobs[*at].pair, index)) {
            blockers.entry((*at, column)).or_default().insert(key);
        }
    }
    let mut is_changed = false;
    for ((at, column), keys) in blockers {
        let keys: Vec<Key> = keys.into_iter().cloned().collect();
        for keys in keys.chunks(LOOKED_UP) {
            is_changed |= set_null(sides.b, jobs[at].pair, keys, column)?;
        }
    }
    Ok(is_changed)
}

/// Reads the held rows that one side has.
fn read_links(
    end: &mut dyn Endpoint,
    side: Side,
    jobs: &[TableJob<'_>],
) -> Result<HashMap<RowId, Links>> {
    let mut links = HashMap::new();
    for job in jobs {
        let plan = job.pair.plan_of(side);
        let unique_keys = unique_keys(job.pair);
        let keys: Vec<Key> = job.held.readable().map(|(key, _)| key.clone()).collect();
        for keys in keys.chunks(LOOKED_UP) {
            end.rows(plan, keys, &mut |key, row| {
                let values = plan.values(row)?;
                let parents = job.links.parents.iter();
                let parents = parents.filter_map(|it| Some((it.at, it.key_in(&values)?))).collect();
                let mut unique = Vec::new();
                for (index, columns) in unique_keys.iter().enumerate() {
                    if columns.iter().all(|at| values[*at] != Value::Null) {
                        let value = canon::encode_row(columns.iter().map(|at| &values[*at]));
                        unique.push((job.at, index, canon::hash(&value)));
                    }
                }
                if job.held.rows.contains_key(key) {
                    links.insert((job.at, key.to_vec()), Links { parents, unique });
                }
                Ok(())
            })?;
        }
    }
    Ok(links)
}

fn find_waits<'r>(
    in_a: &'r HashMap<RowId, Links>,
    in_b: &'r HashMap<RowId, Links>,
) -> Vec<Wait<'r>> {
    let mut waits = Vec::new();
    let mut outdated = HashMap::new();
    for (row, old) in in_b {
        for value in &old.unique {
            if in_a.get(row).is_none_or(|new| !new.unique.contains(value)) {
                outdated.insert(value, row);
            }
        }
        // A delete waits for the row's children.
        for parent in &old.parents {
            if in_b.contains_key(parent) && !in_a.contains_key(parent) {
                waits.push(Wait { row: parent, blocker: row, unique_key: None });
            }
        }
    }
    for (row, new) in in_a {
        for value in &new.unique {
            if let Some(blocker) = outdated.get(value) {
                waits.push(Wait { row, blocker, unique_key: Some(value.1) });
            }
        }
        // A child waits for its parent's insert.
        for parent in &new.parents {
            if in_a.contains_key(parent) && !in_b.contains_key(parent) {
                waits.push(Wait { row, blocker: parent, unique_key: None });
            }
        }
    }
    waits.retain(|wait| wait.row != wait.blocker);
    waits
}

/// A row that waits for no held row is held for another reason. Removes all rows that depend on such a row.
fn keep_deadlocked(waits: &mut Vec<Wait<'_>>) {
    let mut waiters: HashMap<&RowId, Vec<&RowId>> = HashMap::new();
    for wait in waits.iter() {
        waiters.entry(wait.blocker).or_default().push(wait.row);
    }
    let mut deadlocked: HashSet<&RowId> = waits.iter().map(|wait| wait.row).collect();
    let mut refused: Vec<&RowId> =
        waiters.keys().copied().filter(|row| !deadlocked.contains(row)).collect();
    while let Some(row) = refused.pop() {
        deadlocked.remove(row);
        refused.extend(waiters.remove(row).unwrap_or_default());
    }
    waits.retain(|wait| deadlocked.contains(wait.row));
}

/// B's unique keys whose columns are all synced, as positions in the plan.
fn unique_keys(pair: &Pair) -> Vec<Vec<usize>> {
    let position = |name: &String| pair.plan_b().columns.iter().position(|it| it.name == *name);
    pair.b.unique.iter().filter_map(|key| key.iter().map(position).collect()).collect()
}

/// A column of the unique key that can be NULL without hiding the row from the sync.
fn clearable_column(pair: &Pair, unique_key: usize) -> Option<usize> {
    let plan = pair.plan_b();
    if plan.filter.is_some() || plan.is_multiset() {
        return None;
    }
    unique_keys(pair)[unique_key].iter().copied().rfind(|at| {
        *at >= plan.key && Some(*at) != plan.version && takes_null(pair, &plan.columns[*at].name)
    })
}

/// Returns whether B accepted the change.
fn set_null(b: &mut dyn Endpoint, pair: &Pair, keys: &[Key], column: usize) -> Result<bool> {
    let plan = pair.plan_b();
    let mut puts = Vec::new();
    for (key, row) in rows_of(b, plan, keys)? {
        let mut values = plan.values(&row)?;
        values[column] = Value::Null;
        puts.push((key, canon::encode_row(&values)));
    }
    let batch = Batch { plan, puts: &puts, deletes: &[], state: &[] };
    Ok(unless_refused(apply_batch(b, pair, &batch))?.is_some())
}
