//! Findings about a node as a whole.
//!
//! Whatever [`judge_server`] adds appears in `status`, in `cluster status` at every node, in the console and in the
//! metrics. These findings do not affect `/health` or `/ready`.

use std::sync::Arc;
use std::time::SystemTime;

use super::http::tls::Tls;
use super::node::Node;
use crate::engine::{Grade, Verdict};

pub(super) fn node_verdict(node: &Node) -> Verdict {
    let mut verdict = Verdict::default();
    if let Some(cluster) = node.placed.cluster() {
        cluster.judge_disk(&mut verdict);
    }
    judge_server(node, &mut verdict);
    verdict
}

/// Lets the cluster report the findings of this server, and those of its databases that the cluster does not manage.
pub(super) fn share_with_cluster(node: &Arc<Node>) {
    let Some(cluster) = &node.cluster else { return };
    cluster.know_configured(&node.databases.configured().values().cloned().collect::<Vec<_>>());
    // The node owns the cluster, so a strong reference would be a cycle.
    let node = Arc::downgrade(node);
    cluster.set_server_judge(move |verdict| {
        if let Some(node) = node.upgrade() {
            judge_server(&node, verdict);
        }
    });
}

fn judge_server(node: &Node, verdict: &mut Verdict) {
    let now = SystemTime::now();
    if node.tls.as_ref().and_then(Tls::expires).is_some_and(|expires| expires < now) {
        verdict.add(
            "certificate-expired",
            Grade::Degraded,
            "the certificate in tls.cert has expired, so new connections to this node fail",
            "replace the certificate, for example with `syncline init --renew`; no restart is needed",
        );
    }
    // A bundle may contain an expired CA that nobody uses.
    if node.peers.ca_expiries().is_some_and(|expiries| *expiries.end() < now) {
        verdict.add(
            "ca-expired",
            Grade::Degraded,
            "every CA certificate in tls.ca has expired, so clients may refuse the nodes",
            "add a new CA to tls.ca on all nodes and to your clients, and then replace tls.cert",
        );
    }
}
