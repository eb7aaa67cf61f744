//! Creations from another database that take long, because that one has no leader.

use std::thread::{self, JoinHandle};

use serde_json::{Value as Json, json};

use super::{BRIEF, assert_refused};
use crate::support::tenants::{admin, index_of};
use crate::support::voters::Voters;

/// Node 0 creates `shop`, and waits for node 1, which is down.
fn begin_slow_creation() -> (Voters, JoinHandle<Result<Json, String>>) {
    let mut voters = Voters::for_tenants(3, BRIEF);
    voters.create(0, "model", &[0, 1]);
    voters.write_to(0, "model", "INSERT INTO t VALUES (1)");
    voters.wait_entry(0, "model", |entry| entry.state == "closed");
    voters.kill(1);
    voters.wait_entry(0, "model", |entry| entry.state == "unavailable");
    // This returns once the manager has a leader again.
    voters.create(0, "other", &[0]);
    let node = voters.group.nodes[0].admin;
    let request = json!({"from": "model", "to": ["n0"]});
    let creation = thread::spawn(move || admin(node, "PUT", "/v1/databases/shop", &request));
    voters.wait(0, "the fill has asked for its source", |status| {
        let mut databases = status.databases.iter();
        databases.any(|it| it.name == "model" && it.members[0].version.is_some())
    });
    (voters, creation)
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_late_fill_does_not_reach_the_next_database_of_its_name() {
    let (mut voters, creation) = begin_slow_creation();
    voters.manage(0, "DELETE", "shop", Json::Null).unwrap();
    voters.create(0, "shop", &[0]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (2)");
    voters.start(1);
    assert_refused(creation.join().unwrap(), "DATABASE_UNKNOWN");
    assert_eq!(voters.rows_of(0, "shop"), [2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_creation_that_was_cut_off_is_reported() {
    let (mut voters, creation) = begin_slow_creation();
    voters.kill(0);
    creation.join().unwrap().unwrap_err();
    voters.start(0);
    voters.start(1);
    voters.wait_problem(2, "its creation was cut off");
    voters.wait_entry(2, "shop", |entry| entry.state == "unavailable" && entry.problem.is_some());
    voters.operate(2, "database drop URL shop --yes");
    voters.settled(2);
}

/// Under `disk` nobody replaces the leader, and the followers cannot know whether they have its last write.
#[test]
fn a_follower_is_not_copied_while_its_leader_is_down() {
    let main = "[databases.main]\npreset = 'quorum'\nacknowledge = 'disk'\n";
    let mut voters = Voters::steady(&[main; 3]).started().with_table();
    // The first creation needs every node.
    voters.create(0, "first", &[0]);
    let status = voters.settled(0);
    let source = status.databases.iter().find(|database| database.name == "main").unwrap();
    let leader = index_of(source.leader.as_ref().unwrap());
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    followers.iter().for_each(|i| voters.kill(*i));
    voters.kill(leader);
    followers.iter().for_each(|i| voters.start(*i));

    let node = followers[0];
    voters.create(node, "other", &[node]);
    let request = json!({"from": "main", "to": [format!("n{node}")]});
    assert_refused(voters.manage(node, "PUT", "shop", request), "might lack acknowledged writes");
}
