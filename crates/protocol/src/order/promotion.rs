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
//! A leader that was replaced without knowing it can still remove followers, even its successor. The followers that
//! remain have promised that successor, so a promotion also needs every candidate of a term above the roster's.
//!
//! Left out: electing a candidate. An operator names it.

use syncline_base::change::member::{
    Contact, ListedFollower, MemberId, NodeRecord, NodeView, Promise, Roster, rank, term_of,
};

use super::succession::shows_restore;

/// The record of a node that seals itself for `promise`; none if it knows of that term, or of a later one.
pub fn seal(node: &NodeView, promise: &Promise) -> Option<NodeRecord> {
    if highest_term(node) >= promise.promotion.term {
        return (node.record.promises.last() == Some(promise)).then(|| node.record.clone());
    }
    let mut record = NodeRecord { leads: false, ..node.record.clone() };
    // Until a roster of its term arrives, only the promise says who may lead.
    record.promises.retain(|open| {
        let is_repeated =
            open.candidate.id == promise.candidate.id && open.promotion.term > node.term();
        open.promotion.term > term_of(node.record.roster.epoch) && !is_repeated
    });
    record.promises.push(promise.clone());
    Some(record)
}

/// The record of a node that has promised a term to one promotion, and finds in `other` that a rival has won that term.
///
/// Two promotions to one term need a node in common, which promises only one. So the other has failed for good, unless
/// an operator has accepted loss.
pub fn concede(node: &NodeView, other: &NodeView) -> Option<NodeRecord> {
    let promised = node.promised()?;
    let won = other.promotion().filter(|won| won.term == promised.term && *won != promised)?;
    let roster = &other.record.roster;
    let is_same_database = node.lineage.0.first() == other.lineage.0.first();
    let knows_winner = term_of(roster.epoch) == won.term && roster.granted.is_none();
    if !is_same_database || !knows_winner || node.promotion_of(won.term).is_some() {
        return None;
    }
    let mut record = node.record.clone();
    record.promises.push(Promise { promotion: won, candidate: roster.leader.clone() });
    Some(record)
}

/// The lineage of a copy that is catching up, and the roster of a restored one, can be ahead of its position.
pub(super) fn highest_term(node: &NodeView) -> u64 {
    let known = node.lineage.last().map_or(0, |entry| term_of(entry.epoch));
    let promised = node.promised().map_or(0, |promised| promised.term);
    promised.max(known).max(term_of(node.record.roster.epoch))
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
pub enum LossRisk {
    /// These nodes did not answer, and one of them alone may have confirmed a write.
    Missing(Vec<Contact>),
    /// The leader did not answer, and no roster that fits the furthest copy lists a follower.
    NoFollowers,
    /// The leader did not answer, and it acknowledged without waiting for a follower.
    Asynchronous,
    /// A cluster's manager granted the last epoch, and may grant another.
    Cluster,
    /// This node was promoted separately, and its writes would be undone.
    Split(Contact),
}

#[derive(Debug)]
pub struct PromotionPlan<'a> {
    /// A term above all that the answers know.
    pub term: u64,
    pub furthest: &'a NodeView,
    /// The roster that the candidate inherits.
    pub roster: Roster,
    pub doubt: Option<LossRisk>,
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
    let doubt = doubt(answers, furthest, roster);
    PromotionPlan { term, furthest, roster: inherited(answers, roster), doubt }
}

/// A leader that hands over to a follower that counts takes its place, or only dead followers might be left to count.
/// That is safe because every later promotion asks the candidate, or finds a newer roster.
fn inherited(answers: &[NodeView], roster: &Roster) -> Roster {
    let mut inherited = Roster { granted: None, ..roster.clone() };
    let hands_over = answers.iter().any(|node| node.contact.id == roster.leader.id);
    if hands_over && roster.counts(answers[0].contact.id) {
        inherited.followers.push(ListedFollower { contact: roster.leader.clone(), counts: true });
    }
    inherited
}

fn doubt(answers: &[NodeView], furthest: &NodeView, roster: &Roster) -> Option<LossRisk> {
    if roster.granted.is_some() {
        return Some(LossRisk::Cluster);
    }
    let is_split = |node: &&NodeView| furthest.promotion_of(node.term()) != node.promotion();
    if let Some(node) = answers.iter().find(is_split) {
        return Some(LossRisk::Split(node.contact.clone()));
    }
    let answered = |id: MemberId| answers.iter().any(|node| node.contact.id == id);
    let followers = roster.followers.iter().map(|follower| &follower.contact);
    let term = term_of(roster.epoch);
    let rivals = candidates_after(answers, term);
    let mut missing: Vec<Contact> = Vec::new();
    for contact in followers.chain(rivals.clone()) {
        if !answered(contact.id) && missing.iter().all(|known| known.id != contact.id) {
            missing.push(contact.clone());
        }
    }
    // The roster's leader has everything, unless another candidate may have replaced it.
    let has_rival = rivals.into_iter().any(|rival| !answered(rival.id));
    let leader_vouches = answered(roster.leader.id) && furthest.term() == term && !has_rival;
    // A candidate that counts would know of any promotion that went past the leader.
    if leader_vouches && (missing.is_empty() || roster.counts(answers[0].contact.id)) {
        None
    } else if !missing.is_empty() {
        Some(LossRisk::Missing(missing))
    } else if roster.followers.is_empty() || !fits(answers, furthest, roster) {
        Some(LossRisk::NoFollowers)
    } else {
        (!roster.is_synchronous).then_some(LossRisk::Asynchronous)
    }
}

/// The candidates of the promotions that some node has promised, and that none of them has seen complete.
pub fn rivals(answers: &[NodeView]) -> Vec<MemberId> {
    let complete = answers.iter().map(NodeView::term).max().unwrap_or(0);
    candidates_after(answers, complete).map(|candidate| candidate.id).collect()
}

/// The candidates to whom some node has promised a term later than `term`.
fn candidates_after(answers: &[NodeView], term: u64) -> impl Iterator<Item = &Contact> + Clone {
    let later = promises(answers).filter(move |promise| promise.promotion.term > term);
    later.map(|promise| &promise.candidate)
}

fn promises(answers: &[NodeView]) -> impl Iterator<Item = &Promise> + Clone {
    answers.iter().flat_map(|node| &node.record.promises)
}

/// A roster says nothing of the writes before it, which a restored copy may lack, nor of a later term whose leader is
/// unknown.
fn fits(answers: &[NodeView], furthest: &NodeView, roster: &Roster) -> bool {
    let knows_leader = furthest.term() == term_of(roster.epoch)
        || promises(answers).any(|open| Some(open.promotion) == furthest.promotion());
    knows_leader && rank(furthest.position) >= (roster.epoch, roster.since)
}
