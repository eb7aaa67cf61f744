//! Nodes of a release before 0.5.0 are refused, and can be upgraded together.
//!
//! `./test upgrade` names the program of 0.4.0 in `SYNCLINE_TOO_OLD`.

use super::deployment::{A, Deployment, TABLE};
use super::operate;
use crate::support::ports::Ports;
use crate::support::process::Node;
use crate::support::retry;

#[test]
fn a_cluster_is_refused_node_by_node_and_goes_on_when_upgraded_together() {
    let Some(program) = std::env::var_os("SYNCLINE_TOO_OLD") else { return };
    let mut deployment = Deployment::new("quorum", [(); 3].map(|()| Ports::reserve(3)));
    for node in &mut deployment.nodes {
        node.program = Some(program.clone());
    }
    deployment.start_all();
    deployment.write(A, TABLE);
    deployment.write_everywhere(0);
    deployment.wait_equal();

    let first = &mut deployment.nodes[A];
    first.stop();
    first.program = None;
    first.start();
    let parts = ["b runs a release before 0.5.0", "upgrade them together", "each of them to 0.5.0"];
    retry("the status names the cause", || match operate("cluster status", first, &[]) {
        Err(printed) if parts.iter().all(|part| printed.contains(part)) => Ok(()),
        other => Err(format!("{other:?}")),
    });

    deployment.nodes.iter_mut().for_each(Node::stop);
    for node in &mut deployment.nodes {
        node.program = None;
    }
    deployment.start_all();
    deployment.write_everywhere(3);
    assert_eq!(deployment.wait_equal().len(), 6);
    retry("all is well", || operate("cluster status", &deployment.nodes[A], &[]));
}
