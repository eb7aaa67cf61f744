//! Dropping a database, and bringing it back.
//!
//! A drop is one swap of the record, after which no epoch can complete. What is left is to end the last one:
//!
//! 1. Enough members close their copies that the leader can acknowledge nothing more: the leader itself, or N − w of N.
//! 2. Any other member closes its copy, or its evidence of a confirmed leader runs out.
//!
//! Only then is the drop answered, and its name free. If that takes too long, the record keeps `is_drop_pending`, and
//! whoever wants the name waits again. A node that was removed counts as closed: the operator has vouched for it.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::Contact;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::Activity;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement, keys_of, name_in};

use super::local_only::{Obstacle, Obstacles, Operation, describe, refuse};
use super::operations::{name_taken, outcome_unknown};
use super::{DatabaseEntry, Patience, Placed, unknown_database};
use crate::cluster::requests::NodeRequest;
use crate::database::Database;
use crate::state::lock;

/// A copy serves for a lease after it has seen its leader confirmed, by reports that may be a lease old.
const EVIDENCE_LEASES: u32 = 3;

/// A part of a spanning transaction that waits for its decision.
#[derive(Serialize, Deserialize)]
pub(in crate::cluster) struct PreparedPart {
    participant: String,
    decider: String,
}

impl Placed {
    pub async fn drop_database(
        self: &Arc<Self>,
        name: &str,
        accept_loss: bool,
    ) -> Result<DatabaseEntry> {
        self.prepare_change().await?;
        let (key, placed) = self.lookup(name).await?.ok_or_else(|| unknown_database(name))?;
        // Closing flushes, so without a backup there is nothing to ask.
        let has_backup = self.has_backup(&placed.record);
        if has_backup && !accept_loss {
            self.wait_for_backup(&key).await?;
        }
        self.ensure_no_transaction_depends(&key).await?;

        let now = self.options.template.clock.now();
        let drop = |record: &mut EpochRecord| {
            let placement = record.placement.as_mut().ok_or_else(|| unknown_database(name))?;
            match placement.existence {
                Existence::Live => {
                    placement.kept_until = Some(now + self.options.keep_dropped);
                    placement.is_backed_up = false;
                    placement.existence = Existence::Dropped(now);
                }
                // Half of another database's rows are not worth bringing back.
                Existence::Filling => placement.abandon(),
                Existence::Dropped(_) | Existence::Purged => {}
            }
            placement.is_drop_pending = true;
            Ok(())
        };
        let record =
            self.change_record(&key, drop).await.map_err(|error| outcome_unknown(name, error))?;
        self.finish_drop(&key, &record).await.map_err(|nodes| drop_pending(name, &nodes))?;
        self.wait_until_stored(&key).await?;

        // A transaction may have been decided here between the first look and the fence. No other can be from now on.
        if let Err(error) = self.ensure_no_transaction_depends(&key).await {
            self.revive(&key).await.map_err(|error| outcome_unknown(name, error))?;
            return Err(error);
        }
        tracing::info!(database = key, "dropped");

        // Writes may have been acknowledged between the first look and the fence.
        if has_backup {
            let obstacles = self.check_last_backup(&key, &record).await;
            if !obstacles.is_empty() && !accept_loss {
                return Err(dropped_without_backup(name, &obstacles));
            }
        }
        self.entry_of(&key)
    }

    /// Fails if the backup is known to lack writes. A database that has lost its nodes can still be dropped.
    async fn wait_for_backup(self: &Arc<Self>, key: &str) -> Result<()> {
        let mut obstacles =
            self.wait_for_obstacles(Operation::Drop, vec![key.into()], &|_| true).await;
        obstacles.retain(|_, all| all.iter().any(|it| matches!(it, Obstacle::Writes { .. })));
        refuse(Operation::Drop, &obstacles)
    }

    /// Records that the backup of a `dropped` database is complete, or else returns why it may not be.
    async fn check_last_backup(self: &Arc<Self>, key: &str, dropped: &EpochRecord) -> Obstacles {
        let obstacles = self.wait_for_obstacles(Operation::Drop, vec![key.into()], &|_| true).await;
        let note = |record: &mut EpochRecord| {
            // It may have been brought back and dropped again meanwhile.
            if let Some(placement) = &mut record.placement
                && record.complete == dropped.complete
            {
                placement.is_backed_up = matches!(placement.existence, Existence::Dropped(_));
            }
            Ok(())
        };
        // Without this note, a purge asks the last leader again.
        if obstacles.is_empty()
            && let Err(error) = self.change_record(key, note).await
        {
            tracing::debug!(database = key, "a complete backup is not recorded: {error}");
        }
        obstacles
    }

