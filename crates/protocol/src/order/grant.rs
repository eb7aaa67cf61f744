//! How a cluster's manager grants an epoch.
//!
//! ```text
//! 1 ask ─► 2 record "trying" ─► 3 seal ─► 4 catch up ─► 5 opening commit ─► 6 record "complete"
//! └───────── propose ────────┘  └────── furthest ─────┘                     └── completed ────┘
//! ```
//!
//! An acknowledged commit is on the leader and on w of the N members of the last complete epoch, so any N − w members
//! include one that has it. Once those are sealed, fewer than w are left who could confirm another. An epoch becomes
//! complete only while it is the newest on record, so the members that a candidate sealed are still the ones that count.
//!
//! Each granted epoch is a term of its own. Left out: when a node becomes a candidate, which is `manager::duty`. No
//! timer is needed for anything here.

use serde::{Deserialize, Serialize};
use syncline_base::change::member::{
    Contact, ListedFollower, Lossless, MemberId, NodeView, Promise, Promotion, Roster, rank,
};

use super::placement::Placement;
use super::promotion::highest_term;
use super::remarks::Remarks;
use super::succession::{Succession, judge};

/// An epoch as the manager records it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub promotion: Promotion,
    pub leader: Contact,
    /// With the leader, sorted by name.
    pub members: Vec<Contact>,
    /// w: how many followers confirm a write.
    pub needed: usize,
    /// The database's level. In a degraded epoch it asks for more than `needed`.
    pub acknowledge: String,
    /// This epoch has every write that w followers have confirmed from that term on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lossless_since: Option<u64>,
}

/// All that the manager knows about one database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochRecord {
    pub complete: Option<Grant>,
    /// Always later than `complete`.
    pub trying: Option<Grant>,
    /// The level that an operator has set, which outranks the configuration.
    pub acknowledge: Option<String>,
    /// The nodes that an operator wants to lead, the best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prefer: Vec<String>,
    /// None for a database of the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    #[serde(default, skip_serializing_if = "Remarks::is_empty")]
    pub remarks: Remarks,
}

/// A node's answer in step 1.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PreVoteReply {
    pub view: NodeView,
    /// Whether it has seen no confirmed leader for a lease.
    pub misses_leader: bool,
}

/// Why a candidate asks for an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mandate {
    /// The leader seems gone. Enough members must agree.
    Failover,
    /// The leader or an operator wants it.
    Planned,
    /// An operator has given up on the members that do not answer.
    AcceptLoss,
}

/// Why a candidate cannot go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElectionBlocker {
    /// The candidate is no member of the last complete epoch.
    NotMember,
    LeaderAlive,
    /// An acknowledged write may be on these members alone.
    Missing(Vec<String>),
    /// Fewer followers answer than the new epoch needs.
    TooFewFollowers {
        answer: usize,
        needed: usize,
    },
    /// Before the first epoch: these two nodes have different databases.
    Unrelated(String, String),
}

