//! Adds the tables and columns that B lacks, or explains how to add them. No existing column is ever dropped or altered.

use std::collections::HashMap;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::ddl::{self, Concession, Constraint, is_refusal, parent_of, refers_to_key};
use crate::endpoint::table::{Fidelity, TableDetails};
use crate::endpoint::{Column, Endpoint, Engine, ForeignKey, Plan, Table};

use super::indexes::{self, PendingIndex};
use crate::compare::questions::count;
use crate::event::{Event, Events};
use crate::options::SyncOptions;
use crate::pair::{Pair, Selection};
use crate::record::keep::StateStore;
use crate::sides::Sides;

/// Creates these tables of A in B. Fails without `--create`.
pub(crate) fn tables(
    sides: &mut Sides<'_>,
    missing: &[Table],
    options: &SyncOptions,
    events: &mut Events<'_>,
) -> Result<()> {
    let engine = sides.b.engine();
    let is_site = sides.b.site().is_some();
    let mut tables = detailed(sides, missing.to_vec())?;
    let advice = super::types::adapt(sides, &mut tables)?;
    let existing = sides.b.tables()?;
    ddl::set_fidelity(&mut tables, &existing, engine, fidelity(sides.b));
    let mut notes = match is_site && !options.constraints {
        true => ddl::replace_constraints(&mut tables, &existing, engine),
        false => [
            without_violated_references(sides, &mut tables)?,
            resolve_references(sides.b, &mut tables, &existing),
        ]
        .concat(),
    };
    if !options.create {
        return Err(missing_tables(sides.b, &tables)?);
    }
    notes.extend(advice);
    let mut pending = Vec::new();
    if !is_site {
        // MySQL accepts a foreign key only if its parent has an index for it.
        let keys = tables.iter().flat_map(|table| &table.foreign_keys).filter(|key| {
            engine == Engine::Mysql
                && parent_of(key, &tables, &[]).is_some_and(|it| !refers_to_key(key, it))
        });
        let needed = Vec::from_iter(keys.cloned());
        pending
            .extend(tables.iter_mut().flat_map(|table| PendingIndex::take_unless(table, &needed)));
        pending
            .extend(tables.iter_mut().flat_map(|table| PendingIndex::take_special(table, sides.b)));
    }
    if options.dry_run {
        for table in &tables {
            events(Event::Note(&format!("would create {}", table.name)));
            let types = ddl::required_types(table).filter(|_| engine == Engine::Postgres);
            notes.extend(types.map(|it| {
                format!("{}: not carried over unless B has it: the type {it}", table.name)
            }));
        }
        sides.b.create_statements(&tables)?;
    }
    notes.extend(indexes::postpone(sides, &pending, options)?);
    if !options.dry_run {
        notes.extend(with_concessions(sides.b, &mut tables, &existing, |b, tables| {
            // In MySQL, a failed attempt leaves the tables that it had created by then.
            let listed = if engine == Engine::Mysql && !is_site { &b.tables()? } else { &existing };
            let is_missing = |table: &&Table| listed.iter().all(|other| other.name != table.name);
            b.make(&Vec::from_iter(tables.iter().filter(is_missing).cloned()))
        })?);
    }
    if is_site {
        notes.extend(tables.iter().filter_map(|table| ddl::left_out_for_site(table, engine)));
    } else {
        notes.extend(ddl::left_out(&tables, engine));
    }
    for note in &notes {
        events(Event::Note(note));
    }
    Ok(())
}

fn fidelity(b: &dyn Endpoint) -> Fidelity {
    if b.site().is_none() { Fidelity::Full } else { Fidelity::Shared }
}

/// Repeats `attempt` without the parts of the tables that B refuses. Returns a note for each.
fn with_concessions(
    b: &mut dyn Endpoint,
    tables: &mut Vec<Table>,
    existing: &[Table],
    attempt: impl Fn(&mut dyn Endpoint, &[Table]) -> Result<()>,
) -> Result<Vec<String>> {
    let engine = b.engine();
    let has_choices = fidelity(b) == Fidelity::Full && engine != Engine::Sqlite;
    let mut notes = Vec::new();
    let mut outcome = attempt(b, tables);
    'refusals: while let Err(refusal) = outcome {
        if has_choices && is_refusal(&refusal) {
            for concession in Concession::all(tables, existing, engine, refusal.message()) {
                let mut reduced = tables.clone();
                let Some(note) = concession.apply(&mut reduced, engine, refusal.message()) else {
                    continue;
                };
                outcome = attempt(b, &reduced);
                // The same answer shows that this was not the cause.
                if !outcome.as_ref().is_err_and(|error| error.message() == refusal.message()) {
                    *tables = reduced;
                    notes.push(note);
                    continue 'refusals;
                }
            }
        }
        return Err(refusal);
    }
    Ok(notes)
}

/// Removes the foreign keys that are NOT VALID, unless A's rows all have their parents. Returns a note for each.
fn without_violated_references(sides: &mut Sides<'_>, tables: &mut [Table]) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    for table in tables {
        for constraint in Constraint::unvalidated(table) {
            let (column, filter) = (&table.columns[0], constraint.violation(Engine::Postgres));
            let orphans =
                Plan { key: 1, ..Plan::of_column(&table.name, column, column.kind, Some(filter)) };
            match count(sides.a, &orphans) {
                Ok(0) => continue,
                Err(error) if !is_refusal(&error) => return Err(error),
                _ => table.foreign_keys.retain(|key| !constraint.is(key)),
            }
            notes.push(format!(
                "{}: not carried over, because A has rows that may violate it: {} NOT VALID",
                table.name,
                constraint.add_statement(Engine::Postgres)
            ));
        }
    }
    Ok(notes)
}

