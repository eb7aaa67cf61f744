//! Endpoints: what `diff` and `sync` need of any database.
//!
//! ```text
//!   describe ─▶ Table ─┐
//!                      ├─ agree ─▶ Plan A, Plan B      one type for each pair of columns
//!   describe ─▶ Table ─┘
//!
//!   read    Plan, ranges ─▶ (key, row), (key, row), …  ascending, canonical bytes
//!   digest  Plan, ranges ─▶ chunks: where each ends, how many rows, their digest
//!   apply   rows to be so, keys to be gone, a state    one transaction, or none of it
//! ```
//!
//! The interface is narrower than a store's: there is no log, no fence, and nothing of ours on a database that is only
//! read. What makes two engines comparable is the canonical form ([`canon`]): each endpoint renders its rows under the
//! types agreed for the pair, so that equal rows are equal bytes and keys compare as bytes. Everything above works on
//! these bytes and knows no engine.
//!
//! Chunk boundaries depend on the keys' hashes ([`chunk`]). Both sides find them independently in one scan, and only
//! ranges that differ are read again.
//!
//! # What is left out
//!
//! Schema beyond what [`ddl`] carries: views and permissions are neither compared nor made. Ranges are of
//! keys, never of versions, except for [`Endpoint::since`].

pub mod agree;
pub mod canon;
pub mod chunk;
#[cfg(test)]
pub(crate) mod conformance;
mod counter;
pub mod ddl;
pub(crate) mod digests;
mod early_stop;
mod engine;
pub(crate) mod exact;
pub(crate) mod hex_key;
pub mod http;
pub mod identity;
#[cfg(any(feature = "mysql", feature = "postgres"))]
mod key_span;
pub mod memory;
#[cfg(feature = "mysql")]
pub mod mysql;
pub mod open;
pub(crate) mod order;
#[cfg(any(feature = "mysql", feature = "postgres"))]
mod page;
pub(crate) mod plan;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod registry;
#[cfg(any(feature = "mysql", feature = "postgres"))]
mod short;
pub mod site;
mod skipped;
pub(crate) mod sort;
pub mod sqlite;
pub mod survey;
pub(crate) mod suspect;
pub mod table;
#[cfg(test)]
mod tests;
pub(crate) mod texts;
pub(crate) mod version;
mod virtual_table;
pub mod watch;
pub mod wire;

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

pub use chunk::{Chunk, Range};
pub use counter::Counter;
pub(crate) use early_stop::{reached_end, stop_reading};
pub use engine::Engine;
use identity::DatabaseIdentity;
pub use plan::{Plan, PlannedColumn};
pub(crate) use registry::request::{RegistryReply, RegistryRequest};
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(crate) use short::short;
pub use skipped::{Skipped, SkippedKind};
pub use survey::{Probe, Summary};
pub use table::{Column, ForeignKey, OnDelete, Table, Type};
pub use virtual_table::VirtualTable;

/// A row's key as canonical bytes, which compare as keys do.
pub type Key = Vec<u8>;
/// A row as canonical bytes: equal rows are equal bytes.
pub type Row = Vec<u8>;
/// See [`Endpoint::large_objects`].
pub type LargeObjects = std::collections::BTreeMap<u32, Option<String>>;
/// Takes rows one after another: key and row.
pub type Sink<'a> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'a;

/// When a snapshot was taken, as its engine counts transactions.
///
/// A row that is committed later may have a version below the newest that the snapshot shows. Once every
/// transaction that was open then has ended, nothing below can come any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Horizon {
    /// One writer at a time: what commits later has been begun later.
    Serial,
    /// PostgreSQL's `pg_current_snapshot`: the oldest transaction that is still open, and the first one that
    /// had not begun.
    Transactions {
        /// All below it have ended.
        xmin: u64,
        /// All from here on are invisible.
        xmax: u64,
    },
    /// The engine does not report open transactions, so only elapsed time counts.
    Untold,
}

/// The changes that [`Endpoint::apply`] makes atomically.
#[derive(Debug, Clone, Copy)]
pub struct Batch<'a> {
    /// The table, as this side has it.
    pub plan: &'a Plan,
    /// Rows to insert or update. Equal rows are not touched.
    pub puts: &'a [(Key, Row)],
    /// Keys that must not be there.
    pub deletes: &'a [Key],
    /// Entries of the state: a name, and its new value, or none to remove it.
    pub state: &'a [(String, Option<String>)],
}

