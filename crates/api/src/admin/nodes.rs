//! The console's list of nodes.
//!
//! Every node describes itself at `GET /v1/node`. For `GET /v1/nodes`, a node asks the others whose addresses it knows,
//! with its own token. That works alike under every preset, and needs nothing in the replication protocols.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::future::join_all;
use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use syncline_base::change::Timestamp;
use syncline_base::error::Result;
use syncline_base::net::http::Target;
use syncline_base::net::http_client::{self, Timeout};
use syncline_engine::{CopyFacts, Database, KnownPeer};
use syncline_store::disk::capacity;

use crate::http::handler::{ApiRequest, blocking};
use crate::http::params::query;
use crate::http::reply::{self, ApiResult};
use crate::http::routes::Listener;
use crate::node::Node;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_FACTS_BYTES: usize = 16 << 10;
const MAX_PEERS: usize = 256;

/// What a node says of its process and its machine.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct NodeFacts {
    name: String,
    address: String,
    release: String,
    uptime_ms: u64,
    /// Of the file system that holds the data directory.
    disk_free: Option<u64>,
    disk_size: Option<u64>,
    /// The resident memory of the process.
    memory: Option<u64>,
    certificate_expires: Option<String>,
    console: Option<String>,
    /// The console listens on loopback, although the node has another address.
    console_is_local: bool,
    /// Of the database that the request names.
    copy: CopyFacts,
}

fn timestamp(time: SystemTime) -> String {
    Timestamp(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64).to_string()
}

/// The console's URL, and whether only the node's own machine reaches it.
fn console_of(advertise: &str, admin: SocketAddr, has_tls: bool) -> Option<(String, bool)> {
    let mut target = Target::read(advertise).ok()?;
    let is_local = admin.ip().is_loopback() && !target.is_loopback();
    if is_local {
        target.host = admin.ip().to_string();
    }
    (target.port, target.is_secure) = (admin.port(), has_tls);
    Some((target.origin(), is_local))
}

/// The configured database that the request names. The copies of a placed one are on the cluster's nodes.
fn named_database<'a>(node: &'a Node, call: &ApiRequest) -> Option<&'a Database> {
    node.databases.configured().get(&*query(&call.head.uri, "database")?)
}

async fn own_facts(node: &Arc<Node>, database: Option<&Database>) -> Result<NodeFacts> {
    let (node, copy) = (node.clone(), database.map(Database::copy_facts).unwrap_or_default());
    blocking(move || {
        let disk = node.data_dir.as_deref().and_then(|folder| capacity(folder).ok());
        let admin = node.addresses.iter().find(|(listener, _)| *listener == Listener::Operators);
        let console =
            admin.and_then(|(_, admin)| console_of(&node.advertise, *admin, node.tls.is_some()));
        let expiry = node.tls.as_ref().and_then(|tls| tls.validity().first_expiry());
        Ok(NodeFacts {
            name: node.name().into(),
            address: node.advertise.clone(),
            release: env!("CARGO_PKG_VERSION").into(),
            uptime_ms: node.started.elapsed().as_millis() as u64,
            disk_free: disk.as_ref().map(|disk| disk.free),
            disk_size: disk.as_ref().map(|disk| disk.size),
            memory: metrics_process::collector::collect().resident_memory_bytes,
            certificate_expires: expiry.map(timestamp),
            console_is_local: console.as_ref().is_some_and(|(_, is_local)| *is_local),
            console: console.map(|(url, _)| url),
            copy,
        })
    })
    .await
}

/// `GET /v1/node?database=NAME`.
pub(crate) async fn describe(node: &Arc<Node>, call: &ApiRequest) -> ApiResult {
    Ok(reply::json(StatusCode::OK, &json!(own_facts(node, named_database(node, call)).await?)))
}

/// The error says, for an operator, why the facts are unknown.
async fn facts_of(
    node: &Node,
    peer: &KnownPeer,
    database: &str,
) -> Result<NodeFacts, &'static str> {
    const SILENT: &str = "it does not answer at its address";
    if !peer.may_dial {
        return Err(
            "only the queue names its address; to ask it from here, add it to trusted_nodes",
        );
    }
    let url = format!("{}/v1/node?database={database}", peer.address.trim_end_matches('/'));
    let request = http_client::request(Method::GET, &url, node.peers.token(), Bytes::new());
    let sent =
        node.forwarder.client.send(request.map_err(|_| SILENT)?, Timeout::Total(PEER_TIMEOUT));
    let mut response = sent.await.map_err(|_| SILENT)?;
    match response.status {
        StatusCode::OK => {}
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            return Err("it refuses this node's token, which needs the scope *:replicate");
        }
        _ => return Err("it is not ready"),
    }
    let body = response.line(MAX_FACTS_BYTES).await.map_err(|_| SILENT)?.unwrap_or_default();
    serde_json::from_slice(&body).map_err(|_| "another program answers at its address")
}

/// `GET /v1/nodes?database=NAME`: this node, the nodes of its cluster, and those that its copy of the database knows.
pub(crate) async fn list(node: &Arc<Node>, call: &ApiRequest) -> ApiResult {
    let mut known = Vec::new();
    for contact in node.cluster.iter().flat_map(|cluster| cluster.nodes()) {
        known.push(KnownPeer { name: Some(contact.name), address: contact.url, may_dial: true });
    }
    let database = named_database(node, call);
    known.extend(database.into_iter().flat_map(Database::known_peers));
    let mut peers: Vec<KnownPeer> = Vec::new();
    for peer in known {
        let is_same = |other: &KnownPeer| {
            other.address == peer.address || (peer.name.is_some() && other.name == peer.name)
        };
        let is_own = peer.address == node.advertise || peer.name.as_deref() == Some(node.name());
        if !is_own && !peers.iter().any(is_same) && peers.len() < MAX_PEERS {
            peers.push(peer);
        }
    }

    let entry = async |peer: &KnownPeer| -> Json {
        match facts_of(node, peer, database.map_or("", |it| &it.options().name)).await {
            Ok(facts) => json!({"name": peer.name, "address": peer.address, "facts": facts}),
            Err(why) => json!({"name": peer.name, "address": peer.address, "unknown": why}),
        }
    };
    let own = own_facts(node, database).await?;
    let mut nodes = vec![json!({"name": own.name, "address": own.address, "facts": own})];
    nodes.extend(join_all(peers.iter().map(entry)).await);
    Ok(reply::json(StatusCode::OK, &json!({"nodes": nodes})))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_console_is_at_the_advertised_host_unless_it_listens_on_loopback() {
        for (advertise, admin, has_tls, url, is_local) in [
            ("https://a.example:8080", "0.0.0.0:8079", true, "https://a.example:8079", false),
            (
                "https://proxy.example/db",
                "10.0.0.1:8079",
                false,
                "http://proxy.example:8079",
                false,
            ),
            ("http://a.example:8080", "[::1]:8079", false, "http://[::1]:8079", true),
            ("http://localhost:8080", "127.0.0.1:9", false, "http://localhost:9", false),
        ] {
            let console = console_of(advertise, admin.parse().unwrap(), has_tls);
            assert_eq!(console, Some((url.into(), is_local)));
        }
    }
}