    /// Fails while an earlier database of this name may still be served.
    pub(super) async fn finish_drops_before(&self, next: &Placement) -> Result<()> {
        let name = &next.name;
        let mut pending = Vec::new();
        let keys = keys_of(name);
        for (key, earlier) in self.manager.directory().placed.range(keys) {
            if earlier.placement().is_drop_pending && earlier.placement().id != next.id {
                pending.push((key.clone(), earlier.record.clone()));
            }
        }
        for (key, record) in pending {
            self.finish_drop(&key, &record).await.map_err(|nodes| name_not_free(name, &nodes))?;
        }
        Ok(())
    }

    /// Fails with the nodes that may still serve it.
    async fn finish_drop(&self, key: &str, dropped: &EpochRecord) -> Result<(), Vec<String>> {
        self.wait_until_fenced(key, dropped).await?;
        let finish = |record: &mut EpochRecord| {
            // It may have been brought back and dropped again meanwhile.
            if let Some(placement) = &mut record.placement
                && record.complete == dropped.complete
            {
                placement.is_drop_pending = false;
            }
            Ok(())
        };
        // A mark that stays costs the next database of this name only another look at the copies.
        if let Err(error) = self.change_record(key, finish).await {
            tracing::debug!(database = key, "the end of a drop is not recorded: {error}");
        }
        Ok(())
    }

    async fn wait_until_fenced(&self, key: &str, record: &EpochRecord) -> Result<(), Vec<String>> {
        let Some(last) = &record.complete else { return Ok(()) };
        let patience = self.effect_patience();
        let mut fenced_at = None;
        loop {
            let nodes = self.manager.presence.nodes();
            let input = ElectionInput { database: key, record, nodes: &nodes };
            let has_closed = |member: &Contact| {
                let Some(node) = input.node(&member.name) else { return false };
                input.copy_at(node).is_none_or(|copy| {
                    matches!(copy.activity, Activity::Dropped | Activity::Failed)
                })
            };
            if last.members.iter().all(has_closed) {
                return Ok(());
            }
            let cluster = self.manager.nodes();
            let is_out = |member: &Contact| {
                has_closed(member) || cluster.iter().all(|node| node.name != member.name)
            };
            if last.is_covered_by(is_out) {
                let since = *fenced_at.get_or_insert_with(Instant::now);
                if since.elapsed() >= self.lease() * EVIDENCE_LEASES {
                    return Ok(());
                }
            }
            if !patience.pause().await {
                let open = last.members.iter().filter(|member| !is_out(member));
                return Err(open.map(|member| member.name.clone()).collect());
            }
        }
    }

    /// The prepared parts in this node's open databases. A database with one stays open.
    pub(in crate::cluster) async fn prepared_parts(&self) -> Vec<PreparedPart> {
        let mut parts = Vec::new();
        for hosted in self.hosted.all() {
            let database = &hosted.database;
            // Only a leader knows without reading. While there is none, any copy may have the part.
            let may_have_one = lock(&database.shared().coordination.prepared_since).is_some()
                || !hosted.is_serving();
            if may_have_one && let Ok(Some(row)) = database.blocking(Database::prepared).await {
                parts.push(PreparedPart { participant: hosted.key().into(), decider: row.decider });
            }
        }
        parts
    }

    /// A part that is just passing is waited for.
    pub(super) async fn ensure_no_transaction_depends(&self, key: &str) -> Result<()> {
        let patience = Patience::of(self.lease());
        loop {
            let nodes = self.manager.presence.nodes();
            let others = nodes[1..].iter().filter(|node| node.answers);
            let ask = |contact| {
                NodeRequest::PreparedParts.send::<Vec<PreparedPart>>(
                    &self.manager,
                    contact,
                    self.lease(),
                )
            };
            let answers = join_all(others.map(|node| ask(&node.contact))).await;
            let mut parts = self.prepared_parts().await;
            parts.extend(answers.into_iter().flatten().flatten());

            let Some(part) =
                parts.iter().find(|part| part.decider == key || part.participant == key)
            else {
                return Ok(());
            };
            if !patience.pause().await {
                let (participant, decider) = (name_in(&part.participant), name_in(&part.decider));
                let message =
                    format!("{participant} has a prepared transaction, which {decider} decides");
                return Err(Error::retry(codes::DATABASE_IN_TRANSACTION, message)
                    .hint("nothing was dropped; try again, and if it lasts see `syncline status` and `syncline end transaction`"));
            }
        }
    }

