//! The status of the cluster: what one node sees in the heartbeats, and the findings of all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use syncline_base::change::capability::release_too_old;
use syncline_base::change::member::{Contact, EPOCHS_PER_TERM};
use syncline_base::error::Kind;
use syncline_base::net::http_client::websocket::is_token_refused;
use syncline_base::quoting;
use syncline_manager::duty::ElectionInput;
use syncline_manager::presence::{OF_ANOTHER_CLUSTER, REJOIN};
use syncline_manager::report::{Activity, Neighbour};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::name_in;

use super::candidacy::{loss_possible, lost_copy};
use super::node::Cluster;
use super::recovery::indispensable_nodes;
use super::requests::{CopyDetails, FindingsReport, NODE};
use crate::database::verdict::{Finding, Grade};
use crate::mirror::published::ApplicationStatus;
use crate::state::health::State;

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
    /// By name: those of the configuration, and at most 100 placed ones, for which those with problems are chosen first.
    pub databases: Vec<ClusterDatabase>,
    /// All databases that were created at run time.
    pub placed: PlacedSummary,
    /// The nodes that should lead the databases that prefer none themselves.
    pub prefer: Vec<String>,
    /// The databases of the node that was asked which the cluster does not manage.
    pub unmanaged: Vec<String>,
    /// Empty if all is well.
    pub problems: Vec<Finding>,
}

/// A status as a node sends it.
#[derive(Serialize, Deserialize)]
pub struct ClusterReport {
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// Always empty. Without this field, release 0.5.0 takes every node for too old to report its findings.
    #[serde(default)]
    unchecked: Vec<String>,
    /// By node: its databases that the cluster does not manage.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unmanaged_at: BTreeMap<String, Vec<String>>,
}

/// How many databases that were created at run time there are.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlacedSummary {
    /// Those that are not dropped.
    pub databases: usize,
    /// Of those, the ones that are in use.
    pub open: usize,
    /// The ones whose members are not where they should be.
    pub moving: usize,
    /// The ones that have no leader, or could get none.
    pub unavailable: usize,
    /// The ones that are placed on fewer of the cluster's nodes than they should have copies.
    pub lacking_copies: usize,
    /// The dropped ones that can be brought back.
    pub dropped: usize,
}

/// A node of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterNode {
    /// Its name.
    pub name: String,
    /// Where the other nodes reach it.
    pub url: String,
    /// False for a learner, before it has joined, and after it was removed.
    pub voter: bool,
    /// It belongs to the cluster without a vote.
    pub learner: bool,
    /// Its `node.zone`.
    pub zone: String,
    /// It is to have no placed copies.
    pub drained: bool,
    /// How many placed databases count on it, or are about to.
    pub placed: usize,
    /// How many dropped ones have their files there. A drain does not move those.
    pub dropped: usize,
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
    /// Whether it was created at run time.
    pub placed: bool,
    /// Whether it is idle. Its next request opens it.
    pub closed: bool,
    /// 0 before the first one.
    pub epoch: u64,
    /// None while too few members confirm one. For a closed database, the one that it would get.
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
    /// Set for the first file of an application: what its leader reports. It names no node if no leader has answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationStatus>,
}

/// One node's copy of a database.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterMember {
    /// The node's name.
    pub node: String,
    /// `leader`, `candidate`, `follower`, `behind`, `joining`, `disputed`, `full`, `stalled` or `down`. For a placed
    /// database also `closed`, `leaving` or `failed`.
    pub state: String,
    /// How far it is; none while it is down.
    pub version: Option<u64>,
}

/// The placed databases in a status.
const MAX_NAMED: usize = 100;
const MAX_PROBLEMS: usize = 200;

pub(super) type DetailsByNode = BTreeMap<String, CopyDetails>;

