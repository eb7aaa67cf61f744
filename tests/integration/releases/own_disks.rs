//! Data directories of nodes with disks of their own: member files, the manager's log, queue records and merge state.
//!
//! In each fixture `c` was stopped before the last writes. It can catch up only from the logs and queue records that
//! the old version stored.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::deployment::{A, B, C, Deployment};
use super::held::assert_stored_entry_is_shown_and_replayed;
use super::{
    assert_verified, assert_views_list, copy_data, expected, fixture_to_write, fixtures, listed,
    operate, pass_for_the_original, save,
};
use crate::support::ports::Ports;
use crate::support::process::execute;
use crate::support::{client, retry, wait_until};

/// Large enough to be compressed in the log. It updates one row many times, so that the files stay small.
const LARGE_COMMIT: &str = "INSERT INTO items (id, data) SELECT 10, zeroblob(2000 + value) FROM generate_series(1, 20) \
    WHERE true ON CONFLICT (id) DO UPDATE SET data = excluded.data";

#[test]
fn directories_of_a_leader_and_its_followers_open_and_go_on() {
    all_versions_open("leader", 31_000);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn directories_of_a_cluster_open_and_go_on() {
    all_versions_open("quorum", 31_010);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn directories_of_a_relay_open_and_go_on() {
    all_versions_open("relay", 31_020);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn directories_of_many_writers_open_and_go_on() {
    all_versions_open("writers", 31_030);
}

/// Nodes store each other's addresses, so a fixture always runs on the same ports.
fn all_versions_open(preset: &'static str, first_port: u16) {
    let ports = || [0, 3, 6].map(|node| Ports::wait_for(first_port + node, 3));
    if let Some(fixture) = fixture_to_write(preset) {
        write_fixture(
            Deployment::with_settings(preset, ports(), "format_upgrade = 'now'"),
            &fixture,
        );
    }
    for fixture in fixtures(preset) {
        eprintln!("{}", fixture.display());
        // Fixtures are older than the default retention, so the first heartbeat would expire their queue records.
        let deployment = Deployment::with_settings(preset, ports(), "log.keep_for = '10000d'");
        opens_and_goes_on(deployment, &fixture);
    }
}

fn opens_and_goes_on(mut deployment: Deployment, fixture: &Path) {
    let expected = expected(fixture);
    for node in &deployment.nodes {
        copy_data(&fixture.join(node.folder().file_name().unwrap()), node.folder());
        pass_for_the_original(node.folder());
    }
    deployment.start_all();

    let rows = deployment.wait_equal();
    assert_eq!(rows, expected["rows"].as_array().unwrap()[..]);
    for node in [A, B, C] {
        assert_written_rows(&deployment, node, &expected);
        // A cluster's node serves reads before it has heard from the manager.
        retry(&format!("node {node} remembers {}", expected["nodes"][node]), || {
            let known = remembered(&deployment, node);
            if known == expected["nodes"][node] { Ok(()) } else { Err(known.to_string()) }
        });
    }

    deployment.write_everywhere(100);
    assert_eq!(deployment.wait_equal().len(), rows.len() + 3);
    if deployment.preset == "writers" {
        assert_stored_entry_is_shown_and_replayed(&deployment);
    }
    for node in [A, B, C] {
        deployment.assert_never_copied(node);
        assert_verified(&deployment.nodes[node]);
        assert_views_list(&deployment.nodes[node], "items");
    }
    if deployment.preset == "relay" {
        assert_eq!(deployment.status(C)["queue"]["resends"], 0, "the stored records were enough");
    }
}

/// `expected.json` has the rows as the old version reported them. These follow from the statements of [`write_fixture`].
fn assert_written_rows(deployment: &Deployment, node: usize, expected: &Json) {
    let address = deployment.nodes[node].listen;
    let sql = "SELECT group_concat(concat_ws('|', id, name, stock, quote(data)) ORDER BY id) FROM items WHERE id < 20";
    let stock = if deployment.preset == "writers" { 5 } else { 7 };
    assert_eq!(
        execute(address, sql, &[]).unwrap()["rows"][0][0]["value"],
        format!("1|größer als ASCII ✓|{stock}|X'00FF',11|item 11|1|NULL,12|item 12|1|NULL")
    );
    if expected["format"] == 2 {
        let rowid = client::run(address, "SELECT rowid FROM items WHERE id = 11", &[]);
        assert_eq!(rowid.unwrap().numbers(), [77]);
    }
}

/// What a node knows beside its rows, and a restart must not change.
fn remembered(deployment: &Deployment, node: usize) -> Json {
    let status = deployment.status(node);
    let mut known = json!({"member": status["replication"]["member"], "held": status["held"]});
    match deployment.preset {
        "quorum" => {
            known["level"] =
                deployment.get(node, "/v1/cluster")["databases"][0]["acknowledge"].take();
        }
        "writers" => {
            let conflicts = listed("conflicts list", &deployment.nodes[node]);
            known["conflicts"] = conflicts.iter().map(|conflict| conflict["id"].clone()).collect();
        }
        _ => known["role"] = status["replication"]["role"].clone(),
    }
    known
}

fn write_fixture(mut deployment: Deployment, fixture: &Path) {
    deployment.create();
    deployment.write(A, "INSERT INTO items VALUES (1, 'größer als ASCII ✓', 10, 1e300, x'00ff')");
    deployment.write_everywhere(10);
    deployment.wait_equal();
    leave_what_no_configuration_says(&mut deployment);
    deployment.wait_equal();
    let nodes = [A, B, C].map(|node| remembered(&deployment, node));

    deployment.nodes[C].stop();
    // Many writers always stay in format 1.
    let format = if deployment.preset == "writers" { 1 } else { 2 };
    if format == 2 {
        deployment.write(B, "UPDATE items SET rowid = 77 WHERE id = 11");
        deployment.write(B, LARGE_COMMIT);
    }
    deployment.write(B, "UPDATE items SET stock = stock - 3 WHERE id = 1");
    deployment.write(B, "DELETE FROM items WHERE id = 10");
    retry("a has the last writes", || {
        let (here, there) = (deployment.rows(A)?, deployment.rows(B)?);
        if here == there { Ok(()) } else { Err(here.to_string()) }
    });
    deployment.nodes[A].stop();
    if deployment.preset == "writers" {
        // The queue is gone with `a`, so this stays among the unconfirmed transactions of `b`.
        deployment.write(B, "UPDATE items SET stock = stock - 2 WHERE id = 1");
    }
    let rows = deployment.rows(B).unwrap();
    if deployment.preset == "writers" {
        deployment.nodes[B].stop_unpublished();
    } else {
        deployment.nodes[B].stop();
    }
    save(fixture, &deployment.nodes, &json!({"format": format, "rows": rows, "nodes": nodes}));
}

/// A promotion in the member files, a level in the manager's log, or a conflict and a held transaction.
fn leave_what_no_configuration_says(deployment: &mut Deployment) {
    let insist =
        |name: &str, rest: &[&str]| retry(name, || operate(name, &deployment.nodes[B], rest));
    match deployment.preset {
        "leader" => drop(insist("promote", &[])),
        "quorum" => {
            insist("cluster set", &["--acknowledge", "followers(1)"]);
            for node in [A, B, C] {
                retry("each node knows the level", || {
                    let level = remembered(deployment, node)["level"].to_string();
                    if level.contains("followers") { Ok(()) } else { Err(level) }
                });
            }
        }
        "writers" => {
            deployment.nodes[A].stop();
            for node in [B, C] {
                deployment
                    .write(node, &format!("UPDATE items SET note = 'at {node}' WHERE id = 1"));
                deployment.write(
                    node,
                    &format!("INSERT INTO items (id, name) VALUES (2{node}, 'twice')"),
                );
            }
            // The transactions of `b` reach the stream first, so that `c` loses.
            deployment.nodes[C].stop_unpublished();
            deployment.nodes[A].start();
            wait_until("b is confirmed", || deployment.status(B)["writers"]["unconfirmed"] == 0);
            deployment.nodes[C].start();
        }
        _ => {}
    }
}
