//! Group commit: programs run as units of one SQLite transaction, and share its sync.
//!
//! A *member* is a program that has ended its transactions. No member is answered before the sync. If SQLite ends the
//! whole transaction at one program (a time limit, OR ROLLBACK, RAISE(ROLLBACK), no space), the members run again, with
//! the keys, times and random numbers that they had, for open transactions may have seen their rows. If only the COMMIT
//! fails, the member at fault is unknown, and the group is halved until that member is alone.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use syncline_base::change::RequestId;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;

use super::attempt::{self, Interruption};
use super::intake::Intake;
use super::job::{JobEnd, JobResult, WriteJob, WriterMessage};
use super::leader::{Leader, outcome_unknown};
use super::run::{GroupAbort, RunMode};
use crate::sql::journal::{Answer, conflict};
use crate::sql::program::StepOutcome;

/// A group takes no more programs than this.
pub(super) const MAX_MEMBERS: usize = 1024;
/// Once so many members have found no space alone, the disk counts as full for all.
const WITHOUT_SPACE: usize = 3;

/// A group lingers this many times as long where its clients come back late.
const LATE_LINGER: u32 = 4;

/// A group waits for open transactions for so many syncs' time, …
const WAIT_IN_SYNCS: u32 = 4;
/// … and never longer than this.
const LONGEST_WAIT: Duration = Duration::from_millis(50);

/// The leader checks its right to write when a group begins. An empty group that is older than this begins again.
const STALE_AFTER: Duration = Duration::from_millis(10);

struct Member {
    job: Box<WriteJob>,
    /// None if it has to run again.
    ran: Option<JobResult>,
}

/// How one run of the members went.
enum Round {
    Committed,
    /// This member cannot commit with the others.
    Without(usize),
    /// Run them again, with savepoints.
    Savepoints,
    /// The COMMIT failed because of an unknown member.
    MemberError(Error),
    /// Nothing of it happened.
    Refused(Error),
    /// The storage failed.
    Stopped(Error),
}

/// What waits for the next sync.
pub(super) struct Group {
    /// The level at which SQLite's open transaction began, and when.
    level: Level,
    began: Instant,
    members: Vec<Member>,
    /// The ids that members brought.
    requests: HashSet<RequestId>,
    /// Programs that have no effect, but whose answers may rest on the members' rows.
    witnesses: Vec<(Box<WriteJob>, JobEnd)>,
    /// When the first member began to run.
    waits_since: Instant,
    /// Until when it lingers for clients that it expects back.
    pub linger_ends: Option<Instant>,
    savepoints: bool,
    /// SQLite's transaction no longer has the members' rows.
    is_undone: bool,
    /// The usual time of a sync.
    sync: Duration,
}

