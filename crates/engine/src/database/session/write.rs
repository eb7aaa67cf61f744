//! A program's way to the writer, and the wait until what it has written is acknowledged.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::{Control, StatementKind};
use tokio::sync::oneshot;

use super::{RequestOptions, Routed, Session, SessionTransaction, in_place, writer_demoted};
use crate::database::preset::Demand;
use crate::read::transaction::ReadTransaction;
use crate::sql::journal::{conflict, is_conflict};
use crate::sql::lost::{Assumed, is_open_after};
use crate::sql::program::{ClassifiedProgram, Outcome, StepOutcome, transaction_aborted};
use crate::state::commit_kind::CommitKind;
use crate::state::task::{Presence, closing};
use crate::write::idempotency::IdempotentRequest;
use crate::write::job::{
    AskedLevels, Continues, JobEnd, JobOptions, JobReply, JobResult, ReturnedTransaction,
    TransactionAfter, WriteJob,
};
use crate::write::leader::outcome_unknown;
use crate::write::transactions::transaction_gone;
use crate::write::write_queue::WriteQueue;

/// Rolls back a transaction that a job has left open, if the caller goes away without taking the reply.
struct PendingReply<'a> {
    answer: oneshot::Receiver<JobReply>,
    queue: &'a WriteQueue,
}

impl Drop for PendingReply<'_> {
    fn drop(&mut self) {
        // After this, the writer notices that it cannot deliver.
        self.answer.close();
        if let Ok(JobReply { end: JobEnd::Ran(result), .. }) = self.answer.try_recv()
            && let TransactionAfter::Open(id) = result.transaction
        {
            self.queue.abandon(id);
        }
    }
}

impl Session {
    async fn admit_write(&mut self, options: &RequestOptions) -> Result<()> {
        self.admission = None;
        if options.acknowledge.or(self.stream.acknowledge).is_none_or(|level| level > Level::Disk) {
            self.database.wait_for_first_follower(options.timeout).await;
        }
        self.admission = Some(self.database.admit(options.timeout).await?);
        Ok(())
    }

