//! Lets transactions that wait for the same databases share a round.
//!
//! A database has one prepared part at a time, so such transactions cannot overlap. They wait in a *line* at their
//! coordinator, and the one whose turn it is takes all that wait along. A line has one caller and one set of options,
//! because a round runs with one token, one timeout and one level.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use syncline_base::change::RequestId;
use syncline_base::error::Result;
use tokio::sync::{Notify, OwnedMutexGuard, oneshot};

use super::commit::{self, Progress};
use super::joint::{self, Fate};
use super::message::{Phase, PhaseRequest};
use super::plan::{Plan, TransactionPart};
use super::round::{Round, outcome_unknown};
use super::route::{Requester, Router};
use crate::database::session::RequestOptions;
use crate::options::DatabaseOptions;
use crate::sql::program::Outcome;
use crate::state::lock;
use crate::write::intake::busy;

/// A round has at most so many members of at most this size, which keeps its messages below a request's limit.
const MAX_MEMBERS: usize = 64;
const MAX_MEMBER_BYTES: usize = 32 << 10;

/// How long a round waits for the clients that the last one has answered. Otherwise two halves of them would take turns.
const LINGER: Duration = Duration::from_millis(2);

#[derive(PartialEq, Eq, Hash)]
struct LineKey {
    databases: Vec<String>,
    caller: Vec<u8>,
    timeout: Duration,
    acknowledge: Option<String>,
}

struct Waiter {
    number: u64,
    parts: Vec<TransactionPart>,
    key: Option<RequestId>,
    fate: oneshot::Sender<Fate>,
}

#[derive(Default)]
struct Waiting {
    waiters: VecDeque<Waiter>,
    arrivals: u64,
    /// How many the last round had, with those that waited for its end.
    expected: usize,
}

#[derive(Default)]
struct Line {
    /// Its holder runs a round. Tokio's mutex is first come, first served.
    turn: Arc<tokio::sync::Mutex<()>>,
    waiting: Mutex<Waiting>,
    arrived: Notify,
}

/// A coordinator's lines. One lives as long as a transaction is in it.
#[derive(Default)]
pub(super) struct Lines {
    by_key: Mutex<HashMap<LineKey, Weak<Line>>>,
}

/// A place in a line. A transaction that is dropped while it waits does not run.
struct Place {
    line: Arc<Line>,
    number: u64,
}

