//! Finds the placed databases that a backup has and the nodes lack, and plans their restore. Blocks on the location.
//!
//! A cluster does this in `restoring`. A single node does it here, while it starts: its register is rebuilt from the records
//! in its data directory, so storing those records is all that it needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use syncline_backup::fleet::{Lists, folder_of, name_in_folder, placement_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, RestorePoint, name_in};

use super::PlacedOptions;
use super::folder::Folder;
use crate::backup::plan::{RestorePlan, restore_points};
use crate::backup::{ensure_list_is_abandoned, has_database};
use crate::options::{DatabaseOptions, Role};

/// What the nodes have, and so must not be restored.
#[derive(Default)]
pub(super) struct Present {
    /// The names of configured databases with a copy, and the keys of placed ones with a copy or a record.
    pub keys: BTreeSet<String>,
    /// The names that placed databases have.
    pub names: BTreeSet<String>,
    /// The nodes' own addresses.
    pub addresses: Vec<String>,
}

impl PlacedOptions {
    /// Whether this node may have to restore several databases together.
    pub(in crate::cluster) fn plans_restores(&self) -> bool {
        self.template.starts_from_backup()
            || (self.configured.len() > 1
                && self.configured.iter().any(DatabaseOptions::starts_from_backup))
    }

    /// The lists to restore from, and whether they are in `backup.to`.
    pub(super) fn lists_to_restore(&self) -> Result<Option<(Lists, bool)>> {
        if !self.template.starts_from_backup() {
            return Ok(None);
        }
        let own = self.template.own_archive()?.as_ref().map(Lists::load).transpose()?;
        let source = self.template.source_archive()?.as_ref().map(Lists::load).transpose();
        let Some(own) = own else { return Ok(source?.map(|source| (source, false))) };
        match source {
            Ok(Some(source)) if own.standing.is_empty() => Ok(Some((source, false))),
            Ok(Some(source)) if own.standing == source.standing => {
                let message = format!(
                    "backup.restore_from must only be read, but backup.to, {}, holds the same backup",
                    own.archive.place
                );
                Err(Error::invalid(codes::CONFIG_CONFLICT, message)
                    .hint("for a drill or a clone, remove `to` or name an empty location"))
            }
            // A clone with a backup of its own must recover even if its source is gone.
            Err(error) if own.archive.folders()?.is_empty() => Err(error),
            _ => Ok(Some((own, true))),
        }
    }

    /// The listed records, and the folders that they do not explain.
    fn read_list(&self, present: &Present) -> Result<(Vec<EpochRecord>, BTreeSet<String>)> {
        let Some((lists, is_own)) = self.lists_to_restore()? else { return Ok(Default::default()) };
        let records = lists.records()?;
        if is_own && records.keys().any(|key| !present.keys.contains(key)) {
            ensure_list_is_abandoned(&lists, &self.template.peers, &present.addresses)?;
        }
        let mut unlisted = lists.archive.folders()?;
        if !is_own && records.is_empty() && unlisted.is_empty() && self.configured.is_empty() {
            let message = format!("{} holds no backup", lists.archive.place);
            return Err(Error::invalid(codes::BACKUP_EMPTY, message)
                .hint("set backup.restore_from to the `to` of the other nodes' [backup]"));
        }
        for folder in lists.settled() {
            unlisted.remove(folder);
        }
        let mut live = BTreeSet::new();
        for placement in records.values().map(placement_of) {
            // A fill may have ended after the list was stored.
            if placement.existence != Existence::Filling {
                unlisted.remove(&folder_of(placement));
            }
            if placement.existence == Existence::Live {
                live.insert(placement.name.as_str());
            }
        }
        // Nodes that have placed databases know better than an old folder which ones exist.
        let has_placed = present.keys.iter().any(|key| name_in(key) != key);
        unlisted
            .retain(|it| !has_placed && name_in_folder(it).is_some_and(|it| !live.contains(it)));
        Ok((records.into_values().collect(), unlisted))
    }

    pub(super) fn plan(&self, present: &Present, with_placed: bool) -> Result<RestorePlan> {
        let (records, unlisted) =
            if with_placed { self.read_list(present)? } else { Default::default() };
        let mut databases = self.configured.clone();
        let mut dropped = BTreeMap::new();
        let mut is_recording = false;
        for record in &records {
            let mut placement = placement_of(record).clone();
            placement.restore = present.lacks(record).then_some(RestorePoint::Newest);
            is_recording |= placement.restore.is_some();
            if placement.existence == Existence::Live {
                databases.push(self.database_options(&placement));
            } else if let Existence::Dropped(at) = placement.existence
                && placement.restore.is_some()
            {
                dropped.insert((at, placement.key()), self.database_options(&placement));
            }
        }
        let dropped: Vec<_> = dropped.into_values().rev().collect();
        let (survivors, mut lost): (Vec<_>, Vec<_>) =
            databases.into_iter().partition(|it| present.keys.contains(&it.key()));
        lost.retain(DatabaseOptions::starts_from_backup);
        for folder in &unlisted {
            tracing::warn!(folder, "not restored, because the backup does not list this database");
        }
        Ok(RestorePlan {
            points: restore_points(&lost, &survivors, &dropped)?,
            is_recording,
            unlisted,
        })
    }

