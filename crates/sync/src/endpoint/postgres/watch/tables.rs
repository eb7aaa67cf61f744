//! The followed tables: whether the log covers them, and where their keys are.

use std::collections::BTreeMap;

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::backlog::{Layouts, key_bytes};
use super::catalog::{Catalog, PartStorage, TablePart};
use super::keys::{KeyColumn, KeyLayout};
use super::server::Server;
use crate::endpoint::postgres::base::Base;
use crate::endpoint::postgres::read::TableReader;
use crate::endpoint::postgres::relation::{Planned, Relation};
use crate::endpoint::postgres::{PostgresEndpoint, literal};
use crate::endpoint::watch::{Followed, TableProblems, keyless_warning};
use crate::endpoint::{Key, Plan, reached_end, stop_reading};

pub(super) struct FollowedTable {
    pub plan: Plan,
    /// Empty if DDL came between reading the catalog and describing the table.
    pub parts: Vec<TablePart>,
}

pub(super) type FollowedTables = BTreeMap<String, FollowedTable>;

#[derive(Default)]
pub(super) struct Coverage {
    pub tables: FollowedTables,
    pub layouts: Layouts,
    pub warnings: Vec<String>,
    pub problems: TableProblems,
}

impl Coverage {
    pub fn of(
        source: &mut PostgresEndpoint,
        followed: &[Followed],
        catalog: &Catalog,
        server: &Server,
        publication: Option<&str>,
    ) -> Result<Coverage> {
        let mut coverage = Coverage::default();
        for Followed { table, plan, takes_logged_rows } in followed {
            let columns = source.relations.get(&table.name).and_then(|it| it.planned(plan).ok());
            let mut parts = Vec::new();
            if let (Some(columns), Some(found)) = (columns, catalog.get(&table.name)) {
                parts.clone_from(found);
                let mut problems = Vec::new();
                if !columns.iter().all(|(_, storage)| storage.readable) {
                    let grant =
                        format!("GRANT SELECT ON {} TO {}", parts[0].sql, quoted(&server.user));
                    problems.push(format!("the user may not read {}: {grant};", table.name));
                }
                let logged = |columns: &[Planned<'_>]| {
                    let columns = columns.iter().map(|it| key_column(*it, server));
                    columns.collect::<Option<Vec<_>>>().unwrap_or_default()
                };
                let row = logged(if *takes_logged_rows { &columns } else { &[] });
                coverage.add_layouts(&table.name, &parts, &logged(&columns[..plan.key]), &row);
                problems.extend(parts.iter().filter_map(storage_problem));
                problems.extend(publication.and_then(|name| publication_problem(name, &parts)));
                coverage.problems.extend(problems.into_iter().map(|it| (table.name.clone(), it)));
            }
            coverage.tables.insert(table.name.clone(), FollowedTable { plan: plan.clone(), parts });
        }
        Ok(coverage)
    }

    fn add_layouts(
        &mut self,
        table: &str,
        parts: &[TablePart],
        key: &[KeyColumn],
        row: &[KeyColumn],
    ) {
        if key.is_empty() {
            self.warnings.push(keyless_warning(table, !row.is_empty()));
        }
        if key
            .iter()
            .any(|it| !it.is_utf8 && matches!(it.base, Base::Text | Base::Char | Base::Other))
        {
            self.warnings.push(format!(
                "the database's encoding is not UTF8, so each change to a row of {table} whose key is not ASCII \
                 compares the whole table"
            ));
        }
        for part in parts.iter().filter(|part| part.storage == PartStorage::Logged) {
            let has_key = |identity: &Vec<String>| key.iter().all(|it| identity.contains(&it.name));
            let logs_old_key = part.identity.as_ref().is_none_or(has_key);
            if !logs_old_key {
                self.warnings.push(format!(
                    "the log does not show old keys of {table}, so each UPDATE or DELETE compares the whole table; \
                     to avoid that{}: ALTER TABLE {} REPLICA IDENTITY FULL",
                    caution(parts),
                    part.sql
                ));
            }
            let layout = KeyLayout {
                table: table.to_owned(),
                version: part.version,
                columns: key.to_vec(),
                logs_old_key,
                row: row.to_vec(),
            };
            self.layouts.insert(part.name.clone(), layout);
        }
    }
}

