//! The writer: groups of programs, and one interactive transaction at a time.
//!
//! ```text
//! sessions ──► queue ──► group ──► answers           all that waits together shares one sync
//!                 │
//!                 └────► interactive transaction     alone; the others wait up to busy_timeout
//! ```
//!
//! The writer has a thread of its own. A caller that may block and finds it idle takes its lock, and does the work
//! itself.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::time::Instant;

use super::format::FormatSwitch;
use super::idempotency::answered_before;
use super::intake::Intake;
use super::job::{JobResult, TransactionAfter, WriteJob, WriterMessage};
use super::leader::{Leader, outcome_unknown};
use super::prepared::is_prepared;
use super::run::{GroupAbort, RunMode, Runner, WriteTransaction};
use super::{group, locks};
use crate::codes;
use crate::engine::sql::program::Outcome;
use crate::engine::sql::stream::Settings;
use crate::engine::state::{Shared, lock};
use crate::error::{Error, Kind};
use crate::protocol::acknowledge::Level;

/// Numbers transactions across all writers of the process, for a stream can outlive the writer that it began with.
static TRANSACTIONS: AtomicU64 = AtomicU64::new(0);

/// The interactive transaction that has the writer.
struct InteractiveTransaction {
    id: u64,
    transaction: WriteTransaction,
    level: Level,
    began: Instant,
    used: Instant,
}

/// What writes a database: a group at a time, or an interactive transaction.
pub(super) struct Writer {
    pub leader: Box<dyn Leader>,
    intake: Intake,
    open: Option<InteractiveTransaction>,
    pub worked: Instant,
    renewed: Instant,
    flushed: Instant,
    format_switch: FormatSwitch,
}

impl Writer {
    pub fn new(leader: Box<dyn Leader>, intake: Intake) -> Writer {
        let now = Instant::now();
        // Inherited locks count their time from here.
        leader.shared().lock_time();
        lock(&leader.shared().readers).begin_listening();
        let mut writer = Writer {
            leader,
            intake,
            open: None,
            worked: now,
            renewed: now,
            flushed: now,
            format_switch: FormatSwitch::default(),
        };
        writer.note_prepared();
        writer
    }

    /// A prepared database takes no other writes, so that its part still fits when the decision comes.
    fn note_prepared(&mut self) {
        let is_prepared = is_prepared(self.leader.store());
        if std::mem::replace(&mut self.intake.is_prepared, is_prepared) != is_prepared {
            *lock(&self.shared().coordination.prepared_since) = is_prepared.then(Instant::now);
        }
    }

    /// Takes in what has arrived and works it off; false at the end.
    pub fn turn(
        &mut self,
        first: Option<WriterMessage>,
        receiver: &Receiver<WriterMessage>,
    ) -> bool {
        if let Some(message) = first {
            self.intake.take(message);
        }
        self.intake.take_all(receiver);
        while let Some(job) = self.intake.continued.pop_front() {
            self.continue_open(job);
        }
        for (id, work) in std::mem::take(&mut self.intake.within) {
            if let Some(open) = self.open.as_mut().filter(|open| open.id == id) {
                open.used = Instant::now();
                work(self.leader.as_mut());
            }
        }
        for id in std::mem::take(&mut self.intake.abandoned) {
            if self.open.as_ref().is_some_and(|open| open.id == id) {
                self.abandon_open();
            }
        }
        if self.intake.closing {
            return false;
        }
        self.expire();
        if self.open.is_none() {
            for task in self.intake.take_tasks() {
                task(self.leader.as_mut());
            }
            self.note_prepared();
            while let Some(job) = self.intake.urgent_jobs.pop_front() {
                self.run_alone(job);
            }
            self.work(Some(receiver));
        }
        self.flush_and_renew();
        true
    }

    pub fn end(&mut self, receiver: &Receiver<WriterMessage>) {
        self.abandon_open();
        let _ = self.leader.flush();
        self.intake.take_all(receiver);
        *lock(&self.shared().coordination.prepared_since) = None;
        self.intake.refuse_all();
    }

