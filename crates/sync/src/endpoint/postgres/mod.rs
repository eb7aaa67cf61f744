//! A PostgreSQL database as an endpoint.
//!
//! ```text
//!   describe   pg_catalog ─▶ Relation ─▶ Table      what SQL calls it, what lies in its columns
//!   read       COPY (SELECT …) TO STDOUT binary ─▶ tuples ─▶ canonical rows
//!   apply      COPY … FROM STDIN, UPDATE, DELETE by ctid: one transaction
//! ```
//!
//! A snapshot is a REPEATABLE READ transaction that only reads, on a primary or on a standby. A session that is opened
//! to read can do nothing else: PostgreSQL itself refuses. Row security is off: a user who may not see all rows gets an
//! error instead of a partial comparison.
//!
//! Nothing is loaded whole. Values that PostgreSQL sends in binary are rendered from that ([`canonical`]); the
//! rest is asked for as text, under settings that no server or user can have changed.
//!
//! Tables of the schema that comes first in `search_path` go by their bare names, others by `schema.name`.
//!
//! # What is left out
//!
//! Digests that the server computes: it knows no hash that the other engines know, and delivers rows faster
//! than it could run one written in SQL. Large objects. Tables that inherit (not partitions): each is a table of
//! its own, with its own rows.

mod apply;
mod base;
mod canonical;
mod catalogue_sql;
mod counters;
mod create;
mod cursor;
mod definition;
mod describe;
mod details;
mod droppable;
mod encode;
mod failure;
mod guard;
mod interval;
mod literal;
mod locks;
mod order_index;
mod placeholders;
mod read;
mod read_back;
mod registry;
mod relation;
mod retire;
mod sequences;
mod session;
mod site;
mod snapshot;
mod survey;
#[cfg(test)]
mod tests;
mod tuples;
pub(crate) mod watch;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::postgres::PostgresPlace;

use super::chunk::{Chunk, Range};
use super::counter::Counter;
use super::ddl::OWN_DDL;
use super::digests::Leaves;
use super::registry::{RegistryReply, RegistryRequest};
use super::site::{Central, SchemaCache, refuse_unscoped};
use super::sqlite::Access;
use super::table::Index;
use super::{
    Applied, Batch, Column, Endpoint, Engine, Horizon, Key, Plan, Probe, Sink, Skipped, Summary,
    Table, Traffic,
};
use crate::endpoint::identity::DatabaseIdentity;
use apply::BatchWriter;
use create::TEMPORARY_TABLES_LAST;
use locks::{WRITE_RETRY_LIMIT, retry_while_locked};
use read::TableReader;
use relation::Relation;
use session::SyncSession;
use snapshot::{PIN_RETRY_LIMIT, PinnedTables};

/// A database on a PostgreSQL server.
pub struct PostgresEndpoint {
    address: String,
    place: PostgresPlace,
    access: Access,
    session: SyncSession,
    /// What was sent over sessions that are gone.
    before: Traffic,
    relations: HashMap<String, Arc<Relation>>,
    /// No entry of `relations` is older than this.
    described_since: Instant,
    leaves: Leaves,
    schema_cache: SchemaCache,
    /// Tables whose keys PostgreSQL does not give in canonical order.
    unordered: HashSet<String>,
    pinned: PinnedTables,
    /// A watch's source never reconnects, because it could reach another server than the log comes from.
    is_watched: bool,
}

impl PostgresEndpoint {
    /// Connects to the database that a URL names, and looks whether it is there.
    pub fn open(url: &str, access: Access) -> Result<PostgresEndpoint> {
        let place = PostgresPlace::read(url)?;
        let session = SyncSession::open(&place, access)?;
        let address = format!("postgres://{place}");
        let (before, relations, leaves, unordered) = Default::default();
        Ok(PostgresEndpoint {
            address,
            place,
            access,
            session,
            before,
            relations,
            described_since: Instant::now(),
            leaves,
            schema_cache: SchemaCache::default(),
            unordered,
            pinned: PinnedTables::default(),
            is_watched: false,
        })
    }

    /// Reconnects if the session is lost, unless a snapshot was lost with it.
    fn session(&mut self) -> Result<&mut SyncSession> {
        if self.session.is_lost() {
            if self.session.is_in_transaction() {
                return Err(failure::lost("its snapshot is gone"));
            }
            if self.is_watched {
                return Err(failure::lost("it was closed"));
            }
            let gone = self.traffic();
            let rate = self.session.rate.get();
            self.session = SyncSession::open(&self.place, self.access)?;
            self.session.rate.set(rate);
            self.before = gone;
            self.relations.clear();
        }
        Ok(&mut self.session)
    }

