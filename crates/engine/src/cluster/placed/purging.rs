//! Deleting a dropped database, when its time is over or an operator asks.
//!
//! A purge replaces the record with a tombstone, and each node then deletes its copy. An undrop replaces the same
//! revision, so only one of the two happens. Backups are never touched. Both an operator's purge and the expiry first
//! ask whether acknowledged writes exist only in those copies: see `local_only`.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::Timestamp;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};
use syncline_manager::directory::PlacedRecord;
use syncline_manager::raft::Swap;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement, keys_of, name_in};

use super::local_only::{Operation, describe};
use super::operations::outcome_unknown;
use super::{DatabaseEntry, Placed};
use crate::database::verdict::{Grade, Verdict};
use crate::state::lock;

/// How many leases a purge waits for nodes that do not answer.
const SILENT_LEASES: u32 = 2;
/// So many databases expire in one turn of the mover.
const MAX_PURGES: usize = 64;

impl Placed {
    /// Until when a dropped database can be brought back. This node's template counts only if the drop recorded no time.
    pub(super) fn kept_until(&self, placement: &Placement) -> Option<Timestamp> {
        let Existence::Dropped(at) = placement.existence else { return None };
        Some(placement.kept_until.unwrap_or(at + self.options.keep_dropped))
    }

    /// The swaps that purge the databases whose time is over. One with writes that exist nowhere else is kept.
    pub(super) async fn expire_dropped(self: &Arc<Self>) -> Vec<Swap> {
        let now = self.options.template.clock.now();
        let mut expired: Vec<(String, PlacedRecord)> = {
            let directory = self.manager.directory();
            let is_expired = |it: &PlacedRecord| {
                self.kept_until(it.placement()).is_some_and(|until| now >= until)
            };
            let expired = directory.placed.iter().filter(|(_, placed)| is_expired(placed));
            expired.map(|(key, placed)| (key.clone(), placed.clone())).collect()
        };
        // Those that were kept before must not use up the turn.
        let known = lock(&self.overdue).clone();
        expired.sort_by_key(|(key, _)| known.contains_key(key));
        expired.truncate(MAX_PURGES);

        let keys = expired.iter().map(|(key, _)| key.clone()).collect();
        let overdue = self.find_obstacles(Operation::Purge, keys, &|_| true, Duration::ZERO).await;
        expired.retain(|(key, _)| !overdue.contains_key(key));
        let explain = |(key, all): (String, _)| (key.clone(), describe(&[(key, all)].into()));
        *lock(&self.overdue) = overdue.into_iter().map(explain).collect();
        let purge = |(key, placed): &(String, PlacedRecord)| {
            let mut record = tombstone(&placed.record)?;
            record.placement.as_mut()?.serial += 1;
            Some(Swap::new(key, placed.revision, &record))
        };
        expired.iter().filter_map(purge).collect()
    }

    /// Adds the findings about dropped databases whose files are kept. They name databases.
    pub fn judge_dropped(&self, verdict: &mut Verdict) {
        let mut overdue = lock(&self.overdue).clone();
        overdue.retain(|key, _| {
            let directory = self.manager.directory();
            directory.placed.get(key).is_some_and(|it| self.kept_until(it.placement()).is_some())
        });
        if let Some((_, why)) = overdue.pop_first() {
            let others = match overdue.len() {
                0 => String::new(),
                count => format!("; so are {count} more"),
            };
            verdict.add(
                "dropped-kept",
                Grade::Degraded,
                format!("a dropped database is kept past its time: {why}{others}"),
                "`syncline database undrop` lets it complete its backup, and shows its held entries; \
                 `syncline database purge --accept-loss` deletes it",
            );
        }
        for copy in lock(&self.copies).values().filter(|copy| copy.held > 0) {
            if let Some(Placement { name, id, existence: Existence::Purged, .. }) =
                copy.stored_placement()
            {
                let purge = quoting::command(
                    "syncline database purge URL {} --id {} --accept-loss --yes",
                    &[name, id],
                );
                verdict.add(
                    "dropped-kept",
                    Grade::Degraded,
                    format!("{name} is purged, but this node keeps its files, because they have held entries: {}", copy.held),
                    &format!("copy its folder below databases/ if you need them; `{purge}` deletes it"),
                );
            }
        }
    }

