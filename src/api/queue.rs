//! `POST /v1/databases/{db}/queue`: one request to a topic of the database `db`, which this node need not have.

use hyper::StatusCode;

use super::auth::grants::Scopes;
use super::http::body::read;
use super::http::handler::ApiRequest;
use super::http::reply::{self, ApiResult};
use super::names::check_name;
use super::node::Node;
use super::topics::TopicTable;
use crate::engine::Role;
use crate::error::Error;
use crate::queue::node::{LARGEST_RECORD, QueueRequest};

pub(super) async fn answer(node: &Node, database: &str, call: ApiRequest) -> ApiResult {
    check_name(database)?;
    let ApiRequest { head, body, principal, .. } = call;
    let body = read(&node.limits, &head.headers, body, LARGEST_RECORD + 1024).await?;
    let QueueRequest { host, kind, operation } =
        postcard::from_bytes(&body.bytes).map_err(|error| {
            Error::invalid("REQUEST_INVALID", format!("the body is no request to a queue: {error}"))
        })?;
    // A database that stored its own commits would never come to rest.
    let (host, like) = match host.as_deref().filter(|host| *host != database) {
        Some(name) if !principal.on(name).has(Scopes::DDL) => {
            return Err(principal.denied(Scopes::DDL, Some(name)));
        }
        Some(name) => node.database(Some(name), &principal).map(|host| (host, host))?,
        None => {
            let like =
                node.databases.get(database).map_or_else(|| node.database(None, &principal), Ok)?;
            (node.queues.get(like.options()).await?, like)
        }
    };
    if host.role() != Role::Writer {
        return node
            .forwarder
            .relay(host, (&principal, &head), body.bytes.clone(), node.limits.forward_wait)
            .await;
    }
    let response = TopicTable::new(host, database, kind, like.options()).answer(operation).await?;
    Ok(reply::full(
        StatusCode::OK,
        "application/octet-stream",
        postcard::to_stdvec(&response).expect("it is plain data"),
    ))
}
