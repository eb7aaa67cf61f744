//! How a coordinator finds the databases that were created at run time. It may have no copy of one.

use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::engine::database::Database;
use crate::engine::options::DatabaseOptions;
use crate::error::Result;

/// Another node that has a copy.
#[derive(Clone)]
pub(crate) struct RemoteCopy {
    pub node: String,
    /// Where it serves clients.
    pub url: String,
}

pub(crate) enum Location {
    Here(Database),
    /// Never empty. The last known leader comes first.
    Elsewhere(Vec<RemoteCopy>),
}

pub(crate) trait PlacedFinder: Send + Sync {
    /// What those databases are opened with; none if this node can have none.
    fn template(&self) -> Option<&DatabaseOptions>;

    /// `NAME@ID`, which never names a later database of this name; none if there is no such database.
    fn key_of<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>>>;

    /// By name or key; none if there is no such database. Waits for it to have a leader.
    fn locate<'a>(
        &'a self,
        name: &'a str,
        within: Duration,
    ) -> BoxFuture<'a, Result<Option<Location>>>;

    /// Resolves when a request to this node is no longer worth waiting for.
    fn fell_silent<'a>(&'a self, node: &'a str) -> BoxFuture<'a, ()>;

    /// Those that are open at this node.
    fn open_databases(&self) -> Vec<Database>;
}
