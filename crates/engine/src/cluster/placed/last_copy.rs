//! How a placed database continues when it has lost most of its copies.
//!
//! | the surviving copy | what happens |
//! | --- | --- |
//! | led the last epoch, or had to confirm every write | the mover places new copies, which join the next epoch empty |
//! | closed at the version at which its leader had closed | it *inherits* the epoch, and continues as above |
//! | any other | an operator accepts the loss, which also replaces the unavailable nodes |
//!
//! An epoch is never resumed, so it ends when its leader closes. From then on, the record's `leader` only names a copy
//! that has all of the epoch's writes. A follower that has stored the leader's last version is such a copy too, so it may
//! put its own name there. The swap fails if a later epoch has been recorded.

use std::sync::Arc;

use syncline_base::change::member::Contact;
use syncline_base::error::Result;
use syncline_manager::directory::PlacedRecord;
use syncline_manager::duty::ElectionInput;
use syncline_manager::plan::Availability;
use syncline_manager::raft::Swap;
use syncline_protocol::order::grant::{EpochRecord, Grant};
use syncline_protocol::order::placement::Placement;
use tokio::task::spawn_blocking;

use super::Placed;
use super::folder::Folder;
use crate::cluster::hosted::Hosted;

/// While the nodes stay the same, idle databases are looked at only once in so many leases.
const LEASES_PER_SWEEP: u32 = 30;

/// Names one epoch at one data directory, so that it proves nothing for a later epoch or a copied folder.
fn ended_mark(epoch: &Grant, member: &Contact) -> String {
    format!("{} {} {}", epoch.promotion.term, epoch.promotion.tag.0, member.id.0)
}

impl Placed {
    /// Notes if a follower that has just closed has every write of an epoch that has ended. Blocks on storage.
    pub(super) fn note_ended_epoch(&self, hosted: &Hosted, folder: &Folder) {
        let Ok((_, record)) = self.manager.record(hosted.key()) else { return };
        let Some(last) = &record.complete else { return };
        let nodes = self.manager.presence.nodes();
        let input = ElectionInput { database: hosted.key(), record: &record, nodes: &nodes };
        let own = hosted.report();
        let term = last.promotion.term;
        if let Some(member) = last.followers().find(|member| member.id == own.id)
            && let Some(leader) = input.copy_of(&last.leader)
            && (leader.term, own.term) == (term, term)
            && leader.closed_at == Some(hosted.database.shared().durable())
            && hosted.failure().is_none()
        {
            folder.ended_file().save_unsynced(&ended_mark(last, member));
        }
    }

    /// Runs as long as the node.
    pub(super) async fn keep_inheriting(self: Arc<Self>) {
        let mut seen = None;
        for turn in (0..LEASES_PER_SWEEP).cycle() {
            tokio::time::sleep(self.lease()).await;
            let now = Some((self.manager.nodes(), self.sites()));
            if !self.manager.has_majority() {
                continue;
            }
            let records =
                if seen == now && turn > 0 { self.open_records() } else { self.live_records() };
            seen = now;
            if records.is_empty() {
                continue;
            }
            let this = self.clone();
            let swaps = spawn_blocking(move || this.inheritances(records)).await;
            for swap in swaps.unwrap_or_default() {
                let database = swap.key.clone();
                match self.manager.submit_and_learn(swap).await {
                    Ok(_) => {
                        tracing::info!(database, "this copy has all writes of its lost leader")
                    }
                    Err(_) => seen = None,
                }
            }
        }
    }

    fn live_records(&self) -> Vec<(String, PlacedRecord)> {
        self.manager.directory().live().map(|(key, it)| (key.clone(), it.clone())).collect()
    }

    /// The live databases that are open at this node. Clients may be waiting for them.
    fn open_records(&self) -> Vec<(String, PlacedRecord)> {
        let open = self.hosted.placed();
        let directory = self.manager.directory();
        open.iter()
            .filter_map(|it| Some((it.key().to_owned(), directory.placed.get(it.key())?.clone())))
            .filter(|(_, placed)| !placed.placement().is_dropped())
            .collect()
    }

    /// The swaps with which this node inherits the epochs of lost leaders. Blocks on storage.
    fn inheritances(&self, records: Vec<(String, PlacedRecord)>) -> Vec<Swap> {
        let sites = self.sites();
        let nodes = self.manager.presence.nodes();
        let may_return = |name: &str| {
            sites.iter().any(|it| it.name == name && it.availability == Availability::Silent)
        };
        let inherit = |(key, placed): (String, PlacedRecord)| {
            let input = ElectionInput { database: &key, record: &placed.record, nodes: &nodes };
            let last = placed.record.complete.as_ref()?;
            if last.is_covered_by(|it| input.copy_of(it).is_some() || may_return(&it.name)) {
                return None;
            }
            let own = last.followers().find(|it| it.name == self.own_name())?;
            let folder = Folder::of(&self.options.template.data_dir, &key)?;
            let mark = folder.ended_file().load().ok()??;
            if !input.is_usable(own) || mark != ended_mark(last, own) {
                return None;
            }
            let complete = Some(Grant { leader: own.clone(), ..last.clone() });
            let record = EpochRecord { complete, ..EpochRecord::clone(&placed.record) };
            Some(Swap::new(&key, placed.revision, &record))
        };
        records.into_iter().filter_map(inherit).collect()
    }

    /// Places a database on other nodes instead of those that do not answer, so that `heir` can get followers.
    pub(in crate::cluster) async fn replace_silent_nodes(
        &self,
        key: &str,
        heir: &str,
    ) -> Result<()> {
        if !self.manager.record(key)?.1.needs_copy_at(heir) {
            return Ok(());
        }
        let nodes = self.manager.presence.nodes();
        let answers = |name: &String| {
            nodes.iter().any(|node| node.contact.name == *name && node.belongs() && node.answers)
        };
        let planner = self.planner();
        let replace = |placement: &mut Placement| {
            let (mut kept, silent): (Vec<_>, Vec<_>) =
                placement.nodes.iter().filter(|name| *name != heir).cloned().partition(answers);
            // The heir may be a member that was about to move away.
            kept.insert(0, heir.into());
            let copies = placement.copies.max(kept.len());
            placement.nodes = kept;
            placement.nodes = planner.resize(placement, copies);
            // Without a replacement a node stays placed, so that the number of members does not fall.
            for name in silent {
                if placement.nodes.len() < copies && !placement.has(&name) {
                    placement.nodes.push(name);
                }
            }
            Ok(())
        };
        self.change_placement(key, replace).await.map(drop)
    }
}