    /// A program that `only_reads` goes back to the read pool if the writer refuses it.
    pub(super) async fn write(
        &mut self,
        program: ClassifiedProgram,
        options: &RequestOptions,
        only_reads: bool,
    ) -> Result<Routed> {
        let is_repeatable = self.open.is_none();
        if is_repeatable {
            self.admit_write(options).await?;
        }
        let Ok(queue) = self.database.write_queue() else {
            return if is_repeatable {
                Err(self.not_writer())
            } else {
                self.refuse_lost(&program, writer_demoted).map(Routed::Done)
            };
        };
        // The writer asks again at the commit. Asking now keeps a refused program from running.
        let kind = self.system.as_ref().map_or(CommitKind::Client, |system| system.kind);
        self.database.shared().write_rules.admit(kind)?;
        check_request(&program, options)?;
        let has_barrier = program.kinds.contains(&StatementKind::Schema)
            && self.database.preset().order.prepare_migration(&self.database, &program).await?;
        let caller = self.stream.caller.as_deref();
        let request =
            options.request.as_ref().map(|id| IdempotentRequest::of(id, caller, &program.steps));
        let continues = self.continues()?;
        let by_header = options.acknowledge;
        let asked = by_header.or(self.stream.acknowledge);
        let level = asked.unwrap_or_else(|| self.database.policy());
        self.database.check_level(level)?;
        // Even "nothing had to change" must not rest on commits that a failover undoes.
        let is_linearizable = self.read_options(options).linearizable;
        let is_strict = is_linearizable || level > Level::Disk || self.system.is_some();
        let before = is_strict.then(|| self.database.position());
        let answer_demand = Demand {
            level: if is_linearizable {
                Some(self.database.stricter(level, self.database.policy()))
            } else {
                asked
            },
            timeout: options.timeout,
        };
        let may_stay_open = (self.open.is_some() || program.may_write_later())
            && is_open_after(&program.steps, self.open.is_some(), Assumed::Failure);
        // The writer only syncs: followers are waited for below.
        let level = level.min(Level::Disk);
        if !matches!(continues, Continues::Writing(_)) {
            self.began_at = asked;
        }
        let may_repeat_barrier = has_barrier && request.is_some();
        let (deadline, lock_deadline) = self.deadlines(options);
        let asked = AskedLevels { at_begin: self.began_at, by_header };
        let system = self.system.take();
        let options = JobOptions { system, level, asked, request, deadline, lock_deadline };
        let stream = self.stream.clone();
        let (mut job, answer) = WriteJob::new(program, stream, options, continues);
        let stays_open =
            job.is_interactive && !job.program.may_commit() && !job.program.has_rollback();
        let is_continued = job.transaction.is_some() || job.journal.is_some();
        let ends_with_client = stays_open || (is_continued && job.options.system.is_none());
        let _waiting;
        (_waiting, job.client) = ends_with_client.then(Presence::new).unzip();
        let mut reply = PendingReply { answer, queue: &queue };
        let sent = if self.may_block {
            queue.run_here(job)
        } else if self.is_lone_client {
            queue.run_for_lone_client(job)
        } else {
            queue.run(job)
        };
        sent.map_err(|error| self.unless_stepping_down(error, is_repeatable))?;
        let JobReply { end, program } = match self.database.unless_stalled(&mut reply.answer).await
        {
            Ok(Ok(reply)) => reply,
            Ok(Err(_)) => return Err(self.unless_stepping_down(closing(), is_repeatable)),
            Err(_) => {
                self.open = may_stay_open.then_some(SessionTransaction::Lost(transaction_aborted));
                return Err(stalled_in_write());
            }
        };
        let JobResult { outcome, stream, transaction } = match end {
            JobEnd::Ran(result) => result,
            JobEnd::Refused(_) | JobEnd::TransactionFailed(_) if only_reads => {
                return Ok(Routed::Elsewhere(program));
            }
            JobEnd::Refused(error) => return Err(self.unless_stepping_down(error, is_repeatable)),
            JobEnd::TransactionFailed(error) => {
                return self.transaction_failed(&program, error).map(Routed::Done);
            }
            JobEnd::Returned(returned) => {
                return self.read_again(*returned).map(|()| Routed::Elsewhere(program));
            }
        };
        self.stream = stream;
        if let Some(reading) = self.take_reading() {
            self.database.readers().end_transaction(*reading);
        }
        self.open = match transaction {
            TransactionAfter::None => None,
            TransactionAfter::Open(id) => Some(SessionTransaction::Writing(id)),
            TransactionAfter::Aborted => Some(SessionTransaction::Lost(transaction_aborted)),
        };
        let mut barriers = std::mem::take(&mut self.stream.barriers);
        // A stored answer is that of the local commit, which may have been held since.
        barriers.extend(outcome.receipt.filter(|_| may_repeat_barrier));
        for barrier in barriers {
            let order = self.database.preset().order;
            order.wait_for_barrier(&self.database, barrier, answer_demand.timeout).await?;
        }
        if let Some(receipt) = outcome.receipt {
            self.acknowledge(receipt, by_header, answer_demand.timeout).await?;
        } else if let (Some(before), None) = (before, &self.open) {
            let confirmed = Box::pin(self.database.acknowledge_answer(before, answer_demand)).await;
            confirmed.map_err(|error| self.unless_stepping_down(error, is_repeatable))?;
        }
        Ok(Routed::Done(outcome))
    }

    /// Until when a write waits for its turn, and until when for another transaction's lock. A short
    /// `PRAGMA busy_timeout` limits only the second, because every write spends some time in the queue.
    fn deadlines(&self, options: &RequestOptions) -> (Instant, Instant) {
        let limits = self.database.shared().busy_limits();
        let for_lock = self.stream.statement_settings.busy_timeout(limits);
        let for_turn = options.timeout.unwrap_or(limits.default.max(for_lock.unwrap_or_default()));
        let now = Instant::now();
        (now + for_turn, now + for_lock.unwrap_or(for_turn))
    }

    fn continues(&mut self) -> Result<Continues> {
        Ok(match &mut self.open {
            Some(SessionTransaction::Writing(id)) => Continues::Writing(*id),
            Some(SessionTransaction::Reading(reading)) => {
                Continues::Reading(in_place(reading).journal_for_writer(&self.stream)?)
            }
            _ => Continues::Nothing,
        })
    }

