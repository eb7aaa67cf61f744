//! How a cluster forms, and how its members come and go.

use std::fs;

use rusqlite::{Connection, OpenFlags};
use syncline_engine::ClusterStatus;

use crate::support::group::Group;
use crate::support::process::Node;
use crate::support::retry;
use crate::support::sickness::Sickness;
use crate::support::tenants::index_of;
use crate::support::voters::{QUORUM, Voters, has_recovered};

/// Repeats a command until it fails with this text.
#[track_caller]
fn wait_refusal(voters: &Voters, node: usize, command: &str, text: &str) {
    retry(text, || match voters.cli(node, command) {
        (exit, printed) if exit != 0 && printed.contains(text) => Ok(()),
        (_, printed) => Err(printed),
    });
}

fn members(status: &ClusterStatus) -> Vec<&str> {
    let settled = status.databases.iter().filter(|_| has_recovered(status));
    settled.flat_map(|database| &database.members).map(|member| member.node.as_str()).collect()
}

/// Stopped single nodes, each with a table that has its number.
fn single_nodes(count: usize) -> Group {
    let mut group = Group { nodes: Vec::new(), dir: tempfile::tempdir().unwrap() };
    for i in 0..count {
        group.nodes.push(Node::new(group.dir.path(), &format!("n{i}"), ""));
        group.nodes[i].start();
        group.write(i, &format!("CREATE TABLE t AS SELECT {i} AS n"));
    }
    group
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_forms_around_the_only_data_and_refuses_two_histories() {
    let mut voters = Voters::around(single_nodes(2), &[QUORUM; 3]);
    voters.start(0);
    voters.wait_problem(0, "waits for its cluster");
    voters.start(2);
    voters.start(1);
    let refusal = &voters.wait_problem(2, "different histories").problems;
    assert!(
        refusal.iter().any(|it| it.what.contains("n0") && it.what.contains("n1")),
        "{refusal:?}"
    );
    voters.take_files(0);
    voters.wait_problem(2, "n0 is down");
    voters.assert_refused(2, "promote URL", "may have its data");
    voters.start(0);
    assert_eq!(voters.healthy(), 1);
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
}

#[test]
fn a_pair_that_was_joined_by_hand_becomes_a_cluster_without_a_copy() {
    let pair = Group::start(1);
    pair.write(0, "CREATE TABLE t AS SELECT 1 AS n");
    let voters = Voters::around(pair, &[QUORUM, QUORUM, ""]).started();
    voters.insert(1, 2);
    for i in 0..2 {
        voters.wait_rows(i, &[1, 2]);
        let status = voters.group.wait_status(i, "it answers", |_| true);
        assert!(
            status["healed"]["full"] == 0 && status["healed"]["diff"] == 0 && status["held"] == 0,
            "{status}"
        );
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn wiped_and_restored_directories_are_new_members() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    let leader = voters.healthy();
    let backup = voters.copy_files(leader);
    voters.start(leader);
    for (n, files) in [(1, backup), (2, Vec::new())] {
        voters.operate(leader, "promote URL");
        voters.insert(leader, n);
        let before = voters.group.replication(leader)["member"].take();
        voters.take_files(leader);
        files.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        voters.start(leader);
        voters.healthy();
        assert_ne!(voters.group.replication(leader)["member"], before);
    }
    // The new directory votes and confirms.
    voters.kill((leader + 1) % 3);
    voters.operate(leader, "promote URL");
    voters.insert(leader, 3);
    voters.wait_rows(leader, &[1, 2, 3]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn with_more_than_w_disks_gone_the_database_stops_and_asks() {
    let mut voters = Voters::configured(&[QUORUM, QUORUM, QUORUM, "", ""]).started().with_table();
    let leader = voters.healthy();
    let (follower, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    voters.wait_rows(behind, &[]);
    voters.kill(behind);
    voters.insert(leader, 1);
    voters.kill(leader);
    voters.take_files(follower);
    [follower, behind].into_iter().for_each(|i| voters.start(i));
    voters.wait_problem(behind, "acknowledged writes may be only on");
    assert!(voters.operate(behind, "promote URL --accept-loss").contains("may be only on"));
    let repeated = voters.operate(behind, "promote URL --accept-loss");
    assert!(!repeated.contains("every acknowledged write"), "{repeated}");
    voters.insert(behind, 2);

    voters.start(leader);
    voters.wait_rows(leader, &[2]);
    // The write had waited for the quorum, and later epochs lose nothing more. Still, it was acknowledged.
    voters.operate(follower, "promote URL");
    voters.insert(follower, 3);
    voters.wait_rows(leader, &[2, 3]);
    voters.group.wait_status(leader, "the lost write is held", |status| status["held"] == 1);
}

/// A sixth node asks to join until it has the manager's snapshot, which each change of the membership begins anew.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn adding_a_learner_again_does_not_change_the_membership() {
    let voters = Voters::steady(&[""; 6]).started_empty();
    let status = voters.wait(0, "one learns", |status| {
        status.manager.is_some() && status.nodes.iter().any(|it| it.learner)
    });
    let learner = status.nodes.iter().find(|it| it.learner).unwrap();
    let manager = index_of(status.manager.as_ref().unwrap());
    let file = voters.group.nodes[manager].folder().join("manager.raft");
    let changes_after_adding = || -> i64 {
        voters.operate(0, &format!("cluster add URL {}={}", learner.name, learner.url));
        let log = Connection::open_with_flags(&file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
        let sql = "SELECT count(*) FROM log WHERE entry -> '$.payload.Membership' IS NOT NULL";
        log.query_row(sql, [], |row| row.get(0)).unwrap()
    };
    let before = changes_after_adding();
    assert!(before > 0);
    assert_eq!(changes_after_adding(), before);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_joins_and_the_leader_is_removed_and_added_again() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    voters.group.nodes.push(Node::new(voters.group.dir.path(), "n3", ""));
    voters.configure(
        3,
        &format!(
            "[cluster]\nlease = \"2s\"\njoin = \"http://{}\"\n{QUORUM}",
            voters.group.nodes[1].listen
        ),
    );
    voters.start(3);
    assert_eq!(
        voters.wait(3, "four members", |status| members(status).len() == 4).databases[0].needed,
        2
    );

    voters.operate(3, "promote URL --to n0");
    // The cluster has no other database that the node could keep.
    voters.operate(3, "cluster remove URL/main n0");
    let status = voters.wait(3, "n0 is gone", |status| {
        members(status) == ["n1", "n2", "n3"] && status.nodes.len() == 3
    });
    assert_eq!(status.databases[0].needed, 1);
    voters.insert(3, 1);
    voters.assert_refused(3, "cluster remove URL n0", "MEMBER_UNKNOWN");
    voters.wait(0, "no voter calls it", |status| status.manager.is_none());
    wait_refusal(&voters, 0, "cluster set URL --acknowledge quorum", "was removed");
    let address = voters.group.nodes[0].listen;
    voters.assert_refused(3, &format!("cluster add URL n9=http://{address}"), "is called n0");

    voters.operate(3, &format!("cluster add URL n0=http://{address}"));
    voters.wait(3, "n0 is back", |status| members(status).len() == 4);
    voters.wait_rows(0, &[1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_member_that_is_started_without_its_cluster_cannot_make_it_forget() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    let leader = voters.healthy();
    let file = voters.group.nodes[leader].folder().join("syncline.toml");
    let clustered = fs::read(&file).unwrap();
    voters.kill(leader);
    voters.insert((leader + 1) % 3, 1);
    voters.configure(leader, "[databases.main]\npreset = \"leader\"\nacknowledge = \"disk\"\n");
    voters.group.nodes[leader].start();
    assert_eq!(voters.group.nodes[leader].wait_ended(), 4);
    voters.group.nodes[leader].start_and(&["--take-over"]);
    voters.insert(leader, 100);
    voters.insert((leader + 1) % 3, 2);

    voters.kill(leader);
    fs::write(file, clustered).unwrap();
    voters.start(leader);
    voters.wait(
        leader,
        "only the held write is left",
        |status| matches!(&status.problems[..], [problem] if problem.what.contains("are held: 1")),
    );
    voters.all().for_each(|i| voters.wait_rows(i, &[1, 2]));
    voters.group.wait_status(leader, "its own write is held", |status| status["held"] == 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_read_replica_counts_for_nothing_and_finds_the_next_leader() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    let leader = voters.healthy();
    voters.group.add_follower(voters.group.nodes[leader].listen);
    voters.insert(3, 1);
    voters.assert_refused(3, "promote URL", "belongs to a cluster");
    voters.wait(leader, "three members", |status| members(status).len() == 3);
    voters.kill(leader);
    voters.assert_refused(3, "promote URL --accept-loss", "is running");
    voters.insert(3, 2);
    voters.wait_rows(3, &[1, 2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn without_most_of_its_voters_a_cluster_is_formed_anew_around_the_last_copy() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    voters.insert(2, 1);
    voters.wait_rows(2, &[1]);
    (0..2).for_each(|i| drop(voters.take_files(i)));
    (0..2).for_each(|i| voters.start(i));
    voters.wait(2, "it says what to do", |status| {
        status.problems.iter().any(|it| it.hint.contains("`syncline cluster reset`"))
    });
    for i in voters.all() {
        let reset = format!(
            "cluster reset -c {}",
            voters.group.nodes[i].folder().join("syncline.toml").display()
        );
        voters.assert_refused(i, &reset, "DATA_DIR_IN_USE");
        voters.kill(i);
        voters.operate(i, &reset);
    }
    let voters = voters.started();
    voters.insert(0, 2);
    voters.all().for_each(|i| voters.wait_rows(i, &[1, 2]));
}

/// The other voters answer but cannot sync, so the change stays in the manager's log, and could commit at any time.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_submitted_change_is_unknown_and_only_an_unsubmitted_one_is_unavailable() {
    const CHANGE: &str = "cluster set URL --acknowledge all";
    let mut voters = Voters::steady(&[QUORUM; 3]).with_faults().started();
    let status = voters.wait(0, "a manager", |status| status.manager.is_some());
    let manager: usize = status.manager.unwrap()[1..].parse().unwrap();
    let others = [(manager + 1) % 3, (manager + 2) % 3];
    for other in others {
        Sickness::SyncsHang.begin(&voters.group.nodes[other]);
    }
    wait_refusal(&voters, manager, CHANGE, "OUTCOME_UNKNOWN");

    for other in others {
        voters.kill(other);
    }
    voters.wait(manager, "it is alone", |status| {
        status.nodes.iter().filter(|node| node.answers).count() == 1
    });
    voters.assert_refused(manager, CHANGE, "MANAGER_UNAVAILABLE");
}
