//! The invariants over acknowledged writes. `replica` checks that undone commits are held.
//!
//! Two things excuse a missing write: a promotion with `--accept-loss` that is not in both histories, and a history
//! that is another database, which a wiped node begins if its configuration says that it leads.

use std::rc::Rc;

use syncline_base::change::{Position, Tag};

use super::replica::History;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Violation {
    /// A promoted leader lacks this write, which was acknowledged before.
    LostByPromotion(Position),
    /// An old leader acknowledged this write, which its successor lacks.
    AcknowledgedByOldLeader(Position),
    /// No history has both this write and another acknowledged one.
    Forked(Position),
    NotConverged,
}

impl Violation {
    pub fn is_loss(self) -> bool {
        self != Violation::NotConverged
    }
}

#[derive(Default)]
pub struct Checker {
    /// Histories that end with an acknowledged write: the longest of each epoch.
    acknowledged: Vec<Rc<History>>,
    /// The histories with which promoted leaders began.
    promoted: Vec<Rc<History>>,
    accepted_losses: Vec<Tag>,
    /// The first one.
    pub violation: Option<Violation>,
}

fn is_related(one: &History, other: &History) -> bool {
    one.lineage.0.first() == other.lineage.0.first()
}

impl Checker {
    pub fn accept_loss(&mut self, promotion: Tag) {
        self.accepted_losses.push(promotion);
    }

    /// A candidate that a later promotion has overtaken may lack that one's writes. It must not acknowledge any itself.
    pub fn promoted(&mut self, leader: &Rc<History>, known: &[Rc<History>]) {
        let earlier =
            self.acknowledged.iter().filter(|write| write.position.epoch < leader.position.epoch);
        let mut due = earlier.filter(|write| is_related(leader, write)).chain(known);
        if let Some(write) = due.find(|write| self.lacks(leader, write)) {
            self.fail(Violation::LostByPromotion(write.position));
        }
        self.promoted.push(leader.clone());
    }

    /// What a promotion that begins now must keep, whatever its term.
    pub fn acknowledged_so_far(&self, candidate: &History) -> Vec<Rc<History>> {
        self.acknowledged.iter().filter(|write| is_related(candidate, write)).cloned().collect()
    }

    pub fn acknowledged(&mut self, write: Rc<History>) {
        let mut later =
            self.promoted.iter().filter(|new| new.position.epoch > write.position.epoch);
        if later.any(|leader| is_related(leader, &write) && self.lacks(leader, &write)) {
            self.fail(Violation::AcknowledgedByOldLeader(write.position));
        }
        let mut others = self.acknowledged.iter().filter(|other| is_related(other, &write));
        if others.any(|other| self.lacks(&write, other) && self.lacks(other, &write)) {
            self.fail(Violation::Forked(write.position));
        }
        self.acknowledged
            .retain(|other| other.lineage != write.lineage || !write.has(other.position));
        self.acknowledged.push(write);
    }

    pub fn fail(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    fn lacks(&self, history: &History, write: &History) -> bool {
        let is_in_both = |tag: &Tag| {
            [history, write].iter().all(|side| side.lineage.0.iter().any(|entry| entry.tag == *tag))
        };
        !history.has(write.position) && self.accepted_losses.iter().all(is_in_both)
    }
}
