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
    Contact, ListedFollower, MemberId, NodeView, Promise, Promotion, Roster, rank,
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
    /// Release 0.4.0 erases these when it changes the record.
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
