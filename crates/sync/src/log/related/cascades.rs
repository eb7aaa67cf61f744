//! Adds the rows that InnoDB's foreign keys have changed without logging them.
//!
//! A row that the log does not name still has its old references in B. So B knows which rows referred to a parent that
//! was deleted or given other values, and which rows referred to those. Where B cannot tell, the child is compared.
//!
//! Left out: parents in another database. Only the walk finds their cascades.

use std::collections::{BTreeMap, BTreeSet};

use syncline_base::error::Result;

use super::super::state::TableStates;
use super::links::{CascadeGraph, CascadeLink, ChildLookup, Triggered};
use crate::compare::{LOOKED_UP, rows_of};
use crate::endpoint::Key;
use crate::endpoint::watch::{Cause, Change, ChangedKeys, Changes};
use crate::pair::Pair;
use crate::sides::Sides;
use crate::write::blocked::columns::{SearchBudget, Tuple};

/// The generations of children that are looked up. One statement cascades through at most 15.
const MAX_GENERATIONS: usize = 64;

/// Keys whose children have yet to be looked up, by table.
type Generation = BTreeMap<String, Vec<Key>>;

/// Adds the cascades' effects to `changes`. Returns the tables that gained keys from B.
pub(super) fn add(
    graph: &CascadeGraph,
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    states: &TableStates,
    changes: &mut Changes,
) -> Result<Vec<usize>> {
    let triggered = graph.triggered(changes);
    let (budget, extended) = Default::default();
    let mut search = CascadeSearch { graph, pairs, triggered, changes, budget, extended };
    let mut generation = search.first_generation(states);
    for _ in 0..MAX_GENERATIONS {
        generation = search.next_generation(sides, generation)?;
    }
    for table in generation.keys() {
        search.compare(table);
    }
    Ok(search.extended.into_iter().collect())
}

struct CascadeSearch<'a> {
    graph: &'a CascadeGraph,
    pairs: &'a [Pair],
    triggered: BTreeMap<usize, Triggered>,
    changes: &'a mut Changes,
    budget: SearchBudget,
    extended: BTreeSet<usize>,
}

impl CascadeSearch<'_> {
    /// Begins the comparisons that no lookup can replace, and returns the changed keys of the other parents.
    fn first_generation(&mut self, states: &TableStates) -> Generation {
        let graph = self.graph;
        for (index, triggered) in self.triggered.clone() {
            let link = &graph.links[index];
            let is_exact = |lookup: &&ChildLookup| {
                // Of a held parent we know only the key, and of a skipped one nothing.
                let lacks_values = lookup.copied_parent.is_some_and(|parent| {
                    states[parent].has_skipped_rows()
                        || !link.refers_to_key && states.held.contains_key(&parent)
                });
                let reveals_rows = link.reveals_rows && link.overwrites(triggered);
                !(lacks_values || reveals_rows || self.is_compared(&link.cascade.key.parent))
            };
            let Some(lookup) = link.lookup.as_ref().filter(is_exact) else {
                self.compare(&link.cascade.child);
                continue;
            };
            // B does not know the present parent of a held row.
            for key in states.held_keys(lookup.child) {
                self.insert(&link.cascade.child, key);
            }
        }
        let mut generation = Generation::new();
        for parent in self.triggered.keys().map(|index| &graph.links[*index].cascade.key.parent) {
            if let Some(Change::Keys(ChangedKeys { keys, .. })) = self.changes.get(parent) {
                generation.entry(parent.clone()).or_insert_with(|| keys.iter().cloned().collect());
            }
        }
        generation
    }

    fn next_generation(
        &mut self,
        sides: &mut Sides<'_>,
        parents: Generation,
    ) -> Result<Generation> {
        let (graph, pairs) = (self.graph, self.pairs);
        let mut children = Generation::new();
        for (table, keys) in parents {
            for (index, link) in graph.below(&table) {
                let Some(triggered) = self.triggered.get(&index).copied() else { continue };
                let Some(lookup) = &link.lookup else { continue };
                let child = &link.cascade.child;
                for keys in keys.chunks(LOOKED_UP) {
                    if self.is_compared(child) {
                        break;
                    }
                    let tuples = self.vacated(sides, (link, lookup), triggered, keys)?;
                    let plan = pairs[lookup.child].plan_b();
                    lookup.columns.find(sides.b, plan, &tuples, &mut |key| {
                        if self.insert(child, &key) {
                            self.extended.insert(lookup.child);
                            children.entry(child.clone()).or_default().push(key);
                        }
                    })?;
                }
            }
        }
        Ok(children)
    }

    /// The referenced values that these changed parents may have given up, even for a moment.
    fn vacated(
        &self,
        sides: &mut Sides<'_>,
        (link, lookup): (&CascadeLink, &ChildLookup),
        triggered: Triggered,
        keys: &[Key],
    ) -> Result<Vec<Tuple>> {
        let Some(Change::Keys(logged)) = self.changes.get(&link.cascade.key.parent) else {
            unreachable!("the child of a compared parent is compared too");
        };
        // The log does not say which columns outside the key an update has changed.
        let counts_updates = triggered.by_update && !link.refers_to_key;
        let (mut gone, others): (Vec<Key>, Vec<Key>) =
            keys.iter().cloned().partition(|key| counts_updates || logged.replaced.contains(key));
        if let Some(parent) = lookup.copied_parent.map(|at| &self.pairs[at]) {
            gone.extend(missing_in_a(sides, parent, others)?);
            if !link.refers_to_key {
                let tuples = lookup.parent_columns.by_keys(sides.b, parent.plan_b(), &gone)?;
                return Ok(tuples.into_values().collect());
            }
        }
        gone.iter().filter_map(|key| lookup.parent_columns.in_key(key).transpose()).collect()
    }

    /// Adds a key, and returns whether it is new. A table whose keys do not fit in memory is compared instead.
    fn insert(&mut self, table: &str, key: &[u8]) -> bool {
        let change = self.changes.entry(table.to_owned());
        let Change::Keys(changed) = change.or_insert(Change::Keys(ChangedKeys::default())) else {
            return false;
        };
        let is_new = changed.keys.insert(key.to_vec());
        if is_new && !self.budget.admits(key) {
            self.compare(table);
            return false;
        }
        is_new
    }

    fn is_compared(&self, table: &str) -> bool {
        matches!(self.changes.get(table), Some(Change::Compare(_)))
    }

    /// Compares a table, and the descendants that would need its keys now or its copy later.
    fn compare(&mut self, table: &str) {
        let graph = self.graph;
        let mut pending = vec![table];
        while let Some(table) = pending.pop() {
            if self.is_compared(table) {
                continue;
            }
            self.changes.insert(table.to_owned(), Change::Compare(Cause::Cascade));
            for (index, link) in graph.below(table) {
                let needs_copy = link.lookup.as_ref().is_some_and(|it| it.copied_parent.is_some());
                if needs_copy || self.triggered.contains_key(&index) {
                    pending.push(&link.cascade.child);
                }
            }
        }
    }
}

/// A changed row that is missing without a logged delete was deleted by a cascade.
fn missing_in_a(sides: &mut Sides<'_>, pair: &Pair, mut keys: Vec<Key>) -> Result<Vec<Key>> {
    let present = rows_of(sides.a, &pair.plan_a().only_key(), &keys)?;
    keys.retain(|key| !present.contains_key(key));
    Ok(keys)
}
