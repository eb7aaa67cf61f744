//! Deletes a batch of a retired site's rows.
//!
//! An ordinary user cannot turn foreign keys off, but PostgreSQL checks them only when a statement ends. So where tables
//! refer to themselves or to each other, one statement deletes the batch together with all rows that lead to it. The
//! batch takes the highest keys, because rows usually refer to older ones. A cycle of rows goes at once, however long.

use std::sync::Arc;

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::PostgresEndpoint;
use super::locks::{WRITE_RETRY_LIMIT, retry_while_locked};
use super::relation::Relation;
use crate::endpoint::site::Deletion;

pub(super) fn delete_rows(endpoint: &mut PostgresEndpoint, deletion: &Deletion<'_>) -> Result<u64> {
    endpoint.prepare_write()?;
    let relations = deletion.parts.iter().map(|(table, _)| endpoint.relation(&table.name));
    let relations = relations.collect::<Result<Vec<_>>>()?;
    let lockable = relations.iter().filter(|relation| relation.may_lock && relation.may_write);
    let locks: Vec<String> = lockable
        .map(|relation| format!("LOCK {} IN ROW EXCLUSIVE MODE NOWAIT;", relation.from()))
        .collect();
    let sql = statement(deletion, &relations);
    let session = endpoint.session()?;
    retry_while_locked(WRITE_RETRY_LIMIT, || {
        session.begin_batch(&locks.concat())?;
        let deleted = session
            .await_begin()
            .and_then(|()| session.row(&sql))
            .and_then(|row| session.commit("").map(|()| row));
        let row = deleted.inspect_err(|_| drop(session.rollback()))?;
        Ok(row.get::<_, i64>(0) as u64)
    })
}

/// `_syncline_doomed` lists each row by the number of its table in `deletion`, and by its location.
fn statement(deletion: &Deletion<'_>, relations: &[Arc<Relation>]) -> String {
    let (first, scope) = deletion.parts[0];
    let children = children(deletion, relations).join(" UNION ALL ");
    let descending: Vec<String> = first.key.iter().map(|name| quoted(name) + " DESC").collect();
    let order = match children.is_empty() || descending.is_empty() {
        true => String::new(),
        false => format!(" ORDER BY {}", descending.join(", ")),
    };
    let mut doomed = format!(
        "(SELECT 0, tableoid, ctid FROM {} WHERE {}{order} LIMIT {})",
        relations[0].from(),
        scope.condition(),
        deletion.limit
    );
    if !children.is_empty() {
        doomed += &format!(" UNION SELECT x.* FROM _syncline_doomed d, LATERAL ({children}) x");
    }
    let mut sql = format!("WITH RECURSIVE _syncline_doomed (n, rel, tid) AS ({doomed})");
    let mut counts = Vec::new();
    for (n, ((_, scope), relation)) in deletion.parts.iter().zip(relations).enumerate() {
        // The array lets the server fetch the rows directly. Partitions can have the same ctid.
        sql += &format!(
            ", _syncline_gone{n} AS (DELETE FROM {} \
             WHERE ctid = ANY(ARRAY(SELECT tid FROM _syncline_doomed WHERE n = {n})) \
             AND ((tableoid, ctid) IN (SELECT rel, tid FROM _syncline_doomed)) IS TRUE AND {} RETURNING 1)",
            relation.from(),
            scope.condition()
        );
        counts.push(format!("(SELECT count(*) FROM _syncline_gone{n})"));
    }
    format!("{sql} SELECT {}", counts.join(" + "))
}

/// For each foreign key among the tables, a query for the rows that refer to the row `d`.
fn children(deletion: &Deletion<'_>, relations: &[Arc<Relation>]) -> Vec<String> {
    let mut queries = Vec::new();
    for (child, parent, key) in deletion.foreign_keys() {
        let pairs = key.columns.iter().zip(&key.parent_columns);
        let same = pairs.map(|(own, parents)| format!("c.{} = p.{}", quoted(own), quoted(parents)));
        queries.push(format!(
            "SELECT {child}, c.tableoid, c.ctid FROM {} p JOIN {} c ON {} \
             WHERE d.n = {parent} AND p.tableoid = d.rel AND p.ctid = d.tid",
            relations[parent].from(),
            relations[child].from(),
            same.collect::<Vec<_>>().join(" AND ")
        ));
    }
    queries
}
