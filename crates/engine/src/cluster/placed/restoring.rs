//! Brings the placed databases back from their backups, after the register and their copies were lost.
//!
//! 1. One node stores a plan in the register, under `/restore`. Each register gets one plan.
//! 2. It records every listed database that no node has, under its old id and with its restore point.
//! 3. The nodes open a few of them at a time, and at once those that clients ask for. The first candidate restores.
//! 4. When a database has had its first epoch, its restore point is removed.
//!
//! # Invariants
//!
//! - Until step 2 has ended, no name counts as free.
//! - A database with a restore point never starts empty.
//! - Every step can be repeated, by any node.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use syncline_backup::fleet::{name_in_folder, placement_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::raft::Swap;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, is_key, name_in};

use super::Placed;
use super::backup_list::on_thread;
use super::restore_plan::Present;
use crate::backup::ensure_not_in_use;
use crate::backup::plan::RestorePlan;
use crate::cluster::restore_point::{PLAN_KEY, expects_restore_plan, stored_plan};
use crate::state::lock;

const SWAPS_AT_ONCE: usize = 16;

impl Placed {
    /// The stored plan, with its revision in the register.
    pub(super) fn restore_plan(&self) -> Option<(u64, Arc<RestorePlan>)> {
        let mut view = lock(&self.fleet_backup);
        let known = view.plan.as_ref().map_or(0, |(revision, _)| *revision);
        if known != self.manager.revision(PLAN_KEY) {
            view.plan = stored_plan(&self.manager).map(|(at, plan)| (at, Arc::new(plan)));
        }
        view.plan.clone()
    }

    /// Whether the backup may have databases that the register has yet to get.
    pub(crate) fn awaits_restore_plan(&self) -> bool {
        // In this order, so that a plan that arrives in between is seen.
        if !self.is_alone && expects_restore_plan(&self.manager) {
            // A cluster with databases of its own must not wait for a node that is down.
            return self.do_all_answer() || self.manager.directory().placed.is_empty();
        }
        self.restore_plan().is_some_and(|(_, plan)| plan.is_recording)
    }

    fn do_all_answer(&self) -> bool {
        let nodes = self.manager.presence.nodes();
        let answers = |name: &str| nodes.iter().any(|it| it.contact.name == name && it.answers);
        self.manager.nodes().iter().all(|node| answers(&node.name))
    }

    pub(super) fn present(&self) -> Present {
        let mut present = Present::default();
        for node in self.manager.presence.nodes() {
            let copies =
                node.copies.iter().filter(|(key, it)| is_key(key) || it.first_rank.is_some());
            present.keys.extend(copies.map(|(key, _)| key.clone()));
            present.addresses.extend(node.traits.map(|it| it.advertise));
        }
        for options in &self.options.configured {
            if self.manager.record(&options.name).is_ok_and(|(_, it)| it.complete.is_some()) {
                present.keys.insert(options.key());
            }
        }
        let directory = self.manager.directory();
        present.keys.extend(directory.placed.keys().cloned());
        present.names.extend(directory.live().map(|(key, _)| name_in(key).to_owned()));
        present
    }

    /// Steps 1 and 2.
    pub(super) async fn record_lost_databases(self: &Arc<Self>) -> Result<()> {
        // A silent node, or a database that is not open yet, may have a copy.
        let is_open = |name: &String| self.hosted.get(name).is_some();
        if !self.do_all_answer() || !self.options.configured.iter().all(|it| is_open(&it.name)) {
            return Ok(());
        }
        self.prepare_change().await?;
        if self.restore_plan().is_none() {
            let this = self.clone();
            let plan = on_thread(move || this.make_plan()).await?;
            self.store_plan(0, plan).await?;
        }
        let Some((revision, plan)) = self.restore_plan().filter(|(_, it)| it.is_recording) else {
            return Ok(());
        };
        let mut rest = RestorePlan { is_recording: false, ..RestorePlan::clone(&plan) };
        rest.points.retain(|key, _| !is_key(key));

        let this = self.clone();
        let records = on_thread(move || this.options.records_to_restore(&plan, &this.present()));
        let records: Vec<EpochRecord> = records.await?.into_values().collect();
        tracing::warn!(databases = records.len(), "recording the backup's placed databases");
        for share in records.chunks(SWAPS_AT_ONCE) {
            let cluster = self.settle_cluster_id(placement_of(&share[0]).cluster).await?;
            let placed = self.place_again(share, cluster)?;
            try_join_all(placed.iter().map(|record| self.record_lost(record))).await?;
        }
        self.store_plan(revision, rest).await
    }

