//! A client's stream: where its programs run, and what it remembers between them.
//!
//! ```text
//!            ┌─ reads only ───────────► read threads (a transaction keeps its connection)
//! program ───┤
//!            └─ writes, or may ───────► the writer (a transaction stays there)
//! ```
//!
//! From its first BEGIN that is not READONLY, or its first write, a transaction of a node that is not
//! the writer belongs to the writer: such a program is refused with `NOT_WRITER` before anything of it
//! has run, and the server above forwards it. A transaction that is open here never moves: if this node stops being the
//! writer, the transaction is [lost](crate::sql::lost).

mod read;
mod write;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::change::{Position, RequestId};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::{self, Begin, Control, StatementKind};
use syncline_store::sqlite::{Description, LostCounters, Statement};

use super::Database;
use super::admission::Admission;
use crate::options::{Role, TransactionMode};
use crate::read::row_stream::Sink;
use crate::read::transaction::ReadTransaction;
use crate::sql::fence::Fence;
use crate::sql::journal::is_conflict;
use crate::sql::lost::{Assumed, begins_again, is_open_after, only_nests, session_lost};
use crate::sql::program::{ClassifiedProgram, Outcome, Program, StepOutcome, transaction_aborted};
use crate::sql::read_options::ReadOptions;
use crate::sql::rights::{Caller, Rights};
use crate::sql::stream::Stream;
use crate::sql::stream_state::StreamState;
use crate::write::job::SystemWrite;
use crate::write::transactions::transaction_gone;

/// Options of one request, from headers or from SQL functions.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RequestOptions {
    /// What reads ask for.
    pub read: ReadOptions,
    /// Raised or lowered for this write.
    pub acknowledge: Option<Level>,
    /// How long the caller waits at most.
    pub timeout: Option<Duration>,
    /// The id the client brought for this write.
    pub request: Option<RequestId>,
}

/// All that a session without a transaction, settings or a fence must keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resumption {
    pub receipt: Option<Position>,
    pub has_set_foreign_keys: bool,
}

/// The stream's open transaction.
enum SessionTransaction {
    /// A mutex only because a connection may not be looked at by two threads, and a session may.
    Reading(Mutex<Box<ReadTransaction>>),
    Writing(u64),
    /// Rolled back by Syncline. Its remaining statements get this error, so that they do not commit one by one.
    Lost(fn() -> Error),
}

/// What the writer or the read pool has made of a program.
enum Routed {
    Done(Outcome),
    /// Nothing of it has run: it belongs to the other one.
    Elsewhere(ClassifiedProgram),
}

/// A client's stream. Dropping it rolls its transaction back and frees the writer.
pub struct Session {
    database: Database,
    stream: Stream,
    open: Option<SessionTransaction>,
    admission: Option<Admission>,
    may_block: bool,
    is_lone_client: bool,
    /// The level that was asked for when the last write transaction began.
    began_at: Option<Level>,
    /// The open transaction reads on a snapshot, but began IMMEDIATE or has read at the writer. So its end vouches for its
    /// reads as the end of a write transaction does.
    confirms_reads: bool,
    /// Taken by the next write.
    system: Option<SystemWrite>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.abandon_writing();
    }
}

fn unlocked<T>(mutex: Mutex<T>) -> T {
    mutex.into_inner().unwrap_or_else(|e| e.into_inner())
}

fn in_place<T>(mutex: &mut Mutex<T>) -> &mut T {
    mutex.get_mut().unwrap_or_else(|e| e.into_inner())
}

impl Database {
    /// A new stream.
    pub fn session(&self) -> Session {
        Session {
            database: self.clone(),
            stream: Stream::new(self.shared().foreign_keys()),
            open: None,
            admission: None,
            may_block: false,
            is_lone_client: false,
            began_at: None,
            confirms_reads: false,
            system: None,
        }
    }
}

impl Session {
    /// Lets SQL run on the caller's thread where nothing speaks against it: for threads that may block, as
    /// an asynchronous runtime's may not. A lone caller is spared the switches between threads.
    pub fn blocking(mut self) -> Session {
        self.may_block = true;
        self
    }

    /// Says whether its client has the node to itself, so that a commit on the runtime's thread would delay nobody.
    pub fn set_lone_client(&mut self, is_lone_client: bool) {
        self.is_lone_client = is_lone_client;
    }

    /// From now on its SQL may do no more than this; at first it may do everything.
    pub fn set_rights(&mut self, rights: Rights) {
        self.stream.rights = rights;
    }

