//! Decides whether a job runs in the group or alone, and what follows from its run.
//!
//! A job runs alone if it must, or if its transaction cannot be repeated. A serial transaction also runs alone while no
//! member waits, which spares it a savepoint. Its COMMIT then begins the next group.

use std::sync::mpsc::Receiver;
use std::time::Instant;

use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_store::sqlite::text::{StatementKind, has_word};

use super::attempt::{self, Attempt, Interruption};
use super::format::FormatSwitch;
use super::group::{Group, MAX_MEMBERS};
use super::idempotency::answered_before;
use super::intake::Intake;
use super::job::{
    CommitWait, JobEnd, JobResult, TransactionAfter, WaitingCommit, WriteJob, WriterMessage,
};
use super::leader::Leader;
use super::prepared::is_prepared;
use super::resume::record;
use super::run::{GroupAbort, RunMode};
use super::transactions::Transactions;
use crate::options::TransactionMode;
use crate::sql::journal::{Counters, Journal, conflict, is_conflict};
use crate::sql::program::{Outcome, StepOutcome};
use crate::sql::stream::{Settings, Stream};
use crate::state::brief::BriefRuns;
use crate::state::lock;

/// Where more jobs come from. A caller that does the writer's work on its own thread has none.
pub(super) type Arrivals<'a> = Option<&'a Receiver<WriterMessage>>;

/// The writer's connection, with all that is open on it or waits for it.
pub(super) struct Scheduler {
    pub leader: Box<dyn Leader>,
    pub intake: Intake,
    pub group: Group,
    pub transactions: Transactions,
    /// Jobs whose commits wait for earlier transactions.
    pub waiting: Vec<WaitingCommit>,
    format_switch: FormatSwitch,
    /// How many groups with members have ended.
    pub groups_ended: u64,
    pub brief_runs: BriefRuns,
}

impl Scheduler {
    pub fn new(leader: Box<dyn Leader>, intake: Intake) -> Scheduler {
        Scheduler {
            transactions: Transactions::new(leader.shared().clone()),
            leader,
            intake,
            group: Group::new(),
            waiting: Vec::new(),
            format_switch: FormatSwitch::default(),
            groups_ended: 0,
            brief_runs: BriefRuns::default(),
        }
    }

    /// Whether a job of any client can run now.
    pub fn is_free(&self) -> bool {
        self.transactions.holder().is_none() && !self.intake.is_prepared
    }

    /// Runs a job. If another transaction holds the writer, the job must wait instead.
    pub fn run(&mut self, mut job: Box<WriteJob>, arrivals: Arrivals<'_>) {
        let holder = self.transactions.holder();
        assert!(holder.is_none() || holder == job.transaction, "nothing else writes meanwhile");
        if job.is_abandoned() {
            return self.intake.withdraw(job);
        }
        if job.is_plain() {
            return self.run_in_group(job, arrivals);
        }
        if self.must_wait_for_sync(&job) {
            self.end_group(arrivals);
        }
        if let Err(end) = self.transactions.admit(&mut job) {
            return self.intake.answer(job, *end);
        }
        if !self.is_repeatable(&job) {
            return self.run_alone(job, false, arrivals);
        }
        if !self.is_concurrent(&job) && self.group.is_empty() && !job.program.may_commit() {
            return self.run_alone(job, true, arrivals);
        }
        self.run_in_group(job, arrivals);
        // Requests of open transactions may never stop coming.
        if !self.group.is_empty() && Instant::now() >= self.group.deadline() {
            self.end_group(arrivals);
        }
    }

    /// The position and the tables' digests are those of the last sync, and must agree with the rows that a job sees.
    pub fn must_wait_for_sync(&self, job: &WriteJob) -> bool {
        let asks = |sql: &str| {
            ["syncline_position", "syncline_tables"].iter().any(|name| has_word(sql, name))
        };
        !self.group.is_empty() && job.program.steps.iter().any(|step| asks(&step.statement.sql))
    }

    /// Whether writes have to wait for the end of a transaction, and not just for their turn.
    pub fn is_locked(&self) -> bool {
        self.intake.is_prepared || self.transactions.has_lasting_hold()
    }

    pub fn journal_of<'a>(&'a self, job: &'a WriteJob) -> Option<&'a Journal> {
        job.journal.as_deref().or_else(|| self.transactions.journal(job.transaction?))
    }

