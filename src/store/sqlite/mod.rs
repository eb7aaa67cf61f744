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
mod connection;
mod disk_space;
mod export;
mod expression;
mod left_out;
mod meta;
mod mirror;
mod open;
mod page_copy;
mod plain_file;
#[cfg(test)]
mod power_loss;
#[cfg(test)]
pub(crate) mod random;
mod raw;
mod recount;
mod revert;
mod row_lookup;
mod schema;
mod snapshot_log;
mod source;
mod statistics;
mod store;
#[cfg(test)]
pub(crate) mod tests;
mod vacuum;
mod wal_index;
pub(crate) mod watch;
mod write;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::Connection;

pub(crate) use checkpoint::{copy_without_log, position_without_log};
pub use client::statement::{Arguments, Description, ResultColumn, Statement, StatementResult};
pub use connection::Sync;
pub use meta::held::HeldCommit;
pub(crate) use mirror::invalid_text::is_exact_in_file;
pub use source::{Files, SqliteSource};

pub use client::Row;

pub(crate) use checkpoint::{Backlog, Checkpointer, WalLength};
pub(crate) use client::IsAbandoned;
pub(crate) use client::authorizer::{check_name, only_reads};
pub(crate) use client::chance::Chance;
pub(crate) use client::functions::Context;
pub(crate) use client::functions::LostCounters;
pub(crate) use client::pragmas::PragmaRule;
pub(crate) use client::quota::ResultQuota;
pub(crate) use client::reader::ReadConnection;
pub(crate) use client::{Budget, Deadline, Prepared, StatementRunner, outline, text};
pub(crate) use connection::{in_memory, open_for_others};
pub(crate) use disk_space::set_temporary_directory;
pub(crate) use expression::Evaluator;
pub(crate) use left_out::{Inexact, inexact_objects};
pub(crate) use mirror::notes::MirrorForm;
pub(crate) use page_copy::is_foreign_file;
pub(crate) use plain_file::PlainFile;
pub(crate) use revert::{NextPart, RevertPlan, TableSelection};
pub(crate) use row_lookup::{Clash, RowLookup};
pub(crate) use schema::catalogue::Catalogue;
pub(crate) use schema::is_virtual_sql;
pub(crate) use schema::layout::layout_columns;
pub(crate) use schema::logged::LoggedSchema;
pub(crate) use snapshot_log::SnapshotLog;
pub(crate) use vacuum::CHECKPOINT_TRIES;
pub(crate) use wal_index::WalIndex;
pub(crate) use write::generated_keys::GeneratedKeys;
pub(crate) use write::group::{Point, broken_key};
pub(crate) use write::key_order::{Footprint, Tick, Ticks};
pub(crate) use write::run::{Draws, StatementFailure};
pub(crate) use write::writer_share::{SchemaRefusal, WriterShare, refusals_of_file};

use crate::change::{Lineage, Object, Position, Tag, Version};
use crate::error::Result;
use crate::store::Refusals;
use crate::store::disk::Disk;
use crate::store::ledger::Ledger;
use capture::Capture;
pub(crate) use raw::Db;
use raw::RawStatement;
use schema::Schema;
use schema::sequences::Sequences;
pub(crate) use source::in_snapshot;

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
    pub(crate) writer_share: Option<WriterShare>,
    pub(crate) reservations: write::generated_keys::Reservations,
    pub(crate) client: StatementRunner,
    db: Db,
    connection: Connection,
    capture: Box<Capture>,
    pub(crate) key_order: write::key_order::KeyOrder,
    pub(crate) deadline: Box<Deadline>,
    wal_length: Box<WalLength>,
    pub(crate) context: Context,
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
    pub(crate) compresses_log: bool,
    /// An applied commit has asked for a [`vacuum`](Self::vacuum).
    pub(crate) is_vacuum_due: bool,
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

    pub(crate) fn db(&self) -> Db {
        self.db
    }

    /// Switches to running clients' SQL, with triggers, foreign keys and checks on.
    pub(crate) fn serve_clients(&self) -> Result<()> {
        connection::set_client_mode(self.db, true)
    }

    /// Switches to applying commits: triggers, foreign keys and checks are off, and shadow tables are writable.
    pub(crate) fn follow(&self) -> Result<()> {
        connection::set_client_mode(self.db, false)
    }

    /// Makes statements fail if the backing store would refuse their changes.
    pub(crate) fn set_refusals(&mut self, refusals: Arc<dyn Refusals>) {
        self.capture.set_refusals(self.db, refusals, &self.schema);
    }

    /// The last version at which the rows were recounted and agreed.
    pub(crate) fn verified(&self) -> Result<crate::change::Version> {
        Ok(meta::state::position(self.db)?.verified)
    }

    /// Leaves everything in the main file, so that it can be moved. Fails if another connection has it open.
    pub(crate) fn close_without_log(mut self) -> Result<()> {
        self.statistics.running = None;
        self.wait_for_checkpoint();
        self.db.execute_batch("PRAGMA journal_mode = DELETE")
    }

    /// Whether a group waits for another process's lock on the file, or fails at once.
    pub(crate) fn set_waits_for_locks(&self, waits: bool) {
        let timeout = if waits { connection::BUSY } else { Duration::ZERO };
        self.connection.busy_timeout(timeout).expect("an open connection takes any timeout");
    }

    pub(crate) fn set_sync(&self, sync: Sync) -> Result<()> {
        connection::set_sync(self.db, sync)
    }
}
