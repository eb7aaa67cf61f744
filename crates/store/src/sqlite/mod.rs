//! A store in a SQLite file, on disk or in memory.
//!
//! ```text
//!   a client's SQL ──► write ─┐                        ┌─► the commit's body ─┐
//!                             ├─► SQLite ──► capture ──┤                      ├─► meta
//!   a commit ────────► apply ─┘                        └─► the digests ───────┘
//! ```
//!
//! | module | purpose |
//! | --- | --- |
//! | [`open`], [`store`], [`source`] | opens the store; implements `Store` and `Source` |
//! | [`mod@write`] | makes commits: groups, units and statements |
//! | [`apply`] | applies and undoes commits; loads a full copy |
//! | [`capture`] | records row changes and sums digests |
//! | [`client`] | classifies, authorizes and runs clients' SQL |
//! | [`meta`] | Syncline's own tables: position, log, held commits, responses |
//! | [`schema`] | table shapes, keys and schema steps |
//! | [`recount`], [`checkpoint`] | recomputes digests; checkpoints the WAL |
//! | [`wal_index`] | notices that the `-shm` file was removed |
//! | [`disk_space`] | keeps the WAL from filling a disk for good; the folder of temporary files |
//! | [`statistics`] | keeps the query planner's statistics current |
//! | [`vacuum`] | gives free pages back |
//! | [`export`], [`revert`] | copies for backups; commits the difference to such a copy |
//! | [`page_copy`] | writes a `copy_file` |
//! | [`plain_file`], [`left_out`] | removes Syncline's tables from a copy; names what a mirror's copy lacks |
//! | [`watch`], [`mirror`] | reads what an application writes to its own file; writes that to a copy |
//! | [`merge_tables`] | shows the open unit to the rules of merging |
//! | [`expression`], [`row_lookup`] | evaluates merge rules; finds the rows that a held transaction meets |
//! | [`connection`], [`raw`], [`codes`] | wraps SQLite's C interface |
//!
//! One struct both writes and applies, because any copy can be promoted: [`SqliteStore::serve_clients`] and
//! [`SqliteStore::follow`] switch between them.
//!
//! Left out: SQLite's sessions (they cost more than the hook and silently replace it), ATTACH, and
//! writing from more than one connection.

mod apply;
mod capture;
mod checkpoint;
mod client;
mod codes;
pub mod connection;
mod disk_space;
mod export;
mod expression;
mod left_out;
mod merge_tables;
mod meta;
mod mirror;
mod open;
mod page_copy;
mod plain_file;
#[cfg(test)]
mod power_loss;
#[cfg(test)]
mod random;
pub mod raw;
mod recount;
mod revert;
mod row_lookup;
mod schema;
mod snapshot_log;
pub mod source;
mod statistics;
mod store;
#[cfg(test)]
mod tests;
mod vacuum;
mod wal_index;
pub mod watch;
mod write;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use syncline_base::change::{Lineage, Object, Position, Tag, Version};
use syncline_base::error::Result;

pub use checkpoint::{copy_without_log, position_without_log};
pub use client::statement::{Arguments, Description, ResultColumn, Statement, StatementResult};
pub use connection::Sync;
pub use meta::held::HeldCommit;
pub use mirror::invalid_text::is_exact_in_file;
pub use source::{Files, SqliteSource, lineage_if_blank};

pub use client::Row;

pub(crate) use checkpoint::WalLength;
pub use checkpoint::{Backlog, Checkpointer};
pub(crate) use client::Deadline;
pub use client::IsAbandoned;
pub use client::authorizer::{check_name, only_reads};
pub use client::chance::Chance;
pub use client::functions::Context;
pub use client::functions::LostCounters;
pub use client::pragmas::PragmaRule;
pub use client::quota::ResultQuota;
pub use client::reader::ReadConnection;
pub use client::{Budget, Prepared, StatementRunner, outline, text};
pub use connection::{in_memory, open_for_others};
pub use disk_space::set_temporary_directory;
pub use expression::Evaluator;
pub use left_out::{Inexact, inexact_objects};
pub use mirror::notes::MirrorForm;
pub use page_copy::is_foreign_file;
pub use plain_file::PlainFile;
pub use revert::{NextPart, RevertPlan, TableSelection};
pub use row_lookup::{Clash, RowLookup};
pub use schema::catalogue::Catalogue;
pub use schema::is_virtual_sql;
pub use schema::layout::layout_columns;
pub use schema::logged::LoggedSchema;
pub use snapshot_log::SnapshotLog;
pub use vacuum::CHECKPOINT_TRIES;
pub use wal_index::WalIndex;
pub use write::generated_keys::GeneratedKeys;
pub use write::group::{Point, broken_key};
pub use write::key_order::{Footprint, Tick, Ticks};
pub use write::run::{Draws, StatementFailure};
pub use write::writer_share::{SchemaRefusal, WriterShare, refusals_of_file};

use crate::Refusals;
use crate::disk::Disk;
use crate::ledger::Ledger;
use capture::Capture;
pub use raw::Db;
use raw::RawStatement;
use schema::Schema;
use schema::sequences::Sequences;
pub use source::in_snapshot;