    /// From now on its reads count neither as reads nor as slow statements.
    #[doc(hidden)]
    pub fn leave_out_of_statistics(&mut self) {
        self.stream.is_uncounted = true;
    }

    /// From now on its SQL is that of `caller`, and may do no more than `rights`.
    pub fn set_caller(&mut self, rights: Rights, caller: Arc<dyn Caller>) {
        (self.stream.rights, self.stream.caller) = (rights, Some(caller));
    }

    /// From now on its writes fail with `LOCK_LOST` unless `fence` holds when they commit. `None` has no effect within
    /// a transaction.
    pub fn set_fence(&mut self, fence: Option<Fence>) {
        if fence.is_some() || self.open.is_none() {
            self.stream.request_fence = fence.map(Box::new);
        }
    }

    /// Whether rows may hold infinite numbers. Otherwise such a row fails its statement.
    pub fn takes_infinities(&self) -> bool {
        self.stream.takes_infinities
    }

    pub fn set_takes_infinities(&mut self, takes_infinities: bool) {
        self.stream.takes_infinities = takes_infinities;
    }

    /// `description` stands for the program in the fingerprint of an idempotency key.
    pub(crate) async fn write_system(
        mut self,
        system: SystemWrite,
        description: &str,
        options: &RequestOptions,
    ) -> Result<Outcome> {
        self.system = Some(system);
        let program = Program::single(Statement::new(description, []));
        match self.write(ClassifiedProgram::of(program), options, false).await? {
            Routed::Done(outcome) => Ok(outcome),
            Routed::Elsewhere(_) => unreachable!("it continues no transaction"),
        }
    }

    /// Runs a program. On a node that is not the writer, a program that writes (or opens a
    /// transaction that may) is refused with `NOT_WRITER` before anything of it has run: forward it.
    ///
    /// Dropping the future stops a read, withdraws a write that is still waiting, and rolls the transaction back.
    pub async fn run(&mut self, program: Program, options: &RequestOptions) -> Result<Outcome> {
        self.run_into(program, options, None).await
    }

    /// Runs a program. If it reads, and gives more than a few rows, `sink` gets how its steps go, while
    /// they still run; else all of it is in the outcome.
    pub async fn run_into(
        &mut self,
        program: Program,
        options: &RequestOptions,
        sink: Option<Box<dyn Sink>>,
    ) -> Result<Outcome> {
        let ran = self.run_somewhere(ClassifiedProgram::of(program), options, sink).await;
        let ran = ran.map_err(|error| self.unless_in_transaction(error));
        self.release_admission();
        self.database.shared().meters.ran(&ran);
        ran
    }

    async fn run_somewhere(
        &mut self,
        mut program: ClassifiedProgram,
        options: &RequestOptions,
        mut sink: Option<Box<dyn Sink>>,
    ) -> Result<Outcome> {
        if self.loss().is_some() && begins_again(&program.steps) {
            self.open = None;
        }
        if self.open.is_none() {
            self.confirms_reads = self.defer_immediate(&mut program);
        }
        let mut needs_writer = match &self.open {
            Some(SessionTransaction::Lost(why)) => return self.refuse_lost(&program, *why),
            Some(SessionTransaction::Writing(_)) => true,
            Some(SessionTransaction::Reading(_)) => false,
            // A read-only caller never reaches the writer: the read connections refuse its writes.
            None => self.stream.rights > Rights::Read && !program.seems_to_read(),
        };
        let mut prefers_writer = !needs_writer && self.begins_hot_transaction(&program);
        // At most three rounds: the writer hands a transaction back, and the read pool finds that the program writes.
        loop {
            let at_writer = needs_writer || prefers_writer;
            // Boxed, or each of the ten futures around this one would copy their two kilobytes.
            let routed = match at_writer {
                true => Box::pin(self.write(program, options, prefers_writer)).await?,
                false => Box::pin(self.read(program, options, sink.take())).await?,
            };
            match routed {
                Routed::Done(outcome) => return Ok(outcome),
                Routed::Elsewhere(unrun) => program = unrun,
            }
            needs_writer = !at_writer;
            prefers_writer = false;
        }
    }