impl Place {
    /// False if a round has taken it along.
    fn leave(&self) -> bool {
        let waiters = &mut lock(&self.line.waiting).waiters;
        let index = waiters.iter().position(|waiter| waiter.number == self.number);
        index.and_then(|index| waiters.remove(index)).is_some()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Lines {
    fn line(&self, key: LineKey) -> Arc<Line> {
        let mut lines = lock(&self.by_key);
        if let Some(line) = lines.get(&key).and_then(Weak::upgrade) {
            return line;
        }
        if lines.len() == lines.capacity() {
            lines.retain(|_, line| line.strong_count() > 0);
        }
        let line = Arc::default();
        lines.insert(key, Arc::downgrade(&line));
        line
    }
}

impl Line {
    fn enter(
        self: Arc<Self>,
        parts: &[TransactionPart],
        key: Option<RequestId>,
    ) -> (Place, oneshot::Receiver<Fate>) {
        let (fate, receiver) = oneshot::channel();
        let parts = parts.to_vec();
        let mut waiting = lock(&self.waiting);
        waiting.arrivals += 1;
        let number = waiting.arrivals;
        waiting.waiters.push_back(Waiter { number, parts, key, fate });
        drop(waiting);
        self.arrived.notify_one();
        (Place { line: self, number }, receiver)
    }

    async fn linger(&self) {
        let are_all_here = async {
            loop {
                {
                    let waiting = lock(&self.waiting);
                    if waiting.waiters.len() >= waiting.expected.min(MAX_MEMBERS) {
                        return;
                    }
                }
                self.arrived.notified().await;
            }
        };
        let _ = tokio::time::timeout(LINGER, are_all_here).await;
    }

    /// The waiter with this number, and those that go with it. Empty if it has left already.
    fn take_round(&self, number: u64) -> Vec<Waiter> {
        let waiters = &mut lock(&self.waiting).waiters;
        let own = waiters.iter().position(|waiter| waiter.number == number);
        let mut round: Vec<Waiter> = own.and_then(|own| waiters.remove(own)).into_iter().collect();
        if !round.is_empty() {
            round.extend(waiters.drain(..waiters.len().min(MAX_MEMBERS - 1)));
        }
        round
    }

    fn round_ended(&self, members: usize) {
        let mut waiting = lock(&self.waiting);
        waiting.expected = members + waiting.waiters.len();
    }
}

/// What a round runs with.
#[derive(Clone)]
struct Context {
    router: Arc<Router>,
    requester: Arc<dyn Requester>,
    decider: String,
    template: PhaseRequest,
}

impl Context {
    fn round(&self) -> Round<'_> {
        Round {
            router: &self.router,
            requester: self.requester.as_ref(),
            decider: &self.decider,
            template: &self.template,
            prepared: Vec::new(),
        }
    }

    /// Runs in a task of its own, so that no member depends on another one's caller.
    async fn run_jointly(self, line: Arc<Line>, waiters: Vec<Waiter>, turn: OwnedMutexGuard<()>) {
        let mut members = Vec::new();
        for waiter in &waiters {
            let plan = Plan::new(&waiter.parts).expect("it was planned before it began to wait");
            members.push(Progress::new(plan, waiter.key.clone()));
        }
        let fates = joint::run(self.round(), members).await;
        line.round_ended(waiters.len());
        for (waiter, fate) in waiters.into_iter().zip(fates) {
            let _ = waiter.fate.send(fate);
        }
        // The line, with its count of clients, lasts until they are back.
        drop(turn);
        tokio::time::sleep(LINGER).await;
    }
}

pub(super) async fn run(
    router: &Arc<Router>,
    lines: &Arc<Lines>,
    requester: Arc<dyn Requester>,
    parts: &[TransactionPart],
    options: &RequestOptions,
) -> Result<Vec<Outcome>> {
    let plan = Plan::new(parts)?;
    let (decider, DatabaseOptions { limits, .. }) =
        router.resolve(&parts[plan.decider()].database).await?;
    let timeout = options.timeout.unwrap_or(limits.busy_timeout).min(limits.total_transaction);
    let acknowledge = options.acknowledge.map(|level| level.to_string());
    let template =
        PhaseRequest { phase: Phase::Recall, timeout, acknowledge, fence: None, key: None };
    let context = Context { router: router.clone(), requester, decider, template };
    let progress = Progress::new(plan, options.request.clone());
    if !may_join(parts) {
        return commit::run(context.round(), progress).await;
    }

    let line = lines.line(LineKey {
        databases: progress.plan.databases_in_order().into_iter().map(str::to_owned).collect(),
        caller: context.requester.identity(),
        timeout,
        acknowledge: context.template.acknowledge.clone(),
    });
    let (place, mut fate) = line.clone().enter(parts, options.request.clone());
    let taken_along = tokio::select! {
        biased;
        fate = &mut fate => Some(fate),
        turn = line.turn.clone().lock_owned() => {
            line.linger().await;
            let waiters = line.take_round(place.number);
            if waiters.len() == 1 {
                let outcomes = commit::run(context.round(), progress).await;
                line.round_ended(1);
                return outcomes;
            }
            if !waiters.is_empty() {
                tokio::spawn(context.clone().run_jointly(line.clone(), waiters, turn));
            }
            None
        }
        () = tokio::time::sleep(timeout) => {
            if place.leave() {
                return Err(busy(true));
            }
            None
        }
    };
    let fate = match taken_along {
        Some(fate) => fate,
        None => fate.await,
    };
    match fate {
        Ok(Fate::Ended(outcomes)) => outcomes,
        Ok(Fate::Alone) => commit::run(context.round(), progress).await,
        Err(_) => Err(outcome_unknown("its coordinator has stopped")),
    }
}

/// A lock's fence is checked when its part commits, which a member cannot do alone.
fn may_join(parts: &[TransactionPart]) -> bool {
    let steps = parts.iter().flat_map(|part| &part.steps);
    let bytes: usize = steps.map(|step| step.statement.bytes()).sum();
    parts.len() > 1 && parts.iter().all(|part| part.fence.is_none()) && bytes <= MAX_MEMBER_BYTES
}
