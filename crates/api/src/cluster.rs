//! The routes of a node in a cluster.
//!
//! | request | does |
//! | --- | --- |
//! | `GET /v1/cluster/channel`, as a WebSocket | carries another node's calls |
//! | `GET /v1/cluster/tunnel/N`, upgraded | carries another node's requests to the published port with that index |
//! | `GET /v1/cluster` | voters, leaders, epochs, how far each copy is, and what is wrong |
//! | `POST …/copies/NODE/verify` | verifies that node's copy of the database |
//! | `POST /v1/cluster` | one change: `{"action": "add" \| "remove" \| "promote" \| "set" \| "prefer" \| "drain" \| …, …}` |
//!
//! The action `set` also serves a leader that is in no cluster.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use hyper::StatusCode;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::json;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Cluster, ClusterCommand};
use syncline_transport::channel;

use super::admin::{read_options, verify_response};
use super::auth::audit::{Audit, AuditEvent};
use super::auth::principal::Principal;
use super::authorization::Authorized;
use super::hrana::switch_to_socket;
use super::http::connection::ServerStage;
use super::http::handler::{ApiRequest, on_database, panicked};
use super::http::params::query;
use super::http::reply::{self, ApiResult};
use super::http::routes::MatchedRoute;
use super::node::Node;

/// A channel on which no beat arrives for so many leases is closed.
const SILENT_LEASES: u32 = 10;

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
enum ClusterChange {
    Add {
        node: String,
        url: String,
    },
    Remove {
        node: String,
        #[serde(default)]
        accept_loss: bool,
    },
    Promote {
        database: String,
        node: Option<String>,
        #[serde(default)]
        accept_loss: bool,
    },
    Set {
        database: String,
        acknowledge: Option<String>,
    },
    Prefer {
        database: Option<String>,
        nodes: Vec<String>,
    },
    Drain {
        node: String,
        #[serde(default)]
        undo: bool,
        #[serde(default)]
        accept_loss: bool,
    },
    #[serde(rename = "plan-recovery")]
    PlanRecovery,
    Recover {
        database: String,
        node: String,
        without: Vec<String>,
    },
    Forget {
        database: String,
    },
}

fn cluster_of(node: &Node) -> Result<&Cluster> {
    node.cluster.as_ref().ok_or_else(|| {
        Error::invalid(codes::NO_CLUSTER, "this node is in no cluster")
            .hint("add a [cluster] section to its configuration")
    })
}

pub(super) fn open_channel(
    node: &Arc<Node>,
    matched: MatchedRoute<'_>,
    call: ApiRequest,
) -> ApiResult {
    let MatchedRoute { route, permission, .. } = matched;
    let ApiRequest { mut head, principal, connection, .. } = call;
    let (cluster, node, upgraded_connection) =
        (cluster_of(node)?.clone(), node.clone(), connection.clone());
    let (response, upgrade) = switch_to_socket(&mut head)?;
    let serve = async move {
        let Ok(upgraded) = upgrade.await else { return };
        let (_never_evicted, mut stage, cluster) =
            (upgraded_connection.busy(), node.stage.clone(), &cluster);
        let answer = |recipient: String, request: Bytes| {
            answer_call(cluster, &node.audit, &principal, recipient, request)
        };
        let matched = MatchedRoute { route, permission, database: None, item: "" };
        let authorized =
            Authorized { node: &node, matched, principal: principal.clone(), is_safe: true };
        tokio::select! {
            _ = channel::serve(TokioIo::new(upgraded), cluster.lease() * SILENT_LEASES, answer) => {}
            _ = authorized.revoked() => {}
            _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => {}
        }
    };
    connection.continue_as(serve.boxed());
    Ok(response)
}

/// The handshake is a WebSocket's, which proxies pass on. Plain HTTP follows it.
pub(super) fn open_tunnel(
    node: &Arc<Node>,
    matched: MatchedRoute<'_>,
    call: ApiRequest,
) -> ApiResult {
    let MatchedRoute { route, permission, item, .. } = matched;
    let ApiRequest { mut head, principal, connection, .. } = call;
    cluster_of(node)?;
    let tunnel =
        node.proxy.as_ref().ok_or_else(|| reply::not_found(head.uri.path()))?.admit_tunnel(item)?;
    let (response, upgrade) = switch_to_socket(&mut head)?;
    let (node, upgraded_connection) = (node.clone(), connection.clone());
    let serve = async move {
        let Ok(upgraded) = upgrade.await else { return };
        let _never_evicted = upgraded_connection.busy();
        let matched = MatchedRoute { route, permission, database: None, item: "" };
        let authorized = Authorized { node: &node, matched, principal, is_safe: true };
        tokio::select! {
            () = tunnel.serve(TokioIo::new(upgraded)) => {}
            _ = authorized.revoked() => {}
        }
    };
    connection.continue_as(serve.boxed());
    Ok(response)
}

