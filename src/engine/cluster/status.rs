//! The cluster as one node sees it.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::manager::duty::ElectionInput;
use super::manager::presence::{OF_ANOTHER_CLUSTER, REJOIN};
use super::manager::report::{Activity, Neighbour};
use super::node::Cluster;
use super::operations::CopyDetails;
use crate::change::member::{Contact, EPOCHS_PER_TERM};
use crate::net::http_client::websocket::is_token_refused;
use crate::protocol::acknowledge::Level;

/// What `GET /v1/cluster` answers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStatus {
    /// The node that was asked.
    pub node: String,
    /// The voter that leads the manager; none while it cannot decide anything.
    pub manager: Option<String>,
    /// By name.
    pub nodes: Vec<ClusterNode>,
    /// By name.
    pub databases: Vec<ClusterDatabase>,
    /// The databases of the node that was asked which the cluster does not manage.
    pub unmanaged: Vec<String>,
    /// Empty if all is well.
    pub problems: Vec<ClusterProblem>,
}

/// A node of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterNode {
    /// Its name.
    pub name: String,
    /// Where the other nodes reach it.
    pub url: String,
    /// False before it has joined, and after it was removed.
    pub voter: bool,
    /// Whether it has answered within the last lease.
    pub answers: bool,
    /// How many databases it has.
    pub databases: usize,
    /// How many of them it leads.
    pub leads: usize,
}

/// A database of a cluster, in its last complete epoch.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterDatabase {
    /// Its name.
    pub name: String,
    /// 0 before the first one.
    pub epoch: u64,
    /// None while too few members confirm one.
    pub leader: Option<String>,
    /// The node that is trying a later epoch.
    pub candidate: Option<String>,
    /// Its acknowledge level.
    pub acknowledge: String,
    /// How many followers confirm a write.
    pub needed: usize,
    /// Whether that is fewer than the level asks for.
    pub degraded: bool,
    /// The members, and the copies that are about to become members.
    pub members: Vec<ClusterMember>,
}

/// One node's copy of a database.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterMember {
    /// The node's name.
    pub node: String,
    /// `leader`, `candidate`, `follower`, `behind`, `joining`, `disputed`, `full`, `stalled` or `down`.
    pub state: String,
    /// How far it is; none while it is down.
    pub version: Option<u64>,
}

/// Something that an operator should know.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterProblem {
    /// The databases that it concerns; empty for the cluster as a whole.
    pub databases: Vec<String>,
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub hint: String,
}

type DetailsByNode = BTreeMap<String, CopyDetails>;

impl Cluster {
    /// Asks the other nodes how far they are. It waits a lease at most.
    pub async fn status(&self) -> ClusterStatus {
        let (manager, nodes) = (&self.0.manager, self.0.manager.presence.nodes());
        let others: Vec<_> = nodes[1..]
            .iter()
            .filter(|node| node.answers)
            .map(|node| node.contact.clone())
            .collect();
        let ask = |contact: Contact| async move {
            Some((contact.name, self.details_at(&contact.url).await.ok()?))
        };
        let mut details: DetailsByNode =
            join_all(others.into_iter().map(ask)).await.into_iter().flatten().collect();
        details.insert(manager.contact.name.clone(), self.details());
        self.status_from(&nodes, &details)
    }

    /// The same from the beats alone, without versions.
    pub(crate) fn known_status(&self) -> ClusterStatus {
        self.status_from(&self.0.manager.presence.nodes(), &DetailsByNode::new())
    }

    fn status_from(&self, nodes: &[Neighbour], details: &DetailsByNode) -> ClusterStatus {
        let manager = &self.0.manager;
        let answers =
            |name: &String| nodes.iter().any(|node| node.contact.name == *name && node.answers);
        let mut status = ClusterStatus {
            node: manager.contact.name.clone(),
            manager: manager
                .leader()
                .map(|leader| leader.name)
                .filter(|name| answers(name) && manager.has_majority()),
            ..ClusterStatus::default()
        };
        self.note_node_problems(nodes, &mut status);
        for (name, record) in self.records() {
            let database =
                database(ElectionInput { database: &name, record: &record, nodes }, details);
            if nodes[0].is_voter {
                note_database_problems(&database, details, &mut status);
            }
            status.databases.push(database);
        }
        let node = |node: &Neighbour| ClusterNode {
            name: node.contact.name.clone(),
            url: node.contact.url.clone(),
            voter: node.is_voter,
            answers: node.answers,
            databases: node.copies.len(),
            leads: status
                .databases
                .iter()
                .filter(|it| it.leader.as_ref() == Some(&node.contact.name))
                .count(),
        };
        status.nodes = nodes.iter().map(node).collect();
        status.nodes.sort_by(|a, b| a.name.cmp(&b.name));
        status
    }

