//! Creates tables and columns for a site.
//!
//! A site's descriptions are untrusted, and reach the engine only through [`structure_of`]. A site can add two things:
//! a table whose keys all contain the site column, and a nullable column. Neither constrains the rows that other sites
//! already have. An index could, so a table gets its indexes when it is created, and never later.
//!
//! Many sites may add the same thing at once. A site that loses the race reads the catalogue again, and adds what is
//! still missing.

use syncline_base::change::layout::{ROWID, is_system_table};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::{MAX_VALUE_CHARS, Site, catalogue};
use crate::endpoint::ddl::{
    parent_of, refers_to_key, resolve_references, shared_column, structure_of,
};
use crate::endpoint::order::parents_first;
use crate::endpoint::{Column, Endpoint, Engine, ForeignKey, Table, Type};

/// Creates those of the tables that the central database lacks.
pub(super) fn make(central: &mut dyn Endpoint, site: &Site, tables: &[Table]) -> Result<()> {
    let engine = central.engine();
    let find_missing = |central: &mut dyn Endpoint| {
        let schema = catalogue::read(central)?;
        let mut missing = Vec::new();
        for table in tables {
            // A second table in another letter case would take the first one's place for some sites.
            match schema.tables.iter().find(|own| own.name.eq_ignore_ascii_case(&table.name)) {
                Some(own) => drop(schema.scope(site, own)?),
                None => missing.push(shared_table(table, site, engine)?),
            }
        }
        let usable = schema.tables.iter().filter(|table| schema.scope(site, table).is_ok());
        link(&mut missing, &usable.cloned().collect::<Vec<_>>(), site, engine);
        Ok(missing)
    };
    add_missing(central, find_missing, |central, missing| central.make(missing))
}

/// Adds those of the columns that the central table lacks.
pub(super) fn add_columns(
    central: &mut dyn Endpoint,
    site: &Site,
    additions: &Table,
) -> Result<()> {
    let additions = shared_columns(additions, site, central.engine())?;
    let find_missing = |central: &mut dyn Endpoint| {
        let schema = catalogue::read(central)?;
        let Some(table) = schema.tables.iter().find(|table| table.name == additions.name) else {
            let message = format!("B has no table {}", additions.name);
            return Err(
                Error::invalid(codes::MISSING_TABLE, message).hint("run the same command again")
            );
        };
        schema.scope(site, table)?;
        let missing =
            additions.columns.iter().filter(|column| table.column(&column.name).is_none());
        Ok(missing.cloned().collect())
    };
    add_missing(central, find_missing, |central, missing: &[Column]| {
        central.add_columns(&Table { columns: missing.to_vec(), ..additions.clone() })
    })
}

/// Repeats a failed addition as long as other sites have done part of the work meanwhile.
fn add_missing<T>(
    central: &mut dyn Endpoint,
    find_missing: impl Fn(&mut dyn Endpoint) -> Result<Vec<T>>,
    add: impl Fn(&mut dyn Endpoint, &[T]) -> Result<()>,
) -> Result<()> {
    central.end()?;
    let mut missing = find_missing(central)?;
    while !missing.is_empty() {
        let Err(error) = add(central, &missing) else { break };
        let attempted = missing.len();
        missing = find_missing(central)?;
        if missing.len() >= attempted {
            return Err(error);
        }
    }
    Ok(())
}

/// The statements that an administrator can run instead of [`make`].
pub(super) fn create_statements(
    central: &dyn Endpoint,
    site: &Site,
    tables: &[Table],
) -> Result<Vec<String>> {
    let shared = tables.iter().map(|table| shared_table(table, site, central.engine()));
    central.create_statements(&shared.collect::<Result<Vec<_>>>()?)
}

/// The statement that an administrator can run instead of [`add_columns`].
pub(super) fn add_column_statement(
    central: &dyn Endpoint,
    table: &str,
    column: &Column,
) -> Result<String> {
    let shared = shared_column(column, None, central.engine());
    central.add_column_statement(table, &Column { not_null: false, ..shared })
}

