//! Reads: a pool of connections to the copy that serves, and a few threads to run them on.
//!
//! A point read takes a few microseconds, and twice as long if another thread has to be woken for it. So a
//! lone statement is begun where it was asked for, even on a thread that must not block: for a millisecond
//! at most, then it starts again on a read thread. Once that has happened (or a page had to come from a
//! slow disk), the next hundred go to the read threads at once.
//!
//! A read transaction keeps its connection, and so its snapshot, between requests. Any thread can run its next request.
//!
//! A thread that has to wait for a slow client is replaced by a spare one, and the surplus thread ends afterwards. So
//! slow clients cost a bounded number of threads and connections, and never delay other reads.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::ThreadId;
use std::time::Duration;

use syncline_base::background::Background;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::text::StatementKind;
use syncline_store::sqlite::{Description, IsAbandoned, ReadConnection, ResultQuota};

use super::position;
use super::row_stream::{Outlet, RowStream};
use super::run::ReadRun;
use super::slots::{MAX_SLOTS, OpenTransactions, Slot, Slots};
use super::transaction::{OpenRead, ReadTransaction};
use crate::options::Limits;
use crate::sql::program::{ClassifiedProgram, Outcome, Step, StepOutcome};
use crate::sql::rights::Rights;
use crate::sql::stream::Stream;
use crate::state::brief::{BRIEF, BriefRuns};
use crate::state::task::{Presence, Task, TaskResult, closing, new_task};
use crate::state::{Shared, lock};

/// Idle connections that are kept.
const IDLE: usize = 16;
/// Files that the reads of a database may have open: each connection has the main file and its log.
pub const READ_FILES: usize = 2 * (MAX_SLOTS + IDLE);

/// Bytes of rows that a brief read holds back, if its client takes them as they come.
const FEW: usize = 32 << 10;

/// Keeps a spare thread in the pool until it is dropped.
pub(super) struct SpareThread {
    pool: Arc<Pool>,
    _slot: Slot,
}

impl Drop for SpareThread {
    fn drop(&mut self) {
        lock(&self.pool.inner).surplus += 1;
        self.pool.arrived.notify_one();
    }
}

/// The result of a program that looked like a read.
pub(crate) struct ReadResult {
    /// None if it writes: nothing of it has run.
    pub ran: Option<(Outcome, Stream)>,
    pub transaction: Option<Box<ReadTransaction>>,
}

/// What is known of a statement, and the transaction that it was asked in.
pub(crate) type Described = (Result<Description>, Option<Box<ReadTransaction>>);

/// What a program may use.
struct Allowance {
    /// Shortens each statement's time.
    max_time: Duration,
    /// For all their rows.
    room: ResultQuota,
    is_abandoned: Option<IsAbandoned>,
}

struct IdleConnection {
    generation: u64,
    reader: ReadConnection,
    /// Its pages may still be in the cache of this thread's processor.
    last_thread: ThreadId,
}

#[derive(Default)]
struct PoolState {
    work: VecDeque<Task<ReadPool>>,
    idle: Vec<IdleConnection>,
    threads: Vec<Background>,
    /// How many of the configured threads have started.
    started: usize,
    /// So many threads are to end.
    surplus: usize,
    /// A connection was given back since the last look for unused ones.
    was_used: bool,
    closed: bool,
}

struct Pool {
    inner: Mutex<PoolState>,
    arrived: Condvar,
    slots: Slots,
    limit: usize,
    brief_runs: BriefRuns,
}

/// The pool of read threads and connections.
#[derive(Clone)]
pub(crate) struct ReadPool {
    pool: Arc<Pool>,
    shared: Arc<Shared>,
}

impl ReadPool {
    /// Its threads start with the first reads that need them, for a node may have thousands of idle databases.
    pub fn new(shared: Arc<Shared>) -> ReadPool {
        let inner = Mutex::new(PoolState::default());
        let (arrived, limit) = (Condvar::new(), shared.options.limits.queue);
        let pool = Arc::new(Pool {
            inner,
            arrived,
            slots: Slots::default(),
            limit,
            brief_runs: BriefRuns::default(),
        });
        ReadPool { pool, shared }
    }