#[cfg(any(feature = "postgres", feature = "mysql"))]
impl Batch<'_> {
    /// Whether the batch changes a site's rows. Such a batch fails quickly on a lock, because other sites may need its
    /// connection. The site waits and retries.
    pub(crate) fn has_site_rows(&self) -> bool {
        self.plan.site.is_some() && self.puts.len() + self.deletes.len() > 0
    }
}

/// How many rows were written, and how.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// Rows that were not there.
    pub inserted: u64,
    /// Rows that were there and differed.
    pub updated: u64,
    /// Rows that were already equal.
    pub equal: u64,
    /// Rows that were there and had to go.
    pub deleted: u64,
}

impl Applied {
    /// How many rows it changed.
    pub fn written(&self) -> u64 {
        self.inserted + self.updated + self.deleted
    }
}

impl std::ops::AddAssign for Applied {
    fn add_assign(&mut self, more: Applied) {
        self.inserted += more.inserted;
        self.updated += more.updated;
        self.equal += more.equal;
        self.deleted += more.deleted;
    }
}

/// The n-th key (1 is the first) that is read; nothing is read behind it.
fn nth_of(n: usize, read: impl FnOnce(&mut Sink<'_>) -> Result<()>) -> Result<Option<Key>> {
    let (mut left, mut nth) = (n, None);
    if n == 0 {
        return Ok(None);
    }
    let read = read(&mut |key, _| {
        left -= 1;
        if left > 0 {
            return Ok(());
        }
        nth = Some(key.to_vec());
        Err(stop_reading())
    });
    reached_end(read).map(|_| nth)
}

/// What went over a connection since it was opened; zero where there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes in both directions.
    pub bytes: u64,
    /// Requests that were answered.
    pub round_trips: u64,
}

/// Ends what an endpoint is at work on, from another thread.
pub type Interrupt = Box<dyn Fn() + Send + Sync>;

/// A database that is compared, read from, or written to.
///
/// # What an implementation owes
///
/// - Between [`begin`](Self::begin) and [`end`](Self::end) all reads see one state, where the engine can.
/// - [`read`](Self::read) gives keys in ascending order of their bytes, whatever collation the engine sorts by.
/// - Two endpoints give equal bytes for rows that are equal under the plan, and different ones otherwise.
/// - [`apply`](Self::apply) is one transaction. It never touches a row that is neither put nor deleted: an engine's
///   REPLACE, which removes rows in the way, must not be used, and a cascade that would reach further refuses the
///   batch. A batch that fails leaves nothing behind. Of equal rows without a key, a delete takes the one with its
///   number if it exists, so the caller deletes them in descending order.
/// - Two rows of which the keys are one under the agreed types are refused by whatever reads both
///   (`KEYS_COLLIDE`), never handed over.
/// - The error's kind gives the cause: `Kind::Invalid` (`ROW_REFUSED` and relatives) is a bad row, `Kind::Behind`
///   (`PARENT_MISSING`, `VALUE_TAKEN`) a row that waits for another, and `Kind::Unavailable` and `Kind::Retry` are
///   transient.
/// - Nothing is created or written but by `apply` and `create`.
pub trait Endpoint: Send {
    /// As it may be printed: without secrets.
    fn address(&self) -> &str;

    /// What kind of database.
    fn engine(&self) -> Engine;

    /// Whether this is a gateway or node of 0.5.0. Both sides then read every column in its
    /// [old form](Column::old_form).
    fn needs_old_forms(&self) -> bool {
        false
    }

    /// The site to whose rows this endpoint is limited, if any.
    fn site(&self) -> Option<&site::Site> {
        None
    }

    /// This endpoint as a central database; `None` if it would ignore [`Plan::site`].
    fn central(&mut self) -> Option<&mut dyn site::Central> {
        None
    }

    /// All tables that can be compared, by name.
    fn tables(&mut self) -> Result<Vec<Table>>;

    /// What else had rows when `tables` was called, and cannot be compared: views, for instance.
    fn skipped(&mut self) -> Result<Vec<Skipped>> {
        Ok(Vec::new())
    }

    /// Describes the virtual tables among [`skipped`](Self::skipped), if the endpoint can.
    fn virtual_tables(&mut self) -> Result<Vec<VirtualTable>> {
        Ok(Vec::new())
    }

    /// Begins a consistent view for the reads that follow; one that was begun before ends.
    fn begin(&mut self) -> Result<Horizon>;

    /// Like `begin`, for long reads. If readers block writers, it reads a copy.
    fn begin_apart(&mut self) -> Result<Horizon> {
        self.begin()
    }

    /// Ends the snapshot.
    fn end(&mut self) -> Result<()>;

    /// The rows whose keys lie in the ranges, which ascend and do not overlap.
    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()>;