    fn relation(&mut self, name: &str) -> Result<Arc<Relation>> {
        if let Some(relation) = self.relations.get(name) {
            return Ok(relation.clone());
        }
        let found = describe::relations(self.session()?, Some(name))?.pop();
        let relation = Arc::new(found.ok_or_else(|| self.no_such_table(name))?);
        self.relations.insert(name.to_owned(), relation.clone());
        Ok(relation)
    }

    fn no_such_table(&self, name: &str) -> Error {
        Error::invalid(codes::ENDPOINT_STATEMENT, format!("{} has no table {name}", self.address))
            .hint("check the name, with its schema if that is not the first of search_path, and GRANT USAGE ON the schema")
    }

    /// The table of a plan, if the user may read it.
    fn readable(&mut self, plan: &Plan) -> Result<Arc<Relation>> {
        let relation = self.relation(&plan.table)?;
        match relation.planned(plan)?.iter().all(|(_, storage)| storage.readable) {
            true => self.pin(relation),
            false => {
                self.relations.remove(&plan.table);
                Err(failure::forbidden(
                    format!("{}: the user may not read the table {}", self.address, plan.table),
                    format!("GRANT SELECT ON {} TO the user in the URL", relation.sql),
                ))
            }
        }
    }

    /// Fails if the open snapshot cannot see the table's rows. From then on, its lock keeps the table as it is.
    fn pin(&mut self, relation: Arc<Relation>) -> Result<Arc<Relation>> {
        if !self.session()?.is_in_transaction() {
            return Ok(relation);
        }
        self.pin_all(std::slice::from_ref(&relation))?;
        Ok(self.pinned.get(relation.oid).expect("it was just pinned"))
    }

    /// Pins several tables in one round trip, if a snapshot is open.
    fn pin_all(&mut self, relations: &[Arc<Relation>]) -> Result<()> {
        if !self.session()?.is_in_transaction() {
            return Ok(());
        }
        if self.is_watched {
            // A round is cheap to repeat, and its watch notices when the descriptions are out of date.
            return self.pinned.pin(&mut self.session, relations, Duration::ZERO);
        }
        let pinned = self.pinned.pin(&mut self.session, relations, PIN_RETRY_LIMIT);
        pinned.inspect_err(|_| self.relations.clear())
    }

    fn may_write(&self) -> Result<()> {
        match self.access {
            Access::Write => Ok(()),
            Access::Read => Err(failure::forbidden(
                format!("{} was opened to be read", self.address),
                "only B, the second database of `sync`, is written",
            )),
        }
    }

    /// Ends the snapshot, and keeps the descriptions of the tables.
    fn prepare_write(&mut self) -> Result<()> {
        self.may_write()?;
        self.end_snapshot()
    }

    fn end_snapshot(&mut self) -> Result<()> {
        self.leaves.forget();
        // A lost session has no snapshot left to end.
        match self.session.rollback() {
            Err(_) if self.session.is_lost() => Ok(()),
            ended => ended,
        }
    }

    fn expire_descriptions(&mut self) {
        const MAX_DESCRIPTION_AGE: Duration = Duration::from_secs(1);
        if self.described_since.elapsed() > MAX_DESCRIPTION_AGE {
            self.relations.clear();
            self.described_since = Instant::now();
        }
    }

    /// A batch may have failed because its table was altered. But finding a refused row makes many batches fail, and
    /// a description takes longer than each of them.
    fn doubt_descriptions(&mut self, error: &Error) {
        if failure::is_refused_row(error) { self.expire_descriptions() } else { self.forget() }
    }

    /// Clears the cached descriptions and digests.
    fn forget(&mut self) {
        self.leaves.forget();
        self.relations.clear();
    }
}

impl Endpoint for PostgresEndpoint {
    fn address(&self) -> &str {
        &self.address
    }

    fn engine(&self) -> Engine {
        Engine::Postgres
    }

    fn central(&mut self) -> Option<&mut dyn Central> {
        Some(self)
    }

    fn tables(&mut self) -> Result<Vec<Table>> {
        let relations = describe::relations(self.session()?, None)?;
        Ok(relations.into_iter().map(|relation| relation.table).collect())
    }

    fn skipped(&mut self) -> Result<Vec<Skipped>> {
        describe::skipped(self.session()?)
    }

    fn begin(&mut self) -> Result<Horizon> {
        self.end()?;
        self.session()?;
        self.pinned.begin(&mut self.session)?;
        let rows = self.session.rows(
            "SELECT txid_snapshot_xmin(s), txid_snapshot_xmax(s) FROM txid_current_snapshot() s",
        );
        let rows = rows.inspect_err(|_| drop(self.session.rollback()))?;
        let row = rows.first().ok_or_else(|| failure::lost("it gave no answer"))?;
        let (xmin, xmax) = (row.get::<_, i64>(0) as u64, row.get::<_, i64>(1) as u64);
        Ok(Horizon::Transactions { xmin, xmax })
    }

