//! What is sent to the writer, and what comes back.

use std::time::{Duration, Instant};

use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::{Draws, Footprint, ReadConnection};
use tokio::sync::oneshot;

use super::idempotency::IdempotentRequest;
use super::leader::Leader;
use super::run::Runner;
use crate::sql::journal::Journal;
use crate::sql::program::{ClassifiedProgram, Outcome};
use crate::sql::stream::Stream;
use crate::state::commit_kind::CommitKind;
use crate::state::task::{Presence, Task};

/// When a [`SystemWrite`] runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// In a group, which may run it several times.
    Grouped,
    Alone,
    /// Alone, ahead of other writes, and even while the database is prepared.
    Urgent,
}

pub(crate) type SystemWork = dyn Fn(&mut Runner<'_>) -> Result<()> + Send + Sync;

/// A transaction of the engine's own, which is admitted and acknowledged like a client's.
pub(crate) struct SystemWrite {
    pub kind: CommitKind,
    pub schedule: Schedule,
    pub work: Box<SystemWork>,
}

/// The levels that a client has asked for, apart from its stream's, which a program can change.
#[derive(Clone, Copy, Default)]
pub(crate) struct AskedLevels {
    /// When its transaction began.
    pub at_begin: Option<Level>,
    pub by_header: Option<Level>,
}

/// What a program runs under.
pub(crate) struct JobOptions {
    /// Runs in place of the program.
    pub system: Option<SystemWrite>,
    pub level: Level,
    pub asked: AskedLevels,
    pub request: Option<IdempotentRequest>,
    /// If it has not begun by then, it is refused.
    pub deadline: Instant,
    /// From then on, it is refused whenever another transaction has the write lock.
    pub lock_deadline: Instant,
}

impl JobOptions {
    pub fn waits_until(&self, is_locked: bool) -> Instant {
        if is_locked { self.deadline.min(self.lock_deadline) } else { self.deadline }
    }
}

/// A program that ran.
pub(crate) struct JobResult {
    pub outcome: Outcome,
    pub stream: Stream,
    pub transaction: TransactionAfter,
}

/// The client's transaction after a program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionAfter {
    None,
    Open(u64),
    /// Rolled back by Syncline. The client has yet to end it.
    Aborted,
}

/// A transaction that leaves the writer without having written, with a snapshot of the state that it has seen.
pub(crate) struct ReturnedTransaction {
    pub generation: u64,
    pub reader: ReadConnection,
    pub journal: Box<Journal>,
}

#[expect(clippy::large_enum_variant, reason = "nearly all programs run")]
pub(crate) enum JobEnd {
    Ran(JobResult),
    /// The program failed as a whole. A transaction that was open before it is as it was.
    Refused(Error),
    /// The same, but that transaction is over.
    TransactionFailed(Error),
    /// The program has not run: its transaction goes on at the read pool.
    Returned(Box<ReturnedTransaction>),
}

/// The result sent back to the caller.
pub(crate) struct JobReply {
    pub end: JobEnd,
    /// It goes back to the thread that made it: freeing what another thread allocated is slow, and the
    /// writer has enough to do.
    pub program: ClassifiedProgram,
}

/// The transaction that a program continues.
pub(crate) enum Continues {
    Nothing,
    /// One that is open at the writer.
    Writing(u64),
    /// One that began by reading. It may write only if its answers still hold.
    Reading(Box<Journal>),
}

/// Where a job stands in its [wait for earlier transactions](super::commit_wait).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommitWait {
    NotBegun,
    /// The job may wait until then. Others may have committed since it got its keys and times.
    Until(Instant),
    /// The job has given up its keys and times, and does not wait again.
    Abandoned,
}

/// A job that is set aside until the transaction `blocker` has ended.
pub(super) struct WaitingCommit {
    pub job: Box<WriteJob>,
    /// The job's transaction, or a new id if the job continues none.
    pub id: u64,
    pub blocker: u64,
    pub until: Instant,
}

