//! Writing rows.
//!
//! Left out: rows of one table that refer to each other in a cycle. No order of single rows brings them in; `sync`
//! writes them without their references first.

use std::rc::Rc;

use mysql_async::Value as Sql;
use syncline_base::error::{Error, Kind, Result};

use super::catalogue::referrers;
use super::failure::{DUPLICATE, code};
use super::read::{StoredRow, found};
use super::session::MysqlSession;
use super::update::{self, RowUpdate};
use super::write::{Put, delete_raw, insert, into, not_kept, places, refused, to_send};
use super::{guard, multiset, reinsert, state, write};
use crate::endpoint::{Applied, Batch, Key, Plan, Row, short};

#[derive(Clone, Copy, PartialEq)]
enum MysqlStrategy {
    /// Many at once.
    InPlace,
    /// Deletes first, then deletes and reinserts the changed rows, whose unique values may be swapped.
    Reinsert,
    /// For a self-referencing table: writes single rows, retries those that lack a parent, and deletes all at once.
    RowByRow,
}

pub(super) fn apply(session: &mut MysqlSession, batch: &Batch<'_>) -> Result<Applied> {
    state::prepare(session, batch.state)?;
    if !batch.plan.has_table() {
        session.transaction(|session| state::keep(session, batch.state))?;
        return Ok(Applied::default());
    }
    let applied = apply_in(session, batch, MysqlStrategy::InPlace);
    let is_alone = batch.puts.len() + batch.deletes.len() == 1;
    match &applied {
        Err(error) if !is_alone && code(error) == Some(DUPLICATE) => {
            apply_in(session, batch, MysqlStrategy::Reinsert)
        }
        Err(error) if !is_alone && is_waiting(error) => {
            match referrers(session, &batch.plan.table)?.iter().any(|key| key.is_itself) {
                true => apply_in(session, batch, MysqlStrategy::RowByRow),
                false => applied,
            }
        }
        _ => applied,
    }
}

/// Applies the batches in their order, all in one transaction.
pub(super) fn together(session: &mut MysqlSession, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
    in_transaction(session, batches, |session| {
        batches.iter().map(|batch| apply_uncommitted(session, batch)).collect()
    })
}

/// Runs `work` in a transaction that can write these batches.
pub(super) fn in_transaction(
    session: &mut MysqlSession,
    batches: &[Batch<'_>],
    work: impl FnOnce(&mut MysqlSession) -> Result<Vec<Applied>>,
) -> Result<Vec<Applied>> {
    let Some(first) = batches.first() else { return Ok(Vec::new()) };
    for batch in batches {
        state::prepare(session, batch.state)?;
    }
    write::set_isolation(session, first.plan)?;
    session.transaction(work)
}

/// Whether a row waits for another.
fn is_waiting(error: &Error) -> bool {
    error.kind() == Kind::Behind
}

fn apply_in(
    session: &mut MysqlSession,
    batch: &Batch<'_>,
    strategy: MysqlStrategy,
) -> Result<Applied> {
    write::set_isolation(session, batch.plan)?;
    session.transaction(|session| write_batch(session, batch, strategy))
}

/// Applies a batch in the caller's transaction.
pub(super) fn apply_uncommitted(session: &mut MysqlSession, batch: &Batch<'_>) -> Result<Applied> {
    write_batch(session, batch, MysqlStrategy::InPlace)
}

/// Inserts the rows whose keys the table lacks, and returns those keys. A table without a key gets no rows.
pub(super) fn insert_missing<'a>(
    session: &mut MysqlSession,
    plan: &Plan,
    puts: &'a [Put],
) -> Result<Vec<&'a Key>> {
    if plan.is_multiset() {
        return Ok(Vec::new());
    }
    let mut changes = PendingWrites::of(session, plan, puts, &mut Applied::default())?;
    changes.different.clear();
    insert_rows(session, plan, &changes.missing)?;
    verify(session, plan, &changes)?;
    Ok(changes.written().map(|(key, _)| key).collect())
}

fn write_batch(
    session: &mut MysqlSession,
    batch: &Batch<'_>,
    strategy: MysqlStrategy,
) -> Result<Applied> {
    // Rows that the filter hides can still conflict.
    let plan = &Plan { filter: None, ..batch.plan.clone() };
    let mut applied = Applied::default();
    match plan.is_multiset() {
        true => multiset::apply(session, plan, batch, &mut applied)?,
        false => apply_keyed(session, plan, batch, strategy, &mut applied)?,
    }
    state::keep(session, batch.state)?;
    Ok(applied)
}

fn apply_keyed(
    session: &mut MysqlSession,
    plan: &Plan,
    batch: &Batch<'_>,
    strategy: MysqlStrategy,
    applied: &mut Applied,
) -> Result<()> {
    let changes = PendingWrites::of(session, plan, batch.puts, applied)?;
    let to_delete = |session: &mut MysqlSession| to_delete(session, plan, batch.deletes, strategy);
    let gone = match strategy {
        MysqlStrategy::InPlace => {
            let updates = updates(session, plan, &changes.different)?;
            update::run(session, plan, &changes.different, updates)?;
            insert_rows(session, plan, &changes.missing)?;
            let to_delete = to_delete(session)?;
            delete_raw(session, plan, &to_delete)?;
            to_delete
        }
        MysqlStrategy::Reinsert => {
            let to_delete = to_delete(session)?;
            delete_raw(session, plan, &to_delete)?;
            let removed = reinsert::take_out(session, plan, &changes.different)?;
            insert_rows(session, plan, &changes.missing)?;
            reinsert::put_back(session, plan, removed)?;
            to_delete
        }
        MysqlStrategy::RowByRow => {
            let sql: Rc<str> = update::row_statement(plan).into();
            let updates = updates(session, plan, &changes.different)?.into_iter();
            let mut puts: Vec<BoundSql> = updates.map(|row| (Rc::clone(&sql), row)).collect();
            puts.extend(inserts(session, plan, &changes.missing)?);
            run_in_turns(session, puts)?;
            let to_delete = to_delete(session)?;
            // Only these rows refer to each other, and a row that refers to itself cannot be deleted otherwise.
            session.unchecked(|session| delete_raw(session, plan, &to_delete))?;
            to_delete
        }
    };
    applied.deleted += gone.len() as u64;
    verify(session, plan, &changes)
}

