//! Swaps unique values by deleting the rows and inserting them again.
//!
//! The server checks unique keys after every row, so values cannot be swapped in place. Columns outside the plan keep
//! their values. Foreign keys are neither checked nor cascaded during the delete, so the referenced columns must come
//! back unchanged.
//!
//! Left out: rows that change places and refer to each other. The first one back would miss the next.

use mysql_async::Value as Sql;
use syncline_base::error::Result;

use super::catalogue::stored_columns;
use super::declared::{list, quoted};
use super::read::StoredRow;
use super::session::MysqlSession;
use super::value::raw;
use super::write::{Put, delete_raw, insert, to_send};
use super::{guard, order};
use crate::endpoint::Plan;

/// Rows that were taken out, as they must be put back.
pub(super) struct RemovedRows {
    names: Vec<String>,
    rows: Vec<Vec<Sql>>,
}

pub(super) fn take_out(
    session: &mut MysqlSession,
    plan: &Plan,
    different: &[(&Put, StoredRow)],
) -> Result<RemovedRows> {
    let mut removed = RemovedRows { names: Vec::new(), rows: Vec::new() };
    if different.is_empty() {
        return Ok(removed);
    }
    let raws: Vec<Vec<Sql>> = different.iter().map(|(_, found)| found.raw.clone()).collect();
    guard::updates(session, plan, different, true)?;
    removed.names = stored_columns(session, &plan.table)?;
    let condition = order::is_key(&plan.columns[..plan.key]) + &plan.and_site();
    let sql =
        format!("SELECT {} FROM {} WHERE {condition}", list(&removed.names), quoted(&plan.table));
    for ((_, row), found) in different {
        let wanted = to_send(session, plan, row)?;
        let mut old = Vec::new();
        session.stream(&sql, found.raw.clone(), &mut |row| {
            old = (0..row.len()).map(|i| raw(row, i)).collect();
            Ok(())
        })?;
        for (column, value) in plan.columns.iter().zip(wanted) {
            let place = removed.names.iter().position(|name| *name == column.name);
            old[place.expect("the table has the plan's columns")] = value;
        }
        removed.rows.push(old);
    }
    session.unchecked(|session| delete_raw(session, plan, &raws))?;
    Ok(removed)
}

pub(super) fn put_back(
    session: &mut MysqlSession,
    plan: &Plan,
    removed: RemovedRows,
) -> Result<()> {
    insert(session, plan, &removed.names, removed.rows)
}