/// A program, with the channel for its result.
pub(crate) struct WriteJob {
    pub program: ClassifiedProgram,
    pub stream: Stream,
    pub options: JobOptions,
    /// The open transaction that it belongs to.
    pub transaction: Option<u64>,
    /// What its transaction has run before it. An open transaction lends it while the job runs.
    pub journal: Option<Box<Journal>>,
    /// For each step that has run, so that a group that runs again comes out the same.
    pub draws: Vec<Draws>,
    /// The footprint of its suspended transaction, for the next run.
    pub footprint: Option<Footprint>,
    /// Whether the next run may stop before its commit, to wait for earlier transactions.
    pub may_wait: bool,
    pub commit_wait: CommitWait,
    /// It continues a transaction or leaves one open, as far as its text tells.
    pub is_interactive: bool,
    /// It cannot share SQLite's transaction with others.
    pub must_run_alone: bool,
    /// For each statement, if it is less than the database's limit.
    pub time_limit: Duration,
    /// Set if its transaction spans requests, and so is rolled back when the client goes away.
    pub client: Option<Presence>,
    pub reply: oneshot::Sender<JobReply>,
}

impl WriteJob {
    pub fn new(
        program: ClassifiedProgram,
        stream: Stream,
        options: JobOptions,
        continues: Continues,
    ) -> (Box<WriteJob>, oneshot::Receiver<JobReply>) {
        let (reply, answer) = oneshot::channel();
        let is_interactive =
            !matches!(continues, Continues::Nothing) || program.leaves_transaction_open();
        let must_run_alone = !stream.has_default_settings()
            || program.needs_own_connection()
            || options.system.as_ref().is_some_and(|it| it.schedule != Schedule::Grouped);
        let mut job = Box::new(WriteJob {
            program,
            stream,
            options,
            transaction: None,
            journal: None,
            draws: Vec::new(),
            footprint: None,
            may_wait: false,
            commit_wait: CommitWait::NotBegun,
            is_interactive,
            must_run_alone,
            time_limit: Duration::MAX,
            client: None,
            reply,
        });
        match continues {
            Continues::Nothing => {}
            Continues::Writing(id) => job.transaction = Some(id),
            Continues::Reading(journal) => job.journal = Some(journal),
        }
        (job, answer)
    }

    /// Makes the next run generate new keys and times, and commit without waiting.
    pub fn abandon_wait(&mut self) {
        self.draws.clear();
        self.commit_wait = CommitWait::Abandoned;
    }

    /// Whether it is a client's, who no longer waits for it.
    pub fn is_abandoned(&self) -> bool {
        self.options.system.is_none() && self.reply.is_closed()
    }

    pub fn is_urgent(&self) -> bool {
        self.options.system.as_ref().is_some_and(|it| it.schedule == Schedule::Urgent)
    }

    /// Whether it is a single statement or a batch that can join any group.
    pub fn is_plain(&self) -> bool {
        !self.is_interactive && !self.must_run_alone
    }

    /// Its end after an error that takes all that it belongs to.
    pub fn failure(&self, error: Error) -> JobEnd {
        if self.transaction.is_some() || self.journal.is_some() {
            return JobEnd::TransactionFailed(error);
        }
        JobEnd::Refused(error)
    }
}

pub(super) enum WriterMessage {
    Run(Box<WriteJob>),
    /// The stream of this transaction is gone.
    Abandon(u64),
    /// A task inside this open transaction; dropped if the transaction is over.
    Within(u64, Task<dyn Leader>),
    /// A task between two statements, which changes nothing.
    Prompt(Task<dyn Leader>),
    /// A task between groups. Like a waiting write, it shortens the time that a transaction may be idle.
    Urgent(Task<dyn Leader>),
    /// A task between groups that waits until clients' transactions are over.
    Deferred(Task<dyn Leader>),
    /// Work on a caller's thread has brought the writer's next deadline forward.
    Wake,
    Close,
}
