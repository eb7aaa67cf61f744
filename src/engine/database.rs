//! The handle of an open database.

use std::time::Duration;

use tokio::sync::watch;

use super::{
    DatabaseOptions, Fence, Finding, Grade, Lock, LockOutcome, ReadHandle, Role, Session,
    SnapshotItem, State,
};
use crate::change::{Commit, Object, Position};
use crate::error::Result;

/// A database that this process hosts. Clones are handles to the same one.
#[derive(Clone)]
pub struct Database(pub(crate) syncline_engine::Database);

impl Database {
    /// Opens a database. Blocks while a copy in memory is loaded.
    ///
    /// Fails with `HOLDER_ALIVE` if another writer holds it.
    pub fn open(options: DatabaseOptions) -> Result<Database> {
        syncline_engine::Database::open(options).map(Database)
    }

    /// Finishes the accepted writes, releases the lease, and closes the database. Blocks on storage.
    ///
    /// A leader first completes its backup, and publishes its last commits unless its queue fails. If that takes more
    /// than 10 seconds, it logs what is missing as an error.
    pub fn close(&self) {
        self.0.close();
    }

    /// The options that it was opened with.
    pub fn options(&self) -> &DatabaseOptions {
        self.0.options()
    }

    /// Starts a session, which runs statements and transactions.
    pub fn session(&self) -> Session {
        Session(self.0.session())
    }

    /// Opens a read-only connection that runs on the calling thread.
    pub fn reader(&self) -> Result<ReadHandle> {
        self.0.reader().map(ReadHandle)
    }

    /// The position that reads see now.
    pub fn position(&self) -> Position {
        self.0.position()
    }

    /// Waits until this copy has the write with this `receipt`.
    ///
    /// Fails with `UNDONE` if that write was undone, or with `BEHIND` if it has not arrived `within` the time.
    pub async fn reached(&self, receipt: Position, within: Duration) -> Result<()> {
        self.0.reached(receipt, within).await
    }

    /// Makes a replica poll its source now.
    pub fn wake(&self) {
        self.0.wake();
    }

    /// Passes one consistent snapshot to `each`, and returns its position. Blocks on storage.
    pub fn snapshot(
        &self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Position> {
        self.0.snapshot(each)
    }

    /// The objects of the schema, and the position at which they were read. Blocks on storage.
    pub fn schema(&self) -> Result<(Position, Vec<Object>)> {
        self.0.schema()
    }

    /// Notifies you whenever the position changes.
    pub fn watch(&self) -> watch::Receiver<Position> {
        self.0.watch()
    }

    /// The acknowledged commits after `position`: about `bytes` of them at most, but at least one if there is one. Blocks
    /// on storage, and for up to `limits.busy_timeout` on a commit that is not acknowledged yet.
    ///
    /// Fails with `BEHIND` if this copy has not reached `position`, with `DIVERGED` if that belongs to another history,
    /// and with `COMPACTED` if the log no longer reaches back to it.
    pub fn changes_after(&self, position: Position, bytes: usize) -> Result<Vec<Commit>> {
        // `watch` does not notify again when a commit that it has announced is acknowledged.
        let within = self.0.options().limits.busy_timeout;
        let _ = syncline_base::net::run_blocking(
            self.0.wait_until_stable(self.position(), Some(within)),
        );
        let commits = self.0.acknowledged_changes_after(position, bytes)?;
        let mut subscriber =
            syncline_engine::Subscriber::new(self.0.shared(), Some(position.version));
        subscriber.was_given(commits.last().map_or(position.version, |last| last.version()));
        Ok(commits.into_iter().map(Commit).collect())
    }

    /// Passes the body of a commit to `each`, in several parts if it is large. Blocks on storage.
    ///
    /// A [`BodyReader`](crate::change::BodyReader) turns the parts into changes.
    pub fn commit_body(
        &self,
        commit: &Commit,
        each: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        self.0.commit_body(&commit.0, each)
    }

    /// Acquires a lock for `ttl`, or renews it if `owner` has it. Callers that `wait` are served in order of arrival.
    ///
    /// Fails with `NOT_WRITER` unless this node leads.
    pub async fn acquire_lock(
        &self,
        name: &str,
        owner: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<LockOutcome> {
        self.0.acquire_lock(name, owner, ttl, wait).await
    }

    /// Releases a lock. Fails with `LOCK_LOST` if the fence's token does not hold it.
    pub async fn release_lock(&self, fence: &Fence) -> Result<()> {
        self.0.release_lock(fence).await
    }

    /// The locks that are held, as far as this copy knows. Blocks on storage.
    pub fn locks(&self) -> Result<Vec<Lock>> {
        self.0.locks()
    }

    /// The current role. A promoted reader is a writer.
    pub fn role(&self) -> Role {
        self.0.role()
    }

    /// Makes this replica the writer, after it has caught up. Blocks on storage.
    ///
    /// A reader needs `accept_loss` to take over from a writer that seems alive. That loses the commits which the writer
    /// has acknowledged from memory only.
    ///
    /// A follower takes over from its leader without loss. If the leader does not answer, every listed follower must, or
    /// the call fails with `LOSS_POSSIBLE` unless `accept_loss` is set.
    pub fn promote(&self, accept_loss: bool) -> Result<Position> {
        self.0.promote(accept_loss)
    }

    /// Makes this writer a reader, so that another node can be promoted at once. Blocks on storage.
    ///
    /// Open transactions are rolled back. If the acknowledged commits cannot be made durable, the call fails and the
    /// node stays the writer.
    pub fn demote(&self) -> Result<Position> {
        self.0.demote()
    }

    /// How this copy is doing. Blocks on storage.
    pub fn status(&self) -> Status {
        let syncline_engine::Status {
            name,
            role,
            state,
            note,
            health,
            position,
            is_ready,
            stale,
            ..
        } = self.0.status();
        let (grade, findings) = (health.grade, health.findings);
        Status { name, role, state, note, grade, findings, position, is_ready, stale }
    }

    /// Resolves when the database cannot go on and your program should exit. Returns an exit code and the reason.
    pub async fn stopped(&self) -> (u8, String) {
        self.0.stopped().await
    }
}

/// How a copy is doing. For the details, run `syncline status` against a [`Server`](crate::api::Server).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Status {
    /// The database's name.
    pub name: String,
    /// This node's role.
    pub role: Role,
    /// Whether the copy itself works. It stays `Ok` while its backup or queue fails, so monitor `grade`.
    pub state: State,
    /// One sentence on the state, with the next step where one is needed. Empty if there is nothing to say.
    pub note: String,
    /// The worst grade of the findings. `Ok` if nothing needs attention.
    pub grade: Grade,
    /// Everything that is wrong, the worst first.
    pub findings: Vec<Finding>,
    /// The position that reads see.
    pub position: Position,
    /// Whether clients may be sent here.
    pub is_ready: bool,
    /// How old this copy may be. `None` while there is no copy.
    pub stale: Option<Duration>,
}
