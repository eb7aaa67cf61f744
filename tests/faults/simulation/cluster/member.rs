//! One node of a cluster. Each method writes to its copy at most once.

use std::rc::Rc;

use syncline::acknowledge::confirmations::{Confirmations, Confirmed, is_confirmation};
use syncline::acknowledge::roster;
use syncline::change::member::{Contact, MemberId, NodeRecord, NodeView, Promise};
use syncline::heal::Rung;
use syncline::order::grant::{self, Grant};
use syncline::order::promotion;
use syncline::order::succession::{Succession, judge};

use crate::simulation::network::FetchResponse;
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
    pub fetched: Option<FetchResponse>,
    pub confirmations: Option<Confirmations>,
    /// A leader's history with a commit that it has shipped and not synced.
    pub shipped: Option<Rc<History>>,
    /// Each ends with a synced write whose client waits.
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

    pub fn stand(&self) -> FetchResponse {
        let history = self.process.shipped.as_ref().unwrap_or(&self.replica.history).clone();
        let (contact, record, lineage) =
            (self.contact.clone(), self.record.clone(), history.lineage.clone());
        FetchResponse {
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
        self.stand().view
    }

    pub fn source(&self) -> Option<&Contact> {
        grant::source(self.process.complete.as_ref(), self.record.promises.last())
    }

    /// Whether it takes clients' writes.
    pub fn serves(&self) -> bool {
        self.record.leads && self.process.attempt.is_none()
    }

    pub fn receive(&mut self, stand: FetchResponse) {
        let follows = !self.record.leads && judge(&self.view(), &stand.view) == Succession::Follow;
        self.process.fetched = follows.then_some(stand);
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
        let Some(stand) = self.process.fetched.take() else { return false };
        if self.approach(&stand.history) {
            self.process.fetched = Some(stand);
        } else if roster::is_due(&self.view(), &stand.view.record.roster) {
            self.record.roster = stand.view.record.roster;
        }
        self.process.fetched.is_some()
    }

    pub fn hear(&mut self, follower: &NodeView) {
        let FetchResponse { view, history } = self.stand();
        if is_confirmation(&view, follower, history.chain_at(follower.position.version)) {
            self.process.confirmations.as_mut().expect("it leads").record(
                &self.record.roster,
                follower,
                0,
            );
        }
    }

    pub fn is_confirmed(&self, write: &History) -> bool {
        let (roster, wanted) =
            (&self.record.roster, Confirmed { version: write.position.version, beat: 0 });
        self.process
            .confirmations
            .as_ref()
            .is_some_and(|all| Some(all.names(roster, wanted).count()) >= roster.granted)
    }

    pub fn sync(&mut self) {
        if let Some(shipped) = self.process.shipped.take() {
            self.replica.apply(&shipped, 1);
            self.process.waiting.push(shipped);
        }
    }

    pub fn step_down(&mut self) {
        self.sync();
        (self.record.leads, self.process.confirmations) = (false, None);
        self.process.waiting.clear();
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