    /// The records that the nodes lack, each marked with its restore point. Their nodes are still the old ones.
    pub(super) fn records_to_restore(
        &self,
        plan: &RestorePlan,
        present: &Present,
    ) -> Result<BTreeMap<String, EpochRecord>> {
        let lists = self.lists_to_restore()?.filter(|(lists, _)| !lists.standing.is_empty());
        let (lists, _) = lists.ok_or_else(|| {
            Error::invalid(
                codes::BACKUP_EMPTY,
                "a restore has begun, but its list of databases is gone",
            )
            .hint("put back the backup settings and the location with which it began")
        })?;
        let mut records = lists.records()?;
        records.retain(|_, record| present.lacks(record));
        for (key, record) in &mut records {
            let placement = record.placement.as_mut().expect("it is placed");
            if placement.existence == Existence::Filling {
                placement.abandon();
            }
            placement.is_drop_pending = false;
            placement.serial += 1;
            placement.adopted_at = Some(placement.serial);
            // A dropped database is restored if it is undropped.
            record.begin_restore(plan.points.get(key).copied().unwrap_or(RestorePoint::Newest));
        }
        Ok(records)
    }

    /// Call it before the configured databases are opened.
    fn present_alone(&self) -> Result<Present> {
        let mut present = self.placed_alone()?;
        for options in &self.configured {
            if options.role != Role::Writer
                || options.backing.file().is_none()
                || has_database(options)?
            {
                present.keys.insert(options.key());
            }
        }
        Ok(present)
    }

    fn placed_alone(&self) -> Result<Present> {
        let addresses = vec![self.template.advertise.clone()];
        let mut present = Present { addresses, ..Present::default() };
        // A crash may have left a folder without its record.
        for (key, folder) in Folder::all_in(&self.template.data_dir)? {
            if !folder.is_blank() {
                present.keys.insert(key);
            }
        }
        Ok(present)
    }

    /// For a single node, before it opens its configured databases.
    pub fn begin_restore_alone(&self) -> Result<()> {
        let data_dir = &self.template.data_dir;
        // A replica often shares its leader's [backup].
        let is_replica =
            !self.configured.is_empty() && self.configured.iter().all(|it| it.role != Role::Writer);
        if is_replica || (!self.plans_restores() && self.template.backup.is_none()) {
            return Ok(());
        }
        let present = self.present_alone()?;
        if !self.template.starts_from_backup() && present.keys.is_empty() {
            self.ensure_none_is_backed_up()?;
        }
        if !self.plans_restores() {
            return Ok(());
        }
        let stored = RestorePlan::read(data_dir)?;
        // Until the first database is back, the backups may go on, and a new plan does no harm.
        if stored.iter().flat_map(|it| it.points.keys()).any(|key| present.keys.contains(key)) {
            return Ok(());
        }
        let may_lack_placed =
            stored.as_ref().map_or(!Folder::exist_in(data_dir), |plan| plan.is_recording);
        let is_lost =
            |it: &DatabaseOptions| it.starts_from_backup() && !present.keys.contains(&it.name);
        let has_lost = self.configured.iter().any(is_lost);
        let restores_placed = may_lack_placed && self.template.starts_from_backup();
        if !has_lost && !restores_placed {
            return Ok(());
        }
        let mut plan = match self.plan(&present, true) {
            // A former leader may rejoin its successor. Each configured database decides that for itself.
            Err(error) if error.code() == codes::BACKUP_IN_USE && !self.configured.is_empty() => {
                tracing::warn!(%error, "the placed databases are not restored");
                self.plan(&present, false)?
            }
            // A failing location must not stop a node that has its databases.
            Err(error) if !has_lost && !present.keys.is_empty() => {
                tracing::warn!(%error, "the backup may have placed databases; the next start looks again");
                return Ok(());
            }
            planned => planned?,
        };
        plan.unlisted.extend(stored.iter().flat_map(|it| it.unlisted.clone()));
        if stored.is_none() && has_lost && plan == RestorePlan::default() {
            // The start may still fail, and the next one then has to look again.
            return Ok(());
        }
        plan.write(data_dir)
    }

    /// For a single node, after it has opened its configured databases.
    pub fn finish_restore_alone(&self) -> Result<()> {
        let data_dir = &self.template.data_dir;
        let stored = RestorePlan::read(data_dir)?;
        let Some(plan) = stored.filter(|it| it.is_recording || !it.points.is_empty()) else {
            return Ok(());
        };
        if plan.is_recording {
            let mut cluster = None;
            for (key, mut record) in self.records_to_restore(&plan, &self.placed_alone()?)? {
                record.acknowledge = None;
                let placement = record.placement.as_mut().expect("it is placed");
                placement.cluster = *cluster.get_or_insert(placement.cluster);
                placement.nodes = vec![self.template.node.clone()];
                placement.grows_in_cluster |= placement.copies > 1;
                placement.copies = 1;
                let folder = Folder::of(data_dir, &key).expect("a list has only valid names");
                folder.store(&record, SystemTime::now())?;
            }
        }
        RestorePlan { unlisted: plan.unlisted, ..RestorePlan::default() }.write(data_dir)
    }
}

impl Present {
    fn lacks(&self, record: &EpochRecord) -> bool {
        let placement = placement_of(record);
        !self.keys.contains(&placement.key())
            && (placement.is_dropped() || !self.names.contains(&placement.name))
    }
}
