//! Findings about a node as a whole.
//!
//! Whatever [`judge_server`] adds appears in `status`, in `cluster status` at every node of its cluster, in the console
//! and in the metrics. These findings do not affect `/health` or `/ready`.

use std::sync::Arc;
use std::time::SystemTime;

use syncline_engine::{Grade, Verdict};

use super::http::tls::Tls;
use super::node::Node;

/// `may_see_all` is false for a caller that must not learn the names of other databases, or of tokens.
pub(super) fn node_verdict(node: &Node, may_see_all: bool) -> Verdict {
    let mut verdict = Verdict::default();
    if let Some(cluster) = node.placed.cluster() {
        cluster.judge_disk(&mut verdict);
    }
    judge_server(node, &mut verdict);
    if may_see_all && let Some(placed) = node.placed.get() {
        placed.judge_fleet_backup(&mut verdict);
        placed.judge_dropped(&mut verdict);
    }
    if may_see_all && let Some(cluster) = &node.cluster {
        cluster.judge_tokens(&mut verdict);
    }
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
    if let Some(finding) = node.queues.finding() {
        verdict.insert(finding);
    }
    let now = SystemTime::now();
    let chain = node.tls.as_ref().map(Tls::validity).unwrap_or_default();
    if chain.any_expired(now) {
        verdict.add(
            "certificate-expired",
            Grade::Degraded,
            "the certificate in tls.cert has expired, so new connections to this node fail",
            "replace the certificate, for example with `syncline init --renew`; no restart is needed",
        );
    }
    if chain.any_not_yet_valid(now) {
        verdict.add(
            "certificate-not-yet-valid",
            Grade::Degraded,
            "the certificate in tls.cert is not valid yet, so new connections to this node fail",
            "check the clocks of this node and of the issuer, or install a certificate that is valid now; \
             no restart is needed",
        );
    }
    // A bundle may contain an expired or future CA that nobody uses.
    let Some(bundle) = node.peers.ca_validity().filter(|bundle| !bundle.any_valid(now)) else {
        return;
    };
    if bundle.any_not_yet_valid(now) {
        verdict.add(
            "ca-not-yet-valid",
            Grade::Degraded,
            "no CA certificate in tls.ca is valid yet, so clients may refuse the nodes",
            "check the clocks of this node and of the issuer, or use a CA that is valid now",
        );
    } else if bundle.any_expired(now) {
        verdict.add(
            "ca-expired",
            Grade::Degraded,
            "every CA certificate in tls.ca has expired, so clients may refuse the nodes",
            "add a new CA to tls.ca on all nodes and to your clients, and then replace tls.cert",
        );
    }
}
