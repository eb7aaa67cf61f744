//! A node's state, its start, and its answers, as in `engine::leader::{serve, transitions}`.

use std::collections::BTreeSet;
use std::rc::Rc;

use syncline_base::change::Version;
use syncline_base::change::member::{Contact, MemberId, NodeRecord, NodeView, Promise, Roster};
use syncline_protocol::order::promotion;

use super::candidate::Candidacy;
use super::context::{Context, Event, Twin};
use super::follower::Following;
use super::leader::Leading;
use super::network::{Address, Body, Call, Message, PeerState, address_of};
use super::replica::{History, Replica};

#[derive(Clone, Default)]
pub struct MemberFile {
    pub id: MemberId,
    pub record: NodeRecord,
    pub given_up: Vec<Address>,
}

/// What a crash takes.
#[derive(Default)]
pub struct Process {
    pub leading: Option<Leading>,
    pub following: Following,
    /// A candidate holds the role lock.
    pub candidacy: Option<Candidacy>,
    /// A leader's or a candidate's question to other nodes.
    pub call: Call,
}

pub struct SimulatedNode {
    pub address: Address,
    pub follow: Vec<Address>,
    pub replica: Replica,
    pub file: MemberFile,
    /// The only part of the member file that may lag on disk.
    pub saved_vouched: Version,
    pub process: Process,
    pub is_running: bool,
    /// The node is down or paused until this tick.
    pub wakes_at: usize,
}

impl SimulatedNode {
    /// A node with an empty directory. Node 0 is configured to lead.
    pub fn new(address: Address, follow: Vec<Address>, cx: &mut Context) -> SimulatedNode {
        let (file, saved_vouched, process) = Default::default();
        let replica = Replica::new(cx.setup.has_stores);
        let mut node = SimulatedNode {
            address,
            follow,
            replica,
            file,
            saved_vouched,
            process,
            is_running: false,
            wakes_at: 0,
        };
        node.file.record.leads = address == 0;
        node.draw_id(cx);
        node
    }

    pub fn draw_id(&mut self, cx: &mut Context) {
        let drawn = if cx.is(Twin::NameAsId) { 1 } else { cx.random.number() >> 8 };
        self.file.id = MemberId(drawn << 8 | self.address as u64);
    }

    pub fn become_new_member(&mut self, cx: &mut Context) {
        self.draw_id(cx);
        self.file.record.vouched = Version(0);
        self.save();
    }

    pub fn save(&mut self) {
        self.saved_vouched = self.file.record.vouched;
    }

    pub fn store_roster(&mut self, roster: Roster, event: Event, cx: &mut Context) {
        let followers = roster.followers.iter().map(|it| (it.contact.id.0 as u16, it.counts));
        let (Roster { epoch, serial, .. }, followers) = (&roster, followers.collect::<Vec<_>>());
        cx.note(self.address, event, format_args!("roster {epoch}/{serial} {followers:04x?}"));
        self.file.record.roster = roster;
        self.save();
    }

    /// Notes an event with this node's id and position.
    pub fn note(&self, event: Event, cx: &mut Context) {
        let (id, at) = (self.file.id.0 as u16, self.history().position);
        cx.note(self.address, event, format_args!("as {id:04x} at {}.{}", at.epoch, at.version));
    }

    pub fn has_copy(&self) -> bool {
        !self.history().lineage.0.is_empty() || self.file.record.roster.serial > 0
    }

    pub fn durable(&self) -> Version {
        self.replica.history.position.version
    }

    /// The history with a commit that this leader has shipped and not synced.
    pub fn tail(&self) -> Option<&Rc<History>> {
        self.process.leading.as_ref()?.tail.as_ref()
    }

    pub fn history(&self) -> &Rc<History> {
        self.tail().unwrap_or(&self.replica.history)
    }

    pub fn view(&self) -> NodeView {
        let contact =
            Contact { id: self.file.id, name: String::new(), url: self.address.to_string() };
        let (history, mut record) = (self.history(), self.file.record.clone());
        if self.process.leading.is_some() {
            record.vouched = self.durable();
        }
        let (position, lineage) = (history.position, history.lineage.clone());
        NodeView { contact, position, lineage, record, is_durable: true }
    }

    pub fn known_nodes(&self) -> Vec<Address> {
        let mut known: BTreeSet<_> = promotion::contacts(&self.view()).map(address_of).collect();
        known.extend(self.follow.iter().chain(&self.file.given_up));
        known.into_iter().filter(|node| *node != self.address).collect()
    }

    pub fn crash(&mut self, cx: &mut Context) {
        let event = match (self.tail(), &self.process.candidacy) {
            (Some(_), _) => Event::CrashedBeforeSync,
            (_, Some(_)) => Event::CrashedInPromotion,
            _ => Event::Crashed,
        };
        (self.process, self.is_running) = (Process::default(), false);
        self.replica = self.replica.after_power_loss(cx.random.number());
        self.file.record.vouched = self.saved_vouched;
        self.note(event, cx);
    }

    fn start(&mut self, cx: &mut Context) {
        self.is_running = true;
        if self.durable() < self.file.record.vouched {
            self.become_new_member(cx);
        }
        self.note(Event::Started, cx);
        if self.file.record.leads {
            self.check_before_leading(cx);
        }
    }

    pub fn step(&mut self, cx: &mut Context) {
        if !self.is_running {
            self.start(cx);
        } else if self.file.record.leads {
            self.step_as_leader(cx);
        } else {
            self.step_as_follower(cx);
            self.step_as_candidate(cx);
        }
        if cx.random.percent(5) {
            self.file.record.vouched = self.view().record.vouched;
            self.save();
        }
    }

    pub fn receive(&mut self, message: &Message, cx: &mut Context) {
        let is_opening = self.file.record.leads && self.process.leading.is_none();
        match &message.body {
            Body::Answer(peer) => {
                self.process.call.offer(message, peer);
                return self.process.following.call.offer(message, peer);
            }
            _ if is_opening => return,
            Body::Hello => {}
            Body::Fetch(view) => self.hear(view, cx),
            Body::Confirm(view) => return self.hear(view, cx),
            Body::Seal(promise) => {
                if self.process.candidacy.is_some() || !self.seal(promise, cx) {
                    return;
                }
            }
        }
        let body =
            Body::Answer(Rc::new(PeerState { view: self.view(), history: self.history().clone() }));
        cx.send(Message { from: self.address, to: message.from, call: message.call, body });
    }

    pub fn seal(&mut self, promise: &Promise, cx: &mut Context) -> bool {
        let me = self.view();
        let Some(record) = promotion::seal(&me, promise) else { return false };
        if record == me.record {
            return true;
        }
        if me.record.leads {
            self.step_down();
            self.note(Event::HandedOver, cx);
        }
        if !cx.is(Twin::SealIgnored) {
            self.file.record =
                promotion::seal(&self.view(), promise).expect("the term is still new");
            self.save();
        }
        let (candidate, term) = (address_of(&promise.candidate), promise.promotion.term);
        self.process.following.source = Some(candidate).filter(|node| *node != self.address);
        cx.note(self.address, Event::Sealed, format_args!("for n{candidate} in term {term}"));
        true
    }
}
