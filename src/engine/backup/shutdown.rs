//! Completes the backups of databases that are about to close.
//!
//! ```text
//! flush_backups ─► hand over, drain ─► finish_backups: end the writes ─► the mirror's last round ─► store ─► close
//! ```
//!
//! Only [`finish_backups`] promises anything. The flush comes first because the node still leads and serves then: its
//! successor may be stopping too, and a `backup --follow` needs its listener.
//!
//! # Invariants
//!
//! - Success means that the location has every write that this node acknowledged or inherited as the leader. At a
//!   mirror, it has every commit that the application made before the call.
//! - All databases share one deadline and work at the same time, so a slow location does not delay the others.
//! - Only the backup's thread waits for the location, so the deadline holds even if that hangs.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::timeout_at;

use crate::backup::incomplete::{FINISH_RETRY, FailedFinish, incomplete, is_transient, timed_out};
use crate::change::Version;
use crate::engine::database::Database;
use crate::engine::options::Role;
use crate::engine::state::backup_view::{FinishRequest, LastCheck};
use crate::engine::state::lock;
use crate::engine::state::task::closing;
use crate::error::{Error, Result};
use crate::net::{run_blocking, timer};
use crate::protocol::acknowledge::Level;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_POLL: Duration = Duration::from_millis(10);

/// Begins a shutdown: gives working backups a moment to store the commits so far. Writes continue meanwhile.
pub(crate) async fn flush_backups(databases: &[Database]) {
    let flushed = join_all(databases.iter().map(Database::flush_backup));
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
}

/// Ends the writes of each database that has a configured backup, and completes that backup. Logs and returns an error
/// for each one that stays incomplete. The databases can only be closed afterwards. Blocks for at most `within`.
pub(crate) fn finish_backups(databases: &[Database], within: Duration) -> Vec<Error> {
    finish_all(databases, within, LastCheck::AllObjects)
}

/// Like [`finish_backups`], without the last listing: placed databases close often, and list whenever they open.
pub(in crate::engine) fn finish_placed_backup(database: &Database, within: Duration) {
    finish_all(std::slice::from_ref(database), within, LastCheck::Notes);
}

fn finish_all(databases: &[Database], within: Duration, check: LastCheck) -> Vec<Error> {
    let deadline = Instant::now() + within;
    let mut pending = Vec::new();
    for database in databases {
        let mut view = lock(&database.shared().backup);
        if view.configured.is_some() && !std::mem::replace(&mut view.is_finishing, true) {
            pending.push(async move {
                let error = database.finish_backup(check, deadline).await.err()?;
                tracing::error!(database = %database.options().name, "{error}");
                Some(error)
            });
        }
    }
    if pending.is_empty() {
        return Vec::new();
    }
    run_blocking(join_all(pending)).into_iter().flatten().collect()
}

fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

impl Database {
    /// Returns whether this node leads, or has led since the first call.
    fn note_shutdown(&self) -> bool {
        let leads = self.role() == Role::Writer;
        let mut view = lock(&self.shared().backup);
        let has_led = view.led_during_shutdown.get_or_insert(false);
        *has_led |= leads;
        *has_led
    }

    async fn flush_backup(&self) {
        let view = || lock(&self.shared().backup);
        if !self.note_shutdown() || view().active(FLUSH_TIMEOUT).next().is_none() {
            return;
        }
        // `finish_backups` repeats this, and reports a failure.
        let _ = self.catch_up_for_backup(FLUSH_TIMEOUT).await;
        let head = self.position().version;
        while self.role() == Role::Writer && view().is_about_to_store(head) {
            view().wake_thread();
            timer(FLUSH_POLL).await;
        }
    }

    async fn finish_backup(&self, check: LastCheck, deadline: Instant) -> Result<()> {
        if !self.note_shutdown() {
            return Ok(());
        }
        // A long transaction must not use up the time for the upload.
        let _ = tokio::time::timeout(time_until(deadline) / 2, self.end_writes()).await;
        self.shared().writes_ended.send_replace(true);
        let last_round = self.take_last_round(deadline).await;
        if last_round.is_ok() && self.shared().write_rules.has_source() {
            // Storing the rows matters more than knowing which indexes are inexact.
            let _ = tokio::time::timeout(time_until(deadline) / 3, self.finish_source()).await;
        }
        let stored = self.store_up_to(self.required_version(), check, deadline).await;

        // The commits that the mirror could not read have no versions yet.
        let Err(cause) = last_round else { return stored };
        let view = lock(&self.shared().backup);
        let backup = view.configured.as_ref().expect("the caller has checked");
        let missing = match backup.stored_version() {
            Some(version) => format!("may lack the application's commits after version {version}"),
            None => "may lack all of the application's commits".into(),
        };
        Err(incomplete(&backup.report.place, &missing, &cause))
    }

    /// Lets the writer finish what it has begun, and the followers confirm it.
    async fn end_writes(&self) {
        // A follower has no writer, and neither has a leader that is asleep.
        let Ok(queue) = self.running_queue() else { return };
        let ended = queue.task(|leader| Ok(leader.shared().writes_ended.send_replace(true)));
        // It fails only if the writer has ended already.
        let _ = ended.get().await;
        self.last_writes_confirmed().await;
    }

    /// An application may lock its file for a moment while it exits.
    async fn take_last_round(&self, deadline: Instant) -> Result<()> {
        let last_retry = deadline - time_until(deadline) / 2;
        loop {
            match self.catch_up_for_backup(time_until(deadline)).await {
                Err(error) if is_transient(&error) && Instant::now() < last_retry => {
                    timer(FINISH_RETRY).await;
                }
                round => return round,
            }
        }
    }

    /// Commits after this version still wait for followers, so no client was told that they succeeded.
    fn required_version(&self) -> Version {
        if self.role() == Role::Writer && self.policy() <= Level::Disk {
            return self.position().version;
        }
        Version(self.shared().acknowledged.load(Ordering::Acquire))
    }

    async fn store_up_to(
        &self,
        required: Version,
        check: LastCheck,
        deadline: Instant,
    ) -> Result<()> {
        let name = &self.options().name;
        let mut last_failure = None;
        loop {
            let attempt = self.attempt_finish(required, check);
            let cause = match timeout_at(deadline.into(), attempt).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => error,
                Err(_) => last_failure.take().unwrap_or_else(timed_out),
            };
            let Err(error) = self.outcome_after(&cause, required) else { return Ok(()) };
            if !is_transient(&cause) || Instant::now() + FINISH_RETRY >= deadline {
                return Err(error);
            }
            // A supervisor may kill the process before the deadline.
            if last_failure.replace(cause).is_none() {
                tracing::info!(database = %name, "waiting, because {}", error.message());
            }
            timer(FINISH_RETRY).await;
        }
    }

    async fn attempt_finish(&self, required: Version, check: LastCheck) -> Result<()> {
        let (reply, answer) = oneshot::channel();
        {
            let mut view = lock(&self.shared().backup);
            view.finish_request = Some(FinishRequest { required, check, reply });
            view.wake_thread();
        }
        answer.await.map_err(|_| closing())?
    }

    fn outcome_after(&self, cause: &Error, required: Version) -> Result<()> {
        let view = lock(&self.shared().backup);
        let backup = view.configured.as_ref().expect("the caller has checked");
        let failed = FailedFinish {
            location: &backup.report.place,
            stored: backup.stored_version(),
            required,
            has_required: backup.has(required),
        };
        failed.outcome(cause)
    }
}
