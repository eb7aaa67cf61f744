//! Adds the tables and columns that B lacks, or explains how to add them. Nothing is ever dropped or altered.

use crate::codes;
use crate::endpoint::ddl::{self, parent_of, refers_to_key};
use crate::endpoint::{Endpoint, Engine, ForeignKey, Table};
use crate::error::{Error, Result};

use super::indexes::{self, PendingIndex};
use super::{Pair, Selection};
use crate::sync::event::{Event, Events};
use crate::sync::options::SyncOptions;
use crate::sync::record::keep::StateStore;
use crate::sync::sides::Sides;

/// Creates these tables of A in B. Fails without `--create`.
pub(in crate::sync) fn tables(
    sides: &mut Sides<'_>,
    missing: &[Table],
    options: &SyncOptions,
    events: &mut Events<'_>,
) -> Result<()> {
    let engine = sides.b.engine();
    let is_site = sides.b.site().is_some();
    let mut tables = detailed(sides, missing.to_vec())?;
    let existing = sides.b.tables()?;
    let lacks_indexes =
        tables.iter().any(|table| table.details.is_none() && !table.made_by.is_empty());
    let mut notes = match is_site && !options.constraints {
        true => ddl::replace_constraints(&mut tables, &existing, engine),
        false => resolve_references(sides.b, &mut tables, &existing),
    };
    if !options.create {
        return Err(missing_tables(sides.b, &tables)?);
    }
    if lacks_indexes {
        notes.push(format!(
            "not carried over: indexes, because {} is too old to describe them",
            sides.a.address()
        ));
    }
    let mut pending = Vec::new();
    if is_site {
        notes.extend(tables.iter().filter_map(|table| ddl::left_out_for_site(table, engine)));
    } else {
        notes.extend(ddl::left_out(&tables, engine));
        pending.extend(tables.iter_mut().flat_map(PendingIndex::take_all));
    }
    if options.dry_run {
        for table in &tables {
            events(Event::Note(&format!("would create {}", table.name)));
        }
        sides.b.create_statements(&tables)?;
    }
    notes.extend(indexes::postpone(sides, &pending, options)?);
    if !options.dry_run {
        // In MySQL, a failed attempt leaves the tables that it had created by then.
        tables.retain(|table| existing.iter().all(|other| other.name != table.name));
        sides.b.make(&tables)?;
    }
    for note in &notes {
        events(Event::Note(note));
    }
    Ok(())
}

/// Adds the columns that only A's table has to B's. Fails without `--create`.
pub(in crate::sync) fn columns(
    sides: &mut Sides<'_>,
    pair: &Pair,
    options: &SyncOptions,
    events: &mut Events<'_>,
) -> Result<()> {
    let mut in_b = pair.agreement.only_a.iter().filter_map(|name| pair.b.column(name));
    if let Some(column) = in_b.find(|column| column.generated) {
        let what = format!(
            "{}.{} is a generated column in B, so it cannot store A's values",
            pair.b.name, column.name
        );
        return Err(Error::invalid(codes::COLUMNS_DIFFER, what)
            .hint("make it an ordinary column in B, or name the other columns with --columns"));
    }
    let Pair { a, b, .. } = pair;
    let names = &pair.agreement.only_a;
    if !options.create {
        let error = missing_columns(sides.b, pair)?;
        let hint = format!("pass --create, {}", error.hint_text());
        return Err(error.hint(hint));
    }
    // B may have such a column after all, in another letter case.
    if names.iter().any(|name| b.column(name).is_some()) {
        return Err(missing_columns(sides.b, pair)?);
    }
    let is_site = sides.b.site().is_some();
    let mut additions = a.clone();
    additions.columns.retain(|column| names.contains(&column.name));
    let mut additions = detailed(sides, vec![additions.clone()])?.pop().unwrap_or(additions);
    additions.name.clone_from(&b.name);
    ddl::check_names(std::slice::from_ref(&additions), sides.b.engine())?;
    let verb = if options.dry_run { "would add" } else { "added" };
    let mut notes: Vec<String> =
        names.iter().map(|name| format!("{verb} the column {}.{name}", b.name)).collect();
    notes.extend(ddl::left_out_of_added_columns(&additions, sides.b.engine(), is_site));
    if !is_site {
        let mut pending = PendingIndex::take_all(&mut additions);
        pending.retain(|pending| pending.covers_any(names));
        notes.extend(indexes::postpone(sides, &pending, options)?);
    }
    if options.dry_run {
        notes
            .push(format!("{}: this dry run compares only the columns that B already has", b.name));
    } else {
        // If B had these columns before, a position from that time would leave them empty.
        StateStore::for_sync(sides, options)?.forget_positions(sides.b, pair)?;
        match sides.b.add_columns(&additions) {
            // A gateway of 0.3.0 adds no columns.
            Err(error) if error.code() == codes::NOT_HERE => {
                return Err(missing_columns(sides.b, pair)?);
            }
            added => added?,
        }
    }
    for note in &notes {
        events(Event::Note(note));
    }
    Ok(())
}

