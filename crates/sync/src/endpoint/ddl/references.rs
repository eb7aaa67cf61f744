//! Makes foreign keys name their parents exactly as B has them.
//!
//! SQLite accepts a reference in any letter case, without columns, in any column order, and from a column of any type.
//! The servers accept none of that reliably. An existing parent in B may also be spelled differently than in A.

use std::mem::discriminant;

use super::super::order::parents_first;
use super::super::{Engine, ForeignKey, Table, Type};
use super::{is_standard, source_engine};

/// Resolves the foreign keys of new tables against each other and against B's `existing` tables. A foreign key whose
/// parent is unknown stays as it is.
pub(crate) fn resolve_references(tables: &mut [Table], existing: &[Table], to: Engine) {
    // A column can take its type from a parent column that is a reference itself.
    for at in parents_first(&tables.iter().collect::<Vec<_>>()) {
        let mut child = tables[at].clone();
        for mut key in std::mem::take(&mut child.foreign_keys) {
            if let Some(parent) = parent_of(&key, tables, existing) {
                resolve_names(&mut key, &child, parent);
                if source_engine(&child) == Some(Engine::Sqlite) && to != Engine::Sqlite {
                    adopt_types(&key, &mut child, parent);
                }
                if to == Engine::Mysql {
                    adopt_declarations(&key, &mut child, parent);
                }
            }
            child.foreign_keys.push(key);
        }
        tables[at] = child;
    }
}

/// The table that a foreign key refers to. An exact name wins over a name in another letter case.
pub(crate) fn parent_of<'t>(
    key: &ForeignKey,
    new: &'t [Table],
    existing: &'t [Table],
) -> Option<&'t Table> {
    let all = || new.iter().chain(existing);
    let exact = all().find(|table| table.name == key.parent);
    exact.or_else(|| all().find(|table| table.name.eq_ignore_ascii_case(&key.parent)))
}

/// Whether a resolved foreign key refers to a primary or unique key of `parent` that has no generated column.
pub(crate) fn refers_to_key(key: &ForeignKey, parent: &Table) -> bool {
    let is_stored = |name: &String| parent.column(name).is_some_and(|column| !column.generated);
    key.columns.len() == key.parent_columns.len()
        && key.parent_columns.iter().all(is_stored)
        && parent.keys().any(|unique| *unique == key.parent_columns)
}

fn resolve_names(key: &mut ForeignKey, child: &Table, parent: &Table) {
    key.parent.clone_from(&parent.name);
    if key.parent_columns.is_empty() {
        key.parent_columns.clone_from(&parent.key);
    }
    respell(&mut key.columns, child);
    respell(&mut key.parent_columns, parent);
    if refers_to_key(key, parent) {
        return;
    }
    // MySQL needs the columns in the order of the parent's index.
    let length = key.parent_columns.len();
    for unique in parent.keys().filter(|unique| unique.len() == length) {
        let referring = |name: &String| {
            let position = key.parent_columns.iter().position(|other| other == name)?;
            key.columns.get(position).cloned()
        };
        if let Some(columns) = unique.iter().map(referring).collect() {
            key.columns = columns;
            key.parent_columns = unique.clone();
            return;
        }
    }
}

fn respell(names: &mut [String], table: &Table) {
    for name in names {
        if let Some(column) = table.column(name) {
            name.clone_from(&column.name);
        }
    }
}

/// Gives a referring column its parent's type if the column has no real type, or if either column is text.
fn adopt_types(key: &ForeignKey, child: &mut Table, parent: &Table) {
    for (name, parent_name) in key.columns.iter().zip(&key.parent_columns) {
        let Some(referenced) = parent.column(parent_name) else { continue };
        let Some(column) = child.columns.iter_mut().find(|column| column.name == *name) else {
            continue;
        };
        let is_parent_text = matches!(referenced.kind, Type::Text { .. } | Type::Stored);
        let differs = discriminant(&column.kind) != discriminant(&referenced.kind);
        let is_text = matches!(column.kind, Type::Text { .. });
        if differs && (is_parent_text || is_text || !is_standard(&column.declared)) {
            column.kind = referenced.kind;
            column.size = referenced.size;
            column.scale = referenced.scale;
        }
    }
}

/// MySQL requires a referring integer to be exactly as wide as its parent, and a UUID to be stored in the same way.
fn adopt_declarations(key: &ForeignKey, child: &mut Table, parent: &Table) {
    let from = source_engine(child);
    for (name, parent_name) in key.columns.iter().zip(&key.parent_columns) {
        let column = child.columns.iter_mut().find(|column| column.name == *name);
        let Some((column, referenced)) = column.zip(parent.column(parent_name)) else { continue };
        let must_match = match column.kind {
            Type::Integer => from == Some(Engine::Postgres) && referenced.kind == Type::Integer,
            Type::Uuid => true,
            // In SQLite, a column of any type may refer to a UUID, which B's parent has as text.
            _ => from == Some(Engine::Sqlite) && referenced.declared.contains(" COLLATE "),
        };
        if must_match {
            column.declared.clone_from(&referenced.declared);
            column.size = referenced.size;
        }
    }
}