    fn note_node_problems(&self, nodes: &[Neighbour], status: &mut ClusterStatus) {
        let (manager, me) = (&self.0.manager, &nodes[0]);
        if !me.is_voter {
            return match manager.waiting_for.borrow().as_str() {
                "" => status.note(
                    None,
                    "this node is no voter",
                    "a new node joins by itself; a removed one needs `syncline cluster add`",
                ),
                why => status.note(
                    None,
                    &format!("this node waits for its cluster: {why}"),
                    "a new cluster forms when all of its members run",
                ),
            };
        }
        if status.manager.is_none() {
            let voters = manager.voters();
            let replaced = nodes.iter().filter(|node| node.is_replaced).count();
            let has_moved =
                voters.iter().any(|voter| voter.id == me.contact.id && voter.url != me.contact.url);
            let hint = if 2 * replaced >= voters.len() {
                "most voters have new data directories. Put their old disks back; if those are gone, stop all nodes and run `syncline cluster reset` on each, which loses the writes that only those disks had"
            } else if has_moved {
                "this node has a new address. Change addresses one node at a time; if most have changed, stop all nodes and run `syncline cluster reset` on each"
            } else {
                "more than half of the voters must reach each other, and sync well within cluster.lease"
            };
            status.note(
                None,
                "the manager is away: a leader goes on while it has enough followers, but none can be replaced or restarted",
                hint,
            );
        }
        for node in nodes[1..].iter().filter(|node| node.is_voter) {
            let name = &node.contact.name;
            if !node.answers {
                let failure = manager.presence.failure(name);
                let why = failure.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
                if why.contains(OF_ANOTHER_CLUSTER) {
                    status.note(None, &format!("{name} is not of this cluster{why}"), REJOIN);
                } else if failure.is_some_and(|why| is_token_refused(&why)) {
                    let hint = "set auth.node_token here to a token that the other nodes know, with the scope replicate";
                    status.note(None, &format!("{name} refuses this node{why}"), hint);
                } else if status.manager.is_some() {
                    let hint = format!(
                        "start it; if it is gone for good: `syncline cluster remove URL {name}`"
                    );
                    status.note(None, &format!("{name} is down{why}"), &hint);
                } else {
                    status.note(
                        None,
                        &format!("{name} is down{why}"),
                        "start it, or check the link from this node",
                    );
                }
            } else if node.is_replaced {
                status.note(
                    None,
                    &format!("{name} has a new data directory"),
                    "it joins by itself while the manager has a majority",
                );
            } else if !me.reached_by.contains(name) {
                let hint = format!(
                    "check that it can connect to {}, that its auth.node_token is right, and that this node was not removed",
                    me.contact.url
                );
                status.note(None, &format!("{name} answers, but does not call this node"), &hint);
            }
        }
        if nodes.iter().filter(|node| node.is_voter).count() < 3 {
            status.note(
                None,
                "with fewer than three voters there is no failover",
                "start another node with `join`; it need not have a database",
            );
        }
    }
}

impl ClusterStatus {
    /// Databases with the same problem share an entry.
    fn note(&mut self, database: Option<&str>, what: &str, hint: &str) {
        let database = database.map(String::from);
        match self.problems.iter_mut().find(|problem| problem.what == what) {
            Some(known) => known.databases.extend(database),
            None => self.problems.push(ClusterProblem {
                databases: Vec::from_iter(database),
                what: what.into(),
                hint: hint.into(),
            }),
        }
    }
}