impl Cluster {
    /// Asks the other nodes how far they are, and what they find wrong. It waits a lease at most.
    /// `database` is among the listed databases, however many there are.
    pub async fn status(&self, database: Option<&str>) -> ClusterReport {
        let nodes = self.0.manager.presence.nodes();
        let details = self.details_of(&nodes).await;
        let mut status = self.status_from(&nodes, &details, database);
        let mut unmanaged_at = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.answers && node.belongs()) {
            let name = &node.contact.name;
            if !details.contains_key(name) {
                // The heartbeats would show such a node as well for up to a lease.
                let hint = "it may have just failed or stalled, so its copies are shown as they were, and its findings are unknown; ask again";
                let what = format!("{name} did not answer just now");
                status.note(Finding::new(Finding::NODE_AWAY, what, hint).about(name));
            } else if let Some(report) = findings_of(&details, name) {
                unmanaged_at.insert(name.clone(), report.unmanaged.clone());
            }
        }
        status.limit_problems(database);
        unmanaged_at.retain(|_, databases| !databases.is_empty());
        ClusterReport { status, unchecked: Vec::new(), unmanaged_at }
    }

    /// Asks the nodes that answer about their copies.
    pub(super) async fn details_of(&self, nodes: &[Neighbour]) -> DetailsByNode {
        let others: Vec<_> = nodes[1..]
            .iter()
            .filter(|node| node.answers)
            .map(|node| node.contact.clone())
            .collect();
        let ask = |contact: Contact| async move {
            let details = self.details_at(&contact).await.ok()?;
            Some((contact.name, details))
        };
        let mut details: DetailsByNode =
            join_all(others.into_iter().map(ask)).await.into_iter().flatten().collect();
        details.insert(self.0.manager.contact.name.clone(), self.details().await);
        details
    }

    /// The manager's leader, if this node reaches both that leader and a majority of the voters.
    pub(super) fn available_manager(&self, nodes: &[Neighbour]) -> Option<String> {
        let name = self.0.manager.leader()?.name;
        let answers = nodes.iter().any(|node| node.contact.name == name && node.answers);
        (answers && self.0.manager.has_majority()).then_some(name)
    }

    /// The same from the beats alone, without versions and findings.
    pub fn known_status(&self) -> ClusterStatus {
        self.status_from(&self.0.manager.presence.nodes(), &DetailsByNode::new(), None)
    }

    fn status_from(
        &self,
        nodes: &[Neighbour],
        details: &DetailsByNode,
        asked: Option<&str>,
    ) -> ClusterStatus {
        let manager = &self.0.manager;
        let mut status = ClusterStatus {
            node: manager.contact.name.clone(),
            manager: self.available_manager(nodes),
            ..ClusterStatus::default()
        };
        self.note_node_problems(nodes, &mut status);
        let settings = manager.directory().settings();
        status.prefer = settings.prefer;

        let records = self.records();
        let mut placed = Vec::new();
        let mut leads = BTreeMap::<String, usize>::new();
        for (key, record) in &records {
            let situation = ElectionInput { database: key, record, nodes };
            let database = describe(situation, details);
            if nodes[0].belongs() {
                for problem in database_problems(situation, &database, details, &status) {
                    status.note(problem.in_database(&database.name));
                }
            }
            if let Some(leader) = &database.leader {
                *leads.entry(leader.clone()).or_default() += 1;
            }
            if !database.placed {
                status.databases.push(database);
                continue;
            }
            status.placed.databases += 1;
            status.placed.open += usize::from(!database.closed);
            status.placed.moving += usize::from(record.is_moving());
            status.placed.unavailable += usize::from(database.leader.is_none());
            status.placed.lacking_copies += usize::from(lacks_copies(situation));
            placed.push(database);
        }
        self.note_placed_problems(nodes, &records, &mut status);
        self.note_missing_databases(details, &mut status);
        status.note_findings(nodes, details);
        self.note_stuck_drains(nodes, &mut status);
        status.list_placed(placed, asked);

        let node = |node: &Neighbour| {
            let name = &node.contact.name;
            let is_placed_here = |record: &&Arc<EpochRecord>| {
                record.placement.is_some() && record.needs_copy_at(name)
            };
            ClusterNode {
                name: name.clone(),
                url: node.contact.url.clone(),
                voter: node.is_voter,
                learner: node.is_learner,
                zone: node.traits.as_ref().map(|it| it.zone.clone()).unwrap_or_default(),
                drained: settings.drained.contains(name),
                placed: records.values().filter(is_placed_here).count(),
                dropped: manager
                    .directory()
                    .dropped()
                    .filter(|it| it.record.needs_copy_at(name))
                    .count(),
                answers: node.answers,
                databases: node.copies.keys().filter(|key| records.contains_key(*key)).count(),
                leads: leads.get(name).copied().unwrap_or_default(),
            }
        };
        status.nodes = nodes.iter().map(node).collect();
        status.nodes.sort_by(|a, b| a.name.cmp(&b.name));
        status
    }

    /// What concerns placed copies that are no members of a live database.
    fn note_placed_problems(
        &self,
        nodes: &[Neighbour],
        records: &BTreeMap<String, Arc<EpochRecord>>,
        status: &mut ClusterStatus,
    ) {
        let directory = self.0.manager.directory();
        status.placed.dropped = directory.dropped().count();
        // Until the cluster has formed, it has no record of any copy.
        let has_formed = !self.0.manager.voters().is_empty();
        for node in nodes.iter().filter(|_| has_formed) {
            let name = &node.contact.name;
            for (key, copy) in node.copies.iter() {
                if matches!(copy.activity, Activity::Unrecorded(_)) {
                    let what = format!(
                        "{name} has a copy that the cluster has no record of; it is neither served nor deleted"
                    );
                    let hint = "after forming the cluster again, start all its nodes, and check that they can read \
                         the backup; if a node or the backup is gone, or the copy is from another \
                         cluster, `syncline database undrop` at that node takes it over";
                    let finding = Finding::new(Finding::COPY_UNRECORDED, what, hint).about(name);
                    status.note(finding.in_database(name_in(key)));
                }
            }
        }
        for name in records.keys().filter(|name| directory.named(name).is_some()) {
            let what = "a database of the configuration hides the placed one of this name";
            let hint = "take it out of the configuration, or give it another name there";
            status.note(Finding::new("name-hidden", what, hint).in_database(name));
        }
    }

    fn note_missing_databases(&self, details: &DetailsByNode, status: &mut ClusterStatus) {
        for key in self.0.manager.missing_databases() {
            let what = "it existed before the cluster was reset, and no copy of it was found";
            let hint = "start a node that has a copy, or restore it from its backup; `syncline cluster recover URL` lists all such databases";
            status.note(Finding::new("database-missing", what, hint).in_database(name_in(&key)));
        }
        let is_searching =
            details.values().filter_map(|all| all.get(NODE)).any(|it| it.is_searching);
        if is_searching && status.manager.is_some() {
            let what = "the cluster still looks for the databases that it had before the reset";
            let hint = "this takes a moment once all nodes answer";
            status.note(Finding::new("searching", what, hint));
        }
    }

    fn note_node_problems(&self, nodes: &[Neighbour], status: &mut ClusterStatus) {
        let (manager, me) = (&self.0.manager, &nodes[0]);
        if !me.belongs() {
            let (what, hint) = match manager.waiting_for.borrow().as_ref() {
                None => (
                    "this node is not a voter".into(),
                    "a new node joins by itself; a removed one needs `syncline cluster add`".into(),
                ),
                Some(it) => {
                    (format!("this node waits for its cluster: {}", it.why), it.hint.to_string())
                }
            };
            return status.note(Finding::new("not-joined", what, hint));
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
            let what = "the manager is unavailable: a leader keeps running while it has enough followers, but \
                 none can be replaced or restarted";
            status.note(Finding::new("no-manager", what, hint));
        }
        for node in nodes[1..].iter().filter(|node| node.belongs()) {
            let name = &node.contact.name;
            let finding = if !node.answers {
                why_silent(
                    name,
                    manager.presence.failure(name).as_deref(),
                    status.manager.is_some(),
                )
            } else if node.is_replaced {
                let hint = "it joins by itself while the manager has a majority; if it does not, use `syncline cluster add`";
                Finding::new("node-replaced", format!("{name} has a new data directory"), hint)
            } else if !me.reached_by.contains(name) {
                let hint = format!(
                    "check that it can connect to {}, that its auth.node_token is right, and that this node was not removed",
                    me.contact.url
                );
                let what = format!("{name} answers, but does not connect to this node");
                Finding::new("no-link", what, hint)
            } else {
                continue;
            };
            status.note(finding.about(name));
        }
        if nodes.iter().filter(|node| node.is_voter).count() < 3 {
            let what = "with fewer than three voters there is no failover";
            let hint = "start another node with `join`; it need not have a database";
            status.note(Finding::new("few-voters", what, hint));
        }
    }
}