    fn shared(&self) -> &Shared {
        self.leader.shared()
    }

    /// Whether a program may run on its caller's thread: no other client could share its sync.
    pub fn may_run_inline(&self, job: &WriteJob) -> bool {
        // What is flushed later needs the thread to wake up in time.
        let durable = job.options.level > Level::Memory && !self.leader.has_unflushed();
        durable && self.open.is_none() && self.intake.is_alone() && job.is_groupable
    }

    /// Runs it on its caller's thread.
    pub fn run_for_caller(&mut self, job: Box<WriteJob>) {
        let shared = self.leader.shared().clone();
        shared.stop_on_panic("writer", || {
            self.intake.queue.push_back(job);
            self.work(None);
            self.flush_and_renew();
        });
    }

    /// When the writer has to act even if no message arrives.
    pub fn next_deadline(&self) -> Instant {
        let deadlines = self.intake.queue.iter().map(|job| job.options.deadline);
        match &self.open {
            open if self.intake.is_due(open.is_some()) => Instant::now(),
            // The lease and what is not flushed have to wait for it.
            Some(open) => deadlines.fold(self.expires(open), Instant::min),
            None => deadlines.fold(self.due(), Instant::min),
        }
    }

    /// When the lease has to be renewed, or something flushed.
    fn due(&self) -> Instant {
        let options = &self.shared().options;
        let renew = self.renewed + options.lease / 3;
        match self.leader.has_unflushed() {
            true => renew.min(self.flushed + options.flush_every),
            false => renew,
        }
    }

    fn expires(&self, open: &InteractiveTransaction) -> Instant {
        let limits = &self.shared().options.limits;
        let idle = match self.intake.is_contended() {
            false => limits.idle_transaction,
            true => limits.contended_idle_transaction,
        };
        let total = match open.transaction.is_migration {
            true => limits.schema_statement.max(limits.total_transaction),
            false => limits.total_transaction,
        };
        (open.used + idle).min(open.began + total)
    }

    fn expire(&mut self) {
        let now = Instant::now();
        if self.open.as_ref().is_some_and(|open| now >= self.expires(open)) {
            self.abandon_open();
        }
        self.intake.refuse_late(now);
    }

    /// Works off what waits: groups, and whatever runs alone.
    fn work(&mut self, receiver: Option<&Receiver<WriterMessage>>) {
        if self.intake.queue.is_empty() {
            return;
        }
        self.switch_format_if_due();
        while self.open.is_none()
            && !self.intake.is_prepared
            && let Some(job) = self.intake.queue.front()
        {
            let alone = match job.is_groupable {
                true => group::run(self.leader.as_mut(), &mut self.intake, receiver),
                false => self.intake.queue.pop_front().into_iter().collect(),
            };
            for job in alone {
                self.run_alone(job);
            }
            self.switch_format_if_due();
            if receiver.is_some() && self.intake.has_tasks() {
                break;
            }
        }
        self.worked = Instant::now();
    }

    /// Runs a program alone; if it leaves a transaction open, the transaction keeps the writer.
    fn run_alone(&mut self, job: Box<WriteJob>) {
        if self.open.is_some() {
            return self.intake.queue.push_back(job);
        }
        if let Some(answer) = answered_before(self.leader.as_mut(), &job) {
            return self.intake.answer(job, answer);
        }
        if job.snapshot.as_ref().is_some_and(|seen| !seen.is_current(self.leader.store())) {
            return self.intake.answer(job, Err(stale_snapshot()));
        }
        self.run_in(job, None);
        self.note_prepared();
    }

    /// Goes on with the open transaction.
    fn continue_open(&mut self, job: Box<WriteJob>) {
        match self.open.take() {
            Some(open) if Some(open.id) == job.transaction => self.run_in(job, Some(open)),
            other => {
                self.open = other;
                self.intake.answer(job, Err(transaction_gone()));
            }
        }
    }