impl Grant {
    pub fn lists(&self, id: MemberId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    pub fn followers(&self) -> impl Iterator<Item = &Contact> {
        self.members.iter().filter(|member| member.id != self.leader.id)
    }

    pub fn promise(&self) -> Promise {
        Promise { promotion: self.promotion, candidate: self.leader.clone() }
    }

    /// Ask only a complete epoch.
    pub fn lossless(&self) -> Option<Lossless> {
        Some(Lossless { since: self.lossless_since?, through: self.promotion })
    }

    pub fn roster(&self) -> Roster {
        Roster {
            followers: self
                .followers()
                .map(|contact| ListedFollower { contact: contact.clone(), counts: true })
                .collect(),
            acknowledge: self.acknowledge.clone(),
            is_synchronous: self.needed > 0,
            granted: Some(self.needed),
            ..Roster::default()
        }
    }

    /// Whether the chosen members have every write that this epoch acknowledged: the leader, or N − w of N.
    pub fn is_covered_by(&self, is_chosen: impl Fn(&Contact) -> bool) -> bool {
        is_chosen(&self.leader)
            || self.members.iter().filter(|member| !is_chosen(member)).count() <= self.needed
    }

    /// Whether these members alone can begin the next epoch without loss, and acknowledge writes in it.
    pub fn can_go_on_with(&self, is_there: impl Fn(&Contact) -> bool) -> bool {
        let present = self.members.iter().filter(|member| is_there(member)).count();
        present > self.needed && self.is_covered_by(is_there)
    }
}

/// Steps 1 and 2: the record in which `wanted` is being tried, with a term above all that are known. The first ballot
/// is the candidate's.
pub fn propose(
    record: &EpochRecord,
    mut wanted: Grant,
    ballots: &[PreVoteReply],
    mandate: Mandate,
) -> Result<EpochRecord, ElectionBlocker> {
    let ballot_of =
        |member: &Contact| ballots.iter().find(|ballot| ballot.view.contact.id == member.id);
    let (answer, needed) = (wanted.followers().filter_map(ballot_of).count(), wanted.needed);
    // The term must be above that of every member, and one that joins may have been promoted by hand.
    let is_unknown = |member: &&Contact| {
        ballot_of(member).is_none()
            && record.complete.as_ref().is_some_and(|last| !last.lists(member.id))
    };
    let unknown = wanted.followers().filter(is_unknown).count();
    let needed = if unknown > 0 { needed.max(answer + unknown) } else { needed };
    let views: Vec<_> = ballots.iter().map(|ballot| ballot.view.clone()).collect();
    let recorded = record.complete.iter().chain(&record.trying).map(|grant| grant.promotion.term);
    wanted.promotion.term = recorded.chain(views.iter().map(highest_term)).max().unwrap_or(0) + 1;
    wanted.lossless_since = Some(lossless_since(record, wanted.promotion.term, mandate));
    let proposed = EpochRecord { trying: Some(wanted), ..record.clone() };
    furthest(&proposed, &views, mandate)?;
    if answer < needed {
        return Err(ElectionBlocker::TooFewFollowers { answer, needed });
    }
    if let (Mandate::Failover, Some(last)) = (mandate, &record.complete) {
        let misses = |member: &Contact| ballot_of(member).map(|ballot| ballot.misses_leader);
        if !misses(&last.leader)
            .unwrap_or_else(|| last.is_covered_by(|member| misses(member) == Some(true)))
        {
            return Err(ElectionBlocker::LeaderAlive);
        }
    }
    Ok(proposed)
}

/// Where the [lossless stretch](super::lossless) begins that an epoch in `term` would end.
fn lossless_since(record: &EpochRecord, term: u64, mandate: Mandate) -> u64 {
    let Some(complete) = &record.complete else { return term };
    // An attempt that has failed may have left its opening commit behind, which outranks the writes that it lacked.
    let previous = record.trying.as_ref().unwrap_or(complete);
    match mandate {
        Mandate::Failover | Mandate::Planned => previous.lossless_since.unwrap_or(term),
        Mandate::AcceptLoss => term,
    }
}

/// Steps 3 and 4: the sealed node that has every acknowledged write. The first view is the candidate's.
pub fn furthest<'a>(
    record: &EpochRecord,
    sealed: &'a [NodeView],
    mandate: Mandate,
) -> Result<&'a NodeView, ElectionBlocker> {
    let candidate = &sealed[0];
    let answered = |member: &Contact| sealed.iter().any(|node| node.contact.id == member.id);
    let missing = |grant: &Grant| {
        ElectionBlocker::Missing(
            grant
                .members
                .iter()
                .filter(|member| !answered(member))
                .map(|member| member.name.clone())
                .collect(),
        )
    };
    // Reversed, so that the candidate wins a tie.
    let highest = |counts: &dyn Fn(&NodeView) -> bool| {
        let nodes = sealed.iter().rev().filter(|node| counts(node));
        nodes.max_by_key(|node| (!node.is_empty(), rank(node.position))).unwrap_or(candidate)
    };
    match (&record.complete, &record.trying) {
        _ if mandate == Mandate::AcceptLoss => {
            let is_inside = |node: &NodeView| {
                record.complete.as_ref().is_none_or(|last| last.lists(node.contact.id))
                    || node.record.roster.granted.is_some()
            };
            Ok(highest(&|node| is_inside(node) && judge(candidate, node) != Succession::Unrelated))
        }
        (Some(last), _) if !last.lists(candidate.contact.id) => Err(ElectionBlocker::NotMember),
        (Some(last), _) if !last.is_covered_by(answered) => Err(missing(last)),
        // A placed copy that no epoch lists deletes itself, unless it knows of a later one.
        (Some(last), Some(next))
            if record.placement.is_some()
                && next
                    .members
                    .iter()
                    .any(|member| !last.lists(member.id) && !answered(member)) =>
        {
            Err(missing(next))
        }
        (Some(last), _) => Ok(highest(&|node| last.lists(node.contact.id))),
        (None, Some(first)) if !first.members.iter().all(answered) => Err(missing(first)),
        (None, _) => {
            let best = highest(&|_| true);
            let conflicts = |node: &&NodeView| {
                let is_split = judge(node, best) == Succession::Split;
                !node.is_empty() && (is_split || node.lineage.0.first() != best.lineage.0.first())
            };
            match sealed.iter().find(conflicts) {
                Some(other) => Err(ElectionBlocker::Unrelated(
                    best.contact.name.clone(),
                    other.contact.name.clone(),
                )),
                None => Ok(best),
            }
        }
    }
}

