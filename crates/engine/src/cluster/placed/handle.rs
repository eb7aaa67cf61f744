//! A node's way to its placed databases, in a cluster or not.
//!
//! A single node needs a manager only once it has such a database, so it starts one then: a group of one voter, with its
//! register in memory. The records that the copies store are what lasts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tokio::sync::OnceCell;

use super::fleet_backup::FleetBackup;
use super::folder::Folder;
use super::{Placed, PlacedOptions};
use crate::cluster::node::{Cluster, ClusterOptions, MANAGER_FILE};
use crate::database::Database;
use crate::database::lookup::{Location, PlacedFinder, WantedCopy};
use crate::options::DatabaseOptions;

const LEASE_ALONE: Duration = Duration::from_secs(1);

/// The default one has no placed databases, and can create none.
#[derive(Clone, Default)]
pub struct PlacedHandle {
    cluster: Arc<OnceCell<Cluster>>,
    /// Set for a single node.
    alone: Option<Arc<PlacedOptions>>,
    /// A single node's databases of the configuration, from which one may be copied.
    configured: Arc<[Database]>,
}

impl PlacedHandle {
    pub fn of(cluster: &Cluster) -> PlacedHandle {
        PlacedHandle {
            cluster: Arc::new(OnceCell::from(cluster.clone())),
            ..PlacedHandle::default()
        }
    }

    /// Starts its manager now if the data directory has placed databases, or findings of a restore.
    pub async fn alone(options: PlacedOptions, configured: &[Database]) -> Result<PlacedHandle> {
        let has_copies = Folder::exist_in(&options.template.data_dir);
        let has_findings = FleetBackup::load(&options.template.data_dir, true)?.has_findings();
        let handle = PlacedHandle {
            alone: Some(Arc::new(options)),
            configured: configured.into(),
            ..PlacedHandle::default()
        };
        if has_copies || has_findings {
            match handle.started().await {
                Err(error) if error.code() == codes::NO_CLUSTER => {
                    tracing::warn!(
                        "the placed databases are not served: {}; {}",
                        error.message(),
                        error.hint_text()
                    );
                }
                started => drop(started?),
            }
        }
        Ok(handle)
    }

    /// None while a single node has never had a placed database.
    pub fn get(&self) -> Option<&Arc<Placed>> {
        self.cluster.get().map(Cluster::placed)
    }

    /// Call it before listing. Fails, with the reason, if the list may lack a database with a wanted name.
    pub async fn confirm_list(&self, is_wanted: impl Fn(&str) -> bool) -> Result<(), String> {
        match (self.get(), &self.alone) {
            (Some(placed), _) => placed.confirm_list(is_wanted).await,
            (None, Some(options)) if Folder::exist_in(&options.template.data_dir) => {
                Err("the node has databases of a cluster, but no [cluster]".into())
            }
            (None, _) => Ok(()),
        }
    }

    /// The cluster, or a single node's own.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.get()
    }

    pub async fn started(&self) -> Result<&Arc<Placed>> {
        let start = async || {
            let options = self.alone.as_deref().ok_or_else(|| {
                Error::invalid(codes::NO_CLUSTER, "this server creates no databases")
                    .hint("`syncline serve` does, and so does a server with a cluster")
            })?;
            let DatabaseOptions { node, advertise, data_dir, peers, .. } = options.template.clone();
            // This copy may lack what the others have acknowledged.
            if data_dir.join(MANAGER_FILE).exists() {
                return Err(Error::invalid(codes::NO_CLUSTER, "this node belongs to a cluster, but has no [cluster]")
                    .hint("put that section back; to leave the cluster for good, run `syncline cluster reset`"));
            }
            let members = BTreeMap::from([(node.clone(), advertise.clone())]);
            let own = ClusterOptions {
                node,
                url: advertise,
                data_dir,
                members,
                join: None,
                lease: LEASE_ALONE,
                peers,
            };
            let cluster = Cluster::start(own, options.clone(), true).await?;
            cluster.know_configured(&self.configured);
            Ok(cluster)
        };
        Ok(self.cluster.get_or_try_init(start).await?.placed())
    }
}

impl PlacedFinder for PlacedHandle {
    fn template(&self) -> Option<&DatabaseOptions> {
        self.get()
            .map(|placed| &placed.options.template)
            .or(self.alone.as_ref().map(|it| &it.template))
    }

    fn key_of<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>>> {
        let find = async move {
            let Some(placed) = self.get() else { return Ok(None) };
            placed.key_of(name).await
        };
        find.boxed()
    }

    fn locate<'a>(
        &'a self,
        name: &'a str,
        wanted: WantedCopy,
    ) -> BoxFuture<'a, Result<Option<Location>>> {
        let find = async move {
            let Some(placed) = self.get() else { return Ok(None) };
            let copy = match wanted {
                WantedCopy::Serving(within) => return placed.locate(name, within).await,
                WantedCopy::Own => placed.open_here(name).await?,
                WantedCopy::ForPeer => placed.open_for_peer(name).await?.database.clone(),
            };
            Ok(Some(Location::Here(copy)))
        };
        find.boxed()
    }

    fn fell_silent<'a>(&'a self, node: &'a str) -> BoxFuture<'a, ()> {
        match self.get() {
            Some(placed) => placed.fell_silent(node),
            None => std::future::pending().boxed(),
        }
    }

    fn open_databases(&self) -> Vec<Database> {
        self.get().map(|placed| placed.open_databases()).unwrap_or_default()
    }
}