type BoundSql = (Rc<str>, Vec<Sql>);

/// Retries statements that wait for other rows, as long as any succeeds.
fn run_in_turns(session: &mut MysqlSession, mut statements: Vec<BoundSql>) -> Result<()> {
    loop {
        let (before, mut waiting, mut why) = (statements.len(), Vec::new(), None);
        for (sql, values) in statements {
            match session.execute(&sql, values.clone()) {
                Ok(_) => {}
                Err(error) if is_waiting(&error) => {
                    waiting.push((sql, values));
                    why = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        match why {
            None => return Ok(()),
            Some(error) if waiting.len() == before => return Err(error),
            Some(_) => statements = waiting,
        }
    }
}

/// The rows of a batch that must be written.
struct PendingWrites<'a> {
    missing: Vec<&'a Put>,
    /// Each with the stored row.
    different: Vec<(&'a Put, StoredRow)>,
}

impl<'a> PendingWrites<'a> {
    fn of(
        session: &mut MysqlSession,
        plan: &Plan,
        puts: &'a [Put],
        applied: &mut Applied,
    ) -> Result<PendingWrites<'a>> {
        let keys: Vec<&Key> = puts.iter().map(|(key, _)| key).collect();
        let mut there = found(session, plan, &keys, true)?;
        let mut changes = PendingWrites { missing: Vec::new(), different: Vec::new() };
        for put in puts {
            match there.remove(&put.0) {
                Some(found) if found.row == put.1 => applied.equal += 1,
                Some(found) => changes.different.push((put, found)),
                None => changes.missing.push(put),
            }
        }
        applied.inserted += changes.missing.len() as u64;
        applied.updated += changes.different.len() as u64;
        Ok(changes)
    }

    fn written(&self) -> impl Iterator<Item = &'a Put> {
        self.missing.iter().copied().chain(self.different.iter().map(|(put, _)| *put))
    }
}

fn insert_rows(session: &mut MysqlSession, plan: &Plan, puts: &[&Put]) -> Result<()> {
    let rows = puts.iter().map(|(_, row)| to_send(session, plan, row));
    let rows = rows.collect::<Result<Vec<_>>>()?;
    insert(session, plan, &plan.names(), rows)
}

fn inserts(session: &MysqlSession, plan: &Plan, puts: &[&Put]) -> Result<Vec<BoundSql>> {
    let names = plan.names();
    let sql: Rc<str> = format!("{}{}", into(plan, &names), places(plan, &names)).into();
    puts.iter().map(|(_, row)| Ok((Rc::clone(&sql), to_send(session, plan, row)?))).collect()
}

/// Converts the changed rows, unless updating them would cascade.
fn updates(
    session: &mut MysqlSession,
    plan: &Plan,
    different: &[(&Put, StoredRow)],
) -> Result<Vec<RowUpdate>> {
    guard::updates(session, plan, different, false)?;
    if plan.columns.len() == plan.key {
        return Ok(Vec::new());
    }
    let update = |((_, row), found): &(&Put, StoredRow)| {
        let mut values = to_send(session, plan, row)?.split_off(plan.key);
        values.extend(found.raw.iter().cloned());
        Ok(values)
    };
    different.iter().map(update).collect()
}

/// The rows that must go and are there, by their raw keys, in the order of the batch: children may come before
/// their parents.
fn to_delete(
    session: &mut MysqlSession,
    plan: &Plan,
    keys: &[Key],
    strategy: MysqlStrategy,
) -> Result<Vec<Vec<Sql>>> {
    let keys: Vec<&Key> = keys.iter().collect();
    let to_delete = found(session, plan, &keys, true)?;
    guard::deletes(session, plan, &to_delete, strategy == MysqlStrategy::RowByRow)?;
    Ok(keys.iter().filter_map(|key| to_delete.get(*key)).map(|found| found.raw.clone()).collect())
}

/// Reads the written rows back, because the server or a trigger may silently change values.
fn verify(session: &mut MysqlSession, plan: &Plan, changes: &PendingWrites<'_>) -> Result<()> {
    let keys: Vec<&Key> = changes.written().map(|(key, _)| key).collect();
    let there = found(session, plan, &keys, false)?;
    for (key, row) in changes.written() {
        match there.get(key) {
            Some(found) if found.row == *row => {}
            found => return Err(changed(plan, row, found)?),
        }
    }
    Ok(())
}

fn changed(plan: &Plan, row: &Row, found: Option<&StoredRow>) -> Result<Error> {
    let wanted = plan.values(row)?;
    let Some(found) = found else {
        let what = "a row cannot be found by its key after it was written";
        return Ok(refused(format!("{}: {what}", plan.table)));
    };
    let there = plan.values(&found.row)?;
    let at = wanted.iter().zip(&there).position(|(a, b)| a != b).unwrap_or(0);
    let what = format!("keep {} in place of {}", short(&there[at]), short(&wanted[at]));
    Ok(not_kept(plan, &plan.columns[at], what))
}
