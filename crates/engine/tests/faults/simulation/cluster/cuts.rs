//! Every directed graph of links between up to four nodes, with the manager always there to grant what is asked.

use std::time::Duration;

use syncline_base::change::member::{Contact, MemberId, NodeView};
use syncline_manager::duty::{ElectionAction, ElectionInput, EpochPolicy};
use syncline_manager::report::{Activity, CopyReport, Neighbour};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::order::grant::{self, EpochRecord, Grant, PreVoteReply};

struct Links {
    count: u64,
    /// One bit for each ordered pair.
    bits: u64,
}

fn contact(node: u64) -> Contact {
    Contact { id: MemberId(node), name: node.to_string(), url: String::new() }
}

impl Links {
    fn dials(&self, from: u64, to: u64) -> bool {
        from != to && self.bits >> (from * (self.count - 1) + to - u64::from(to > from)) & 1 == 1
    }

    fn callers(&self, node: u64) -> impl Iterator<Item = u64> {
        (0..self.count).filter(move |from| self.dials(*from, node))
    }

    fn seen_by(&self, me: u64, last: &Grant) -> Vec<Neighbour> {
        let neighbour = |node: u64| {
            let silent =
                Neighbour { contact: contact(node), is_voter: true, ..Neighbour::default() };
            if node != me && !self.dials(me, node) {
                return silent;
            }
            let activity =
                if last.leader.id.0 == node { Activity::Leader } else { Activity::Follower };
            let copy = CopyReport {
                id: MemberId(node),
                term: last.promotion.term,
                activity,
                ..CopyReport::default()
            };
            let reached_by = self.callers(node).map(|caller| caller.to_string()).collect();
            Neighbour {
                answers: true,
                reached_by,
                copies: [("main".into(), copy)].into_iter().collect(),
                ..silent
            }
        };
        (0..self.count).map(|i| neighbour((me + i) % self.count)).collect()
    }

    /// The epochs that some node would ask for, and get.
    fn successors(&self, last: &Grant, policy: EpochPolicy) -> Vec<Grant> {
        let record = &EpochRecord { complete: Some(last.clone()), ..EpochRecord::default() };
        let views: Vec<_> = (0..self.count).map(|node| self.seen_by(node, last)).collect();
        let situation =
            |node: u64| ElectionInput { database: "main", record, nodes: &views[node as usize] };
        let stand = |node: u64| {
            let (me, ballot) = (situation(node), |node| PreVoteReply {
                view: NodeView { contact: contact(node), ..NodeView::default() },
                misses_leader: !situation(node).is_confirmed(),
            });
            let ElectionAction::Stand(mandate, _) = me.duty(policy)? else { return None };
            let ballots: Vec<_> = std::iter::once(node)
                .chain(me.connected().map(|other| other.contact.id.0))
                .map(ballot)
                .collect();
            grant::propose(record, me.wanted(policy), &ballots, mandate).ok()?.trying
        };
        (0..self.count).filter_map(stand).collect()
    }
}

#[test]
fn no_cut_demotes_a_confirmed_leader_or_needs_a_second_failover() {
    for (count, needed) in [(2, 1), (3, 1), (3, 2), (4, 1), (4, 2), (4, 3)] {
        let policy = EpochPolicy {
            level: Level::Followers(needed as u32),
            may_degrade: false,
            lease: Duration::from_secs(1),
        };
        let first = Grant {
            leader: contact(0),
            members: (0..count).map(contact).collect(),
            needed,
            acknowledge: policy.level.to_string(),
            ..Grant::default()
        };
        for links in (0..1 << (count * (count - 1))).map(|bits| Links { count, bits }) {
            let (next, case) = (
                links.successors(&first, policy),
                format!("{count} nodes, w {needed}, links {:b}", links.bits),
            );
            let is_confirmed = links.callers(0).count() >= needed;
            let could_lead = |node: u64| {
                links.callers(node).filter(|other| links.dials(node, *other)).count()
                    >= needed.max(count as usize - needed - 1)
            };
            assert!(!is_confirmed || next.is_empty(), "a confirmed leader is demoted: {case}");
            assert!(
                is_confirmed || !next.is_empty() || !(1..count).any(could_lead),
                "no failover: {case}"
            );
            assert!(
                next.iter().all(|next| links.successors(next, policy).is_empty()),
                "it flaps: {case}"
            );
        }
    }
}