    /// The rows with these keys, in any order; keys that are not there are passed over. The plan's key need not be
    /// unique here: `sync --log` finds rows by their foreign keys.
    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()>;

    /// For each range its chunks: see [`chunk`]. `bits` 64 or more: one chunk for the range.
    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>>;

    /// The rows whose version is at least (`strict`: above) this one, an encoded key of one value, in the order that
    /// the engine gives them, which is ascending unless they are spelled in several ways; all rows with a
    /// version, if none is given. What counts as one: see [`version`].
    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()>;

    /// The highest version, as an encoded key of one value; none if no row has one.
    fn newest(&mut self, plan: &Plan) -> Result<Option<Vec<u8>>>;

    /// How many rows there are, if the engine counts them sooner than it reads them.
    fn count(&mut self, _plan: &Plan) -> Result<Option<u64>> {
        Ok(None)
    }

    /// The key of the n-th row (1 is the first) after a key; none if there are fewer.
    ///
    /// An engine that can find it without reading every row should.
    fn nth_key(&mut self, plan: &Plan, after: Option<&Key>, n: usize) -> Result<Option<Key>> {
        let range = [Range { after: after.cloned(), upto: None }];
        nth_of(n, |sink| self.read(plan, &range, sink))
    }

    /// Reads the rows after a key in order, at least one and at most `n`. Returns the last key, or `None` if the read has
    /// reached the table's end.
    fn read_next(
        &mut self,
        plan: &Plan,
        after: Option<&Key>,
        n: usize,
        sink: &mut Sink<'_>,
    ) -> Result<Option<Key>> {
        read_in_two_steps(self, plan, after, n, sink)
    }

    /// Drops the indexes with which `make` has given these tables the order of their keys.
    fn drop_order_indexes(&mut self, _tables: &[String]) -> Result<()> {
        Ok(())
    }

