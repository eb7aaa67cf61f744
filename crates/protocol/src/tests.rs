//! The values from which the unit tests build their cases. Node 0 leads, unless a test says otherwise.

use syncline_base::change::member::{
    Contact, EPOCHS_PER_TERM, ListedFollower, MemberId, NodeRecord, NodeView, Promise, Promotion,
    Roster,
};
use syncline_base::change::{
    Chain, Epoch, Lineage, LineageEntry, Position, Standing, Tag, Timestamp, Version,
};

/// The terms of a history, each with its first version.
pub type Terms = &'static [(u64, u64)];

pub const TERM_0: Terms = &[(0, 1)];
/// A promotion after version 5.
pub const TERM_1: Terms = &[(0, 1), (1, 6)];
/// Another after version 7.
pub const TERM_2: Terms = &[(0, 1), (1, 6), (2, 8)];

/// A changed copy of `value`.
pub fn with<T: Clone>(value: &T, change: impl FnOnce(&mut T)) -> T {
    let mut value = value.clone();
    change(&mut value);
    value
}

pub fn contact(id: u64) -> Contact {
    Contact { id: MemberId(id), name: format!("n{id}"), url: format!("http://n{id}") }
}

pub fn first_epoch(term: u64) -> Epoch {
    Epoch(term * EPOCHS_PER_TERM)
}

/// The roster of a synchronous leader, whose followers all count.
pub fn roster(term: u64, followers: &[u64]) -> Roster {
    let listed = |id: &u64| ListedFollower { contact: contact(*id), counts: true };
    Roster {
        epoch: first_epoch(term),
        leader: contact(0),
        followers: followers.iter().map(listed).collect(),
        is_synchronous: true,
        ..Roster::default()
    }
}

/// A promise for the promotion that begins `term` in the history of a [`node`].
pub fn promise(candidate: u64, term: u64) -> Promise {
    Promise { promotion: Promotion { term, tag: Tag(term) }, candidate: contact(candidate) }
}

/// A durable copy at `version`, in the last of `terms`. Its chain equals its version.
pub fn node(id: u64, terms: Terms, version: u64) -> NodeView {
    let entry = |&(term, first): &(u64, u64)| LineageEntry {
        epoch: first_epoch(term),
        tag: Tag(term),
        first: Version(first),
    };
    let lineage = Lineage(terms.iter().map(entry).collect());
    let position = Position {
        epoch: lineage.last().map_or(Epoch(0), |last| last.epoch),
        version: Version(version),
        chain: Chain(version.into()),
        ..Position::default()
    };
    let record = NodeRecord::default();
    NodeView { contact: contact(id), position, lineage, record, is_durable: true }
}

/// Somebody else began its last epoch. That makes it a rival, or another database if it has only one epoch.
pub fn retagged(node: &NodeView) -> NodeView {
    with(node, |it| it.lineage.0.last_mut().unwrap().tag = Tag(99))
}

/// Its leader has restarted, and went on with version `first`.
pub fn restarted(node: &NodeView, first: u64) -> NodeView {
    let epoch = Epoch(node.position.epoch.0 + 1);
    with(node, |it| {
        it.position.epoch = epoch;
        it.lineage.begin(LineageEntry { epoch, tag: Tag(77), first: Version(first) });
    })
}

pub fn promising(node: &NodeView, candidate: u64, term: u64) -> NodeView {
    with(node, |it| it.record.promises.push(promise(candidate, term)))
}

pub fn storing(node: &NodeView, roster: &Roster) -> NodeView {
    with(node, |it| it.record.roster.clone_from(roster))
}

pub fn standing(node: &NodeView) -> Standing {
    Standing {
        position: node.position,
        tag: Tag(0),
        at: Timestamp(0),
        verified: Version(0),
        holder: None,
        lineage: node.lineage.clone(),
    }
}
