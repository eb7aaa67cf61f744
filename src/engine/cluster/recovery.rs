//! The databases that cannot continue unless an operator accepts a possible loss, and how they then continue.

use serde::{Deserialize, Serialize};

use super::manager::duty::ElectionInput;
use super::manager::report::{Activity, Neighbour};
use super::node::Cluster;
use super::status::DetailsByNode;
use crate::change::Position;
use crate::codes;
use crate::error::{Error, Result};
use crate::protocol::order::placement::name_in;

/// What `cluster recover` shows before it changes anything.
#[derive(Serialize, Deserialize)]
pub(crate) struct RecoveryPlan {
    pub stranded: Vec<StrandedDatabase>,
    /// The keys of the databases of which no copy was found after a reset.
    pub missing: Vec<String>,
}

/// A database whose acknowledged writes may be only on copies that are unavailable.
#[derive(Serialize, Deserialize)]
pub(crate) struct StrandedDatabase {
    /// The register's key.
    pub database: String,
    /// The nodes of the unavailable copies.
    pub without: Vec<String>,
    /// The node with the most advanced copy; none if no copy is left.
    pub node: Option<String>,
    /// That copy's version. It is unknown if the copy has not been open since its node started.
    pub version: Option<u64>,
}

/// The nodes that may have acknowledged writes which no available copy has. Empty if no write is in doubt.
pub(super) fn indispensable_nodes(situation: ElectionInput<'_>) -> Vec<String> {
    let record = situation.record;
    match (&record.complete, &record.placement) {
        (Some(last), _) if last.is_covered_by(|member| situation.is_usable(member)) => Vec::new(),
        (Some(last), _) => {
            let unusable = last.members.iter().filter(|member| !situation.is_usable(member));
            unusable.map(|member| member.name.clone()).collect()
        }
        (None, _) if record.is_new() => Vec::new(),
        // Before the first epoch after a reset, any node with a copy may have the latest writes.
        (None, Some(placement)) => {
            placement.nodes.iter().filter(|name| situation.node(name).is_none()).cloned().collect()
        }
        (None, None) => {
            let silent = situation.nodes.iter().filter(|node| !node.answers);
            silent.map(|node| node.contact.name.clone()).collect()
        }
    }
}

fn stranded(situation: ElectionInput<'_>, details: &DetailsByNode) -> Option<StrandedDatabase> {
    let without = indispensable_nodes(situation);
    if without.is_empty() {
        return None;
    }
    let progress = |node: &Neighbour| {
        let name = &node.contact.name;
        let copy = situation.copy_at(node)?;
        // The empty copy on a new disk must not pass for the database.
        let has_data = copy.term > 0 || copy.first_rank.is_some();
        let is_sound = !copy.activity.is_out() && copy.activity != Activity::Disputed;
        let may_lead = node.belongs() && situation.record.needs_copy_at(name);
        let open = details.get(name).and_then(|all| all.get(situation.database));
        let version = copy.closed_at.map(|at| at.0).or(open.map(|detail| detail.version));
        (has_data && is_sound && may_lead).then(|| (copy.term, version, name.clone()))
    };
    let best = situation.nodes.iter().filter_map(progress).max();
    Some(StrandedDatabase {
        database: situation.database.into(),
        without,
        version: best.as_ref().and_then(|(_, version, _)| *version),
        node: best.map(|(_, _, name)| name),
    })
}

impl Cluster {
    /// Needs the manager's majority, because a node that is cut off would take every copy for lost.
    pub(crate) async fn plan_recovery(&self) -> Result<RecoveryPlan> {
        let manager = &self.0.manager;
        self.wait_for_voters().await;
        manager.ensure_majority()?;
        manager.catch_up().await?;
        let nodes = manager.presence.nodes();
        let details = self.details_of(&nodes).await;
        let mut plan = RecoveryPlan { stranded: Vec::new(), missing: manager.missing_databases() };
        for (database, record) in &self.records() {
            let situation = ElectionInput { database, record, nodes: &nodes };
            plan.stranded.extend(stranded(situation, &details));
        }
        Ok(plan)
    }

    /// Carries out one entry of a plan. It gives up only the copies at the nodes `without`, which the operator has seen.
    pub(crate) async fn recover(
        &self,
        database: &str,
        node: &str,
        without: &[String],
    ) -> Result<Position> {
        let manager = &self.0.manager;
        manager.ensure_majority()?;
        let (_, record) = manager.record(database)?;
        let nodes = manager.presence.nodes();
        let lost = indispensable_nodes(ElectionInput { database, record: &record, nodes: &nodes });
        if let Some(other) = lost.iter().find(|name| !without.contains(name)) {
            let message = format!("{} now lacks its copy at {other}, too", name_in(database));
            return Err(Error::diverged(codes::LOSS_POSSIBLE, message)
                .hint("start that node, or repeat the command to see what may be lost now"));
        }
        self.promote(database, Some(node), !lost.is_empty()).await
    }

    pub(crate) async fn forget_missing(&self, database: &str) -> Result<()> {
        self.0.manager.forget_missing(database).await
    }
}
