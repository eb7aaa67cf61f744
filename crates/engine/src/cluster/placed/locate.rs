//! From the name in a request to a copy that can serve it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::directory::PlacedRecord;
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::{Activity, Neighbour};
use syncline_protocol::order::placement::{Existence, is_key, keys_of, name_in};

use super::copy::FAILED_COPY_HINT;
use super::{Patience, Placed, unknown_database};
use crate::cluster::hosted::Hosted;
use crate::database::Database;
use crate::database::lookup::{Location, RemoteCopy};
use crate::state::lock;

/// How long another node's message waits for a copy that is about to open.
const PEER_WAIT: Duration = Duration::from_secs(1);

impl Placed {
    fn known(&self, name_or_key: &str) -> Option<(String, PlacedRecord)> {
        let directory = self.manager.directory();
        let (key, placed) = match is_key(name_or_key) {
            true => directory.placed.get_key_value(name_or_key)?,
            false => directory.named(name_or_key)?,
        };
        (!placed.placement().is_dropped()).then(|| (key.clone(), placed.clone()))
    }

    /// The database of this name or key, unless it is dropped. None only if the manager has confirmed that there is none.
    pub(super) async fn lookup(&self, name_or_key: &str) -> Result<Option<(String, PlacedRecord)>> {
        if let Some(known) = self.known(name_or_key) {
            return Ok(Some(known));
        }
        // It may have been created a moment ago, or this node may have just joined.
        self.catch_up(2 * self.lease())
            .await
            .map_err(|error| not_known_yet(name_or_key).source(error))?;
        // A register that is being rebuilt soon has the copies that nodes report, and the databases of the backup.
        let patience = Patience::of(3 * self.lease());
        loop {
            let may_come =
                self.awaits_restore_plan() || self.is_about_to_be_adopted(name_in(name_or_key));
            let known = self.known(name_or_key);
            if known.is_some() || !may_come {
                return Ok(known);
            }
            if !patience.pause().await {
                return Err(not_known_yet(name_or_key));
            }
        }
    }

    /// Whether a node has a copy of this name that the register lacks.
    pub(super) fn is_about_to_be_adopted(&self, name: &str) -> bool {
        let nodes = self.manager.presence.nodes();
        let keys = keys_of(name);
        let directory = self.manager.directory();
        let mut copies = nodes.iter().flat_map(|node| node.copies.range(keys.clone()));
        copies.any(|(key, copy)| {
            matches!(copy.activity, Activity::Unrecorded(_)) && !directory.placed.contains_key(key)
        })
    }

    pub(crate) async fn key_of(&self, name: &str) -> Result<Option<String>> {
        Ok(self.lookup(name).await?.map(|(key, _)| key))
    }

    /// Makes this node's copy open and stay so for a while. Returns it if it is open already.
    pub(super) fn ask(&self, key: &str) -> Option<Arc<Hosted>> {
        let mut copies = lock(&self.copies);
        let copy = copies.get_mut(key)?;
        let was_asked = copy.asked.replace(Instant::now()).is_some();
        // A step may be closing it.
        let is_closing = copy.is_busy() && !was_asked;
        let hosted = copy.hosted().filter(|_| !is_closing).cloned();
        drop(copies);
        if !was_asked {
            self.make_due(key);
        }
        hosted
    }

    /// None if there is no such database. Waits for it to open, and through a failover.
    pub(crate) async fn locate(
        &self,
        name_or_key: &str,
        within: Duration,
    ) -> Result<Option<Location>> {
        let mut patience = Patience::of(within);
        loop {
            let Some((key, placed)) = self.lookup(name_or_key).await? else { return Ok(None) };
            if placed.placement().existence == Existence::Filling {
                return Err(Error::unavailable(codes::NOT_READY, format!("{} is still being filled", name_in(&key)))
                    .hint("wait until its creation has returned; if that was cut off, drop it and create it again"));
            }
            if let Some(location) = self.try_locate(&key, &placed, patience.began.elapsed()) {
                return Ok(Some(location));
            }
            self.ensure_not_lost(&key, &placed.record)?;
            self.allow_for_room(&key, &mut patience);
            if !patience.pause().await {
                if self.waits_for_room(&key) {
                    return Err(self.no_room(&key));
                }
                let why = if placed.record.is_restoring() {
                    "is being restored"
                } else {
                    "has no confirmed leader"
                };
                let message = format!("{} {why}", name_in(&key));
                return Err(Error::unavailable(codes::WRITER_UNAVAILABLE, message)
                    .hint("this request did nothing, but an earlier one with an unknown outcome may still take effect; `syncline cluster status` says what it waits for"));
            }
        }
    }

