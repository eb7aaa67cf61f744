//! Before a database closes, its last writes go wherever they have yet to go.
//!
//! ```text
//! flush_backups ─► hand over ─► publish_last_writes ─► drain ─► finish_writes ─► close
//!
//! finish_writes: save what is only in memory ─► end the writes ─► the mirror's last round ─► flush, publish, back up
//! ```
//!
//! Only [`finish_writes`] promises anything. The two earlier steps are for what needs this node's listeners: a
//! `backup --follow`, and a queue that this node hosts itself.
//!
//! # Invariants
//!
//! - Success means that every write that this node acknowledged or inherited as the leader is flushed, published and
//!   backed up. At a mirror, that is every commit that the application made before the call.
//! - All databases and all places share one deadline and work at the same time, so a slow one does not delay the others.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use syncline_backup::incomplete::FINISH_TIMEOUT;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::net::run_blocking;

use super::{Lack, LocalOnly, OnFailure};
use crate::database::Database;
use crate::options::Role;
use crate::relay::save_hints;
use crate::state::backup_view::LastCheck;
use crate::state::lock;

/// With the two default drains and the flush of the backups, a stop stays below the 30 s that supervisors allow.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a database closes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Closing {
    /// The process stops, and its exit code says whether writes are left.
    Process,
    /// Nobody learns the outcome, so a queue that fails is not waited for. Closing itself flushes, or saves.
    Database,
    /// The same, without the backup's last listing: placed databases close often, and list whenever they open.
    Placed,
}

/// Lets the leaders with a queue publish their last writes. Call it once they refuse new ones.
pub async fn publish_last_writes(databases: &[Database], within: Duration) {
    let within = within.min(PUBLISH_TIMEOUT);
    let deadline = Instant::now() + within;
    let publishing = databases.iter().filter(|it| it.publishes()).map(|database| async move {
        // `finish_writes` repeats all this, and reports a failure.
        database.begin_saving();
        let _ = database.catch_up_for_backup(within / 2).await;
        database.wait_for_local_only(Lack::Unpublished, deadline, OnFailure::Retry).await;
    });
    join_all(publishing).await;
}

/// Ends the writes of a process that stops, and waits until none exists only here. Logs and returns an error for each
/// place that still lacks some. The databases can only be closed afterwards. Blocks for at most `within`.
pub fn finish_writes(databases: &[Database], within: Duration) -> Vec<Error> {
    finish_all(databases, within, Closing::Process)
}

pub(crate) fn finish_before_close(database: &Database) {
    finish_all(std::slice::from_ref(database), FINISH_TIMEOUT, Closing::Database);
}

/// It does this once for each database.
pub(crate) fn finish_all(databases: &[Database], within: Duration, closing: Closing) -> Vec<Error> {
    let deadline = Instant::now() + within;
    let mut pending = Vec::new();
    for database in databases {
        database.begin_saving();
        let may_have_writes = database.has_places() || closing == Closing::Process;
        if may_have_writes
            && !std::mem::replace(&mut lock(&database.shared().backup).is_finishing, true)
        {
            pending.push(async move {
                let errors = database.finish(closing, deadline).await;
                for error in &errors {
                    tracing::error!(database = %database.options().name, "{error}");
                }
                errors
            });
        }
    }
    if pending.is_empty() {
        return Vec::new();
    }
    run_blocking(join_all(pending)).into_iter().flatten().collect()
}

impl Database {
    /// Starts to save the commits that are only in memory. A stop calls it before it waits for anything else, because
    /// its supervisor may not wait as long. Closing tries again, and reports a failure.
    fn begin_saving(&self) {
        if self.shared().durable() < self.position().version
            && let Ok(queue) = self.running_queue()
        {
            queue.task(|leader| leader.flush_or_save());
        }
    }

    fn publishes(&self) -> bool {
        self.role() == Role::Writer && self.options().replication.queue.is_some()
    }

    /// Whether its writes have to reach a backup or a queue.
    fn has_places(&self) -> bool {
        lock(&self.shared().backup).configured.is_some() || self.publishes()
    }

    async fn finish(&self, closing: Closing, deadline: Instant) -> Vec<Error> {
        if !self.note_shutdown() {
            return Vec::new();
        }
        let is_flushed = self.unflushed(self.position().version).is_none();
        if is_flushed && !self.has_places() {
            return Vec::new();
        }
        self.end_writes(deadline).await;
        let (lacks, on_failure, check): (&[Lack], _, _) = match closing {
            Closing::Process => {
                (&[Lack::Unflushed, Lack::Unpublished], OnFailure::Retry, LastCheck::AllObjects)
            }
            Closing::Database => (&[Lack::Unpublished], OnFailure::GiveUp, LastCheck::AllObjects),
            Closing::Placed => (&[], OnFailure::GiveUp, LastCheck::Notes),
        };
        let unread = self.take_last_round(deadline).await.err();

        let waits = lacks.iter().map(|lack| self.wait_for_local_only(*lack, deadline, on_failure));
        // The backup's last upload also checks the location, which a plain wait does not.
        let (left, backed_up) =
            tokio::join!(join_all(waits), self.finish_backup(unread.as_ref(), check, deadline));
        // The next process then need not reach the queue to know this.
        if lock(&self.shared().queue).published.is_some() {
            save_hints(self.shared());
        }
        let mut left: Vec<LocalOnly> = left.into_iter().flatten().collect();
        if let Some(cause) = unread.filter(|_| self.publishes()) {
            let what = "the queue may lack the application's last commits".into();
            left.push(LocalOnly { lack: Lack::Unpublished, what, cause: Some(cause.to_string()) });
        }
        let errors = left.iter().map(|writes| self.left_behind(writes));
        errors.chain(backed_up.err()).collect()
    }

    fn left_behind(&self, writes: &LocalOnly) -> Error {
        let name = &self.options().name;
        let message = format!("acknowledged writes of {name} exist only at this node: {writes}");
        let hint = match writes.lack {
            Lack::Unflushed => {
                "keep the data directory, fix the cause, start this node again, and check `syncline held list`"
            }
            Lack::Unpublished | Lack::NotBackedUp | Lack::Held => {
                "keep the data directory, fix the cause, and start this node again"
            }
        };
        Error::storage(codes::STOP_INCOMPLETE, message).hint(hint)
    }
}
