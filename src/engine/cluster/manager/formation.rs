//! How a node becomes a voter.
//!
//! A node without a cluster asks every listed member. If one has a cluster, the node joins that. Only if all of them
//! answer and none has one, the first by name forms it. So a cluster forms once, and wiped nodes cannot form a second.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use tokio::time::sleep;

use super::group::Manager;
use super::network::ManagerRequest;
use super::report::NodeTraits;
use super::voters::MAX_VOTERS;
use crate::store::disk_watch::DiskWatch;

const LIMIT_ATTEMPTS: u32 = 25;

/// Where a node looks for its cluster.
#[derive(Clone)]
pub(crate) struct Seeds {
    /// The addresses of the first voters, by name.
    pub members: BTreeMap<String, String>,
    /// A node of a running cluster.
    pub join: Option<String>,
}

impl Manager {
    /// Runs as long as the node.
    pub async fn keep_membership(&self, seeds: &Seeds, disk: &DiskWatch) {
        // A node that an operator has removed is not new, so it does not join again by itself.
        let mut is_new = self.voters().is_empty();
        loop {
            self.allow_leading(self.has_majority() && !disk.is_stalled());

            let nodes = self.nodes();
            let listed = nodes.iter().find(|node| node.id == self.contact.id);
            if listed.is_some() {
                is_new = false;
            }
            // Joining again tells the group this node's address, or completes a join that stopped halfway.
            let has_moved = listed.is_some_and(|listed| *listed != self.contact);
            let is_learner = self.is_learner() && (listed.is_none() || !self.is_upgraded());
            let mut waiting_for = String::new();
            if (is_new || is_learner || has_moved)
                && let Err(why) = self.form_or_join(seeds).await
            {
                waiting_for = why;
            }
            self.report_waiting(waiting_for);
            if let Some(traits) = self.presence.traits() {
                self.presence.announce_traits(NodeTraits {
                    is_disk_low: disk.is_low(),
                    is_disk_stalled: disk.is_stalled(),
                    ..traits
                });
            }

            // Notes that the others have reached this node, also if no probe asks.
            self.awaited_voters();
            self.finish_change_of_voters().await;
            sleep(self.presence.interval()).await;
        }
    }

    fn allow_leading(&self, may_lead: bool) {
        // openraft has no pre-vote. A voter that is cut off would raise its term, and unseat the leader later.
        self.raft.runtime_config().elect(may_lead);
        // A leader that the others cannot call with their changes must let them elect another.
        self.raft.runtime_config().heartbeat(may_lead);
    }

    /// Whether this node gets the group's log, but has no vote yet.
    fn is_learner(&self) -> bool {
        let stored = self.membership();
        stored.membership().learner_ids().any(|learner| learner == self.contact.id.0)
    }

    /// `why` is empty if the node waits for nothing. A reason is logged when it changes.
    fn report_waiting(&self, why: String) {
        let previous = self.waiting_for.send_replace(why.clone());
        if why != previous && !why.is_empty() {
            tracing::info!("waiting for the cluster: {why}");
        }
    }

    /// One attempt. The error says what this node waits for.
    async fn form_or_join(&self, seeds: &Seeds) -> Result<(), String> {
        // Ask before forming: an empty directory cannot tell a new cluster from a wiped disk.
        let others = seeds.members.iter().filter(|(name, _)| **name != self.contact.name);
        let answers = join_all(others.map(|(name, url)| self.introduce(name, url))).await;

        let mut cluster_urls = Vec::new();
        for other in answers.iter().flatten() {
            if other.voters.contains(&self.contact) {
                // This node is a voter already. The group's leader will send its log.
                return Ok(());
            }
            if !other.voters.is_empty() {
                cluster_urls.push(&other.contact.url);
            }
        }
        if let Some(url) = &seeds.join {
            cluster_urls.push(url);
        }

        // Where a cluster exists this node never forms one, even if it cannot join.
        if !cluster_urls.is_empty() {
            return self.join(&cluster_urls).await;
        }

        // A member that is silent may have a cluster, so all must have answered.
        let mut voters = BTreeMap::from([(self.contact.id.0, self.contact.clone())]);
        for answer in answers {
            let other = answer.map_err(|error| error.message().to_owned())?;
            assert!(other.voters.is_empty(), "a node that knows of a cluster joins it");
            voters.insert(other.contact.id.0, other.contact);
        }
        // One node forms it, so that the group begins with one list of voters.
        let is_first_by_name = seeds.members.keys().next() == Some(&self.contact.name);
        if is_first_by_name {
            self.raft.initialize(voters).await.map_err(|error| error.to_string())?;
            // The metrics, from which the voters are read, follow with the next request.
            self.raft.is_initialized().await.map_err(|error| error.to_string())?;
            tracing::info!("formed a cluster of {} nodes", seeds.members.len());
            self.limit_first_voters().await;
        }
        Ok(())
    }

    /// All first members begin as voters, so that each is asked before a database's first epoch. If this fails, as with
    /// an older node among them, they stay voters.
    async fn limit_first_voters(&self) {
        let mut voters = self.voters();
        if voters.len() <= MAX_VOTERS {
            return;
        }
        voters.sort_by(|a, b| a.name.cmp(&b.name));
        let ids: BTreeSet<u64> = voters[..MAX_VOTERS].iter().map(|voter| voter.id.0).collect();
        for _ in 0..LIMIT_ATTEMPTS {
            self.allow_leading(true);
            if self.set_voters(ids.clone()).await.is_ok() {
                return;
            }
            sleep(self.presence.interval()).await;
        }
    }

    /// Asks the nodes in turn to add this one. The error is the last refusal.
    async fn join(&self, urls: &[&String]) -> Result<(), String> {
        assert!(!urls.is_empty());
        let request = ManagerRequest::Join(self.contact.clone());
        let mut refusal = String::new();
        for url in urls {
            match self.call(url, &request).await {
                Ok(()) => return Ok(()),
                Err(error) => refusal = error.message().to_owned(),
            }
        }
        Err(refusal)
    }
}
