//! One node of a cluster. Each method writes to its copy at most once.

use std::rc::Rc;

use syncline_base::change::member::{
    Contact, MemberId, NodeRecord, NodeView, Promise, Roster, term_of,
};
use syncline_protocol::acknowledge::confirmations::{Confirmations, Confirmed, is_confirmation};
use syncline_protocol::acknowledge::decision::{
    CompleteEpoch, Decision, Evidence, Tally, in_cluster,
};
use syncline_protocol::acknowledge::roster;
use syncline_protocol::heal::Rung;
use syncline_protocol::order::grant::{self, Grant};
use syncline_protocol::order::promotion;
use syncline_protocol::order::succession::{Succession, judge};

use crate::simulation::network::PeerState;
use crate::simulation::replica::{History, Replica};

pub struct Member {
    pub contact: Contact,
    pub record: NodeRecord,
    pub replica: Replica,
    pub process: Process,
    pub backup: Option<(NodeRecord, Replica)>,
}

/// What a crash takes.
#[derive(Default)]
pub struct Process {
    pub complete: Option<Grant>,
    /// The index of its running attempt.
    pub attempt: Option<usize>,
    /// An answer that it has judged, and is applying.
    pub fetched: Option<PeerState>,
    pub confirmations: Option<Confirmations>,
    /// What followers had confirmed when this node last stepped down.
    retired: Option<(Confirmations, Roster)>,
    /// A leader's history with a commit that it has shipped and not synced.
    pub shipped: Option<Rc<History>>,
    /// Each ends with a synced write whose client waits, even after this node has stepped down.
    pub waiting: Vec<Rc<History>>,
}

impl Member {
    pub fn new(address: usize, has_store: bool) -> Member {
        let contact = Contact {
            id: MemberId(address as u64),
            name: format!("n{address}"),
            url: address.to_string(),
        };
        Member {
            contact,
            record: NodeRecord::default(),
            replica: Replica::new(has_store),
            process: Process::default(),
            backup: None,
        }
    }

    pub fn state(&self) -> PeerState {
        let history = self.process.shipped.as_ref().unwrap_or(&self.replica.history).clone();
        let (contact, record, lineage) =
            (self.contact.clone(), self.record.clone(), history.lineage.clone());
        PeerState {
            view: NodeView {
                contact,
                position: history.position,
                lineage,
                record,
                is_durable: true,
            },
            history,
        }
    }

    pub fn view(&self) -> NodeView {
        self.state().view
    }

    pub fn source(&self) -> Option<&Contact> {
        grant::source(self.process.complete.as_ref(), self.record.promises.last())
    }

    /// Whether it takes clients' writes.
    pub fn serves(&self) -> bool {
        self.record.leads && self.process.attempt.is_none()
    }

    pub fn receive(&mut self, peer: PeerState) {
        let follows = !self.record.leads && judge(&self.view(), &peer.view) == Succession::Follow;
        self.process.fetched = follows.then_some(peer);
    }

    /// Takes one step towards `source`. False if it is there.
    pub fn approach(&mut self, source: &History) -> bool {
        match self.replica.history.next_step(source) {
            Rung::InStep => return false,
            Rung::Incremental => self.replica.apply(source, 2),
            Rung::Rewind(to) => self.replica.rewind(to),
            Rung::Full(why) => panic!("the logs are complete, but: {why}"),
        }
        true
    }

    /// False when it is done with what it has fetched.
    pub fn apply(&mut self) -> bool {
        let Some(peer) = self.process.fetched.take() else { return false };
        if self.approach(&peer.history) {
            self.process.fetched = Some(peer);
        } else if roster::is_due(&self.view(), &peer.view.record.roster) {
            self.record.roster = peer.view.record.roster;
        }
        self.process.fetched.is_some()
    }

    pub fn hear(&mut self, follower: &NodeView) {
        let PeerState { view, history } = self.state();
        if is_confirmation(&view, follower, history.chain_at(follower.position.version)) {
            self.process.confirmations.as_mut().expect("it leads").record(
                &self.record.roster,
                follower,
                0,
            );
        }
    }

    /// Whether enough followers have the commit with which this candidate opened its epoch.
    pub fn is_opening_confirmed(&self) -> bool {
        let roster = &self.record.roster;
        let wanted = Confirmed { version: self.replica.history.position.version, beat: 0 };
        self.process
            .confirmations
            .as_ref()
            .is_some_and(|all| Some(all.names(roster, wanted).count()) >= roster.granted)
    }

    /// Asks the library whether `write` is on enough nodes, as `engine::cluster::election` does.
    pub fn decide(&self, write: &History) -> Decision {
        let Process { confirmations, retired, complete, .. } = &self.process;
        let roster = &self.record.roster;
        let evidence = Evidence {
            epoch: write.position.epoch,
            wanted: Confirmed { version: write.position.version, beat: 0 },
            current: confirmations.as_ref().map(|confirmations| Tally { confirmations, roster }),
            retired: retired
                .as_ref()
                .map(|(confirmations, roster)| Tally { confirmations, roster }),
        };
        let complete = complete.as_ref().map(|grant| CompleteEpoch {
            term: grant.promotion.term,
            followers: grant.followers().count(),
            needed: grant.needed,
        });
        in_cluster(&evidence, None, complete, term_of(self.replica.history.position.epoch))
    }

    pub fn sync(&mut self) {
        if let Some(shipped) = self.process.shipped.take() {
            self.replica.apply(&shipped, 1);
            self.process.waiting.push(shipped);
        }
    }

    pub fn step_down(&mut self) {
        self.sync();
        self.record.leads = false;
        if let Some(confirmations) = self.process.confirmations.take() {
            self.process.retired = Some((confirmations, self.record.roster.clone()));
        }
    }

    pub fn seal(&mut self, promise: &Promise) -> Option<NodeView> {
        let sealed = promotion::seal(&self.view(), promise)?;
        if sealed != self.record {
            self.step_down();
            self.record = sealed;
        }
        Some(self.view())
    }

    pub fn crash(&mut self, seed: u64) {
        self.replica = self.replica.after_power_loss(seed);
        (self.record.leads, self.process) = (false, Process::default());
    }

    /// The backup is of a stopped node.
    pub fn back_up(&mut self, seed: u64) {
        let copy = self.replica.after_power_loss(seed);
        self.crash(seed);
        self.backup = Some((self.record.clone(), copy));
    }
}
