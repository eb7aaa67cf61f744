//! Whether this node can tell that something does not exist.
//!
//! Its register may lag, and stops for good when the node is removed. So absence counts only after the node has caught up
//! with the manager.

use std::sync::atomic::Ordering;
use std::time::Duration;

use syncline_base::change::Epoch;
use syncline_base::change::member::EPOCHS_PER_TERM;
use syncline_manager::report::Activity;
use syncline_protocol::order::placement::name_in;
use tokio::time::timeout;

use super::{Patience, Placed};
use crate::cluster::restore_point::expects_restore_plan;
use crate::database::Database;
use crate::state::lock;

/// However long the lease is, a frozen manager must not delay `database list` until that command times out.
const MAX_REFRESH_WAIT: Duration = Duration::from_secs(5);

impl Placed {
    /// Makes this node's register current, or says why it may not be.
    pub(super) async fn refresh(&self) -> Result<(), String> {
        if self.is_alone {
            let patience = Patience::of(3 * self.lease());
            while self.has_unrecorded_copies() && patience.pause().await {}
            return Ok(());
        }
        if !self.manager.has_majority() {
            return Err(
                "the node is not connected with a majority of the voters, or was removed".into()
            );
        }
        match timeout(MAX_REFRESH_WAIT, self.catch_up(2 * self.lease())).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => {
                Err("the node has not caught up with the cluster's manager".into())
            }
        }
    }

    /// Whether this node knows of a database that is not purged: a dropped one may still have clients. A single node that
    /// starts has only its copies to go by.
    pub fn has_databases(&self) -> bool {
        let is_recorded = {
            let directory = self.manager.directory();
            directory.live_count() > 0 || directory.dropped().next().is_some()
        };
        is_recorded || self.has_unrecorded_copies()
    }

    /// Waits until [`has_databases`](Self::has_databases) can be trusted: a node that has just started may have missed the
    /// first one, or have no register at all. The error says why it cannot tell.
    pub async fn learn_databases(
        &self,
        default: &Database,
        within: Duration,
    ) -> Result<(), String> {
        let patience = Patience::of(within);
        while !self.has_confirmed_list.load(Ordering::Relaxed) && !self.has_databases() {
            match self.confirm_list(|_| true).await {
                Ok(()) => self.has_confirmed_list.store(true, Ordering::Relaxed),
                Err(_) if self.must_go_by_own_register(default) => break,
                Err(_) if patience.pause().await => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    /// Whether a database that has served before would otherwise wait for nodes that are down.
    fn must_go_by_own_register(&self, default: &Database) -> bool {
        let has_served = !default.shared().membership.is_managed()
            || self
                .manager
                .record(&default.options().name)
                .is_ok_and(|(_, it)| it.complete.is_some());
        let lacks_nodes = !self.manager.has_majority() || expects_restore_plan(&self.manager);
        // The others need a moment to answer.
        has_served && lacks_nodes && self.started.elapsed() > self.lease()
    }

    fn has_unrecorded_copies(&self) -> bool {
        let directory = self.manager.directory();
        lock(&self.copies).keys().any(|key| !directory.placed.contains_key(key))
    }

    /// Succeeds if the register now has every wanted database that existed at the call. The error says why it may not.
    pub(super) async fn confirm_list(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        self.refresh().await?;
        if self.awaits_restore_plan() {
            return Err("the cluster is still looking for databases to restore".into());
        }

        if let Some(key) =
            self.manager.missing_databases().iter().find(|key| is_wanted(name_in(key)))
        {
            return Err(format!(
                "no copy of {} was found after the cluster was reset",
                name_in(key)
            ));
        }

        // A register that is being rebuilt is current, but not complete.
        if self.manager.is_searching() {
            return Err(
                "the cluster is still looking for the databases that it had before its reset"
                    .into(),
            );
        }
        let nodes = self.manager.presence.nodes();
        let directory = self.manager.directory();
        for node in &nodes {
            for (key, copy) in node.copies.iter() {
                let name = name_in(key);
                let is_unlisted = matches!(copy.activity, Activity::Unrecorded(_))
                    && !directory.placed.contains_key(key)
                    && directory.named(name).is_none();
                if is_unlisted && is_wanted(name) {
                    let node = &node.contact.name;
                    return Err(format!(
                        "{node} has a copy of {name} that the cluster has no record of"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether `epoch` is certainly later than any that this database has had.
    pub async fn has_never_reached(&self, key: &str, epoch: Epoch) -> bool {
        if self.refresh().await.is_err() {
            return false;
        }
        let Ok((_, record)) = self.manager.record(key) else { return false };
        let terms = record.complete.iter().chain(&record.trying).map(|it| it.promotion.term);
        terms.max().is_some_and(|last| last < epoch.0 / EPOCHS_PER_TERM)
    }
}
