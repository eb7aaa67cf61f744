//! Where rows, log and position are kept.
//!
//! A store is a copy of one database: its rows, the log of its commits, and its position. All three move together or
//! not at all, so a commit that is delivered twice has no second effect, and a copy never claims more than it has.
//!
//! | store | rows and log live |
//! | --- | --- |
//! | [`sqlite`] on [`disk::NativeDisk`] | in a SQLite file in WAL mode |
//! | [`sqlite`] on [`vfs::MemoryDisk`] | in memory, by the same code: the VFS is all that differs |
//! | `postgres` | in a schema of a PostgreSQL database, as ordinary typed tables |
//!
//! Left out: a store that keeps rows without a log. Every replica can feed others, and any can be
//! promoted, because they are all alike.

#![cfg_attr(not(feature = "postgres"), allow(dead_code, reason = "that feature uses the rest"))]

pub mod adoption;
pub mod answers;
#[cfg(test)]
mod conformance;
pub mod disk;
pub mod disk_watch;
pub mod frames;
mod history;
mod inverse;
mod ledger;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod sqlite;
mod trim;
pub mod vfs;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::{
    Chain, Commit, DatabaseDigest, Epoch, Holder, Lineage, Object, Position, SchemaStep, Standing,
    TableShape, Tag, Timestamp, ValueRef, Version,
};
use syncline_base::error::Result;

use adoption::{Adoption, Traces};
use answers::StoredResponse;
pub use history::each_part;
pub use trim::Trimmed;

/// Gives a part of a large commit's body, from 0.
pub type Parts<'a> = &'a mut dyn FnMut(&Commit, u32) -> Result<Vec<u8>>;

/// One piece of a snapshot, in the order a copy needs them: each table before its rows, everything
/// else after all rows.
#[derive(Debug, Clone, Copy)]
pub enum SnapshotItem<'a> {
    /// A schema object.
    Object(&'a Object),
    /// A row of the table last given: its rowid if it has no usable key, and its stored values.
    Row {
        /// The table.
        table: &'a str,
        /// The key of a table that has no usable one.
        rowid: Option<i64>,
        /// The stored columns, in declared order.
        values: &'a [ValueRef<'a>],
    },
    /// An entry of `sqlite_sequence`.
    Sequence(&'a str, i64),
    /// `user_version` or `application_id`.
    Setting(&'a str, i64),
}

/// How a SQLite file stores its texts. SQL can see their bytes (`hex`, `CAST(… AS BLOB)`), so the copies store
/// them alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Encoding {
    /// The encoding of files that Syncline creates, and of servers.
    #[default]
    Utf8,
    /// UTF-16, low byte first.
    Utf16Le,
    /// UTF-16, high byte first.
    Utf16Be,
}

/// What a copy can be fed from: the reading half of a store.
pub trait Source: Send {
    /// How a copy in SQLite has to store texts.
    fn encoding(&mut self) -> Result<Encoding> {
        Ok(Encoding::Utf8)
    }

    /// Reads the current metadata, including changes by other processes.
    fn standing(&mut self) -> Result<Standing>;

    /// The digests as they are kept up to date by every commit.
    fn digests(&mut self) -> Result<DatabaseDigest>;

    /// The schema that the commits give, if the source records it apart from its tables. The default has none.
    fn recorded_schema(&mut self) -> Result<Option<Vec<Object>>> {
        Ok(None)
    }

    /// The commits after `version`, at most about `bytes` of them, but at least one if there is one.
    fn after(&mut self, version: Version, bytes: usize) -> Result<Vec<Commit>>;

    /// A part of a large commit's body.
    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>>;

    /// The chain at `version`, if the log reaches it.
    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>>;

    /// The first version whose commit the log has.
    fn oldest(&mut self) -> Result<Option<Version>>;

    /// Streams the schema and all rows in one read transaction, and returns the metadata as of that transaction.
    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing>;

    /// Streams the stored responses up to `end`, the version of a [`snapshot`](Self::snapshot). The default has none.
    fn answers(
        &mut self,
        _end: Version,
        _each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        Ok(())
    }
}

