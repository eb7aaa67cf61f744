//! Runs a short statement of the resident transaction on its caller's thread, even one that must not block.
//!
//! Such a statement takes a few microseconds, and waking the writer's thread and then the caller's takes ten times that.
//! It takes no lock on the file and syncs nothing. If it needs more than a millisecond, or ends its transaction, it is
//! undone, and the writer's thread resumes the transaction and runs it again.
//!
//! A lone client's first write runs so too, if the lock on the file is free. Only its COMMIT goes to the writer's thread.

use std::time::Duration;

use super::attempt::Interruption;
use super::job::{JobResult, WriteJob};
use super::run::{GroupAbort, RunMode};
use super::schedule::Scheduler;
use super::transactions::is_heavy;
use crate::codes;
use crate::engine::sql::program::StepOutcome;
use crate::engine::state::brief::BRIEF;
use crate::store::sqlite::text::StatementKind;

/// No time limit covers preparing a statement.
const MAX_BYTES: usize = 4 << 10;

impl Scheduler {
    /// Returns the job if the writer's thread has to run it.
    pub fn run_briefly(
        &mut self,
        mut job: Box<WriteJob>,
        do_others_wait: bool,
    ) -> Option<Box<WriteJob>> {
        if job.transaction.is_none() {
            return if do_others_wait { Some(job) } else { self.begin_briefly(job) };
        }
        if !self.may_run_briefly(&job, do_others_wait) {
            return Some(job);
        }
        let Some(began) = self.brief_runs.begin() else { return Some(job) };
        assert!(self.transactions.admit(&mut job).is_ok(), "a resident transaction is open");
        job.time_limit = BRIEF;
        let (attempt, ran) = self.attempt(&mut job, self.group.mode());
        job.time_limit = Duration::MAX;
        self.brief_runs.end(began);

        match ran {
            Ok(result) if attempt.can_be_recorded && !is_cut_short(&result) => {
                self.keep_open(job, attempt, result, true);
                None
            }
            Err(stop @ Interruption::Abort(GroupAbort::Stop(_))) => {
                self.recover(job, &attempt, stop, None);
                None
            }
            // The writer's thread rolls the group back before anything else.
            _ => {
                self.group.undo(false);
                self.transactions.take_back(&mut job, self.leader.store());
                job.draws.clear();
                Some(job)
            }
        }
    }

    /// Runs the first write of a serial transaction, which then holds the writer.
    fn begin_briefly(&mut self, mut job: Box<WriteJob>) -> Option<Box<WriteJob>> {
        if !self.may_begin_briefly(&job) {
            return Some(job);
        }
        let Some(began) = self.brief_runs.begin() else { return Some(job) };
        self.group.begins(job.options.level);
        job.time_limit = BRIEF;
        self.leader.store().set_waits_for_locks(false);
        let (attempt, ran) = self.attempt(&mut job, RunMode::Alone);
        self.leader.store().set_waits_for_locks(true);
        job.time_limit = Duration::MAX;
        self.brief_runs.end(began);

        match ran {
            Ok(result)
                if attempt.transaction.is_some()
                    && attempt.can_be_recorded
                    && !is_cut_short(&result) =>
            {
                self.keep_open(job, attempt, result, true);
                None
            }
            Err(stop @ Interruption::Abort(GroupAbort::Stop(_))) => {
                self.recover(job, &attempt, stop, None);
                None
            }
            _ => {
                // The group has no members, so ending it only rolls back.
                self.end_group(None);
                job.draws.clear();
                Some(job)
            }
        }
    }

    fn may_begin_briefly(&mut self, job: &WriteJob) -> bool {
        let options = &self.leader.shared().options;
        // The writer's thread is not told. It sleeps until it has to renew the lease at most, and then sees the deadline.
        let expires_late = options.limits.idle_transaction.min(options.limits.total_transaction)
            >= options.lease / 3;
        let has_only_begun =
            job.journal.as_deref().is_some_and(|it| it.entries.is_empty() && !it.is_concurrent);
        has_only_begun
            && expires_late
            && job.options.request.is_none()
            && self.is_small(job)
            && self.transactions.is_empty()
            && self.intake.is_alone()
            && !self.intake.has_tasks()
            && self.group.is_empty()
            && !self.leader.store().has_group()
            && self.leader.can_begin_at_once()
    }

    fn may_run_briefly(&self, job: &WriteJob, do_others_wait: bool) -> bool {
        let has_its_turn = self.transactions.holder() == job.transaction || !do_others_wait;
        self.transactions.is_resident(job)
            && has_its_turn
            && self.is_small(job)
            && !self.must_wait_for_sync(job)
            && self.journal_of(job).is_some_and(|journal| !is_heavy(journal))
    }

    /// Whether it is one short statement that can run again, and needs no room to be made on the disk.
    fn is_small(&self, job: &WriteJob) -> bool {
        let ([step], [StatementKind::Query | StatementKind::Other]) =
            (&job.program.steps[..], &job.program.kinds[..])
        else {
            return false;
        };
        step.statement.bytes() <= MAX_BYTES
            && self.is_repeatable(job)
            && !self.leader.shared().membership.disk.is_low()
    }
}

fn is_cut_short(result: &JobResult) -> bool {
    matches!(&result.outcome.steps[0], StepOutcome::Failed(error) if error.code() == codes::STATEMENT_TIMEOUT)
}