fn shared_table(table: &Table, site: &Site, engine: Engine) -> Result<Table> {
    refuse_reserved_names(table, site, engine)?;
    let site_column = Column {
        name: site.column.clone(),
        declared: String::new(),
        kind: Type::Text { padded: false },
        not_null: true,
        generated: false,
        folds_case: false,
        size: (engine == Engine::Mysql).then_some(MAX_VALUE_CHARS as u32),
        scale: None,
        old_form: None,
    };
    Ok(structure_of(table, &site_column, engine))
}

fn shared_columns(additions: &Table, site: &Site, engine: Engine) -> Result<Table> {
    // Without a key, no column is NOT NULL.
    let mut shared = shared_table(&Table { key: Vec::new(), ..additions.clone() }, site, engine)?;
    shared.columns.retain(|column| !site.is_column(&column.name));
    Ok(shared)
}

/// Refuses names that would hide or replace something that other sites depend on.
fn refuse_reserved_names(table: &Table, site: &Site, engine: Engine) -> Result<()> {
    if table.column(&site.column).is_some() {
        let message =
            format!("{} in A has a column {}, which is the site column", table.name, site.column);
        return Err(Error::invalid(codes::SITE_COLUMN, message)
            .hint("name a column in --site that A does not have"));
    }
    let is_ours = |name: &str| name.to_lowercase().starts_with("_syncline_") || name.contains('\0');
    let is_system_schema =
        |(schema, _): (&str, &str)| schema.starts_with("pg_") || schema == "information_schema";
    let is_reserved_table = table.name.split('.').any(is_ours)
        || is_system_table(&table.name)
        || table.name.split_once('.').is_some_and(is_system_schema);
    // In a SQLite table without a key, rows are deleted by their rowid.
    let is_rowid =
        |name: &str| ["rowid", "_rowid_", ROWID].iter().any(|it| it.eq_ignore_ascii_case(name));
    let mut columns = table.columns.iter().map(|column| &column.name);
    let name =
        match columns.find(|name| is_ours(name) || engine == Engine::Sqlite && is_rowid(name)) {
            Some(column) => format!("{}.{column}", table.name),
            None if is_reserved_table => table.name.clone(),
            None => return Ok(()),
        };
    let message = format!(
        "a site cannot create {name}, because the name is reserved in the central database"
    );
    Err(Error::invalid(codes::NAME_RESERVED, message)
        .hint("rename it in A, or leave the table out with --exclude"))
}

/// Keeps only the foreign keys that stay within one site, and gives their columns the types that the parents require.
fn link(tables: &mut [Table], existing: &[Table], site: &Site, engine: Engine) {
    resolve_references(tables, existing, engine);
    // An administrator may have created the parents, with another type for the site column.
    let mut references = tables.iter().flat_map(|table| &table.foreign_keys);
    let site_column =
        references.find_map(|key| parent_of(key, &[], existing)?.column(&site.column));
    for at in parents_first(&tables.iter().collect::<Vec<_>>()) {
        let mut child = tables[at].clone();
        adopt_type(&mut child, &site.column, site_column);
        for key in std::mem::take(&mut child.foreign_keys) {
            let Some(parent) = parent_of(&key, tables, existing) else { continue };
            if !refers_to_key(&key, parent) || !pairs_site_columns(&key, site) {
                continue;
            }
            if engine == Engine::Mysql {
                for (name, parent_name) in key.columns.iter().zip(&key.parent_columns) {
                    adopt_type(&mut child, name, parent.column(parent_name));
                }
            }
            child.foreign_keys.push(key);
        }
        tables[at] = child;
    }
}

fn pairs_site_columns(key: &ForeignKey, site: &Site) -> bool {
    let mut pairs = key.columns.iter().zip(&key.parent_columns);
    pairs.any(|(child, parent)| site.is_column(child) && site.is_column(parent))
}

/// Gives a column the type of the column that it refers to. Text with an exact collation matches at any length.
fn adopt_type(table: &mut Table, name: &str, referenced: Option<&Column>) {
    let must_match =
        |column: &&Column| column.folds_case || !matches!(column.kind, Type::Text { .. });
    if let Some(referenced) = referenced.filter(must_match)
        && let Some(column) = table.columns.iter_mut().find(|column| column.name == name)
    {
        *column = Column { name: name.to_owned(), not_null: column.not_null, ..referenced.clone() };
    }
}
