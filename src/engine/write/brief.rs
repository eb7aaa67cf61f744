//! Runs a short statement of the resident transaction on its caller's thread, even one that must not block.
//!
//! Such a statement takes a few microseconds, and waking the writer's thread and then the caller's takes ten times that.
//! It takes no lock on the file and syncs nothing. If it needs more than a millisecond, or ends its transaction, it is
//! undone, and the writer's thread resumes the transaction and runs it again.

use std::time::Duration;

use super::attempt::Interruption;
use super::job::WriteJob;
use super::run::GroupAbort;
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
        if !self.may_run_briefly(&job, do_others_wait) {
            return Some(job);
        }
        let Some(began) = self.brief_runs.begin() else { return Some(job) };
        assert!(self.transactions.admit(&mut job).is_ok(), "a resident transaction is open");
        job.time_limit = BRIEF;
        let (attempt, ran) = self.attempt(&mut job, self.group.mode());
        job.time_limit = Duration::MAX;
        self.brief_runs.end(began);

        let is_cut_short = |step: &StepOutcome| matches!(step, StepOutcome::Failed(error) if error.code() == codes::STATEMENT_TIMEOUT);
        match ran {
            Ok(result) if attempt.can_be_recorded && !is_cut_short(&result.outcome.steps[0]) => {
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

    fn may_run_briefly(&self, job: &WriteJob, do_others_wait: bool) -> bool {
        let ([step], [StatementKind::Query | StatementKind::Other]) =
            (&job.program.steps[..], &job.program.kinds[..])
        else {
            return false;
        };
        let has_its_turn = self.transactions.holder() == job.transaction || !do_others_wait;
        self.transactions.is_resident(job)
            && has_its_turn
            && step.statement.bytes() <= MAX_BYTES
            && self.is_repeatable(job)
            && !self.must_wait_for_sync(job)
            && self.journal_of(job).is_some_and(|journal| !is_heavy(journal))
            && !self.leader.shared().membership.disk.is_low()
    }
}