/// Step 6. It must replace the very record that the candidate stored in step 2, or a newer epoch is under way.
pub fn completed(proposed: &EpochRecord) -> EpochRecord {
    assert!(proposed.trying.is_some(), "an epoch is tried before it is complete");
    EpochRecord { complete: proposed.trying.clone(), trying: None, ..proposed.clone() }
}

/// The node that a member follows: the leader of the last complete epoch, or a later candidate that it is sealed for.
pub fn source<'a>(
    complete: Option<&'a Grant>,
    promise: Option<&'a Promise>,
) -> Option<&'a Contact> {
    let leader = complete.map(|grant| (grant.promotion.term, &grant.leader));
    let candidate = promise.map(|promise| (promise.promotion.term, &promise.candidate));
    candidate.into_iter().chain(leader).max_by_key(|(term, _)| *term).map(|(_, contact)| contact)
}

#[cfg(test)]
mod tests {
    use super::ElectionBlocker::*;
    use super::Mandate::*;
    use super::*;
    use crate::tests::{TERM_0, TERM_1, contact, node, promise, promising, retagged, roster, with};

    /// The first member leads, and waits for one follower.
    fn grant(term: u64, members: &[u64]) -> Grant {
        Grant {
            promotion: promise(members[0], term).promotion,
            leader: contact(members[0]),
            members: members.iter().copied().map(contact).collect(),
            needed: 1,
            acknowledge: "quorum".into(),
            lossless_since: Some(1),
        }
    }

    /// Node 0 leads nodes 1 and 2 in term 1.
    fn running() -> EpochRecord {
        EpochRecord { complete: Some(grant(1, &[0, 1, 2])), ..EpochRecord::default() }
    }

    fn ballot(id: u64, misses_leader: bool) -> PreVoteReply {
        PreVoteReply { view: node(id, TERM_0, 5), misses_leader }
    }

    fn chosen(
        record: &EpochRecord,
        sealed: &[NodeView],
        mandate: Mandate,
    ) -> Result<u64, ElectionBlocker> {
        furthest(record, sealed, mandate).map(|node| node.contact.id.0)
    }

    fn missing(ids: &[u64]) -> Result<u64, ElectionBlocker> {
        Err(Missing(ids.iter().map(|id| contact(*id).name).collect()))
    }

    #[test]
    fn the_roster_of_a_grant_lists_the_other_members() {
        let expected = Roster {
            leader: Contact::default(),
            acknowledge: "quorum".into(),
            granted: Some(1),
            ..roster(0, &[0, 2])
        };
        assert_eq!(grant(3, &[1, 0, 2]).roster(), expected);
        assert_eq!(grant(3, &[1, 0, 2]).promise(), promise(1, 3));
        assert!(!Grant { needed: 0, ..grant(3, &[1, 0, 2]) }.roster().is_synchronous);
    }

    #[test]
    fn a_lossless_stretch_ends_with_the_grant_that_has_recorded_its_start() {
        let granted = grant(3, &[1, 0, 2]);
        assert_eq!(granted.lossless(), Some(Lossless { since: 1, through: granted.promotion }));
        assert_eq!(Grant { lossless_since: None, ..granted }.lossless(), None);
    }

