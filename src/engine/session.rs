//! The two ways to run SQL.

use super::{Fence, Outcome, Program, RequestOptions, Row};
use crate::change::{Position, Value};
use crate::error::Result;

/// Runs statements and holds your open transaction, like a connection in SQLite. Dropping it rolls that transaction back.
///
/// Get one from [`Database::session`](super::Database::session).
pub struct Session(pub(super) syncline_engine::Session);

impl Session {
    /// Runs a program. A statement that fails does not fail the call, so check [`Outcome::steps`].
    ///
    /// At a replica, a program that may write fails with `NOT_WRITER` before any of it has run. Dropping the future
    /// stops a read, withdraws a write that is still waiting, and rolls the transaction back.
    pub async fn run(&mut self, program: Program, options: &RequestOptions) -> Result<Outcome> {
        self.0.run(program, options).await
    }

    /// Runs a text of several statements, and stops at the first that fails.
    pub async fn sequence(&mut self, sql: &str, options: &RequestOptions) -> Result<Outcome> {
        self.0.sequence(sql, options).await
    }

    /// Lets SQL run on the calling thread where possible, which saves a lone caller the switches between threads. Use it
    /// only on threads that may block.
    pub fn blocking(self) -> Session {
        Session(self.0.blocking())
    }

    /// Makes later writes fail with `LOCK_LOST` unless `fence` holds when they commit. `None` removes the fence, except
    /// within a transaction.
    pub fn set_fence(&mut self, fence: Option<Fence>) {
        self.0.set_fence(fence);
    }

    /// Whether no transaction is open.
    pub fn is_autocommit(&self) -> bool {
        self.0.is_autocommit()
    }

    /// The receipt of the session's last write.
    pub fn receipt(&self) -> Option<Position> {
        self.0.receipt()
    }
}

/// A read-only connection whose queries block the calling thread. It keeps working when the copy is rebuilt.
///
/// Get one from [`Database::reader`](super::Database::reader).
pub struct ReadHandle(pub(super) syncline_engine::ReadHandle);

impl ReadHandle {
    /// Runs a query, and passes each row to `each`.
    ///
    /// Statements are prepared once and cached. A statement that writes fails with `SQLITE_READONLY`.
    pub fn query(
        &mut self,
        sql: &str,
        arguments: &[Value],
        each: impl FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<()> {
        self.0.query(sql, arguments, each)
    }

    /// Runs a query, and returns what `read` makes of its first row, if it has one.
    pub fn query_row<T>(
        &mut self,
        sql: &str,
        arguments: &[Value],
        read: impl FnMut(&Row<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        self.0.query_row(sql, arguments, read)
    }

    /// The position that the next query sees.
    pub fn position(&mut self) -> Result<Position> {
        self.0.position()
    }
}
