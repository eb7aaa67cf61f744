//! The register and the nodes, with the steps of `engine::cluster::candidacy`. A step that is not possible does nothing.

use std::rc::Rc;

use syncline_base::change::member::{EPOCHS_PER_TERM, MemberId, NodeRecord, NodeView, rank};
use syncline_base::change::{Epoch, Position, Tag, Timestamp};
use syncline_protocol::acknowledge::confirmations::Confirmations;
use syncline_protocol::acknowledge::decision::Decision;
use syncline_protocol::acknowledge::roster;
use syncline_protocol::order::grant::{
    self, ElectionBlocker, EpochRecord, Grant, Mandate, PreVoteReply,
};

use super::member::{Member, Process};
use crate::simulation::checker::Checker;
use crate::simulation::network::address_of;
use crate::simulation::replica::{History, Replica};
use crate::support::Random;

/// A known-bad variant of the rules.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Twin {
    /// The newest recorded epoch counts at once.
    SkipComplete,
    /// An epoch is marked complete although a newer one is recorded.
    CompleteLate,
    LongestLogWins,
    /// A wiped or restored directory keeps its id.
    NameAsId,
    ConfirmBeforeSync,
    PromiseInMemory,
    /// If the furthest node is gone, the candidate goes on with what it has.
    NextBest,
    /// A new member of a placed database need not be sealed.
    JoinUnsealed,
}

pub struct Attempt {
    revision: u64,
    proposed: EpochRecord,
    pub granted: Grant,
    sealed: Vec<NodeView>,
    furthest: Option<NodeView>,
    /// Set once enough followers have confirmed its opening commit.
    pub opened: Option<Rc<History>>,
}

pub struct World {
    pub nodes: Vec<Member>,
    revision: u64,
    pub record: EpochRecord,
    pub attempts: Vec<Attempt>,
    pub confirmations: Vec<NodeView>,
    pub acknowledged: Vec<Position>,
    pub completed: Vec<Grant>,
    pub checker: Checker,
    pub random: Random,
    pub twin: Option<Twin>,
    has_stores: bool,
}

impl World {
    /// Node 0 leads the first epoch.
    pub fn new(count: usize, needed: usize, random: Random, has_stores: bool) -> World {
        let nodes = (0..count).map(|address| Member::new(address, has_stores)).collect();
        let (revision, record, attempts, confirmations, acknowledged, completed, checker, twin) =
            Default::default();
        let mut world = World {
            nodes,
            revision,
            record,
            attempts,
            confirmations,
            acknowledged,
            completed,
            checker,
            random,
            twin,
            has_stores,
        };
        world.take_epoch(0, &world.all(), needed).expect("all nodes answer");
        world
    }

    pub fn all(&self) -> Vec<usize> {
        (0..self.nodes.len()).collect()
    }

    pub fn add_node(&mut self) {
        self.nodes.push(Member::new(self.nodes.len(), self.has_stores));
    }

    /// An operator's change of the record.
    pub fn swap(&mut self, change: impl FnOnce(&mut EpochRecord)) {
        change(&mut self.record);
        self.revision += 1;
    }

    /// Steps 1 and 2. Returns the attempt's index.
    pub fn propose(
        &mut self,
        node: usize,
        members: &[usize],
        answering: &[usize],
        needed: usize,
    ) -> Result<usize, ElectionBlocker> {
        let members = self.with_candidate(node, members).map(|node| node.contact.clone()).collect();
        let leader = self.nodes[node].contact.clone();
        self.ask_for(Grant { leader, members, needed, ..Grant::default() }, answering)
    }

    fn with_candidate(&self, node: usize, others: &[usize]) -> impl Iterator<Item = &Member> {
        let others = others.iter().copied().filter(move |other| *other != node);
        std::iter::once(node).chain(others).map(|address| &self.nodes[address])
    }

