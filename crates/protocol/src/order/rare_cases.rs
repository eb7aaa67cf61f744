//! Promotions that few seeds of the simulation reach, written out. Node 0 led term 0, and node 1 is the candidate.

use syncline_base::change::member::{
    Contact, EPOCHS_PER_TERM, ListedFollower, MemberId, NodeView, Promise, Promotion, Roster,
};
use syncline_base::change::{Epoch, LineageEntry, Tag, Version};

use super::promotion::{LossRisk, plan, seal};

fn contact(id: u64) -> Contact {
    Contact { id: MemberId(id), ..Contact::default() }
}

fn node(id: u64, followers: &[u64]) -> NodeView {
    let mut node = NodeView { contact: contact(id), ..NodeView::default() };
    let followers =
        followers.iter().map(|id| ListedFollower { contact: contact(*id), counts: true }).collect();
    node.record.roster = Roster { followers, is_synchronous: true, ..Roster::default() };
    in_term(node, 0)
}

fn in_term(mut node: NodeView, term: u64) -> NodeView {
    node.position.epoch = Epoch(term * EPOCHS_PER_TERM);
    node.lineage.begin(LineageEntry {
        epoch: node.position.epoch,
        tag: Tag(term),
        first: Version(1),
    });
    node
}

fn sealed(node: NodeView, candidate: u64, term: u64) -> NodeView {
    let promise =
        Promise { promotion: Promotion { term, tag: Tag(term) }, candidate: contact(candidate) };
    NodeView { record: seal(&node, &promise).unwrap(), ..node }
}

#[test]
fn a_successor_that_the_old_leader_removed_must_answer() {
    let promised = sealed(node(1, &[1]), 2, 1);
    for candidate in [promised.clone(), in_term(promised, 1)] {
        assert_eq!(
            plan(&[sealed(candidate, 1, 2)]).doubt,
            Some(LossRisk::Missing(vec![contact(2)]))
        );
    }
}

#[test]
fn a_roster_beyond_every_copy_vouches_for_nothing() {
    let mut restored = node(2, &[1]);
    (restored.record.roster.serial, restored.record.roster.since) = (1, Version(20));
    assert_eq!(plan(&[node(1, &[1, 3]), restored]).doubt, Some(LossRisk::NoFollowers));
}

#[test]
fn a_roster_does_not_vouch_for_a_later_term() {
    assert_eq!(plan(&[in_term(node(1, &[1]), 1)]).doubt, Some(LossRisk::NoFollowers));
}

#[test]
fn a_candidate_that_crashed_before_its_first_roster_can_repeat() {
    let crashed = in_term(sealed(node(1, &[1]), 1, 1), 1);
    assert_eq!(plan(&[sealed(crashed, 1, 2)]).doubt, None);
}

#[test]
fn the_old_leader_counts_after_a_hand_over_with_a_dead_follower() {
    let answers = [node(1, &[1, 2]), node(0, &[1, 2])];
    assert_eq!(plan(&answers).doubt, None);
    assert!(plan(&answers).roster.counts(MemberId(0)));
}
