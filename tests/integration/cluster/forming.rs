//! Forming a cluster, also one that has grown beyond its configured members.

use std::fs;

use crate::support::sickness::Sickness;
use crate::support::voters::{QUORUM, Voters};

/// n3 has joined through n0, and no configuration of another node names it.
fn grown() -> Voters {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    voters.join(0, QUORUM);
    voters.healthy();
    voters
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_reset_waits_for_the_added_node_that_has_the_last_write() {
    let mut voters = grown();
    // A copied directory is reset at its next start, and must remember as much.
    let files = voters.take_files(2);
    files.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    voters.insert(3, 1);
    voters.wait_rows(3, &[1]);
    (0..2).for_each(|i| drop(voters.take_files(i)));
    let printed = voters.reset(3, "");
    assert!(printed.contains("1 database and the nodes n0, n1, n2, n3"), "{printed}");

    (0..3).for_each(|i| voters.start(i));
    let status = voters.wait_problem(0, "cluster: n3 is missing");
    assert!(status.problems[0].hint.contains("--without n3"), "{status:?}");
    voters.start(3);
    voters.healthy();
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_survivor_gives_up_a_node_that_only_other_configurations_name() {
    let mut voters = grown();
    voters.operate(0, "cluster remove URL n2");
    voters.wait(3, "n2 is gone", |status| status.problems.is_empty() && status.nodes.len() == 3);
    (0..3).for_each(|i| drop(voters.take_files(i)));
    voters.reset(3, "");
    [3, 0, 1].into_iter().for_each(|i| voters.start(i));
    voters.wait_problem(3, "n2 is missing");

    voters.kill(3);
    voters.assert_refused(3, &voters.reset_command(3, " --without n7"), "knows no node");
    voters.reset(3, " --without n2");
    voters.start(3);
    voters.insert(3, 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn empty_members_form_no_cluster_without_a_survivor_that_calls_them() {
    let mut voters = grown();
    voters.insert(3, 1);
    voters.wait_rows(3, &[1]);
    (0..3).for_each(|i| drop(voters.take_files(i)));
    voters.assert_refused(0, &voters.reset_command(0, " --without n3"), "remembers no cluster");
    for i in 0..3 {
        voters.start(i);
        voters.wait(i, "it has heard of the cluster", |status| {
            status.problems.iter().any(|it| it.hint.contains("the cluster exists"))
        });
    }
    voters.reset(3, "");
    voters.start(3);
    voters.healthy();
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_added_node_returns_on_a_new_disk_although_its_join_address_is_retired() {
    let mut voters = grown();
    voters.operate(1, "cluster remove URL n0");
    voters.wait(1, "n0 is gone", |status| status.problems.is_empty() && status.nodes.len() == 3);
    voters.kill(0);
    voters.insert(1, 1);
    voters.take_files(3);
    voters.start(3);
    voters.settled(3);
    voters.wait_rows(3, &[1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_configured_database_that_starts_empty_after_a_reset_is_named() {
    let mut voters = Voters::configured(&[QUORUM, QUORUM, ""]).started();
    (0..2).for_each(|i| drop(voters.take_files(i)));
    voters.reset(2, "");
    voters.all().rev().for_each(|i| voters.start(i));
    voters.wait_problem(0, "no copy of it was found");
    voters.assert_refused(0, "cluster recover URL", "main: no copy was found");
    let printed = voters.operate(0, "cluster recover URL --forget-missing --yes --json");
    assert!(printed.lines().all(|line| line.starts_with('{')), "{printed}");
    assert!(printed.contains(r#""missing":["main"]"#), "{printed}");
    voters.healthy();
}

#[test]
fn a_first_election_that_gets_no_votes_is_repeated() {
    let mut voters = Voters::configured(&[QUORUM; 3]).with_faults();
    for i in 1..3 {
        voters.start(i);
        Sickness::SyncsHang.begin(&voters.group.nodes[i]);
    }
    voters.start(0);
    voters.wait_problem(0, "answers, but does not connect");
    (1..3).for_each(|i| voters.kill(i));
    for i in 1..3 {
        Sickness::SyncsHang.end(&voters.group.nodes[i]);
        voters.start(i);
    }
    voters.healthy();
}