    fn make_plan(&self) -> Result<RestorePlan> {
        let present = self.present();
        // A plan for backups that go on would be outdated when their writer stops.
        for database in self.hosted.all_configured() {
            let options = database.options();
            let is_lost =
                database.shared().membership.is_managed() && !present.keys.contains(&options.name);
            if is_lost && options.starts_from_backup() {
                ensure_not_in_use(&database)?;
            }
        }
        self.options.plan(&present, true)
    }

    /// Keeps each database on the nodes of the same names, as far as this cluster has them.
    fn place_again(&self, records: &[EpochRecord], cluster: u64) -> Result<Vec<EpochRecord>> {
        let mut sites = self.sites();
        sites.retain(|site| site.takes_copies && !site.is_drained);
        let exists = |name: &String| sites.iter().any(|site| site.name == *name);
        let planner = self.planner();
        let mut records = records.to_vec();
        for record in &mut records {
            record.prefer.retain(exists);
            let placement = record.placement.as_mut().expect("it is placed");
            placement.cluster = cluster;
            placement.is_pinned &= placement.nodes.iter().all(exists);
            placement.nodes.retain(exists);
            if std::mem::take(&mut placement.grows_in_cluster) {
                placement.copies = self.options.copies;
            }
            if sites.len() < placement.copies {
                placement.copies = sites.len().max(1);
                record.acknowledge = None;
            }
            placement.nodes = planner.resize(placement, placement.copies);
            if placement.nodes.len() < placement.copies {
                let message = format!("too few nodes can take a copy of {}", placement.name);
                return Err(Error::unavailable(codes::TOO_FEW_MEMBERS, message)
                    .hint("start all nodes, and check their disks"));
            }
        }
        Ok(records)
    }

    async fn record_lost(&self, record: &EpochRecord) -> Result<()> {
        let placement = placement_of(record);
        if placement.is_dropped() {
            let swap = Swap::new(&placement.key(), 0, record);
            return self.manager.submit_and_learn(swap).await.map(drop);
        }
        match self.record_with_name(0, record).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Error::retry(codes::EPOCH_OVERTAKEN, "another node is recording it")),
            // A configured database has the name now. The old list stays beside the new one, which is a finding.
            Err(error) if error.code() == codes::DATABASE_EXISTS => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn store_plan(&self, revision: u64, plan: RestorePlan) -> Result<()> {
        if !self.is_alone {
            return self
                .manager
                .submit_and_learn(Swap::new(PLAN_KEY, revision, &plan))
                .await
                .map(drop);
        }
        let data_dir = self.options.template.data_dir.clone();
        let plan = on_thread(move || plan.write(&data_dir).map(|()| plan)).await?;
        lock(&self.fleet_backup).plan = Some((0, Arc::new(plan)));
        Ok(())
    }

    /// Step 4. Returns how many databases still wait for their rows.
    pub(super) async fn conclude_restores(&self) -> usize {
        let mut waiting = 0;
        let mut restored = Vec::new();
        for (key, placed) in self.manager.directory().live() {
            if placed.record.is_restoring() {
                waiting += 1;
            } else if placed.placement().restore.is_some() {
                restored.push(key.clone());
            }
        }
        for share in restored.chunks(SWAPS_AT_ONCE) {
            // A point that stays is never used, since a copy exists.
            join_all(share.iter().map(|key| {
                self.change_placement(key, |placement| {
                    placement.restore = None;
                    Ok(())
                })
            }))
            .await;
        }
        waiting
    }

    /// Forgets the unlisted folders that an operator has restored, or has moved away.
    pub(super) async fn review_unlisted(self: &Arc<Self>) -> Result<()> {
        let Some((revision, plan)) = self.restore_plan().filter(|it| !it.1.unlisted.is_empty())
        else {
            return Ok(());
        };
        let template = self.options.template.clone();
        let folders = on_thread(move || {
            let mut folders = BTreeSet::new();
            for archive in [template.own_archive()?, template.source_archive()?].iter().flatten() {
                folders.extend(archive.folders()?);
            }
            Ok(folders)
        });
        let folders = folders.await?;
        let is_back = |name: &str| {
            let directory = self.manager.directory();
            directory.named(name).is_some_and(|(_, it)| it.placement().existence == Existence::Live)
        };
        let mut rest = RestorePlan::clone(&plan);
        rest.unlisted.retain(|it| folders.contains(it) && !name_in_folder(it).is_some_and(is_back));
        if rest == *plan { Ok(()) } else { self.store_plan(revision, rest).await }
    }
}
