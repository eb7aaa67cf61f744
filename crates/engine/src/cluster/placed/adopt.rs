//! Rebuilds the register from the records that the copies have stored, after a cluster was formed anew.
//!
//! Tombstones stay, so a register that lacks a copy of its own cluster has been lost. A node then records its copy if:
//!
//! - every node of the cluster, and every node that the copy's record names and that was not given up, answers; and
//! - none of them has stored a later record. So a drop outranks the copy of a node that was away.
//!
//! A later drop also outranks the copy if a node only remembers it, or the backup lists it. So the node asks them first.
//!
//! The record gets no epoch, and lists every node with a copy. The first epoch then goes to the furthest of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use syncline_backup::fleet::{Lists, placement_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::FormerDatabase;
use syncline_manager::raft::Swap;
use syncline_manager::report::{Activity, Neighbour};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, PlacedId, Placement, key_of, keys_of};

use super::Placed;
use super::backup_list::on_thread;
use super::copy::LocalCopy;
use crate::cluster::requests::NodeRequest;
use crate::replica::files::random;
use crate::state::lock;

const SWAPS_AT_ONCE: usize = 64;
/// How long a copy is kept at least, if no other copy says that it was dropped.
const MIN_KEPT: Duration = Duration::from_secs(24 * 3600);

impl Placed {
    /// Ends when the register has all of this node's copies. It loses records only while the node is stopped.
    pub(super) async fn keep_adopting(self: Arc<Self>) {
        let mut pause = self.lease() / 20;
        loop {
            let unrecorded = self.unrecorded();
            if unrecorded.is_empty() {
                return;
            }
            if self.manager.has_majority()
                && let Err(error) = self.adopt_all(unrecorded).await
            {
                tracing::debug!(%error, "could not record this node's copies");
            }
            tokio::time::sleep(pause).await;
            pause = (pause + pause / 4).min(2 * self.lease());
        }
    }

    /// The stored records of the copies that the register lacks.
    pub(super) fn unrecorded(&self) -> Vec<EpochRecord> {
        let directory = self.manager.directory();
        let copies = lock(&self.copies);
        let lacking = copies.iter().filter(|(key, _)| !directory.placed.contains_key(*key));
        lacking.filter_map(|(_, copy)| copy.stored.clone()).collect()
    }

