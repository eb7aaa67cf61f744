//! `POST /v1/databases/{db}/replicate`: the messages of [`syncline_transport::message`].

use hyper::{HeaderMap, StatusCode};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Database, Role};
use syncline_transport::message::{Carrier, LARGEST_REQUEST};

use super::auth::grants::Scopes;
use super::http::body::read;
use super::http::handler::ApiRequest;
use super::http::headers::FORWARDED;
use super::http::reply::{self, ApiResult};
use super::node::Node;

pub(super) async fn answer(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    // Under `readers`, the scope `replicate` alone must not be able to stop the writer. These messages could: they seal it,
    // and a copy of its pages has the key with which readers prove their reports.
    if !call.principal.is_node_of(database) {
        return Err(call.principal.denied(Scopes::ADMIN, Some(&database.options().name)));
    }
    let body = read(&node.limits, &call.head.headers, call.body, LARGEST_REQUEST).await?;
    let response = database.answer_peer(&body.bytes, Carrier::Link).await?;
    Ok(reply::full(StatusCode::OK, "application/octet-stream", response))
}

/// Refuses a forwarded request at a follower before any of it runs, so that its sender retries at the next leader.
pub(super) async fn ensure_leads(headers: &HeaderMap, database: &Database) -> Result<()> {
    if !headers.contains_key(FORWARDED)
        || database.role() == Role::Writer
        || database.replication_status().is_none()
        || (database.admit(None).await.is_ok() && database.role() == Role::Writer)
    {
        return Ok(());
    }
    Err(Error::unavailable(
        codes::NOT_READY,
        "the node that the request was forwarded to does not lead",
    )
    .hint("nothing was written; try again, and `syncline promote` a follower if no node leads"))
}