    /// Brings back the last dropped database of this name, or the one with `id`. If the register has none, it takes over
    /// this node's copy of that name as it is: the operator cannot know whether that was dropped.
    pub async fn undrop(self: &Arc<Self>, name: &str, id: Option<&str>) -> Result<DatabaseEntry> {
        self.prepare_change().await?;
        if id.is_none() {
            self.ensure_undrop_needs_no_id(name)?;
        }
        let newest = {
            let directory = self.manager.directory();
            let dropped = directory.placed.iter().filter_map(|(key, placed)| {
                let placement = placed.placement();
                let Existence::Dropped(at) = placement.existence else { return None };
                let is_meant =
                    placement.name == name && id.is_none_or(|id| id == placement.id.to_string());
                is_meant.then(|| (at, key.clone()))
            });
            dropped.max()
        };
        let key = match newest {
            Some((_, key)) => {
                self.ensure_below_limit()?;
                self.revive(&key).await?;
                tracing::info!(database = key, "brought back");
                key
            }
            None => self.adopt_by_hand(name, id).await?.ok_or_else(|| nothing_to_undrop(name))?,
        };
        self.wait_until_stored(&key).await?;

        // Its copies report themselves as dropped for a moment. If it stays unavailable, the entry says why.
        let patience = Patience::of(3 * self.lease());
        loop {
            let entry = self.entry_of(&key)?;
            if !matches!(entry.state.as_str(), "unavailable" | "restoring")
                || !patience.pause().await
            {
                return Ok(entry);
            }
        }
    }

    async fn revive(&self, key: &str) -> Result<()> {
        let name = name_in(key);
        let patience = self.effect_patience();
        loop {
            let (revision, mut record) = self.manager.record(key)?;
            let placement = record.placement.as_mut().ok_or_else(|| unknown_database(name))?;
            match placement.existence {
                Existence::Live | Existence::Filling => return Ok(()),
                // The swap that purges and this one replace the same revision, so only one of them happens.
                Existence::Purged => return Err(nothing_to_undrop(name)),
                Existence::Dropped(_) => placement.existence = Existence::Live,
            }
            placement.tokens_since = self.tokens_since_undrop(placement);
            placement.is_drop_pending = false;
            placement.kept_until = None;
            placement.serial += 1;
            if self
                .record_with_name(revision, &record)
                .await
                .map_err(|error| outcome_unknown(name, error))?
            {
                return Ok(());
            }
            if !patience.pause().await {
                return Err(name_taken(name));
            }
        }
    }
}

fn dropped_without_backup(name: &str, obstacles: &Obstacles) -> Error {
    let message = format!(
        "{name} is dropped, but its backup may lack acknowledged writes: {}",
        describe(obstacles)
    );
    Error::diverged(codes::BACKUP_INCOMPLETE, message).hint(
        "its files are kept until you purge it with --accept-loss; `syncline database undrop` lets it complete its backup",
    )
}

fn drop_pending(name: &str, nodes: &[String]) -> Error {
    let message = format!("the drop is recorded, but {} may still serve {name}", nodes.join(", "));
    Error::new(Kind::Unknown, codes::DROP_PENDING, message)
        .hint("they stop as soon as they reach the cluster; the name is free then, or once they are removed")
}

fn name_not_free(name: &str, nodes: &[String]) -> Error {
    let message = format!("{} may still serve the dropped database {name:?}", nodes.join(", "));
    Error::retry(codes::DATABASE_NAME_NOT_FREE, message)
        .hint("nothing has changed; start those nodes, or stop them for good and `syncline cluster remove` them")
}

fn nothing_to_undrop(name: &str) -> Error {
    Error::invalid(codes::DATABASE_UNKNOWN, format!("no dropped database {name:?} is kept"))
        .hint("`syncline database list --dropped` shows those that are; `database create --from-backup` starts one from its backup")
}