    pub fn ask_for(
        &mut self,
        mut wanted: Grant,
        answering: &[usize],
    ) -> Result<usize, ElectionBlocker> {
        let node = address_of(&wanted.leader);
        let ballots: Vec<_> = self
            .with_candidate(node, answering)
            .map(|node| PreVoteReply { view: node.view(), misses_leader: true })
            .collect();
        wanted.promotion.tag = Tag(self.random.number());
        let proposed = grant::propose(&self.record, wanted, &ballots, Mandate::Failover)?;
        self.revision += 1;
        self.record = if self.twin == Some(Twin::SkipComplete) {
            grant::completed(&proposed)
        } else {
            proposed.clone()
        };
        let (granted, index) = (proposed.trying.clone().unwrap(), self.attempts.len());
        let sealed = vec![self.nodes[node].seal(&granted.promise()).expect("its term is new")];
        self.attempts.push(Attempt {
            revision: self.revision,
            proposed,
            granted,
            sealed,
            furthest: None,
            opened: None,
        });
        self.nodes[node].process.attempt = Some(index);
        Ok(index)
    }

    /// Step 3. A node that is a candidate itself refuses.
    pub fn seal(&mut self, attempt: usize, node: usize) {
        let (attempt, node) = (&mut self.attempts[attempt], &mut self.nodes[node]);
        if node.process.attempt.is_none() {
            attempt.sealed.extend(node.seal(&attempt.granted.promise()));
        }
    }

    /// One move of steps 4 and 5. False if the candidate has to wait, or has given up.
    pub fn advance(&mut self, node: usize) -> bool {
        let Some(attempt) = self.nodes[node].process.attempt.map(|index| &mut self.attempts[index])
        else {
            return false;
        };
        let Some(furthest) = &attempt.furthest else {
            let mut proposed = attempt.proposed.clone();
            proposed.placement.take_if(|_| self.twin == Some(Twin::JoinUnsealed));
            let mut furthest = grant::furthest(&proposed, &attempt.sealed, Mandate::Failover).ok();
            if self.twin == Some(Twin::LongestLogWins) {
                furthest =
                    furthest.and(attempt.sealed.iter().max_by_key(|node| node.position.version));
            }
            attempt.furthest = furthest.cloned();
            return attempt.furthest.is_some();
        };
        let (source, me) =
            (self.nodes[address_of(&furthest.contact)].state(), &mut self.nodes[node]);
        let (epoch, tag) = (
            Epoch(attempt.granted.promotion.term * EPOCHS_PER_TERM),
            attempt.granted.promotion.tag,
        );
        let is_intact = source.view.contact == furthest.contact
            && (source.view.contact == me.contact
                || rank(source.view.position) >= rank(furthest.position));
        let last = me.replica.history.lineage.last().copied();
        me.process.fetched = None;
        if me.record.leads {
            attempt.opened = me.is_opening_confirmed().then(|| me.replica.history.clone());
            return false;
        } else if last.is_some_and(|last| last.tag == tag) {
            me.replica.apply(&me.replica.history.extended(Timestamp(0)), 1);
            me.record.roster = roster::for_epoch(
                &attempt.granted.roster(),
                &me.contact,
                epoch,
                me.replica.history.position.version,
            );
            (me.record.leads, me.process.confirmations) = (true, Some(Confirmations::default()));
        } else if last.is_some_and(|last| last.epoch >= epoch)
            || (!is_intact && self.twin != Some(Twin::NextBest))
        {
            me.process.attempt = None;
        } else if !is_intact || !me.approach(&source.history) {
            me.replica.begin_epoch(epoch, tag);
        }
        true
    }

    /// Step 6, as it arrives at the register. Returns whether it took effect.
    pub fn complete(&mut self, index: usize) -> bool {
        let Attempt { revision, proposed, granted, opened: Some(opened), .. } =
            &self.attempts[index]
        else {
            return false;
        };
        let (candidate, is_first) =
            (address_of(&granted.leader), !self.completed.contains(granted));
        let wins =
            *revision == self.revision || (self.twin == Some(Twin::CompleteLate) && is_first);
        if wins {
            (self.revision, self.record) = (self.revision + 1, grant::completed(proposed));
            self.completed.push(granted.clone());
            self.checker.promoted(opened, &[]);
            // Linearizable reads may show all of it from now on.
            self.checker.acknowledged(opened.clone());
        }
        if self.nodes[candidate].process.attempt.take_if(|attempt| *attempt == index).is_some() {
            if wins {
                self.learn(candidate);
            } else {
                self.nodes[candidate].step_down();
            }
        }
        wins
    }

