//! Heartbeats: five times in a lease each node asks every other one how it is. The reports on its copies travel only
//! when one of them has changed, so an idle database costs nothing here.
//!
//! A link may work in one direction only, so a node keeps two facts about each other node:
//!
//! | fact | meaning |
//! | --- | --- |
//! | it `answers` | it has answered a heartbeat that this node sent within the last lease |
//! | it is in `reached_by` | its own heartbeat came within the last lease, and said that it gets this node's answers |
//!
//! An answer counts from when its request was sent, so a delayed answer does not make a dead node look alive. Only this
//! node's monotonic clock is read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::task::{AbortHandle, JoinSet};

use super::group::Introduction;
use super::network::{MANAGER, ManagerRequest, call_json};
use super::report::{CopyReport, CopyReports, Neighbour};
use crate::change::member::{Contact, MemberId};
use crate::error::Result;
use crate::transport::channel::Channels;
use crate::transport::message::refused;

pub(in crate::engine::cluster) const OF_ANOTHER_CLUSTER: &str =
    "the node there belongs to another cluster";

/// An old data directory may have the only copy of acknowledged writes, so it must not be emptied.
pub(in crate::engine::cluster) const REJOIN: &str = "if a data directory is from before this cluster was formed, stop its node, run `syncline cluster reset` there alone, and start it; its databases are kept";

const HEARTBEATS_PER_LEASE: u32 = 5;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HeartbeatReply {
    name: String,
    id: MemberId,
    is_leaving: bool,
    reached_by: BTreeSet<String>,
    revision: u64,
    /// None if the caller has this revision of them.
    copies: Option<CopyReports>,
}

/// What the heartbeats to one node have brought.
#[derive(Default)]
struct WatchedNode {
    /// The task that sends them.
    task: Option<AbortHandle>,
    /// As of its last answer, however old that is.
    node: Neighbour,
    /// That of `node.copies`.
    revision: u64,
    /// When the last answered heartbeat was sent.
    answered: Option<Instant>,
    /// Why the last one failed.
    failure: Option<String>,
}

#[derive(Default)]
struct PresenceState {
    own: Neighbour,
    /// Changes whenever `own.copies` does.
    revision: u64,
    /// When each node's last heartbeat came.
    callers: BTreeMap<String, Instant>,
    /// By name. This node is never among them.
    others: BTreeMap<String, WatchedNode>,
    tasks: JoinSet<()>,
}

#[derive(Clone)]
pub(crate) struct Presence {
    channels: Channels,
    state: Arc<Mutex<PresenceState>>,
}

