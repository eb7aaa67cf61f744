//! The order in which tables are emptied.

use std::collections::BTreeSet;

use crate::endpoint::Table;
use crate::endpoint::ddl::parent_of;

/// Groups the tables' indexes by the cycles of their foreign keys. Each group comes after all that refer to it.
pub(super) fn children_first(tables: &[Table]) -> Vec<Vec<usize>> {
    let parents: Vec<Vec<usize>> = tables.iter().map(|table| parents_of(table, tables)).collect();
    let ancestors: Vec<_> = (0..tables.len()).map(|at| with_ancestors(at, &parents)).collect();
    // The tables of a cycle have the same ancestors, and any other child has more than its parent.
    let mut order: Vec<usize> = (0..tables.len()).collect();
    order.sort_by_key(|at| (std::cmp::Reverse(ancestors[*at].len()), &ancestors[*at]));
    order.chunk_by(|a, b| ancestors[*a] == ancestors[*b]).map(<[usize]>::to_vec).collect()
}

fn parents_of(table: &Table, tables: &[Table]) -> Vec<usize> {
    let parents = table.foreign_keys.iter().filter_map(|key| parent_of(key, tables, &[]));
    parents.filter_map(|parent| tables.iter().position(|it| it.name == parent.name)).collect()
}

fn with_ancestors(table: usize, parents: &[Vec<usize>]) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut pending = vec![table];
    while let Some(at) = pending.pop() {
        if found.insert(at) {
            pending.extend(&parents[at]);
        }
    }
    found
}
