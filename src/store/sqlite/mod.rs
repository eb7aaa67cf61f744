//! A store in SQLite: a file, or a memory that looks like one.
//!
//! ```text
//!   client SQL ──► client ──► guard        what may run, and what it does
//!                    │
//!                    ▼
//!   group ───► SQLite connection ──► capture ──► spool      the hook's rows, the commit's body
//!     │                                 │
//!     ├─► ledger  ◄─────────────────────┘                   the digests, with a way back
//!     └─► log, state                                        beside the rows, in their transaction
//!
//!   apply ───► the same connection and hook: a copy moves by commits instead of by SQL
//! ```
//!
//! One struct does both, because any copy can be promoted: [`SqliteStore::serve_clients`] and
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
mod meta;
mod open;
#[cfg(test)]
mod power_loss;
#[cfg(test)]
mod random;
mod raw;
mod recount;
mod schema;
mod source;
mod store;
#[cfg(test)]
mod tests;
mod write;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rusqlite::Connection;

pub(crate) use checkpoint::{copy_without_log, position_without_log};
pub use client::statement::{Arguments, Description, ResultColumn, Statement, StatementResult};
pub use connection::Sync;
pub use meta::held::HeldCommit;
pub use source::{Files, SqliteSource};

pub use client::Row;

pub(crate) use checkpoint::{Checkpointer, LogLength};
pub(crate) use client::authorizer::{check_name, only_reads};
pub(crate) use client::functions::Context;
pub(crate) use client::quota::Room;
pub(crate) use client::reader::Reader;
pub(crate) use client::text;
pub(crate) use client::{Budget, Client, Deadline, Prepared};
pub(crate) use connection::{in_memory, open_for_others};
#[cfg(feature = "postgres")]
pub(crate) use schema::catalogue::Catalogue;
pub(crate) use schema::is_virtual_sql;
pub(crate) use write::group::{Point, broken_key};
pub(crate) use write::run::Failed;

use crate::change::{Lineage, Position, Tag};
use crate::error::Result;
use crate::store::Refusals;
use crate::store::disk::Disk;
use crate::store::ledger::Ledger;
use capture::Capture;
pub(crate) use raw::Db;
use raw::Stmt;
use schema::Schema;
use schema::sequences::Sequences;

/// The statements that every group runs.
struct Statements {
    begin: Stmt,
    commit: Stmt,
    rollback: Stmt,
    savepoint: Stmt,
    release: Stmt,
    rollback_to: Stmt,
    position: Stmt,
    write_position: Stmt,
    write_table: Stmt,
    delete_table: Stmt,
    insert_log: Stmt,
    sequences: Option<Stmt>,
}

/// A copy of one database in SQLite, with the connection that writes it.
pub struct SqliteStore {
    // Statements go before their connection, and the hooks' contexts after it: fields are dropped in
    // the order of their declaration.
    statements: Statements,
    appliers: apply::appliers::Appliers,
    pub(crate) client: Client,
    db: Db,
    connection: Connection,
    capture: Box<Capture>,
    pub(crate) deadline: Box<Deadline>,
    log_length: Box<LogLength>,
    pub(crate) context: Context,
    schema: Schema,
    ledger: Ledger,
    position: Position,
    tag: Tag,
    lineage: Lineage,
    /// `sqlite_sequence` as of the last unit; none if it must be read again.
    sequences: Option<Sequences>,
    group: Option<write::group::Group>,
    unit: Option<write::group::Unit>,
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl SqliteStore {
    /// Where the copy stands, as this handle last wrote or loaded it.
    pub fn position(&self) -> Position {
        self.position
    }

    /// The epochs, likewise.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the file lies.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The handle, for what the engine's writer does itself.
    pub(crate) fn db(&self) -> Db {
        self.db
    }

    /// From now on commits come from clients' SQL: their triggers, keys and checks are on.
    pub(crate) fn serve_clients(&self) -> Result<()> {
        connection::set_client_mode(self.db, true)
    }

    /// From now on commits come from a source: triggers, key actions and checks are off, and shadow
    /// tables may be written.
    pub(crate) fn follow(&self) -> Result<()> {
        connection::set_client_mode(self.db, false)
    }

    /// SQLite checkpoints as it likes: for copies that nobody commits to.
    pub(crate) fn checkpoint_by_itself(&self) -> Result<()> {
        self.db.execute_batch("PRAGMA wal_autocheckpoint = 4000")
    }

    /// From now on what another store refuses fails here, statement by statement.
    pub(crate) fn refuse_what(&mut self, refusals: Arc<dyn Refusals>) {
        self.capture.set_refusals(self.db, refusals, &self.schema);
    }

    /// The last version at which the rows were recounted and agreed.
    pub(crate) fn verified(&self) -> Result<crate::change::Version> {
        Ok(meta::state::position(self.db)?.verified)
    }

    /// Whether a commit is synced before it is reported.
    pub(crate) fn set_sync(&self, sync: Sync) -> Result<()> {
        connection::set_sync(self.db, sync)
    }
}