/// The statements that every group runs.
struct GroupStatements {
    begin: RawStatement,
    commit: RawStatement,
    rollback: RawStatement,
    savepoint: RawStatement,
    release: RawStatement,
    rollback_to: RawStatement,
    position: RawStatement,
    schema_cookie: RawStatement,
    write_position: RawStatement,
    write_table: RawStatement,
    delete_table: RawStatement,
    insert_log: RawStatement,
    requests: Option<meta::request_statements::RequestStatements>,
    sequences: schema::sequences::SequenceStatements,
}

/// What [`statistics`] keeps between its rounds.
#[derive(Default)]
struct StatisticsWork {
    /// How many rows the planner takes each table to have; none if that must be read again. A table with a new index
    /// is left out.
    believed: Option<HashMap<String, u64>>,
    due: BTreeSet<String>,
    running: Option<statistics::measure::Measurement>,
    paused_until: Option<Instant>,
}

/// What [`schema::drift`] knows of another program's schema change.
struct Drift {
    /// The schema that the commits give. None if only the digest shows a difference.
    committed: Option<Vec<Object>>,
    found: Vec<Object>,
    /// Other copies might be unable to apply even a change of rows, or the wrong triggers would fire.
    blocks_writes: bool,
    findings: Vec<String>,
}

/// A copy of one database in SQLite, with the connection that writes it.
pub struct SqliteStore {
    // Fields drop in declaration order: statements before their connection, the hooks' contexts after it.
    statistics: StatisticsWork,
    statements: GroupStatements,
    appliers: apply::appliers::Appliers,
    rows: Box<write::keyed_table::RowAccess>,
    /// Set while this copy is one of many writers.
    pub writer_share: Option<WriterShare>,
    pub reservations: write::generated_keys::Reservations,
    pub client: StatementRunner,
    db: Db,
    connection: Connection,
    capture: Box<Capture>,
    pub key_order: write::key_order::KeyOrder,
    pub deadline: Box<Deadline>,
    wal_length: Box<WalLength>,
    pub context: Context,
    schema: Schema,
    /// Set while `schema` is not the one that the commits give.
    drift: Option<Drift>,
    /// The schema cookie at the start of the last group.
    checked_cookie: Option<i64>,
    ledger: Ledger,
    position: Position,
    tag: Tag,
    lineage: Lineage,
    /// `sqlite_sequence` as of the last unit; none if it must be read again.
    sequences: Option<Sequences>,
    /// The old and the new name of each parent that was renamed since this store was opened.
    renamed_parents: Vec<(String, String)>,
    /// No held commit has a later version; none if it must be read again.
    newest_held: Option<Version>,
    releases_held: bool,
    size: write::size_account::SizeAccount,
    /// Whether large commits are stored compressed.
    pub compresses_log: bool,
    /// An applied commit has asked for a [`vacuum`](Self::vacuum).
    pub is_vacuum_due: bool,
    /// An applied commit has asked to drop the log up to this version.
    pub compaction_due: Option<Version>,
    /// The tables that applied commits have dropped since [`take_dropped_parents`](Self::take_dropped_parents).
    applied_drops: std::collections::BTreeSet<String>,
    group: Option<write::group::OpenGroup>,
    unit: Option<write::group::OpenUnit>,
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl SqliteStore {
    /// The position as this handle last wrote or loaded it.
    pub fn position(&self) -> Position {
        self.position
    }

    /// The lineage as this handle last wrote or loaded it.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The disk that holds the file.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub fn db(&self) -> Db {
        self.db
    }

    /// Switches to running clients' SQL, with triggers, foreign keys and checks on.
    pub fn serve_clients(&self) -> Result<()> {
        connection::set_client_mode(self.db, true)
    }

    /// Switches to applying commits: triggers, foreign keys and checks are off, and shadow tables are writable.
    pub fn follow(&self) -> Result<()> {
        connection::set_client_mode(self.db, false)
    }

    /// Makes statements fail if the backing store would refuse their changes.
    pub fn set_refusals(&mut self, refusals: Arc<dyn Refusals>) {
        self.capture.set_refusals(self.db, refusals, &self.schema);
    }

    /// The last version at which the rows were recounted and agreed.
    pub fn verified(&self) -> Result<syncline_base::change::Version> {
        Ok(meta::state::position(self.db)?.verified)
    }

    /// Leaves everything in the main file, so that it can be moved. Fails if another connection has it open.
    pub fn close_without_log(mut self) -> Result<()> {
        self.statistics.running = None;
        self.wait_for_checkpoint();
        self.db.execute_batch("PRAGMA journal_mode = DELETE")
    }

    /// Whether a group waits for another process's lock on the file, or fails at once.
    pub fn set_waits_for_locks(&self, waits: bool) {
        let timeout = if waits { connection::BUSY } else { Duration::ZERO };
        self.connection.busy_timeout(timeout).expect("an open connection takes any timeout");
    }

    pub fn set_sync(&self, sync: Sync) -> Result<()> {
        connection::set_sync(self.db, sync)
    }
}