/// `None` if the column is not read in the form that the log has.
fn key_column(column @ (planned, storage): Planned<'_>, server: &Server) -> Option<KeyColumn> {
    (planned.is_printed || !storage.cast_may_differ).then(|| KeyColumn {
        name: planned.name.clone(),
        base: storage.base,
        agreed: planned.agreed,
        needs_literal: literal::is_comparable(column),
        is_utf8: server.is_utf8,
    })
}

fn storage_problem(part: &TablePart) -> Option<String> {
    let sql = &part.sql;
    match part.storage {
        PartStorage::Logged | PartStorage::Partitioned => None,
        PartStorage::Unlogged => {
            Some(format!("{sql} is unlogged; use --exclude, or: ALTER TABLE {sql} SET LOGGED;"))
        }
        PartStorage::Foreign => Some(format!(
            "the partition {sql} is on another server: leave its table out with --exclude"
        )),
    }
}

fn publication_problem(publication: &str, parts: &[TablePart]) -> Option<String> {
    let leaves = parts.iter().filter(|part| part.storage != PartStorage::Partitioned);
    if let Some(part) = leaves.clone().find(|part| part.has_row_filter) {
        return Some(format!(
            "the publication filters the rows of {}: name one without WHERE, and use --where",
            part.sql
        ));
    }
    if leaves.clone().all(|part| part.is_published) {
        return None;
    }
    // Without a replica identity, publishing a table would make the application's UPDATE and DELETE fail.
    let mut fix = String::new();
    for part in leaves.clone().filter(|part| part.identity.as_ref().is_some_and(Vec::is_empty)) {
        fix += &format!("ALTER TABLE {} REPLICA IDENTITY FULL; ", part.sql);
    }
    // Publishing a partitioned table also publishes its future partitions, which may lack an identity.
    let missing: Vec<&str> = match parts[0].has_primary_identity {
        true => vec![&parts[0].sql],
        false => leaves.filter(|part| !part.is_published).map(|part| part.sql.as_str()).collect(),
    };
    Some(format!(
        "the publication lacks {}{}: {fix}ALTER PUBLICATION {} ADD TABLE ONLY {};",
        missing.join(", "),
        caution(parts),
        quoted(publication),
        missing.join(", ONLY ")
    ))
}

fn caution(parts: &[TablePart]) -> &'static str {
    match parts.iter().any(|part| part.has_risky_column) {
        true => {
            " (caution: UPDATE and DELETE fail if a publication omits a generated column of the replica identity)"
        }
        false => "",
    }
}

/// Reads all keys of a partition in the open snapshot. Returns `None` if its table has to be compared instead.
pub(super) fn partition_keys(
    source: &mut PostgresEndpoint,
    plan: &Plan,
    part: &TablePart,
    free_bytes: &mut usize,
) -> Result<Option<Vec<Key>>> {
    if plan.is_multiset() || !part.is_readable {
        return Ok(None);
    }
    let table = source.readable(plan)?;
    let relation =
        Relation { sql: part.sql.clone(), partitioned: false, ..Relation::clone(&table) };
    // The filter may name the table. It applies when the rows are read.
    let plan = Plan { filter: None, ..plan.only_key() };
    let reader = TableReader { relation: &relation, plan: &plan };
    let mut keys = Vec::new();
    let read = reader.unordered(&mut source.session, &mut |key, _| {
        let key = key.to_vec();
        *free_bytes = free_bytes.checked_sub(key_bytes(&key)).ok_or_else(stop_reading)?;
        keys.push(key);
        Ok(())
    });
    Ok(reached_end(read)?.then_some(keys))
}
