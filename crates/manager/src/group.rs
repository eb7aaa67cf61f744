//! This node's voter in the manager's consensus group.
//!
//! The group replicates one register with a record for each database. Reads are local, and may be stale. Changes go to
//! the group's leader, which need not lead any database:
//!
//! ```text
//! swap, add, remove ─► change: retries ─► change_at: here or forwarded ─► commit: Raft
//! ```
//!
//! A change fails with `MANAGER_UNAVAILABLE` only if it was never submitted. After that, its entry may be in a log and
//! commit later, so it fails with `OUTCOME_UNKNOWN`. Every change may be repeated: a swap names the revision that it
//! replaces, and adding or removing names the result.
//!
//! A repeated swap also fails with `EPOCH_OVERTAKEN` if its first attempt committed and another swap followed. So a
//! caller reads the record again before it tells an operator that nothing was changed.
//!
//! `voters` changes who belongs to the group.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::{Raft, SnapshotPolicy, StoredMembership};
use serde::de::DeserializeOwned;
use syncline_base::change::member::Contact;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::order::grant::EpochRecord;
use syncline_transport::channel::Channels;
use syncline_transport::message::refused;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::census::{Introduction, Seeds, Waiting};
use super::directory::{Directory, ReusedNames};
use super::memory::FormerCluster;
use super::network::{
    GroupChange, MANAGER, ManagerRequest, RaftRequest, call_json, from_json, to_json,
};
use super::presence::{Presence, Watched};
use crate::raft::{RaftFile, RaftStorage, RaftTypes, Register, Swap};
use syncline_base::lock;

/// A change may take this many leases, which covers several elections of the group's own leader.
const CHANGE_LEASES: u32 = 5;

pub struct Manager {
    pub contact: Contact,
    pub channels: Channels,
    pub presence: Presence,
    pub register: watch::Receiver<Register>,
    pub reused_names: ReusedNames,
    /// What this node waits for before it is a voter.
    pub waiting_for: watch::Sender<Option<Waiting>>,
    pub(super) seeds: Seeds,
    pub(super) former: std::sync::Mutex<FormerCluster>,
    /// The addresses of the nodes that have called while this one had no cluster, by name. Held while it forms one.
    pub(super) callers: Mutex<BTreeMap<String, String>>,
    pub(super) raft: Raft<RaftTypes>,
    /// Held from reading the voters until their change is committed, so that no change undoes another.
    pub(super) changing_voters: Mutex<()>,
    directory: std::sync::Mutex<Directory>,
    /// At some time since the start, all voters that answered have reached this node, and they were a majority.
    was_reached: AtomicBool,
}

/// openraft waits for the longest election timeout and then for a random one, so the group has a new leader soon after a
/// database needs one. A vote, with its sync, must arrive within the shortest.
fn raft_config(lease: Duration) -> openraft::Config {
    let tenth = (lease.as_millis() as u64 / 10).max(1);
    openraft::Config {
        heartbeat_interval: 3 * tenth / 2,
        election_timeout_min: 4 * tenth,
        election_timeout_max: 7 * tenth,
        install_snapshot_timeout: 50 * tenth,
        snapshot_max_chunk_size: 64 << 10,
        max_payload_entries: 64,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(1_000),
        max_in_snapshot_log_to_keep: 100,
        ..openraft::Config::default()
    }
}

pub(super) fn unavailable(why: impl Display) -> Error {
    let mut why = why.to_string();
    // Several of openraft's error types have this text, followed by internal ids.
    if why.contains("has to forward request to") {
        why = "the node that was asked is not the manager at present".into();
    }
    Error::unavailable(
        codes::MANAGER_UNAVAILABLE,
        format!("the cluster's manager has not confirmed the change: {why}"),
    )
    .hint("it needs more than half of the voters; `syncline cluster status` shows which answer")
}

/// The error for a change that may be in the group's log.
fn outcome_unknown(why: impl Display) -> Error {
    let message = format!("the change may or may not take effect: {why}");
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message).hint(
        "when more than half of the voters answer, check `syncline cluster status`, and repeat the change if it is still needed",
    )
}

fn failed(why: impl Display) -> Error {
    Error::storage(codes::MANAGER_FAILED, format!("this node's voter has stopped: {why}"))
        .hint("check the data directory's disk, and restart the node")
}

