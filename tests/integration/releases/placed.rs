//! Databases that were created at run time, in a cluster and on a single node.
//!
//! `shop` has a copy on every node. `archive` was pinned to `a` and then dropped, and must still be able to come back.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::sample::{self, FIRST, LATER, SECOND};
use super::{
    copy_data, expected, fixture_to_write, fixtures, operate, pass_for_the_original, save,
    upgrade_node,
};
use crate::support::ports::Ports;
use crate::support::process::Node;
use crate::support::program::{exit_and_text, previous_version};
use crate::support::retry;

const NAMES: [&str; 3] = ["a", "b", "c"];

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn placed_databases_of_a_cluster_open_and_go_on() {
    all_versions_open("placed", &[31_050, 31_053, 31_056]);
}

#[test]
fn placed_databases_of_a_single_node_open_and_go_on() {
    all_versions_open("placed-single", &[31_060]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn placed_databases_take_writes_during_a_rolling_upgrade() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start_previous(dir.path(), NAMES.map(|_| Ports::reserve(3)).into());
    insist("database create", &nodes[0], &["shop"]);
    insist("database create", &nodes[0], &["pinned", "--to", "b"]);
    let url = format!("http://{}/pinned", nodes[0].listen);
    retry("a node without a copy is healthy", || match exit_and_text(&["health", &url]) {
        (0, _) => Ok(()),
        (_, said) => Err(said),
    });
    let steps = [FIRST, SECOND, LATER];
    for (index, name) in NAMES.into_iter().enumerate() {
        sample::write(&nodes[index], "shop", steps[index]);
        upgrade_node(&mut nodes[index]);
        let copy = format!("made_at_{name}");
        insist("database create", &nodes[index], &[&copy, "--from", "shop"]);
        for node in &nodes {
            sample::wait_for(node, "shop", &steps[..=index]);
            sample::wait_for(node, &copy, &steps[..=index]);
        }
    }
}

/// `main` has a lower level, and `shop` fewer copies and a lower level. Only the last was not dismissed.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn dismissed_findings_open_and_go_on() {
    let ports = || [31_090, 31_093, 31_096].map(|first| Ports::wait_for(first, 3)).into();
    if let Some(fixture) = fixture_to_write("findings") {
        write_findings_fixture(&fixture, ports());
    }
    for fixture in fixtures("findings") {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start_copy(&fixture, dir.path(), ports());
        assert_eq!(dismiss(&nodes[2], "low-level", &[]), "shop: dismissed low-level\n");
        insist("cluster status", &nodes[2], &[]);

        // The dismissal has recorded how many copies are intended.
        insist("database move", &nodes[2], &["shop", "--to", "a"]);
        wait_finding(&nodes[2], "it is set to 1 of its 2 copies");
    }
}

fn write_findings_fixture(fixture: &Path, ports: Vec<Ports>) {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start_previous(dir.path(), ports);
    insist("database create", &nodes[0], &["shop"]);
    insist("database move", &nodes[0], &["shop", "--to", "a,b"]);
    for database in ["main", "shop"] {
        insist("cluster set", &nodes[0], &["--database", database, "--acknowledge", "disk"]);
    }
    dismiss(&nodes[0], "few-copies", &["--database", "shop"]);
    dismiss(&nodes[0], "low-level", &["--database", "main"]);
    for node in &mut nodes {
        node.stop();
    }
    for node in &nodes {
        copy_data(node.folder(), &fixture.join(node.folder().file_name().unwrap()));
    }
}

/// Waits until the node has such a finding, and returns what was dismissed.
fn dismiss(node: &Node, finding: &str, rest: &[&str]) -> String {
    retry(finding, || {
        let printed = operate("dismiss", node, &[&[finding], rest].concat())?;
        if printed.contains(": dismissed") { Ok(printed) } else { Err(printed) }
    })
}

fn wait_finding(node: &Node, part: &str) {
    retry(part, || match operate("cluster status", node, &[]) {
        Err(printed) if printed.contains(part) => Ok(()),
        Ok(printed) | Err(printed) => Err(printed),
    });
}