/// The finding about a node that does not answer. `failure` is that of the last attempt to reach it.
fn why_silent(name: &str, failure: Option<&str>, has_manager: bool) -> Finding {
    let why = failure.map(|why| format!(": {why}")).unwrap_or_default();
    let too_old = release_too_old(name);
    if failure == Some(too_old.message()) {
        Finding::new("node-refused", too_old.message(), too_old.hint_text())
    } else if why.contains(OF_ANOTHER_CLUSTER) {
        Finding::new("node-refused", format!("{name} is not of this cluster{why}"), REJOIN)
    } else if failure.is_some_and(is_token_refused) {
        let hint = "set auth.node_token here to a token that the other nodes know, with the scope replicate";
        Finding::new("node-refused", format!("{name} refuses this node{why}"), hint)
    } else {
        let remove = quoting::command("syncline cluster remove URL {}", &[&name]);
        let hint = match has_manager {
            true => format!("start it; if it is gone for good: `{remove}`"),
            false => "start it, or check the link from this node".into(),
        };
        Finding::new(Finding::NODE_AWAY, format!("{name} is down{why}"), hint)
    }
}

pub(super) fn findings_of<'a>(
    details: &'a DetailsByNode,
    node: &str,
) -> Option<&'a FindingsReport> {
    details.get(node)?.get(NODE)?.findings.as_ref()
}

