//! Tables of a MySQL or MariaDB server as an endpoint.
//!
//! ```text
//! A   SET SESSION TRANSACTION READ ONLY · START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY · SELECT …
//! B   START TRANSACTION · SELECT … FOR UPDATE · UPDATE, INSERT, DELETE · SELECT … · COMMIT
//!                         what is there         what is missing          is it so?
//! ```
//!
//! MySQL changes some values on their way in without an error: it rounds decimals, cuts fractions of seconds
//! and blanks, clips times, and takes digits for the number of a word of an ENUM. So what was written is read
//! back before it is committed, and a row that is not as it must be is refused. Foreign keys are enforced, and
//! cannot be deferred ([`cycle`]); a delete that would cascade is refused ([`guard`]).
//!
//! How keys sort is in [`order`], what types mean in [`declared`], and which variables a session sets in [`settings`].
//!
//! Left out: taking back what was made, for the server commits each table that it makes. Tables of engines without
//! transactions are read and written anyway, and [`warnings`](crate::endpoint::Endpoint::warnings) tell what that
//! means. The bytes on the wire, which the driver does not count.

mod activity;
mod apply;
mod binlog;
mod catalogue;
mod counters;
mod create;
mod cycle;
mod declared;
mod droppable;
mod failure;
mod guard;
mod hidden;
mod indexes;
mod multiset;
mod order;
mod read;
mod references;
mod registry;
mod reinsert;
mod row_size;
mod session;
mod settings;
mod site;
mod state;
mod swaps;
mod update;
mod value;
pub(crate) mod watch;
#[cfg(test)]
mod world;
mod write;

use std::collections::HashSet;

use syncline_base::error::Result;
use syncline_base::net::mysql::MysqlPlace;

use self::declared::Dialect;
use self::session::MysqlSession;
use self::swaps::TablesAtStart;
use super::chunk::{Chunk, Range};
use super::counter::Counter;
use super::ddl::OWN_DDL;
use super::digests::Leaves;
use super::registry::{RegistryReply, RegistryRequest};
use super::site::{Central, SchemaCache, refuse_unscoped};
use super::sqlite::Access;
use super::table::Index;
use super::{Applied, Batch, Column, Endpoint, Engine, Horizon, Key, Plan, Sink, Skipped, Table};

/// A database on a server.
pub struct MysqlEndpoint {
    address: String,
    session: MysqlSession,
    leaves: Leaves,
    schema_cache: SchemaCache,
    /// Tables whose keys the server does not give in canonical order.
    unordered: HashSet<String>,
    at_start: TablesAtStart,
    /// The tables that were read since a watch last cleared this set.
    read_tables: HashSet<String>,
}

impl MysqlEndpoint {
    /// Connects to `mysql://USER:PASSWORD@HOST:PORT/DATABASE`.
    pub fn open(url: &str, access: Access) -> Result<MysqlEndpoint> {
        let place = MysqlPlace::read(url)?;
        let address = format!("mysql://{place}");
        let session = MysqlSession::open(place, access)?;
        let (leaves, schema_cache, unordered) = Default::default();
        Ok(MysqlEndpoint {
            address,
            session,
            leaves,
            schema_cache,
            unordered,
            at_start: TablesAtStart::default(),
            read_tables: HashSet::new(),
        })
    }

    fn pin(&mut self, plan: &Plan) -> Result<()> {
        self.read_tables.insert(plan.table.clone());
        self.at_start.pin(&mut self.session, &plan.table)
    }

    fn dialect(&self) -> Dialect {
        let server = self.session.server();
        Dialect::of(server.is_maria, server.version)
    }
}

impl Endpoint for MysqlEndpoint {
    fn address(&self) -> &str {
        &self.address
    }

    fn engine(&self) -> Engine {
        Engine::Mysql
    }

    fn central(&mut self) -> Option<&mut dyn Central> {
        Some(self)
    }

    fn tables(&mut self) -> Result<Vec<Table>> {
        catalogue::tables(&mut self.session)
    }

    fn skipped(&mut self) -> Result<Vec<Skipped>> {
        Ok([catalogue::skipped(&mut self.session)?, hidden::skipped(&mut self.session)?].concat())
    }

    fn begin(&mut self) -> Result<Horizon> {
        self.end()?;
        self.at_start.begin(&mut self.session)?;
        Ok(Horizon::Untold)
    }

    fn end(&mut self) -> Result<()> {
        self.leaves.forget();
        self.at_start.end();
        self.session.end()
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        self.pin(plan)?;
        read::ranges(&mut self.session, &mut self.unordered, plan, ranges, sink)
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        if plan.filter.is_some() {
            return Ok(None);
        }
        self.pin(plan)?;
        let of_site = plan.where_clause(&[]);
        let sql = format!("SELECT count(*) FROM {}{of_site}", declared::quoted(&plan.table));
        let lines = self.session.texts(&sql, &[])?;
        Ok(lines.first().and_then(|line| line[0].as_ref()?.parse().ok()))
    }

    fn nth_key(&mut self, plan: &Plan, after: Option<&Key>, n: usize) -> Result<Option<Key>> {
        self.pin(plan)?;
        read::nth_key(&mut self.session, &mut self.unordered, plan, after, n)
    }