    pub fn is_concurrent(&self, job: &WriteJob) -> bool {
        match self.journal_of(job) {
            Some(journal) => journal.is_concurrent,
            None if job.program.begins_exclusive() => false,
            None => {
                self.leader.shared().options.transactions == TransactionMode::Concurrent
                    || job.program.begins_concurrent()
            }
        }
    }

    /// Whether the job's transaction can be suspended and resumed after it.
    pub fn is_repeatable(&self, job: &WriteJob) -> bool {
        let has_room = match self.journal_of(job) {
            Some(journal) => journal.has_room_for(&job.program),
            None => job.transaction.is_none() && Journal::default().has_room_for(&job.program),
        };
        let changes_more_than_rows = job
            .program
            .kinds
            .iter()
            .any(|kind| matches!(kind, StatementKind::Schema | StatementKind::UnparsedPragma));
        // A server may refuse a member, and that must not make a serial transaction fail which has seen it.
        let may_see_members =
            self.leader.shared().options.backing.file().is_some() || self.is_concurrent(job);
        has_room && !job.must_run_alone && !changes_more_than_rows && may_see_members
    }

    pub fn run_in_group(&mut self, mut job: Box<WriteJob>, arrivals: Arrivals<'_>) {
        if !self.transactions.is_resident(&job)
            && let Err(end) = self.make_room(&mut job, arrivals)
        {
            return self.intake.answer(job, *end);
        }
        if let Some(end) = answered_before(self.leader.as_mut(), &job) {
            return self.intake.answer(job, end);
        }
        let may_wait = self.may_wait(&job);
        if may_wait && let Some(blocker) = self.known_blocker(&job) {
            return self.wait_for(blocker, job, None);
        }
        job.may_wait = may_wait;
        self.group.expect_member();
        let (attempt, ran) = self.attempt(&mut job, self.group.mode());
        match ran {
            Ok(result) if attempt.transaction.is_none() => {
                self.end_transaction(&job, None);
                self.group.add(job, Some(result));
            }
            Ok(result) if attempt.can_be_recorded && self.is_repeatable(&job) => {
                self.keep_open(job, attempt, result, true);
            }
            // Its open transaction cannot be suspended, for example because the same program has committed another.
            Ok(_) => self.run_after_group(job, arrivals),
            Err(interruption) => self.recover(job, &attempt, interruption, arrivals),
        }
    }

    /// Leaves a group open that the job can join, with no transaction resident. Fails with the job's answer.
    fn make_room(&mut self, job: &mut WriteJob, arrivals: Arrivals<'_>) -> Result<(), Box<JobEnd>> {
        self.suspend();
        if self.leader.store().has_group() && !self.group.admits(job) {
            self.end_group(arrivals);
        }
        // Its transaction may have failed with that group.
        self.transactions.admit(job)?;
        if self.leader.store().has_group() {
            return Ok(());
        }
        self.switch_format_if_due();
        let level = job
            .options
            .level
            .max(self.intake.highest_level(MAX_MEMBERS).unwrap_or(job.options.level));
        self.group.begins(level);
        let Err(mut error) = self.leader.begin_group(level) else { return Ok(()) };
        if error.kind() == Kind::Storage {
            error = self.stop(&error);
        }
        if let Some(id) = job.transaction {
            self.discard(id);
        }
        Err(Box::new(job.failure(error)))
    }

    /// Goes on after a job that has given no outcome in the group.
    pub fn recover(
        &mut self,
        mut job: Box<WriteJob>,
        attempt: &Attempt,
        interruption: Interruption,
        arrivals: Arrivals<'_>,
    ) {
        match interruption {
            // A retry before the sync would read the same old rows again.
            Interruption::NotResumed(error) => self.fail_after_sync(job, error),
            Interruption::LostResuming(error) => {
                self.fail_after_sync(job, error);
                self.group.undo(false);
                self.end_group(arrivals);
            }
            Interruption::Abort(GroupAbort::Overtaken) => {
                self.retry_or_fail(job, attempt, arrivals)
            }
            Interruption::Abort(GroupAbort::Blocked { blocker, footprint }) => {
                self.wait_for(blocker, job, Some(*footprint));
            }
            // One statement, and it failed: that is its answer.
            Interruption::Abort(GroupAbort::Lost(error)) if job.program.steps.len() == 1 => {
                self.end_transaction(&job, None);
                let stream = Stream { changes: 0, ..std::mem::take(&mut job.stream) };
                let outcome = Outcome::of_step(StepOutcome::Failed(error));
                let result = JobResult { outcome, stream, transaction: attempt.after };
                self.group.answer_after_sync(&self.intake, job, JobEnd::Ran(result));
                self.group.undo(false);
                self.end_group(arrivals);
            }
            Interruption::Abort(GroupAbort::Savepoints) if job.is_plain() => {
                self.group.add(job, None);
                self.group.undo(true);
                self.end_group(arrivals);
            }
            Interruption::Abort(GroupAbort::Lost(_) | GroupAbort::Savepoints) => {
                self.run_after_group(job, arrivals);
            }
            Interruption::Abort(GroupAbort::Stop(error)) => {
                let error = self.stop(&error);
                self.fail_after_sync(job, error);
            }
        }
    }

