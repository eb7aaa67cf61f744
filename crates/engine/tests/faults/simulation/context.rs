//! What all actors of one run share: time, chance, the network, the trace and the checker.

use std::collections::BTreeSet;
use std::fmt::Arguments;

use super::checker::Checker;
use super::network::{Address, Body, Call, Message, Network};
use crate::support::Random;

/// Ticks that a caller waits for an answer.
const TIMEOUT: usize = 6;

/// A known-bad variant of the rules.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Twin {
    ConfirmBeforeSync,
    JoinerCountsAtOnce,
    LongestLogWins,
    NameAsId,
    SealIgnored,
    RestartOutranksPromotion,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Started,
    Leads,
    Shipped,
    Acknowledged,
    Listed,
    Removed,
    Deposed,
    Applied,
    Rewound,
    StoredRoster,
    Sealed,
    Resolved,
    Planned,
    Refused,
    BrokeOff,
    HandedOver,
    Promoted,
    PromotedConcurrently,
    AcceptedLoss,
    Crashed,
    CrashedBeforeSync,
    CrashedInPromotion,
    Wiped,
    Restored,
    Cut,
    Paused,
    Ended,
}

#[derive(Clone, Copy, Default)]
pub struct Setup {
    pub seed: u64,
    pub twin: Option<Twin>,
    pub has_stores: bool,
    pub prints: bool,
}

pub struct Context {
    pub setup: Setup,
    pub now: usize,
    pub random: Random,
    pub network: Network,
    pub checker: Checker,
    /// The events before the final repair.
    pub reached: BTreeSet<Event>,
    pub is_repairing: bool,
}

impl Context {
    pub fn new(setup: Setup) -> Context {
        let (network, checker, reached) = Default::default();
        let random = Random::new(setup.seed);
        Context { setup, now: 0, random, network, checker, reached, is_repairing: false }
    }

    pub fn is(&self, twin: Twin) -> bool {
        self.setup.twin == Some(twin)
    }

    pub fn note(&mut self, node: Address, event: Event, detail: Arguments<'_>) {
        if !self.is_repairing {
            self.reached.insert(event);
        }
        if self.setup.prints {
            println!("{:4} n{node} {event:?} {detail}", self.now);
        }
    }

    pub fn send(&mut self, message: Message) {
        self.network.send(message, self.now, &mut self.random);
    }

    pub fn call(&mut self, from: Address, nodes: &[Address], request: &Body) -> Call {
        let id = self.random.number();
        for &to in nodes {
            self.send(Message { from, to, call: id, body: request.clone() });
        }
        Call { id, deadline: self.now + TIMEOUT, awaited: nodes.to_vec(), answers: Vec::new() }
    }
}
