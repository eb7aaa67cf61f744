//! Protects B's unsynced columns in a table whose rows are not matched by A's key.
//!
//! Rows are then matched by B's wider key, or by all their values. An update of one of those values looks like a delete
//! and an insert, which would reset the columns that the sync does not write.

use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::site::Site;
use crate::endpoint::{Key, Plan, canon};

use super::outgrown_key::{change_key_hint, outgrown_key};
use crate::compare::{LOOKED_UP, rows_of};
use crate::display::show_key;
use crate::job::TableJob;
use crate::pair::{Pair, ignores_own_key};
use crate::sides::Sides;

/// A warning for a table without a common key, if that has an effect that the user may not expect.
pub(crate) fn warning(pair: &Pair) -> Option<String> {
    if !pair.plan_a().is_multiset() {
        return None;
    }
    if outgrown_key(pair).is_some() {
        return Some(format!(
            "{}: A and B have no key in common, so rows cannot be updated in place; give B the key ({}) of A",
            pair.name(),
            pair.a.key.join(", ")
        ));
    }
    let unsynced = unsynced_columns(pair);
    let effect = match (key_of_a(pair).is_empty(), unsynced.is_empty()) {
        (true, true) if pair.b.key.is_empty() => return None,
        (_, true) => "is deleted and inserted again".to_owned(),
        (true, false) => format!("is deleted and inserted again, which resets {unsynced} in B"),
        (false, false) => format!("is refused, because replacing it would reset {unsynced} in B"),
    };
    Some(format!("{}: A and B have no key in common, so a changed row {effect}", pair.name()))
}

/// Whether an update in A may look like a delete and an insert, which would reset unsynced columns.
pub(crate) fn may_reset_columns(pair: &Pair) -> bool {
    let plan = pair.plan_a();
    let has_unused_key =
        ignores_own_key(&pair.a, plan) || plan.is_multiset() && !key_of_a(pair).is_empty();
    has_unused_key && !unsynced_columns(pair).is_empty()
}

/// The refusal, if A still has the key of a row that the round would delete, and B's row has unsynced columns.
pub(crate) fn lossy_update(sides: &mut Sides<'_>, job: &mut TableJob<'_>) -> Result<Option<Error>> {
    let pair = job.pair;
    let plan = pair.plan_a();
    if !may_reset_columns(pair) {
        return Ok(None);
    }
    let site = sides.b.site().cloned();
    let refusal = |row: &str| refusal(pair, site.as_ref(), row);
    let has_inserts = job.work.counts.only_in_a > 0;
    let place = |name: &String| plan.columns.iter().position(|column| column.name == *name);
    let Some(places) = key_of_a(pair).iter().map(place).collect::<Option<Vec<_>>>() else {
        // A's key is not synced, so any insert may be the other half of an update.
        return Ok(has_inserts.then(|| refusal("a changed row")));
    };
    let mut group = Vec::new();
    let mut found = None;
    let mut left = job.work.counts.only_in_b;
    job.work.each_delete(&mut |key| {
        left -= 1;
        if found.is_none() {
            group.push(key);
            if left == 0 || group.len() == LOOKED_UP {
                found = still_in_a(sides, pair, &places, &std::mem::take(&mut group), has_inserts)?;
            }
        }
        Ok(())
    })?;
    Ok(found.as_deref().map(refusal))
}

/// Looks up rows of B in A, by A's own key, whose columns are at `places` in the plan. Describes the first one found.
fn still_in_a(
    sides: &mut Sides<'_>,
    pair: &Pair,
    places: &[usize],
    deletes: &[Key],
    has_inserts: bool,
) -> Result<Option<String>> {
    let plan = pair.plan_a();
    let columns = places.iter().map(|at| plan.columns[*at].clone()).collect();
    let by_own_key = Plan { columns, key: places.len(), version: None, ..plan.clone() };
    let mut keys = Vec::new();
    sides.b.rows(pair.plan_b(), deletes, &mut |_, row| {
        let values = plan.values(row)?;
        keys.push(by_own_key.key_of(places.iter().map(|at| &values[*at])));
        Ok(())
    })?;
    if has_inserts && !pair.a.key.is_empty() {
        // A new or renamed key column is still NULL in B, so the lookup would miss a row that A has.
        for key in &keys {
            if canon::decode_key(key)?.contains(&Value::Null) {
                return Ok(Some("a row without that key in B".to_owned()));
            }
        }
    }

    Ok(rows_of(sides.a, &by_own_key, &keys)?
        .into_keys()
        .min()
        .map(|key| format!("row {}", show_key(&key))))
}

/// A's key, or else a unique key that permits NULL in A and is the key in B. One NULL turns a SQLite primary key into that.
fn key_of_a(pair: &Pair) -> &Vec<String> {
    let nullable = pair.a.unique.iter().find(|key| pair.a.key.is_empty() && **key == pair.b.key);
    nullable.unwrap_or(&pair.a.key)
}

/// B's stored columns that the sync does not write, separated by commas.
pub(crate) fn unsynced_columns(pair: &Pair) -> String {
    let is_synced = |name: &str| pair.plan_b().columns.iter().any(|column| column.name == name);
    let stored = pair.b.columns.iter().filter(|column| !column.generated);
    let names = stored.map(|column| column.name.as_str()).filter(|name| !is_synced(name));
    names.collect::<Vec<_>>().join(", ")
}

fn refusal(pair: &Pair, site: Option<&Site>, row: &str) -> Error {
    let key = key_of_a(pair).join(", ");
    if pair.a.key.is_empty() {
        let what = format!(
            "{} permits NULL in ({key}) in A, so {row} would be deleted and inserted again, which resets {} in B",
            pair.name(),
            unsynced_columns(pair)
        );
        let hint = format!("give every row of A a value in ({key}), and declare the key NOT NULL");
        return Error::invalid(codes::KEYS_DIFFER, what).hint(hint);
    }
    let what = format!(
        "{} has the key ({key}) only in A, so {row} would be deleted and inserted again, which resets {} in B",
        pair.name(),
        unsynced_columns(pair)
    );
    let hint = match site {
        Some(site) => change_key_hint(&format!("{}, {key}", site.column)),
        None => format!(
            "if B collects several sources, use --site; otherwise make ({key}) NOT NULL and unique in B, or update the row in B yourself"
        ),
    };
    Error::invalid(codes::KEYS_DIFFER, what).hint(hint)
}