/// A copy of one database.
///
/// Each method states what an implementation must guarantee. A new store must pass the suite in `conformance`.
pub trait Store: Source {
    /// The position as this handle last wrote or loaded it.
    fn position(&self) -> Position;

    /// The lineage as this handle last wrote or loaded it.
    fn lineage(&self) -> &Lineage;

    /// Fails with `FENCED` unless the stored position is the one this handle last saw.
    fn confirm(&mut self) -> Result<()>;

    /// Computes the digests from all stored rows, as an independent check of [`digests`](Source::digests).
    fn recount(&mut self) -> Result<DatabaseDigest>;

    /// Notes that the rows were recounted and agreed at `version`.
    fn set_verified(&mut self, version: Version) -> Result<()>;

    /// Applies commits: rows, log and position in one transaction, or none of them.
    ///
    /// They must continue this copy's chain and lie on `lineage`, which replaces the stored one. Fails
    /// with `FENCED` if the stored position is not the one this handle last saw, and with `DIVERGED`,
    /// the fitting ones applied, at the first commit that does not fit the rows.
    fn apply(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position>;

    /// Like [`apply`](Self::apply), for a writer's open group: applies all commits or none.
    ///
    /// The writer reruns the members of a failed group, so nothing of it may remain.
    fn append(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position>;

    /// Undoes the commits after `to`, newest first, and holds them with `reason`, in one transaction.
    ///
    /// Fails with `UNDO_IMPOSSIBLE`, nothing done, if one of them destroyed rows or the log does not
    /// reach `to`.
    fn rewind(&mut self, to: Version, reason: &str, now: Timestamp) -> Result<Position>;

    /// Begins an epoch held by `holder`, above the stored epochs and above `floor`. A restored database may not know
    /// its highest epoch.
    fn take_epoch_above(&mut self, floor: Epoch, tag: Tag, holder: &Holder) -> Result<Position>;

    /// Begins an epoch and notes no holder: a copy that no other node writes needs no lease.
    fn begin_epoch(&mut self, floor: Epoch, tag: Tag) -> Result<Position> {
        // A holder whose lease is over keeps no writer out, even if the release is never reached.
        let position = self.take_epoch_above(floor, tag, &Holder::default())?;
        self.release().map(|()| position)
    }

    /// Begins an epoch above the stored ones.
    fn take_epoch(&mut self, tag: Tag, holder: &Holder) -> Result<Position> {
        self.take_epoch_above(Epoch(0), tag, holder)
    }

    /// Renews the lease. Fails with `FENCED` if another writer has taken over.
    fn renew(&mut self, lease: Timestamp) -> Result<()>;

    /// Releases the epoch, leaving it without a holder.
    fn release(&mut self) -> Result<()>;

    /// Deletes commits made before `older_than`, up to `keep_after`, and in any case the oldest commits beyond `size`
    /// bytes of log. One call deletes a bounded amount, in time proportional to that amount.
    fn trim(&mut self, older_than: Timestamp, size: u64, keep_after: Version) -> Result<Trimmed>;
}

/// Checks for what a store cannot return exactly as it was given. The writer runs them before its own copy commits.
pub trait Refusals: Send + Sync {
    /// Fails if the store cannot follow such a step.
    fn step(&self, step: &SchemaStep) -> Result<()>;

    /// Fails if an INSERT in this statement or trigger omits a column that the store would not leave NULL. `table` finds a
    /// table of the writer's schema, which may be ahead of the store's.
    fn inserts(&self, sql: &str, table: &dyn Fn(&str) -> Option<Object>) -> Result<()>;

    /// Returns the row check for the table that `sql` creates. `unique` lists its secondary unique keys as column
    /// indexes. Fails, naming the column, if the store cannot hold the table.
    fn table(&self, shape: &TableShape, sql: &str, unique: &[Vec<usize>]) -> Result<RowCheck>;

    /// The scale of each stored column that is a decimal; the writer rounds reals to it. Empty if the table has none.
    fn scales(&self, _shape: &TableShape) -> Vec<Option<u32>> {
        Vec::new()
    }
}

/// Fails, naming the column, for stored values that cannot be held.
pub type RowCheck = Box<dyn Fn(&[ValueRef<'_>]) -> Result<()> + Send + Sync>;

/// Runs a [`ServerStore::recount_in_snapshot`] on any thread, for as long as its argument returns true. It gives none if
/// it was interrupted.
#[doc(hidden)]
pub type BackgroundRecount = Box<
    dyn FnOnce(&dyn Fn() -> bool) -> Result<Option<(Standing, DatabaseDigest, DatabaseDigest)>>
        + Send,
>;

/// A copy in a database on a server.
pub trait ServerStore: Store {
    /// What it refuses.
    fn refusals(&self) -> Arc<dyn Refusals>;

    /// Whether its connection was lost, as far as is known without asking the server.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// The metadata, the stored digests and the recounted digests, all as of one moment.
    ///
    /// The default reads them one after another, which is only right while nothing commits.
    fn recount_in_snapshot(&mut self) -> Result<(Standing, DatabaseDigest, DatabaseDigest)> {
        Ok((self.standing()?, self.digests()?, self.recount()?))
    }

    /// Prepares a recount that writes nothing, and that runs beside this store's commits. The store must interrupt it
    /// before a change of the schema, which its locks would block, and before a repair, adoption or verification, which
    /// outdate its result.
    fn background_recount(&mut self) -> Option<BackgroundRecount>;

    /// Replaces all rows and metadata with those of `source`, in one transaction.
    ///
    /// Fails with `SOURCE_DAMAGED`, nothing changed, if the source's rows do not give the digest that it
    /// claims.
    fn replace(&mut self, source: &mut dyn Source) -> Result<Position>;

    /// Logs a commit that describes external writes. Writes log, digests and position but no rows, which are already
    /// here. Runs in one transaction that locks out other writers.
    ///
    /// Nothing is done if the rows do not give the digest that the commit claims (`BACKING_CHANGING`: others
    /// wrote again), or if a value would not come back exactly (`ROWS_INVALID`).
    fn restate(&mut self, lineage: &Lineage, commit: &Commit, parts: Parts<'_>)
    -> Result<Position>;
}

/// The location of a database on a server. It is displayed without its password.
pub trait ServerPlace: fmt::Debug + fmt::Display + Send + Sync {
    /// Opens it for writing, and creates Syncline's tables if needed. A transaction may take any time, but either
    /// end gives it up once the other has been silent for `limit`.
    fn open(&self, limit: Duration) -> Result<Box<dyn ServerStore>>;

    /// Opens an initialised database for reading.
    fn source(&self) -> Result<Box<dyn Source>>;

    /// Subscribes to commit notifications.
    fn listen(&self) -> Result<Box<dyn News>>;

    /// What adopting the tables that are there would do; `ADOPTED_ALREADY` if it was done.
    fn survey(&self, exclude: &[String]) -> Result<Adoption>;

    /// Adopts the tables in one transaction, without changing them.
    fn adopt(&self, plan: &Adoption) -> Result<Position>;

    /// What releasing it would remove; `NOT_ADOPTED` if there is nothing.
    fn traces(&self) -> Result<Traces>;

    /// Removes Syncline's traces in one transaction. Fails with `HOLDER_ALIVE` while a writer holds the lease, and
    /// with `LOSS_POSSIBLE` if writes are held, unless `accept_loss`.
    fn release(&self, now: Timestamp, accept_loss: bool) -> Result<Traces>;

    /// Fails if the server would do more than this body of a commit says, for example by a trigger.
    fn ensure_no_side_effects(
        &self,
        parts: &mut dyn FnMut() -> Result<Option<Vec<u8>>>,
    ) -> Result<()>;
}

/// Commit notifications from a server.
pub trait News: Send {
    /// Waits up to `limit` for a commit and returns whether one came. An error ends the subscription.
    fn wait(&mut self, limit: Duration) -> Result<bool>;
}

// `sqlite::random` names this crate as the engine's tests do.
#[cfg(test)]
extern crate self as syncline_store;
