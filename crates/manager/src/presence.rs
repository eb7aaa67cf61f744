//! Heartbeats: five times in a lease each node asks every other one how it is. Only the reports that have changed
//! travel, so an idle database costs nothing here. A node with news of a placed database *nudges* the others to ask at once.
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
//!
//! The answers of a node whose release is too old do not count. So neither side has the other in its majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::{Contact, MemberId};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::order::placement::is_key;
use syncline_transport::channel::Channels;
use syncline_transport::message::refused;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};

use super::census::Introduction;
use super::network::{MANAGER, ManagerRequest, call_json};
use super::report::{
    CopyReport, CopyReports, Neighbour, NodeTraits, Outvoted, supported_capabilities,
};
use crate::change_log::ChangeLog;

pub const OF_ANOTHER_CLUSTER: &str = "the node there belongs to another cluster";

/// An old data directory may have the only copy of acknowledged writes, so it must not be emptied.
pub const REJOIN: &str = "if a data directory is from before this cluster was formed, stop its node, run `syncline cluster reset` there alone, and start it; its databases are kept";

const HEARTBEATS_PER_LEASE: u32 = 5;

/// News that come within this time share a nudge.
const NUDGE_PAUSE: Duration = Duration::from_millis(3);

/// The nodes that a node exchanges heartbeats with.
#[derive(Default)]
pub struct Watched {
    pub voters: Vec<Contact>,
    pub learners: Vec<Contact>,
    /// The members of epochs, among which may be removed nodes.
    pub members: Vec<Contact>,
    /// The nodes that should lead all databases.
    pub prefer: Vec<String>,
    pub outvoted: Outvoted,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HeartbeatReply {
    name: String,
    id: MemberId,
    is_leaving: bool,
    reached_by: BTreeSet<String>,
    revision: u64,
    /// None if the caller has this revision of them, or gets `changes`.
    copies: Option<CopyReports>,
    /// What differs from the caller's revision. A copy that is gone has no report.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    changes: BTreeMap<String, Option<CopyReport>>,
    traits: Option<NodeTraits>,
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
    /// Ends the pause before the next one.
    nudged: Arc<Notify>,
}

#[derive(Default)]
struct PresenceState {
    own: Neighbour,
    /// Those of `own.copies`.
    changes: ChangeLog,
    /// The placed databases of which any node's report has changed.
    news: BTreeSet<String>,
    /// When each node's last heartbeat came.
    callers: BTreeMap<String, Instant>,
    /// By name. This node is never among them.
    others: BTreeMap<String, WatchedNode>,
    tasks: JoinSet<()>,
}

#[derive(Clone)]
pub struct Presence {
    channels: Channels,
    state: Arc<Mutex<PresenceState>>,
    /// Changes when a report on a placed database does, here or at another node.
    has_news: watch::Sender<()>,
    must_nudge: Arc<Notify>,
}

impl Presence {
    /// `revision` is random, so that a restart is not mistaken for "nothing has changed".
    pub(super) fn new(contact: Contact, channels: Channels, revision: u64) -> Presence {
        let own = Neighbour { contact, answers: true, ..Neighbour::default() };
        let changes = ChangeLog::starting_at(revision);
        let state = PresenceState { own, changes, ..PresenceState::default() };
        Presence {
            channels,
            state: Arc::new(Mutex::new(state)),
            has_news: watch::Sender::default(),
            must_nudge: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, PresenceState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn interval(&self) -> Duration {
        self.channels.lease / HEARTBEATS_PER_LEASE
    }

    /// With none, this node has no copy any more.
    pub fn report(&self, database: &str, copy: Option<CopyReport>) {
        let mut state = self.state();
        if state.own.copies.get(database) == copy.as_ref() {
            return;
        }
        set_report(&mut state.own.copies, database.into(), copy);
        state.changes.note(database);
        if is_key(database) {
            state.news.insert(database.into());
            self.has_news.send_replace(());
            self.must_nudge.notify_one();
        }
    }

    pub fn announce_traits(&self, traits: NodeTraits) {
        self.state().own.traits = Some(traits);
    }

    pub fn announce_files(&self, files: Vec<String>) {
        self.state().own.traits.as_mut().expect("the node has started").files = files;
    }

    pub fn traits(&self) -> Option<NodeTraits> {
        self.state().own.traits.clone()
    }

    pub fn watch_news(&self) -> watch::Receiver<()> {
        self.has_news.subscribe()
    }

    /// The keys of the placed databases whose reports have changed since the last call.
    pub fn take_news(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.state().news)
    }

    /// Runs as long as the node. Waiting for the next heartbeats would delay each step of opening a database.
    pub async fn nudge_others(self) {
        loop {
            self.must_nudge.notified().await;
            let mut nodes = self.nodes();
            let request = ManagerRequest::Nudge(nodes.swap_remove(0).contact.name);
            nodes.retain(|node| node.answers);
            let nudges = nodes.iter().map(|node| {
                let to = (node.contact.url.as_str(), MANAGER);
                // A node that hangs must not delay the next nudge of the others.
                call_json::<()>(&self.channels, to, &request, 3 * NUDGE_PAUSE)
            });
            join_all(nudges).await;
            tokio::time::sleep(NUDGE_PAUSE).await;
        }
    }

    pub(super) fn nudged_by(&self, name: &str) {
        if let Some(watched) = self.state().others.get(name) {
            watched.nudged.notify_one();
        }
    }

    pub fn announce_leaving(&self) {
        self.state().own.is_leaving = true;
    }

    /// Sends heartbeats to exactly these nodes from now on.
    pub fn watch(&self, Watched { voters, learners, members, prefer, outvoted }: &Watched) {
        let mut state = self.state();
        let PresenceState { own, others, tasks, .. } = &mut *state;
        let preference = |name: &String| prefer.iter().position(|preferred| preferred == name);
        own.is_voter = voters.iter().any(|voter| voter.id == own.contact.id);
        own.is_learner = learners.iter().any(|learner| learner.id == own.contact.id);
        own.preference = preference(&own.contact.name);
        own.outvoted_in = outvoted.get(&own.contact.name).cloned();

        // The voters come last, so that their contacts replace those of an older epoch.
        let mut wanted = BTreeMap::new();
        for contact in members.iter().chain(learners).chain(voters) {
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
            watched.node.is_learner = learners.contains(contact);
            watched.node.preference = preference(name);
            watched.node.outvoted_in = outvoted.get(name).cloned();
            if watched.task.is_none() {
                let beats = self.clone().send_heartbeats(contact.clone(), watched.nudged.clone());
                watched.task = Some(tasks.spawn(beats));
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
                    is_learner: node.is_learner,
                    traits: node.traits.clone(),
                    preference: node.preference,
                    outvoted_in: node.outvoted_in.clone(),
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
        let mut changes = BTreeMap::new();
        match state.changes.since(known) {
            Some(keys) => {
                changes.extend(keys.map(|key| (key.clone(), state.own.copies.get(key).copied())))
            }
            None => copies = Some(state.own.copies.clone()),
        }
        HeartbeatReply {
            name: state.own.contact.name.clone(),
            id: state.own.contact.id,
            is_leaving: state.own.is_leaving,
            reached_by,
            revision: state.changes.revision(),
            copies,
            changes,
            traits: state.own.traits.clone(),
        }
    }

    /// Runs until [`watch`](Self::watch) aborts it.
    async fn send_heartbeats(self, Contact { name, url, .. }: Contact, nudged: Arc<Notify>) {
        loop {
            let result = self.send_heartbeat(&name, &url).await;
            self.record_failure(&name, result.err());
            let _ = tokio::time::timeout(self.interval(), nudged.notified()).await;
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
        supported_capabilities(name, reply.traits.as_ref())?;
        self.ensure_same_cluster(name, url, reply.id).await?;

        self.record_reply(name, sent, reply);
        Ok(())
    }

    fn heartbeat_for(&self, name: &str) -> ManagerRequest {
        let state = self.state();
        let Some(watched) = state.others.get(name) else {
            return ManagerRequest::Beat {
                from: None,
                known: 0,
                takes_changes: true,
                caller: None,
            };
        };
        // This node gives its name only while the answers arrive. Otherwise the other would count a link that loses them.
        let mut from = None;
        if self.is_recent(watched.answered) {
            from = Some(state.own.contact.name.clone());
        }
        let may_be_empty = from.is_none() || watched.failure.is_some() || watched.node.is_replaced;
        let are_peers = state.own.belongs() && watched.node.belongs();
        let caller = (may_be_empty && are_peers).then(|| state.own.contact.clone());
        ManagerRequest::Beat { from, known: watched.revision, takes_changes: true, caller }
    }

    /// Another directory under a voter's name is about to join, unless it has voters of its own.
    async fn ensure_same_cluster(&self, name: &str, url: &str, id: MemberId) -> Result<()> {
        let known_ids = {
            let state = self.state();
            let Some(watched) = state.others.get(name) else { return Ok(()) };
            if !watched.node.belongs() || watched.node.contact.id == id {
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
        let PresenceState { others, news, .. } = &mut *state;
        let Some(watched) = others.get_mut(name) else { return };
        watched.revision = reply.revision;
        watched.answered = Some(sent);
        let node = &mut watched.node;
        node.is_leaving = reply.is_leaving;
        node.reached_by = reply.reached_by;
        node.is_replaced = node.belongs() && node.contact.id != reply.id;
        node.traits = reply.traits;

        let earlier_news = news.len();
        if let Some(copies) = reply.copies {
            news.extend(node.copies.keys().chain(copies.keys()).filter(|it| is_key(it)).cloned());
            node.copies = copies;
        }
        for (database, copy) in reply.changes {
            if is_key(&database) {
                news.insert(database.clone());
            }
            set_report(&mut node.copies, database, copy);
        }
        if news.len() > earlier_news {
            self.has_news.send_replace(());
        }
    }

    /// Logs only when a node stops or starts answering, or turns out to be too old.
    fn record_failure(&self, name: &str, error: Option<Error>) {
        let mut state = self.state();
        let Some(watched) = state.others.get_mut(name) else { return };
        let failure = error.as_ref().map(|error| error.message().to_owned());
        match (&watched.failure, &error) {
            (before, _) if *before == failure => {}
            (_, Some(error)) if error.code() == codes::CLUSTER_NOT_UPGRADED => {
                tracing::warn!("{}: {}", error.message(), error.hint_text());
            }
            (None, Some(error)) => {
                tracing::warn!(node = name, why = error.message(), "a node does not answer");
            }
            (Some(_), None) => tracing::info!(node = name, "a node answers again"),
            _ => {}
        }
        watched.failure = failure;
    }
}

fn set_report(copies: &mut CopyReports, database: String, copy: Option<CopyReport>) {
    match copy {
        Some(copy) => copies.insert_mut(database, copy),
        None => drop(copies.remove_mut(&database)),
    }
}
