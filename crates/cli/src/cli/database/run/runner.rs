//! Repeats attempts on a database until its outcome is known, or the time is up.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt, stream};
use syncline_api::client::{Client, Endpoint};
use syncline_base::backoff::Backoff;

use super::attempt::{Attempt, Cause, RunError, Setback, State};
use super::history::History;
use super::script::Script;
use crate::cli::database::arguments::RunArgs;

/// How the run has ended for one database.
#[derive(Debug)]
pub(crate) enum RunResult {
    Known(State),
    /// This run has changed nothing.
    Failed(RunError),
    /// It has committed whole, or not at all.
    Unknown(RunError),
    /// The run stopped before its turn.
    NotTried,
}

/// What is done with each database.
#[derive(Clone, Copy)]
pub(crate) enum Pass {
    /// Only reads the records.
    Look,
    Apply,
}

pub(crate) struct Runner<'a> {
    client: Client,
    /// Client addresses, of which `current` is in use.
    addresses: Vec<String>,
    current: Cell<usize>,
    script: &'a Script,
    attempt: Attempt<'a>,
    /// What [`Pass::Look`] has read.
    history: RefCell<History>,
    arguments: &'a RunArgs,
    /// Set by a signal, or when no address answers.
    stop: Arc<AtomicBool>,
}

impl<'a> Runner<'a> {
    pub fn new(
        client: Client,
        addresses: Vec<String>,
        script: &'a Script,
        arguments: &'a RunArgs,
        stop: Arc<AtomicBool>,
    ) -> Runner<'a> {
        assert!(!addresses.is_empty());
        let attempt = Attempt::new(script, arguments.amend);
        let history = RefCell::default();
        Runner {
            client,
            addresses,
            current: Cell::new(0),
            script,
            attempt,
            history,
            arguments,
            stop,
        }
    }

    pub fn take_history(&self) -> History {
        self.history.take()
    }

    /// Yields each database with its result, as it finishes.
    pub fn run_all(
        &self,
        names: Vec<String>,
        pass: Pass,
    ) -> impl Stream<Item = (String, RunResult)> {
        let runs = stream::iter(names).map(move |name| async move {
            let result = self.run(&name, pass).await;
            (name, result)
        });
        runs.buffer_unordered(self.arguments.jobs.into())
    }

    async fn run(&self, database: &str, pass: Pass) -> RunResult {
        if self.is_stopped() {
            return RunResult::NotTried;
        }
        let mut pauses = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        let mut first_setback = None;
        let mut is_in_doubt = false;
        let mut unanswered = 0;
        let setback = loop {
            let setback = match self.try_once(database, pass).await {
                // An attempt whose answer was lost has committed.
                Ok(State::AppliedBefore) if is_in_doubt => return RunResult::Known(State::Applied),
                Ok(state) => return RunResult::Known(state),
                Err(setback) => setback,
            };
            is_in_doubt |= setback.is_in_doubt;
            unanswered = if setback.cause == Cause::Address { unanswered + 1 } else { 0 };
            let waited = first_setback.get_or_insert_with(Instant::now).elapsed();
            let may_pass = matches!(setback.cause, Cause::Database | Cause::Address);
            if !may_pass || waited >= self.arguments.retry_for || self.is_stopped() {
                break setback;
            }
            tokio::time::sleep(pauses.next_pause()).await;
        };
        // Thousands of further databases would each wait as long in vain.
        if unanswered >= self.addresses.len() {
            self.stop.store(true, Ordering::Relaxed);
        }
        if is_in_doubt && setback.cause != Cause::Script {
            return RunResult::Unknown(setback.error);
        }
        RunResult::Failed(setback.error)
    }

    async fn try_once(&self, database: &str, pass: Pass) -> Result<State, Setback> {
        let used = self.current.get();
        let base = self.addresses[used].clone();
        let client = self.client.at(Endpoint { base, database: Some(database.to_owned()) });
        let result = match pass {
            Pass::Look => match self.look(&client).await {
                // A database that refuses linearizable reads may still take the script.
                Err(Setback { cause: Cause::Request, .. }) if !self.arguments.dry_run => {
                    Ok(State::Pending)
                }
                looked => looked,
            },
            Pass::Apply => self.attempt.apply(&client).await,
        };
        // A node that is cut off from the others answers, but cannot serve the database either.
        if let Err(Setback { cause: Cause::Address | Cause::Database, .. }) = result
            && self.current.get() == used
        {
            self.current.set((used + 1) % self.addresses.len());
        }
        result
    }

    async fn look(&self, client: &Client) -> Result<State, Setback> {
        let records = self.attempt.read_records(client).await?;
        let state = self.attempt.state(&records);
        self.history.borrow_mut().add(self.script, records);
        state
    }

    pub fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}
