//! Finds a database by its name, for the HTTP interface and for transactions over several databases.
//!
//! | life cycle | is open | is found |
//! | --- | --- | --- |
//! | configured | as long as the node runs | at once, and always at this node |
//! | placed | while it is used | in the cluster's register; this node may have to open its copy, or have none |
//!
//! A configured database hides a placed one of the same name. A placed one can also be named by its key, `NAME@ID`.
//! `None` always means that there is no such database. A node that cannot tell fails with `NOT_READY`.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use syncline_base::error::Result;

use crate::database::Database;
use crate::options::DatabaseOptions;

/// Another node that has a copy.
#[derive(Clone)]
pub struct RemoteCopy {
    pub node: String,
    /// Where it serves clients.
    pub url: String,
}

pub enum Location {
    Here(Database),
    /// Never empty. The last known leader comes first.
    Elsewhere(Vec<RemoteCopy>),
}

/// All databases that a node can name.
pub struct Databases {
    configured: HashMap<String, Database>,
    placed: Option<Box<dyn PlacedFinder>>,
}

/// Which copy a request needs. For a configured database, these are all the same.
#[derive(Clone, Copy)]
pub enum WantedCopy {
    /// Any node's copy that can serve clients. Waits this long for the database to have a leader.
    Serving(Duration),
    /// This node's copy, even without a leader. Fails if there is none.
    Own,
    /// This node's copy, by its key, for replication. The request does not keep the copy open.
    ForPeer,
}

impl Databases {
    pub fn new(
        configured: impl IntoIterator<Item = Database>,
        placed: Option<Box<dyn PlacedFinder>>,
    ) -> Databases {
        let by_name = configured.into_iter().map(|it| (it.options().name.clone(), it));
        Databases { configured: by_name.collect(), placed }
    }

    pub async fn locate(&self, name: &str, wanted: WantedCopy) -> Result<Option<Location>> {
        match (self.configured.get(name), &self.placed) {
            (Some(database), _) => Ok(Some(Location::Here(database.clone()))),
            (None, Some(placed)) => placed.locate(name, wanted).await,
            (None, None) => Ok(None),
        }
    }

    /// This node's copy, for a request about that copy.
    pub async fn own_copy(&self, name: &str) -> Result<Option<Database>> {
        match self.locate(name, WantedCopy::Own).await? {
            Some(Location::Here(database)) => Ok(Some(database)),
            Some(Location::Elsewhere(_)) | None => Ok(None),
        }
    }

    /// The database's key, which never names a later database of the same name, and its options. Opens no copy.
    pub async fn identify(&self, name: &str) -> Result<Option<(String, &DatabaseOptions)>> {
        match (self.configured.get(name), &self.placed) {
            (Some(database), _) => Ok(Some((name.into(), database.options()))),
            (None, Some(placed)) => Ok(placed.key_of(name).await?.zip(placed.template())),
            (None, None) => Ok(None),
        }
    }

    /// The configured databases, by name.
    pub fn configured(&self) -> &HashMap<String, Database> {
        &self.configured
    }

    /// The options of placed databases; none if this node can have no such database.
    pub(crate) fn template(&self) -> Option<&DatabaseOptions> {
        self.placed.as_ref()?.template()
    }

    /// The configured databases, and the placed ones that are open at this node.
    pub fn open(&self) -> Vec<Database> {
        let mut open = self.placed.as_ref().map(|it| it.open_databases()).unwrap_or_default();
        open.extend(self.configured.values().cloned());
        open
    }

    /// Resolves when a request to the node of a [`RemoteCopy`] is no longer worth waiting for.
    pub fn fell_silent<'a>(&'a self, node: &'a str) -> BoxFuture<'a, ()> {
        match &self.placed {
            Some(placed) => placed.fell_silent(node),
            None => Box::pin(std::future::pending()),
        }
    }
}

/// The placed half of [`Databases`], which the cluster implements.
pub trait PlacedFinder: Send + Sync {
    /// What those databases are opened with; none if this node can have none.
    fn template(&self) -> Option<&DatabaseOptions>;

    /// `NAME@ID`, which never names a later database of this name; none if there is no such database.
    fn key_of<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>>>;

    /// By name or key; none if there is no such database.
    fn locate<'a>(
        &'a self,
        name: &'a str,
        wanted: WantedCopy,
    ) -> BoxFuture<'a, Result<Option<Location>>>;

    /// Resolves when a request to this node is no longer worth waiting for.
    fn fell_silent<'a>(&'a self, node: &'a str) -> BoxFuture<'a, ()>;

    /// Those that are open at this node.
    fn open_databases(&self) -> Vec<Database>;
}
