//! Carries out `manager::plan`, a few changes at a time, at the node that leads the manager. It also purges the databases
//! that were dropped long enough ago.
//!
//! It keeps nothing that a successor would need: what is under way shows in the records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use syncline_manager::directory::PlacedRecord;
use syncline_manager::duty::ElectionInput;
use syncline_manager::plan::{Movable, Planner, Site};
use syncline_manager::raft::Swap;
use syncline_manager::report::{Activity, Neighbour};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::Existence;

use super::Placed;
use crate::state::lock;

/// Moves that are under way in the whole cluster.
const MAX_MOVES: usize = 8;
/// After so many leases, a move that loads no copy makes room for another.
const STUCK_LEASES: u32 = 30;
/// Without news, the mover looks at all databases once in so many leases.
const LEASES_PER_SWEEP: u32 = 30;

#[derive(Default)]
struct Mover {
    /// Since when each move is known, by key.
    under_way: BTreeMap<String, Instant>,
    /// What the last turn has seen, and when.
    last: Option<(u64, Vec<Site>, Instant)>,
}

impl Placed {
    /// Runs as long as the node.
    pub(super) async fn keep_moving(self: Arc<Self>) {
        let mut mover = Mover::default();
        let mut pause = self.lease();
        loop {
            tokio::time::sleep(pause).await;
            pause = self.lease() / 5;
            let leads =
                self.manager.leader().is_some_and(|leader| leader.id == self.manager.contact.id);
            if !leads || !self.manager.has_majority() || !self.manager.has_settings() {
                mover = Mover::default();
                lock(&self.overdue).clear();
                pause = self.lease();
                continue;
            }

            let sites = self.sites();
            let revision = self.manager.register.borrow().changes.revision();
            let sweep = (self.lease() * LEASES_PER_SWEEP).min(self.options.keep_dropped);
            let is_same = |(seen, known, at): &(u64, Vec<Site>, Instant)| {
                *seen == revision && *known == sites && at.elapsed() < sweep
            };
            if mover.last.as_ref().is_some_and(is_same) {
                continue;
            }
            mover.last = Some((revision, sites.clone(), Instant::now()));

            let began = Instant::now();
            let (voters, swaps) = self.next_changes(&mut mover, sites);
            // With thousands of databases, looking at all of them takes a while.
            pause = pause.max(began.elapsed() * 30);
            join_all(swaps.into_iter().map(|swap| self.manager.submit_and_learn(swap))).await;
            let purges = self.expire_dropped().await;
            join_all(purges.into_iter().map(|swap| self.manager.submit_and_learn(swap))).await;
            if let Some(names) = voters {
                self.change_voters(names).await;
                mover.last = None;
            }
        }
    }

    async fn change_voters(&self, names: BTreeSet<String>) {
        let nodes = self.manager.nodes();
        let ids = nodes.iter().filter(|node| names.contains(&node.name)).map(|node| node.id.0);
        match self.manager.set_voters(ids.collect()).await {
            Ok(()) => tracing::info!(voters = ?names, "promoted a learner to voter"),
            Err(error) => tracing::warn!(%error, "could not change the voters"),
        }
        // The nodes' roles are read from the heartbeats' list, which follows a moment later.
        tokio::time::sleep(self.lease()).await;
    }

    fn next_changes(
        &self,
        mover: &mut Mover,
        sites: Vec<Site>,
    ) -> (Option<BTreeSet<String>>, Vec<Swap>) {
        let nodes = self.manager.presence.nodes();
        let live: Vec<(String, PlacedRecord)> = {
            let directory = self.manager.directory();
            directory.live().map(|(key, placed)| (key.clone(), placed.clone())).collect()
        };

        let mut swaps = Vec::new();
        let mut under_way = BTreeMap::new();
        let mut busy = 0;
        let mut candidates = Vec::new();
        for (key, placed) in &live {
            let input = ElectionInput { database: key, record: &placed.record, nodes: &nodes };
            let since = mover.under_way.get(key).copied();
            let is_moving =
                placed.record.is_moving() || (since.is_some() && input.better_leader().is_some());
            if is_moving {
                let since = since.unwrap_or_else(Instant::now);
                under_way.insert(key.clone(), since);
                busy +=
                    usize::from(since.elapsed() < self.lease() * STUCK_LEASES || is_loading(input));
            }
            if can_move(placed, &nodes) {
                let movable = Movable {
                    placement: placed.placement(),
                    prefer: &placed.record.prefer,
                    is_moving,
                };
                candidates.push((key, placed, movable));
            }
        }

        let mut planner = Planner::new(sites, live.iter().map(|(_, it)| &it.placement().nodes[..]));
        let movable: Vec<Movable<'_>> = candidates.iter().map(|(_, _, movable)| *movable).collect();
        for (index, nodes) in planner.changes(&movable, MAX_MOVES.saturating_sub(busy)) {
            let (key, placed, _) = candidates[index];
            tracing::info!(database = key, from = ?placed.placement().nodes, to = ?nodes, "moving");
            let mut record = EpochRecord::clone(&placed.record);
            let placement = record.placement.as_mut().expect("it is placed");
            placement.nodes = nodes;
            placement.serial += 1;
            swaps.push(Swap::new(key, placed.revision, &record));
            under_way.insert(key.clone(), Instant::now());
        }
        mover.under_way = under_way;
        (planner.next_voters(), swaps)
    }
}

/// Whether a database can have a leader that carries a move out, and no candidate would be disturbed.
fn can_move(placed: &PlacedRecord, nodes: &[Neighbour]) -> bool {
    let answers = |name: &str| nodes.iter().any(|node| node.contact.name == name && node.answers);
    let Some(last) = &placed.record.complete else { return false };
    placed.placement().existence == Existence::Live
        && last.is_covered_by(|member| answers(&member.name))
        && placed.record.trying.as_ref().is_none_or(|next| !answers(&next.leader.name))
}

fn is_loading(input: ElectionInput<'_>) -> bool {
    let mut copies = input.nodes.iter().filter_map(|node| input.copy_at(node));
    input.is_confirmed()
        && copies.any(|copy| copy.activity == Activity::Behind && !copy.is_disk_low)
}
