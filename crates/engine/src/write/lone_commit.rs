//! Commits for a node's only active client on the thread that serves its connection.
//!
//! Waking the writer's thread, and then the runtime again, costs half as much as a sync on a fast disk. But the runtime
//! reads no socket while its polling thread syncs, so this is done only if nobody is likely to notice:
//!
//! - The last requests have all come from this client, and nothing else is open or waiting at the writer.
//! - Syncs usually take less than a [brief](super::brief) statement may. If one hangs, the [watchdog](syncline_base::runtime)
//!   wakes another thread for the other clients.
//!
//! Left out: the presets with a disk for each node. Their commits must reach the followers during the sync, which
//! takes a second thread anyway.

use syncline_base::runtime::{BorrowedWorker, worker_count};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::{Control, StatementKind};

use super::attempt::Interruption;
use super::idempotency::answered_before;
use super::job::WriteJob;
use super::run::GroupAbort;
use super::schedule::Scheduler;
use super::transactions::is_heavy;
use crate::sql::program::StepOutcome;
use crate::state::brief::BRIEF;

impl Scheduler {
    /// Whether the job is the COMMIT of a short transaction, or one statement outside a transaction, of a lone client.
    pub fn is_lone_commit(&mut self, job: &WriteJob) -> bool {
        let is_short = if job.is_plain() {
            matches!(job.program.kinds[..], [StatementKind::Other])
                && self.transactions.is_empty()
                && !self.leader.store().has_group()
        } else {
            job.program.is_only(Control::Commit)
                && self.transactions.is_resident(job)
                && self.transactions.len() == 1
                && self.journal_of(job).is_some_and(|journal| !is_heavy(journal))
        };
        is_short
            && job.options.level > Level::Memory
            && self.is_idle()
            && self.is_small(job)
            && self.group.usually_syncs_within(BRIEF)
            && self.leader.can_begin_at_once()
            && !self.leader.shared().membership.has_own_disk()
            && worker_count() > 1
    }

    /// Returns the job if the writer's thread has to run it after all.
    pub fn run_lone_commit(&mut self, job: Box<WriteJob>) -> Option<Box<WriteJob>> {
        if job.is_plain() {
            return self.run_lone_statement(job);
        }
        let Some(_worker) = BorrowedWorker::take() else { return Some(job) };
        self.run(job, None);
        // A COMMIT that breaks a deferred key leaves its transaction open.
        if self.transactions.resident().is_none() {
            self.end_group(None);
        }
        None
    }

    fn run_lone_statement(&mut self, mut job: Box<WriteJob>) -> Option<Box<WriteJob>> {
        let Some(run) = self.brief_runs.begin() else { return Some(job) };
        let is_retry = answered_before(self.leader.as_mut(), &job).is_some();
        if is_retry {
            return Some(job);
        }
        self.group.begins(job.options.level);
        self.group.expect_member();
        let (attempt, ran) = self.without_blocking(&mut job, Self::attempt_in_new_group);
        let _worker = self.brief_runs.end(run);

        let mut unrun = None;
        match ran {
            Ok(result) if matches!(result.outcome.steps[..], [StepOutcome::Done(_)]) => {
                assert!(attempt.transaction.is_none(), "one statement leaves nothing open");
                self.group.add(job, Some(result));
            }
            Err(stop @ Interruption::Abort(GroupAbort::Stop(_))) => {
                self.recover(job, &attempt, stop, None);
            }
            // The short time limit or a busy lock may have caused the failure.
            _ => {
                job.draws.clear();
                unrun = Some(job);
            }
        }
        // Without a member, this only rolls back.
        self.end_group(None);
        unrun
    }
}

#[cfg(test)]
mod tests;