    /// Sets of members are bit masks, and the leader is bit 0.
    #[test]
    fn members_cover_an_epoch_if_they_meet_every_set_that_can_acknowledge() {
        for size in 1..=5u32 {
            let members: Vec<u64> = (0..u64::from(size)).collect();
            let sets: Vec<u32> = (0..(1u32 << size)).collect();
            for needed in 0..size {
                let grant = Grant { needed: needed as usize, ..grant(1, &members) };
                let acknowledges = |set: u32| set & 1 == 1 && set.count_ones() > needed;
                for &there in &sets {
                    let is_there = |member: &Contact| (there >> member.id.0) & 1 == 1;
                    let covers = sets.iter().all(|&set| !acknowledges(set) || set & there != 0);
                    let goes_on = covers && there.count_ones() > needed;
                    assert_eq!(grant.is_covered_by(is_there), covers, "{there:b} of {grant:?}");
                    assert_eq!(grant.can_go_on_with(is_there), goes_on, "{there:b} of {grant:?}");
                }
            }
        }
    }

    #[test]
    fn a_proposed_term_is_above_every_recorded_and_promised_one() {
        let proposed = |record: &EpochRecord, view| {
            let ballots = [ballot(1, true), PreVoteReply { view, misses_leader: true }];
            propose(record, grant(0, &[1, 0, 2]), &ballots, Planned)
        };
        let trying = |term| EpochRecord { trying: Some(grant(term, &[1, 0, 2])), ..running() };
        // The candidate has drawn the tag, and `propose` leaves it alone.
        let expected = |term| {
            let wanted = with(&grant(0, &[1, 0, 2]), |it| it.promotion.term = term);
            Ok(EpochRecord { trying: Some(wanted), ..running() })
        };
        assert_eq!(proposed(&running(), node(2, TERM_0, 5)), expected(2));
        assert_eq!(proposed(&trying(4), node(2, TERM_0, 5)), expected(5));
        assert_eq!(proposed(&trying(4), promising(&node(2, TERM_0, 5), 2, 6)), expected(7));
    }

    #[test]
    fn a_lossless_stretch_ends_with_any_attempt_that_may_have_lost_a_write() {
        let grant = |lossless_since| Some(Grant { lossless_since, ..Grant::default() });
        for case @ (complete, trying, mandate, expected) in &[
            (grant(Some(2)), None, Failover, 2),
            (grant(Some(2)), grant(Some(2)), Planned, 2),
            (grant(Some(2)), None, AcceptLoss, 9),
            // The attempt in term 8 has accepted a loss, and has failed.
            (grant(Some(2)), grant(Some(8)), Failover, 8),
            // An older release has made the grant.
            (grant(Some(2)), grant(None), Failover, 9),
            (grant(None), None, Failover, 9),
            // The register is new, or the database starts from its backup.
            (None, grant(Some(8)), Planned, 9),
        ] {
            let (complete, trying) = (complete.clone(), trying.clone());
            let record = EpochRecord { complete, trying, ..EpochRecord::default() };
            assert_eq!(lossless_since(&record, 9, *mandate), *expected, "{case:?}");
        }
    }

    #[test]
    fn a_proposal_needs_enough_followers_and_every_member_that_joins() {
        let blocker = |members: &[u64], answering: &[u64]| {
            let ballots: Vec<_> = answering.iter().map(|id| ballot(*id, false)).collect();
            propose(&running(), grant(0, members), &ballots, Planned).err()
        };
        let too_few = |answer, needed| Some(TooFewFollowers { answer, needed });
        assert_eq!(blocker(&[0, 1, 2], &[0, 1]), None);
        assert_eq!(blocker(&[0, 1, 2], &[0]), too_few(0, 1));
        assert_eq!(blocker(&[0, 1, 2, 3], &[0, 3]), None);
        assert_eq!(blocker(&[0, 1, 2, 3], &[0, 1, 2]), too_few(2, 3));
        assert_eq!(blocker(&[1, 0, 2], &[1]), missing(&[0, 2]).err());
    }

    #[test]
    fn a_failover_needs_the_leaders_consent_or_members_that_miss_it_and_cover_its_epoch() {
        let blocker = |ballots: &[PreVoteReply]| {
            propose(&running(), grant(0, &[1, 0, 2]), ballots, Failover).err()
        };
        assert_eq!(blocker(&[ballot(1, true), ballot(2, true)]), None);
        assert_eq!(blocker(&[ballot(1, true), ballot(2, false)]), Some(LeaderAlive));
        assert_eq!(blocker(&[ballot(1, false), ballot(0, true)]), None);
        assert_eq!(
            blocker(&[ballot(1, true), ballot(2, true), ballot(0, false)]),
            Some(LeaderAlive)
        );
    }

