//! A SQLite file as an endpoint.
//!
//! A file that is only read is opened so: nothing of it changes. On one that is written, triggers are off and
//! foreign keys are not enforced, as they are on no SQLite connection that does not ask for it: rows arrive as
//! they are on the other side, orphans too, and nothing cascades. `index_triggers` has the one exception.
//!
//! SQLite's columns hold any class of value. What a column declares is taken for what it means: `DATETIME` for
//! timestamps, `UUID`, `JSON`, `DECIMAL(10,2)` and so on ([`describe`]).

mod affinity;
mod apply;
mod catalogue;
mod collations;
mod counters;
mod create;
mod describe;
mod droppable;
mod failure;
mod filter;
mod held_types;
mod index_triggers;
mod indexes;
mod lookup;
mod pages;
mod read;
mod read_only;
mod record;
mod registry;
mod schema_text;
mod site;
mod snapshot_copy;
mod spelling;
#[cfg(test)]
mod tests;
mod time_keys;

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, InterruptHandle, MAIN_DB, OpenFlags};
use syncline_base::change::quoted;
use syncline_base::error::{Error, Result};
use syncline_base::net::redact;
use syncline_base::{codes, functions};

pub(crate) use create::makes_the_table;
pub use describe::mirrored_original;
pub use read::SqliteRenderer;
pub use read_only::open_to_read;
pub use schema_text::LossySql;
pub use time_keys::keys_beside;

use super::chunk::{Chunk, Range};
use super::counter::Counter;
use super::digests::Leaves;
use super::identity::DatabaseIdentity;
use super::registry::{RegistryReply, RegistryRequest};
use super::site::{Central, SchemaCache, refuse_unscoped};
use super::table::Index;
use super::{
    Applied, Batch, Column, Endpoint, Engine, Horizon, Interrupt, Key, Plan, Sink, Skipped, Table,
    VirtualTable,
};
use failure::failed;

/// A SQLite file.
pub struct SqliteEndpoint {
    address: String,
    /// The path that was opened, and its [`file_id`] at that time.
    file: Option<(PathBuf, (u64, u64))>,
    connection: Connection,
    /// The file's own connection, while `connection` reads a copy.
    own: Option<Connection>,
    /// Interrupts the one that reads.
    interrupt: Arc<Mutex<InterruptHandle>>,
    leaves: Leaves,
    schema_cache: SchemaCache,
    key_scans: lookup::KeyScans,
    /// Tables whose keys SQLite does not give in canonical order.
    unordered: HashSet<String>,
}

/// What an endpoint is opened for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It is only read.
    Read,
    /// It is made equal to another.
    Write,
}

/// How long to wait for another program's lock.
const BUSY: Duration = Duration::from_secs(10);

fn prepare(connection: &Connection) -> rusqlite::Result<()> {
    connection.busy_timeout(BUSY)?;
    create::never_attach(connection)?;
    functions::install(connection)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
    connection.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA cache_size = -8000")
}

/// In this mode, our SQLite also loads a schema that uses the application's own function under a name that we have.
fn query_only(connection: Connection) -> Result<Connection> {
    connection.execute_batch("PRAGMA query_only = ON").map_err(failed)?;
    Ok(connection)
}

/// The device and inode. No other file can get them while this one is open.
fn file_id(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|file| (file.dev(), file.ino()))
}

/// The size of the endpoint's database, if it is a local SQLite file that nobody can write while it is read.
pub(crate) fn bytes_locked_by_readers(endpoint: &mut dyn Endpoint) -> Result<Option<u64>> {
    let Some(connection) = endpoint.sqlite_connection() else { return Ok(None) };
    if !snapshot_copy::blocks_writers(connection).map_err(failed)? {
        return Ok(None);
    }
    snapshot_copy::size(connection).map(Some).map_err(failed)
}

impl SqliteEndpoint {
    /// Opens a file. One that is to be written may be new.
    pub fn open(path: &Path, access: Access) -> Result<SqliteEndpoint> {
        let cannot = |why: String| {
            // The path may be a connection string, and a site reports this error to its centre.
            let path = path.to_string_lossy();
            let message = format!("{} cannot be opened: {}", redact(&path), redact(&why));
            Error::invalid(codes::ENDPOINT_NOT_FOUND, message).hint(
                "name an existing SQLite file, or write a server's URL, such as postgres://USER@HOST/DATABASE",
            )
        };
        if access == Access::Read && !path.is_file() {
            return Err(cannot("there is no such file".into()));
        }
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_CREATE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = match access {
            Access::Read => query_only(open_to_read(path)?)?,
            Access::Write => {
                Connection::open_with_flags(path, flags).map_err(|e| cannot(e.to_string()))?
            }
        };
        let file = file_id(path).map(|id| (path.to_owned(), id));
        let endpoint = SqliteEndpoint::over(connection, format!("sqlite:{}", path.display()))?;
        Ok(SqliteEndpoint { file, ..endpoint })
    }

