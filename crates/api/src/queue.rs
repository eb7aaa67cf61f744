//! `POST /v1/databases/{db}/queue`: one request to a topic of the database `db`, which this node need not have.

use hyper::StatusCode;
use serde_json::{Value, json};
use syncline_base::change::capability::release_too_old;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Database, Role, Status};
use syncline_transport::queue::node::{LARGEST_RECORD, QueueRequest};

use super::auth::grants::Scopes;
use super::auth::principal::Principal;
use super::forward::WriterRequest;
use super::http::body::read;
use super::http::handler::{ApiRequest, on_database};
use super::http::reply::{self, ApiResult};
use super::names::check_name;
use super::node::Node;
use super::topics::{TopicTable, topic_in};

pub(super) async fn answer(node: &Node, database: &str, call: ApiRequest) -> ApiResult {
    check_name(database)?;
    if !node.hosts_queues {
        return Err(Error::new(
            Kind::Forbidden,
            codes::QUEUE_NOT_HOSTED,
            "the node that `queue` names refuses it, because its node.host_queues is false",
        )
        .hint("name another node or a broker in `queue`"));
    }
    let ApiRequest { head, body, principal, .. } = call;
    let body = read(&node.limits, &head.headers, body, LARGEST_RECORD + 1024).await?;
    let QueueRequest { host, kind, operation, read_bytes } = postcard::from_bytes(&body.bytes)
        .map_err(|error| {
            Error::invalid(
                codes::REQUEST_INVALID,
                format!("the body is not a request to a queue: {error}"),
            )
        })?;
    let read_bytes = read_bytes.ok_or_else(|| release_too_old("the queue's client"))?;
    // A database that stored its own commits would never come to rest.
    let (host, like) = match host.as_deref().filter(|host| *host != database) {
        Some(name) if !principal.on(name).has(Scopes::DDL) => {
            return Err(principal.denied(Scopes::DDL, Some(name)));
        }
        Some(name) => node.configured_database(Some(name), &principal).map(|host| (host, host))?,
        None => {
            let like = node
                .databases
                .configured()
                .get(database)
                .map_or_else(|| node.configured_database(None, &principal), Ok)?;
            (node.queues.get(like.options()).await?, like)
        }
    };
    if host.role() != Role::Writer {
        let request = WriterRequest {
            database: host,
            method: head.method,
            path: head.uri.path().to_owned(),
            principal: &principal,
            headers: &head.headers,
            body: body.bytes.clone(),
            timeout: None,
        };
        return node.forwarder.relay(&request, node.limits.forward_wait).await;
    }
    let response =
        TopicTable::new(host, database, kind, like.options()).answer(operation, read_bytes).await?;
    Ok(reply::full(
        StatusCode::OK,
        "application/octet-stream",
        postcard::to_vec(&response).expect("it is plain data"),
    ))
}

/// For `GET /v1/status`: the topics in the `databases` and in the node's own store, as far as the caller may see them.
pub(super) async fn hosted(
    node: &Node,
    databases: &[Status],
    principal: &Principal,
) -> Result<Vec<Value>> {
    let mut own = None;
    if let Some(any) = node.databases.configured().values().next()
        && let Some(store) = node.queues.get_if_used(any.options()).await?
    {
        own = Some(on_database(store, |store: &Database| Ok(store.status())).await?);
    }
    let named = databases.iter().map(|status| (Some(&status.name), status));
    let mut topics = Vec::new();
    for (stored_in, status) in own.iter().map(|status| (None, status)).chain(named) {
        for (table, records, _) in &status.tables {
            if let Some((database, kind)) = topic_in(table)
                && principal.on(database).has(Scopes::ALL)
            {
                topics.push(json!({"database": database, "topic": kind.as_str(), "stored_in": stored_in, "records": records}));
            }
        }
    }
    Ok(topics)
}
