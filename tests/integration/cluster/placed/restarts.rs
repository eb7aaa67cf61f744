use std::fs;

use serde_json::{Value as Json, json};

use super::{BRIEF, assert_refused};
use crate::support::client::run_on;
use crate::support::process::Node;
use crate::support::retry;
use crate::support::tenants::{admin, has_rows_of};
use crate::support::voters::Voters;

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_idle_database_closes_and_opens_without_its_last_leader() {
    let mut voters = Voters::for_tenants(3, BRIEF);
    voters.create(0, "shop", &[0, 1, 2]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (1)");
    voters.wait_entry(1, "shop", |entry| entry.state == "closed");
    voters.kill(0);
    voters.write_to(1, "shop", "INSERT INTO t VALUES (2)");

    voters.all().for_each(|i| voters.kill(i));
    [0, 2].into_iter().for_each(|i| voters.start(i));
    assert_eq!(voters.rows_of(0, "shop"), [1, 2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_that_is_formed_anew_finds_every_database_and_no_dropped_one() {
    let mut voters = Voters::for_tenants(4, "");
    voters.create(0, "kept", &[1, 2, 3]);
    voters.create(0, "gone", &[0, 1, 2]);
    voters.create(0, "again", &[0, 1, 2]);
    voters.write_to(0, "again", "INSERT INTO t VALUES (1)");
    voters.kill(2);
    voters.write_to(0, "kept", "INSERT INTO t VALUES (1)");
    for name in ["gone", "again"] {
        voters.manage(0, "DELETE", name, Json::Null).unwrap();
    }
    voters.create(0, "again", &[0, 1, 3]);

    voters.all().for_each(|i| drop(voters.reset(i, "")));
    let voters = voters.started_empty();
    assert_eq!(voters.rows_of(2, "kept"), [1]);
    assert_eq!(voters.rows_of(2, "again"), [0; 0]);
    assert_refused(
        run_on(voters.group.nodes[2].listen, "gone", "SELECT 1", &[]),
        "DATABASE_UNKNOWN",
    );
    voters.manage(3, "POST", "gone/undrop", Json::Null).unwrap();
    assert_eq!(voters.rows_of(2, "gone"), [0; 0]);
}

#[test]
fn an_idle_database_is_unavailable_without_the_manager() {
    let mut voters = Voters::for_tenants(3, BRIEF);
    voters.create(0, "shop", &[0]);
    voters.wait_entry(0, "shop", |entry| entry.state == "closed");
    voters.kill(1);
    voters.kill(2);
    voters.wait(0, "it is counted", |status| status.placed.unavailable == 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_database_that_was_found_again_does_not_move_before_its_first_epoch() {
    let mut voters = Voters::for_tenants(3, "");
    voters.create(0, "shop", &[0, 1]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (1)");
    // While it is dropped, it gets no epoch.
    voters.manage(0, "DELETE", "shop", Json::Null).unwrap();
    voters.all().for_each(|i| drop(voters.reset(i, "")));
    let mut voters = voters.started_empty();
    voters.kill(1);
    retry("it is back", || voters.manage(0, "POST", "shop/undrop", Json::Null));
    assert_refused(voters.manage(0, "POST", "shop/move", json!({"to": ["n2"]})), "LOSS_POSSIBLE");

    voters.start(1);
    voters.operate(0, "database move URL shop --to n2");
    assert_eq!(voters.rows_of(2, "shop"), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_with_a_new_disk_gets_its_copies_back() {
    let mut voters = Voters::for_tenants(3, BRIEF);
    voters.create(0, "shop", &[0, 1, 2]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (1)");
    voters.kill(0);
    fs::remove_dir_all(voters.group.nodes[0].folder().join("databases")).unwrap();
    voters.take_files(0);
    voters.start(0);
    voters.settled(0);
    voters.wait_entry(0, "shop", |entry| {
        entry.state == "closed" && has_rows_of(&voters.group.nodes[0], "shop")
    });
    voters.kill(1);
    assert_eq!(voters.rows_of(0, "shop"), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_copy_from_another_cluster_is_neither_served_nor_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let mut single = Node::new(dir.path(), "n0", "");
    single.start();
    single.wait_ready();
    admin(single.admin, "PUT", "/v1/databases/stray", &json!({})).unwrap();
    run_on(single.listen, "stray", "CREATE TABLE t AS SELECT 7 AS n", &[]).unwrap();
    admin(single.admin, "PUT", "/v1/databases/gone", &json!({})).unwrap();
    admin(single.admin, "DELETE", "/v1/databases/gone", &Json::Null).unwrap();
    single.kill();
    single.start();
    single.wait_ready();
    assert_eq!(run_on(single.listen, "stray", "SELECT n FROM t", &[]).unwrap().numbers(), [7]);
    single.stop();

    let mut voters = Voters::for_tenants(3, "");
    voters.create(0, "shop", &[1, 2]);
    voters.kill(0);
    fs::rename(single.folder().join("databases"), voters.group.nodes[0].folder().join("databases"))
        .unwrap();
    voters.start(0);
    voters.wait_problem(1, "neither served nor deleted");
    assert!(run_on(voters.group.nodes[0].listen, "stray", "SELECT 1", &[]).is_err());
    voters.manage(0, "POST", "stray/undrop", Json::Null).unwrap();
    voters.assert_refused(0, "database undrop URL gone", "had been dropped");
    assert_refused(voters.manage(1, "GET", "gone", Json::Null), "DATABASE_UNKNOWN");
    // It had one copy only because its node was alone.
    voters.wait_entry(1, "stray", |entry| entry.members.len() == 3);
    voters.kill(0);
    assert_eq!(voters.rows_of(1, "stray"), [7]);
}

/// It has missed more changes than one message of the manager holds, and a full message would time out on this link.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_learns_of_many_new_databases_over_a_thin_link() {
    let mut voters = Voters::configured(&[BRIEF; 3]).with_faults().started_empty();
    voters.create(0, "first", &[0, 1]);
    voters.kill(2);
    for number in 0..30 {
        voters.create(0, &format!("missed_{number}"), &[0, 1]);
    }
    voters.set_thin(true);
    voters.start(2);
    voters.wait_entry(2, "missed_29", |entry| entry.members.len() == 2);
}
