//! Runs a short statement of the resident transaction on its caller's thread, even one that must not block.
//!
//! Such a statement takes a few microseconds, and waking the writer's thread and then the caller's takes ten times that.
//! It waits for no lock and commits nothing. If it needs more than a millisecond, or ends its transaction, it is
//! undone, and the writer's thread resumes the transaction and runs it again.
//!
//! A lone client's first write runs so too, if the lock on the file is free. For its COMMIT, see [`super::lone_commit`].
//!
//! Left out: resuming a suspended transaction. Several clients are served faster by one thread that runs their statements
//! in a row, with SQLite's code and pages in its processor's cache.

use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::Kind;
use syncline_store::sqlite::text::{Control, StatementKind};

use super::attempt::{Attempt, Interruption};
use super::job::{JobResult, WriteJob};
use super::run::{GroupAbort, RunMode};
use super::schedule::Scheduler;
use super::transactions::is_heavy;
use crate::sql::program::StepOutcome;
use crate::state::brief::BRIEF;

/// No time limit covers preparing a statement.
const MAX_BYTES: usize = 4 << 10;
/// The same for the reads that are repeated before a first write.
const MAX_REPEATED_BYTES: usize = 16 << 10;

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
        let Some(run) = self.brief_runs.begin() else { return Some(job) };
        assert!(self.transactions.admit(&mut job).is_ok(), "a resident transaction is open");
        job.time_limit = BRIEF;
        let (attempt, ran) = self.attempt(&mut job, self.group.mode());
        job.time_limit = Duration::MAX;
        self.brief_runs.end(run);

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

    /// Runs the request with which a lone client's transaction comes to the writer.
    fn begin_briefly(&mut self, mut job: Box<WriteJob>) -> Option<Box<WriteJob>> {
        if !self.may_begin_briefly(&job) {
            return Some(job);
        }
        let Some(run) = self.brief_runs.begin() else { return Some(job) };
        self.group.begins(job.options.level);
        let (attempt, ran) = self.without_blocking(&mut job, Self::attempt_first);
        self.brief_runs.end(run);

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

    /// Makes `attempt` fail instead of running long or waiting for another process's lock.
    pub fn without_blocking<T>(
        &mut self,
        job: &mut WriteJob,
        attempt: impl FnOnce(&mut Self, &mut WriteJob) -> T,
    ) -> T {
        job.time_limit = BRIEF;
        self.leader.store().set_waits_for_locks(false);
        let result = attempt(self, job);
        self.leader.store().set_waits_for_locks(true);
        job.time_limit = Duration::MAX;
        result
    }

    fn attempt_first(&mut self, job: &mut WriteJob) -> (Attempt, Result<JobResult, Interruption>) {
        if !self.is_concurrent(job) {
            return self.attempt(job, RunMode::Alone);
        }
        // A concurrent transaction is a unit of a group, so that it can be suspended.
        self.attempt_in_new_group(job)
    }

    pub fn attempt_in_new_group(
        &mut self,
        job: &mut WriteJob,
    ) -> (Attempt, Result<JobResult, Interruption>) {
        match self.leader.begin_group(job.options.level) {
            Ok(()) => self.attempt(job, self.group.mode()),
            Err(error) if error.kind() == Kind::Storage => {
                (Attempt::NOTHING, Err(Interruption::Abort(GroupAbort::Stop(error))))
            }
            Err(error) => (Attempt::NOTHING, Err(Interruption::NotResumed(error))),
        }
    }

    fn may_begin_briefly(&mut self, job: &WriteJob) -> bool {
        let options = &self.leader.shared().options;
        // The writer's thread is not told. It sleeps until it has to renew the lease at most, and then sees the deadline.
        let expires_late = options.limits.idle_transaction.min(options.limits.total_transaction)
            >= options.lease / 3;
        let is_short = match job.journal.as_deref() {
            Some(reads) => {
                is_one_statement(job) && !is_heavy(reads) && reads.bytes() <= MAX_REPEATED_BYTES
            }
            None => {
                matches!(job.program.kinds[..], [StatementKind::Control(Control::Begin(_))])
                    || job.program.is_begin_with_statement()
            }
        };
        is_short
            && expires_late
            && job.options.request.is_none()
            && self.is_small(job)
            && self.transactions.is_empty()
            && self.is_idle()
            && !self.leader.store().has_group()
            && self.leader.can_begin_at_once()
    }

    /// Whether no job, task or member of a group waits.
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
            && self.intake.is_alone()
            && !self.intake.has_tasks()
            && self.group.is_empty()
    }

    fn may_run_briefly(&self, job: &WriteJob, do_others_wait: bool) -> bool {
        let has_its_turn = self.transactions.holder() == job.transaction || !do_others_wait;
        self.transactions.is_resident(job)
            && has_its_turn
            && is_one_statement(job)
            && self.is_small(job)
            && !self.must_wait_for_sync(job)
            && self.journal_of(job).is_some_and(|journal| !is_heavy(journal))
    }

    /// Whether it is short, can run again, and needs no room to be made on the disk.
    pub fn is_small(&self, job: &WriteJob) -> bool {
        job.program.steps.iter().all(|step| step.statement.bytes() <= MAX_BYTES)
            && self.is_repeatable(job)
            && !self.leader.shared().disk().is_tight()
    }
}

fn is_one_statement(job: &WriteJob) -> bool {
    matches!(job.program.kinds[..], [StatementKind::Query | StatementKind::Other])
}

fn is_cut_short(result: &JobResult) -> bool {
    matches!(result.outcome.steps.last(), Some(StepOutcome::Failed(error)) if error.code() == codes::STATEMENT_TIMEOUT)
}
