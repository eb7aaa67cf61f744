//! The graph of A's cascading foreign keys, and which of them a round's changes may have triggered.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use syncline_base::error::Result;

use crate::endpoint::agree::{Wishes, agree};
use crate::endpoint::ddl::parent_of;
use crate::endpoint::watch::{Cascade, Change, Changes, DeleteAction, Followed};
use crate::endpoint::{Endpoint, Plan, PlannedColumn, Table, Type};
use crate::pair::Pair;
use crate::write::blocked::columns::ColumnSet;

/// A cascade that can reach a synced table.
pub(super) struct CascadeLink {
    pub cascade: Cascade,
    /// The parent's key contains the referenced columns, so the log shows when they change.
    pub refers_to_key: bool,
    /// The cascade can overwrite a part of the child's key, or move a child into `--where`. B cannot name those rows.
    pub reveals_rows: bool,
    /// `None` if B cannot find the children exactly.
    pub lookup: Option<ChildLookup>,
}

/// How B finds the children of a parent.
pub(super) struct ChildLookup {
    pub child: usize,
    pub columns: ColumnSet,
    pub parent_columns: ColumnSet,
    /// The parent's table, if the lookup relies on B's copy of it: for the referenced values, or for the parents that
    /// another cascade has deleted.
    pub copied_parent: Option<usize>,
}

/// What may have happened to the parents of a link, as far as the link reacts to it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Triggered {
    pub by_delete: bool,
    pub by_update: bool,
}

impl CascadeLink {
    pub fn overwrites(&self, triggered: Triggered) -> bool {
        triggered.by_update
            || triggered.by_delete && self.cascade.on_delete == Some(DeleteAction::Overwrite)
    }
}

#[derive(Default)]
pub(super) struct CascadeGraph {
    pub links: Vec<CascadeLink>,
    by_parent: HashMap<String, Vec<usize>>,
    /// Tables that are not synced, but whose changes can cascade to a synced table.
    pub watched: Vec<Followed>,
    pub warnings: Vec<String>,
}

impl CascadeGraph {
    pub fn new(a: &mut dyn Endpoint, pairs: &[Pair], all: Vec<Cascade>) -> Result<CascadeGraph> {
        let mut graph = CascadeGraph::default();
        let synced: HashMap<&str, usize> = pairs.iter().map(Pair::name).zip(0..).collect();
        let is_unsynced = |it: &Cascade| !synced.contains_key(&*it.key.parent);
        let tables = if all.iter().any(is_unsynced) { a.tables()? } else { Vec::new() };
        let cascades = reaching(pairs, &tables, all);
        for table in tables.into_iter().filter(|table| !synced.contains_key(&*table.name)) {
            if cascades.iter().any(|it| it.key.parent == table.name) {
                let plan = agree((a.engine(), &table), (a.engine(), &table), &Wishes::default())?.a;
                graph.watched.push(Followed { table, plan, takes_logged_rows: false });
            }
        }
        let deleting = cascades.iter().filter(|it| it.on_delete == Some(DeleteAction::Delete));
        let losing_rows: BTreeSet<&String> = deleting.map(|it| &it.child).collect();
        for cascade in &cascades {
            let ends = [&cascade.key.parent, &cascade.child].map(|it| synced.get(&**it).copied());
            graph.add(cascade, pairs, ends, losing_rows.contains(&cascade.key.parent));
        }
        graph.warnings.dedup();
        Ok(graph)
    }

    /// `parent` and `child` are `None` for tables that are not synced.
    fn add(
        &mut self,
        cascade: &Cascade,
        pairs: &[Pair],
        [parent, child]: [Option<usize>; 2],
        parent_loses_rows: bool,
    ) {
        let Cascade { child: name, key, .. } = cascade;
        let watched = self.watched.iter().find(|it| it.table.name == key.parent);
        let Some(plan) = parent.map(|at| pairs[at].plan_a()).or(watched.map(|it| &it.plan)) else {
            self.warnings.push(format!(
                "{name}: only the walk finds cascades from {}, which is in another database or may not be read",
                key.parent
            ));
            return;
        };
        let referenced = ColumnSet::named(plan, &key.parent_columns);
        let refers_to_key = referenced.is_some_and(|columns| columns.is_within_key(plan));
        let needs_copy = parent_loses_rows || !refers_to_key;
        let lookup = child.map(|at| child_lookup(cascade, pairs, (parent, plan), at, needs_copy));
        if let Some(Err(reason)) = &lookup {
            self.warnings.push(format!(
                "{name} is compared whenever a change of {} may have cascaded, because {reason}",
                key.parent
            ));
        }
        self.by_parent.entry(key.parent.clone()).or_default().push(self.links.len());
        self.links.push(CascadeLink {
            cascade: cascade.clone(),
            refers_to_key,
            reveals_rows: child.is_some_and(|at| decides_membership(&pairs[at], &key.columns)),
            lookup: lookup.and_then(|lookup| lookup.ok()),
        });
    }

