//! Messages that can be lost, repeated, late, or cut off in one direction.

use std::collections::BTreeMap;
use std::rc::Rc;

use syncline_base::change::member::{Contact, NodeView, Promise};

use super::replica::History;
use crate::support::Random;

pub type Address = usize;

pub fn address_of(contact: &Contact) -> Address {
    contact.url.parse().expect("a simulated URL is a node's number")
}

/// A node's answer to any request.
pub struct PeerState {
    pub view: NodeView,
    pub history: Rc<History>,
}

#[derive(Clone)]
pub enum Body {
    Hello,
    Seal(Promise),
    Fetch(Rc<NodeView>),
    Confirm(Rc<NodeView>),
    Answer(Rc<PeerState>),
}

#[derive(Clone)]
pub struct Message {
    pub from: Address,
    pub to: Address,
    pub call: u64,
    pub body: Body,
}

/// One request to several nodes. As over HTTP, an answer reaches only the call that asked for it.
#[derive(Default)]
pub struct Call {
    pub id: u64,
    pub deadline: usize,
    pub awaited: Vec<Address>,
    pub answers: Vec<Rc<PeerState>>,
}

impl Call {
    pub fn offer(&mut self, message: &Message, peer: &Rc<PeerState>) {
        if message.call == self.id && self.awaited.contains(&message.from) {
            self.awaited.retain(|node| *node != message.from);
            self.answers.push(peer.clone());
        }
    }

    /// Takes the answers, once all have come or the call has timed out.
    pub fn finish(&mut self, now: usize) -> Option<Vec<Rc<PeerState>>> {
        (self.awaited.is_empty() || now >= self.deadline).then(|| std::mem::take(self).answers)
    }
}

#[derive(Default)]
pub struct Network {
    /// The chance in percent of each of loss, repetition and delay.
    pub unreliability: usize,
    /// The tick until which the first node's messages do not reach the second.
    pub cuts: BTreeMap<(Address, Address), usize>,
    in_flight: BTreeMap<usize, Vec<Message>>,
}

impl Network {
    pub const LONGEST_DELAY: usize = 40;

    pub fn send(&mut self, message: Message, now: usize, random: &mut Random) {
        let is_cut = self.cuts.get(&(message.from, message.to)).is_some_and(|until| now < *until);
        if is_cut || random.percent(self.unreliability) {
            return;
        }
        if random.percent(self.unreliability) {
            self.deliver_at(now + random.below(Self::LONGEST_DELAY), message.clone());
        }
        let longest = if random.percent(self.unreliability) { Self::LONGEST_DELAY } else { 2 };
        self.deliver_at(now + random.below(longest), message);
    }

    pub fn deliver_at(&mut self, tick: usize, message: Message) {
        self.in_flight.entry(tick).or_default().push(message);
    }

    pub fn take_due(&mut self, now: usize) -> Option<Vec<Message>> {
        self.in_flight.first_entry().filter(|due| *due.key() <= now).map(|due| due.remove())
    }
}
