//! The manager grants each epoch to a leader, with fixed members and the number of them that acknowledge a write.
//!
//! Followers' acks count only in an epoch that the manager has marked complete, for it may give up one that is being tried.

use syncline_base::change::member::term_of;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::decision::{
    CompleteEpoch, Decision, by_own_followers, in_cluster,
};

use crate::database::Database;
use crate::database::preset::{AckWait, Election};
use crate::database::verdict::{Finding, Grade, SEE_CLUSTER_STATUS, Verdict};
use crate::options::Role;
use crate::state::membership::MemberState;
use crate::state::{Shared, lock};

pub(super) struct ByManager;

impl Election for ByManager {
    fn has_quorum(&self) -> bool {
        true
    }

    fn must_wait(&self, _: Level) -> bool {
        true
    }

    fn decide(&self, shared: &Shared, state: &MemberState, wait: &AckWait<'_>) -> Decision {
        // A later epoch can vouch for a write that it has kept, but not for a read that was answered before it.
        if wait.is_read {
            return by_own_followers(&wait.evidence, wait.level, false);
        }
        let complete = state.cluster.complete.as_ref().map(|grant| CompleteEpoch {
            term: grant.promotion.term,
            followers: grant.members.len() - 1,
            needed: grant.needed,
        });
        in_cluster(&wait.evidence, wait.demand.level, complete, term_of(shared.position().epoch))
    }

    fn holds_requests_back(&self, shared: &Shared) -> bool {
        let state = shared.membership.state();
        state.leadership.is_cut_off() || state.leadership.has_ended()
    }

    fn is_history_final(&self, shared: &Shared) -> bool {
        let complete =
            shared.membership.state().cluster.complete.as_ref().map(|grant| grant.promotion.tag);
        lock(&shared.lineage).last().map(|entry| entry.tag) == complete
    }

    fn lets_sleep(&self) -> bool {
        true
    }

    fn judge(&self, state: &MemberState, verdict: &mut Verdict) {
        if state.cluster.misses_leader && !state.leadership.leads() {
            let what = "this node knows of no confirmed leader";
            verdict.add(Finding::NO_LEADER, Grade::ReadOnly, what, SEE_CLUSTER_STATUS);
        }
        for (node, why) in &state.cluster.missing {
            verdict.add_about(
                Finding::NODE_AWAY,
                node,
                format!("{node} {why}"),
                SEE_CLUSTER_STATUS,
            );
        }
    }
}

impl Database {
    /// Resolves a lease after a cluster has replaced the leader at `url`. A paused process never closes its connections,
    /// so a request that was forwarded there would wait for as long as the pause.
    pub async fn leader_replaced(&self, url: &str) {
        let Some(channels) = &self.shared().membership.link.channels else {
            return std::future::pending().await;
        };
        let is_replaced = || match self.role() {
            Role::Writer => self.options().advertise != url,
            Role::Reader => self.writer_url().is_some_and(|leader| leader != url),
        };
        while !is_replaced() {
            tokio::time::sleep(channels.lease / 4).await;
        }
        tokio::time::sleep(channels.lease).await;
    }
}
