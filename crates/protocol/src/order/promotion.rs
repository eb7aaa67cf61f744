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

#[cfg(test)]
mod tests {
    use super::LossRisk::*;
    use super::*;
    use crate::tests::{
        TERM_0, TERM_1, TERM_2, contact, node, promise, promising, restarted, retagged, roster,
        storing, with,
    };
    use syncline_base::change::{Tag, Version};

    /// These nodes, all at version 5 of term 0 with `roster`. The first is the candidate.
    fn answers(ids: &[u64], roster: &Roster) -> Vec<NodeView> {
        ids.iter().map(|id| storing(&node(*id, TERM_0, 5), roster)).collect()
    }

    fn missing(ids: &[u64]) -> Option<LossRisk> {
        Some(Missing(ids.iter().copied().map(contact).collect()))
    }

    #[test]
    fn a_node_seals_only_for_a_term_above_its_lineage_roster_and_promise() {
        let plain = node(2, TERM_0, 5);
        for knows_term_2 in [
            with(&plain, |it| it.lineage = node(2, TERM_2, 9).lineage),
            storing(&plain, &roster(2, &[])),
            promising(&plain, 3, 2),
        ] {
            let seals = |term| seal(&knows_term_2, &promise(1, term)).is_some();
            assert_eq!([1, 2, 3].map(seals), [false, false, true], "{knows_term_2:?}");
        }
    }

    #[test]
    fn sealing_ends_leading_and_can_be_repeated() {
        let leader = with(&node(0, TERM_0, 5), |it| it.record.leads = true);
        let sealed = promising(&node(0, TERM_0, 5), 1, 1);
        assert_eq!(seal(&leader, &promise(1, 1)).as_ref(), Some(&sealed.record));
        assert_eq!(seal(&sealed, &promise(1, 1)).as_ref(), Some(&sealed.record));
    }

    #[test]
    fn a_promise_is_kept_while_its_candidate_may_have_succeeded_unseen() {
        // The node has promised term 1 to `candidate`, and now promises term 5 to node 1.
        let is_kept = |candidate, terms, roster_term| {
            let view = storing(&node(3, terms, 9), &roster(roster_term, &[]));
            let record = seal(&promising(&view, candidate, 1), &promise(1, 5)).unwrap();
            assert_eq!(record.promises.last(), Some(&promise(1, 5)));
            record.promises.contains(&promise(candidate, 1))
        };
        let terms = [TERM_0, TERM_1, TERM_2];
        assert_eq!(terms.map(|terms| is_kept(2, terms, 0)), [true; 3]);
        assert_eq!(terms.map(|terms| is_kept(1, terms, 0)), [false, true, true], "a second try");
        assert_eq!([1, 2].map(|term| is_kept(2, TERM_2, term)), [false; 2], "a roster tells more");
    }

    #[test]
    fn a_node_concedes_only_to_a_rival_that_has_won_the_promised_term_by_hand() {
        let sealed = promising(&node(1, TERM_0, 5), 2, 1);
        let won = Roster { leader: contact(3), ..roster(1, &[]) };
        let rival = storing(&retagged(&node(4, TERM_1, 7)), &won);
        let to_winner = with(&promise(3, 1), |it| it.promotion.tag = Tag(99));
        assert_eq!(concede(&sealed, &rival).unwrap().promises, [promise(2, 1), to_winner]);

        for (other, why) in [
            (storing(&node(4, TERM_1, 7), &won), "the promised promotion has won"),
            (storing(&node(4, TERM_2, 9), &roster(2, &[])), "another term"),
            (with(&rival, |it| it.lineage.0[0].tag = Tag(98)), "another database"),
            (storing(&rival, &roster(0, &[])), "it does not know the winner"),
            (with(&rival, |it| it.record.roster.granted = Some(1)), "a manager granted the term"),
        ] {
            assert_eq!(concede(&sealed, &other), None, "{why}");
        }
        assert_eq!(concede(&node(1, TERM_0, 5), &rival), None, "it has promised nothing");
        let arrived = promising(&node(1, TERM_1, 7), 2, 1);
        assert_eq!(concede(&arrived, &rival), None, "its own candidate has won too");
    }

    #[test]
    fn a_promotion_asks_the_latest_candidate_first_and_nobody_without_an_address() {
        let roster = with(&roster(0, &[1, 2]), |it| it.followers[0].contact.url.clear());
        let view = promising(&promising(&storing(&node(1, TERM_0, 5), &roster), 3, 1), 4, 2);
        assert_eq!(contacts(&view).map(|contact| contact.id.0).collect::<Vec<_>>(), [4, 3, 0, 2]);
    }

