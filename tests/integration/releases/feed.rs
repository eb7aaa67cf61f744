//! The change feed and its snapshots end at the acknowledged position, under every preset that waits for followers.

use super::deployment::{A, B, C, Deployment};
use crate::support::client::run;
use crate::support::ports::Ports;
use crate::support::process::request;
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
