//! Promotion by hand, among nodes with disks of their own.
//!
//! ```text
//! ask ──► plan ──► seal ──► plan again ──► catch up from the furthest ──► begin the term's first epoch
//!          └ refused: nothing was recorded
//! ```
//!
//! A sealed node confirms nothing of an earlier term, and states its position after it has promised that. So once all
//! followers of the newest roster are sealed, no write can be acknowledged any more, and the furthest of them has
//! every write that was. A follower that is missing from that roster cannot have counted: it counts only after a
//! listed one has stored a newer roster.
//!
//! Left out: electing a candidate. An operator names it.

use super::succession::shows_restore;
use crate::change::member::{
    Contact, MemberId, NodeRecord, NodeView, Promise, Roster, rank, term_of,
};

/// The record of a node that seals itself for `promise`; none if it knows of that term, or of a later one.
pub fn seal(node: &NodeView, promise: &Promise) -> Option<NodeRecord> {
    if highest_term(node) >= promise.promotion.term {
        return (node.record.promises.last() == Some(promise)).then(|| node.record.clone());
    }
    let mut record = NodeRecord { leads: false, ..node.record.clone() };
    record.promises.retain(|open| {
        open.promotion.term > node.term() && open.candidate.id != promise.candidate.id
    });
    record.promises.push(promise.clone());
    Some(record)
}

fn highest_term(node: &NodeView) -> u64 {
    node.promised().map_or(0, |promised| promised.term).max(node.term())
}

/// The nodes that `node` knows of, and that a promotion should ask too.
pub fn contacts(node: &NodeView) -> impl Iterator<Item = &Contact> {
    let NodeRecord { roster, promises, .. } = &node.record;
    let candidates = promises.iter().rev().map(|promise| &promise.candidate);
    let followers = roster.followers.iter().map(|follower| &follower.contact);
    candidates.chain([&roster.leader]).chain(followers).filter(|contact| !contact.url.is_empty())
}

/// Why a promotion cannot vouch for every acknowledged write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Doubt {
    /// These nodes did not answer, and one of them alone may have confirmed a write.
    Missing(Vec<Contact>),
    /// The leader did not answer, and no follower is known to be listed.
    NoFollowers,
    /// The leader did not answer, and it acknowledged without waiting for a follower.
    Asynchronous,
    /// This node was promoted separately, and its writes would be undone.
    Split(Contact),
}

#[derive(Debug)]
pub struct PromotionPlan<'a> {
    /// A term above all that the answers know.
    pub term: u64,
    pub furthest: &'a NodeView,
    pub roster: &'a Roster,
    pub doubt: Option<Doubt>,
}

/// Plans the promotion of the node whose view is `answers[0]`. All answers are of durable copies of one database.
pub fn plan(answers: &[NodeView]) -> PromotionPlan<'_> {
    let candidate = &answers[0];
    let is_intact = |node: &&NodeView| !answers.iter().any(|witness| shows_restore(witness, node));
    // Reversed, so that the candidate wins a tie.
    let furthest = answers
        .iter()
        .rev()
        .filter(is_intact)
        .max_by_key(|node| rank(node.position))
        .unwrap_or(candidate);
    let rosters = answers.iter().filter(is_intact).map(|node| &node.record.roster);
    let roster = rosters.max_by_key(|roster| roster.stamp()).unwrap_or(&candidate.record.roster);
    let term = answers.iter().map(highest_term).max().unwrap_or(0) + 1;
    PromotionPlan { term, furthest, roster, doubt: doubt(answers, furthest, roster) }
}

fn doubt(answers: &[NodeView], furthest: &NodeView, roster: &Roster) -> Option<Doubt> {
    let is_split = |node: &&NodeView| furthest.promotion_of(node.term()) != node.promotion();
    if let Some(node) = answers.iter().find(is_split) {
        return Some(Doubt::Split(node.contact.clone()));
    }
    let answered = |id: MemberId| answers.iter().any(|node| node.contact.id == id);
    let followers = roster.followers.iter().map(|follower| &follower.contact);
    let missing: Vec<_> = followers.filter(|contact| !answered(contact.id)).cloned().collect();
    // The roster's leader has everything, unless another candidate may have replaced it.
    let term = term_of(roster.epoch);
    let mut promises = answers.iter().flat_map(|node| &node.record.promises);
    let has_rival = promises.any(|open| open.promotion.term > term && !answered(open.candidate.id));
    let leader_vouches = answered(roster.leader.id) && furthest.term() == term && !has_rival;
    // A candidate that counts would know of any promotion that went past the leader.
    if leader_vouches && (missing.is_empty() || roster.counts(answers[0].contact.id)) {
        None
    } else if !missing.is_empty() {
        Some(Doubt::Missing(missing))
    } else if roster.followers.is_empty() {
        Some(Doubt::NoFollowers)
    } else {
        (!roster.is_synchronous).then_some(Doubt::Asynchronous)
    }
}