async fn answer_call(
    cluster: &Cluster,
    audit: &Audit,
    caller: &Principal,
    recipient: String,
    request: Bytes,
) -> Result<Bytes> {
    let (what, database) = match ClusterCommand::of(&recipient, &request) {
        None => return cluster.answer(&recipient, &request).await,
        Some(ClusterCommand::ChangeVoters) => ("cluster_change", None),
        Some(ClusterCommand::Promote { database }) => ("promote", Some(database)),
        Some(ClusterCommand::Verify { database }) => ("verify", Some(database)),
    };
    let cluster = cluster.clone();
    let audit = audit.clone();
    let caller = caller.clone();
    // In a task of its own, so that a caller that cancels still leaves a line.
    let audited = tokio::spawn(async move {
        let answer = cluster.answer(&recipient, &request).await;
        match &answer {
            Ok(_) => audit.record_by(&caller, what, database.as_deref(), "ok"),
            // Nodes repeat a call that fails, many times a second.
            Err(error) => audit.record_limited(&caller, what, database.as_deref(), error.code()),
        }
        answer
    });
    audited.await.unwrap_or_else(|_| Err(panicked()))
}

/// Audits each change of the voters that this node learns of, however it was made, until the server drains.
pub(super) async fn audit_voters(node: Arc<Node>) {
    let Some(cluster) = &node.cluster else { return };
    let watch = async {
        let mut known = cluster.voters();
        loop {
            let voters = cluster.next_voters(&known).await;
            if !known.is_empty() {
                let event = AuditEvent {
                    who: "node",
                    from: None,
                    what: "voters",
                    database: None,
                    outcome: "ok",
                };
                node.audit.record(&event);
            }
            known = voters;
        }
    };
    let mut stage = node.stage.clone();
    tokio::select! {
        () = watch => {}
        _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => {}
    }
}

pub(super) async fn status(node: &Node, call: &ApiRequest) -> ApiResult {
    let database = query(&call.head.uri, "database");
    let mut report = cluster_of(node)?.status(database.as_deref()).await;
    for (name, database) in node.databases.configured() {
        if !database.shared().membership.is_managed() {
            report.status.unmanaged.push(name.clone());
        }
    }
    report.status.unmanaged.sort();
    Ok(reply::json(StatusCode::OK, &json!(report)))
}

pub(super) async fn verify(node: &Node, database: &str, at: &str) -> ApiResult {
    verify_response(&cluster_of(node)?.verify_at(at, database).await?)
}

pub(super) async fn change(node: &Node, call: ApiRequest) -> ApiResult {
    let change = read_options(node, call).await?;
    if let Some(ClusterChange::Set { database, acknowledge }) = &change
        && let Some(database) = node.databases.configured().get(database)
        && !database.shared().membership.is_managed()
    {
        let level = acknowledge.as_deref().map(str::parse).transpose()?;
        let level = on_database(database, move |database| database.set_level(level)).await?;
        return Ok(reply::json(StatusCode::OK, &json!({"acknowledge": level.to_string()})));
    }
    let (cluster, mut answer) = (cluster_of(node)?, json!({}));
    match change {
        Some(ClusterChange::Add { node, url }) => cluster.add(&node, &url).await?,
        Some(ClusterChange::Remove { node, accept_loss }) => {
            cluster.remove(&node, accept_loss).await?
        }
        Some(ClusterChange::Promote { database, node, accept_loss }) => {
            answer["position"] =
                cluster.promote(&database, node.as_deref(), accept_loss).await?.to_string().into();
        }
        Some(ClusterChange::Set { database, acknowledge }) => {
            cluster
                .set_acknowledge(&database, acknowledge.as_deref().map(str::parse).transpose()?)
                .await?;
        }
        Some(ClusterChange::Prefer { database, nodes }) => {
            cluster.prefer(database.as_deref(), &nodes).await?
        }
        Some(ClusterChange::Drain { node, undo, accept_loss }) => {
            cluster.drain(&node, undo, accept_loss).await?
        }
        Some(ClusterChange::PlanRecovery) => answer = json!(cluster.plan_recovery().await?),
        Some(ClusterChange::Recover { database, node, without }) => {
            answer["position"] =
                cluster.recover(&database, &node, &without).await?.to_string().into();
        }
        Some(ClusterChange::Forget { database }) => cluster.forget_missing(&database).await?,
        None => {
            return Err(Error::invalid(codes::REQUEST_INVALID, "the body names no action")
                .hint("the actions are add, remove, promote, set, prefer, drain, plan-recovery, recover and forget"));
        }
    }
    Ok(reply::json(StatusCode::OK, &answer))
}