    async fn adopt_all(self: &Arc<Self>, mut unrecorded: Vec<EpochRecord>) -> Result<()> {
        let nodes = self.manager.presence.nodes();
        if !nodes[0].belongs() || nodes.iter().any(|node| node.belongs() && !node.answers) {
            return Ok(());
        }
        let given_up = self.manager.given_up_nodes();
        unrecorded.retain(|stored| {
            self.is_alone || is_this_nodes_turn(placement_of(stored), &nodes, &given_up)
        });
        let mut counts = BTreeMap::<u64, usize>::new();
        for stored in &unrecorded {
            *counts.entry(placement_of(stored).cluster).or_default() += 1;
        }
        let Some((most_common, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else {
            return Ok(());
        };
        let cluster = self.settle_cluster_id(most_common).await?;

        // The copies of another cluster stay as they are.
        unrecorded.retain(|stored| placement_of(stored).cluster == cluster);
        // A single node adopts at every start, and has missed no drop unless the copy comes from a cluster.
        let may_have_missed = |stored: &EpochRecord| {
            !self.is_alone || placement_of(stored).nodes != [self.own_name()]
        };
        if unrecorded.iter().any(may_have_missed) {
            self.apply_missed_drops(&mut unrecorded, &nodes).await.inspect_err(|error| {
                tracing::warn!(%error, "this node's copies wait until it knows which were dropped");
            })?;
        }
        let adoptions =
            futures_util::stream::iter(unrecorded).map(|stored| self.adopt(stored, &nodes));
        let mut outcomes = adoptions.buffer_unordered(SWAPS_AT_ONCE);
        let mut result = Ok(());
        while let Some(outcome) = outcomes.next().await {
            result = result.and(outcome);
        }
        result
    }

    /// Marks the records whose drop no copy has stored. Their retention starts now, even after a purge.
    async fn apply_missed_drops(
        self: &Arc<Self>,
        records: &mut [EpochRecord],
        nodes: &[Neighbour],
    ) -> Result<()> {
        let keys: Vec<String> = records.iter().map(|it| placement_of(it).key()).collect();
        let memories = self.latest_memories(keys, nodes).await?;
        let this = self.clone();
        let all_listed = on_thread(move || this.listed_records()).await?;
        let now = self.options.template.clock.now();
        for own in records.iter_mut().filter_map(|record| record.placement.as_mut()) {
            let listed = all_listed.get(&own.key()).map(placement_of);
            let in_backup =
                listed.filter(|it| it.is_dropped()).map(|it| (it.serial, it.adopted_at));
            let remembered = memories.get(&own.key()).filter(|it| it.is_dropped);
            let drops =
                in_backup.into_iter().chain(remembered.map(|it| (it.serial, it.adopted_at)));
            // A copy that was restored or adopted since then counts its serials separately, as in a clone.
            let missed = drops
                .filter(|(serial, adopted_at)| {
                    *serial > own.serial && *adopted_at >= own.adopted_at
                })
                .max();
            if let Some((serial, _)) = missed
                && own.existence == Existence::Live
            {
                tracing::warn!(database = own.key(), "it was dropped while this node was away");
                let earliest_purge = now + self.options.keep_dropped.max(MIN_KEPT);
                own.existence = Existence::Dropped(now);
                own.kept_until = listed.and_then(|it| it.kept_until).max(Some(earliest_purge));
                own.serial = serial;
            }
        }
        Ok(())
    }

    /// The latest that any node remembers of each of these databases, from before the reset.
    async fn latest_memories(
        &self,
        keys: Vec<String>,
        nodes: &[Neighbour],
    ) -> Result<BTreeMap<String, FormerDatabase>> {
        let mut all = self.manager.memories_of(&keys);
        for node in nodes[1..].iter().filter(|it| it.belongs()) {
            let request = NodeRequest::Memories { keys: keys.clone() };
            let theirs: Vec<(String, FormerDatabase)> =
                request.send(&self.manager, &node.contact, 5 * self.lease()).await?;
            all.extend(theirs);
        }
        all.sort_by_key(|(_, memory)| memory.serial);
        let mut latest = BTreeMap::new();
        latest.extend(all);
        Ok(latest)
    }

    /// The backup's records by key; none without a backup. Blocks on the location.
    fn listed_records(&self) -> Result<BTreeMap<String, EpochRecord>> {
        let lists = match self.options.lists_to_restore()? {
            Some((lists, _)) => Some(lists),
            None => self.options.template.own_archive()?.as_ref().map(Lists::load).transpose()?,
        };
        Ok(lists.map(|lists| lists.merged()).unwrap_or_default())
    }

    /// Fails if the register has a record by now, or another database has the name.
    async fn adopt(&self, mut record: EpochRecord, nodes: &[Neighbour]) -> Result<()> {
        let placement = record.placement.as_mut().expect("a stored record has a placement");
        let key = placement.key();
        // A single node finds its own records at each start, and need not store them again.
        if !self.is_alone || placement.nodes != [self.own_name()] {
            placement.nodes.retain(|name| nodes.iter().any(|node| node.contact.name == *name));
            for node in nodes.iter().filter(|node| node.copies.contains_key(&key)) {
                if !placement.has(&node.contact.name) {
                    placement.nodes.push(node.contact.name.clone());
                }
            }
            self.fit_copies(placement);
            placement.serial += 1;
            placement.adopted_at = Some(placement.serial);
        }
        if placement.is_dropped() {
            return self.manager.submit_and_learn(Swap::new(&key, 0, &record)).await.map(drop);
        }
        self.record_with_name(0, &record).await.map(drop)
    }

    /// Places the copies that are missing. The mover would wait for a first epoch, which waits for enough members.
    fn fit_copies(&self, placement: &mut Placement) {
        if self.is_alone {
            placement.grows_in_cluster |= placement.copies > 1;
            placement.copies = 1;
            return;
        }
        let wanted =
            if placement.grows_in_cluster { self.options.copies } else { placement.copies };
        if placement.nodes.len() < wanted {
            placement.nodes = self.planner().resize(placement, wanted);
        }
        // In a cluster of one node, a database that needs a follower would take no writes.
        if placement.nodes.len() > 1 {
            placement.grows_in_cluster = false;
            placement.copies = wanted;
        }
    }

    /// Fails if several databases may be meant by `name`, and the register cannot order them because it lacks one.
    pub(super) fn ensure_undrop_needs_no_id(&self, name: &str) -> Result<()> {
        let nodes = self.manager.presence.nodes();
        let directory = self.manager.directory();
        let mut choices = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.belongs()) {
            for (key, copy) in node.copies.iter() {
                if matches!(copy.activity, Activity::Unrecorded(_))
                    && !directory.placed.contains_key(key)
                    && let Some((_, id)) = key.split_once('@').filter(|(own, _)| *own == name)
                {
                    choices.insert(key, format!("{id} (unrecorded, at {})", node.contact.name));
                }
            }
        }
        if choices.is_empty() {
            return Ok(());
        }
        for (key, placed) in directory.placed.range(keys_of(name)) {
            if matches!(placed.placement().existence, Existence::Dropped(_)) {
                choices.insert(key, format!("{} (dropped)", placed.placement().id));
            }
        }
        if choices.len() == 1 {
            return Ok(());
        }
        let ids = Vec::from_iter(choices.into_values()).join(", ");
        let message = format!("several databases have had the name {name:?}: {ids}");
        Err(Error::invalid(codes::DATABASE_AMBIGUOUS, message).hint(
            "nothing has changed; choose one with --id. An unrecorded one may never have been dropped; \
             run the command for it at its node",
        ))
    }

    /// Records this node's copy because an operator says so: also if its other nodes are gone, or it is from another
    /// cluster. A dropped one is recorded as dropped. Returns its key; none if this node has no such copy.
    pub(super) async fn adopt_by_hand(
        self: &Arc<Self>,
        name: &str,
        id: Option<&str>,
    ) -> Result<Option<String>> {
        if let Some(id) = self.sole_copy_without_record(name, id) {
            // Only the lost record said which of the two was dropped, so the operator decides.
            if self.manager.directory().named(name).is_some() {
                return Err(name_taken_by_another(name, id));
            }
            self.replace_record(name, id).await?;
        }
        let is_meant = |stored: &EpochRecord| {
            let placement = placement_of(stored);
            placement.name == name && id.is_none_or(|id| id == placement.id.to_string())
        };
        let Some(stored) = self.unrecorded().into_iter().find(is_meant) else { return Ok(None) };
        let key = placement_of(&stored).key();
        self.adopt(stored, &self.manager.presence.nodes()).await?;
        Ok(Some(key))
    }

    /// The id of a copy here whose record is unusable, and of which neither the register nor another node can have one.
    fn sole_copy_without_record(&self, name: &str, id: Option<&str>) -> Option<PlacedId> {
        let nodes = self.manager.presence.nodes();
        let directory = self.manager.directory();
        let copies = lock(&self.copies);
        let mut damaged = copies.range(keys_of(name)).filter(|(_, it)| it.record_damage.is_some());
        damaged.find_map(|(key, _)| {
            let (_, own_id) = key.split_once('@')?;
            let mut others = nodes[1..].iter().filter(|node| node.belongs());
            let is_meant = id.is_none_or(|id| id == own_id)
                && !directory.placed.contains_key(key)
                && others.all(|node| node.answers && !node.copies.contains_key(key));
            u64::from_str_radix(own_id, 16).ok().filter(|_| is_meant).map(PlacedId)
        })
    }

    /// Gives such a copy the record of a live database at this node alone, and reads its folder again.
    async fn replace_record(self: &Arc<Self>, name: &str, id: PlacedId) -> Result<()> {
        let key = key_of(name, id);
        // The new record must outrank the one in the backup's list, and keep the cluster's id.
        let this = self.clone();
        let all_listed = on_thread(move || this.listed_records()).await?;
        let listed = all_listed.get(&key).map(placement_of);
        let other_cluster = self.unrecorded().first().map(|it| placement_of(it).cluster);
        let cluster = other_cluster.or(listed.map(|it| it.cluster)).map_or_else(random, Ok)?;
        let placement = Placement {
            name: name.into(),
            id,
            cluster: self.settle_cluster_id(cluster).await?,
            serial: listed.map_or(0, |it| it.serial) + 1,
            adopted_at: listed.and_then(|it| it.adopted_at),
            copies: 1,
            nodes: vec![self.own_name().into()],
            grows_in_cluster: true,
            // If its other files are gone too, it must not start empty.
            had_epoch: true,
            ..Placement::default()
        };
        let mut record = all_listed.get(&key).cloned().unwrap_or_default();
        record.placement = Some(placement);
        let this = self.clone();
        let store = move || {
            let folder = this.folder(&key)?;
            folder.store(&record, SystemTime::now())?;
            let found = LocalCopy::found(folder.read(&this.options));
            // Another request may have done the same, and the copy may be in use by now.
            if let Some(copy) = lock(&this.copies).get_mut(&key)
                && copy.record_damage.is_some()
                && !copy.is_busy()
            {
                *copy = found;
            }
            Ok(())
        };
        on_thread(store).await
    }
}

fn name_taken_by_another(name: &str, id: PlacedId) -> Error {
    let key = key_of(name, id);
    let message =
        format!("{key} has no usable record, and another database is called {name:?} now");
    Error::diverged(codes::DATABASE_EXISTS, message).hint(format!(
        "if you had dropped {key}, stop this node, move that folder out of databases/, and start the node; \
         to serve it instead, drop the present {name} and repeat this command"
    ))
}

/// Whether all nodes that may have a copy answer, and this one has the latest record.
fn is_this_nodes_turn(
    placement: &Placement,
    nodes: &[Neighbour],
    given_up: &BTreeSet<String>,
) -> bool {
    let answers =
        |name: &String| nodes.iter().any(|node| node.contact.name == *name && node.answers);
    let key = placement.key();
    let latest = nodes.iter().filter_map(|node| match node.copies.get(&key)?.activity {
        Activity::Unrecorded(serial) => Some((serial, &node.contact.name)),
        _ => None,
    });
    placement.nodes.iter().all(|name| answers(name) || given_up.contains(name))
        && latest.max().is_some_and(|(_, name)| *name == nodes[0].contact.name)
}
