//! B's foreign keys that refer to the key of another synced table.
//!
//! Left out: references to other unique columns, and columns that are compared as a different type than their parent's.
//! Only B checks those.

use std::collections::HashSet;

use crate::change::Value;
use crate::endpoint::table::is_meant;
use crate::endpoint::{Endpoint, ForeignKey, Key, Plan, Row, canon};
use crate::error::Result;

use super::compare::{LOOKED_UP, rows_of};
use super::pair::Pair;

/// A foreign key to the key of a table.
#[derive(Debug, Clone)]
pub(super) struct Parent {
    /// The parent's index among the synced tables.
    pub at: usize,
    /// Its name, as A calls it.
    pub name: String,
    /// The table's key in B.
    plan: Plan,
    /// The child's columns, in the order of the parent's key.
    columns: Vec<usize>,
}

/// The index of the table that a foreign key refers to.
pub(super) fn place_of(pairs: &[&Pair], key: &ForeignKey) -> Option<usize> {
    let names: Vec<&str> = pairs.iter().map(|pair| &*pair.b.name).collect();
    names.iter().position(|name| is_meant(&key.parent, name, &names))
}

pub(super) fn parents_of(pairs: &[&Pair], at: usize) -> Vec<Parent> {
    let keys = pairs[at].b.foreign_keys.iter();
    keys.filter_map(|key| parent(pairs, pairs[at].plan(1), key)).collect()
}

fn parent(pairs: &[&Pair], child: &Plan, key: &ForeignKey) -> Option<Parent> {
    let at = place_of(pairs, key)?;
    let plan = pairs[at].plan(1);
    let column_for = |(place, column): (usize, &crate::endpoint::PlannedColumn)| {
        let refers = |name: &String| name.eq_ignore_ascii_case(&column.name);
        let at = match key.parent_columns.is_empty() {
            true => Some(place),
            false => key.parent_columns.iter().position(refers),
        };
        let name = key.columns.get(at?)?;
        let is_it = |c: &crate::endpoint::PlannedColumn| c.name.eq_ignore_ascii_case(name);
        let own = child.columns.iter().position(is_it)?;
        (child.columns[own].agreed == column.agreed).then_some(own)
    };
    let columns = plan.columns[..plan.key].iter().enumerate().map(column_for);
    let columns = columns.collect::<Option<Vec<usize>>>()?;
    let is_whole = columns.len() == key.columns.len();
    let name = pairs[at].name().to_owned();
    // Rows that the filter hides still count as parents.
    let plan = Plan { filter: None, ..plan.only_key() };
    is_whole.then_some(Parent { at, name, plan, columns })
}

impl Parent {
    /// The key of the row that a row with these values refers to, if it refers to any.
    pub fn key_in(&self, values: &[Value]) -> Option<Key> {
        let refers = self.columns.iter().all(|at| values[*at] != Value::Null);
        refers.then(|| canon::encode_key(self.columns.iter().map(|at| values[*at].as_ref())))
    }

    pub fn missing(&self, b: &mut dyn Endpoint, keys: Vec<Key>) -> Result<HashSet<Key>> {
        let mut missing = HashSet::new();
        for keys in keys.chunks(LOOKED_UP) {
            let there = rows_of(b, &self.plan, keys)?;
            missing.extend(keys.iter().filter(|key| !there.contains_key(*key)).cloned());
        }
        Ok(missing)
    }
}

/// For each row, whether its parent is neither in B nor among `rows`.
pub(super) fn orphans(
    b: &mut dyn Endpoint,
    parents: &[Parent],
    (at, plan): (usize, &Plan),
    rows: &[(Key, Row)],
) -> Result<Vec<bool>> {
    let values = rows.iter().map(|(_, row)| plan.values(row)).collect::<Result<Vec<_>>>()?;
    let mut orphans = vec![false; rows.len()];
    for parent in parents.iter().filter(|parent| parent.at != at) {
        mark(b, parent, &values, &HashSet::new(), &mut orphans)?;
    }
    for parent in parents.iter().filter(|parent| parent.at == at) {
        // A row that refers to an orphan is one, too.
        loop {
            let before = orphans.iter().filter(|is| **is).count();
            let others = rows.iter().zip(&orphans).filter(|(_, is_orphan)| !**is_orphan);
            let here = others.map(|((key, _), _)| key.clone()).collect();
            mark(b, parent, &values, &here, &mut orphans)?;
            if orphans.iter().filter(|is| **is).count() == before {
                break;
            }
        }
    }
    Ok(orphans)
}

fn mark(
    b: &mut dyn Endpoint,
    parent: &Parent,
    values: &[Vec<Value>],
    here: &HashSet<Key>,
    orphans: &mut [bool],
) -> Result<()> {
    let keys: Vec<Option<Key>> = values.iter().map(|values| parent.key_in(values)).collect();
    let mut wanted: Vec<Key> =
        keys.iter().flatten().filter(|key| !here.contains(*key)).cloned().collect();
    wanted.sort();
    wanted.dedup();
    let missing = parent.missing(b, wanted)?;
    for (is_orphan, key) in orphans.iter_mut().zip(&keys) {
        *is_orphan |= key.as_ref().is_some_and(|key| missing.contains(key));
    }
    Ok(())
}