impl ClusterStatus {
    pub(super) fn databases_with_problems(&self) -> BTreeSet<String> {
        self.problems.iter().flat_map(|problem| &problem.databases).cloned().collect()
    }

    /// Adds the most urgent of the placed databases to the list.
    fn list_placed(&mut self, mut placed: Vec<ClusterDatabase>, asked: Option<&str>) {
        let troubled = self.databases_with_problems();
        placed.sort_by_cached_key(|it| {
            (asked != Some(&it.name), it.leader.is_some(), !troubled.contains(&it.name))
        });
        self.databases.extend(placed.into_iter().take(MAX_NAMED));
        self.databases.sort_by(|a, b| a.name.cmp(&b.name));
    }

    /// Bounds the problems and the names in each. The database `asked` is kept, because callers filter by its name.
    pub(super) fn limit_problems(&mut self, asked: Option<&str>) {
        let is_asked = |name: &String| asked == Some(name);
        for problem in &mut self.problems {
            let mut seen = BTreeSet::new();
            problem.databases.retain(|name| seen.insert(name.clone()));
        }
        if self.problems.len() > MAX_PROBLEMS {
            self.problems.sort_by_cached_key(|it| {
                (!it.databases.iter().any(is_asked), !it.databases.is_empty())
            });
            let rest = self.problems.split_off(MAX_PROBLEMS);
            let what = format!("{} more problems are not listed", rest.len());
            let databases: BTreeSet<_> = rest.into_iter().flat_map(|it| it.databases).collect();
            let hint = "`syncline cluster status --database NAME` shows those of one database";
            let databases = Vec::from_iter(databases);
            self.problems.push(Finding { databases, ..Finding::new("not-listed", what, hint) });
        }
        for problem in self.problems.iter_mut().filter(|it| it.databases.len() > Finding::MAX_NAMED)
        {
            problem.databases.sort_by_key(|name| !is_asked(name));
            problem.limit_names();
        }
    }

    /// Databases with the same problem share an entry.
    pub(super) fn note(&mut self, finding: Finding) {
        let is_same = |it: &&mut Finding| it.node == finding.node && it.says_the_same(&finding);
        match self.problems.iter_mut().find(is_same) {
            Some(known) => known.databases.extend(finding.databases),
            None => self.problems.push(finding),
        }
    }
}