/// Gives B's enums the labels that A's have gained, without which B would refuse rows.
pub(crate) fn labels(sides: &mut Sides<'_>, pairs: &[Pair], events: &mut Events<'_>) -> Result<()> {
    if [sides.a.engine(), sides.b.engine()] != [Engine::Postgres; 2]
        || fidelity(sides.b) != Fidelity::Full
    {
        return Ok(());
    }
    let has_user_type = |pair: &&Pair| {
        let is_shared = |own: &Column| {
            pair.b.column(&own.name).is_some_and(|copy| copy.declared == own.declared)
        };
        pair.a
            .columns
            .iter()
            .any(|own| is_shared(own) && ddl::own_type(&own.declared, Engine::Postgres).is_none())
    };
    let (in_a, in_b): (Vec<Table>, Vec<Table>) =
        pairs.iter().filter(has_user_type).map(|pair| (pair.a.clone(), pair.b.clone())).unzip();
    if in_a.is_empty() {
        return Ok(());
    }
    for (a, b) in sides.a.detailed(in_a)?.into_iter().zip(sides.b.detailed(in_b)?) {
        let types = ddl::missing_labels(&a, &b);
        if types.is_empty() {
            continue;
        }
        let names = types.iter().map(|it| &*it.name).collect::<Vec<_>>().join(", ");
        let details =
            Some(TableDetails { types, fidelity: Fidelity::Full, ..TableDetails::default() });
        let note = match sides.b.add_columns(&Table { columns: Vec::new(), details, ..b }) {
            Err(error) if matches!(error.kind(), Kind::Invalid | Kind::Forbidden) => {
                format!("B lacks labels of the type {names}: {}", error.message())
            }
            added => added.map(|()| format!("added the new labels of the type {names}"))?,
        };
        events(Event::Note(&note));
    }
    Ok(())
}

/// Adds the columns that only A's table has to B's. Fails without `--create`.
pub(crate) fn columns(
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
    let advice = super::types::adapt(sides, std::slice::from_mut(&mut additions))?;
    additions.name.clone_from(&b.name);
    ddl::set_fidelity(
        std::slice::from_mut(&mut additions),
        &[],
        sides.b.engine(),
        fidelity(sides.b),
    );
    ddl::check_names(std::slice::from_ref(&additions), sides.b.engine())?;
    let verb = if options.dry_run { "would add" } else { "added" };
    let mut notes: Vec<String> =
        names.iter().map(|name| format!("{verb} the column {}.{name}", b.name)).collect();
    notes.extend(advice);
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
        let mut all = vec![additions];
        notes.extend(with_concessions(sides.b, &mut all, &[], |b, all| {
            b.add_columns(&all[0]).map_err(|error| ddl::refused_table(&all[0].name, error))
        })?);
        additions = all.remove(0);
    }
    notes.extend(ddl::left_out_of_added_columns(&additions, sides.b.engine(), is_site));
    for note in &notes {
        events(Event::Note(note));
    }
    Ok(())
}

/// Splits tables into groups that have no foreign keys between them.
pub(crate) fn related_groups(tables: &[Table]) -> Vec<Vec<Table>> {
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
pub(crate) fn without_missing_versions(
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
pub(crate) fn detailed(sides: &mut Sides<'_>, tables: Vec<Table>) -> Result<Vec<Table>> {
    let mut tables = sides.a.detailed(tables)?;
    // MySQL's index names are unique only within their table.
    if sides.a.engine() == Engine::Mysql && sides.b.engine() != Engine::Mysql {
        let mut uses: HashMap<String, usize> = HashMap::new();
        for table in &tables {
            for name in table.indexes().iter().map(|index| &index.name).chain([&table.name]) {
                *uses.entry(name.to_lowercase()).or_default() += 1;
            }
        }
        for table in &mut tables {
            for index in table.details.iter_mut().flat_map(|details| &mut details.indexes) {
                if uses[&index.name.to_lowercase()] > 1 {
                    index.name = format!("{}_{}", table.name, index.name);
                }
            }
        }
    }
    if sides.b.site().is_some() {
        tables.iter_mut().for_each(ddl::widen);
    }
    for details in tables.iter_mut().flat_map(|table| &mut table.details) {
        details.refused = (!sides.b.needs_old_forms()).then(Vec::new);
    }
    Ok(tables)
}

/// Spells the foreign keys as B needs them. Removes those that B cannot have, and returns a note for each.
fn resolve_references(b: &dyn Endpoint, tables: &mut [Table], existing: &[Table]) -> Vec<String> {
    ddl::resolve_references(tables, existing, b.engine());
    let mut notes = Vec::new();
    for at in 0..tables.len() {
        for key in std::mem::take(&mut tables[at].foreign_keys) {
            if is_kept(b, &tables[at], &key, parent_of(&key, tables, existing)) {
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

fn is_kept(b: &dyn Endpoint, child: &Table, key: &ForeignKey, parent: Option<&Table>) -> bool {
    if b.site().is_some() {
        return parent.is_some_and(|parent| refers_to_key(key, parent));
    }
    // B may know a parent that it does not list, for example in another MySQL database.
    let Some(parent) = parent else { return true };
    match b.engine() {
        // SQLite would create any other key, and then refuse every write to the table.
        Engine::Sqlite if ddl::source_engine(child) == Some(Engine::Sqlite) => true,
        Engine::Sqlite | Engine::Postgres => {
            parent.keys().any(|unique| *unique == key.parent_columns)
        }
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