    fn run_in(&mut self, mut job: Box<WriteJob>, open: Option<InteractiveTransaction>) {
        let (id, began, level) = match &open {
            Some(open) => (open.id, open.began, open.level),
            None => {
                (TRANSACTIONS.fetch_add(1, Ordering::Relaxed), Instant::now(), job.options.level)
            }
        };
        let mut transaction = open.map(|open| open.transaction);
        let (leader, request) = (self.leader.as_mut(), job.options.request.as_ref());
        let mut runner =
            Runner::new(leader, &mut job.stream, &mut transaction, RunMode::Alone, level, request);
        let ran = runner.program(&job.program, job.options.system.as_ref());
        let is_aborted = runner.is_aborted;
        let (receipt, room) = (runner.receipt, runner.room);
        if transaction.is_none() {
            self.reset_settings();
        }
        let answer = match ran {
            Ok(steps) => {
                let stream = std::mem::take(&mut job.stream);
                let transaction = match transaction {
                    Some(_) => TransactionAfter::Open(id),
                    None if is_aborted => TransactionAfter::Aborted,
                    None => TransactionAfter::None,
                };
                let outcome = Outcome { steps, receipt, share: room.into_share() };
                Ok(JobResult { outcome, stream, transaction })
            }
            Err(interrupt) => {
                transaction = None;
                Err(self.stopped_by(interrupt))
            }
        };
        *lock(&self.leader.shared().counters.writing_since) =
            transaction.is_some().then_some(began);
        self.open = transaction.map(|transaction| InteractiveTransaction {
            id,
            transaction,
            level,
            began,
            used: Instant::now(),
        });
        self.intake.answer(job, answer);
    }

    fn reset_settings(&mut self) {
        if let Err(error) = self.leader.replica().set_stream(Settings::default()) {
            self.shared().storage_failed(&error);
        }
    }

    fn stopped_by(&mut self, interrupt: GroupAbort) -> Error {
        let _ = self.leader.store().rollback();
        match interrupt {
            GroupAbort::Stop(error) | GroupAbort::Lost(error) => {
                self.shared().storage_failed(&error);
                outcome_unknown(&error)
            }
            GroupAbort::Savepoints => {
                Error::invalid(codes::SQLITE_INTERNAL, "a lone program asked for savepoints")
            }
        }
    }

    fn abandon_open(&mut self) {
        if self.open.take().is_some() {
            *lock(&self.leader.shared().counters.writing_since) = None;
            if let Err(error) = self.leader.store().rollback() {
                self.shared().storage_failed(&error);
            }
            self.reset_settings();
        }
    }

    /// A prepared part is a body in the present format.
    fn switch_format_if_due(&mut self) {
        if self.open.is_none() && !self.intake.is_prepared {
            self.format_switch.run_if_due(self.leader.as_mut());
        }
    }

    /// Renews the lease and flushes, when it is time.
    fn flush_and_renew(&mut self) {
        if self.open.is_some() {
            return;
        }
        self.switch_format_if_due();
        let now = Instant::now();
        if self.leader.has_unflushed() && now >= self.flushed + self.shared().options.flush_every {
            self.flushed = now;
            if let Err(error) = self.leader.flush() {
                tracing::warn!(%error, "could not flush");
            }
        }
        if now >= self.renewed + self.shared().options.lease / 3 {
            self.renewed = now;
            if let Err(error) = self.leader.renew() {
                tracing::warn!(%error, "could not renew the lease");
            } else if let Err(error) = locks::sweep(self.leader.as_mut()) {
                tracing::warn!(%error, "could not delete expired locks");
            }
        }
    }
}

fn stale_snapshot() -> Error {
    Error::new(
        Kind::Conflict,
        codes::SQLITE_BUSY,
        "others have written since this transaction began to read",
    )
    .with_extended("SQLITE_BUSY_SNAPSHOT")
    .hint("roll back and begin again, with BEGIN IMMEDIATE if it is going to write")
}

/// The error of a request within a transaction that was idle for too long.
pub(crate) fn transaction_gone() -> Error {
    Error::new(
        Kind::Conflict,
        codes::TRANSACTION_TIMEOUT,
        "the transaction was idle or open for too long, and was rolled back",
    )
    .hint("roll back, and begin it again; keep transactions short")
}
