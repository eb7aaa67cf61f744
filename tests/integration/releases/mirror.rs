//! The data directories of a mirror and its follower, with the application's file.
//!
//! The follower was stopped before the last writes, so it must catch up from the log that the old version stored.

use std::fs;
use std::path::Path;

use rusqlite::Connection;
use serde_json::json;

use super::sample::{self, FIRST, LATER, SECOND};
use super::{
    assert_never_copied, assert_verified, assert_views_list, copy_data, expected, fixture_to_write,
    fixtures, pass_for_the_original, save, upgrade_node, version,
};
use crate::support::ports::Ports;
use crate::support::process::{Node, execute};
use crate::support::program::previous_version;
use crate::support::wait_until;

#[test]
fn directories_of_a_mirror_open_and_go_on() {
    if let Some(fixture) = fixture_to_write("mirror") {
        write_fixture(&fixture);
    }
    for fixture in fixtures("mirror") {
        eprintln!("{}", fixture.display());
        opens_and_goes_on(&fixture);
    }
}

/// Either node can be upgraded first.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_mirror_feeds_its_follower_during_a_rolling_upgrade() {
    for [first, second] in [[0, 1], [1, 0]] {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = start_previous(dir.path(), [(); 2].map(|()| Ports::reserve(3)));
        upgrade_node(&mut nodes[first]);
        run_application(dir.path(), SECOND);
        sample::wait_for(&nodes[1], "main", &[FIRST, SECOND]);
        upgrade_node(&mut nodes[second]);
        run_application(dir.path(), LATER);
        sample::wait_for(&nodes[1], "main", &[FIRST, SECOND, LATER]);
        assert_never_copied(&nodes[1]);
    }
}

fn opens_and_goes_on(fixture: &Path) {
    let dir = tempfile::tempdir().unwrap();
    copy_data(fixture, dir.path());
    pass_for_the_original(dir.path());
    let mut nodes = configure(dir.path(), fixture_ports());
    for node in &mut nodes {
        node.start();
        node.wait_ready();
        sample::wait_for(node, "main", &[FIRST, SECOND]);
    }

    wait_until("the copies are converted", || {
        let sql = "SELECT reason FROM syncline_mirror_schema WHERE type = 'form'";
        execute(nodes[1].listen, sql, &[]).is_ok_and(|it| it.to_string().contains("originals"))
    });
    // One commit adds the notes about the source, and one converts the copy.
    let upgrade_commits = if fixture.ends_with("v0.3.0/mirror") { 2 } else { 0 };

    run_application(dir.path(), LATER);
    let stored_version = expected(fixture)["version"].as_u64().unwrap();
    for node in &nodes {
        sample::wait_for(node, "main", &[FIRST, SECOND, LATER]);
        assert_verified(node);
        assert_views_list(node, "docs");
        // A mirror that had loaded the file again would have the same rows, but another history.
        assert_eq!(version(node), stored_version + upgrade_commits + 1);
        assert_never_copied(node);
    }
}

fn write_fixture(fixture: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let [mut mirror, mut follower] = start_previous(dir.path(), fixture_ports());
    follower.stop();
    run_application(dir.path(), SECOND);
    sample::wait_for(&mirror, "main", &[FIRST, SECOND]);
    let expected = json!({"version": version(&mirror)});
    mirror.stop();
    save(fixture, &[mirror, follower], &expected);
    copy_data(&dir.path().join("application"), &fixture.join("application"));
}

/// Nodes store each other's addresses, so a fixture always runs on the same ports.
fn fixture_ports() -> [Ports; 2] {
    [31_040, 31_043].map(|first| Ports::wait_for(first, 3))
}

/// Configures the mirror and its follower. The sample has so few rows that one delete exceeds the default limit.
fn configure(dir: &Path, [first, second]: [Ports; 2]) -> [Node; 2] {
    let mirror = format!(
        "preset = 'mirror'\nmirror.source = 'sqlite:{}/application/app.db'\nmirror.max_delete = '90%'\n",
        dir.display()
    );
    let follower = format!("preset = 'leader'\nfollow = ['http://{}']\n", first.address(0));
    [Node::on(first, dir, "a", &mirror), Node::on(second, dir, "b", &follower)]
}

/// Starts both nodes with the previous version, and waits until they have the application's first rows.
fn start_previous(dir: &Path, ports: [Ports; 2]) -> [Node; 2] {
    fs::create_dir(dir.join("application")).unwrap();
    run_application(dir, FIRST);
    let mut nodes = configure(dir, ports);
    for node in &mut nodes {
        node.program = previous_version();
        node.start();
        node.wait_ready();
        sample::wait_for(node, "main", &[FIRST]);
    }
    nodes
}

/// Writes one transaction to the application's file.
fn run_application(dir: &Path, statements: &[&str]) {
    let application = Connection::open(dir.join("application/app.db")).unwrap();
    let sql =
        format!("PRAGMA journal_mode = WAL; BEGIN IMMEDIATE; {}; COMMIT", statements.join(";"));
    application.execute_batch(&sql).unwrap();
}
