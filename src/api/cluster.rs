//! The routes of a node in a cluster.
//!
//! | request | does |
//! | --- | --- |
//! | `GET /v1/cluster/channel`, as a WebSocket | carries another node's calls |
//! | `GET /v1/cluster` | voters, leaders, epochs, how far each copy is, and what is wrong |
//! | `POST /v1/cluster` | one change: `{"action": "add" \| "remove" \| "promote" \| "set", …}` |

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use hyper::StatusCode;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::json;

use super::admin::read_options;
use super::auth::grants::Scopes;
use super::auth::guard::REAUTHORIZE_EVERY;
use super::hrana::switch_to_socket;
use super::http::connection::ServerStage;
use super::http::handler::ApiRequest;
use super::http::reply::{self, ApiResult};
use super::node::Node;
use crate::engine::{Cluster, ClusterProblem, Role};
use crate::error::{Error, Result};
use crate::ship::channel;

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
}

fn cluster_of(node: &Node) -> Result<&Cluster> {
    node.cluster.as_ref().ok_or_else(|| {
        Error::invalid("NO_CLUSTER", "this node is in no cluster")
            .hint("add a [cluster] section to its configuration")
    })
}

pub(super) fn open_channel(node: &Arc<Node>, call: ApiRequest) -> ApiResult {
    let ApiRequest { mut head, principal, connection, .. } = call;
    let (cluster, node, upgraded_connection) =
        (cluster_of(node)?.clone(), node.clone(), connection.clone());
    let (response, upgrade) = switch_to_socket(&mut head)?;
    let serve = async move {
        let Ok(upgraded) = upgrade.await else { return };
        let (_never_evicted, mut stage, cluster) =
            (upgraded_connection.busy(), node.stage.clone(), &cluster);
        let answer = |recipient: String, request: Bytes| async move {
            cluster.answer(&recipient, &request).await
        };
        let revoked = async {
            while node
                .guard
                .reauthenticate(&principal)
                .is_ok_and(|now| now.everywhere().has(Scopes::REPLICATE))
            {
                tokio::time::sleep(REAUTHORIZE_EVERY).await;
            }
        };
        tokio::select! {
            _ = channel::serve(TokioIo::new(upgraded), cluster.lease() * SILENT_LEASES, answer) => {}
            () = revoked => {}
            _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => {}
        }
    };
    connection.continue_as(serve.boxed());
    Ok(response)
}

pub(super) async fn status(node: &Node) -> ApiResult {
    let mut status = cluster_of(node)?.status().await;
    let mut private = Vec::new();
    for (name, database) in &node.databases {
        let membership = &database.shared().membership;
        if membership.is_managed() {
            continue;
        }
        status.unmanaged.push(name.clone());
        // Most likely `[cluster]` was added to a file that was written for a single node.
        let has_own_file =
            database.role() == Role::Writer && database.options().backing.file().is_some();
        if has_own_file && !membership.has_own_disk() {
            private.push(name.clone());
        }
    }
    status.unmanaged.sort();
    private.sort();
    if !private.is_empty() {
        status.problems.push(ClusterProblem {
            databases: private,
            what: format!(
                "{} has it under the preset readers, so the cluster does not replicate it",
                status.node
            ),
            hint: "set preset = \"quorum\" and leave role out, on every node".into(),
        });
    }
    Ok(reply::json(StatusCode::OK, &json!(status)))
}

pub(super) async fn change(node: &Node, call: ApiRequest) -> ApiResult {
    let (cluster, mut answer) = (cluster_of(node)?, json!({}));
    match read_options(node, call).await? {
        Some(ClusterChange::Add { node, url }) => cluster.add(&node, &url).await?,
        Some(ClusterChange::Remove { node }) => cluster.remove(&node).await?,
        Some(ClusterChange::Promote { database, node, accept_loss }) => {
            answer["position"] =
                cluster.promote(&database, node.as_deref(), accept_loss).await?.to_string().into();
        }
        Some(ClusterChange::Set { database, acknowledge }) => {
            cluster
                .set_acknowledge(&database, acknowledge.as_deref().map(str::parse).transpose()?)
                .await?;
        }
        None => {
            return Err(Error::invalid("REQUEST_INVALID", "the body names no action")
                .hint("the actions are add, remove, promote and set"));
        }
    }
    Ok(reply::json(StatusCode::OK, &answer))
}