    /// The links to a table's children, with their indexes.
    pub fn below(&self, table: &str) -> impl Iterator<Item = (usize, &CascadeLink)> + use<'_> {
        self.by_parent.get(table).into_iter().flatten().map(|index| (*index, &self.links[*index]))
    }

    /// The links that may have changed rows, directly or through other links.
    pub fn triggered(&self, changes: &Changes) -> BTreeMap<usize, Triggered> {
        let mut pending = Vec::new();
        for (table, change) in changes {
            pending.extend(self.below(table).map(|(index, link)| match change {
                Change::Compare(_) => (index, true, true),
                Change::Keys(it) => (index, it.has_deletes, it.is_rekeyed || !link.refers_to_key),
            }));
        }
        let mut triggered: BTreeMap<usize, Triggered> = BTreeMap::new();
        while let Some((index, is_deleted, is_updated)) = pending.pop() {
            let link = &self.links[index];
            let Cascade { child, key, on_delete, on_update } = &link.cascade;
            let before = triggered.get(&index).copied().unwrap_or_default();
            let now = Triggered {
                by_delete: before.by_delete || is_deleted && on_delete.is_some(),
                by_update: before.by_update || is_updated && *on_update,
            };
            if now == before {
                continue;
            }
            triggered.insert(index, now);
            let deletes = now.by_delete && *on_delete == Some(DeleteAction::Delete);
            for (index, next) in self.below(child) {
                let is_referenced =
                    next.cascade.key.parent_columns.iter().any(|it| has_name(&key.columns, it));
                pending.push((index, deletes, link.overwrites(now) && is_referenced));
            }
        }
        triggered
    }
}

/// The cascades that can reach a synced table, with their parents spelled as in `tables`.
fn reaching(pairs: &[Pair], tables: &[Table], mut all: Vec<Cascade>) -> Vec<Cascade> {
    let mut children: Vec<String> = pairs.iter().map(|pair| pair.name().to_owned()).collect();
    let mut reaching = Vec::new();
    while let Some(child) = children.pop() {
        for mut cascade in all.extract_if(.., |it| it.child == child) {
            if let Some(parent) = parent_of(&cascade.key, tables, &[]) {
                cascade.key.parent.clone_from(&parent.name);
            }
            children.push(cascade.key.parent.clone());
            reaching.push(cascade);
        }
    }
    reaching
}

/// The lookup, or the reason why B cannot find the children exactly.
fn child_lookup(
    Cascade { key, .. }: &Cascade,
    pairs: &[Pair],
    (parent, parent_plan): (Option<usize>, &Plan),
    child: usize,
    needs_copy: bool,
) -> std::result::Result<ChildLookup, &'static str> {
    let plan = pairs[child].plan_a();
    if plan.is_multiset() || parent_plan.is_multiset() {
        return Err("one of these tables has no key");
    }
    let (columns, parent_columns) = ColumnSet::named(plan, &key.columns)
        .zip(ColumnSet::named(parent_plan, &key.parent_columns))
        .ok_or("a column of the foreign key is not synced")?;
    if needs_copy && (parent.is_none() || parent_plan.filter.is_some()) {
        return Err("B does not have all rows of the parent");
    }
    for (own, referenced) in columns.0.iter().zip(&parent_columns.0) {
        let column = &plan.columns[*own];
        if has_other_spellings(&pairs[child].a, column) {
            return Err("the foreign key's collation ignores case or trailing spaces");
        }
        // A parent that is only watched has its own types, which convert to the child's without loss.
        let types = [column.agreed, parent_plan.columns[*referenced].agreed];
        let are_numbers = types
            .iter()
            .all(|it| matches!(it, Type::Integer | Type::Decimal { .. } | Type::Number { .. }));
        if parent.is_some() && types[0] != types[1] && !are_numbers {
            return Err("the two sides of the foreign key are compared as different types");
        }
    }
    Ok(ChildLookup { child, columns, parent_columns, copied_parent: parent.filter(|_| needs_copy) })
}

/// Whether A may consider two values equal although their canonical bytes differ.
fn has_other_spellings(table: &Table, column: &PlannedColumn) -> bool {
    match column.agreed {
        Type::Uuid => false,
        Type::Text { padded: true } if column.declared.ends_with("_bin") => false,
        _ => table.column(&column.name).is_none_or(|column| column.folds_case),
    }
}

/// Whether the table's key or condition may depend on one of these columns.
fn decides_membership(pair: &Pair, columns: &[String]) -> bool {
    let plan = pair.plan_a();
    let filter = plan.filter.as_deref().unwrap_or_default().to_lowercase();
    let generated = pair.a.columns.iter().filter(|it| it.generated).map(|it| &it.name);
    plan.columns[..plan.key].iter().any(|column| has_name(columns, &column.name))
        || columns.iter().chain(generated).any(|name| filter.contains(&name.to_lowercase()))
}

fn has_name(names: &[String], name: &str) -> bool {
    names.iter().any(|other| other.eq_ignore_ascii_case(name))
}