    /// Where all transactions are concurrent, BEGIN IMMEDIATE does not take the writer. Returns whether it was changed.
    fn defer_immediate(&self, program: &mut ClassifiedProgram) -> bool {
        if self.database.options().transactions != TransactionMode::Concurrent
            || self.stream.rights == Rights::Read
            || !program.leaves_transaction_open()
        {
            return false;
        }
        let immediate = StatementKind::Control(Control::Begin(Begin::Immediate));
        let Some(kind) = program.kinds.iter_mut().find(|kind| **kind == immediate) else {
            return false;
        };
        *kind = StatementKind::Control(Control::Begin(Begin::Concurrent));
        true
    }

    /// Whether the program has the first read of a concurrent transaction of a kind that often conflicts. On a snapshot,
    /// that read would be out of date before its transaction writes.
    fn begins_hot_transaction(&mut self, program: &ClassifiedProgram) -> bool {
        let is_fresh = match &mut self.open {
            Some(SessionTransaction::Reading(reading)) => {
                let open = &in_place(reading).open;
                open.journal.is_concurrent && !open.journal.is_readonly && open.snapshot.is_none()
            }
            _ => {
                let is_concurrent = program.begins_concurrent()
                    || self.database.options().transactions == TransactionMode::Concurrent;
                let begins_first = matches!(program.kinds.first(), Some(StatementKind::Control(_)));
                is_concurrent && begins_first && program.may_write_later()
            }
        };
        let stays_open = !program.may_commit() && !program.has_rollback();
        if !is_fresh || !stays_open || self.stream.rights == Rights::Read {
            return false;
        }
        let first = program.iter().find(|(_, kind)| !matches!(kind, StatementKind::Control(_)));
        let contention = &self.database.shared().contention;
        first.is_some_and(|(step, _)| {
            contention.patience(&step.statement.sql, Instant::now()).is_some()
        }) && program.seems_to_read()
            && self.stream.has_default_settings()
            && !program.needs_own_connection()
            && self.database.role() == Role::Writer
    }

    fn release_admission(&mut self) {
        if matches!(self.open, None | Some(SessionTransaction::Lost(_))) {
            self.admission = None;
        }
    }

    /// Fails every statement of a lost transaction, up to its end. Only ROLLBACK and what merely nests succeed.
    fn refuse_lost(&mut self, program: &ClassifiedProgram, why: fn() -> Error) -> Result<Outcome> {
        let assumed = if is_conflict(&why()) { Assumed::Conflict } else { Assumed::Failure };
        self.lose_transaction(program, assumed, why);
        let has_rolled_back =
            program.kinds == [StatementKind::Control(Control::Rollback)] && self.open.is_none();
        if has_rolled_back || only_nests(&program.steps) {
            return Ok(Outcome::of_step(StepOutcome::Done(Default::default())));
        }
        Err(why())
    }

    /// The open transaction is gone, and `program` has failed. The stream stays in it unless `program` ends it.
    fn lose_transaction(
        &mut self,
        program: &ClassifiedProgram,
        assumed: Assumed,
        why: fn() -> Error,
    ) {
        let is_open = is_open_after(&program.steps, true, assumed);
        self.open = is_open.then_some(SessionTransaction::Lost(why));
    }

    /// `NOT_WRITER` tells the caller to continue the stream at another node, where its transaction would be missing.
    fn unless_in_transaction(&mut self, error: Error) -> Error {
        if error.code() != codes::NOT_WRITER || self.open.is_none() {
            return error;
        }
        self.abandon_writing();
        self.open = Some(SessionTransaction::Lost(writer_demoted));
        writer_demoted()
    }

    fn abandon_writing(&self) {
        if let Some(SessionTransaction::Writing(id)) = self.open
            && let Ok(queue) = self.database.write_queue()
        {
            queue.abandon(id);
        }
    }

    /// The error of every statement, if the stream is in a lost transaction.
    pub fn loss(&self) -> Option<Error> {
        match self.open {
            Some(SessionTransaction::Lost(why)) => Some(why()),
            Some(SessionTransaction::Reading(_) | SessionTransaction::Writing(_)) | None => None,
        }
    }

    /// Sends a program that has had no effect on to the next leader, if it failed because this node steps down.
    fn unless_stepping_down(&self, error: Error, is_repeatable: bool) -> Error {
        let is_repeatable = is_repeatable
            && self.open.is_none()
            && matches!(error.code(), codes::CLOSING | codes::LEADER_UNCONFIRMED);
        if is_repeatable && self.database.is_stepping_down() { self.not_writer() } else { error }
    }