    pub fn fail_after_sync(&mut self, job: Box<WriteJob>, error: Error) {
        self.end_transaction(&job, Some(&error));
        let end = job.failure(error);
        self.group.answer_after_sync(&self.intake, job, end);
    }

    /// Commits the group without what the job has done, and runs the job again alone: there each of its transactions gets
    /// its own end.
    pub fn run_after_group(&mut self, job: Box<WriteJob>, arrivals: Arrivals<'_>) {
        self.group.undo(false);
        self.end_group(arrivals);
        self.run_alone(job, false, arrivals);
    }

    /// If the job leaves its transaction open, that holds the writer. It keeps a journal only if it `is_repeatable`.
    fn run_alone(&mut self, mut job: Box<WriteJob>, is_repeatable: bool, arrivals: Arrivals<'_>) {
        // What a job commits alone cannot be undone if the job then turns out to be overtaken.
        if job.commit_wait != CommitWait::NotBegun {
            job.abandon_wait();
        }
        if !self.transactions.is_resident(&job) || !self.group.is_empty() {
            self.end_group(arrivals);
            if let Err(end) = self.transactions.admit(&mut job) {
                return self.intake.answer(job, *end);
            }
            self.switch_format_if_due();
            self.group.begins(job.options.level);
        }
        if let Some(end) = answered_before(self.leader.as_mut(), &job) {
            return self.intake.answer(job, end);
        }
        let (attempt, ran) = self.attempt(&mut job, RunMode::Alone);
        match ran {
            Ok(result) if attempt.transaction.is_some() => {
                let is_repeatable = is_repeatable && attempt.can_be_recorded;
                self.note_prepared();
                self.keep_open(job, attempt, result, is_repeatable);
            }
            Ok(result) => {
                self.end_transaction(&job, None);
                self.after_alone();
                self.intake.answer(job, JobEnd::Ran(result));
            }
            Err(Interruption::NotResumed(error)) => {
                self.after_alone();
                self.fail_after_sync(job, error);
            }
            Err(Interruption::Abort(GroupAbort::Overtaken)) => {
                self.after_alone();
                self.fail_after_sync(job, conflict());
            }
            Err(Interruption::Abort(GroupAbort::Stop(error))) => {
                let error = self.stop(&error);
                self.after_alone();
                self.fail_after_sync(job, error);
            }
            Err(_) => {
                self.end_group(arrivals);
                self.after_alone();
                let message = "a program that ran alone could not be undone";
                self.fail_after_sync(job, Error::invalid(codes::SQLITE_INTERNAL, message));
            }
        }
    }

    fn after_alone(&mut self) {
        let defaults = Settings::initial(self.leader.shared().foreign_keys());
        if let Err(error) = self.leader.replica().set_stream(defaults) {
            self.leader.shared().storage_failed(&error);
        }
        self.note_prepared();
    }

    /// Answers a job that has left its transaction open. That answer promises nothing durable, so it need not wait.
    pub fn keep_open(
        &mut self,
        mut job: Box<WriteJob>,
        mut attempt: Attempt,
        mut result: JobResult,
        is_repeatable: bool,
    ) {
        let transaction = attempt.transaction.take().expect("it is open");
        let is_concurrent = self.is_concurrent(&job);
        let mut journal = None;
        if is_repeatable {
            let journal = journal.insert(job.journal.take().unwrap_or_else(|| {
                let mut journal = Box::<Journal>::default();
                journal.counters = Counters::of(&job.stream);
                journal.is_concurrent = is_concurrent;
                journal.is_readonly = transaction.readonly;
                journal.is_opened_by_savepoint = transaction.opened_by_savepoint;
                journal
            }));
            record(journal, &mut job, &attempt, &result.outcome.steps, self.leader.store());
        }
        let id = self.transactions.keep(&job, transaction, journal);
        result.transaction = TransactionAfter::Open(id);
        if !self.intake.deliver(job, JobEnd::Ran(result)) {
            self.intake.abandoned.push(id);
        }
    }

