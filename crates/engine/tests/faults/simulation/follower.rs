//! A follower's steps, as in `engine::leader::upstream`. It changes its source at random, which makes chains and rings.

use std::rc::Rc;

use syncline_base::change::Position;
use syncline_base::change::member::{MemberId, NodeView, rank};
use syncline_protocol::acknowledge::roster;
use syncline_protocol::heal::Rung;
use syncline_protocol::order::succession::{Succession, judge};

use super::context::{Context, Event, Twin};
use super::network::{Address, Body, Call, PeerState, address_of};
use super::node::SimulatedNode;

#[derive(Default)]
pub struct Following {
    pub call: Call,
    pub source: Option<Address>,
    /// A source to follow whatever this copy has, if it stands at least there. Cleared when the copy has caught up.
    pub forced: Option<(Address, MemberId, Position)>,
    /// The answer that is being applied. A seal does not stop that.
    applying: Option<Rc<PeerState>>,
    /// A candidate has taken the copy.
    pub has_ended: bool,
}

impl Following {
    pub fn forced_to(source: &NodeView) -> Following {
        let forced = Some((address_of(&source.contact), source.contact.id, source.position));
        Following { forced, ..Following::default() }
    }

    pub fn ended() -> Following {
        Following { has_ended: true, ..Following::default() }
    }
}

impl SimulatedNode {
    pub fn step_as_follower(&mut self, cx: &mut Context) {
        if let Some(peer) = self.process.following.applying.take() {
            return self.heal(peer, cx);
        }
        let Some(mut answers) = self.process.following.call.finish(cx.now) else { return };
        match answers.pop().filter(|peer| self.accepts(peer)) {
            Some(peer) => self.connect(peer, cx),
            None => self.fetch(cx),
        }
    }

    fn fetch(&mut self, cx: &mut Context) {
        let following = &mut self.process.following;
        if following.has_ended {
            return;
        }
        let current = following.source.take().filter(|_| cx.random.percent(95));
        let source = following.forced.map(|(source, ..)| source).or(current).or_else(|| {
            Some(self.known_nodes())
                .filter(|known| !known.is_empty())
                .map(|known| cx.random.pick(&known))
        });
        let request = Body::Fetch(Rc::new(self.view()));
        self.process.following.call = cx.call(self.address, source.as_slice(), &request);
    }

    fn accepts(&self, peer: &PeerState) -> bool {
        if let Some((_, id, at_least)) = self.process.following.forced {
            return peer.view.contact.id == id && rank(peer.view.position) >= rank(at_least);
        }
        judge(&self.view(), &peer.view) == Succession::Follow
    }

    fn connect(&mut self, peer: Rc<PeerState>, cx: &mut Context) {
        let (me, source) = (self.view(), address_of(&peer.view.contact));
        if self.has_copy() && me.lineage.0.first() != peer.view.lineage.0.first() {
            self.file.record = Default::default();
            self.become_new_member(cx);
        }
        let fork = me.fork_with(&peer.view);
        if fork < me.record.vouched {
            self.file.record.vouched = fork;
            self.save();
        }
        if peer.view.record.leads || peer.view.position != me.position {
            self.process.following.source = Some(source);
        }
        if cx.is(Twin::ConfirmBeforeSync) {
            let early = NodeView { position: peer.view.position, ..me };
            cx.call(self.address, &[source], &Body::Confirm(Rc::new(early)));
        }
        self.process.following.applying = Some(peer);
    }

    fn heal(&mut self, peer: Rc<PeerState>, cx: &mut Context) {
        match self.replica.history.next_step(&peer.history) {
            Rung::InStep => return self.caught_up(&peer.view, cx),
            Rung::Incremental => {
                self.replica.apply(&peer.history, cx.random.pick(&[1, 4, usize::MAX, usize::MAX]));
                self.note(Event::Applied, cx);
            }
            Rung::Rewind(to) => {
                self.replica.rewind(to);
                self.note(Event::Rewound, cx);
            }
            Rung::Full(why) => panic!("no log is trimmed, but {why}"),
        }
        if cx.random.percent(30) {
            self.confirm(&peer.view, cx);
        }
        // Each further step may need a request, which can fail.
        self.process.following.applying =
            (!cx.random.percent(cx.network.unreliability)).then_some(peer);
    }

    fn caught_up(&mut self, source: &NodeView, cx: &mut Context) {
        self.file.record.vouched =
            self.file.record.vouched.max(source.record.vouched).min(self.durable());
        if roster::is_due(&self.view(), &source.record.roster) {
            self.store_roster(source.record.roster.clone(), Event::StoredRoster, cx);
        }
        if !source.record.leads {
            self.confirm(source, cx);
        }
        self.process.following.forced = None;
        self.fetch(cx);
    }

    /// Confirms straight to the leader that `source` names.
    fn confirm(&self, source: &NodeView, cx: &mut Context) {
        let leader = &source.record.roster.leader;
        if !leader.url.is_empty() {
            cx.call(self.address, &[address_of(leader)], &Body::Confirm(Rc::new(self.view())));
        }
    }
}
