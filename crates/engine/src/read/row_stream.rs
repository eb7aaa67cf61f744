//! Rows that leave while their statement still runs.
//!
//! ```text
//!   statement ── row, end ─▶ RowStream ▶ Sink ══ bounded ══▶ the client
//!                               ▲          │
//!                               ╰── wait ◀─╯ full: the thread steps aside, the clock stands still
//! ```
//!
//! The sink says when it is full, and waits; what waiting means for threads, limits and shutdown is
//! decided here. `limits.statement` is for the time without a row: a result of any size may leave, as long as rows
//! do. A statement that has run longer than that leaves its thread's turn to another, so that the others' reads
//! go on.
//!
//! A snapshot keeps the log from being cut, so it must not be kept for ever by taking a row now and then. A wait
//! lasts as long as a transaction may be idle; all of them together as long as one may last, and as a line of
//! ordinary [speed](SLOWEST_LINK) needs for what was taken; and the whole, waits included, no longer than
//! `limits.schema_statement`. (Not so long for each wait: what is sent gathers in the system's buffers, and a line
//! that is fast enough takes megabytes after seconds.)

use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{run_blocking, wait};
use syncline_store::sqlite::Row;

use super::pool::{ReadPool, SpareThread};
use crate::sql::program::StepOutcome;
use crate::state::task::closing;

/// The slowest link that is waited for, in bytes a second: a megabit.
const SLOWEST_LINK: f64 = 125_000.0;
/// How soon a wait notices that the database is being closed.
const CLOSE_CHECK: Duration = Duration::from_millis(200);
/// A thread that waits longer than this for an acknowledgement leaves its turn to another.
const BRIEF_WAIT: Duration = Duration::from_millis(50);

/// Takes what the steps of a program give, while it runs. It is called on a thread that may block.
pub trait Sink: Send {
    /// Takes a row of a step. Returns true if it is full: [`wait`](Self::wait) is called then.
    fn row(&mut self, step: usize, row: &Row<'_>) -> Result<bool>;

    /// A step is over, or skipped; rows that were not handed over are in its result. True if it is full.
    fn end(&mut self, step: usize, outcome: &StepOutcome) -> Result<bool>;

    /// Waits `at_most` for room, and returns whether there is some. Fails if the client has gone.
    fn wait(&mut self, at_most: Duration) -> Result<bool>;

    /// Bytes that the client has taken so far. They extend the time that it is waited for.
    fn taken(&self) -> u64 {
        0
    }

    /// A function that tells whether the client has gone. It stops a statement that computes without giving rows.
    fn watch_client(&self) -> Option<Box<dyn Fn() -> bool + Send>> {
        None
    }
}

/// Waits for a position, and returns true if it is acknowledged, or false if it was undone.
type Acknowledgement = Box<dyn Fn(Position) -> BoxFuture<'static, Result<bool>> + Send>;

/// Where rows go, and when those of a `latest` read may go there.
pub(crate) struct Outlet {
    pub sink: Box<dyn Sink>,
    pub acknowledgement: Acknowledgement,
}

/// The way from a read thread to a sink.
pub(crate) struct RowStream {
    sink: Box<dyn Sink>,
    acknowledgement: Acknowledgement,
    readers: ReadPool,
    spare: Option<SpareThread>,
    began: Instant,
    /// How long all waits lasted so far.
    waited: Duration,
    /// Nothing more can be handed over.
    broken: bool,
}

impl RowStream {
    /// For one program on one of the `readers`' threads.
    pub fn new(Outlet { sink, acknowledgement }: Outlet, readers: ReadPool) -> RowStream {
        let (began, waited) = (Instant::now(), Duration::ZERO);
        RowStream { sink, acknowledgement, readers, spare: None, began, waited, broken: false }
    }

    /// False if `position` was undone.
    pub fn wait_until_acknowledged(&mut self, position: Position) -> Result<bool> {
        let mut acknowledged = (self.acknowledgement)(position);
        wait(BRIEF_WAIT, &mut acknowledged).unwrap_or_else(|| {
            self.start_spare_thread()?;
            run_blocking(acknowledged)
        })
    }

    /// Sends a row, and returns the deadline for the next one, for which the statement has the time `statement`.
    pub fn row(&mut self, step: usize, row: &Row<'_>, statement: Duration) -> Result<Instant> {
        if self.sink.row(step, row)? {
            self.wait()?;
        }
        let limits = self.readers.limits();
        let whole = limits.schema_statement;
        let now = Instant::now();
        if now >= self.began + limits.statement {
            self.start_spare_thread()?;
        }
        Ok((now + statement).min(self.began + whole))
    }

    /// Sends a step's outcome, and returns it. Fails if the step ended because the client has gone.
    pub fn end(&mut self, step: usize, outcome: StepOutcome) -> Result<StepOutcome> {
        self.readers.count(&outcome);
        match outcome {
            StepOutcome::Failed(error) if self.broken => return Err(error),
            _ if self.sink.end(step, &outcome)? => self.wait()?,
            _ => {}
        };
        Ok(outcome)
    }

    fn start_spare_thread(&mut self) -> Result<()> {
        if self.spare.is_none() {
            self.spare = Some(self.readers.start_spare_thread()?);
        }
        Ok(())
    }

    fn wait(&mut self) -> Result<()> {
        let began = Instant::now();
        let waited = self.wait_from(began);
        self.broken = waited.is_err();
        self.waited += began.elapsed();
        waited
    }

    fn wait_from(&mut self, began: Instant) -> Result<()> {
        self.start_spare_thread()?;
        let limits = self.readers.limits();
        let line = Duration::from_secs_f64(self.sink.taken() as f64 / SLOWEST_LINK);
        let all = (limits.total_transaction + line).saturating_sub(self.waited);
        let patience = limits.idle_transaction.min(all);
        while !self.sink.wait(CLOSE_CHECK.min(patience))? {
            if self.readers.is_closed() {
                return Err(closing());
            }
            if began.elapsed() >= patience {
                return Err(Error::invalid(
                    codes::CLIENT_SLOW,
                    "the client read the rows too slowly: the statement was stopped, and an open \
                     transaction rolled back",
                )
                .hint("read rows as they arrive, or request fewer at a time with LIMIT"));
            }
        }
        Ok(())
    }
}