    fn add_thread(&self, inner: &mut PoolState) -> std::io::Result<()> {
        let mut readers = self.clone();
        let thread = Background::spawn("syncline-reader", move |_| readers.work())?;
        inner.threads.retain(|thread| !thread.is_finished());
        inner.threads.push(thread);
        Ok(())
    }

    /// Puts another thread in the place of the calling one, which will wait for a client.
    pub(super) fn start_spare_thread(&self) -> Result<SpareThread> {
        let slot = self.pool.slots.take()?;
        let mut inner = lock(&self.pool.inner);
        if inner.closed {
            return Err(closing());
        }
        self.add_thread(&mut inner).map_err(|error| busy().source(error))?;
        drop(inner);
        Ok(SpareThread { pool: self.pool.clone(), _slot: slot })
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.shared.options.limits
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.pool.inner).closed
    }

    fn work(&mut self) {
        loop {
            let mut inner = lock(&self.pool.inner);
            let work = loop {
                if inner.surplus > 0 {
                    inner.surplus -= 1;
                    return;
                }
                if let Some(work) = inner.work.pop_front() {
                    break work;
                }
                if inner.closed {
                    return;
                }
                inner = self.pool.arrived.wait(inner).unwrap_or_else(|e| e.into_inner());
            };
            drop(inner);
            // A panic in one read must not take the thread from the others.
            let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(self)));
        }
    }

    /// Lets the threads finish what waits, and waits for their end.
    pub fn close(&self) {
        let threads = {
            let mut inner = lock(&self.pool.inner);
            inner.closed = true;
            inner.idle.clear();
            std::mem::take(&mut inner.threads)
        };
        self.pool.arrived.notify_all();
        drop(threads);
    }

    fn submit<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut ReadPool) -> Result<T> + Send + 'static,
    ) -> Result<TaskResult<T>> {
        let (task, answer) = new_task(work);
        let mut inner = lock(&self.pool.inner);
        if inner.closed || inner.work.len() >= self.pool.limit {
            return Err(busy());
        }
        if inner.started < self.shared.options.readers.max(1) {
            self.add_thread(&mut inner).map_err(|error| busy().source(error))?;
            inner.started += 1;
        }
        inner.work.push_back(task);
        drop(inner);
        self.pool.arrived.notify_one();
        Ok(answer)
    }

    /// A connection to the copy that serves now.
    pub fn checkout(&self) -> Result<(u64, ReadConnection)> {
        let place =
            self.shared.serving.file().map_err(|error| self.shared.explain_unformed(error))?;
        let this_thread = std::thread::current().id();
        let mut inner = lock(&self.pool.inner);
        inner.idle.retain(|idle| idle.generation == place.generation);
        let own = inner.idle.iter().rposition(|idle| idle.last_thread == this_thread);
        if let Some(index) = own.or(inner.idle.len().checked_sub(1)) {
            return Ok((place.generation, inner.idle.remove(index).reader));
        }
        drop(inner);
        let (generation, mut reader) = self.shared.serving.open(ReadConnection::open)?;
        reader.client.memory_limit = Some(self.limits().statement_memory);
        Ok((generation, reader))
    }

    /// Closes the idle connections and ends the threads, if no read has ended since the last call. Returns whether
    /// there were any connections.
    pub fn release_if_unused(&self) -> bool {
        let mut inner = lock(&self.pool.inner);
        let is_unused =
            !std::mem::take(&mut inner.was_used) && !inner.idle.is_empty() && inner.work.is_empty();
        if is_unused {
            inner.idle.clear();
            inner.surplus += std::mem::take(&mut inner.started);
            self.pool.arrived.notify_all();
        }
        is_unused
    }

    /// Gives a connection back.
    pub fn checkin(&self, generation: u64, reader: ReadConnection) {
        let current = self.shared.serving.file().is_ok_and(|place| place.generation == generation);
        let mut inner = lock(&self.pool.inner);
        if current && !inner.closed && inner.idle.len() < IDLE && reader.db.is_autocommit() {
            let last_thread = std::thread::current().id();
            inner.idle.push(IdleConnection { generation, reader, last_thread });
            inner.was_used = true;
        }
    }

    /// Ends a transaction's snapshot, and keeps its connection for other reads.
    pub fn end_transaction(&self, transaction: ReadTransaction) {
        if let Some((generation, reader)) = transaction.reader
            && position::end_snapshot(&reader).is_ok()
        {
            self.checkin(generation, reader);
        }
    }

    /// Runs a program that seems to read only on a read thread; gives it back with what came of it,
    /// unless a sink got that.
    pub fn run(
        &self,
        program: ClassifiedProgram,
        stream: Stream,
        transaction: Option<Box<ReadTransaction>>,
        outlet: Option<Outlet>,
        caller: Presence,
    ) -> Result<TaskResult<(ClassifiedProgram, ReadResult)>> {
        self.submit(move |readers| {
            let has_left_sink = outlet.as_ref().and_then(|outlet| outlet.sink.watch_client());
            let is_abandoned =
                move || caller.is_gone() || has_left_sink.as_ref().is_some_and(|it| it());
            let row_stream = outlet.map(|outlet| RowStream::new(outlet, readers.clone()));
            let allowance =
                Allowance { is_abandoned: Some(Box::new(is_abandoned)), ..readers.allowance() };
            let read = readers.read(&program, stream, transaction, allowance, row_stream)?;
            Ok((program, read))
        })
    }

    /// The same on the caller's thread, which may block.
    pub fn run_here(
        &self,
        program: &ClassifiedProgram,
        stream: Stream,
        transaction: Option<Box<ReadTransaction>>,
    ) -> Result<ReadResult> {
        self.read(program, stream, transaction, self.allowance(), None)
    }

    /// How many programs wait for a read thread.
    pub fn waiting(&self) -> usize {
        lock(&self.pool.inner).work.len()
    }

    /// Transactions that keep a snapshot, and statements that wait for their clients.
    pub fn open_transactions(&self) -> OpenTransactions {
        self.pool.slots.open()
    }

    /// Counts a step whose outcome went to a sink.
    pub(super) fn count(&self, step: &StepOutcome) {
        self.shared.meters.steps(std::slice::from_ref(step));
    }

    fn allowance(&self) -> Allowance {
        Allowance { max_time: Duration::MAX, room: self.limits().room(), is_abandoned: None }
    }

    /// The same on a thread that must not block. Returns `None` if the program must run again on a read thread:
    /// because it takes too long, or because only a `few` rows may be held back and it gives more or fails.
    pub fn run_briefly(
        &self,
        program: &ClassifiedProgram,
        stream: &Stream,
        transaction: &mut Option<Box<ReadTransaction>>,
        few: bool,
    ) -> Option<Result<ReadResult>> {
        let has_connection = transaction.as_ref().is_some_and(|open| open.reader.is_some())
            || !lock(&self.pool.inner).idle.is_empty();
        let was_open = transaction.is_some();
        let is_short = program.steps.len() == 1 || (!was_open && program.is_begin_with_statement());
        // Within a READONLY transaction, and for a transaction's control, a sink gets every outcome.
        let is_readonly = transaction.as_ref().is_some_and(|it| it.open.journal.is_readonly);
        let needs_sink = few && (is_readonly || program.has_control(|_| true));
        if !is_short || needs_sink || !has_connection {
            return None;
        }
        let run = self.pool.brief_runs.begin()?;
        let limit = self.limits().statement_time(stream.time_limit());
        let room =
            if few { self.shared.options.limits.room_for(FEW) } else { self.limits().room() };
        let allowance = Allowance { max_time: BRIEF, room, is_abandoned: None };
        let read = self.read(program, stream.clone(), transaction.take(), allowance, None);
        self.pool.brief_runs.end(run);
        let needs_thread = |read: &ReadResult| {
            match read.error_code() {
                // A denied statement has no rows, and has been audited already.
                None | Some(codes::AUTH_SCOPE) => false,
                Some(codes::STATEMENT_TIMEOUT) => limit > BRIEF,
                // A sink also gets the rows before an error, which this run has dropped.
                Some(_) => few,
            }
        };
        match read {
            Ok(read) if needs_thread(&read) => {
                match read.transaction {
                    Some(begun) if !was_open => self.end_transaction(*begun),
                    open => *transaction = open,
                }
                None
            }
            read => Some(read),
        }
    }

    /// What is known of a statement without running it, on the connection of `transaction` if there is one.
    pub fn describe(
        &self,
        sql: Arc<str>,
        mut transaction: Option<Box<ReadTransaction>>,
    ) -> Result<TaskResult<Described>> {
        self.submit(move |readers| {
            // Describing must not take a transaction's snapshot, or its first write would conflict with later commits.
            if let Some((_, reader)) = transaction.as_mut().and_then(|it| it.reader.as_mut()) {
                return Ok((reader.client.describe(&sql), transaction));
            }
            let (generation, mut reader) = readers.checkout()?;
            let described = reader.client.describe(&sql);
            readers.checkin(generation, reader);
            Ok((described, transaction))
        })
    }

    fn read(
        &self,
        program: &ClassifiedProgram,
        stream: Stream,
        transaction: Option<Box<ReadTransaction>>,
        Allowance { max_time, room, is_abandoned }: Allowance,
        row_stream: Option<RowStream>,
    ) -> Result<ReadResult> {
        let (reader, open) = transaction.map_or((None, None), |it| (it.reader, Some(it.open)));
        let (generation, mut reader) = reader.map_or_else(|| self.checkout(), Ok)?;
        let readonly = open.as_ref().is_some_and(|open| open.journal.is_readonly);
        let may_write = !readonly && stream.rights > Rights::Read;
        if may_write && program.iter().any(|(step, kind)| writes(&mut reader, step, kind)) {
            let transaction = self.put_back(generation, reader, open)?;
            return Ok(ReadResult { ran: None, transaction });
        }
        let shared = &self.shared;
        reader.deadline.watch_client(is_abandoned);
        let mut run =
            ReadRun { shared, reader: &mut reader, stream, open, max_time, room, row_stream };
        let steps = run.program(program);
        run.reader.deadline.watch_client(None);
        let (stream, open, row_stream, room) = (run.stream, run.open, run.row_stream, run.room);
        let collected = |steps| if row_stream.is_none() { steps } else { Vec::new() };
        let outcome =
            Outcome { steps: steps.map(collected)?, receipt: None, share: room.into_share() };
        let transaction = self.put_back(generation, reader, open)?;
        Ok(ReadResult { ran: Some((outcome, stream)), transaction })
    }

    /// Gives a connection back, or keeps it for its open transaction's snapshot.
    fn put_back(
        &self,
        generation: u64,
        reader: ReadConnection,
        open: Option<OpenRead>,
    ) -> Result<Option<Box<ReadTransaction>>> {
        let Some(mut open) = open else {
            self.checkin(generation, reader);
            return Ok(None);
        };
        if open.slot.is_none() {
            open.slot = Some(self.pool.slots.take()?);
        }
        if open.snapshot.is_none() {
            self.checkin(generation, reader);
            return Ok(Some(Box::new(ReadTransaction { reader: None, open })));
        }
        Ok(Some(Box::new(ReadTransaction { reader: Some((generation, reader)), open })))
    }
}

fn busy() -> Error {
    Error::retry(codes::READERS_BUSY, "too many reads are waiting")
        .hint("send fewer at once, or ask another node")
}

impl ReadResult {
    /// The error code of the last step, if that step failed.
    fn error_code(&self) -> Option<&'static str> {
        let (outcome, _) = self.ran.as_ref()?;
        match outcome.steps.last()? {
            StepOutcome::Failed(error) => Some(error.code()),
            _ => None,
        }
    }
}

/// Whether a step writes: then the whole program belongs to the writer. A statement that does not
/// prepare is taken for a read: it fails here as it would there.
fn writes(reader: &mut ReadConnection, step: &Step, kind: &StatementKind) -> bool {
    let sql = &step.statement.sql;
    match kind {
        StatementKind::Control(control) => control.takes_writer(),
        _ if Stream::describe_pragma(kind).is_some() => false,
        _ if reader.client.is_known_to_write(sql) => true,
        _ => reader.client.prepared(sql).is_ok_and(|prepared| !prepared.readonly),
    }
}
