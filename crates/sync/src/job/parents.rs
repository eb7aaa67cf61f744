//! B's foreign keys that refer to the key of another synced table.
//!
//! Left out: references to other unique columns, and columns that are compared as a different type than their parent's.
//! Only B checks those.

use std::collections::{HashMap, HashSet};

use syncline_base::change::Value;
use syncline_base::error::Result;

use crate::endpoint::table::is_meant;
use crate::endpoint::{Endpoint, ForeignKey, Key, Plan, Row};

use crate::compare::{LOOKED_UP, rows_of};
use crate::pair::Pair;

/// A foreign key to the key of a table.
#[derive(Debug, Clone)]
pub(crate) struct Parent {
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
pub(crate) fn place_of(pairs: &[&Pair], key: &ForeignKey) -> Option<usize> {
    let names: Vec<&str> = pairs.iter().map(|pair| &*pair.b.name).collect();
    names.iter().position(|name| is_meant(&key.parent, name, &names))
}

pub(crate) fn parents_of(pairs: &[&Pair], at: usize) -> Vec<Parent> {
    let keys = pairs[at].b.foreign_keys.iter();
    keys.filter_map(|key| parent(pairs, pairs[at].plan_b(), key)).collect()
}

fn parent(pairs: &[&Pair], child: &Plan, key: &ForeignKey) -> Option<Parent> {
    let at = place_of(pairs, key)?;
    let plan = pairs[at].plan_b();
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
        refers.then(|| self.plan.key_of(self.columns.iter().map(|at| &values[*at])))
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
pub(crate) fn orphans(
    b: &mut dyn Endpoint,
    parents: &[Parent],
    (at, plan): (usize, &Plan),
    rows: &[(Key, Row)],
) -> Result<Vec<bool>> {
    let values = rows.iter().map(|(_, row)| plan.values(row)).collect::<Result<Vec<_>>>()?;
    let in_batch: HashSet<&Key> = rows.iter().map(|(key, _)| key).collect();
    let (mut orphans, mut children) = (HashSet::new(), ChildKeys::new());
    for parent in parents {
        let keys: Vec<Option<Key>> = values.iter().map(|values| parent.key_in(values)).collect();
        let mut wanted: Vec<Key> = keys.iter().flatten().cloned().collect();
        wanted.sort();
        wanted.dedup();
        let missing = parent.missing(b, wanted)?;
        for ((child, _), key) in rows.iter().zip(keys) {
            let Some(key) = key.filter(|key| missing.contains(key)) else { continue };
            if parent.at == at && in_batch.contains(&key) {
                children.entry(key).or_default().push(child.clone());
            } else {
                orphans.insert(child.clone());
            }
        }
    }
    add_descendants(&mut orphans, children);
    Ok(rows.iter().map(|(key, _)| orphans.contains(key)).collect())
}

/// For each key, the keys of the rows in the same table that refer to it.
pub(crate) type ChildKeys = HashMap<Key, Vec<Key>>;

/// Adds every row that refers to one of `keys`, directly or not.
pub(crate) fn add_descendants(keys: &mut HashSet<Key>, mut children: ChildKeys) {
    let mut stack: Vec<Key> = keys.iter().cloned().collect();
    while let Some(key) = stack.pop() {
        let found = children.remove(&key).unwrap_or_default();
        stack.extend(found.into_iter().filter(|child| keys.insert(child.clone())));
    }
}