/// Whether a placed database is closed, or has only just been asked for.
fn is_idle(situation: ElectionInput<'_>) -> bool {
    let mut copies = situation.nodes.iter().filter_map(|node| situation.copy_at(node));
    situation.record.placement.is_some()
        && !situation.is_confirmed()
        && copies.all(|copy| !copy.is_wanted || copy.is_opening)
}

/// A removed node stays placed until another can take its copy.
fn lacks_copies(situation: ElectionInput<'_>) -> bool {
    let Some(placement) = &situation.record.placement else { return false };
    let is_placed = |node: &&Neighbour| node.belongs() && placement.has(&node.contact.name);
    situation.nodes.iter().filter(is_placed).count() < placement.copies
}

/// The nodes whose copies lack a backup although another node has one. Only the leader backs up.
fn nodes_without_backup(situation: ElectionInput<'_>) -> Vec<&str> {
    let has_backup = |node: &Neighbour| match situation.record.placement {
        Some(_) => node.traits.as_ref().is_some_and(|it| it.has_backup),
        None => situation.copy_at(node).is_some_and(|it| it.has_backup),
    };
    let nodes = || situation.nodes.iter().filter(|node| node.belongs());
    if !nodes().any(has_backup) {
        return Vec::new();
    }
    let lacking = nodes().filter(|node| situation.copy_at(node).is_some() && !has_backup(node));
    lacking.map(|node| node.contact.name.as_str()).collect()
}

/// The leader that an idle database would get, if the manager can grant an epoch and enough members have their copies.
fn next_leader(situation: ElectionInput<'_>) -> Option<String> {
    let voters = || situation.nodes.iter().filter(|node| node.is_voter);
    let has_majority = 2 * voters().filter(|node| node.answers).count() > voters().count();
    if !has_majority || situation.is_fill_cut_off() || situation.is_lost() {
        return None;
    }
    let Some(last) = &situation.record.complete else {
        let nodes = &situation.record.placement.as_ref()?.nodes;
        return nodes
            .first()
            .filter(|_| nodes.iter().all(|name| situation.node(name).is_some()))
            .cloned();
    };
    let is_usable = |member: &Contact| situation.is_usable(member);
    let first = [&last.leader].into_iter().chain(last.followers()).find(|it| is_usable(it))?;
    last.can_go_on_with(is_usable).then(|| first.name.clone())
}

pub(super) fn describe(situation: ElectionInput<'_>, details: &DetailsByNode) -> ClusterDatabase {
    let last = situation.record.complete.clone().unwrap_or_default();
    let is_idle = is_idle(situation);
    let mut states: BTreeMap<_, _> =
        last.members.iter().map(|member| (&member.name, "down")).collect();
    for (node, copy) in
        situation.nodes.iter().filter_map(|node| Some((node, situation.copy_at(node)?)))
    {
        let is_waking = is_idle || copy.is_opening || copy.activity == Activity::Closed;
        let state = match copy.activity {
            Activity::Disputed => "disputed",
            Activity::Candidate => "candidate",
            Activity::Full => "full",
            Activity::Stalled => "stalled",
            Activity::Failed | Activity::Unrecorded(_) => "failed",
            _ if copy.is_disk_low => "full",
            _ if !situation.record.needs_copy_at(&node.contact.name) => "leaving",
            _ if !last.lists(copy.id) && !node.belongs() => continue,
            _ if !last.lists(copy.id) && situation.record.complete.is_none() && is_waking => {
                "closed"
            }
            _ if !last.lists(copy.id) => "joining",
            Activity::Leader if copy.term >= last.promotion.term => "leader",
            Activity::Follower if copy.term >= last.promotion.term => "follower",
            _ if is_waking => "closed",
            _ => "behind",
        };
        states.insert(&node.contact.name, state);
    }
    let member = |(node, state): (&String, &str)| {
        let detail = details.get(node).and_then(|all| all.get(situation.database));
        let version = detail.filter(|_| state != "failed").map(|copy| copy.version);
        ClusterMember { node: node.clone(), state: state.into(), version }
    };
    let application_at =
        |node: &String| details.get(node)?.get(situation.database)?.application.clone();
    let application = application_at(&last.leader.name).filter(|_| situation.is_confirmed());
    let has_application = details.keys().any(|node| application_at(node).is_some());
    ClusterDatabase {
        name: name_in(situation.database).into(),
        placed: situation.record.placement.is_some(),
        closed: is_idle,
        epoch: last.promotion.term * EPOCHS_PER_TERM,
        leader: if is_idle {
            next_leader(situation)
        } else {
            situation.is_confirmed().then(|| last.leader.name.clone())
        },
        candidate: situation.record.trying.as_ref().map(|next| next.leader.name.clone()),
        acknowledge: last.acknowledge.clone(),
        needed: last.needed,
        degraded: last.needed == 0
            && last.acknowledge.parse().is_ok_and(|level: Level| level > Level::Disk),
        members: states.into_iter().map(member).collect(),
        application: has_application.then(|| application.unwrap_or_default()),
    }
}

