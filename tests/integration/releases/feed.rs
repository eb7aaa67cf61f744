//! The change feed and its snapshots end at the acknowledged position, under every preset that waits for followers.

use super::deployment::{A, B, C, Deployment};
use crate::support::client::run;
use crate::support::ports::Ports;
use crate::support::process::{Node, request};
use crate::support::{retry, wait_until};

fn ends_at_the_acknowledged_position(preset: &'static str) {
    let ports = [(); 3].map(|()| Ports::reserve(3));
    let mut deployment = Deployment::with_settings(preset, ports, "acknowledge = 'all'");
    deployment.start_all();
    retry("both followers count", || {
        let created = run(deployment.nodes[A].listen, "CREATE TABLE IF NOT EXISTS t (item)", &[]);
        let status = deployment.status(A);
        let followers = status["replication"]["followers"].as_array().cloned().unwrap_or_default();
        let counted = followers.iter().filter(|it| it["counts"] == true).count();
        created.and_then(|_| if counted == 2 { Ok(()) } else { Err(status.to_string()) })
    });
    if preset == "quorum" {
        retry("a leads", || super::operate("promote", &deployment.nodes[A], &[]));
    }
    let [leader, follower] = [A, B].map(|node| deployment.nodes[node].listen);
    let tea = retry("a write", || run(leader, "INSERT INTO t VALUES ('tea')", &[]));
    let feed = format!("changes?after={}", tea.receipt());
    let shows_piano = |node, route: &str| {
        let (_, body) = request(node, "GET", &format!("/v1/databases/main/{route}"), "").unwrap();
        body.contains("piano")
    };

    deployment.nodes[C].signal(libc::SIGSTOP);
    run(leader, "INSERT INTO t VALUES ('piano')", &["Syncline-Timeout: 100ms"]).unwrap_err();
    wait_until("the follower has the commit", || {
        let pianos = "SELECT count(*) FROM t WHERE item = 'piano'";
        run(follower, pianos, &["Syncline-Read: any"]).unwrap().numbers() == [1]
    });
    let all = [leader, follower].map(|node| [(node, &feed[..]), (node, "snapshot")]).concat();
    std::thread::scope(|scope| {
        for &(node, route) in &all {
            scope.spawn(move || assert!(!shows_piano(node, route), "{route} at {node}"));
        }
    });

    deployment.nodes[C].signal(libc::SIGCONT);
    wait_until("all show it", || all.iter().all(|&(node, route)| shows_piano(node, route)));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_leader() {
    ends_at_the_acknowledged_position("leader");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_quorum() {
    ends_at_the_acknowledged_position("quorum");
}

/// The feed of a follower, or of a destination that hosts its queue and has got an unacknowledged commit.
fn after_a_restart_without_the_leader(is_destination: bool) -> (u16, String) {
    let dir = tempfile::tempdir().unwrap();
    let ports = [(); 3].map(|()| Ports::reserve(3));
    let [a, _, c] = ports.each_ref().map(|ports| format!("http://{}", ports.address(0)));
    let settings = [
        format!("preset = 'leader'\nqueue = '{c}'\n"),
        format!("follow = ['{a}']\n"),
        format!("preset = 'relay'\nqueue = '{c}'\nfollow = ['{a}']\n"),
    ];
    let mut nodes = Vec::new();
    for ((name, ports), settings) in ["a", "b", "c"].into_iter().zip(ports).zip(settings) {
        nodes.push(Node::on(ports, dir.path(), name, &settings));
    }
    nodes.iter_mut().for_each(Node::start);
    let leader = nodes[A].listen;
    let created = retry("a write", || run(leader, "CREATE TABLE IF NOT EXISTS t (item)", &[]));
    let count = |node| run(node, "SELECT count(*) FROM t", &[]).map(|answer| answer.numbers()[0]);
    // A node's log begins with its first copy.
    retry("the destination has its copy", || count(nodes[C].listen));
    run(leader, "INSERT INTO t VALUES ('tea')", &[]).unwrap();
    let feed = format!("/v1/databases/main/changes?after={}", created.receipt());
    let node = if is_destination { C } else { B };
    let address = nodes[node].listen;
    let read_feed = || request(address, "GET", &feed, "");
    retry("the feed has it", || {
        read_feed().and_then(|(_, body)| if body.contains("tea") { Ok(()) } else { Err(body) })
    });

    nodes[B].kill();
    run(leader, "INSERT INTO t VALUES ('piano')", &["Syncline-Timeout: 100ms"]).unwrap_err();
    wait_until("the destination has it", || count(nodes[C].listen) == Ok(2));
    [A, C].into_iter().for_each(|node| nodes[node].kill());
    nodes[node].start();
    retry("it serves its copy", || count(address));
    read_feed().unwrap()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_destination_remembers_what_is_acknowledged() {
    let (status, feed) = after_a_restart_without_the_leader(true);
    assert!(status == 200 && feed.contains("tea") && !feed.contains("piano"), "{feed}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_follower_that_does_not_know_what_is_acknowledged_says_so() {
    let (status, feed) = after_a_restart_without_the_leader(false);
    assert!(status == 503 && feed.contains("LEADER_UNCONFIRMED"), "{feed}");
}
