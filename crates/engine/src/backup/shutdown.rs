//! The backup's part in closing a database. `local_only::stop` has the whole sequence.
//!
//! The flush comes first because the node still leads and serves then: its successor may be stopping too, and a
//! `backup --follow` needs its listener.
//!
//! Only the backup's thread waits for the location, so the deadline holds even if that hangs.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use syncline_backup::incomplete::{
    FINISH_RETRY, FailedFinish, incomplete, is_transient, missing_commits, timed_out,
};
use syncline_base::change::Version;
use syncline_base::error::{Error, Result};
use syncline_base::net::timer;
use syncline_protocol::acknowledge::Level;
use tokio::sync::oneshot;
use tokio::time::timeout_at;

use crate::database::Database;
use crate::options::Role;
use crate::state::backup_view::{FinishRequest, LastCheck};
use crate::state::lock;
use crate::state::task::closing;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Well below the 10 seconds after which `docker stop` kills the process.
pub(crate) const LOG_EVERY: Duration = Duration::from_secs(5);
const FLUSH_POLL: Duration = Duration::from_millis(10);

/// Begins a shutdown: gives working backups a moment to store the commits so far. Writes continue meanwhile.
pub async fn flush_backups(databases: &[Database]) {
    let flushed = join_all(databases.iter().map(Database::flush_backup));
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
}

fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

impl Database {
    /// Returns whether this node leads, or has led since the first call.
    pub(crate) fn note_shutdown(&self) -> bool {
        let leads = self.role() == Role::Writer;
        let mut view = lock(&self.shared().backup);
        let has_led = view.led_during_shutdown.get_or_insert(false);
        *has_led |= leads;
        *has_led
    }

    /// Whether a stop will complete this copy's backup, or else report it.
    pub(crate) fn answers_for_last_writes(&self) -> bool {
        self.role() == Role::Writer || lock(&self.shared().backup).led_during_shutdown == Some(true)
    }

    async fn flush_backup(&self) {
        let view = || lock(&self.shared().backup);
        if !self.note_shutdown() || view().active(FLUSH_TIMEOUT).next().is_none() {
            return;
        }
        // `finish_backup` repeats this, and reports a failure.
        let _ = self.catch_up_for_backup(FLUSH_TIMEOUT).await;
        let head = self.position().version;
        while self.role() == Role::Writer && view().is_about_to_store(head) {
            view().wake_thread();
            timer(FLUSH_POLL).await;
        }
    }

    /// Lets the writer finish what it has begun, and the followers confirm it. No client can commit afterwards.
    pub(crate) async fn end_writes(&self, deadline: Instant) {
        // A follower has no writer, and neither has a leader that is asleep.
        if let Ok(queue) = self.running_queue() {
            let ended = async {
                let task = queue.task(|leader| Ok(leader.shared().writes_ended.send_replace(true)));
                // It fails only if the writer has ended already.
                let _ = task.get().await;
                self.last_writes_confirmed().await;
            };
            // A long transaction must not use up the time for the upload.
            let _ = tokio::time::timeout(time_until(deadline) / 2, ended).await;
        }
        self.shared().writes_ended.send_replace(true);
    }

    /// Reads what a mirror's application has committed. That may lock its file for a moment while it exits.
    pub(crate) async fn take_last_round(&self, deadline: Instant) -> Result<()> {
        let last_retry = deadline - time_until(deadline) / 2;
        while let Err(error) = self.catch_up_for_backup(time_until(deadline)).await {
            if !is_transient(&error) || Instant::now() >= last_retry {
                return Err(error);
            }
            timer(FINISH_RETRY).await;
        }
        if self.shared().write_rules.has_source() {
            // Storing the rows matters more than knowing which indexes are inexact.
            let _ = tokio::time::timeout(time_until(deadline) / 3, self.finish_source()).await;
        }
        Ok(())
    }

    /// Completes the configured backup, if there is one. `unread` is why a mirror could not take its last round.
    pub(crate) async fn finish_backup(
        &self,
        unread: Option<&Error>,
        check: LastCheck,
        deadline: Instant,
    ) -> Result<()> {
        // A leader that still waits for its first follower has no commit, and has not begun its backup.
        if self.shared().awaits_first_follower() || lock(&self.shared().backup).configured.is_none()
        {
            return Ok(());
        }
        let stored = self.store_up_to(self.required_version(), check, deadline).await;

        // The commits that the mirror could not read have no versions yet.
        let Some(cause) = unread else { return stored };
        let view = lock(&self.shared().backup);
        let backup = view.configured.as_ref().expect("it was checked above");
        let missing = match backup.stored_version() {
            Some(version) => format!("may lack the application's commits after version {version}"),
            None => "may lack all of the application's commits".into(),
        };
        Err(incomplete(&backup.report.place, &missing, cause))
    }

    /// What the configured backup lacks of the writes up to `last`, as a sentence, and why it fails if it does.
    pub(crate) fn backup_lacks(&self, last: Version) -> Option<(String, Option<String>)> {
        let required = self.shared().before_deferred_commits(last);
        let view = lock(&self.shared().backup);
        let backup =
            view.configured.as_ref().filter(|it| required > Version(0) && !it.has(required))?;
        let missing = missing_commits(backup.stored_version(), required);
        let what = format!("the backup at {} {missing}", backup.report.place);
        Some((what, backup.report.problem.clone()))
    }

    /// Commits after this version still wait for followers, so no client was told that they succeeded.
    pub(crate) fn required_version(&self) -> Version {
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
        let is_run = lock(&self.shared().backup).host.is_run();
        let mut logged_at: Option<Instant> = None;
        loop {
            let attempt = async {
                tokio::select! {
                    finished = self.attempt_finish(required, check) => finished,
                    () = self.while_commits_are_missing(required), if is_run => Err(timed_out()),
                }
            };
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
            last_failure = Some(cause);
            if logged_at.is_none_or(|at| is_run && at.elapsed() >= LOG_EVERY) {
                logged_at = Some(Instant::now());
                tracing::info!(database = %name, "waiting, because {}", error.message());
            }
            timer(FINISH_RETRY).await;
        }
    }

    /// Logs what the backup lacks. Returns if it lacks nothing, so that the last check alone cannot use up the
    /// supervisor's time.
    async fn while_commits_are_missing(&self, required: Version) {
        loop {
            timer(LOG_EVERY).await;
            let Some((what, _)) = self.backup_lacks(required) else { return };
            tracing::info!(database = %self.options().name, "waiting, because {what}");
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