impl Presence {
    /// `revision` is random, so that a restart is not mistaken for "nothing has changed".
    pub(super) fn new(contact: Contact, channels: Channels, revision: u64) -> Presence {
        let own = Neighbour { contact, answers: true, ..Neighbour::default() };
        let state = PresenceState { own, revision, ..PresenceState::default() };
        Presence { channels, state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, PresenceState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn interval(&self) -> Duration {
        self.channels.lease / HEARTBEATS_PER_LEASE
    }

    pub fn report(&self, database: &str, copy: CopyReport) {
        let mut state = self.state();
        Arc::make_mut(&mut state.own.copies).insert(database.into(), copy);
        state.revision = state.revision.wrapping_add(1);
    }

    pub fn announce_leaving(&self) {
        self.state().own.is_leaving = true;
    }

    /// Sends heartbeats to exactly these nodes from now on: the voters, and removed nodes that are still members of an
    /// epoch.
    pub fn watch(&self, voters: &[Contact], members: &[Contact]) {
        let mut state = self.state();
        let PresenceState { own, others, tasks, .. } = &mut *state;
        own.is_voter = voters.iter().any(|voter| voter.id == own.contact.id);

        // The voters come last, so that their contacts replace those of an older epoch.
        let mut wanted = BTreeMap::new();
        for contact in members.iter().chain(voters) {
            wanted.insert(&contact.name, contact);
        }
        wanted.remove(&own.contact.name);

        // A task keeps the address that it began with, so a node that has moved begins anew.
        others.retain(|name, watched| {
            let stays =
                wanted.get(name).is_some_and(|contact| contact.url == watched.node.contact.url);
            if !stays && let Some(task) = &watched.task {
                task.abort();
            }
            stays
        });
        // Frees the tasks that have ended.
        while tasks.try_join_next().is_some() {}

        for (name, contact) in wanted {
            let watched = others.entry(name.clone()).or_default();
            watched.node.contact = contact.clone();
            watched.node.is_voter = voters.contains(contact);
            if watched.task.is_none() {
                watched.task = Some(tasks.spawn(self.clone().send_heartbeats(contact.clone())));
            }
        }
        assert!(!others.contains_key(&own.contact.name), "a node does not watch itself");
    }

    /// This node, and then the others.
    pub fn nodes(&self) -> Vec<Neighbour> {
        let mut state = self.state();
        let reached_by = self.recent_callers(&mut state);
        let mut nodes = vec![Neighbour { reached_by, ..state.own.clone() }];
        for WatchedNode { node, answered, .. } in state.others.values() {
            if self.is_recent(*answered) {
                nodes.push(Neighbour { answers: true, ..node.clone() });
            } else {
                // What a silent node last said may be false by now.
                nodes.push(Neighbour {
                    contact: node.contact.clone(),
                    is_voter: node.is_voter,
                    ..Neighbour::default()
                });
            }
        }
        nodes
    }

    /// For each node, when the last heartbeat that it answered was sent.
    pub fn answered(&self) -> BTreeMap<String, Instant> {
        let state = self.state();
        let mut answered = BTreeMap::new();
        for (name, watched) in &state.others {
            if let Some(sent) = watched.answered {
                answered.insert(name.clone(), sent);
            }
        }
        answered
    }

    /// Why the last heartbeat to a node failed.
    pub fn failure(&self, name: &str) -> Option<String> {
        self.state().others.get(name)?.failure.clone()
    }

    fn is_recent(&self, moment: Option<Instant>) -> bool {
        moment.is_some_and(|moment| moment.elapsed() < self.channels.lease)
    }

    fn recent_callers(&self, state: &mut PresenceState) -> BTreeSet<String> {
        state.callers.retain(|_, called| self.is_recent(Some(*called)));
        state.callers.keys().cloned().collect()
    }

    /// Answers a heartbeat of the node `from`, which has the revision `known` of this node's reports.
    pub(super) fn answer(&self, from: Option<String>, known: u64) -> HeartbeatReply {
        let mut state = self.state();
        // Only watched nodes count, which also bounds the map.
        if let Some(name) = from
            && state.others.contains_key(&name)
        {
            state.callers.insert(name, Instant::now());
        }
        let reached_by = self.recent_callers(&mut state);
        let mut copies = None;
        if known != state.revision {
            copies = Some(CopyReports::clone(&state.own.copies));
        }
        HeartbeatReply {
            name: state.own.contact.name.clone(),
            id: state.own.contact.id,
            is_leaving: state.own.is_leaving,
            reached_by,
            revision: state.revision,
            copies,
        }
    }

    /// Runs until [`watch`](Self::watch) aborts it.
    async fn send_heartbeats(self, Contact { name, url, .. }: Contact) {
        loop {
            let result = self.send_heartbeat(&name, &url).await;
            let failure = result.err().map(|error| error.message().to_owned());
            self.record_failure(&name, failure);
            tokio::time::sleep(self.interval()).await;
        }
    }

    async fn send_heartbeat(&self, name: &str, url: &str) -> Result<()> {
        let sent = Instant::now();
        let request = self.heartbeat_for(name);
        let reply: HeartbeatReply =
            call_json(&self.channels, (url, MANAGER), &request, self.channels.lease).await?;

        // An address can pass to another node, whose reports must not count for this one.
        if reply.name != name {
            return Err(refused(url, format_args!("the node there is called {}", reply.name)));
        }
        self.ensure_same_cluster(name, url, reply.id).await?;

        self.record_reply(name, sent, reply);
        Ok(())
    }

    fn heartbeat_for(&self, name: &str) -> ManagerRequest {
        let state = self.state();
        let Some(watched) = state.others.get(name) else {
            return ManagerRequest::Beat { from: None, known: 0 };
        };
        // This node gives its name only while the answers arrive. Otherwise the other would count a link that loses them.
        let mut from = None;
        if self.is_recent(watched.answered) {
            from = Some(state.own.contact.name.clone());
        }
        ManagerRequest::Beat { from, known: watched.revision }
    }

    /// Another directory under a voter's name is about to join, unless it has voters of its own.
    async fn ensure_same_cluster(&self, name: &str, url: &str, id: MemberId) -> Result<()> {
        let known_ids = {
            let state = self.state();
            let Some(watched) = state.others.get(name) else { return Ok(()) };
            if !watched.node.is_voter || watched.node.contact.id == id {
                return Ok(());
            }
            let mut ids = vec![state.own.contact.id];
            for other in state.others.values() {
                ids.push(other.node.contact.id);
            }
            ids
        };
        let request = ManagerRequest::Introduce;
        let Introduction { voters, .. } =
            call_json(&self.channels, (url, MANAGER), &request, self.channels.lease).await?;
        if voters.is_empty() || voters.iter().any(|voter| known_ids.contains(&voter.id)) {
            return Ok(());
        }
        Err(refused(url, OF_ANOTHER_CLUSTER))
    }

    fn record_reply(&self, name: &str, sent: Instant, reply: HeartbeatReply) {
        let mut state = self.state();
        // The node may have been removed while the heartbeat was on its way.
        let Some(watched) = state.others.get_mut(name) else { return };
        watched.revision = reply.revision;
        watched.answered = Some(sent);
        let node = &mut watched.node;
        node.is_leaving = reply.is_leaving;
        node.reached_by = reply.reached_by;
        node.is_replaced = node.is_voter && node.contact.id != reply.id;
        if let Some(copies) = reply.copies {
            node.copies = Arc::new(copies);
        }
    }

    /// Logs only when a node stops or starts answering.
    fn record_failure(&self, name: &str, failure: Option<String>) {
        let mut state = self.state();
        let Some(watched) = state.others.get_mut(name) else { return };
        match (&watched.failure, &failure) {
            (None, Some(why)) => tracing::warn!(node = name, why, "a node does not answer"),
            (Some(_), None) => tracing::info!(node = name, "a node answers again"),
            _ => {}
        }
        watched.failure = failure;
    }
}
