//! Writing rows into a SQLite file.
//!
//! Statements say `OR ABORT`: a table may be declared with `ON CONFLICT REPLACE`, which would remove an equal row
//! that is in the way of another one, or with `IGNORE`, which would drop the new one silently.

use std::collections::HashMap;

use rusqlite::{
    Connection, OptionalExtension, Transaction, TransactionBehavior, params, params_from_iter,
};
use syncline_base::change::affinity::Affinity;
use syncline_base::change::{Digest, Value, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::describe::{rows, texts};
use super::failure::failed;
use super::index_triggers::IndexTriggers;
use super::lookup::{KeyLookup, KeyScans, StoredRow};
use super::read::{self, sql_value};
use super::spelling::Spelling;
use crate::endpoint::table::list;
use crate::endpoint::{Applied, Batch, Key, Plan, canon, suspect};

pub(super) const STATE: &str =
    "CREATE TABLE IF NOT EXISTS _syncline_sync (name TEXT PRIMARY KEY, value TEXT NOT NULL)";

/// Applies batches in one transaction, and reinserts their rows after a unique conflict.
pub(super) fn apply(
    connection: &mut Connection,
    scans: &mut KeyScans,
    batches: &[Batch<'_>],
) -> Result<Vec<Applied>> {
    batches.iter().try_for_each(|batch| scans.prepare(connection, batch))?;
    let may_swap_values = batches.iter().any(|batch| batch.puts.len() > 1);
    let mut attempt = |strategy| apply_in(connection, scans, batches, strategy).map_err(|it| it.0);
    match attempt(SqliteStrategy::InPlace) {
        Err(error) if error.code() == codes::VALUE_TAKEN && may_swap_values => {
            attempt(SqliteStrategy::Reinsert)
        }
        applied => applied,
    }
}

#[derive(Clone, Copy, PartialEq)]
enum SqliteStrategy {
    InPlace,
    /// Deletes all changed rows and inserts them again, since their unique values may be swapped.
    Reinsert,
}

/// Lets `?` take SQLite's errors as well as ours.
struct WriteError(Error);

impl From<rusqlite::Error> for WriteError {
    fn from(error: rusqlite::Error) -> WriteError {
        WriteError(failed(error))
    }
}

impl From<Error> for WriteError {
    fn from(error: Error) -> WriteError {
        WriteError(error)
    }
}

fn apply_in(
    connection: &mut Connection,
    scans: &mut KeyScans,
    batches: &[Batch<'_>],
    strategy: SqliteStrategy,
) -> Result<Vec<Applied>, WriteError> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let applied = batches.iter().map(|batch| write_batch(&transaction, scans, batch, strategy));
    let applied = applied.collect::<Result<_, _>>()?;
    transaction.commit()?;
    Ok(applied)
}

fn write_batch(
    transaction: &Transaction<'_>,
    scans: &mut KeyScans,
    batch: &Batch<'_>,
    strategy: SqliteStrategy,
) -> Result<Applied, WriteError> {
    let mut applied = Applied::default();
    if batch.plan.has_table() {
        let triggers = IndexTriggers::install(transaction, &batch.plan.table)?;
        let conflict = conflict_clause(transaction, batch.plan, &triggers)?;
        // The rows that are about to go may be the only samples.
        let spelling = Spelling::of(transaction, batch.plan)?;
        let mut lookup =
            KeyLookup::new(transaction, batch.plan, spelling.of_key(batch.plan), scans)?;
        // Deletes come first: a row that is put may need a unique value of one that goes.
        delete(transaction, batch, &mut lookup, &mut applied)?;
        put(transaction, batch, &mut lookup, &spelling, (strategy, conflict), &mut applied)?;
        triggers.remove(transaction)?;
    }
    keep_state(transaction, batch.state)?;
    Ok(applied)
}

/// `OR ABORT` would also override an `OR REPLACE` in the triggers. With triggers, only a table that needs the clause gets it.
fn conflict_clause(
    connection: &Connection,
    plan: &Plan,
    triggers: &IndexTriggers,
) -> Result<&'static str> {
    let sql = "SELECT name FROM sqlite_schema WHERE name = ? AND sql LIKE '%ON%CONFLICT%'";
    let is_omitted = !triggers.is_empty() && texts(connection, sql, &[&plan.table])?.is_empty();
    Ok(if is_omitted { "" } else { "OR ABORT" })
}

/// Writes the rows of a batch that are not so already.
fn put(
    transaction: &Transaction<'_>,
    &Batch { plan, puts, .. }: &Batch<'_>,
    lookup: &mut KeyLookup<'_>,
    spelling: &Spelling,
    (strategy, conflict): (SqliteStrategy, &str),
    applied: &mut Applied,
) -> Result<(), WriteError> {
    let insert = RowWriter::new(plan, insert_sql(plan, &plan.names(), conflict));
    let mut update = RowUpdater::new(plan, conflict);
    let mut removed = Vec::new();
    let blame = |at| move |error: WriteError| suspect::blame(error.0, at);
    for (at, (key, row)) in puts.iter().enumerate() {
        let there = match plan.is_multiset() {
            true => None,
            false => lookup.find(key)?,
        };
        if there.as_ref().is_some_and(|there| there.canonical == *row) {
            applied.equal += 1;
            continue;
        }
        let values = to_store(plan, spelling, row, there.as_ref())?;
        match there {
            Some(_) => applied.updated += 1,
            None => applied.inserted += 1,
        }
        match (there, strategy) {
            (there, SqliteStrategy::Reinsert) => {
                let old = there.map(|_| take_out(transaction, plan, &values)).transpose()?;
                removed.push((at, values, old, row));
            }
            (None, SqliteStrategy::InPlace) => {
                insert.write(transaction, &values, row).map_err(blame(at))?
            }
            (Some(old), SqliteStrategy::InPlace) => {
                let writer = update.writer_for(&old.values, &values);
                writer.write(transaction, &values, row).map_err(blame(at))?
            }
        }
    }
    for (at, values, old, row) in removed {
        let written = match old {
            None => insert.write(transaction, &values, row),
            Some(old) => old.put_back(transaction, plan, values, row, conflict),
        };
        written.map_err(blame(at))?;
    }
    Ok(())
}

/// Sets only the columns that have changed in some row of the batch. SQLite rewrites the index entries of every column that
/// an UPDATE names, and all of them if it names the key.
struct RowUpdater<'a> {
    conflict: &'a str,
    is_set: Vec<bool>,
    writer: RowWriter<'a>,
}

