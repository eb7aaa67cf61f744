//! How a node becomes a voter.
//!
//! A node without a cluster asks every node that `census` counts. If one has a cluster, the node joins that. Only if all of
//! them answer and none has one, the first of them forms it. So a cluster forms once, and has every surviving copy.
//!
//! Asking also tells the other node of the caller. So of two nodes that ask a third, at least one learns of the other, and
//! they do not both form a cluster.
//!
//! Left out: a survivor that is down, and that no running node knows of. It joins later, and keeps what the cluster lacks
//! as held entries or as a conflicting history.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use syncline_base::change::member::Contact;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk_watch::DiskWatch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::census::{Census, FormationStep, Introduction, KnownNodes, Waiting};
use super::group::Manager;
use super::network::{MANAGER, ManagerRequest, call_json};
use super::report::{NodeTraits, supported_capabilities};
use super::voters::MAX_VOTERS;
use syncline_base::lock;

const LIMIT_ATTEMPTS: u32 = 25;
const MAX_CALLERS: usize = 1024;
/// However long the lease is, forming waits no longer for calls from unknown nodes.
const MAX_CALL_WAIT: Duration = Duration::from_secs(1);

/// The census has its own hint for a silent node, which does not help with one that is too old.
fn why_uncounted(error: Error) -> String {
    if error.code() == codes::CLUSTER_NOT_UPGRADED {
        return format!("{}: {}", error.message(), error.hint_text());
    }
    error.message().to_owned()
}

impl Manager {
    /// Runs as long as the node.
    pub async fn keep_membership(&self, disk: &DiskWatch, data_dir: &Path) {
        // A node that an operator has removed is not new, so it does not join again by itself.
        let mut is_new = self.voters().is_empty();
        loop {
            // The others call this node only once they have the first entry, so a failed first election must be repeated.
            let is_unelected = self.raft.metrics().borrow().last_applied.is_none();
            self.allow_leading((is_unelected || self.has_majority()) && !disk.is_stalled());

            let nodes = self.nodes();
            let listed = nodes.iter().find(|node| node.id == self.contact.id);
            if listed.is_some() {
                is_new = false;
            }
            // Joining again tells the group this node's address, or completes a join that stopped halfway.
            let has_moved = listed.is_some_and(|listed| *listed != self.contact);
            let is_learner = self.is_learner() && (listed.is_none() || !self.has_settings());
            let mut waiting_for = None;
            if is_new || is_learner || has_moved {
                waiting_for = self.form_or_join(data_dir).await.err();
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

    /// A reason is logged when it changes.
    fn report_waiting(&self, waiting: Option<Waiting>) {
        let previous = self.waiting_for.send_replace(waiting.clone());
        if waiting != previous
            && let Some(Waiting { why, hint }) = waiting
        {
            tracing::info!("waiting for the cluster: {why}; {hint}");
        }
    }

    pub(super) async fn note_caller(&self, caller: &Contact) {
        let mut callers = self.callers.lock().await;
        if self.voters().is_empty() && callers.len() < MAX_CALLERS {
            callers.insert(caller.name.clone(), caller.url.clone());
        }
    }

    fn known_nodes(&self, callers: &BTreeMap<String, String>) -> KnownNodes {
        let former = lock(&self.former);
        KnownNodes {
            configured: self.seeds.members.clone(),
            callers: callers.clone(),
            remembered: former.nodes.clone(),
            without: former.without.clone(),
        }
    }

    pub(super) async fn introduction(&self) -> Introduction {
        let callers = self.callers.lock().await;
        let voters = self.voters();
        let known = voters.is_empty().then(|| self.known_nodes(&callers));
        Introduction {
            contact: self.contact.clone(),
            voters,
            traits: self.presence.traits(),
            known,
        }
    }

    async fn call_in(&self, url: &str) -> Result<Introduction> {
        let within = 2 * self.channels.lease;
        let other: Introduction =
            call_json(&self.channels, (url, MANAGER), &ManagerRequest::Introduce, within).await?;
        supported_capabilities(&other.contact.name, other.traits.as_ref())?;
        if other.known.is_none() {
            return Ok(other);
        }
        let request = ManagerRequest::CallIn(self.contact.clone());
        call_json(&self.channels, (url, MANAGER), &request, within).await
    }

    async fn take_census(&self) -> Census {
        let known = self.known_nodes(&*self.callers.lock().await);
        let mut census = Census::new(self.contact.clone(), known, self.seeds.join.clone());
        loop {
            let urls = census.unasked();
            if urls.is_empty() {
                return census;
            }
            let answers = join_all(urls.iter().map(|url| self.call_in(url))).await;
            for (url, answer) in urls.into_iter().zip(answers) {
                census.record(url, answer.map_err(why_uncounted));
            }
        }
    }

    /// Lets `cluster reset --without`, which runs while this survivor is stopped, tell an awaited node from a typo.
    async fn remember_counted(&self, census: &Census, data_dir: &Path) {
        let mut former = {
            let former = lock(&self.former);
            let is_stored = census.others().into_keys().all(|name| former.counted.contains(name));
            if is_stored || former.nodes.is_empty() {
                return;
            }
            former.clone()
        };
        former.counted.extend(census.others().into_keys().cloned());
        let data_dir = data_dir.to_owned();
        let store = move || former.write(&data_dir).map(|()| former.counted);
        // After a failure, the next attempt to form stores the names.
        if let Ok(Ok(counted)) = spawn_blocking(store).await {
            lock(&self.former).counted = counted;
        }
    }

    /// One attempt.
    async fn form_or_join(&self, data_dir: &Path) -> Result<(), Waiting> {
        // Ask before forming: an empty directory cannot tell a new cluster from a wiped disk.
        let census = self.take_census().await;
        match census.next_step() {
            FormationStep::Expect => Ok(()),
            FormationStep::Wait(waiting) => { self.remember_counted(&census, data_dir).await; Err(waiting) }
            FormationStep::Join(urls) => self.join(&urls).await.map_err(|why| Waiting {
                why,
                hint: "the cluster exists; `syncline cluster status` at one of its nodes says what it needs".into(),
            }),
            FormationStep::Form(nodes) => {
                // If all configured members are empty, only a call reveals a survivor. One calls once an interval.
                if nodes.len() > 1 {
                    sleep((self.presence.interval() * 3 / 2).min(MAX_CALL_WAIT)).await;
                }
                let hint = "check this node's disk".into();
                self.form().await.map_err(|why| Waiting { why, hint })
            }
        }
    }

    /// Forms the cluster, if a second census still says so.
    async fn form(&self) -> Result<(), String> {
        let mut census = self.take_census().await;
        // Under this lock, a caller either is counted, or is told of the new cluster.
        let callers = self.callers.lock().await;
        census.learn(&self.known_nodes(&callers));
        let FormationStep::Form(nodes) = census.next_step() else { return Ok(()) };
        if !self.voters().is_empty() {
            return Ok(());
        }
        let count = nodes.len();
        let voters: BTreeMap<_, _> = nodes.into_iter().map(|node| (node.id.0, node)).collect();
        self.raft.initialize(voters).await.map_err(|error| error.to_string())?;
        // The metrics, from which the voters are read, follow with the next request.
        self.raft.is_initialized().await.map_err(|error| error.to_string())?;
        drop(callers);
        tracing::info!("formed a cluster of {count} nodes");
        self.limit_first_voters().await;
        Ok(())
    }

    /// All first members begin as voters, so that each is asked before a database's first epoch. If this fails, they
    /// stay voters.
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
    async fn join(&self, urls: &[String]) -> Result<(), String> {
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