impl Manager {
    /// `run` is a random number that tells this process from earlier ones.
    pub async fn start(
        contact: Contact,
        file: RaftFile,
        channels: Channels,
        seeds: Seeds,
        former: FormerCluster,
        run: u64,
    ) -> Result<Manager> {
        let storage = RaftStorage::load(file).await.map_err(failed)?;
        let config = Arc::new(raft_config(channels.lease));
        let register = storage.register();
        let raft = Raft::new(contact.id.0, config, channels.clone(), storage.clone(), storage)
            .await
            .map_err(failed)?;
        // The metrics are empty until the voter has handled a first request.
        raft.is_initialized().await.map_err(failed)?;
        let presence = Presence::new(contact.clone(), channels.clone(), run);
        let directory = Directory::default();
        Ok(Manager {
            contact,
            channels,
            presence,
            register,
            raft,
            waiting_for: watch::Sender::default(),
            seeds,
            former: former.into(),
            callers: Mutex::default(),
            changing_voters: Mutex::default(),
            reused_names: directory.reused_names.clone(),
            directory: directory.into(),
            was_reached: AtomicBool::default(),
        })
    }

    pub async fn stop(&self) {
        self.presence.watch(&Watched::default());
        let _ = self.raft.shutdown().await;
    }

    /// Resolves when the voter's storage has failed.
    pub async fn failure(&self) -> Error {
        // This channel closes with the voter's task. The full metrics would wake the caller at every heartbeat.
        let _ = self.raft.server_metrics().wait_for(|_| false).await;
        match &self.raft.metrics().borrow().running_state {
            Err(why) => failed(why),
            Ok(()) => failed("its task has ended"),
        }
    }

    pub(super) fn membership(&self) -> Arc<StoredMembership<u64, Contact>> {
        self.raft.metrics().borrow().membership_config.clone()
    }

    /// During a change of the voters, the new ones.
    pub fn voters(&self) -> Vec<Contact> {
        let stored = self.membership();
        let membership = stored.membership();
        let Some(ids) = membership.get_joint_config().last() else { return Vec::new() };
        ids.iter().filter_map(|id| membership.get_node(id).cloned()).collect()
    }