    fn end(&mut self) -> Result<()> {
        self.relations.clear();
        self.end_snapshot()
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        let relation = self.readable(plan)?;
        self.session()?;
        let reader = TableReader { relation: &relation, plan };
        reader.ranges(&mut self.session, &mut self.unordered, ranges, sink)
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        let relation = self.readable(plan)?;
        TableReader { relation: &relation, plan }.keys(self.session()?, keys, sink)
    }

    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>> {
        let relation = self.readable(plan)?;
        if !self.session()?.is_in_transaction() {
            self.leaves.forget();
        }
        let (session, unordered) = (&mut self.session, &mut self.unordered);
        let reader = TableReader { relation: &relation, plan };
        self.leaves.digest(plan, ranges, bits, |ranges, sink| {
            reader.ranges(session, unordered, ranges, sink)
        })
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let relation = self.readable(plan)?;
        TableReader { relation: &relation, plan }.since(self.session()?, version, strict, sink)
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        let relation = self.readable(plan)?;
        TableReader { relation: &relation, plan }.newest(self.session()?)
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        if plan.filter.is_some() {
            return Ok(None);
        }
        let relation = self.readable(plan)?;
        let condition = plan.where_clause(relation.snapshot_condition.as_slice());
        let sql = format!("SELECT count(*) FROM {}{condition}", relation.from());
        let rows = self.session()?.rows(&sql)?;
        Ok(rows.first().map(|row| row.get::<_, i64>(0) as u64))
    }

    fn nth_key(&mut self, plan: &Plan, after: Option<&Key>, n: usize) -> Result<Option<Key>> {
        let relation = self.readable(plan)?;
        self.session()?;
        let reader = TableReader { relation: &relation, plan };
        reader.nth_key(&mut self.session, &mut self.unordered, after, n)
    }

    fn read_next(
        &mut self,
        plan: &Plan,
        after: Option<&Key>,
        n: usize,
        sink: &mut Sink<'_>,
    ) -> Result<Option<Key>> {
        let relation = self.readable(plan)?;
        self.session()?;
        let reader = TableReader { relation: &relation, plan };
        match reader.page(&mut self.session, &mut self.unordered, (after, n), sink)? {
            Some(end) => Ok(end),
            None => super::read_in_two_steps(self, plan, after, n, sink),
        }
    }