fn database(situation: ElectionInput<'_>, details: &DetailsByNode) -> ClusterDatabase {
    let last = situation.record.complete.clone().unwrap_or_default();
    let mut states: BTreeMap<_, _> =
        last.members.iter().map(|member| (&member.name, "down")).collect();
    for (node, copy) in
        situation.nodes.iter().filter_map(|node| Some((node, situation.copy_at(node)?)))
    {
        let state = match copy.activity {
            Activity::Disputed => "disputed",
            Activity::Candidate => "candidate",
            Activity::Full => "full",
            Activity::Stalled => "stalled",
            _ if copy.is_disk_low => "full",
            _ if !last.lists(copy.id) && !node.is_voter => continue,
            _ if !last.lists(copy.id) => "joining",
            Activity::Leader if copy.term >= last.promotion.term => "leader",
            Activity::Follower if copy.term >= last.promotion.term => "follower",
            _ => "behind",
        };
        states.insert(&node.contact.name, state);
    }
    let member = |(node, state): (&String, &str)| {
        let version =
            details.get(node).and_then(|all| all.get(situation.database)).map(|copy| copy.version);
        ClusterMember { node: node.clone(), state: state.into(), version }
    };
    ClusterDatabase {
        name: situation.database.into(),
        epoch: last.promotion.term * EPOCHS_PER_TERM,
        leader: situation.is_confirmed().then(|| last.leader.name.clone()),
        candidate: situation.record.trying.as_ref().map(|next| next.leader.name.clone()),
        acknowledge: last.acknowledge.clone(),
        needed: last.needed,
        degraded: last.needed == 0
            && last.acknowledge.parse().is_ok_and(|level: Level| level > Level::Disk),
        members: states.into_iter().map(member).collect(),
    }
}

/// Hints arrive as text from other nodes, which may run another version, so the text decides.
fn advises_loss(hint: &str) -> bool {
    hint.contains("--accept-loss")
}

fn note_database_problems(
    database: &ClusterDatabase,
    details: &DetailsByNode,
    status: &mut ClusterStatus,
) {
    // Giving up on members is advice only if some are gone, as a majority of the voters sees it.
    let is_gone = |member: &ClusterMember| matches!(member.state.as_str(), "down" | "joining");
    let may_advise_loss = status.manager.is_some() && database.members.iter().any(is_gone);
    let safe = |hint: &'_ str| match advises_loss(hint) && !may_advise_loss {
        true => "start the members that are down, and check the disks and links of the others"
            .to_owned(),
        false => hint.to_owned(),
    };
    let mut note = |what: &str, hint: &str| status.note(Some(&database.name), what, hint);
    let obstacle = details
        .iter()
        .find_map(|(node, all)| Some((node, all.get(&database.name)?.obstacle.as_ref()?)));
    let is_member =
        |member: &ClusterMember| !matches!(member.state.as_str(), "down" | "joining" | "disputed");
    match (&database.leader, obstacle) {
        (None, Some((_, error))) => {
            note(&format!("no writes: {}", error.message), &safe(&error.hint))
        }
        (None, None) if database.epoch == 0 => {
            note("no writes before the first epoch", "it begins when every voter answers")
        }
        (None, None) if !database.members.iter().any(is_member) => note(
            "no writes: every member is down or has lost its disk",
            &safe(
                "start one; if their disks are gone, `syncline promote --accept-loss` goes on with the furthest copy, without the writes that it lacks",
            ),
        ),
        (None, None) => note(
            "no writes: no leader is confirmed",
            "a failover takes a few leases; if this lasts, start the members that are down",
        ),
        (Some(leader), Some((node, error))) if advises_loss(&error.hint) => note(
            &format!("{node} misses members that others reach"),
            &format!(
                "{leader} leads and no write is lost; check the token and the links of {node}"
            ),
        ),
        (Some(_), Some((node, error))) => {
            note(&format!("{node} cannot begin an epoch: {}", error.message), &error.hint)
        }
        (Some(_), None) => {}
    }
    if database.degraded {
        note(
            "degraded: writes are on the leader's disk alone",
            "start the followers; the level returns when they have caught up",
        );
    }
    for ClusterMember { node, state, .. } in &database.members {
        match state.as_str() {
            "disputed" => note(
                &format!("{node} has another history"),
                "`syncline resolve --keep peer` there follows the cluster, and holds what only that node has",
            ),
            "full" | "stalled" => note(
                &format!("the disk of {node} is {state}"),
                "check that disk; the node catches up by itself afterwards",
            ),
            "behind" | "joining" if database.leader.is_some() => note(
                &format!("{node} has not caught up"),
                "`syncline status` there shows how far it is",
            ),
            _ => {}
        }
    }
}