    fn read_next(
        &mut self,
        plan: &Plan,
        after: Option<&Key>,
        n: usize,
        sink: &mut Sink<'_>,
    ) -> Result<Option<Key>> {
        self.pin(plan)?;
        match read::page(&mut self.session, &mut self.unordered, plan, (after, n), sink)? {
            Some(end) => Ok(end),
            None => super::read_in_two_steps(self, plan, after, n, sink),
        }
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        self.pin(plan)?;
        read::keys(&mut self.session, plan, keys, sink)
    }

    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>> {
        self.pin(plan)?;
        let (session, unordered) = (&mut self.session, &mut self.unordered);
        self.leaves.digest(plan, ranges, bits, |ranges, sink| {
            read::ranges(session, unordered, plan, ranges, sink)
        })
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        self.pin(plan)?;
        read::since(&mut self.session, plan, version, strict, sink)
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        self.pin(plan)?;
        read::newest(&mut self.session, plan)
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Result<Applied> {
        self.end()?;
        refuse_unscoped(self, &[*batch])?;
        if batch.has_site_rows() {
            return self.session.with_short_lock_waits(|session| apply::apply(session, batch));
        }
        apply::apply(&mut self.session, batch)
    }

    fn apply_together(&mut self, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
        self.end()?;
        refuse_unscoped(self, batches)?;
        let write = |session: &mut MysqlSession| match apply::together(session, batches) {
            Err(error) if error.code() == syncline_base::codes::PARENT_MISSING => {
                cycle::apply(session, batches)
            }
            applied => applied,
        };
        if batches.iter().any(Batch::has_site_rows) {
            return self.session.with_short_lock_waits(write);
        }
        write(&mut self.session)
    }

    fn counters(&mut self) -> Result<Vec<Counter>> {
        counters::list(&mut self.session)
    }

    fn advance_counters(&mut self, counters: &[Counter]) -> Result<()> {
        self.end()?;
        counters.iter().try_for_each(|counter| counters::advance(&mut self.session, counter))
    }

    fn registry(&mut self, request: &RegistryRequest) -> Result<RegistryReply> {
        super::registry::answer(self, request)
    }

    fn current_time(&mut self) -> Result<u64> {
        super::registry::RecordStore::clock(self)
    }

    fn server_instance(&mut self) -> Result<Option<String>> {
        registry::server_instance(&mut self.session)
    }

    fn state(&mut self, prefix: &str) -> Result<Vec<(String, String)>> {
        state::entries(&mut self.session, prefix)
    }

    fn detailed(&mut self, tables: Vec<Table>) -> Result<Vec<Table>> {
        let detailed = |mut table: Table| {
            table.details = Some(indexes::details(&mut self.session, &table.name)?);
            catalogue::detailed(&mut self.session, table)
        };
        tables.into_iter().map(detailed).collect()
    }

    fn create_statements(&self, tables: &[Table]) -> Result<Vec<String>> {
        create::create_statements(tables, self.dialect())
    }

    fn add_column_statement(&self, table: &str, column: &Column) -> Result<String> {
        Ok(create::add_column_statement(table, column, self.dialect()))
    }

    fn make(&mut self, tables: &[Table]) -> Result<()> {
        self.end()?;
        let dialect = self.dialect();
        create::make(&mut self.session, tables, dialect)
    }

    fn running_ddl(&mut self) -> Result<Vec<String>> {
        let sql = format!(
            "SELECT info FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE '{OWN_DDL}%'"
        );
        Ok(catalogue::fields(&self.session.texts(&sql, &[])?, 0))
    }

    fn add_columns(&mut self, additions: &Table) -> Result<()> {
        let existing = self.tables()?.into_iter().find(|table| table.name == additions.name);
        self.create(&[create::add_columns_statement(additions, existing.as_ref(), self.dialect())?])
    }

    fn add_index(&mut self, table: &str, index: &Index) -> Result<()> {
        self.end()?;
        indexes::add(&mut self.session, table, index)
    }

    fn create(&mut self, statements: &[String]) -> Result<()> {
        self.end()?;
        create::run(&mut self.session, statements)
    }

    fn warnings(&mut self, tables: &[Table]) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for table in tables.iter().filter(|table| !table.triggers.is_empty()) {
            let (name, triggers) = (&table.name, table.triggers.join(", "));
            warnings.push(format!("{name}: triggers will run when rows are written: {triggers}"));
        }
        for (name, engine) in catalogue::without_transactions(&mut self.session)? {
            if tables.iter().any(|table| table.name == name) {
                warnings.push(format!(
                    "{name}: {engine} does not support transactions: reads have no consistent snapshot, \
                     and a failed batch may be partly applied"
                ));
            }
        }
        Ok(warnings)
    }

    fn unordered_tables(&mut self) -> Option<&mut HashSet<String>> {
        Some(&mut self.unordered)
    }

    fn limit_rate(&mut self, bytes_per_second: Option<u64>) -> bool {
        self.session.rate.set(bytes_per_second);
        true
    }
}
