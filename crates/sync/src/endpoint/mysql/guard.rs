//! Refuses batches that would cascade to other rows.
//!
//! A foreign key that cascades would delete or change children together with their parent. Whether there are
//! any is asked in the same transaction, before the parent is touched.
//!
//! Left out: children that the user has no right to see, whose foreign keys the catalogue does not show.

use std::collections::HashMap;

use mysql_async::Value as Sql;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::catalogue::{Referrer, referrers};
use super::declared::{list, quoted};
use super::read::{KEYS, StoredRow};
use super::references::definition;
use super::session::MysqlSession;
use super::value::MysqlRenderer;
use super::write::{Put, any_raw};
use crate::endpoint::{Key, Plan};

/// Refuses a delete that would cascade to rows that are not deleted by the same batch. `all`: or that any row refers
/// to, cascade or not.
pub(super) fn deletes(
    session: &mut MysqlSession,
    plan: &Plan,
    to_delete: &HashMap<Key, StoredRow>,
    all: bool,
) -> Result<()> {
    if to_delete.is_empty() {
        return Ok(());
    }
    let raws: Vec<Vec<Sql>> = to_delete.values().map(|found| found.raw.clone()).collect();
    let is_doomed = |key: &[u8]| to_delete.contains_key(key);
    for referrer in referrers(session, &plan.table)?.iter().filter(|r| all || r.cascades_deletes) {
        if refers(session, plan, &raws, referrer, &is_doomed)? {
            return Err(refused(plan, referrer, "delete"));
        }
    }
    Ok(())
}

/// Refuses an update of columns that children refer to and would follow. `all`: or would be left behind by.
pub(super) fn updates(
    session: &mut MysqlSession,
    plan: &Plan,
    different: &[(&Put, StoredRow)],
    all: bool,
) -> Result<()> {
    let (key, others) = plan.columns.split_at(plan.key);
    if different.is_empty() || others.is_empty() {
        return Ok(());
    }
    if !all && !may_change_index(session, plan, different)? {
        return Ok(());
    }
    let is_in_key = |name: &String| key.iter().any(|column| column.name == *name);
    for referrer in referrers(session, &plan.table)?.iter().filter(|r| all || r.cascades_updates) {
        if referrer.parent_columns.iter().all(is_in_key) {
            continue;
        }
        let mut moved = Vec::new();
        for ((_, row), found) in different {
            let (new, old) = (plan.values(row)?, plan.values(&found.row)?);
            let of_parent = |i: &usize| referrer.parent_columns.contains(&plan.columns[*i].name);
            if (0..plan.columns.len()).filter(of_parent).any(|i| new[i] != old[i]) {
                moved.push(found.raw.clone());
            }
        }
        if refers(session, plan, &moved, referrer, &|_| false)? {
            return Err(refused(plan, referrer, "update"));
        }
    }
    Ok(())
}

/// Only a change of an indexed column can cascade. This test is much cheaper than listing the referrers, for which
/// MariaDB opens every table of the server.
fn may_change_index(
    session: &mut MysqlSession,
    plan: &Plan,
    different: &[(&Put, StoredRow)],
) -> Result<bool> {
    let Some(definition) = definition(session, &plan.table)? else { return Ok(true) };
    // A column that the CREATE statement names only once is in no index.
    let may_be_indexed =
        |i: &usize| definition.matches(&quoted(&plan.columns[*i].name)).count() != 1;
    let indexed: Vec<usize> = (plan.key..plan.columns.len()).filter(may_be_indexed).collect();
    if indexed.is_empty() {
        return Ok(false);
    }
    for ((_, row), found) in different {
        let (new, old) = (plan.values(row)?, plan.values(&found.row)?);
        if indexed.iter().any(|i| new[*i] != old[*i]) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether rows refer to one of these, but for those of the table itself that are excepted.
fn refers(
    session: &mut MysqlSession,
    plan: &Plan,
    raws: &[Vec<Sql>],
    referrer: &Referrer,
    is_excepted: &dyn Fn(&[u8]) -> bool,
) -> Result<bool> {
    let of_key = Plan { columns: plan.columns[..plan.key].to_vec(), ..plan.clone() };
    let (own, theirs) = (list(&referrer.columns), list(&referrer.parent_columns));
    let parent = quoted(&plan.table);
    // In another table any child counts; in the same table it depends on its key and its site.
    let (shown, end) = match referrer.is_itself {
        true => (format!("{}, TRUE{}", list(&of_key.names()), plan.and_site()), ""),
        false => ("1".into(), " LIMIT 1"),
    };
    // A site reads the latest committed rows without a lock, which could reach other sites' rows. The lock on the
    // parent keeps new children out.
    let lock = if plan.site.is_some() { "" } else { " LOCK IN SHARE MODE" };
    let mut any = false;
    for portion in raws.chunks(KEYS) {
        let mut arguments = Vec::new();
        let condition = any_raw(plan, portion, &mut arguments);
        let sql = format!(
            "SELECT {shown} FROM {} WHERE ({own}) IN (SELECT {theirs} FROM {parent} WHERE {condition}){end}{lock}",
            referrer.child
        );
        let mut renderer = MysqlRenderer::new(&of_key);
        session.stream(&sql, arguments, &mut |row| {
            let is_own = referrer.is_itself && row.as_ref(plan.key) == Some(&Sql::Int(1));
            any |= !is_own || !is_excepted(renderer.render(row).0);
            Ok(())
        })?;
    }
    Ok(any)
}

fn refused(plan: &Plan, referrer: &Referrer, what: &str) -> Error {
    let (table, child) = (&plan.table, &referrer.child);
    let what =
        format!("the {what} in {table} would cascade to rows of {child} that still refer to it");
    Error::new(Kind::Behind, codes::CASCADE_REFUSED, what)
        .hint("delete or change the rows that refer to it first")
}