/// Hints arrive as text from other nodes, which may run another version, so the text decides.
fn advises_loss(hint: &str) -> bool {
    hint.contains("--accept-loss")
}

/// The first thing that is wrong with a database, from the heartbeats alone.
pub(super) fn problem_of(
    situation: ElectionInput<'_>,
    database: &ClusterDatabase,
) -> Option<String> {
    let problems =
        database_problems(situation, database, &DetailsByNode::new(), &ClusterStatus::default());
    let down = database.members.iter().find(|member| member.state == "down");
    let first = problems.into_iter().next().map(|problem| problem.what);
    first.or_else(|| down.map(|member| format!("the copy at {} is unavailable", member.node)))
}

/// What is wrong, and what to do about it.
fn database_problems(
    situation: ElectionInput<'_>,
    database: &ClusterDatabase,
    details: &DetailsByNode,
    status: &ClusterStatus,
) -> Vec<Finding> {
    let key = situation.database;
    if situation.is_lost() {
        return vec![lost_copy().graded(Grade::Unavailable)];
    }
    // Giving up on members is advice only if some are gone, as a majority of the voters sees it.
    let is_gone = |member: &ClusterMember| matches!(member.state.as_str(), "down" | "joining");
    let may_advise_loss = status.manager.is_some() && database.members.iter().any(is_gone);
    let safe = |hint: &'_ str| match advises_loss(hint) && !may_advise_loss {
        true => "start the members that are down, and check the disks and links of the others"
            .to_owned(),
        false => hint.to_owned(),
    };
    let no_writes = |what: &str, hint: &str| {
        Some(Finding::new(Finding::NO_LEADER, what, hint).graded(Grade::ReadOnly))
    };
    let obstacle =
        details.iter().find_map(|(node, all)| Some((node, all.get(key)?.obstacle.as_ref()?)));
    let is_member =
        |member: &ClusterMember| !matches!(member.state.as_str(), "down" | "joining" | "disputed");
    let indispensable = indispensable_nodes(situation);
    let of_leader = match (&database.leader, obstacle) {
        _ if situation.is_fill_cut_off() => {
            let what = "its creation was cut off, so it serves no client and does not move";
            let hint = "drop it, and create it again";
            Some(Finding::new("creation-cut-off", what, hint).graded(Grade::Unavailable))
        }
        (None, Some((_, error))) => {
            no_writes(&format!("no writes: {}", error.message), &safe(&error.hint))
        }
        (None, None) if database.epoch == 0 => no_writes(
            "no writes before the first epoch",
            "it begins when every node that may have the database answers",
        ),
        (None, None) if !database.members.iter().any(is_member) => no_writes(
            "no writes: every member is down or has lost its disk",
            &safe(hint_without_members(situation, database, may_advise_loss)),
        ),
        // An idle database has no candidate that would report this.
        (None, None) if database.closed && may_advise_loss && !indispensable.is_empty() => {
            let error = loss_possible(&indispensable);
            no_writes(&format!("no writes: {}", error.message()), error.hint_text())
        }
        (None, None) => no_writes(
            "no writes: no leader is confirmed",
            "a failover takes a few times cluster.lease; if this lasts, start the members that are down",
        ),
        // Candidates of a placed database often overtake each other while it opens or moves.
        (Some(_), Some((_, error))) if database.placed && error.kind() == Some(Kind::Retry) => None,
        (Some(leader), Some((node, error))) if advises_loss(&error.hint) => {
            let what = format!("{node} cannot reach members that others reach");
            let hint = format!(
                "{leader} leads and no write is lost; check the token and the links of {node}"
            );
            Some(Finding::new("cannot-lead", what, hint).about(node))
        }
        (Some(_), Some((node, error))) => {
            let what = format!("{node} cannot begin an epoch: {}", error.message);
            let finding = Finding::new("cannot-lead", what, &error.hint).about(node);
            Some(finding.or_hint("fix the cause that the node's log names; the node tries again"))
        }
        (Some(_), None) => None,
    };
    let mut problems = Vec::from_iter(of_leader);
    if lacks_copies(situation) {
        let what = "it has fewer copies than configured";
        let hint = "the cluster adds them if it has a node to spare; else add one, or ask for fewer with `syncline database move --copies`";
        problems.push(Finding::new(Finding::FEW_COPIES, what, hint));
    }
    if database.degraded {
        let what = "degraded: writes are on the leader's disk alone";
        let hint = "start the followers; the level returns when they have caught up";
        problems.push(Finding::new(Finding::DEGRADED, what, hint));
    }
    problems.extend(copy_problems(situation, database, details));
    problems
}

