//! Data directories of nodes with disks of their own: member files, the manager's log, queue records and merge state.
//!
//! In each fixture `c` was stopped before the last writes. It can catch up only from the logs and queue records that
//! the old version stored.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::deployment::{A, B, C, Deployment};
use super::{
    assert_verified, copy_data, expected, fixture_to_write, fixtures, listed, operate, save,
};
use crate::support::ports::Ports;
use crate::support::retry;

#[test]
fn directories_of_a_leader_and_its_followers_open_and_go_on() {
    all_versions_open("leader", 31_000);
}

#[test]
fn directories_of_a_cluster_open_and_go_on() {
    all_versions_open("quorum", 31_010);
}

#[test]
fn directories_of_a_relay_open_and_go_on() {
    all_versions_open("relay", 31_020);
}

#[test]
fn directories_of_many_writers_open_and_go_on() {
    all_versions_open("writers", 31_030);
}

/// Nodes store each other's addresses, so a fixture always runs on the same ports.
fn all_versions_open(preset: &'static str, first_port: u16) {
    let deployment =
        || Deployment::new(preset, [0, 3, 6].map(|node| Ports::wait_for(first_port + node, 3)));
    if let Some(fixture) = fixture_to_write(preset) {
        write_fixture(deployment(), &fixture);
    }
    for fixture in fixtures(preset) {
        eprintln!("{}", fixture.display());
        opens_and_goes_on(deployment(), &fixture);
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
        // A cluster's node serves reads before it has heard from the manager.
        retry(&format!("node {node} remembers {}", expected["nodes"][node]), || {
            let known = remembered(&deployment, node);
            if known == expected["nodes"][node] { Ok(()) } else { Err(known.to_string()) }
        });
    }

    deployment.write_everywhere(100);
    assert_eq!(deployment.wait_equal().len(), rows.len() + 3);
    for node in [A, B, C] {
        deployment.assert_never_copied(node);
        assert_verified(&deployment.nodes[node]);
    }
    if deployment.preset == "relay" {
        assert_eq!(deployment.status(C)["queue"]["resends"], 0, "the stored records were enough");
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

/// A node finds out by inode and birth time that its directory was copied, and then discards its member id and the
/// manager's log. An upgrade copies nothing, so this writes the new files' identities in place of the old ones.
fn pass_for_the_original(folder: &Path) {
    let identity = |name: &str| {
        let file = fs::metadata(folder.join(name)).unwrap();
        json!([file.ino(), file.created().ok()])
    };
    let member_file = folder.join("main.member");
    let mut member: Json = serde_json::from_slice(&fs::read(&member_file).unwrap()).unwrap();
    member["anchor"] = identity("main.anchor");
    fs::write(member_file, member.to_string()).unwrap();

    if folder.join("manager.raft").exists() {
        let manager = rusqlite::Connection::open(folder.join("manager.raft")).unwrap();
        let sql =
            "UPDATE state SET value = json_set(value, '$.anchor', json(?)) WHERE name = 'identity'";
        assert_eq!(manager.execute(sql, [identity("manager.raft").to_string()]), Ok(1));
    }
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
    deployment.nodes[B].stop();
    save(fixture, &deployment.nodes, &json!({"rows": rows, "nodes": nodes}));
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
            deployment.nodes[A].start();
        }
        _ => {}
    }
}
