//! Open and prepared transactions that have written. Every user can see them in `pg_locks`.

use std::collections::HashMap;

use syncline_base::error::Result;

use super::catalog::{TablePart, oid_array};
use crate::endpoint::postgres::session::SyncSession;

/// Write locks on tables of this database, and the lock that each writing transaction has on its own id.
const LOCKS: &str = "WITH locks AS MATERIALIZED (SELECT * FROM pg_locks), \
    writes AS (SELECT relation, virtualtransaction, pid FROM locks \
        WHERE locktype = 'relation' AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock') \
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database())), \
    ids AS (SELECT transactionid, virtualtransaction, pid FROM locks \
        WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted)";
/// Describes the session `a`, or else the prepared transaction `p`.
const WRITER: &str = "CASE WHEN a.pid IS NULL THEN format('the prepared transaction %L', p.gid) \
    ELSE format('process %s of user %s', a.pid, a.usename) END";

/// The ids of the transactions that write to each table or partition, by its oid.
pub(super) fn ids_by_table(session: &mut SyncSession) -> Result<HashMap<u32, Vec<u32>>> {
    let rows = session.rows(&format!(
        "{LOCKS} SELECT relation, array_agg(transactionid::text::oid) \
         FROM writes JOIN ids USING (virtualtransaction) GROUP BY 1"
    ))?;
    Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
}

/// Describes the transactions that write to these tables. Autovacuum, which has no user, does not count.
pub(super) fn of_tables<'a>(
    session: &mut SyncSession,
    parts: impl Iterator<Item = &'a TablePart>,
) -> Result<Vec<String>> {
    let rows = session.rows(&format!(
        "{LOCKS} SELECT format('%s is writing to %s', {WRITER}, min(relation::regclass::text)) \
         FROM writes LEFT JOIN pg_stat_activity a USING (pid) \
         LEFT JOIN (ids JOIN pg_prepared_xacts p ON p.transaction = transactionid) USING (virtualtransaction) \
         WHERE relation = ANY ({}) AND (a.pid IS NULL OR a.usesysid IS NOT NULL) \
         GROUP BY a.pid, a.usename, p.gid ORDER BY 1",
        oid_array(parts)
    ))?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

/// Describes the oldest writing transaction, in any database of the server.
pub(super) fn oldest(session: &mut SyncSession) -> Result<Option<String>> {
    let rows = session.rows(&format!(
        "{LOCKS} SELECT {WRITER} FROM ids LEFT JOIN pg_stat_activity a USING (pid) \
         LEFT JOIN pg_prepared_xacts p ON p.transaction = transactionid \
         ORDER BY age(transactionid) DESC LIMIT 1"
    ))?;
    Ok(rows.first().map(|row| row.get(0)))
}
