//! How a node's copies of placed databases are, for its status and its metrics.

use crate::api::auth::grants::Scopes;
use crate::api::auth::principal::Principal;
use crate::api::http::handler::blocking;
use crate::api::node::Node;
use crate::engine::{Database, Grade, LocalCopies, Status};
use crate::error::Result;

#[derive(Default)]
pub(in crate::api) struct PlacedHealth {
    pub copies: usize,
    pub open: usize,
    /// The open ones that need attention, the worst first.
    pub unwell: Vec<Status>,
    /// The idle ones that have held entries: name and number.
    pub holding: Vec<(String, usize)>,
    /// The held entries of all.
    pub held: usize,
}

/// Of the databases on which the caller has any scope. Opens none.
pub(in crate::api) async fn health(node: &Node, principal: &Principal) -> Result<PlacedHealth> {
    let Some(placed) = node.placed.get() else { return Ok(PlacedHealth::default()) };
    let LocalCopies { count, open, in_use, holding } =
        placed.local_copies(|name| principal.on(name).has(Scopes::ALL));
    let mut unwell: Vec<Status> =
        blocking(move || Ok(in_use.iter().map(Database::status).collect())).await?;
    unwell.retain(|status| status.health.grade != Grade::Ok || status.held > 0);
    unwell.sort_by_key(|status| std::cmp::Reverse(status.health.grade));
    let held = unwell
        .iter()
        .map(|status| status.held as usize)
        .chain(holding.iter().map(|(_, held)| *held))
        .sum();
    Ok(PlacedHealth { copies: count, open, unwell, holding, held })
}