    /// Returns when every node of the cluster has deleted its copy. With an `id`, it can be repeated.
    pub async fn purge(
        self: &Arc<Self>,
        name: &str,
        id: Option<&str>,
        accept_loss: bool,
    ) -> Result<DatabaseEntry> {
        let key = self.key_to_purge(name, id).await?;
        // A drop that is still under way is undone if it finds such a transaction.
        self.ensure_no_transaction_depends(&key).await?;
        if !accept_loss {
            self.ensure_nothing_local_only(Operation::Purge, vec![key.clone()], |_| true).await?;
        }
        let (_, before) = self.manager.record(&key)?;
        let purge = |record: &mut EpochRecord| {
            *record = tombstone(record).ok_or_else(|| nothing_to_purge(name, id))?;
            record.placement.as_mut().expect("it is placed").may_delete_held |= accept_loss;
            Ok(())
        };
        self.change_record(&key, purge).await.map_err(|error| outcome_unknown(name, error))?;
        tracing::info!(database = key, "purged");
        self.wait_until_deleted(&key, &before).await?;
        Ok(DatabaseEntry { state: "purged".into(), ..self.entry_of(&key)? })
    }

    async fn key_to_purge(&self, name: &str, id: Option<&str>) -> Result<String> {
        self.prepare_change().await?;
        let is_name_in_use = self.lookup(name).await?.is_some();
        let is_meant = |placement: &&Placement| match id {
            Some(id) => placement.is_dropped() && id == placement.id.to_string(),
            None => matches!(placement.existence, Existence::Dropped(_)),
        };
        let directory = self.manager.directory();
        let named = directory.placed.range(keys_of(name)).map(|(_, it)| it.placement());
        let meant: Vec<&Placement> = named.filter(is_meant).collect();
        match meant[..] {
            [] => Err(nothing_to_purge(name, id)),
            [only] if id.is_some() || !is_name_in_use => Ok(only.key()),
            _ => {
                let message = format!("several databases have had the name {name:?}");
                Err(Error::invalid(codes::DATABASE_AMBIGUOUS, message).hint(
                    "nothing was purged; choose one with --id, as `syncline database list --dropped` shows it",
                ))
            }
        }
    }

    /// A node reports a copy until its files are gone.
    async fn wait_until_deleted(&self, key: &str, record: &EpochRecord) -> Result<()> {
        let patience = self.effect_patience();
        loop {
            let mut holders = self.manager.presence.nodes();
            holders.retain(|node| {
                let is_unknown = !node.answers && record.needs_copy_at(&node.contact.name);
                node.belongs() && (is_unknown || node.copies.contains_key(key))
            });
            if holders.is_empty() {
                return Ok(());
            }
            let is_worth_waiting = holders.iter().any(|node| node.answers)
                || patience.began.elapsed() < self.lease() * SILENT_LEASES;
            if !is_worth_waiting || !patience.pause().await {
                let names: Vec<_> = holders.into_iter().map(|node| node.contact.name).collect();
                let message = format!(
                    "the purge is recorded, but {} may still have the files of {}",
                    names.join(", "),
                    name_in(key)
                );
                return Err(Error::new(Kind::Unknown, codes::PURGE_PENDING, message)
                    .hint("a node deletes them as soon as it reaches the cluster; if it runs, check its log"));
            }
        }
    }
}

/// What remains of a record after a purge. None unless the database is dropped.
fn tombstone(record: &EpochRecord) -> Option<EpochRecord> {
    let mut placement = record.placement.clone().filter(Placement::is_dropped)?;
    if let Existence::Dropped(at) = placement.existence {
        placement.dropped_at = Some(at);
    }
    placement.existence = Existence::Purged;
    placement.kept_until = None;
    // The last epoch says who may still serve it.
    let complete = record.complete.clone().filter(|_| placement.is_drop_pending);
    Some(EpochRecord { placement: Some(placement), complete, ..EpochRecord::default() })
}

fn nothing_to_purge(name: &str, id: Option<&str>) -> Error {
    let with_id = id.map(|id| format!(" with the id {id:?}")).unwrap_or_default();
    Error::invalid(
        codes::DATABASE_UNKNOWN,
        format!("no dropped database {name:?}{with_id} is kept"),
    )
    .hint("only a dropped database can be purged; `syncline database list --dropped` shows them")
}
