//! The interactive transactions that are open at the writer.
//!
//! At most one is *resident*: its rows are in SQLite's open transaction. The others are *suspended*: they were rolled
//! back, and their journals say how to resume them. At most one *holds* the writer, so that nothing else writes.
//!
//! | transaction | holds the writer | is suspended |
//! | --- | --- | --- |
//! | serial | until it ends | once, for the sync of those before it |
//! | concurrent | no | whenever other work arrives |
//! | concurrent, but hot, heavy, or without a write yet | while its client is prompt | for a sync, or when the hold lapses |
//! | without a journal | until it ends | never |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::{ReadConnection, SqliteStore};

use super::group::saw_failed_write;
use super::intake::Intake;
use super::job::{JobEnd, ReturnedTransaction, WriteJob};
use super::run::WriteTransaction;
use crate::sql::journal::Journal;
use crate::state::contention::PROMPT;
use crate::state::open_files::has_spare_files;
use crate::state::{Shared, lock};

/// Numbers transactions across all writers of the process, for a stream can outlive the writer that it began with.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

pub(super) fn next_id() -> u64 {
    NEXT_ID.fetch_add(1, Ordering::Relaxed)
}

/// Beyond so many open transactions, or so many bytes in their journals, a concurrent one becomes serial.
const MAX_OPEN: usize = 1024;
const MAX_JOURNAL_BYTES: usize = 64 << 20;
/// Snapshots that wait for the next request of their transaction, each with a connection.
const MAX_SNAPSHOTS: usize = 64;

/// Repeating costs the square of a transaction's length. From so many of SQLite's steps on, it is heavy.
const HEAVY_STEPS: u64 = 10_000;
const HEAVY_BYTES: usize = 256 << 10;

/// An idle holder is ended this long before a waiting write would time out.
const TIME_FOR_WAITER: Duration = Duration::from_secs(1);

struct OpenTransaction {
    level: Level,
    began: Instant,
    /// How long it may last.
    total: Duration,
    /// Lies in the future while a request of it waits in the queue.
    idle_since: Instant,
    /// Its commit waits for another transaction, so no group needs to wait for its client.
    is_blocked: bool,
    /// None if it cannot be repeated, and while its job runs.
    journal: Option<Box<Journal>>,
    /// The answer to its next request, if it has left the writer.
    end: Option<JobEnd>,
}

struct Hold {
    transaction: u64,
    since: Instant,
    /// None if it lasts until the transaction ends.
    lapses: Option<Instant>,
}

pub(super) struct Transactions {
    shared: Arc<Shared>,
    /// By id, and so the oldest first.
    open: BTreeMap<u64, OpenTransaction>,
    resident: Option<(u64, WriteTransaction)>,
    hold: Option<Hold>,
}

impl Transactions {
    pub fn new(shared: Arc<Shared>) -> Transactions {
        Transactions { shared, open: BTreeMap::new(), resident: None, hold: None }
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn len(&self) -> usize {
        self.open.len()
    }

    pub fn ids(&self) -> Vec<u64> {
        self.open.keys().copied().collect()
    }

    pub fn holder(&self) -> Option<u64> {
        self.hold.as_ref().map(|hold| hold.transaction)
    }

    /// Whether a transaction holds the writer until it ends.
    pub fn has_lasting_hold(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.lapses.is_none())
    }

    /// Whether only the writer's thread runs the holder's statements: it is heavy, or has no journal, as after DDL.
    pub fn has_large_holder(&self) -> bool {
        self.holder().is_some_and(|id| self.journal(id).is_none_or(is_heavy))
    }

    pub fn resident(&self) -> Option<u64> {
        self.resident.as_ref().map(|(id, _)| *id)
    }

    pub fn is_resident(&self, job: &WriteJob) -> bool {
        job.transaction.is_some() && job.transaction == self.resident()
    }

    pub fn journal(&self, id: u64) -> Option<&Journal> {
        self.open.get(&id)?.journal.as_deref()
    }

    /// Whether a transaction other than `id` may have changed the connection's schema.
    pub fn is_another_alone(&self, id: u64) -> bool {
        self.resident().is_some_and(|other| other != id && self.journal(other).is_none())
    }

    pub fn can_any_be_overtaken(&self) -> bool {
        self.open.values().filter_map(|open| open.journal.as_deref()).any(Journal::can_be_overtaken)
    }

    /// Frees the writer for the transaction that this one's commit waits for.
    pub fn begin_commit_wait(&mut self, id: u64) {
        self.release(id);
        if let Some(open) = self.open.get_mut(&id) {
            open.is_blocked = true;
        }
    }

    /// Notes that a client is at work. False if its transaction is over.
    pub fn touch(&mut self, id: u64) -> bool {
        self.open.get_mut(&id).map(|open| open.idle_since = Instant::now()).is_some()
    }

