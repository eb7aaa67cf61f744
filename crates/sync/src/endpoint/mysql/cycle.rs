//! Writes tables whose NOT NULL foreign keys form a cycle.
//!
//! MySQL can skip foreign key checks, but cannot defer them. So one transaction inserts the new rows without checks,
//! makes all other changes with checks, and then looks up the parents of the new rows. It locks those parents, as the
//! server's own check does, so that nobody can delete one before the commit.
//!
//! Left out: foreign keys of rows that an INSERT trigger writes. The server skips those checks too.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::apply::{apply_uncommitted, in_transaction, insert_missing};
use super::declared::quoted;
use super::read::{KEYS, found};
use super::session::MysqlSession;
use super::write::any_raw;
use crate::endpoint::{Applied, Batch, Key, Plan};

const FOREIGN_KEYS: &str = "SELECT constraint_name, referenced_table_schema, referenced_table_name, \
    column_name, referenced_column_name FROM information_schema.key_column_usage \
    WHERE table_schema = DATABASE() AND table_name = ? AND referenced_table_name IS NOT NULL \
    ORDER BY constraint_name, ordinal_position";

pub(super) fn apply(session: &mut MysqlSession, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
    // Rows that the filter hides can still conflict.
    let plans: Vec<Plan> =
        batches.iter().map(|batch| Plan { filter: None, ..batch.plan.clone() }).collect();
    in_transaction(session, batches, |session| {
        let mut inserted = Vec::new();
        for (plan, batch) in plans.iter().zip(batches) {
            inserted.push(session.unchecked(|session| insert_missing(session, plan, batch.puts))?);
        }
        let mut all = Vec::new();
        for (batch, keys) in batches.iter().zip(&inserted) {
            let mut applied = apply_uncommitted(session, batch)?;
            applied.inserted += keys.len() as u64;
            applied.equal = applied.equal.saturating_sub(keys.len() as u64);
            all.push(applied);
        }
        for (plan, keys) in plans.iter().zip(&inserted) {
            refuse_orphans(session, plan, keys)?;
        }
        Ok(all)
    })
}

/// Checks every foreign key of the rows with these keys.
fn refuse_orphans(session: &mut MysqlSession, plan: &Plan, keys: &[&Key]) -> Result<()> {
    let rows = found(session, plan, keys, false)?;
    let raws: Vec<_> = rows.into_values().map(|row| row.raw).collect();
    let table = quoted(&plan.table);
    let lines = session.texts(FOREIGN_KEYS, &[&plan.table])?;
    for key in lines.chunk_by(|a, b| a[0] == b[0]) {
        let is_orphan = orphan_condition(&table, key);
        for portion in raws.chunks(KEYS) {
            let mut arguments = Vec::new();
            let is_new = any_raw(plan, portion, &mut arguments);
            let sql = format!("SELECT 1 FROM {table} WHERE ({is_new}) AND {is_orphan} LIMIT 1");
            let mut has_orphan = false;
            session.stream(&sql, arguments, &mut |_| {
                has_orphan = true;
                Ok(())
            })?;
            if has_orphan {
                let (name, parent) = (name(&key[0], 0), name(&key[0], 2));
                let what =
                    format!("a row of {table} has no parent in {parent} (foreign key {name})");
                return Err(Error::new(Kind::Behind, codes::PARENT_MISSING, what)
                    .hint("the row that it refers to must be there first"));
            }
        }
    }
    Ok(())
}

/// `key` holds the rows of [`FOREIGN_KEYS`] for one key. A reference with a NULL needs no parent.
///
/// The server could turn NOT EXISTS into a scan that locks the whole parent table, so the subquery is scalar.
fn orphan_condition(table: &str, key: &[Vec<Option<String>>]) -> String {
    let mut refers = Vec::new();
    let mut matches = Vec::new();
    for line in key {
        refers.push(format!("{} IS NOT NULL", name(line, 3)));
        matches.push(format!("_syncline_parent.{} = {table}.{}", name(line, 4), name(line, 3)));
    }
    format!(
        "{} AND (SELECT 1 FROM {}.{} _syncline_parent WHERE {} LIMIT 1 LOCK IN SHARE MODE) IS NULL",
        refers.join(" AND "),
        name(&key[0], 1),
        name(&key[0], 2),
        matches.join(" AND ")
    )
}

fn name(line: &[Option<String>], field: usize) -> String {
    quoted(line[field].as_deref().unwrap_or_default())
}