    pub fn give_up(&mut self, node: usize) {
        if self.nodes[node].process.attempt.take().is_some() {
            self.nodes[node].step_down();
        }
    }

    pub fn learn(&mut self, node: usize) {
        let me = &mut self.nodes[node];
        me.process.complete.clone_from(&self.record.complete);
        if me.serves()
            && self
                .record
                .complete
                .as_ref()
                .is_some_and(|last| last.promotion.term > me.view().term())
        {
            me.step_down();
        }
    }

    /// Confirms to the assigned source, and takes its answer.
    pub fn fetch(&mut self, node: usize) {
        let me = &self.nodes[node];
        let Some(assigned) = me.source() else {
            return;
        };
        let (source, mut view) = (address_of(assigned), me.view());
        let peer = self.nodes[source].state();
        if source == node || peer.view.contact.id != assigned.id {
            return;
        }
        if self.twin == Some(Twin::ConfirmBeforeSync) && view.lineage == peer.view.lineage {
            view.position = peer.view.position;
        }
        self.nodes[node].receive(peer);
        self.confirmations.push(view);
    }

    pub fn deliver(&mut self, confirmation: usize) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].record.leads {
                self.nodes[node].hear(&self.confirmations[confirmation]);
                self.acknowledge(node);
            }
        }
    }

    pub fn ship(&mut self, node: usize) {
        let me = &mut self.nodes[node];
        if me.serves() && me.process.shipped.is_none() {
            me.process.shipped =
                Some(Rc::new(me.replica.history.extended(Timestamp(self.random.number() >> 20))));
        }
    }

    /// Answers the clients whose writes are decided. As in the engine, a write that the copy has undone fails.
    pub fn acknowledge(&mut self, node: usize) {
        let me = &mut self.nodes[node];
        for write in std::mem::take(&mut me.process.waiting) {
            match me.decide(&write) {
                Decision::Acknowledged if me.replica.history.has(write.position) => {
                    self.acknowledged.push(write.position);
                    self.checker.acknowledged(write);
                }
                Decision::Acknowledged | Decision::Never => {}
                Decision::Wait => me.process.waiting.push(write),
            }
        }
    }

    pub fn crash(&mut self, node: usize) {
        let me = &mut self.nodes[node];
        me.crash(self.random.number());
        if self.twin == Some(Twin::PromiseInMemory) {
            me.record.promises.clear();
        }
    }

    /// Puts the node's backup in place, or an empty directory if it has none.
    pub fn replace_disk(&mut self, node: usize) {
        let (me, id) = (&mut self.nodes[node], MemberId(self.random.number()));
        (me.record, me.replica) = me
            .backup
            .take()
            .unwrap_or_else(|| (NodeRecord::default(), Replica::new(self.has_stores)));
        me.process = Process::default();
        if self.twin != Some(Twin::NameAsId) {
            me.contact.id = id;
        }
    }

    /// Without faults: the node catches up and confirms.
    pub fn follow(&mut self, node: usize) {
        for _ in 0..2 {
            self.fetch(node);
            while self.nodes[node].apply() {}
        }
        self.confirmations.len().checked_sub(1).into_iter().for_each(|last| self.deliver(last));
    }

    /// Without faults: steps 1 to 5 among the `answering` nodes. All nodes are members.
    pub fn open_epoch(
        &mut self,
        node: usize,
        answering: &[usize],
        needed: usize,
    ) -> Result<usize, ElectionBlocker> {
        let attempt = self.propose(node, &self.all(), answering, needed)?;
        self.carry_out(attempt, answering);
        Ok(attempt)
    }

    /// Without faults: steps 3 to 5.
    pub fn carry_out(&mut self, attempt: usize, answering: &[usize]) {
        let node = address_of(&self.attempts[attempt].granted.leader);
        answering.iter().for_each(|other| self.seal(attempt, *other));
        while self.advance(node) {}
        answering.iter().for_each(|other| self.follow(*other));
        self.advance(node);
    }

    /// Without faults: all six steps.
    pub fn take_epoch(
        &mut self,
        node: usize,
        answering: &[usize],
        needed: usize,
    ) -> Result<(), ElectionBlocker> {
        let attempt = self.open_epoch(node, answering, needed)?;
        assert!(self.complete(attempt), "an undisturbed epoch does not complete");
        Ok(())
    }
}
