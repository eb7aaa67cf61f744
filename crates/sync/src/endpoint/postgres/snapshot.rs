//! Keeps a snapshot correct while other sessions run DDL.
//!
//! A snapshot covers rows, but PostgreSQL finds a table's files and partitions in the current catalogue. So a table or
//! partition that was truncated, rewritten, replaced or detached since the snapshot began looks empty. Before its first
//! read, each table is therefore *pinned*: we lock it, and compare the snapshot's catalogue with the current one.
//!
//! The lock does not prevent ATTACH PARTITION, so reads are limited to the partitions that the snapshot knows.
//!
//! Left out: that limit for a user with only column privileges, who may not read `tableoid`.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::postgres::state;
use tokio_postgres::error::SqlState;

use super::locks::{self, retry_while_locked};
use super::relation::Relation;
use super::session::{SyncSession, quote};

/// How long a snapshot retries a lock. It keeps its other locks meanwhile, which a migration may be waiting for.
pub(super) const PIN_RETRY_LIMIT: Duration = Duration::from_secs(1);
/// SQL for whether `pg_class c` still has the file that the snapshot knows.
const HAS_SAME_FILE: &str =
    "relfilenode = 0 OR relfilenode IS NOT DISTINCT FROM pg_relation_filenode(c.oid)";

#[derive(Default)]
pub(super) struct PinnedTables {
    /// The tables that the open snapshot has pinned, by oid.
    pinned: HashMap<u32, Arc<Relation>>,
    /// LOCK statements for the tables that could not be pinned, since the last snapshot without such a failure.
    lock_first: BTreeSet<String>,
    has_failed: bool,
}

impl PinnedTables {
    /// Begins a snapshot. LOCK runs before the snapshot is taken, so a table cannot make two attempts fail halfway.
    pub fn begin(&mut self, session: &mut SyncSession) -> Result<()> {
        self.pinned.clear();
        if !std::mem::take(&mut self.has_failed) {
            self.lock_first.clear();
        }
        session.begin_snapshot()?;
        if self.lock_first.is_empty() {
            return Ok(());
        }
        let locks: String = self.lock_first.iter().map(String::as_str).collect();
        let Err(error) = session.batch(&locks) else { return Ok(()) };
        session.rollback()?;
        if error.code() == codes::ENDPOINT_BUSY {
            // The next snapshot may not need the locked table, because the caller has paused it.
            self.lock_first.clear();
            self.has_failed = true;
            return Err(error);
        }
        // A table was dropped or renamed, or a privilege was revoked. Reading the table will report that.
        self.lock_first.clear();
        session.begin_snapshot()
    }

    /// The table as the open snapshot must read it, if it is pinned.
    pub fn get(&self, oid: u32) -> Option<Arc<Relation>> {
        self.pinned.get(&oid).cloned()
    }

    /// Whether the last snapshot could not pin a table.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Pins tables in one round trip. Fails if the snapshot cannot see all of their rows.
    pub fn pin(
        &mut self,
        session: &mut SyncSession,
        relations: &[Arc<Relation>],
        retry_limit: Duration,
    ) -> Result<()> {
        let is_new = |relation: &&Relation| !self.pinned.contains_key(&relation.oid);
        let new: Vec<&Relation> = relations.iter().map(Arc::as_ref).filter(is_new).collect();
        if new.is_empty() {
            return Ok(());
        }
        let checked = retry_while_locked(retry_limit, || lock_and_check(session, &new));
        let pinned = checked.inspect_err(|_| {
            self.has_failed = true;
            let lockable = new.iter().filter(|relation| relation.may_lock);
            self.lock_first.extend(lockable.map(|relation| locks::for_reading(relation)));
        })?;
        self.pinned.extend(pinned.into_iter().map(|relation| (relation.oid, Arc::new(relation))));
        Ok(())
    }
}

/// Returns the tables with their [`Relation::snapshot_condition`].
fn lock_and_check(session: &mut SyncSession, relations: &[&Relation]) -> Result<Vec<Relation>> {
    let locks: String = relations.iter().map(|relation| locks::for_reading(relation)).collect();
    let sql = format!("SAVEPOINT pin; {locks} {}; RELEASE pin", check_sql(relations));
    let answers = session.texts(&sql).or_else(|error| {
        if !session.is_lost() {
            session.batch("ROLLBACK TO pin; RELEASE pin")?;
        }
        match state(&error) {
            Some(&SqlState::UNDEFINED_TABLE | &SqlState::INVALID_SCHEMA_NAME) => {
                Err(conflict("a table was dropped or renamed").source(error))
            }
            _ => Err(error),
        }
    })?;
    assert_eq!(answers.len(), relations.len(), "the query returns a row for each table");
    let mut pinned = Vec::new();
    for (&relation, oids) in relations.iter().zip(answers) {
        let oids = oids.ok_or_else(|| replaced(relation))?;
        let snapshot_condition = (!oids.is_empty()).then(|| format!("tableoid IN ({oids})"));
        pinned.push(Relation { snapshot_condition, ..relation.clone() });
    }
    Ok(pinned)
}

/// A query with a row for each table: NULL if the table has changed, and otherwise the oids to limit its reads to, if
/// any. The catalogue tables are read in the snapshot, while `regclass` and the functions see the present.
fn check_sql(relations: &[&Relation]) -> String {
    // The general query takes longer to plan than a small round takes to read.
    if let [Relation { oid, partitioned: false, sql, .. }] = relations {
        return format!(
            "SELECT (SELECT '' FROM pg_class c WHERE c.oid = {oid}::oid AND c.oid = {}::regclass::oid AND ({HAS_SAME_FILE}))",
            quote(sql)
        );
    }
    let tables = relations.iter().enumerate().map(|(place, relation)| {
        let Relation { oid, partitioned, sql, .. } = relation;
        format!("({place}, {oid}::oid, {partitioned}, {}::regclass::oid)", quote(sql))
    });
    // `inhdetachpending` exists from PostgreSQL 14 on.
    format!(
        "SELECT (WITH RECURSIVE tree(oid) AS (SELECT root UNION \
                SELECT inhrelid FROM pg_inherits i JOIN tree ON inhparent = tree.oid \
                WHERE partitioned AND to_jsonb(i) ->> 'inhdetachpending' IS DISTINCT FROM 'true') \
            SELECT CASE WHEN partitioned AND has_table_privilege(root, 'SELECT') \
                THEN string_agg(c.oid::text, ',') ELSE '' END \
            FROM pg_class c WHERE c.oid = ANY (ARRAY(TABLE tree)) \
            HAVING named = root \
                AND bool_and({HAS_SAME_FILE}) \
                AND (NOT partitioned OR array_agg(c.oid) <@ ARRAY(SELECT relid::oid FROM pg_partition_tree(root)))) \
         FROM (VALUES {}) t(place, root, partitioned, named) ORDER BY place",
        tables.collect::<Vec<_>>().join(", ")
    )
}

fn replaced(relation: &Relation) -> Error {
    let name = &relation.table.name;
    let change = match relation.partitioned {
        true => "or one of its partitions was truncated, rewritten, detached or replaced",
        false => "was truncated, rewritten or replaced",
    };
    conflict(&format!("{name} {change}"))
}

fn conflict(change: &str) -> Error {
    Error::retry(codes::ENDPOINT_CONFLICT, format!("{change} while it was being compared"))
        .hint("run the same command again")
}
