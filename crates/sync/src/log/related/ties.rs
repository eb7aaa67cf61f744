//! The ways in which writing one row can depend on another row.

use std::collections::{HashMap, HashSet};

use super::links::CascadeGraph;
use crate::endpoint::Engine;
use crate::pair::Pair;
use crate::write::blocked::columns::{ColumnSet, Reference};

/// What the other row is to the written row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TieKind {
    /// The row of A to which a new reference leads.
    Parent,
    /// A row of B that refers to a value which the written row gives up.
    Child,
    /// The row of B that has a unique value which the written row takes.
    Rival,
    /// A parent by which B finds the row after a cascade. It must be current even if the row itself does not differ.
    Ancestor,
}

/// Ties a row to the rows of `table` whose `columns` equal the row's `own` columns.
pub(super) struct Tie {
    pub kind: TieKind,
    pub own: ColumnSet,
    pub table: usize,
    pub columns: ColumnSet,
}

#[derive(Default)]
pub(super) struct Ties {
    by_table: HashMap<usize, Vec<Tie>>,
    /// The tables that get rows beyond their cursors even when an empty B is loaded. Those rows must stay current.
    pub written_early: HashSet<usize>,
}

impl Ties {
    pub fn new(pairs: &[Pair], b: Engine, cascades: &CascadeGraph) -> Ties {
        let mut ties = Ties::default();
        let pairs: Vec<&Pair> = pairs.iter().collect();
        for (at, pair) in pairs.iter().enumerate() {
            let plan = pair.plan_b();
            for unique in pair.b.keys().filter_map(|names| ColumnSet::named(plan, names)) {
                if !(0..plan.key).all(|position| unique.0.contains(&position)) {
                    ties.add(TieKind::Rival, (at, &unique), (at, &unique));
                }
            }
        }
        // A SQLite file is written without enforcing its foreign keys.
        for Reference { child, referring, parent, referenced } in
            Reference::all(&pairs).iter().filter(|_| b != Engine::Sqlite)
        {
            ties.add(TieKind::Parent, (*child, referring), (*parent, referenced));
            ties.add(TieKind::Child, (*parent, referenced), (*child, referring));
        }
        for lookup in cascades.links.iter().filter_map(|link| link.lookup.as_ref()) {
            let Some(parent) = lookup.copied_parent else { continue };
            let child = (lookup.child, &lookup.columns);
            ties.add(TieKind::Ancestor, child, (parent, &lookup.parent_columns));
        }
        ties.mark_written_early();
        ties
    }

    fn mark_written_early(&mut self) {
        let mut pending = Vec::new();
        for (at, ties) in &self.by_table {
            let leads_ahead = |tie: &&Tie| {
                tie.kind == TieKind::Ancestor || tie.kind == TieKind::Parent && tie.table >= *at
            };
            pending.extend(ties.iter().filter(leads_ahead).map(|tie| tie.table));
        }
        while let Some(at) = pending.pop() {
            if self.written_early.insert(at) {
                let parents = self.of(at).iter().filter(|tie| tie.kind == TieKind::Parent);
                pending.extend(parents.map(|tie| tie.table));
            }
        }
    }

    fn add(&mut self, kind: TieKind, from: (usize, &ColumnSet), to: (usize, &ColumnSet)) {
        let tie = Tie { kind, own: from.1.clone(), table: to.0, columns: to.1.clone() };
        self.by_table.entry(from.0).or_default().push(tie);
    }

    pub fn of(&self, table: usize) -> &[Tie] {
        self.by_table.get(&table).map_or(&[], Vec::as_slice)
    }
}