    /// Waits until the voters differ from `known`; for ever, if this voter has stopped.
    pub async fn next_voters(&self, known: &[Contact]) -> Vec<Contact> {
        let mut changes = self.raft.metrics();
        loop {
            let voters = self.voters();
            if voters != known {
                return voters;
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The voters that may be running, but have not reached this node since it started. A restarted pod has a new
    /// address, and until DNS gives it to the others, stopping one of them would cost the majority.
    ///
    /// Once all have reached it, a later cut does not count.
    pub fn awaited_voters(&self) -> Vec<String> {
        let voters = self.voters();
        let is_voter = voters.iter().any(|voter| voter.id == self.contact.id);
        if !is_voter || self.was_reached.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let reached_by = self.presence.nodes().swap_remove(0).reached_by;
        let mut awaited = Vec::new();
        for voter in voters {
            let is_silent = self.presence.failure(&voter.name).is_some();
            if voter.name != self.contact.name && !is_silent && !reached_by.contains(&voter.name) {
                awaited.push(voter.name);
            }
        }
        if awaited.is_empty() && self.has_majority() {
            self.was_reached.store(true, Ordering::Relaxed);
        }
        awaited
    }

    /// The voter that leads the group, as far as this one knows.
    pub fn leader(&self) -> Option<Contact> {
        let id = self.raft.metrics().borrow().current_leader?;
        self.membership().membership().get_node(&id).cloned()
    }

    /// Whether this node and more than half of the voters reach each other.
    pub fn has_majority(&self) -> bool {
        let nodes = self.presence.nodes();
        let reached_by = &nodes[0].reached_by;
        let mut voters = 0;
        let mut connected = 0;
        for node in nodes.iter().filter(|node| node.is_voter) {
            voters += 1;
            // A wiped node answers under a voter's name, but cannot vote for it.
            let can_vote = node.answers && !node.is_replaced;
            if node.contact == self.contact || (can_vote && reached_by.contains(&node.contact.name))
            {
                connected += 1;
            }
        }
        2 * connected > voters
    }

    pub fn ensure_majority(&self) -> Result<()> {
        if self.has_majority() {
            return Ok(());
        }
        let nodes = self.presence.nodes();
        let voters = || nodes.iter().filter(|node| node.is_voter);
        let answering = voters().filter(|node| node.answers && !node.is_replaced).count();
        // The log may stop reaching a node before the entry that removes it. It then only sees that no voter calls it.
        let why = if !nodes[0].belongs() {
            "this node has not joined the cluster, or was removed"
        } else if 2 * answering > voters().count() {
            "the voters answer, but too few connect to this node; it is unreachable, or was removed"
        } else {
            return Err(unavailable("too few voters answer"));
        };
        Err(unavailable(why).hint(
            "use another node, and check `syncline cluster status` there; `syncline cluster add` brings a removed node back",
        ))
    }

    /// 0 for a database without a record.
    pub fn revision(&self, database: &str) -> u64 {
        self.register.borrow().get(database).map_or(0, |(revision, _)| revision)
    }

    /// A database's record with its revision, as far as this voter has applied the log.
    pub fn record(&self, database: &str) -> Result<(u64, EpochRecord)> {
        match self.register.borrow().get(database) {
            Some((revision, text)) => Ok((revision, from_json(text.as_bytes())?)),
            None => Ok(Default::default()),
        }
    }

    /// The placed databases and the cluster's settings, as far as this node has applied the log.
    pub fn directory(&self) -> std::sync::MutexGuard<'_, Directory> {
        let mut directory = lock(&self.directory);
        directory.refresh(&self.register.borrow());
        directory
    }

    /// Waits until this node has applied every change that was confirmed before the call.
    pub async fn catch_up(&self) -> Result<()> {
        let leader = self.leader().ok_or_else(|| unavailable("the group has no leader"))?;
        let caught_up = async {
            let mut end = self.log_end();
            if leader.id != self.contact.id {
                end = self.call(&leader.url, &ManagerRequest::LogEnd).await?;
            }
            let mut metrics = self.raft.metrics();
            let applied = metrics.wait_for(|now| now.last_applied.map(|id| id.index) >= end).await;
            applied.map(drop).map_err(unavailable)
        };
        let late = |_| unavailable(format_args!("{} did not answer in time", leader.name));
        timeout(self.channels.lease, caught_up).await.map_err(late)?
    }

    fn log_end(&self) -> Option<u64> {
        self.raft.metrics().borrow().last_log_index
    }

    /// Replaces the record of `revision`, and returns the next revision.
    pub async fn swap(&self, database: &str, revision: u64, record: &EpochRecord) -> Result<u64> {
        self.submit(Swap::new(database, revision, record)).await
    }

    /// Submits a swap, and then waits a moment for this node to apply it, or the swap that came first.
    pub async fn submit_and_learn(&self, swap: Swap) -> Result<u64> {
        let key = swap.key.clone();
        let submitted = self.submit(swap).await;
        match &submitted {
            Ok(next) => {
                let mut register = self.register.clone();
                let has_it = |now: &Register| now.get(&key).is_some_and(|(at, _)| at >= *next);
                let _ = timeout(self.channels.lease, register.wait_for(has_it)).await;
            }
            Err(error) if error.code() == codes::EPOCH_OVERTAKEN => {
                // Only the current record shows whether an earlier attempt committed.
                self.catch_up().await.map_err(|error| outcome_unknown(error.message()))?;
            }
            Err(_) => {}
        }
        submitted
    }

    async fn submit(&self, swap: Swap) -> Result<u64> {
        let database = swap.key.clone();
        let next_revision = self.change(GroupChange::Swap(swap)).await?;
        next_revision.ok_or_else(|| {
            Error::retry(
                codes::EPOCH_OVERTAKEN,
                format!("another change of {database} was recorded first"),
            )
            .hint("look at `syncline cluster status`, and repeat if it is still needed")
        })
    }

    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        url: &str,
        request: &ManagerRequest,
    ) -> Result<T> {
        let within = self.channels.lease * CHANGE_LEASES;
        call_json(&self.channels, (url, MANAGER), request, within).await
    }

    /// Asks the node at `url` who it is, and checks its name.
    pub(super) async fn introduce(&self, name: &str, url: &str) -> Result<Introduction> {
        let mut other: Introduction = self.call(url, &ManagerRequest::Introduce).await?;
        if other.contact.name != name {
            return Err(refused(
                url,
                format_args!("the node there is called {}", other.contact.name),
            ));
        }
        // This address is known to work, whatever the node believes its own to be.
        other.contact.url = url.into();
        Ok(other)
    }

    /// Sends a change to the group's leader, and retries until one has confirmed it.
    ///
    /// Returns the next revision if the change is a swap, and that succeeded.
    pub(super) async fn change(&self, change: GroupChange) -> Result<Option<u64>> {
        let deadline = Instant::now() + self.channels.lease * CHANGE_LEASES;
        // Why the last attempt failed. Any attempt may have left an entry in a log.
        let mut unconfirmed: Option<String> = None;
        while Instant::now() < deadline {
            // Entries that cannot commit would pile up in the log, and take effect when no node wants them any more.
            match self.ensure_majority() {
                Err(error) if unconfirmed.is_some() => {
                    return Err(outcome_unknown(error.message()));
                }
                checked => checked?,
            }
            if let Some(leader) = self.leader() {
                match timeout_at(deadline, self.change_at(&leader, change.clone())).await {
                    Ok(Ok(result)) => return Ok(result),
                    Ok(Err(error)) => unconfirmed = Some(error.message().into()),
                    Err(_) => unconfirmed = Some(format!("{} did not answer in time", leader.name)),
                }
            }
            sleep(self.channels.lease / 50).await;
        }
        Err(unconfirmed.map_or_else(|| unavailable("the group has no leader"), outcome_unknown))
    }

    async fn change_at(&self, leader: &Contact, change: GroupChange) -> Result<Option<u64>> {
        if leader.id == self.contact.id {
            return self.commit(change).await;
        }
        let request = ManagerRequest::Change(change);
        let mut metrics = self.raft.metrics();
        // A deposed leader may never answer, so stop waiting when the group has another.
        tokio::select! {
            biased;
            result = self.call(&leader.url, &request) => result,
            _ = metrics.wait_for(|now| now.current_leader != Some(leader.id.0)) => {
                Err(unavailable("the group's leader changed"))
            }
        }
    }

    /// Fails unless this voter leads the group.
    async fn commit(&self, change: GroupChange) -> Result<Option<u64>> {
        match change {
            GroupChange::Swap(swap) => {
                let response = self.raft.client_write(swap).await.map_err(unavailable)?;
                return Ok(response.data);
            }
            GroupChange::Add(contact) => {
                let name = contact.name.clone();
                self.replace_node(&name, Some(contact)).await?;
            }
            GroupChange::Remove(name) => self.replace_node(&name, None).await?,
            GroupChange::Voters(ids) => self.commit_voters(ids).await?,
        }
        Ok(None)
    }

    /// Answers a request of another node's manager.
    pub async fn answer(&self, request: &[u8]) -> Result<Bytes> {
        Ok(match from_json(request)? {
            ManagerRequest::Introduce => to_json(&self.introduction().await),
            ManagerRequest::CallIn(caller) => {
                self.note_caller(&caller).await;
                to_json(&self.introduction().await)
            }
            ManagerRequest::Beat { from, known, caller, .. } => {
                if let Some(caller) = caller {
                    self.note_caller(&caller).await;
                }
                to_json(&self.presence.answer(from, known))
            }
            ManagerRequest::Nudge(from) => to_json(&self.presence.nudged_by(&from)),
            ManagerRequest::LogEnd => to_json(&self.log_end()),
            // This directory has neither the votes nor the log of the voter that was at this address.
            ManagerRequest::Raft(id, _) if id != self.contact.id => {
                return Err(refused(&self.contact.url, "it is another voter now"));
            }
            ManagerRequest::Raft(_, RaftRequest::Append(request)) => {
                to_json(&self.raft.append_entries(request).await)
            }
            ManagerRequest::Raft(_, RaftRequest::Vote(request)) => {
                to_json(&self.raft.vote(request).await)
            }
            ManagerRequest::Raft(_, RaftRequest::Snapshot(request)) => {
                to_json(&self.raft.install_snapshot(request).await)
            }
            ManagerRequest::Change(change) => to_json(&self.commit(change).await?),
            ManagerRequest::Join(caller) => {
                self.note_caller(&caller).await;
                to_json(&self.add(&caller.name, &caller.url).await?)
            }
        })
    }
}
