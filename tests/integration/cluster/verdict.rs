//! `cluster status` at any node shows what only one node knows, and probes fail only for what stops a database.

use std::fs;
use std::sync::atomic::Ordering;

use serde_json::{Value as Json, json};

use crate::support::program::{exit_and_text, previous_version};
use crate::support::retry;
use crate::support::sickness::{SmallDisk, assert_finding, is_ready};
use crate::support::tenants::admin;
use crate::support::voters::{QUORUM, Voters};

#[track_caller]
fn wait_output(voters: &Voters, i: usize, command: &str, exit: i32, part: &str) {
    retry(command, || match voters.cli(i, command) {
        (code, text) if code == exit && text.contains(part) => Ok(()),
        (code, text) => Err(format!("exit {code}: {text}")),
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn failing_backups_are_problems_at_every_node_and_fail_no_probe() {
    let dir = tempfile::tempdir().unwrap();
    let backups = crate::support::unwritable_location(dir.path());
    let mut voters = Voters::steady(&[&*format!("{QUORUM}[backup]\nto = {backups:?}\n"); 3]);
    voters.all().for_each(|i| voters.start(i));
    voters.create(0, "shop", &[2]);
    voters.operate(1, "promote URL/main");

    for i in voters.all() {
        wait_output(&voters, i, "cluster status URL/main", 1, "main: at n1: the backup fails");
        wait_output(&voters, i, "cluster status URL", 1, "shop: at n2: the backup fails");
    }
    // A node's database, a tenant and the cluster report findings of one shape.
    let get =
        |i: usize, path| admin(voters.group.nodes[i].admin, "GET", path, &Json::Null).unwrap();
    assert_finding(&get(1, "/v1/status")["databases"][0]["health"]["findings"], "backup", "");
    let problems = &get(0, "/v1/cluster")["problems"];
    for (node, database) in [("n1", "main"), ("n2", "shop")] {
        let at_node = problems.as_array().unwrap().iter().filter(|it| it["node"] == node);
        let at_node = Json::from_iter(at_node.cloned());
        assert_eq!(assert_finding(&at_node, "backup", "")["databases"], json!([database]));
    }
    voters.operate(1, "health URL/main --role writer");
    voters.operate(2, "health URL/shop --role writer");
    assert!(is_ready(&voters.group.nodes[1], ""));

    fs::remove_file(&backups).unwrap();
    wait_output(&voters, 0, "cluster status URL", 0, "all is well");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_full_disk_is_a_problem_without_an_open_database() {
    let voters = Voters::configured(&[""; 3]);
    let Some(disk) = SmallDisk::mount(voters.group.nodes[2].folder()) else {
        return eprintln!("skipped: no file system can be mounted");
    };
    let voters = voters.started_empty();
    disk.fill();
    wait_output(&voters, 0, "cluster status URL", 1, "at n2: this node's disk is full");
    wait_output(&voters, 2, "status URL", 1, "this node's disk is full");
    wait_output(&voters, 2, "status URL --json", 1, "disk-low");
    assert!(is_ready(&voters.group.nodes[2], ""));

    disk.free();
    wait_output(&voters, 0, "cluster status URL", 0, "all is well");
}

#[test]
fn health_checks_the_database_in_its_url() {
    let mut voters = Voters::for_tenants(3, "");
    voters.create(0, "remote", &[2]);
    voters.create(0, "shared", &[2, 0]);
    let url = format!("http://{}", voters.group.nodes[0].listen);
    assert_eq!(exit_and_text(&["health", "--local", &format!("{url}/absent")]).0, 1);
    // Node 0 has no copy of `remote`. It passes requests on, but has no role.
    voters.operate(0, "health URL/remote");
    voters.assert_refused(0, "health URL/remote --role writer", "no copy of remote");
    voters.operate(0, "health URL/shared --role reader");

    // A placed copy serves no reads without a leader.
    voters.kill(2);
    wait_output(&voters, 0, "health URL/remote", 1, "unhealthy: remote: ");
    wait_output(&voters, 0, "health URL/shared --role reader", 1, "unhealthy: shared: ");
    voters.operate(0, "health URL");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cut_between_two_other_nodes_is_a_problem() {
    let voters = Voters::configured(&[""; 3]).with_faults().started_empty();
    voters.cut(|from, to| from != 0 && to != 0);
    voters.wait_problem(0, "n1 is not connected with n2");
}

/// The other nodes still have the heartbeats of the old process, while the new one has heard from no voter.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_restarted_node_can_be_promoted_once_all_is_well() {
    let mut voters = Voters::steady(&[QUORUM; 3]).started();
    let leader = voters.healthy();
    let follower = (leader + 1) % 3;
    voters.kill(follower);
    voters.start(follower);
    voters.settled(leader);
    let (exit, text) = voters.cli(leader, &format!("promote URL --to n{follower}"));
    assert_eq!(exit, 0, "{text}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_rolling_upgrade_has_no_problem() {
    let mut voters = Voters::steady(&[QUORUM; 3]);
    voters.group.nodes[2].program = previous_version();
    let voters = voters.started();
    let status = admin(voters.group.nodes[0].admin, "GET", "/v1/cluster", &Json::Null).unwrap();
    assert_eq!(status["unchecked"], json!([]));
    wait_output(&voters, 0, "cluster status URL", 0, "all is well");
    wait_output(&voters, 2, "cluster status URL", 0, "all is well");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_that_shows_a_release_before_0_5_is_refused_until_it_is_upgraded() {
    let voters = Voters::configured(&[""; 3]).with_faults().started_empty();
    let let_n2_look_old = |is_old| {
        for from in [0, 1] {
            voters.links[&(from, 2)].hides_capabilities.store(is_old, Ordering::SeqCst);
        }
    };
    let_n2_look_old(true);
    for part in ["n2 runs a release before 0.5.0", "upgrade them together", "each of them to 0.5.0"]
    {
        wait_output(&voters, 0, "cluster status URL", 1, part);
    }
    let add = format!("cluster add URL n2=http://{}", voters.group.nodes[2].listen);
    voters.assert_refused(0, &add, "n2 runs a release before 0.5.0");

    let_n2_look_old(false);
    wait_output(&voters, 0, "cluster status URL", 0, "all is well");
}
