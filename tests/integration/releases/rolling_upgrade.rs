//! Nodes are upgraded one at a time, and each takes writes in between.
//!
//! `./test --long` begins with the last release (`SYNCLINE_PREVIOUS`). Without that, these are rolling restarts.

use super::assert_verified;
use super::deployment::{A, B, C, Deployment};
use crate::support::ports::Ports;

fn upgrade(preset: &'static str) {
    let mut deployment = Deployment::new(preset, [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();
    deployment.write_everywhere(0);
    let mut written = 3;
    assert_eq!(deployment.wait_equal().len(), written);
    // With `a` in the middle, an old source feeds a new copy, and then a new source feeds an old copy.
    for next in [B, A, C] {
        let node = &mut deployment.nodes[next];
        node.stop();
        node.program = None;
        node.start();
        node.wait_ready();
        deployment.write_everywhere(written);
        written += 3;
        assert_eq!(deployment.wait_equal().len(), written);
        // A reader's copy is in memory, and is loaded at each start.
        if preset != "readers" {
            deployment.assert_never_copied(next);
        }
    }
    deployment.nodes.iter().for_each(assert_verified);
}

#[test]
fn under_readers() {
    upgrade("readers");
}

#[test]
fn under_leader() {
    upgrade("leader");
}

#[test]
fn under_quorum() {
    upgrade("quorum");
}

#[test]
fn under_relay() {
    upgrade("relay");
}

#[test]
fn under_writers() {
    upgrade("writers");
}