fn start_copy(fixture: &Path, dir: &Path, ports: Vec<Ports>) -> Vec<Node> {
    eprintln!("{}", fixture.display());
    copy_data(fixture, dir);
    pass_for_the_original(dir);
    let mut nodes = configure(dir, ports);
    start_all(&mut nodes);
    nodes
}

/// Nodes store each other's addresses, so a fixture always runs on the same ports.
fn all_versions_open(kind: &str, first_ports: &[u16]) {
    let ports = || first_ports.iter().map(|first| Ports::wait_for(*first, 3)).collect();
    if let Some(fixture) = fixture_to_write(kind) {
        write_fixture(&fixture, ports());
    }
    for fixture in fixtures(kind) {
        opens_and_goes_on(&fixture, ports());
    }
}

fn opens_and_goes_on(fixture: &Path, ports: Vec<Ports>) {
    let dir = tempfile::tempdir().unwrap();
    let nodes = start_copy(fixture, dir.path(), ports);
    for node in &nodes {
        sample::wait_for(node, "shop", &[FIRST, SECOND]);
    }
    insist("database undrop", &nodes[0], &["archive"]);
    assert_eq!(placements(&nodes[0]), expected(fixture));

    sample::write(&nodes[0], "shop", LATER);
    sample::write(&nodes[0], "archive", LATER);
    for node in &nodes {
        sample::wait_for(node, "shop", &[FIRST, SECOND, LATER]);
        sample::wait_for(node, "archive", &[FIRST, LATER]);
        let verified = operate("verify", node, &["--database", "shop"]).unwrap();
        assert!(verified.contains("every row agrees"), "{verified}");
    }
}

fn write_fixture(fixture: &Path, ports: Vec<Ports>) {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start_previous(dir.path(), ports);
    insist("database create", &nodes[0], &["shop"]);
    insist("database create", &nodes[0], &["archive", "--to", "a"]);
    sample::write(&nodes[0], "shop", FIRST);
    sample::write(&nodes[0], "shop", SECOND);
    sample::write(&nodes[0], "archive", FIRST);
    for node in &nodes {
        sample::wait_for(node, "shop", &[FIRST, SECOND]);
    }
    let expected = placements(&nodes[0]);
    insist("database drop", &nodes[0], &["archive", "--yes"]);
    for node in &mut nodes {
        node.stop();
    }
    save(fixture, &nodes, &expected);
}

/// What the manager has recorded about both databases, and a restart must not change.
fn placements(node: &Node) -> Json {
    let mut placements = json!({});
    for name in ["shop", "archive"] {
        let line = insist("database list", node, &[name, "--json"]);
        let entry: Json = serde_json::from_str(&line).unwrap();
        for field in ["id", "copies", "nodes", "pinned"] {
            placements[name][field] = entry[field].clone();
        }
    }
    placements
}

fn insist(command: &str, node: &Node, rest: &[&str]) -> String {
    retry(command, || operate(command, node, rest))
}

/// Configures a cluster of three, or a single node. A dropped database is kept however old the fixture is.
fn configure(dir: &Path, ports: Vec<Ports>) -> Vec<Node> {
    let mut settings = String::new();
    if ports.len() > 1 {
        settings += "preset = 'quorum'\n[cluster]\nlease = '3s'\n";
        for (name, ports) in NAMES.iter().zip(&ports) {
            settings += &format!("members.{name} = 'http://{}'\n", ports.address(0));
        }
    }
    settings += "[template]\nkeep_dropped = '10000d'\n";
    NAMES.iter().zip(ports).map(|(name, ports)| Node::on(ports, dir, name, &settings)).collect()
}

fn start_previous(dir: &Path, ports: Vec<Ports>) -> Vec<Node> {
    let mut nodes = configure(dir, ports);
    for node in &mut nodes {
        node.program = previous_version();
    }
    start_all(&mut nodes);
    nodes
}

/// A cluster is ready only when all its nodes run.
fn start_all(nodes: &mut [Node]) {
    for node in nodes.iter_mut() {
        node.start();
    }
    for node in nodes {
        node.wait_ready();
    }
}