/// Splits tables into groups that have no foreign keys between them.
pub(in crate::sync) fn related_groups(tables: &[Table]) -> Vec<Vec<Table>> {
    let refers = |child: &Table, parent: &Table| {
        child.foreign_keys.iter().any(|key| key.parent.eq_ignore_ascii_case(&parent.name))
    };
    let mut groups: Vec<Vec<Table>> = Vec::new();
    for table in tables {
        let is_related = |group: &mut Vec<Table>| {
            group.iter().any(|other| refers(table, other) || refers(other, table))
        };
        let mut merged: Vec<Table> = groups.extract_if(.., is_related).flatten().collect();
        merged.push(table.clone());
        groups.push(merged);
    }
    groups
}

/// Treats each version column that only A has as an ordinary column, so that the tables pair and the column is added.
/// A site also does without a version column that only its centre has, because an upgrade may have renamed the column.
pub(in crate::sync) fn without_missing_versions(
    sides: &mut Sides<'_>,
    selection: &Selection,
) -> Result<Selection> {
    let of_a = sides.a.tables()?;
    let of_b = sides.b.tables()?;
    let mut changed = Selection { versions: Vec::new(), ..selection.clone() };
    for (name, column) in &selection.versions {
        let has_column = |table: &Table| {
            table.name.eq_ignore_ascii_case(name)
                && table.column(column).is_some_and(|it| !it.generated)
        };
        let is_of_table = |listed: &String| {
            listed.rsplit_once('.').is_some_and(|(table, _)| table.eq_ignore_ascii_case(name))
        };
        match (of_a.iter().any(has_column), of_b.iter().any(has_column)) {
            (true, false) if selection.columns.iter().any(is_of_table) => {
                changed.columns.push(format!("{name}.{column}"))
            }
            (true, false) => {}
            (false, true) if sides.b.site().is_some() => {}
            _ => changed.versions.push((name.clone(), column.clone())),
        }
    }
    Ok(changed)
}

/// A's detailed descriptions, adapted to B.
pub(in crate::sync) fn detailed(sides: &mut Sides<'_>, tables: Vec<Table>) -> Result<Vec<Table>> {
    let mut tables = sides.a.detailed(tables)?;
    // MySQL's index names are unique only within their table.
    if sides.a.engine() == Engine::Mysql && sides.b.engine() != Engine::Mysql {
        for table in &mut tables {
            for index in table.details.iter_mut().flat_map(|details| &mut details.indexes) {
                index.name = format!("{}_{}", table.name, index.name);
            }
        }
    }
    if sides.b.site().is_some() {
        tables.iter_mut().for_each(ddl::widen);
    }
    Ok(tables)
}

/// Spells the foreign keys as B needs them. Removes those that B cannot have, and returns a note for each.
fn resolve_references(b: &dyn Endpoint, tables: &mut [Table], existing: &[Table]) -> Vec<String> {
    ddl::resolve_references(tables, existing, b.engine());
    let mut notes = Vec::new();
    for at in 0..tables.len() {
        for key in std::mem::take(&mut tables[at].foreign_keys) {
            if is_kept(b, &key, parent_of(&key, tables, existing)) {
                tables[at].foreign_keys.push(key);
                continue;
            }
            notes.push(format!(
                "{}: not carried over: FOREIGN KEY ({}) REFERENCES {}, because B has no matching unique key",
                tables[at].name,
                key.columns.join(", "),
                key.parent
            ));
        }
    }
    notes
}

fn is_kept(b: &dyn Endpoint, key: &ForeignKey, parent: Option<&Table>) -> bool {
    if b.site().is_some() {
        return parent.is_some_and(|parent| refers_to_key(key, parent));
    }
    // B may know a parent that it does not list, for example in another MySQL database.
    let Some(parent) = parent else { return true };
    match b.engine() {
        Engine::Sqlite => true,
        Engine::Postgres => parent.keys().any(|unique| *unique == key.parent_columns),
        Engine::Mysql => key.parent_columns.iter().all(|name| parent.column(name).is_some()),
    }
}

fn missing_tables(b: &dyn Endpoint, tables: &[Table]) -> Result<Error> {
    let statements = b.create_statements(tables)?;
    let names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
    let what = format!("{} has no table {}", b.address(), names.join(", "));
    Ok(Error::invalid(codes::MISSING_TABLE, what).hint(format!(
        "--create makes it, --exclude leaves it out; by hand: {}",
        statements.join("; ")
    )))
}

fn missing_columns(target: &dyn Endpoint, pair: &Pair) -> Result<Error> {
    let Pair { a, b, .. } = pair;
    let names = &pair.agreement.only_a;
    let missing = names.iter().filter_map(|name| a.column(name));
    let statements = missing.map(|column| target.add_column_statement(&b.name, column));
    let statements = statements.collect::<Result<Vec<_>>>()?;
    let what = format!("{} in {} lacks {}", b.name, target.address(), names.join(", "));
    Ok(Error::invalid(codes::COLUMNS_DIFFER, what).hint(format!(
        "add it ({}), or name the columns to sync with --columns",
        statements.join("; ")
    )))
}