    /// Over a connection of one's own, such as one to a database in memory.
    pub fn over(connection: Connection, address: String) -> Result<SqliteEndpoint> {
        prepare(&connection).map_err(failed)?;
        let interrupt = Arc::new(Mutex::new(connection.get_interrupt_handle()));
        let (own, leaves, schema_cache, key_scans, unordered) = Default::default();
        Ok(SqliteEndpoint {
            address,
            file: None,
            connection,
            own,
            interrupt,
            leaves,
            schema_cache,
            key_scans,
            unordered,
        })
    }

    /// Reads by another connection from now on, and gives back the one before.
    fn read_by(&mut self, connection: Connection) -> Connection {
        *self.interrupt.lock().expect("no panic inside") = connection.get_interrupt_handle();
        std::mem::replace(&mut self.connection, connection)
    }

    fn begin_reading(&self) -> Result<Horizon> {
        // A transaction begins with its first read.
        self.connection
            .execute_batch("BEGIN; SELECT count(*) FROM sqlite_schema")
            .map_err(failed)?;
        Ok(Horizon::Serial)
    }

    /// The underlying connection.
    pub fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }
}

impl Endpoint for SqliteEndpoint {
    fn address(&self) -> &str {
        &self.address
    }

    fn engine(&self) -> Engine {
        Engine::Sqlite
    }

    fn central(&mut self) -> Option<&mut dyn Central> {
        Some(self)
    }

    fn tables(&mut self) -> Result<Vec<Table>> {
        describe::tables(&self.connection)
    }

    fn skipped(&mut self) -> Result<Vec<Skipped>> {
        describe::skipped(&self.connection)
    }

    fn virtual_tables(&mut self) -> Result<Vec<VirtualTable>> {
        describe::virtual_tables(&self.connection)
    }

    fn warnings(&mut self, tables: &[Table]) -> Result<Vec<String>> {
        // The trial creates TEMP triggers.
        if self.own.is_some() || self.connection.is_readonly(MAIN_DB).map_err(failed)? {
            return Ok(Vec::new());
        }
        index_triggers::warnings(&self.connection, tables)
    }

    fn begin(&mut self) -> Result<Horizon> {
        self.end()?;
        self.begin_reading()
    }

    fn begin_apart(&mut self) -> Result<Horizon> {
        self.end()?;
        if !snapshot_copy::blocks_writers(&self.connection).map_err(failed)? {
            return self.begin();
        }
        let copied = snapshot_copy::copy(&self.connection, BUSY);
        // Without space for a copy the file itself is read, and `snapshot_warning` says what that means.
        let Ok(copy) = copied else { return self.begin() };
        let copy = query_only(copy)?;
        prepare(&copy).map_err(failed)?;
        self.own = Some(self.read_by(copy));
        // Nobody writes to the copy, but tables are read from their pages only in a transaction.
        self.begin_reading()
    }

    fn end(&mut self) -> Result<()> {
        self.leaves.forget();
        if let Some(own) = self.own.take() {
            self.read_by(own);
        }
        if !self.connection.is_autocommit() {
            self.connection.execute_batch("ROLLBACK").map_err(failed)?;
        }
        Ok(())
    }

    fn snapshot_warning(&mut self) -> Result<Option<String>> {
        let address = &self.address;
        let is_locked = self.own.is_none()
            && snapshot_copy::blocks_writers(&self.connection).map_err(failed)?;
        Ok(is_locked.then(|| {
            format!(
                "no other program can write to {address} until this has ended, since there is no room \
                 for a copy in {}; after PRAGMA journal_mode = WAL in that file, they can",
                std::env::temp_dir().display()
            )
        }))
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        filter::check(&self.connection, plan)?;
        read::ranges(&self.connection, &mut self.unordered, plan, ranges, sink)
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        filter::check(&self.connection, plan)?;
        read::keys(&self.connection, plan, keys, sink)
    }

    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>> {
        filter::check(&self.connection, plan)?;
        let (connection, unordered) = (&self.connection, &mut self.unordered);
        self.leaves.digest(plan, ranges, bits, |ranges, sink| {
            read::ranges(connection, unordered, plan, ranges, sink)
        })
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        filter::check(&self.connection, plan)?;
        read::since(&self.connection, plan, version, strict, sink)
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        filter::check(&self.connection, plan)?;
        read::newest(&self.connection, plan)
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        if plan.filter.is_some() {
            return Ok(None);
        }
        let of_site = plan.where_clause(&[]);
        let sql = format!("SELECT count(*) FROM {}{of_site}", quoted(&plan.table));
        let count = self.connection.query_row(&sql, [], |row| row.get::<_, i64>(0));
        if count.is_err() && !collations::unknown(&self.connection, &plan.table)?.is_empty() {
            return Ok(None);
        }
        Ok(u64::try_from(count.map_err(failed)?).ok())
    }