    /// Gives a job the level of its transaction, which is not idle while the job waits. Fails with the job's answer if the
    /// transaction has left the writer.
    pub fn admit(&mut self, job: &mut WriteJob) -> Result<(), Box<JobEnd>> {
        let Some(id) = job.transaction else { return Ok(()) };
        let Some(open) = self.open.get_mut(&id) else {
            return Err(Box::new(JobEnd::TransactionFailed(transaction_gone())));
        };
        if let Some(end) = open.end.take() {
            self.forget(id);
            return Err(Box::new(end));
        }
        open.idle_since = job.options.deadline;
        open.is_blocked = false;
        job.options.level = open.level;
        Ok(())
    }

    /// Lends the transaction's journal to the job that is about to run. Returns the transaction if it is resident.
    pub fn lend(
        &mut self,
        job: &mut WriteJob,
        store: &mut SqliteStore,
    ) -> Option<WriteTransaction> {
        let id = job.transaction?;
        if let Some(journal) = self.open.get_mut(&id).and_then(|open| open.journal.take()) {
            job.journal = Some(journal);
        }
        job.footprint = store.release_suspended(id);
        self.resident.take_if(|(resident, _)| *resident == id).map(|(_, transaction)| transaction)
    }

    /// Takes the journal back from a job whose run was undone. Its transaction is suspended.
    pub fn take_back(&mut self, job: &mut WriteJob, store: &mut SqliteStore) {
        let id = job.transaction.expect("it continues one");
        let journal = job.journal.take().expect("it was lent");
        store.reservations.reserve(id, journal.keys());
        self.open.get_mut(&id).expect("it is open").journal = Some(journal);
    }

    /// Makes the transaction that a job has left open the resident one, and returns its id.
    pub fn keep(
        &mut self,
        job: &WriteJob,
        transaction: WriteTransaction,
        journal: Option<Box<Journal>>,
    ) -> u64 {
        assert!(self.resident.is_none(), "a job runs only after the others are suspended");
        let now = Instant::now();
        let id = job.transaction.unwrap_or_else(next_id);
        let others = self.open.values().filter_map(|open| open.journal.as_deref());
        let has_room = self.open.len() < MAX_OPEN
            && others.map(Journal::bytes).sum::<usize>() < MAX_JOURNAL_BYTES;

        let open = self.open.entry(id).or_insert_with(|| OpenTransaction {
            level: job.options.level,
            began: now,
            total: self.shared.options.limits.total_transaction,
            idle_since: now,
            is_blocked: false,
            journal: None,
            end: None,
        });
        open.idle_since = now;
        open.total = open.total.max(transaction.time_limit);
        open.journal = journal;
        if let Some(journal) = &mut open.journal {
            journal.has_become_serial |= journal.is_concurrent && !has_room;
            journal.is_concurrent &= has_room;
            if job.transaction.is_none() {
                let contention = &self.shared.contention;
                journal.patience =
                    journal.first_sql().and_then(|sql| contention.patience(sql, now));
            }
        }
        match open.journal.as_deref().filter(|journal| journal.is_concurrent) {
            None => self.hold(id, now, None),
            Some(journal)
                if journal.patience.is_some() || is_heavy(journal) || !journal.has_written() =>
            {
                let lapses = now + journal.patience.unwrap_or(PROMPT);
                self.hold(id, now, Some(lapses));
            }
            Some(_) => self.release(id),
        }
        self.resident = Some((id, transaction));
        if job.transaction.is_none() {
            self.publish();
        }
        id
    }

    fn hold(&mut self, transaction: u64, now: Instant, lapses: Option<Instant>) {
        let hold = self.hold.get_or_insert(Hold { transaction, since: now, lapses });
        assert_eq!(hold.transaction, transaction, "only the holder runs");
        hold.lapses = lapses;
    }

    fn release(&mut self, id: u64) {
        if let Some(hold) = self.hold.take_if(|hold| hold.transaction == id) {
            self.shared.meters.writer_held_seconds.record(hold.since.elapsed().as_secs_f64());
        }
    }

    /// Drops a transaction that is neither resident nor has keys reserved.
    pub fn forget(&mut self, id: u64) {
        assert_ne!(self.resident(), Some(id), "its rows would stay");
        self.open.remove(&id);
        self.release(id);
        self.publish();
    }

    fn publish(&self) {
        let oldest = self.open.values().next();
        *lock(&self.shared.counters.writing) = oldest.map(|open| (self.open.len(), open.began));
    }

    /// Rolls the resident transaction back, and reserves its keys.
    pub fn suspend(&mut self, store: &mut SqliteStore) -> Result<()> {
        let Some((id, _)) = self.resident.take() else { return Ok(()) };
        let journal = self.journal(id).expect("a transaction without a journal holds the writer");
        assert!(store.has_savepoint(), "a transaction without a savepoint holds the writer");
        store.reservations.reserve(id, journal.keys());
        if let Some(footprint) = store.key_order.take_footprint() {
            store.key_order.suspend(id, footprint);
        }
        store.rollback_unit()
    }

