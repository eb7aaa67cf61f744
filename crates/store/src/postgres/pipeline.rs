//! Pipelines the statements of a transaction.
//!
//! A transaction's cost is round trips over a network, and thread wakeups on one machine. So statements are sent
//! without waiting. Results are read in order, and the first error counts, since PostgreSQL fails everything after it.
//! The connections' thread reads them and sends the COMMIT, so the caller is woken once.
//!
//! Outstanding results are limited, or both ends would buffer without bound.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use syncline_base::change::Version;
use syncline_base::error::{Error, Result};
use syncline_base::net::beside;
use syncline_base::net::postgres::DriverResult;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::connect::{CallError, StoreSession};
use super::failure;
use super::parameter::Parameter;
use super::state::BoundStatement;
use crate::history::{diverged, fenced};

const MAX_IN_FLIGHT: usize = 1000;

type Awaited = Pin<Box<dyn Future<Output = DriverResult<u64>> + Send>>;
type Collected = Pin<Box<dyn Future<Output = Result<(), CallError>> + Send>>;

enum InFlight {
    Answered(DriverResult<u64>),
    Awaited(Awaited),
}

/// What an answer must be.
pub(crate) enum Expect {
    /// Anything but an error.
    Done,
    /// One row: the fence.
    Fence,
    /// An exact number of changed rows.
    Rows { count: u64, table: Arc<str>, version: Version },
}

impl Expect {
    fn answered(&self, answer: Result<u64, CallError>) -> Result<(), CallError> {
        match answer {
            Ok(changed) => self.check(changed).map_err(|error| CallError { error, lost: false }),
            Err(CallError { error, lost }) => Err(CallError { error: self.failed(error), lost }),
        }
    }

    /// Whether `changed` rows are as expected; an error that says what they mean, if not.
    fn check(&self, changed: u64) -> Result<()> {
        match self {
            Expect::Done => Ok(()),
            Expect::Fence if changed == 1 => Ok(()),
            Expect::Fence => Err(fenced()),
            Expect::Rows { count, .. } if changed == *count => Ok(()),
            Expect::Rows { table, version, .. } => {
                Err(diverged(*version, format_args!("a row of {table:?} that changes is not here")))
            }
        }
    }

    fn failed(&self, error: Error) -> Error {
        match self {
            Expect::Rows { table, version, .. } if failure::is_row_mismatch(&error) => {
                let what = format!("in {table:?}, {}", error.message());
                diverged(*version, what).source(error)
            }
            _ => error,
        }
    }
}

/// Reads results in order. An unread result would block those after it.
async fn collect(mut sent: UnboundedReceiver<(Expect, InFlight)>) -> Result<(), CallError> {
    let mut outcome = Ok(());
    while let Some((expect, pending)) = sent.recv().await {
        let answer = match pending {
            InFlight::Answered(answer) => answer,
            InFlight::Awaited(awaited) => awaited.await,
        };
        let answer = expect.answered(answer.map_err(CallError::of_driver));
        if matches!(&answer, Err(CallError { lost: true, .. })) {
            return outcome.and(answer);
        }
        outcome = outcome.and(answer);
    }
    outcome
}

/// The statements of a transaction that were sent and not yet answered.
#[derive(Default)]
pub(crate) struct StatementPipeline {
    /// The channel to the [`collect`] task, and that task's outcome.
    collector: Option<(UnboundedSender<(Expect, InFlight)>, Collected)>,
    outstanding: usize,
}

impl StatementPipeline {
    pub fn send(
        &mut self,
        session: &mut StoreSession,
        sql: &str,
        parameters: Vec<Parameter>,
        expect: Expect,
    ) -> Result<()> {
        if self.outstanding >= MAX_IN_FLIGHT {
            self.finish(session)?;
        }
        let answer = session.send(sql, parameters).map_err(|error| expect.failed(error))?;
        self.sent(expect, answer);
        Ok(())
    }

    pub fn begin(&mut self, session: &mut StoreSession) {
        self.sent(Expect::Done, session.send_begin());
    }

    fn sent(
        &mut self,
        expect: Expect,
        answer: impl Future<Output = DriverResult<u64>> + Send + 'static,
    ) {
        let mut awaited: Awaited = Box::pin(answer);
        // The first poll sends the statement.
        let pending = match awaited.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => InFlight::Answered(answer),
            Poll::Pending => InFlight::Awaited(awaited),
        };
        let (collector, _) = self.collector.get_or_insert_with(|| {
            let (sender, sent) = unbounded_channel();
            (sender, Box::pin(beside(collect(sent))))
        });
        // The collector is gone if the connection was lost; `finish` reports that.
        let _ = collector.send((expect, pending));
        self.outstanding += 1;
    }

    /// Sends a statement that may change any number of rows.
    pub fn request(&mut self, session: &mut StoreSession, request: BoundStatement) -> Result<()> {
        self.send(session, request.0, request.1, Expect::Done)
    }

    /// Brings rows by COPY, once all that was sent before is answered.
    pub fn copy(
        &mut self,
        session: &mut StoreSession,
        sql: &str,
        rows: Vec<u8>,
        expect: &Expect,
    ) -> Result<()> {
        self.finish(session)?;
        let copied = session.copy_in(sql, rows).map_err(|error| expect.failed(error))?;
        expect.check(copied)
    }

    /// Waits for all answers, and fails with the first that is not as expected.
    pub fn finish(&mut self, session: &mut StoreSession) -> Result<()> {
        match self.all() {
            Some(all) => session.wait_for_task(all),
            None => Ok(()),
        }
    }

    /// Like `finish`, and commits if all results are as expected.
    pub fn commit(&mut self, session: &mut StoreSession) -> Result<()> {
        let (all, commit) = (self.all(), session.commit_task());
        session.wait_for_task(beside(async move {
            if let Some(all) = all {
                all.await?;
            }
            commit.await
        }))
    }

    fn all(&mut self) -> Option<Collected> {
        self.outstanding = 0;
        self.collector.take().map(|(_, outcome)| outcome)
    }
}