impl Group {
    pub fn new() -> Group {
        Group {
            level: Level::default(),
            began: Instant::now(),
            members: Vec::new(),
            requests: HashSet::new(),
            witnesses: Vec::new(),
            waits_since: Instant::now(),
            linger_ends: None,
            savepoints: false,
            is_undone: false,
            sync: Duration::ZERO,
        }
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn level(&self) -> Level {
        self.level
    }

    pub fn mode(&self) -> RunMode {
        RunMode::Grouped { savepoints: self.savepoints }
    }

    /// Until when the members wait for open transactions, whose last answer left at `answered`. A client that takes
    /// longer than a sync loses nothing if the sync comes first.
    pub fn waits_until(&self, answered: Instant) -> Instant {
        self.deadline().min(answered + self.sync)
    }

    /// False before the first sync.
    pub fn usually_syncs_within(&self, limit: Duration) -> bool {
        !self.sync.is_zero() && self.sync < limit
    }

    pub fn deadline(&self) -> Instant {
        // Nothing is gained by sharing a commit that does not sync.
        if self.level == Level::Memory {
            return self.waits_since;
        }
        self.waits_since + (self.sync * WAIT_IN_SYNCS).min(LONGEST_WAIT)
    }

    /// Call it when SQLite's transaction begins.
    pub fn begins(&mut self, level: Level) {
        assert!(self.is_empty(), "the members belong to the transaction before");
        self.level = level;
        self.began = Instant::now();
    }

    /// Whether a job can run in the open transaction.
    pub fn admits(&self, job: &WriteJob) -> bool {
        // The same key twice: the second job waits, and gets the first one's stored answer.
        let is_repeated =
            job.options.request.as_ref().is_some_and(|it| self.requests.contains(&it.id));
        let is_stale = self.is_empty() && self.began.elapsed() > STALE_AFTER;
        job.options.level <= self.level && self.len() < MAX_MEMBERS && !is_repeated && !is_stale
    }

    /// Call it before a job runs that may become a member.
    pub fn expect_member(&mut self) {
        if self.is_empty() {
            self.waits_since = Instant::now();
        }
    }

    pub fn add(&mut self, job: Box<WriteJob>, ran: Option<JobResult>) {
        if let Some(request) = &job.options.request {
            self.requests.insert(request.id.clone());
        }
        self.members.push(Member { job, ran });
    }

    /// Answers a program that has had no effect, as soon as all that it can have seen is committed.
    pub fn answer_after_sync(&mut self, intake: &Intake, job: Box<WriteJob>, end: JobEnd) {
        if self.is_empty() {
            return intake.answer(job, end);
        }
        self.witnesses.push((job, end));
    }

    /// Makes [`commit`](Self::commit) run the members again.
    pub fn undo(&mut self, with_savepoints: bool) {
        self.is_undone = true;
        self.savepoints |= with_savepoints;
    }

    pub fn is_undone(&self) -> bool {
        self.is_undone
    }

    /// Commits and answers the members. Returns an error if one has failed or come out otherwise. No unit may be open.
    pub fn commit(
        &mut self,
        leader: &mut dyn Leader,
        intake: &mut Intake,
        receiver: Option<&Receiver<WriterMessage>>,
    ) -> Option<Error> {
        let mut commit = Commit { group: self, leader, intake, receiver, failure: None };
        commit.run();
        let failure = commit.failure;
        self.reset(intake, failure.as_ref());
        failure
    }

    /// Fails all members, because the storage has failed. Returns their error.
    pub fn stop(&mut self, leader: &mut dyn Leader, intake: &mut Intake, cause: &Error) -> Error {
        let _ = leader.store().rollback();
        leader.shared().storage_failed(cause);
        let error = outcome_unknown(cause);
        self.refuse_all(intake, &error);
        self.reset(intake, Some(&error));
        error
    }

    fn refuse_all(&mut self, intake: &Intake, error: &Error) {
        for Member { job, .. } in self.members.drain(..) {
            let end = job.failure(error.duplicate());
            intake.answer(job, end);
        }
    }

    fn reset(&mut self, intake: &Intake, failure: Option<&Error>) {
        assert!(self.is_empty(), "every member is answered");
        for (job, end) in self.witnesses.drain(..) {
            let end = match failure {
                Some(cause) if job.is_interactive => job.failure(saw_failed_write(cause)),
                _ => end,
            };
            intake.answer(job, end);
        }
        self.requests.clear();
        self.linger_ends = None;
        self.savepoints = false;
        self.is_undone = false;
    }

    /// Follows a faster disk at once, and a slower one step by step, so that one slow sync makes no group wait.
    fn note_sync(&mut self, took: Duration) {
        self.sync = match self.sync {
            Duration::ZERO => took.min(LONGEST_WAIT),
            usual if took < usual / 2 => (usual + took) / 2,
            usual => (usual * 3 + took.min(usual * 3)) / 4,
        };
    }
}

/// A group on its way to the disk.
struct Commit<'a> {
    group: &'a mut Group,
    leader: &'a mut dyn Leader,
    intake: &'a mut Intake,
    receiver: Option<&'a Receiver<WriterMessage>>,
    failure: Option<Error>,
}

