//! The feed of a placed database, whose copies come and go.
//!
//! A feed ends with the copy that serves it. A new copy starts from a snapshot and lacks the earlier log, so it relays a
//! subscriber that resumes to a member that has it.

use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::http::request::Parts;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Database, Location, RemoteCopy, Role, WantedCopy};

use crate::http::headers::OWN_LOG;
use crate::http::reply::ApiResult;
use crate::http::routes::Route;
use crate::node::Node;
use crate::relay;

/// Fails if `copy` no longer serves its database. Waits through a failover.
pub(super) async fn ensure_serves(node: &Node, copy: &Database) -> Result<()> {
    let options = copy.options();
    if options.placed_id.is_none() {
        return Ok(());
    }
    let name = &options.name;
    match node.databases.locate(&options.key(), WantedCopy::Serving(node.limits.forward_wait)).await? {
        Some(Location::Here(now)) if Arc::ptr_eq(now.shared(), copy.shared()) => Ok(()),
        Some(_) => Err(Error::unavailable(codes::NOT_READY, format!("{name} has moved or was reopened"))
            .hint("request the changes after your last position again, at any node")),
        None => Err(Error::invalid(codes::DATABASE_UNKNOWN, format!("{name} was dropped"))
            .hint("after an undrop, resume at your last position; for a new database of this name, start with a snapshot")),
    }
}

/// Answers a subscriber whom this node's `copy` has refused. Returns that `refusal` if no other copy knows better.
pub(super) async fn resume_elsewhere(
    node: &Arc<Node>,
    copy: &Database,
    head: &Parts,
    after: Position,
    refusal: Error,
) -> ApiResult {
    let may_relay = copy.options().placed_id.is_some() && !head.headers.contains_key(OWN_LOG);
    let Some(placed) = node.placed.get().filter(|_| may_relay) else { return Err(refusal) };
    let key = copy.options().key();
    let (others, mut absent) = placed.other_members(&key);

    // A position of a dropped database of this name looks like one that has yet to arrive.
    if refusal.code() == codes::BEHIND {
        if placed.has_never_reached(&key, after.epoch).await {
            let message = format!("{} has never been at {after}", copy.options().name);
            return Err(Error::diverged(codes::DIVERGED, message)
                .hint("the position may be of a dropped database of this name; start again with a snapshot"));
        }
        return match others.first().filter(|_| copy.role() != Role::Writer) {
            Some(leader) => ask(node, leader, head).await.or(Err(refusal)),
            None => Err(refusal),
        };
    }
    if refusal.code() != codes::COMPACTED {
        return Err(refusal);
    }
    for member in others {
        match ask(node, &member, head).await {
            Ok(response) if matches!(response.status(), StatusCode::OK | StatusCode::CONFLICT) => {
                return Ok(response);
            }
            Ok(response) if response.status() == StatusCode::GONE => {}
            Ok(_) | Err(_) => absent.push(member.node),
        }
    }
    if absent.is_empty() {
        return Err(refusal
            .hint("no other copy has them either; take a snapshot and follow from its position"));
    }
    Err(refusal.hint(format!(
        "{} may have them, but cannot serve them now; try again later, or take a snapshot and follow from its position",
        absent.join(", ")
    )))
}

async fn ask(node: &Arc<Node>, member: &RemoteCopy, head: &Parts) -> ApiResult {
    let mut head = head.clone();
    head.headers.insert(OWN_LOG, node.name.clone());
    relay::send(node, member.clone(), Route::Changes, &head, Bytes::new()).await
}