/// What is wrong with single copies of a database.
fn copy_problems(
    situation: ElectionInput<'_>,
    database: &ClusterDatabase,
    details: &DetailsByNode,
) -> Vec<Finding> {
    let key = situation.database;
    let mut problems = Vec::new();
    for ClusterMember { node, state, .. } in &database.members {
        if let Some(trouble) = details.get(node).and_then(|all| all.get(key)?.trouble.as_ref()) {
            problems.push(Finding::new("copy-failed", &trouble.message, &trouble.hint).at(node));
            continue;
        }
        let mut note = |code: &str, what: String, hint: &str| {
            problems.push(Finding::new(code, what, hint).about(node));
        };
        let copy = situation.node(node).and_then(|node| situation.copy_at(node));
        if copy.is_some_and(|copy| copy.is_damaged) {
            let hint = "the cluster repairs it if a sound copy has caught up; otherwise run `syncline verify` at that node";
            note(State::SourceDamaged.as_str(), format!("the copy at {node} is damaged"), hint);
        }
        match state.as_str() {
            "failed" => {
                let hint = "the log of that node says why";
                note("copy-failed", format!("the copy at {node} does not open"), hint);
            }
            "disputed" => {
                let hint = "`syncline resolve --keep peer` there follows the cluster, and keeps the writes that only that node has as held entries";
                note(Finding::DISPUTED, format!("{node} has a conflicting history"), hint);
            }
            "full" | "stalled" => {
                let code = if state == "full" { Finding::DISK_LOW } else { Finding::DISK_STALLED };
                let hint = "check that disk; the node catches up by itself afterwards";
                note(code, format!("the disk of {node} is {state}"), hint);
            }
            "behind" | "joining" if database.leader.is_some() => {
                let hint = "`syncline status` there shows its progress";
                note("copy-behind", format!("{node} has not caught up"), hint);
            }
            _ => {}
        }
    }
    for node in nodes_without_backup(situation) {
        let what = format!("no backup is made while {node} leads");
        let hint = "copy the other nodes' backup settings into its configuration, and restart it";
        problems.push(Finding::new("no-backup", what, hint).about(node));
    }
    problems
}

fn hint_without_members(
    situation: ElectionInput<'_>,
    database: &ClusterDatabase,
    may_advise_loss: bool,
) -> &'static str {
    let has_no_copy = database.members.iter().all(|member| member.state == "down");
    if may_advise_loss && has_no_copy && situation.record.placement.is_some() {
        "start one; if all their disks are gone, run `syncline database drop`, then `cluster remove` \
         for any node that is gone for good, then `database create --from-backup`"
    } else {
        "start one; if their disks are gone, `syncline promote --accept-loss` continues with the \
         most up-to-date copy, without the writes that it lacks"
    }
}