    /// The writer has ended the open transaction, or refused to take it over.
    fn transaction_failed(&mut self, program: &ClassifiedProgram, error: Error) -> Result<Outcome> {
        if error.code() == codes::TRANSACTION_TIMEOUT {
            return self.refuse_lost(program, transaction_gone);
        }
        if is_conflict(&error) {
            // As in SQLite, a serial transaction may go on reading.
            if let Some(SessionTransaction::Reading(reading)) = &mut self.open
                && let journal = &mut in_place(reading).open.journal
                && !journal.is_concurrent
            {
                // Its next write is refused without the work of repeating its reads.
                journal.give_up();
                return Err(error);
            }
            self.lose_transaction(program, Assumed::Conflict, conflict);
            return Err(error);
        }
        self.lose_transaction(program, Assumed::Failure, transaction_aborted);
        if program.is_only(Control::Commit) && error.kind() != Kind::Unknown {
            return Ok(Outcome::of_step(StepOutcome::Failed(error)));
        }
        Err(error)
    }

    fn read_again(&mut self, returned: ReturnedTransaction) -> Result<()> {
        self.open = Some(SessionTransaction::Lost(transaction_aborted));
        let ReturnedTransaction { generation, reader, journal } = returned;
        let reading = Box::new(ReadTransaction::returned(generation, reader, *journal)?);
        self.open = Some(SessionTransaction::Reading(Mutex::new(reading)));
        self.confirms_reads = true;
        Ok(())
    }

    async fn acknowledge(
        &mut self,
        receipt: Position,
        by_header: Option<Level>,
        timeout: Option<Duration>,
    ) -> Result<()> {
        // A transaction keeps the level that it began with, unless its end asks for more.
        let asked = match (self.began_at, by_header.or(self.stream.acknowledge)) {
            (Some(first), Some(last)) => Some(self.database.stricter(first, last)),
            (first, last) => first.or(last),
        };
        // A later statement or a retry cannot lower the level that a commit has recorded.
        let membership = &self.database.shared().membership;
        let owes_quorum = std::mem::take(&mut self.stream.owes_quorum);
        let asked = asked.filter(|level| !owes_quorum || membership.awaits_quorum([*level]));
        if receipt.version > self.database.shared().durable()
            && asked.unwrap_or_else(|| self.database.policy()) > Level::Disk
        {
            let flushed =
                async { self.database.unless_stalled(self.database.confirm()?.get()).await? };
            flushed.await.map_err(|error| outcome_unknown(&error))?;
        }
        // The next epoch may be what acknowledges this write.
        self.release_admission();
        self.database.acknowledge(receipt, Demand { level: asked, timeout }).await
    }
}

fn stalled_in_write() -> Error {
    Error::new(
        Kind::Unknown,
        codes::OUTCOME_UNKNOWN,
        "this node's disk stalled while the write was under way",
    )
    .hint("repeat with the same Idempotency-Key, at another node")
}

/// A write that brings its own id must be one transaction: its id is kept in it.
fn check_request(program: &ClassifiedProgram, options: &RequestOptions) -> Result<()> {
    let begins = |control: &Control| matches!(control, Control::Begin(_));
    if options.request.is_some() && program.steps.len() > 1 && !program.has_control(begins) {
        return Err(Error::invalid(
            codes::IDEMPOTENCY_NEEDS_TRANSACTION,
            "a batch with an Idempotency-Key must be one transaction",
        )
        .hint("put BEGIN before its statements and COMMIT after them"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Database, DatabaseOptions};
    use syncline_base::net::block_on;

    #[test]
    fn a_first_write_returns_its_read_connection_to_the_pool() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(DatabaseOptions::writer(dir.path().join("a.db"))).unwrap();
        let mut session = database.session();
        let mut run = |sql| block_on(session.sequence(sql, &Default::default())).unwrap();
        // The first call only notes that the pool was used.
        let closes_idle = || (0..2).any(|_| database.readers().release_if_unused());
        run("CREATE TABLE t (a)");
        run("BEGIN; SELECT * FROM t");
        closes_idle();
        run("INSERT INTO t VALUES (1)");
        assert!(closes_idle());
        run("COMMIT");
        database.close();
    }
}
