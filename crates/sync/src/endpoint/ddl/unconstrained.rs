//! Turns a site's unique keys and foreign keys into plain indexes.
//!
//! Sites upgrade at different times, rename tables, and run SQLite without foreign keys, so what holds at the first
//! site need not hold at the others. The site removes the constraints from its descriptions before it sends them.
//!
//! [`Table::key`] stays, even where it is a unique key in A, because rows are matched by it.

use std::cmp::Reverse;

use super::super::table::{Index, IndexColumn};
use super::super::{Column, Engine, Table, Type};
use super::omissions::{foreign_key, unique};
use super::structure::is_shareable;
use super::{is_standard, resolve_references};

/// Removes the constraints from tables that B is going to get. Returns a note for each table that had any.
pub(crate) fn replace_constraints(
    tables: &mut [Table],
    existing: &[Table],
    to: Engine,
) -> Vec<String> {
    // A referring column without a real type takes its parent's type, so that joins need no cast.
    let mut resolved = tables.to_vec();
    resolve_references(&mut resolved, existing, to);
    let mut notes = Vec::new();
    for (table, mut resolved) in tables.iter_mut().zip(resolved) {
        // Text stays text, because nothing guarantees that its values fit the parent's type.
        for (column, original) in resolved.columns.iter_mut().zip(&table.columns) {
            if is_declared_as_text(original) {
                column.clone_from(original);
            }
        }
        *table = resolved;
        notes.extend(replace_in(table));
    }
    notes
}

fn is_declared_as_text(column: &Column) -> bool {
    matches!(column.kind, Type::Text { .. }) && is_standard(&column.declared)
}

fn replace_in(table: &mut Table) -> Option<String> {
    let mut indexed = std::mem::take(&mut table.unique);
    let mut removed: Vec<String> = indexed.iter().map(|key| unique(key)).collect();
    for key in std::mem::take(&mut table.foreign_keys) {
        removed.push(foreign_key(&key));
        indexed.push(key.columns);
    }
    // A longer index also serves its first columns.
    indexed.sort_by_key(|columns| Reverse(columns.len()));
    for columns in &indexed {
        add_index(table, columns);
    }
    let list = removed.join("; ");
    (!list.is_empty())
        .then(|| format!("{}: not enforced in B without --constraints: {list}", table.name))
}

/// Adds an index on these columns, unless the key or another index begins with them.
fn add_index(table: &mut Table, columns: &[String]) {
    let part = |name: &String| IndexColumn {
        name: table.column(name).map_or(name, |column| &column.name).clone(),
        is_descending: false,
    };
    let index = Index::with_generated_name(&table.name, columns.iter().map(part).collect());
    let names = index.column_names();
    let serves =
        |other: &Index| is_shareable(table, other) && other.column_names().starts_with(&names);
    let is_served = table.key.starts_with(&names) || table.indexes().iter().any(serves);
    if !is_served && is_shareable(table, &index) {
        table.details.get_or_insert_default().indexes.push(index);
    }
}