    /// Answers small questions about many tables, in their order. A remote endpoint sends them together.
    fn survey(&mut self, probes: &[Probe<'_>]) -> Result<Vec<Summary>> {
        probes.iter().map(|probe| survey::answer(self, probe)).collect()
    }

    /// Writes the rows and the state in one transaction.
    fn apply(&mut self, batch: &Batch<'_>) -> Result<Applied>;

    /// Writes all batches in their order and in one transaction. Each batch must have a table.
    fn apply_together(&mut self, _batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
        Err(unsupported(self.address(), "write several tables in one transaction"))
    }

    /// Sends pieces of a large row ahead of its [`apply`](Self::apply), until all have arrived or `until` has passed. It
    /// sends at least one piece, and other calls may run before the next. Returns how many bytes of the row have
    /// arrived, which is fewer than before if the gateway has lost them.
    ///
    /// Once the row is complete, the next `apply` refers to it instead of sending it. If the gateway has lost the row by
    /// then, that `apply` writes nothing and fails with `Kind::Retry`.
    ///
    /// `None` means that `apply` must send the row: the endpoint takes no uploads, or has no room for this one.
    fn upload(&mut self, _row: &[u8], _until: std::time::Instant) -> Result<Option<u64>> {
        Ok(None)
    }

    /// The state entries with this prefix; empty if none were ever saved.
    fn state(&mut self, prefix: &str) -> Result<Vec<(String, String)>>;

    /// Adds what another endpoint's [`create_statements`](Self::create_statements) needs: the tables' DDL, and the
    /// narrowest types that their rows allow.
    fn detailed(&mut self, tables: Vec<Table>) -> Result<Vec<Table>> {
        Ok(tables)
    }

    /// The statements that would make tables like these, in an order that works.
    fn create_statements(&self, tables: &[Table]) -> Result<Vec<String>>;

    /// The statement that would add a column like this one.
    fn add_column_statement(&self, table: &str, column: &Column) -> Result<String>;

    /// Creates tables like these, atomically if the engine has transactional DDL. An error names the refused table.
    fn make(&mut self, tables: &[Table]) -> Result<()> {
        let statements = self.create_statements(tables)?;
        self.create(&statements)
    }

    /// Adds columns to an existing table. `additions` has that table's name, and only the new columns.
    fn add_columns(&mut self, additions: &Table) -> Result<()> {
        let mut statements = Vec::new();
        for column in &additions.columns {
            let nullable = Column { not_null: false, ..column.clone() };
            statements.push(self.add_column_statement(&additions.name, &nullable)?);
        }
        self.create(&statements)
    }

    /// Creates a plain index, unless the table already has one on the same columns.
    fn add_index(&mut self, _table: &str, _index: &table::Index) -> Result<()> {
        Err(unsupported(self.address(), "add indexes to existing tables")
            .hint("create the index in the database itself"))
    }

    /// Runs DDL from `create_statements` or `add_column_statement`. A gateway refuses this and only offers `make`.
    fn create(&mut self, statements: &[String]) -> Result<()>;

    /// The DDL that the server is running for other sessions of Syncline. It may go on after its sync has ended.
    fn running_ddl(&mut self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Unavoidable side effects of writing these tables, such as triggers.
    ///
    /// An endpoint with a [`site`](Self::site) fails if a table of one of these names cannot keep sites apart.
    fn warnings(&mut self, _tables: &[Table]) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Reads or changes the records of the sites that sync into this database. It ends an open snapshot.
    fn registry(&mut self, _request: &RegistryRequest) -> Result<RegistryReply> {
        Err(unsupported(self.address(), "keep records of sites"))
    }

    /// Text that tells this database on its running server from any copy of it. It may change when the server restarts.
    fn server_instance(&mut self) -> Result<Option<String>> {
        Ok(None)
    }

    /// The time by the database's own clock, in seconds of Unix time. A file has this machine's clock.
    fn current_time(&mut self) -> Result<u64> {
        let since_1970 = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        Ok(since_1970.map_or(0, |since| since.as_secs()))
    }

    /// Identifies this database, and for a mirror also the application's file. Empty if the endpoint cannot tell.
    fn identities(&mut self) -> Result<Vec<DatabaseIdentity>> {
        let identity = match self.sqlite_connection() {
            Some(connection) => connection.path().and_then(DatabaseIdentity::of_file),
            None => self.server_instance()?.map(|instance| DatabaseIdentity::new(&instance, "")),
        };
        Ok(Vec::from_iter(identity))
    }

    /// Whether the user has chosen PostgreSQL's `search_path` in the address.
    fn url_names_schema(&self) -> bool {
        false
    }

    /// A warning if the snapshot blocks other programs.
    fn snapshot_warning(&mut self) -> Result<Option<String>> {
        Ok(None)
    }

    /// Whether rows come to this process to be hashed, and not their digests.
    fn sends_every_row(&self) -> bool {
        true
    }

    /// A handle that aborts the running call; a no-op where that is impossible.
    fn interrupt(&self) -> Interrupt {
        Box::new(|| {})
    }

    /// Limits the network traffic, or lifts the limit. Returns false if the endpoint has no connection that it can limit.
    fn limit_rate(&mut self, _bytes_per_second: Option<u64>) -> bool {
        false
    }

    /// The tables whose keys the engine returned out of order, and which the endpoint therefore sorts itself. A gateway
    /// shares these names between its connections, because a retry may run on another connection.
    fn unordered_tables(&mut self) -> Option<&mut std::collections::HashSet<String>> {
        None
    }

    /// Whether the endpoint's file was removed or replaced after it was opened.
    fn is_replaced(&self) -> bool {
        false
    }

    /// All sequences and auto-increment counters. Call it outside a snapshot.
    fn counters(&mut self) -> Result<Vec<Counter>> {
        Err(unsupported(self.address(), "list counters"))
    }

    /// Moves counters forward to these values, never back. A counter that cannot take its value may stay as it is, so
    /// the caller reads the counters again.
    fn advance_counters(&mut self, _counters: &[Counter]) -> Result<()> {
        Err(unsupported(self.address(), "move counters"))
    }

    /// PostgreSQL's large objects by their OIDs, with a hash of each one's contents if that is wanted and the user may read
    /// them. A gateway shows none.
    fn large_objects(&mut self, _with_hashes: bool) -> Result<LargeObjects> {
        Ok(LargeObjects::new())
    }

    /// The connection of a local SQLite database, on which a node reads its log in the endpoint's snapshot.
    fn sqlite_connection(&mut self) -> Option<&mut rusqlite::Connection> {
        None
    }

    /// What went over the wire.
    fn traffic(&self) -> Traffic {
        Traffic::default()
    }
}

/// The error of a method that an endpoint lacks, such as a site's view or a stand-in for A.
fn unsupported(address: &str, action: &str) -> Error {
    Error::invalid(codes::NOT_HERE, format!("{address} does not {action}"))
}

/// Finds the page's end first, which reads each key twice.
fn read_in_two_steps<E: Endpoint + ?Sized>(
    end: &mut E,
    plan: &Plan,
    after: Option<&Key>,
    n: usize,
    sink: &mut Sink<'_>,
) -> Result<Option<Key>> {
    let range = Range { after: after.cloned(), upto: end.nth_key(plan, after, n)? };
    end.read(plan, std::slice::from_ref(&range), sink)?;
    Ok(range.upto)
}