impl Commit<'_> {
    fn run(&mut self) {
        // Halves that wait for their turn, the next one last.
        let mut later: Vec<Vec<Member>> = Vec::new();
        let mut without_space = 0;
        while !self.group.is_empty() {
            match self.round() {
                Round::Committed => self.answer_all(),
                Round::Savepoints => self.group.savepoints = true,
                Round::Without(index) => self.take_out(index),
                Round::MemberError(error) => {
                    let half = self.group.len() / 2;
                    if half > 0 && without_space < WITHOUT_SPACE {
                        later.push(self.group.members.split_off(half));
                    } else {
                        without_space += usize::from(error.code() == codes::DISK_FULL);
                        self.refuse_all(error);
                    }
                }
                Round::Refused(error) => self.refuse_all(error),
                Round::Stopped(error) => {
                    self.leader.shared().storage_failed(&error);
                    self.refuse_all(outcome_unknown(&error));
                }
            }
            self.group.is_undone = true;
            if self.group.is_empty() {
                self.group.members.append(&mut later.pop().unwrap_or_default());
            }
        }
        // An empty group has only the pages that suspended transactions have touched, which need not be written.
        if let Err(error) = self.roll_back() {
            self.leader.shared().storage_failed(&error);
        }
    }

    fn roll_back(&mut self) -> Result<()> {
        let store = self.leader.store();
        if store.has_group() { store.rollback() } else { Ok(()) }
    }

    fn round(&mut self) -> Round {
        if self.group.is_undone
            && let Err(round) = self.run_again()
        {
            return round;
        }
        let begun_commit = Instant::now();
        if let Err(error) = self.leader.commit_group(self.group.level) {
            let undone = self.leader.store().rollback();
            return match (error.kind(), undone) {
                (Kind::Storage | Kind::Corrupt, _) => Round::Stopped(error),
                (_, Err(other)) => Round::Stopped(other),
                (_, Ok(())) if self.leader.is_member_error(&error) => Round::MemberError(error),
                (_, Ok(())) => Round::Refused(error),
            };
        }
        self.measure(begun_commit);
        Round::Committed
    }

    /// Runs every member in a new transaction.
    fn run_again(&mut self) -> Result<(), Round> {
        self.roll_back().map_err(Round::Stopped)?;
        let levels = self.group.members.iter().map(|member| member.job.options.level);
        let level = levels.max().unwrap_or_default();
        self.group.level = level;
        self.leader.begin_group(level).map_err(|error| match error.kind() {
            Kind::Storage => Round::Stopped(error),
            _ => Round::Refused(error),
        })?;
        let mode = self.group.mode();
        for (index, member) in self.group.members.iter_mut().enumerate() {
            let (attempt, ran) = attempt::run(self.leader, &mut member.job, None, mode, level);
            match ran {
                Ok(ran) if attempt.transaction.is_none() => {
                    if member.ran.as_ref().is_some_and(|before| !is_same(before, &ran)) {
                        self.failure.get_or_insert_with(came_out_otherwise);
                    }
                    member.ran = Some(ran);
                }
                Err(Interruption::Abort(GroupAbort::Savepoints)) => return Err(Round::Savepoints),
                Err(Interruption::Abort(GroupAbort::Stop(error))) => {
                    return Err(Round::Stopped(error));
                }
                _ => return Err(Round::Without(index)),
            }
        }
        Ok(())
    }

    /// A member has come out otherwise, because one before it has failed, or a limit has passed.
    fn take_out(&mut self, index: usize) {
        self.failure.get_or_insert_with(came_out_otherwise);
        let mut job = self.group.members.remove(index).job;
        if job.journal.is_some() {
            self.leader.shared().meters.conflicts.increment(1);
            return self.intake.answer(job, JobEnd::TransactionFailed(conflict()));
        }
        // Some of its transactions may stand. Alone, each gets its own end.
        job.must_run_alone = true;
        // The job now commits after members with later keys.
        job.abandon_wait();
        self.intake.queue.push_front(job);
    }

    fn measure(&mut self, begun_commit: Instant) {
        let shared = self.leader.shared();
        let now = Instant::now();
        let members = self.group.len();
        let sync = now - begun_commit;
        let whole = now - self.group.waits_since;
        shared.meters.group_size.record(members as f64);
        shared.meters.sync_seconds.record(sync.as_secs_f64());
        shared.meters.commit_seconds.record(whole.as_secs_f64());
        shared.counters.commits.group(members, whole);
        if !self.leader.has_unflushed() {
            self.group.note_sync(sync);
        }
        if let Some(receiver) = self.receiver {
            self.intake.take_all(receiver);
        }
        // Clients that wait for followers come back later, and so do the nodes that publish to a queue. If the next group
        // left without them, two halves of the clients would take turns.
        let are_late = shared.membership.policy(&shared.options) > Level::Disk
            || shared.hosts_queue.load(Ordering::Relaxed);
        self.intake.committed(members, if are_late { sync * LATE_LINGER } else { sync });
    }

    fn answer_all(&mut self) {
        for Member { job, ran } in self.group.members.drain(..) {
            self.intake.answer(job, JobEnd::Ran(ran.expect("every member ran")));
        }
    }

    fn refuse_all(&mut self, error: Error) {
        self.group.refuse_all(self.intake, &error);
        self.failure.get_or_insert(error);
    }
}

/// Whether two runs of a member gave the same answers.
fn is_same(first: &JobResult, second: &JobResult) -> bool {
    let answer = |step: &StepOutcome| match step {
        StepOutcome::Done(result) => Answer::of(Ok(result)),
        StepOutcome::Failed(error) => Answer::of(Err(error)),
        StepOutcome::Skipped => None,
    };
    let (first, second) = (&first.outcome, &second.outcome);
    first.receipt.is_some() == second.receipt.is_some()
        && first.steps.iter().map(answer).eq(second.steps.iter().map(answer))
}

fn came_out_otherwise() -> Error {
    Error::new(Kind::Conflict, codes::TRANSACTION_ROLLED_BACK, "it ran again, with another result")
}

/// The error of a transaction that may have read the rows of a member that has failed.
pub(super) fn saw_failed_write(cause: &Error) -> Error {
    let message = format!(
        "the transaction was rolled back with a write that it had seen: {}",
        cause.message()
    );
    Error::new(Kind::Conflict, codes::TRANSACTION_ROLLED_BACK, message)
        .hint("nothing of it was written; send ROLLBACK, and begin it again")
}