impl<'a> RowUpdater<'a> {
    fn new(plan: &'a Plan, conflict: &'a str) -> RowUpdater<'a> {
        let is_set = vec![false; plan.columns.len()];
        RowUpdater { conflict, is_set, writer: RowWriter::new(plan, String::new()) }
    }

    fn writer_for(&mut self, old: &[Value], new: &[Value]) -> &RowWriter<'a> {
        // If the file's spelling hides the difference, the whole row is written, and checked.
        let is_hidden = old == new;
        let needed = (0..new.len()).map(|at| self.is_set[at] || is_hidden || old[at] != new[at]);
        if !needed.clone().eq(self.is_set.iter().copied()) {
            self.is_set = needed.collect();
            let plan = self.writer.plan;
            self.writer = RowWriter::new(plan, update_sql(plan, &self.is_set, self.conflict));
        }
        &self.writer
    }
}

/// A statement that writes one row. It takes as many of the row's values as it has parameters.
struct RowWriter<'a> {
    plan: &'a Plan,
    plain: String,
    /// It gives back what the file keeps of the row, which takes longer.
    checked: String,
    affinities: Vec<Affinity>,
}

impl<'a> RowWriter<'a> {
    fn new(plan: &'a Plan, plain: String) -> RowWriter<'a> {
        let checked = format!("{plain} RETURNING {}", list(&plan.names()));
        let affinities = plan.columns.iter().map(|column| Affinity::of(&column.declared)).collect();
        RowWriter { plan, plain, checked, affinities }
    }

    /// Writes a row, and sees that what the file keeps of it is what was asked: SQLite makes NULL of NaN, and a
    /// number of text in a column of numbers.
    fn write(
        &self,
        transaction: &Transaction<'_>,
        values: &[Value],
        wanted: &[u8],
    ) -> Result<(), WriteError> {
        if self.affinities.iter().zip(values).all(|(column, value)| column.keeps(value)) {
            let mut statement = transaction.prepare_cached(&self.plain)?;
            let values = &values[..statement.parameter_count()];
            statement.execute(params_from_iter(values.iter().map(sql_value)))?;
            return Ok(());
        }
        self.write_checked(transaction, values, wanted)
    }

    fn write_checked(
        &self,
        transaction: &Transaction<'_>,
        values: &[Value],
        wanted: &[u8],
    ) -> Result<(), WriteError> {
        let mut statement = transaction.prepare_cached(&self.checked)?;
        let values = &values[..statement.parameter_count()];
        let mut written = statement.query(params_from_iter(values.iter().map(sql_value)))?;
        let mut renderer = read::SqliteRenderer::new(self.plan);
        while let Some(row) = written.next()? {
            let kept = renderer.render_sql(row)?.1;
            if kept != wanted {
                return Err(WriteError(altered(self.plan, kept, wanted)?));
            }
        }
        Ok(())
    }
}

/// Why a row is refused of which the file would keep something else.
fn altered(plan: &Plan, kept: &[u8], wanted: &[u8]) -> Result<Error> {
    let (kept, wanted) = (plan.values(kept)?, plan.values(wanted)?);
    let differ = kept.iter().zip(&wanted).map(|(kept, wanted)| kept != wanted);
    let differing = plan.columns.iter().zip(differ).filter(|(_, differs)| *differs);
    let columns: Vec<String> =
        differing.map(|(column, _)| format!("{} ({})", column.name, column.declared)).collect();
    let what =
        format!("{}: SQLite would keep another value in {}", plan.table, columns.join(" and "));
    Ok(Error::invalid(codes::ROW_REFUSED, what).hint(
        "a numeric column cannot store NaN, text such as 007, or more digits than a double has",
    ))
}

/// A deleted row, including the columns outside the plan.
struct RemovedRow {
    names: Vec<String>,
    values: Vec<Value>,
}

fn take_out(
    transaction: &Transaction<'_>,
    plan: &Plan,
    values: &[Value],
) -> Result<RemovedRow, WriteError> {
    let (table, condition) = (quoted(&plan.table), key_condition(plan));
    let stored = "SELECT name FROM pragma_table_xinfo(?) WHERE hidden = 0";
    let names = texts(transaction, stored, &[&plan.table])?;
    let sql = format!("SELECT {} FROM {table} WHERE {condition}", list(&names));
    let key = &values[..plan.key];
    let mut select = transaction.prepare_cached(&sql)?;
    let values = select.query_row(params_from_iter(key.iter().map(sql_value)), |row| {
        read::values(row, names.len())
    })?;
    let delete = format!("DELETE FROM {table} WHERE {condition}");
    transaction.prepare_cached(&delete)?.execute(params_from_iter(key.iter().map(sql_value)))?;
    Ok(RemovedRow { names, values })
}

impl RemovedRow {
    /// Puts the row back, with these values in the plan's columns.
    fn put_back(
        mut self,
        transaction: &Transaction<'_>,
        plan: &Plan,
        values: Vec<Value>,
        wanted: &[u8],
        conflict: &str,
    ) -> Result<(), WriteError> {
        for (column, value) in plan.columns.iter().zip(values) {
            let place = self.names.iter().position(|name| *name == column.name);
            self.values[place.expect("the table has the plan's columns")] = value;
        }
        let sql = insert_sql(plan, &self.names, conflict);
        RowWriter::new(plan, sql).write_checked(transaction, &self.values, wanted)
    }
}

/// The one row whose key is bound first. The column's own collation may take others for it, but has the index.
fn key_condition(plan: &Plan) -> String {
    let of_key = plan.columns[..plan.key].iter().enumerate().map(|(i, column)| {
        let (name, n) = (quoted(&column.name), i + 1);
        format!("{name} IS ?{n} AND {name} COLLATE BINARY IS ?{n}")
    });
    of_key.collect::<Vec<_>>().join(" AND ") + &plan.and_site()
}

fn insert_sql(plan: &Plan, names: &[String], conflict: &str) -> String {
    let mut places = vec!["?"; names.len()];
    let mut names = names.to_vec();
    if let Some(site) = plan.site_to_insert(&names) {
        names.push(site.column.clone());
        places.push(&site.literal);
    }
    let places = places.join(", ");
    format!("INSERT {conflict} INTO {} ({}) VALUES ({places})", quoted(&plan.table), list(&names))
}

fn update_sql(plan: &Plan, is_set: &[bool], conflict: &str) -> String {
    let columns = plan.columns.iter().enumerate().filter(|(i, _)| is_set[*i]);
    let set = columns.map(|(i, column)| format!("{} = ?{}", quoted(&column.name), i + 1));
    let set = set.collect::<Vec<_>>().join(", ");
    format!("UPDATE {conflict} {} SET {set} WHERE {}", quoted(&plan.table), key_condition(plan))
}

/// The values of a canonical row as the file spells them. A value that stays, as in the key, keeps its spelling.
fn to_store(
    plan: &Plan,
    spelling: &Spelling,
    row: &[u8],
    there: Option<&StoredRow>,
) -> Result<Vec<Value>> {
    let new = plan.values(row)?;
    let Some(there) = there else { return Ok(spelling.apply(new)) };
    let old = plan.values(&there.canonical)?;
    let kept = Vec::from_iter((0..new.len()).filter(|at| new[*at] == old[*at]));
    let mut values = spelling.apply(new);
    for at in kept {
        values[at].clone_from(&there.values[at]);
    }
    Ok(values)
}

fn delete(
    transaction: &Transaction<'_>,
    &Batch { plan, deletes: keys, .. }: &Batch<'_>,
    lookup: &mut KeyLookup<'_>,
    applied: &mut Applied,
) -> Result<(), WriteError> {
    if plan.is_multiset() {
        return delete_multiset(transaction, plan, keys, applied);
    }
    let sql = format!("DELETE FROM {} WHERE {}", quoted(&plan.table), key_condition(plan));
    let mut delete = transaction.prepare_cached(&sql)?;
    for key in keys {
        let Some(StoredRow { values, .. }) = lookup.find(key)? else { continue };
        applied.deleted +=
            delete.execute(params_from_iter(values[..plan.key].iter().map(sql_value)))? as u64;
    }
    Ok(())
}

/// Of equal rows it does not matter which ones go, only how many of them are there.
fn delete_multiset(
    transaction: &Transaction<'_>,
    plan: &Plan,
    keys: &[Key],
    applied: &mut Applied,
) -> Result<(), WriteError> {
    if keys.is_empty() {
        return Ok(());
    }
    let mut to_delete: HashMap<Digest, Vec<u32>> = HashMap::new();
    for key in keys {
        let (hash, nth) = canon::split_multiset_key(key)?;
        to_delete.entry(hash).or_default().push(nth);
    }
    let there = read::rowids(transaction, plan, |hash| to_delete.contains_key(&hash))?;
    let sql = format!("DELETE FROM {} WHERE rowid = ?{}", quoted(&plan.table), plan.and_site());
    let mut delete = transaction.prepare_cached(&sql)?;
    for (hash, nths) in to_delete {
        let Some(rowids) = there.get(&hash) else { continue };
        for rowid in nths.iter().filter_map(|nth| rowids.get(*nth as usize)) {
            applied.deleted += delete.execute([rowid])? as u64;
        }
    }
    Ok(())
}

fn keep_state(
    transaction: &Transaction<'_>,
    state: &[(String, Option<String>)],
) -> Result<(), WriteError> {
    if state.is_empty() {
        return Ok(());
    }
    transaction.execute_batch(STATE)?;
    for (name, value) in state {
        match value {
            Some(value) => transaction
                .prepare_cached("INSERT INTO _syncline_sync VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET value = ?2")?
                .execute(params![name, value])?,
            None => transaction.prepare_cached("DELETE FROM _syncline_sync WHERE name = ?")?.execute([name])?,
        };
    }
    Ok(())
}

pub(super) fn state(connection: &Connection, prefix: &str) -> Result<Vec<(String, String)>> {
    let is_there = "SELECT 1 FROM sqlite_schema WHERE name = '_syncline_sync'";
    if connection.query_row(is_there, [], |_| Ok(())).optional().map_err(failed)?.is_none() {
        return Ok(Vec::new());
    }
    let sql = "SELECT name, value FROM _syncline_sync WHERE name >= ?1 AND name < ?1 || char(0x10FFFF) \
               AND substr(name, 1, length(?1)) = ?1 ORDER BY name";
    rows(connection, sql, &[prefix])
}
