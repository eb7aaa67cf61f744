//! Draining a node. This only marks the node, and the mover then moves its copies.
//!
//! A drain begins only if enough other nodes take copies. If that changes later, the status says so.

use std::collections::BTreeSet;

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};
use syncline_manager::directory::ClusterSettings;
use syncline_manager::report::Neighbour;
use syncline_manager::unknown_node;

use super::node::Cluster;
use super::placed::Operation;
use super::status::ClusterStatus;
use crate::database::verdict::Finding;

impl Cluster {
    /// Moves the placed copies of a node to others, and its vote to a learner. With `undo`, it takes copies again.
    ///
    /// Without `accept_loss`, fails with `LOSS_POSSIBLE` if a backup lacks acknowledged writes of that node.
    pub async fn drain(&self, name: &str, undo: bool, accept_loss: bool) -> Result<()> {
        let manager = &self.0.manager;
        self.0.placed.prepare_change().await?;
        manager.nodes().iter().find(|node| node.name == name).ok_or_else(|| unknown_node(name))?;
        if undo {
            return manager.change_settings(|it| _ = it.drained.remove(name)).await.map(drop);
        }
        if !accept_loss {
            let mut keys = self.0.placed.keys_at(name);
            keys.retain(|key| {
                manager.directory().placed.get(key).is_some_and(|it| !it.placement().is_dropped())
            });
            self.0.placed.ensure_nothing_local_only(Operation::Move, keys, |it| it == name).await?;
        }

        let mut others = manager.presence.nodes();
        others.retain(|node| node.contact.name != name);
        let (copies, database) = {
            let directory = manager.directory();
            let widest = directory.live().map(|(_, it)| it.placement()).max_by_key(|it| it.copies);
            widest.map(|it| (it.copies, it.name.clone())).unwrap_or_default()
        };
        // The check is part of the swap, so the later of two simultaneous drains sees the earlier one.
        let change = |settings: &mut ClusterSettings| {
            if count_takers(&others, &settings.drained) >= copies {
                settings.drained.insert(name.into());
            }
        };
        let left = count_takers(&others, &manager.change_settings(change).await?.drained);
        if left >= copies {
            return Ok(());
        }
        let message =
            format!("{database} has {copies} copies, and {left} other nodes could take one");
        Err(Error::invalid(codes::TOO_FEW_MEMBERS, message).hint("add a node first"))
    }

    pub(super) fn note_stuck_drains(&self, nodes: &[Neighbour], status: &mut ClusterStatus) {
        let directory = self.0.manager.directory();
        let drained = directory.settings().drained;
        let takers = count_takers(nodes, &drained);
        for node in &drained {
            let undo = quoting::command("syncline cluster drain URL {} --undo", &[node]);
            let hint = format!("add a node, or end the drain: `{undo}`");
            let what =
                format!("the drain of {node} cannot finish: too few other nodes take copies");
            let stuck = Finding::new(Finding::DRAIN_STUCK, what, hint).about(node);
            for placement in directory.live().map(|(_, it)| it.placement()) {
                if placement.copies > takers && placement.has(node) {
                    status.note(stuck.clone().in_database(&placement.name));
                }
            }
        }
    }
}

/// How many of `nodes` may have copies.
fn count_takers(nodes: &[Neighbour], drained: &BTreeSet<String>) -> usize {
    let in_service = nodes.iter().filter(|it| it.belongs() && !drained.contains(&it.contact.name));
    in_service.filter(|node| node.traits.as_ref().is_none_or(|it| it.takes_copies)).count()
}