    /// Forgets the transaction that a job has ended, and counts how it went.
    fn end_transaction(&mut self, job: &WriteJob, error: Option<&Error>) {
        if let Some(id) = job.transaction {
            self.transactions.forget(id);
        }
        let Some(journal) = &job.journal else { return };
        let shared = self.leader.shared();
        let is_conflict = error.is_some_and(is_conflict);
        shared.meters.conflicts.increment(u64::from(is_conflict));
        match journal.first_sql().filter(|_| journal.is_concurrent) {
            Some(sql) if is_conflict => {
                shared.contention.record_conflict(sql, journal.patience, Instant::now())
            }
            Some(sql) => shared.contention.record_success(sql, Instant::now()),
            None => {}
        }
    }

    /// Answers a lone ROLLBACK, which needs neither the writer nor its transaction resumed.
    pub fn roll_back(&mut self, id: u64, mut job: Box<WriteJob>) {
        self.discard(id);
        let outcome = Outcome::of_step(StepOutcome::Done(Default::default()));
        let stream = std::mem::take(&mut job.stream);
        let result = JobResult { outcome, stream, transaction: TransactionAfter::None };
        self.group.answer_after_sync(&self.intake, job, JobEnd::Ran(result));
    }

    /// Rolls a transaction back for good.
    pub fn discard(&mut self, id: u64) {
        let was_resident = self.transactions.resident() == Some(id);
        let shares_group = !self.group.is_empty();
        if let Err(error) = self.transactions.discard(id, self.leader.store(), shares_group) {
            self.stop(&error);
        }
        if was_resident && !shares_group {
            self.after_alone();
        }
    }

    pub fn suspend(&mut self) {
        if let Err(error) = self.transactions.suspend(self.leader.store()) {
            self.stop(&error);
        }
    }

    /// Commits the members, if there are any. Afterwards nothing is open on the connection.
    pub fn end_group(&mut self, arrivals: Arrivals<'_>) {
        self.suspend();
        let before = self.leader.store().position().version;
        self.groups_ended += u64::from(!self.group.is_empty());
        if let Some(cause) = self.group.commit(self.leader.as_mut(), &mut self.intake, arrivals) {
            self.transactions.fail_witnesses(before, &cause, self.leader.store());
        }
    }

    /// Gives up the group after a failure of the storage, and returns the error for clients.
    fn stop(&mut self, cause: &Error) -> Error {
        let before = self.leader.store().position().version;
        let error = self.group.stop(self.leader.as_mut(), &mut self.intake, cause);
        self.transactions.fail_witnesses(before, cause, self.leader.store());
        error
    }

    /// Runs the job once, within its transaction if it has one.
    pub fn attempt(
        &mut self,
        job: &mut WriteJob,
        mode: RunMode,
    ) -> (Attempt, Result<JobResult, Interruption>) {
        self.update_tracking(Some(job));
        let resident = self.transactions.lend(job, self.leader.store());
        attempt::run(self.leader.as_mut(), job, resident, mode, self.group.level())
    }

    /// A prepared database takes no other writes, so that its part still fits when the decision comes.
    pub fn note_prepared(&mut self) {
        let is_prepared = is_prepared(self.leader.store());
        if std::mem::replace(&mut self.intake.is_prepared, is_prepared) != is_prepared {
            *lock(&self.leader.shared().coordination.prepared_since) =
                is_prepared.then(Instant::now);
        }
    }

    /// A prepared part is a body in the present format.
    pub fn may_switch_format(&mut self) -> bool {
        let is_free = self.transactions.holder().is_none() && !self.leader.store().has_group();
        is_free && !self.intake.is_prepared
    }

    pub fn switch_format_if_due(&mut self) {
        if self.may_switch_format() {
            self.format_switch.run_if_due(self.leader.as_mut());
        }
    }
}