    fn not_writer(&self) -> Error {
        let writer = self.database.writer_url().unwrap_or_else(|| "unknown".into());
        Error::new(
            Kind::Retry,
            codes::NOT_WRITER,
            format!("this node is a reader; the writer is {writer}"),
        )
        .hint("send writes there; the HTTP interface forwards them by itself")
    }

    /// Runs a text of several statements, stopping at the first that fails.
    pub async fn sequence(&mut self, sql: &str, options: &RequestOptions) -> Result<Outcome> {
        self.run(Program::sequence(sql), options).await
    }

    /// What is known of a statement without running it, as the stream's open transaction sees it.
    pub async fn describe(&mut self, sql: &str) -> Result<Description> {
        let described = self.describe_here(sql).await;
        let described = described.map_err(|error| self.unless_in_transaction(error));
        self.release_admission();
        described
    }

    async fn describe_here(&mut self, sql: &str) -> Result<Description> {
        // Carried out by the engine: SQLite is never asked to prepare these.
        if text::control(sql).is_some() {
            return Ok(Description { is_readonly: true, ..Description::default() });
        }
        if let Some(columns) = Stream::describe_pragma(&StatementKind::of(sql)) {
            return Ok(Description { columns, is_readonly: true, ..Description::default() });
        }
        if let Some(error) = self.loss() {
            return Err(error);
        }
        let sql: Arc<str> = sql.into();
        if let Some(SessionTransaction::Writing(id)) = self.open {
            let answer = self
                .database
                .write_queue()?
                .within(id, move |leader| Ok(leader.store().client.describe(&sql)));
            return answer.get().await.unwrap_or_else(|_| {
                self.open = Some(SessionTransaction::Lost(transaction_gone));
                Err(transaction_gone())
            });
        }
        if self.open.is_none() {
            self.learn_latest_schema().await;
        }
        let transaction = self.take_reading();
        let answer = self.database.readers().describe(sql, transaction)?;
        let (described, transaction) = answer.get().await?;
        if let Some(transaction) = transaction {
            self.open = Some(SessionTransaction::Reading(Mutex::new(transaction)));
        }
        described
    }

    /// The open transaction, if it has only read. It counts as lost until the caller puts it back.
    fn take_reading(&mut self) -> Option<Box<ReadTransaction>> {
        match self.open.take() {
            Some(SessionTransaction::Reading(transaction)) => {
                self.open = Some(SessionTransaction::Lost(transaction_aborted));
                Some(unlocked(transaction))
            }
            other => {
                self.open = other;
                None
            }
        }
    }

    /// The state with which another node can continue this stream.
    pub fn remembered(&self) -> StreamState {
        StreamState::of(&self.stream)
    }

    /// Continues with the state that another node sent.
    pub fn recall(&mut self, remembered: &StreamState) -> Result<()> {
        remembered.recall(&mut self.stream)
    }

    /// Lets a new session take the place of a lost one, without what applied only to the transaction. If the client
    /// `is_in_transaction`, its statements fail until it ends that transaction.
    pub fn replace_lost(&mut self, state: &StreamState, is_in_transaction: bool) -> Result<()> {
        assert!(self.open.is_none(), "a new session has no transaction");
        self.recall(state)?;
        self.stream.defer_next = false;
        self.open = is_in_transaction.then_some(SessionTransaction::Lost(session_lost));
        Ok(())
    }

    /// What a new session needs to take this one's place. None if that would lose a transaction, a setting or a fence.
    pub fn resumption(&self) -> Option<Resumption> {
        let Stream { receipt, has_set_foreign_keys, .. } = self.stream;
        let is_possible = self.open.is_none() && self.stream.has_nothing_to_lose();
        is_possible.then_some(Resumption { receipt, has_set_foreign_keys })
    }

    /// Lets a new session take the place of one that this node does not have.
    pub fn resume(&mut self, Resumption { receipt, has_set_foreign_keys }: Resumption) {
        self.stream.receipt = receipt;
        self.stream.has_set_foreign_keys = has_set_foreign_keys;
        self.stream.lost = LostCounters { last_insert_rowid: true, changes: true };
    }

    /// Whether the stream is in no transaction.
    pub fn is_autocommit(&self) -> bool {
        self.open.is_none()
    }

    /// The receipt of the stream's last write.
    pub fn receipt(&self) -> Option<Position> {
        self.stream.receipt
    }
}

fn writer_demoted() -> Error {
    let message = "this node has stopped being the writer, and the transaction was rolled back";
    Error::new(Kind::Conflict, codes::TRANSACTION_TIMEOUT, message)
        .hint("roll back, and begin it again")
}