    fn survey(&mut self, probes: &[Probe<'_>]) -> Result<Vec<Summary>> {
        survey::survey(self, probes)
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Result<Applied> {
        self.prepare_write()?;
        if !batch.plan.has_table() {
            apply::write_state(self.session()?, batch.state)?;
            return Ok(Applied::default());
        }
        refuse_unscoped(self, &[*batch])?;
        let relation = self.readable(batch.plan)?;
        let mut writer = BatchWriter { session: self.session()?, relation: &relation, batch };
        let applied = if batch.has_site_rows() {
            writer.run()
        } else {
            retry_while_locked(WRITE_RETRY_LIMIT, || writer.run())
        };
        applied.inspect_err(|error| self.doubt_descriptions(error))
    }

    fn apply_together(&mut self, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
        self.prepare_write()?;
        // A follower of a log may make no other call for hours, and must still notice a new foreign key.
        self.expire_descriptions();
        refuse_unscoped(self, batches)?;
        let relations = batches.iter().map(|batch| self.readable(batch.plan));
        let relations = relations.collect::<Result<Vec<_>>>()?;
        let session = self.session()?;
        let attempt = || apply::together(session, &relations, batches);
        let is_for_site = batches.iter().any(Batch::has_site_rows);
        let limit = if is_for_site { Duration::ZERO } else { WRITE_RETRY_LIMIT };
        let applied = retry_while_locked(limit, attempt);
        applied.inspect_err(|error| self.doubt_descriptions(error))
    }

    fn counters(&mut self) -> Result<Vec<Counter>> {
        counters::list(self.session()?)
    }

    fn advance_counters(&mut self, counters: &[Counter]) -> Result<()> {
        self.prepare_write()?;
        counters.iter().try_for_each(|counter| counters::advance(self.session()?, counter))
    }

    fn registry(&mut self, request: &RegistryRequest) -> Result<RegistryReply> {
        super::registry::answer(self, request)
    }

    fn identities(&mut self) -> Result<Vec<DatabaseIdentity>> {
        let rows = self.session()?.rows(
            "SELECT concat(pg_postmaster_start_time(), ' ', current_database()), concat(current_schema())",
        )?;
        Ok(rows.iter().map(|row| DatabaseIdentity::new(row.get(0), row.get(1))).collect())
    }

    fn url_names_schema(&self) -> bool {
        let options = self.place.config().get_options().unwrap_or_default();
        self.place.schema().is_some() || options.contains("search_path=")
    }

    fn current_time(&mut self) -> Result<u64> {
        super::registry::RecordStore::clock(self)
    }

    fn server_instance(&mut self) -> Result<Option<String>> {
        registry::server_instance(self.session()?)
    }

    fn state(&mut self, prefix: &str) -> Result<Vec<(String, String)>> {
        apply::state(self.session()?, prefix)
    }

    fn detailed(&mut self, tables: Vec<Table>) -> Result<Vec<Table>> {
        definition::with_definitions(self.session()?, tables)
    }

    fn create_statements(&self, tables: &[Table]) -> Result<Vec<String>> {
        Ok(create::create_statements(tables)?.into_iter().map(|(_, sql)| sql).collect())
    }

    fn add_column_statement(&self, table: &str, column: &Column) -> Result<String> {
        Ok(create::add_column_statement(table, column))
    }

    fn add_columns(&mut self, additions: &Table) -> Result<()> {
        self.create(&create::add_columns_statements(additions)?)
    }

    fn make(&mut self, tables: &[Table]) -> Result<()> {
        self.may_write()?;
        self.end()?;
        create::make(self.session()?, tables)
    }

    fn running_ddl(&mut self) -> Result<Vec<String>> {
        let rows = self.session()?.rows(&format!(
            "SELECT query FROM pg_stat_activity WHERE datname = current_database() AND state = 'active' \
                AND starts_with(query, '{OWN_DDL}')"
        ))?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    fn large_objects(&mut self, with_hashes: bool) -> Result<super::LargeObjects> {
        // An object can exceed the limit of a value, so it is hashed in pieces of 16 MiB, up to the first empty one.
        let rows = self.session()?.rows(&format!(
            "SELECT m.oid, CASE WHEN {with_hashes} AND (pg_has_role(lomowner, 'USAGE') OR EXISTS (SELECT FROM aclexplode(lomacl) \
                    WHERE privilege_type = 'SELECT' AND (grantee = 0 OR pg_has_role(grantee, 'USAGE')))) \
                THEN (WITH RECURSIVE piece(n, hash) AS (SELECT 0::int8, NULL::bytea \
                        UNION ALL SELECT n + 1, sha256(lo_get(m.oid, n << 24, 1 << 24)) FROM piece \
                        WHERE hash IS DISTINCT FROM sha256('')) \
                    SELECT encode(sha256(string_agg(hash, '' ORDER BY n)), 'hex') FROM piece) END \
             FROM pg_largeobject_metadata m"
        ))?;
        Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
    }

    fn drop_order_indexes(&mut self, tables: &[String]) -> Result<()> {
        let relations = describe::relations(self.session()?, None)?;
        let oids = relations
            .iter()
            .filter(|it| tables.contains(&it.table.name))
            .map(|it| it.oid.to_string());
        let statements = order_index::drop_statements(self.session()?, &Vec::from_iter(oids))?;
        if statements.is_empty() { Ok(()) } else { self.create(&statements) }
    }

    fn add_index(&mut self, table: &str, index: &Index) -> Result<()> {
        self.may_write()?;
        self.end()?;
        let oid = self.relation(table)?.oid;
        let session = self.session()?;
        let details = details::details(session, &oid.to_string())?.remove(&oid).unwrap_or_default();
        if details.indexes.iter().any(|other| other.columns == index.columns) {
            return Ok(());
        }
        let sql = format!(
            "{OWN_DDL}{TEMPORARY_TABLES_LAST}; {}",
            index.statement(table, Engine::Postgres)
        );
        retry_while_locked(WRITE_RETRY_LIMIT, || session.long_batch(&sql))
    }

    fn create(&mut self, statements: &[String]) -> Result<()> {
        self.may_write()?;
        self.end()?;
        create::run(self.session()?, statements)
    }

    fn warnings(&mut self, tables: &[Table]) -> Result<Vec<String>> {
        let relations = describe::relations(self.session()?, None)?;
        let named = |relation: &&Relation| tables.iter().any(|t| t.name == relation.table.name);
        Ok(relations.iter().filter(named).flat_map(describe::warnings).collect())
    }

    fn traffic(&self) -> Traffic {
        let now = self.session.traffic();
        Traffic {
            bytes: self.before.bytes + now.bytes,
            round_trips: self.before.round_trips + now.round_trips,
        }
    }

    fn unordered_tables(&mut self) -> Option<&mut HashSet<String>> {
        Some(&mut self.unordered)
    }

    fn limit_rate(&mut self, bytes_per_second: Option<u64>) -> bool {
        self.session.rate.set(bytes_per_second);
        true
    }
}