    pub(super) fn try_locate(
        &self,
        key: &str,
        placed: &PlacedRecord,
        waited: Duration,
    ) -> Option<Location> {
        let is_member = match &placed.record.complete {
            Some(last) => last.members.iter().any(|member| member.name == self.own_name()),
            None => placed.placement().has(self.own_name()),
        };
        if is_member && let Some(hosted) = self.ask(key) {
            let is_serving = hosted.is_serving();
            if is_serving {
                return Some(Location::Here(hosted.database.clone()));
            }
        }

        let nodes = self.manager.presence.nodes();
        let input = ElectionInput { database: key, record: &placed.record, nodes: &nodes };
        // A member goes elsewhere only if the others do without it, as while it loads a copy.
        let has_failed =
            input.copy_at(&nodes[0]).is_some_and(|own| own.activity == Activity::Failed);
        let is_left_behind = has_failed || (input.is_confirmed() && waited >= self.lease() / 2);
        if is_member && !is_left_behind {
            return None;
        }
        let others = remote_copies(input, placed);
        (!others.is_empty()).then_some(Location::Elsewhere(others))
    }

    /// The other members' usable copies, the leader's first, and the names of the members that have none at the moment.
    pub fn other_members(&self, key: &str) -> (Vec<RemoteCopy>, Vec<String>) {
        let Some((_, placed)) = self.known(key) else { return Default::default() };
        let nodes = self.manager.presence.nodes();
        let input = ElectionInput { database: key, record: &placed.record, nodes: &nodes };
        let usable = remote_copies(input, &placed);
        let members = placed.record.complete.iter().flat_map(|last| &last.members);
        let mut absent: Vec<String> = members.map(|member| member.name.clone()).collect();
        absent.retain(|name| name != self.own_name() && usable.iter().all(|it| it.node != *name));
        (usable, absent)
    }

    /// This node's copy for an operator, also without a leader.
    pub(crate) async fn open_here(&self, name: &str) -> Result<Database> {
        let (key, placed) = self.lookup(name).await?.ok_or_else(|| unknown_database(name))?;
        let name = name_in(&key);
        let patience = Patience::of(5 * self.lease());
        while lock(&self.copies).contains_key(&key) {
            let hosted = self.ask(&key);
            let has_waited = patience.began.elapsed() >= self.lease();
            if let Some(hosted) = hosted.filter(|hosted| hosted.is_serving() || has_waited) {
                return Ok(hosted.database.clone());
            }
            if !patience.pause().await {
                let obstacle = self.obstacles().remove(&key);
                let why = obstacle.as_ref().map(|obstacle| format!(": {}", obstacle.message));
                let hint = obstacle.as_ref().map_or(FAILED_COPY_HINT, |it| it.hint.as_str());
                let message =
                    format!("this node's copy of {name} does not open{}", why.unwrap_or_default());
                return Err(Error::unavailable(codes::NOT_READY, message).hint(hint));
            }
        }
        let message = format!("this node has no copy of {name}");
        Err(Error::invalid(codes::DATABASE_ELSEWHERE, message)
            .hint(format!("ask at the admin address of {}", placed.placement().nodes.join(", "))))
    }

    /// The copy for another node's message. The report that makes it open may be just behind that message.
    pub(in crate::cluster) async fn open_for_peer(&self, key: &str) -> Result<Arc<Hosted>> {
        let patience = Patience::of(PEER_WAIT);
        loop {
            if let Some(hosted) = self.hosted.get(key) {
                return Ok(hosted);
            }
            if !patience.pause().await {
                let message = format!("{} has no open copy of {key}", self.own_name());
                return Err(Error::unavailable(codes::NOT_READY, message));
            }
        }
    }

    /// The copies that are open at this node.
    pub(crate) fn open_databases(&self) -> Vec<Database> {
        self.hosted.placed().iter().map(|hosted| hosted.database.clone()).collect()
    }

    /// Resolves when the node has been silent for two leases. A paused process never closes its connections.
    pub(crate) fn fell_silent<'a>(&'a self, node: &'a str) -> BoxFuture<'a, ()> {
        let silent = async move {
            loop {
                tokio::time::sleep(self.lease() / 2).await;
                let answered = self.manager.presence.answered().remove(node);
                if node != self.own_name()
                    && answered.is_none_or(|at| at.elapsed() >= 2 * self.lease())
                {
                    return;
                }
            }
        };
        silent.boxed()
    }
}

/// The other members that answer and have a usable copy, the leader first.
fn remote_copies(input: ElectionInput<'_>, placed: &PlacedRecord) -> Vec<RemoteCopy> {
    let names: Vec<&String> = match &placed.record.complete {
        Some(last) => {
            [&last.leader].into_iter().chain(last.followers()).map(|it| &it.name).collect()
        }
        None => placed.placement().nodes.iter().collect(),
    };
    let is_usable = |node: &&Neighbour| {
        node.contact != input.nodes[0].contact
            && input.copy_at(node).is_some_and(|copy| !copy.activity.is_out())
    };
    let nodes = names.into_iter().filter_map(|name| input.node(name)).filter(is_usable);
    let remote = |node: &Neighbour| {
        let url = node.traits.as_ref()?.advertise.trim_end_matches('/').to_owned();
        Some(RemoteCopy { node: node.contact.name.clone(), url })
    };
    nodes.filter_map(remote).collect()
}

fn not_known_yet(name: &str) -> Error {
    let message =
        format!("this node cannot tell yet whether there is a database {:?}", name_in(name));
    Error::unavailable(codes::NOT_READY, message)
        .hint("try again, here or at another node; `syncline cluster status` says what the cluster waits for")
}