    #[test]
    fn the_furthest_copy_is_in_the_latest_epoch_and_was_not_restored() {
        let candidate = with(&node(1, TERM_0, 7), |it| it.record.vouched = Version(5));
        let beside = |other| plan(&[candidate.clone(), other]).furthest.contact.id.0;
        assert_eq!(beside(node(2, TERM_0, 7)), 1, "the candidate wins a tie");
        assert_eq!(beside(node(2, TERM_0, 8)), 2);
        assert_eq!(beside(node(2, TERM_1, 5)), 2);
        assert_eq!(
            beside(restarted(&node(2, TERM_0, 9), 6)),
            2,
            "a crash took what was not synced"
        );
        assert_eq!(beside(restarted(&node(2, TERM_0, 9), 5)), 1, "it has lost version 5");
    }

    #[test]
    fn a_plan_takes_the_next_term_and_the_newest_roster_without_its_grant() {
        let newest = Roster { serial: 1, ..roster(0, &[1, 2]) };
        let other = storing(&node(2, TERM_0, 5), &Roster { granted: Some(1), ..newest.clone() });
        let answers = [storing(&node(1, TERM_0, 5), &roster(0, &[1])), promising(&other, 2, 3)];
        let PromotionPlan { term, roster, doubt, .. } = plan(&answers);
        assert_eq!((term, roster, doubt), (4, newest, Some(Cluster)));
    }

    #[test]
    fn a_leader_becomes_a_follower_only_by_handing_over_to_one_that_counts() {
        let inherited = |ids: &[u64]| plan(&answers(ids, &roster(0, &[1, 2]))).roster;
        assert_eq!(inherited(&[1, 0]), roster(0, &[1, 2, 0]));
        assert_eq!(inherited(&[1, 2]), roster(0, &[1, 2]));
        assert_eq!(inherited(&[3, 0]), roster(0, &[1, 2]));
    }

    #[test]
    fn a_promotion_needs_the_leader_or_all_followers_of_a_synchronous_one() {
        let (two, none) = (roster(0, &[1, 2]), roster(0, &[]));
        let asynchronous = Roster { is_synchronous: false, ..two.clone() };
        let risk = |ids: &[u64], roster: &Roster| plan(&answers(ids, roster)).doubt;
        assert_eq!(risk(&[1, 2], &two), None);
        assert_eq!(risk(&[1], &two), missing(&[2]));
        assert_eq!(risk(&[1, 0], &two), None);
        assert_eq!(risk(&[3, 0], &two), missing(&[1, 2]), "the candidate does not count");
        assert_eq!(risk(&[3, 0, 1, 2], &two), None);
        assert_eq!(risk(&[1], &none), Some(NoFollowers));
        assert_eq!(risk(&[1, 0], &none), None);
        assert_eq!(risk(&[1, 2], &asynchronous), Some(Asynchronous));
        assert_eq!(risk(&[1, 0], &asynchronous), None);
    }

    #[test]
    fn a_leader_that_may_have_been_replaced_vouches_for_nothing() {
        let roster = roster(0, &[1, 2]);
        let risk = |candidate: NodeView| {
            plan(&[storing(&candidate, &roster), storing(&node(0, TERM_0, 5), &roster)]).doubt
        };
        let candidate = node(1, TERM_0, 5);
        assert_eq!(risk(promising(&candidate, 1, 1)), None, "that candidate has answered");
        assert_eq!(risk(promising(&candidate, 2, 1)), missing(&[2]));
        assert_eq!(risk(promising(&candidate, 3, 1)), missing(&[2, 3]));
        assert_eq!(risk(node(1, TERM_1, 5)), missing(&[2]));
    }

    #[test]
    fn a_roster_vouches_for_a_later_term_only_if_a_promise_names_its_leader() {
        let candidate = storing(&node(1, TERM_1, 7), &roster(0, &[1]));
        assert_eq!(plan(&[promising(&candidate, 1, 1)]).doubt, None);
        assert_eq!(plan(&[promising(&candidate, 1, 2)]).doubt, Some(NoFollowers));
    }

    #[test]
    fn a_node_that_was_promoted_separately_is_named() {
        let answers = [node(1, TERM_1, 7), retagged(&node(2, TERM_1, 6))];
        assert_eq!(plan(&answers).doubt, Some(Split(contact(2))));
    }

    #[test]
    fn a_rival_is_a_candidate_for_a_term_that_no_node_has_reached() {
        let sealed = promising(&promising(&node(1, TERM_0, 5), 2, 1), 3, 2);
        let beside = |terms| rivals(&[sealed.clone(), node(4, terms, 9)]);
        assert_eq!(beside(TERM_0), [MemberId(2), MemberId(3)]);
        assert_eq!(beside(TERM_1), [MemberId(3)]);
        assert!(beside(TERM_2).is_empty());
    }
}
