//! Takes locks so that the application never has to give way to us.
//!
//! PostgreSQL looks for a deadlock once, when a session has waited for `deadlock_timeout`, and aborts that session. If
//! a migration waits for one of our locks, we must not be waiting for the migration at that moment. So we request table
//! locks with NOWAIT, and sleep on the client between attempts.
//!
//! Left out: locks that cannot be requested in advance, such as those on rows or inside triggers. We wait for them for
//! [`LOCK_TIMEOUT`], so a deadlock requires that the other session was already waiting for us long before.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::Result;

use super::relation::Relation;
use crate::endpoint::Batch;

/// A tenth of the default `deadlock_timeout`.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a write transaction is retried. It holds no locks between attempts.
pub(super) const WRITE_RETRY_LIMIT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// SQL for whether the user may run LOCK TABLE on `pg_class c`. Column privileges do not suffice, and PostgreSQL 12
/// also requires privileges on each partition.
pub(super) const MAY_LOCK: &str = "(has_schema_privilege(c.relnamespace, 'USAGE') \
    AND has_table_privilege(c.oid, 'SELECT') \
    AND (NOT c.relhassubclass OR current_setting('server_version_num')::int >= 130000))";

/// Repeats `attempt` while another session's lock makes it fail.
pub(super) fn retry_while_locked<T>(
    limit: Duration,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(error) if error.code() == codes::ENDPOINT_BUSY && started.elapsed() < limit => {
                std::thread::sleep(RETRY_PAUSE);
            }
            result => return result,
        }
    }
}

/// A statement that locks a table and its partitions against DDL.
pub(super) fn for_reading(relation: &Relation) -> String {
    match relation.may_lock {
        true => format!("LOCK {} IN ACCESS SHARE MODE NOWAIT;", relation.from()),
        false => format!("SELECT FROM {} LIMIT 0;", relation.from()),
    }
}

/// Statements that lock a batch's table, and the tables that its foreign key checks will read.
pub(super) fn for_writing(relation: &Relation, batch: &Batch<'_>) -> String {
    let mut sql = String::new();
    if relation.may_lock && relation.may_write && batch.puts.len() + batch.deletes.len() > 0 {
        sql += &format!("LOCK {} IN ROW EXCLUSIVE MODE NOWAIT;", relation.from());
    }
    let parents = relation.lockable_parents.iter().filter(|_| !batch.puts.is_empty());
    let children = relation.lockable_children.iter().filter(|_| !batch.deletes.is_empty());
    for table in parents.chain(children) {
        sql += &format!("LOCK {table} IN ACCESS SHARE MODE NOWAIT;");
    }
    sql
}