    fn nth_key(&mut self, plan: &Plan, after: Option<&Key>, n: usize) -> Result<Option<Key>> {
        filter::check(&self.connection, plan)?;
        read::nth_key(&self.connection, &mut self.unordered, plan, after, n)
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Result<Applied> {
        Ok(self.apply_together(&[*batch])?[0])
    }

    fn apply_together(&mut self, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
        self.end()?;
        if batches.is_empty() {
            return Ok(Vec::new());
        }
        for batch in batches {
            filter::check(&self.connection, batch.plan)?;
        }
        refuse_unscoped(self, batches)?;
        apply::apply(&mut self.connection, &mut self.key_scans, batches)
    }

    fn counters(&mut self) -> Result<Vec<Counter>> {
        counters::list(&self.connection)
    }

    fn advance_counters(&mut self, counters: &[Counter]) -> Result<()> {
        self.end()?;
        let advance = |counter| counters::advance(&mut self.connection, counter);
        counters.iter().try_for_each(advance).map_err(failed)
    }

    fn identities(&mut self) -> Result<Vec<DatabaseIdentity>> {
        let file = self.own.as_ref().unwrap_or(&self.connection);
        Ok(Vec::from_iter(file.path().and_then(DatabaseIdentity::of_file)))
    }

    fn sqlite_connection(&mut self) -> Option<&mut Connection> {
        Some(&mut self.connection)
    }

    fn registry(&mut self, request: &RegistryRequest) -> Result<RegistryReply> {
        super::registry::answer(self, request)
    }

    fn state(&mut self, prefix: &str) -> Result<Vec<(String, String)>> {
        apply::state(&self.connection, prefix)
    }

    fn detailed(&mut self, tables: Vec<Table>) -> Result<Vec<Table>> {
        let detailed = |mut table: Table| {
            table.details = Some(indexes::details(&self.connection, &table.name)?);
            held_types::with_held_types(&self.connection, table)
        };
        tables.into_iter().map(detailed).collect()
    }

    fn create_statements(&self, tables: &[Table]) -> Result<Vec<String>> {
        // A reference may name a table that is not there yet.
        Ok(tables.iter().flat_map(create::create_statements).collect())
    }

    fn add_column_statement(&self, table: &str, column: &Column) -> Result<String> {
        let definition = create::column_definition(column);
        Ok(format!("ALTER TABLE {} ADD COLUMN {definition}", quoted(table)))
    }

    fn make(&mut self, tables: &[Table]) -> Result<()> {
        self.end()?;
        let mut last = None;
        let statements =
            tables.iter().inspect(|it| last = Some(*it)).flat_map(create::create_statements);
        create::run(&mut self.connection, statements).map_err(failed).map_err(|error| match last {
            Some(table) => super::ddl::refused_table(&table.name, error),
            None => error,
        })
    }

    fn add_columns(&mut self, additions: &Table) -> Result<()> {
        self.create(&create::add_columns_statements(additions))
    }

    fn add_index(&mut self, table: &str, index: &Index) -> Result<()> {
        self.end()?;
        let existing = indexes::details(&self.connection, table)?.indexes;
        if existing.iter().any(|other| other.columns == index.columns) {
            return Ok(());
        }
        self.create(&[index.statement(table, Engine::Sqlite)])
    }

    fn create(&mut self, statements: &[String]) -> Result<()> {
        self.end()?;
        create::run(&mut self.connection, statements).map_err(failed)
    }

    fn interrupt(&self) -> Interrupt {
        let handle = self.interrupt.clone();
        Box::new(move || handle.lock().expect("no panic inside").interrupt())
    }

    fn is_replaced(&self) -> bool {
        self.file.as_ref().is_some_and(|(path, id)| file_id(path) != Some(*id))
    }

    fn unordered_tables(&mut self) -> Option<&mut HashSet<String>> {
        Some(&mut self.unordered)
    }
}
