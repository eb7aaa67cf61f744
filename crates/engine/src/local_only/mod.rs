//! Which acknowledged writes exist only here? Every operation that gives up a process or a copy asks this module.
//!
//! | [`Lack`] | the writes have yet to reach | counts at |
//! | --- | --- | --- |
//! | `Unflushed` | the disk, or the backing database | a leader that acknowledges from memory |
//! | `Unpublished` | the queue | a leader with a queue |
//! | `NotBackedUp` | the backup | a leader with a configured backup |
//! | `Held` | anything: they were undone, and wait for an operator | any copy |
//!
//! `stop` asks for a process that ends. `cluster::placed::local_only` asks for a drop, a purge, a move, a drain and the
//! removal of a node. A promotion gives up no copy: a leader that hands over flushes, and its successor takes all its
//! commits, and then publishes and backs them up. Without a hand-over, `leader::promote` says what may be lost.
//!
//! # Invariants
//!
//! - Not knowing counts as lacking. A leader that has not reached its queue or its backup cannot vouch for either.
//! - A wait is for the writes that were acknowledged when it began, so it ends under load, too.
//! - Nothing waits for held entries, because only an operator can deal with them.
//!
//! Left out: followers that lag. The acknowledge level says how many of them must have a write.

pub(super) mod stop;

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use syncline_backup::incomplete::{FINISH_RETRY, is_transient, missing_versions};
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_base::net::timer;
use tokio::time::timeout_at;

use crate::database::Database;
use crate::options::Role;
use crate::state::lock;

const POLL: Duration = Duration::from_millis(10);
const LOG_EVERY: Duration = Duration::from_secs(2);

/// A way in which an acknowledged write can exist only at one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Lack {
    Unflushed,
    Unpublished,
    NotBackedUp,
    Held,
}

impl Lack {
    pub const ALL: [Lack; 4] = [Lack::Unflushed, Lack::Unpublished, Lack::NotBackedUp, Lack::Held];
}

/// Acknowledged writes that exist only at one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LocalOnly {
    pub lack: Lack,
    /// What is missing where, as a sentence.
    pub what: String,
    /// The failure that keeps them here. Without one, they are only on their way.
    pub cause: Option<String>,
}

impl LocalOnly {
    pub fn held(count: usize) -> Option<LocalOnly> {
        let what = format!("held entries are neither replayed nor discarded: {count}");
        (count > 0).then_some(LocalOnly { lack: Lack::Held, what, cause: None })
    }
}

impl std::fmt::Display for LocalOnly {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cause {
            Some(cause) => write!(f, "{}: {cause}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

/// What a wait does when the place that it waits for fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnFailure {
    Retry,
    GiveUp,
}

impl Database {
    /// Waits until the writes so far no longer have this `lack`. Returns those that still do at the deadline.
    pub(crate) async fn wait_for_local_only(
        &self,
        lack: Lack,
        deadline: Instant,
        on_failure: OnFailure,
    ) -> Option<LocalOnly> {
        let last = self.required_version();
        let (mut hasten_at, mut log_at) = (Instant::now(), Instant::now() + LOG_EVERY);
        let mut failure = None;
        loop {
            let mut writes = self.local_only(lack, last).await?;
            writes.cause = writes.cause.or_else(|| failure.as_ref().map(ToString::to_string));
            let is_hopeless = lack == Lack::Held
                || failure.as_ref().is_some_and(|error| !is_transient(error))
                || self.shared().stop.borrow().is_some()
                || (writes.cause.is_some() && on_failure == OnFailure::GiveUp);
            let now = Instant::now();
            if is_hopeless || now >= deadline {
                return Some(writes);
            }
            // A supervisor may kill the process before the deadline.
            if now >= log_at {
                log_at = now + LOG_EVERY;
                tracing::info!(database = %self.options().name, "waiting, because {writes}");
            }
            if now >= hasten_at {
                if let Ok(hastened) = timeout_at(deadline.into(), self.hasten(lack)).await {
                    failure = hastened.err();
                }
                hasten_at = Instant::now() + FINISH_RETRY;
            } else {
                timer(POLL).await;
            }
        }
    }

    /// The writes up to `last` that have this `lack` now.
    async fn local_only(&self, lack: Lack, last: Version) -> Option<LocalOnly> {
        match lack {
            Lack::Held => self.held_writes().await,
            _ if self.role() != Role::Writer => None,
            Lack::Unflushed => self.unflushed(last),
            Lack::Unpublished => self.unpublished(last),
            Lack::NotBackedUp => {
                let (what, cause) = self.backup_lacks(last)?;
                Some(LocalOnly { lack, what, cause })
            }
        }
    }

    /// Keeps the writes from waiting for an interval.
    async fn hasten(&self, lack: Lack) -> Result<()> {
        match lack {
            Lack::Unflushed => self.confirm()?.get().await?,
            Lack::NotBackedUp => lock(&self.shared().backup).wake_thread(),
            Lack::Unpublished | Lack::Held => {}
        }
        Ok(())
    }

    fn unflushed(&self, last: Version) -> Option<LocalOnly> {
        // A merge's commits are not synced either, but no client was told of those.
        let last = last.min(Version(self.shared().acknowledged.load(Ordering::Acquire)));
        let missing = missing_versions(self.shared().durable(), last)?;
        let what = format!("the flush of {missing} has not succeeded");
        Some(LocalOnly { lack: Lack::Unflushed, what, cause: None })
    }

    fn unpublished(&self, last: Version) -> Option<LocalOnly> {
        let queue = self.options().replication.queue.as_ref()?;
        let (published, cause) = {
            let view = lock(&self.shared().queue);
            (view.last_published(), view.problem.clone())
        };
        let missing = if self.shared().merge_state().is_some() {
            format!("has not confirmed transactions of this writer: {}", self.unconfirmed(last)?)
        } else if let Some(published) = published.filter(|it| self.has(*it)) {
            format!("lacks {}", missing_versions(published.version, last)?)
        } else if last > Version(0) {
            // The queue was not reached yet, or it ends in another leader's history.
            format!("is not known to have the commits up to version {last}")
        } else {
            return None;
        };
        let what = format!("the queue {queue} {missing}");
        Some(LocalOnly { lack: Lack::Unpublished, what, cause })
    }

    /// How many of this writer's transactions it has not read back from the stream, unless all up to `last` have been.
    fn unconfirmed(&self, last: Version) -> Option<u64> {
        if *self.shared().merge_state()?.confirmed.borrow() >= last {
            return None;
        }
        Some(self.writers_status(0)?.unconfirmed).filter(|count| *count > 0)
    }

    /// Transactions that lost in a merge do not count, because every writer holds them.
    async fn held_writes(&self) -> Option<LocalOnly> {
        match self.blocking(Database::count_pending_commits).await {
            Ok(count) => LocalOnly::held(count),
            // This node has no copy yet.
            Err(error) if error.code() == codes::NOT_READY => None,
            Err(error) => Some(LocalOnly {
                lack: Lack::Held,
                what: "the held entries cannot be read".into(),
                cause: Some(error.to_string()),
            }),
        }
    }
}