    #[test]
    fn the_furthest_member_of_the_last_epoch_has_every_acknowledged_write() {
        let beside = |other| chosen(&running(), &[node(1, TERM_0, 7), other], Failover);
        assert_eq!(beside(node(2, TERM_0, 7)), Ok(1), "the candidate wins a tie");
        assert_eq!(beside(node(2, TERM_0, 8)), Ok(2));
        assert_eq!(beside(node(2, TERM_1, 5)), Ok(2), "the later epoch, not the longer log");
        assert_eq!(beside(node(3, TERM_0, 8)), missing(&[0, 2]));
        let mut sealed = [node(1, TERM_0, 7), node(2, TERM_0, 6), node(3, TERM_0, 9)];
        assert_eq!(chosen(&running(), &sealed, Failover), Ok(1), "node 3 is no member");
        sealed.reverse();
        assert_eq!(chosen(&running(), &sealed, Failover), Err(NotMember));
    }

    #[test]
    fn a_member_that_joins_a_placed_database_must_be_sealed() {
        let configured = EpochRecord { trying: Some(grant(2, &[1, 0, 2, 3])), ..running() };
        let placed = with(&configured, |it| it.placement = Some(Placement::default()));
        let sealed = [1, 2, 3].map(|id| node(id, TERM_0, 5));
        assert_eq!(chosen(&placed, &sealed, Planned), Ok(1));
        assert_eq!(chosen(&placed, &sealed[..2], Planned), missing(&[0, 3]));
        assert_eq!(chosen(&configured, &sealed[..2], Planned), Ok(1));
    }

    #[test]
    fn accepting_loss_takes_the_furthest_copy_of_this_database_in_this_cluster() {
        let beside = |other| chosen(&running(), &[node(1, TERM_0, 5), other], AcceptLoss);
        let outsider = node(3, TERM_0, 7);
        assert_eq!(beside(node(2, TERM_0, 7)), Ok(2));
        assert_eq!(beside(retagged(&node(2, TERM_0, 7))), Ok(1), "another database");
        assert_eq!(beside(with(&outsider, |it| it.record.roster.granted = Some(1))), Ok(3));
        assert_eq!(beside(outsider), Ok(1), "it was never in a granted epoch");
    }

    #[test]
    fn the_first_epoch_needs_every_member_and_one_history_among_those_with_rows() {
        let first = EpochRecord { trying: Some(grant(1, &[1, 2])), ..EpochRecord::default() };
        let beside = |other| chosen(&first, &[node(1, TERM_1, 7), other], Planned);
        let unrelated = Err(Unrelated("n1".into(), "n2".into()));
        assert_eq!(beside(node(3, TERM_1, 7)), missing(&[2]));
        assert_eq!(beside(node(2, TERM_0, 5)), Ok(1));
        assert_eq!(beside(node(2, TERM_1, 8)), Ok(2));
        assert_eq!(beside(node(2, &[(5, 1)], 0)), Ok(1), "an empty database in a later term");
        assert_eq!(beside(retagged(&node(2, TERM_0, 5))), unrelated);
        assert_eq!(beside(retagged(&node(2, TERM_1, 6))), unrelated, "promoted separately");
    }

    #[test]
    fn completing_an_epoch_changes_nothing_else_in_the_record() {
        let record = |complete, trying| EpochRecord {
            complete,
            trying,
            prefer: vec!["n2".into()],
            ..EpochRecord::default()
        };
        let (last, next) = (Some(grant(1, &[0, 1])), Some(grant(2, &[1, 0])));
        assert_eq!(completed(&record(last, next.clone())), record(next, None));
    }

    #[test]
    fn a_member_follows_its_candidate_only_for_a_later_term() {
        let (last, promises) = (grant(2, &[0, 1]), [1, 2, 3].map(|term| promise(1, term)));
        let followed = |complete, promise| source(complete, promise).map(|contact| contact.id.0);
        assert_eq!(followed(Some(&last), Some(&promises[0])), Some(0));
        assert_eq!(followed(Some(&last), Some(&promises[1])), Some(0));
        assert_eq!(followed(Some(&last), Some(&promises[2])), Some(1));
        assert_eq!(followed(Some(&last), None), Some(0));
        assert_eq!(followed(None, Some(&promises[0])), Some(1));
        assert_eq!(followed(None, None), None);
    }
}