    /// Rolls a transaction back for good. Unless it `shares_group`, SQLite's transaction is its own.
    pub fn discard(&mut self, id: u64, store: &mut SqliteStore, shares_group: bool) -> Result<()> {
        let was_resident = self.resident.take_if(|(resident, _)| *resident == id).is_some();
        store.release_suspended(id);
        self.forget(id);
        match was_resident {
            false => Ok(()),
            true if shares_group => store.rollback_unit(),
            true => store.rollback(),
        }
    }

    /// Ends the suspended transactions that have seen commits after `durable`, of which one has failed with `cause`.
    pub fn fail_witnesses(&mut self, durable: Version, cause: &Error, store: &mut SqliteStore) {
        for id in self.ids() {
            let seen = self.journal(id).and_then(|journal| journal.seen.position);
            if seen.is_some_and(|seen| seen.version > durable) {
                store.release_suspended(id);
                self.leave(id, |_| JobEnd::TransactionFailed(saw_failed_write(cause)));
            }
        }
    }

    fn leave(&mut self, id: u64, end: impl FnOnce(Box<Journal>) -> JobEnd) {
        self.release(id);
        let open = self.open.get_mut(&id).expect("it is open");
        open.end = open.journal.take().map(end);
    }

    /// Ends the hold of a client that is not prompt, and returns its transaction.
    pub fn release_lapsed(&mut self, now: Instant) -> Option<u64> {
        let hold = self.hold.as_ref().filter(|hold| hold.lapses.is_some_and(|at| now >= at))?;
        let id = hold.transaction;
        self.release(id);
        Some(id)
    }

    /// Gives a suspended transaction that has not written a snapshot, so that later writes cannot make it fail. All that
    /// it has seen must be committed. If that fails, the transaction stays here, and its answers are compared.
    pub fn return_to_readers(&mut self, id: u64, store: &mut SqliteStore) {
        let is_returned = |open: &&OpenTransaction| matches!(open.end, Some(JobEnd::Returned(_)));
        let is_current = self.journal(id).is_some_and(|journal| journal.seen.is_current(store));
        if !is_current
            || self.open.values().filter(is_returned).count() >= MAX_SNAPSHOTS
            || !has_spare_files()
        {
            return;
        }
        let Ok((generation, mut reader)) = self.shared.serving.open(ReadConnection::open) else {
            return;
        };
        reader.client.memory_limit = Some(self.shared.options.limits.statement_memory);
        let position = reader.db.execute_batch("BEGIN").and_then(|()| reader.position());
        if position.is_ok_and(|position| position.chain == store.position().chain) {
            store.release_suspended(id);
            let returned = |journal| ReturnedTransaction { generation, reader, journal };
            self.leave(id, |journal| JobEnd::Returned(Box::new(returned(journal))));
        }
    }

    /// When the last answer left for a transaction that could go on now.
    pub fn last_answered(&self) -> Option<Instant> {
        match self.holder() {
            Some(id) => self.open.get(&id).map(|open| open.idle_since),
            None => {
                self.open.values().filter(|open| !open.is_blocked).map(|open| open.idle_since).max()
            }
        }
    }

    /// When each transaction is rolled back.
    pub fn expiries(&self, intake: &Intake) -> impl Iterator<Item = (u64, Instant)> {
        let limits = &self.shared.options.limits;
        let holder = self.hold.as_ref().filter(|hold| hold.lapses.is_none());
        let blocking = holder.and_then(|hold| Some((hold.transaction, intake.can_wait_until()?)));
        self.open.iter().map(move |(&id, open)| {
            let contended = limits.contended_idle_transaction;
            let idle = match blocking.filter(|(holder, _)| *holder == id) {
                None => limits.idle_transaction,
                Some(_) if limits.has_explicit_contended_idle() => contended,
                Some((_, until)) => {
                    let spare = until.saturating_duration_since(open.idle_since + TIME_FOR_WAITER);
                    spare.max(contended).min(limits.idle_transaction)
                }
            };
            (id, (open.idle_since + idle).min(open.began + open.total))
        })
    }

    /// When a transaction expires, or the hold lapses.
    pub fn next_deadline(&self, intake: &Intake) -> Option<Instant> {
        let lapses = self.hold.as_ref().and_then(|hold| hold.lapses);
        self.expiries(intake).map(|(_, at)| at).chain(lapses).min()
    }
}

pub(super) fn is_heavy(journal: &Journal) -> bool {
    journal.steps >= HEAVY_STEPS || journal.bytes() >= HEAVY_BYTES
}

/// The error of a request within a transaction that was idle for too long.
pub(crate) fn transaction_gone() -> Error {
    Error::new(
        Kind::Conflict,
        codes::TRANSACTION_TIMEOUT,
        "the transaction was idle or open for too long, and was rolled back",
    )
    .hint("roll back, and begin it again; the limits are idle_transaction, total_transaction and, while other writes wait, their busy_timeout or contended_idle_transaction")
}
