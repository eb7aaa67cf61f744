//! One run of a job. It changes nothing of the job but its draws, so the job can run again.

use std::time::Duration;

use syncline_base::error::Error;
use syncline_protocol::acknowledge::Level;

use super::job::{CommitWait, JobResult, TransactionAfter, WriteJob};
use super::leader::Leader;
use super::run::{GroupAbort, RunMode, Runner, Stop, WriteTransaction};
use crate::sql::program::Outcome;

/// Why a program gave no outcome.
pub(super) enum Interruption {
    /// Its transaction could not be resumed. The group is as it was.
    NotResumed(Error),
    /// The same, and SQLite has ended the group's transaction.
    LostResuming(Error),
    Abort(GroupAbort),
}

/// What a run has left.
pub(super) struct Attempt {
    /// The client's transaction, if it is open on the connection.
    pub transaction: Option<WriteTransaction>,
    /// It has ended no transaction, and each outcome tells what its statement did.
    pub can_be_recorded: bool,
    pub has_committed: bool,
    /// The steps of SQLite's virtual machine that the program itself took.
    pub steps: u64,
    /// Of a transaction that is not open.
    pub after: TransactionAfter,
}

impl Attempt {
    /// Of a job that could not begin.
    pub const NOTHING: Attempt = Attempt {
        transaction: None,
        can_be_recorded: false,
        has_committed: false,
        steps: 0,
        after: TransactionAfter::None,
    };
}

/// Resumes the job's transaction unless that is `resident`, and runs its program.
pub(super) fn run(
    leader: &mut dyn Leader,
    job: &mut WriteJob,
    resident: Option<WriteTransaction>,
    mode: RunMode,
    level: Level,
) -> (Attempt, Result<JobResult, Interruption>) {
    if let Some(client) = job.client.clone().filter(|_| job.time_limit == Duration::MAX) {
        leader.store().deadline.watch_client(Some(Box::new(move || client.is_gone())));
    }
    let mut stream = job.stream.clone();
    let mut transaction = resident;
    let suspended = job.journal.as_deref_mut().filter(|_| transaction.is_none());
    let request = job.options.request.as_ref();
    let mut runner = Runner::new(leader, &mut stream, &mut transaction, mode, level, request);
    runner.asked = job.options.asked;
    runner.time_limit = job.time_limit;
    runner.may_wait = std::mem::take(&mut job.may_wait);
    runner.has_waited = matches!(job.commit_wait, CommitWait::Until(_));

    let resumed = suspended.map_or(Ok(()), |journal| runner.resume(journal, job.footprint.take()));
    let steps_before = runner.leader.store().client.steps;
    let ran = match resumed {
        Ok(()) => runner
            .program(&job.program, job.options.system.as_ref(), &mut job.draws)
            .map_err(Interruption::Abort),
        Err(Stop::Step(error)) => Err(Interruption::NotResumed(error)),
        Err(Stop::Group(GroupAbort::Lost(error))) => Err(Interruption::LostResuming(error)),
        Err(Stop::Group(abort)) => Err(Interruption::Abort(abort)),
    };

    let Runner { leader, units, receipt, room, is_aborted, has_hidden_effect, .. } = runner;
    leader.store().deadline.watch_client(None);
    let can_be_recorded = units == 0 && !has_hidden_effect;
    let after = if is_aborted { TransactionAfter::Aborted } else { TransactionAfter::None };
    let steps = leader.store().client.steps - steps_before;
    let result = ran.map(|steps| {
        let outcome = Outcome { steps, receipt, share: room.into_share() };
        JobResult { outcome, stream, transaction: after }
    });
    (
        Attempt { transaction, can_be_recorded, has_committed: receipt.is_some(), steps, after },
        result,
    )
}
