//! What the scope `replicate` changes in a cluster is in the audit log.

use std::net::TcpStream;

use tokio_tungstenite::tungstenite::{Message, client};

use crate::support::process::Node;
use crate::support::voters::{QUORUM, Voters};
use crate::support::wait_until;

/// Calls a node's manager as another node does. Returns whether the call succeeded.
fn call_manager(node: &Node, request: &str) -> bool {
    let url = format!("ws://{}/v1/cluster/channel", node.listen);
    let (mut socket, _) = client(url, TcpStream::connect(node.listen).unwrap()).unwrap();
    let call = [&[0; 8][..], b"/manager\0", request.as_bytes()].concat();
    socket.send(Message::binary(call)).unwrap();
    socket.read().unwrap().into_data()[8] == 0
}

fn has_audited(node: &Node, what: &str) -> bool {
    let what = format!("what=\"{what}\"");
    node.logged().lines().any(|line| line.contains(&what) && line.contains("outcome=\"ok\""))
}

#[test]
fn a_removal_and_a_promotion_over_the_channel_are_audited() {
    let voters = Voters::steady(&[QUORUM, QUORUM, QUORUM, ""]).started();
    let nodes = &voters.group.nodes;
    voters.operate(0, "promote URL --to n1");
    assert!(has_audited(&nodes[1], "promote"));

    assert!(!nodes.iter().any(|node| has_audited(node, "voters")));
    // Only the group's leader takes it.
    let remove = r#"{"Change": {"Remove": "n3"}}"#;
    wait_until("it is removed", || nodes.iter().any(|node| call_manager(node, remove)));
    assert!(nodes.iter().any(|node| has_audited(node, "cluster_change")));
    for node in &nodes[..3] {
        wait_until("each voter notes it", || has_audited(node, "voters"));
    }
}
