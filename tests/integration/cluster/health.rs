//! A cluster with nodes that are slow, full or cut off, but alive.

use serde_json::Value as Json;

use crate::support::process::request;
use crate::support::sickness::{Sickness, SmallDisk, attempt, health, is_ready, wait_finding};
use crate::support::trio::http;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{retry, wait_until};

fn three(settings: &str) -> Voters {
    Voters::configured(&[settings; 3]).with_faults().started().with_table()
}

/// A stall is noticed after ten leases.
fn three_with_short_lease() -> Voters {
    three(&format!("lease = '1s'\n{QUORUM}"))
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replaced_leader_is_neither_fresh_nor_ready_to_write() {
    let voters = three(QUORUM);
    let old = voters.healthy();
    let other = (old + 1) % 3;
    let node = &voters.group.nodes[old];
    let read = |limit: &str| {
        attempt(node, "SELECT n FROM t", &format!("syncline-read: max-stale={limit}"))
    };
    retry("a leader asks its followers", || read("1ms"));
    wait_until("it is ready", || {
        is_ready(node, "?role=writer") && voters.cli(old, "status URL").0 == 0
    });

    voters.cut(|from, to| from == old || to == old);
    voters.insert(other, 1);
    assert_eq!(read("1s"), Err("STALE".into()));
    assert!(!is_ready(node, "?role=writer"));
    wait_until("it is not ready for reads either", || !is_ready(node, ""));
    assert_eq!(health(node)["grade"], "read-only");
    assert_eq!(voters.cli(old, "status URL").0, 1);
    let metrics = request(node.admin, "GET", "/metrics", "").unwrap().1;
    assert!(metrics.contains(r#"syncline_health{database="main",grade="read-only"} 1"#));
    wait_finding(&voters.group.nodes[other], "node-away");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_whose_disk_hangs_between_writes_says_so_and_is_replaced() {
    let voters = three_with_short_lease();
    let old = voters.healthy();
    let node = &voters.group.nodes[old];
    Sickness::SyncsHang.begin(node);
    voters.wait_problem((old + 1) % 3, &format!("the disk of n{old} is stalled"));
    wait_finding(node, "disk-stalled");
    voters.insert((old + 1) % 3, 1);
    assert_eq!(attempt(node, "INSERT INTO t VALUES (2)", ""), Err("DISK_STALLED".into()));
    assert!(attempt(node, "SELECT n FROM t", "syncline-read: any").is_ok());

    Sickness::SyncsHang.end(node);
    voters.healthy();
    voters.wait_rows(old, &[1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_others_do_not_wait_for_a_candidate_whose_disk_hangs() {
    let mut voters = three_with_short_lease();
    // The first leader is also the first in line.
    let sick = voters.healthy();
    let [leader, other] = [(sick + 1) % 3, (sick + 2) % 3];
    voters.operate(leader, "promote URL");
    voters.healthy();
    Sickness::SyncsHang.begin(&voters.group.nodes[sick]);
    voters.insert(leader, 1);
    voters.kill(leader);
    voters.start(leader);
    voters.insert(other, 2);
    voters.wait_rows(leader, &[1, 2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_write_that_needs_several_leases_on_its_link_is_acknowledged() {
    let voters = three(QUORUM);
    let leader = voters.healthy();
    let epoch = || voters.wait(leader, "it answers", |_| true).databases[0].epoch;
    let before = epoch();
    voters.set_thin(true);
    // Six seconds at 1 Mbit/s, which is also more than `limits.busy_timeout`.
    attempt(&voters.group.nodes[leader], "INSERT INTO t VALUES (randomblob(750000))", "").unwrap();
    assert_eq!(epoch(), before);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_feed_waits_for_a_commit_that_is_on_its_way() {
    let voters = three(&format!("{QUORUM}[limits]\nbusy_timeout = '300ms'\n"));
    let leader = voters.healthy();
    let behind = (leader + 1) % 3;
    voters.wait_rows(behind, &[]);
    voters.cut(|from, to| from == behind || to == behind);
    voters.insert(leader, 1);
    let at = voters.group.nodes[leader].position().unwrap();
    let [epoch, version, chain] =
        ["epoch", "version", "chain"].map(|part| at[part].as_str().unwrap());
    let path = format!("/v1/databases/main/changes?after={epoch}.{version}.{chain}");
    let node = voters.group.nodes[behind].listen;
    let refusal = http(node, &format!("GET {path}"), "", &Json::Null).1;
    assert_eq!([&refusal["error"]["code"], &refusal["error"]["retry"]], ["BEHIND", "yes"]);
    voters.cut(|_, _| false);
    wait_until("it takes the position", || request(node, "GET", &path, "").unwrap().0 == 200);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn nodes_with_full_disks_restart_and_take_deletes() {
    let voters = Voters::configured(&[&*format!("lease = '1s'\n{QUORUM}"); 3]);
    let disks: Option<Vec<_>> =
        voters.group.nodes.iter().map(|node| SmallDisk::mount(node.folder())).collect();
    let Some(disks) = disks else { return eprintln!("skipped: no file system can be mounted") };
    let mut voters = voters.started().with_table();
    for n in [1, 2, 3] {
        voters.insert(0, n);
    }

    // The others take over from a leader that alone is full.
    let first = voters.healthy();
    disks[first].fill_under(&voters.group.nodes[first]);
    voters.insert(first, 4);
    voters.group.wait_equal();

    for i in voters.all() {
        disks[i].fill_under(&voters.group.nodes[i]);
    }
    for i in voters.all() {
        voters.kill(i);
    }
    for i in voters.all() {
        voters.start(i);
        voters.wait_rows(i, &[1, 2, 3, 4]);
    }
    voters.group.write(0, "DELETE FROM t WHERE n > 1");
    assert_eq!(
        attempt(&voters.group.nodes[0], "INSERT INTO t VALUES (5)", ""),
        Err("DISK_FULL".into())
    );

    for disk in &disks {
        disk.free();
    }
    voters.insert(0, 6);
    voters.healthy();
    for i in voters.all() {
        voters.wait_rows(i, &[1, 6]);
    }
}

/// As a pod with a new address, while DNS gives the others its old one.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_restarted_node_is_not_ready_before_the_others_reach_it() {
    let mut voters = three(QUORUM);
    let leader = voters.healthy();
    let [new, other] = [(leader + 1) % 3, (leader + 2) % 3];
    voters.group.nodes[new].stop();
    voters.cut(|from, to| from == other && to == new);
    voters.start(new);
    voters.insert(leader, 1);
    voters.wait_rows(new, &[1]);
    let node = &voters.group.nodes[new];
    let awaited =
        serde_json::json!([format!("n{other} has not reached this node since it started")]);
    retry("only that is missing", || match http(node.listen, "GET /ready", "", &Json::Null) {
        (503, answer) if answer["reasons"] == awaited => Ok(()),
        answer => Err(format!("{answer:?}")),
    });

    voters.cut(|_, _| false);
    wait_until("it is ready", || is_ready(node, ""));
    // A later cut must not take a node that serves out of the load balancer.
    voters.cut(|from, to| from == other && to == new);
    voters.wait_problem(other, &format!("n{new}"));
    assert!(is_ready(node, ""));
}

#[test]
fn a_voter_that_is_down_does_not_keep_a_restarted_node_from_being_ready() {
    let mut voters = three(QUORUM);
    voters.kill(0);
    voters.kill(1);
    voters.start(1);
    wait_until("it is ready", || is_ready(&voters.group.nodes[1], "?max_stale=10s"));
}

/// A load balancer kept sending requests to a member at which every default read failed.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_member_that_is_cut_off_is_ready_only_for_a_database_that_reads_any_copy() {
    let voters = three(&format!("{QUORUM}default = true\n[databases.loose]\nread = 'any'\n"));
    let alone = (voters.healthy() + 1) % 3;
    let node = &voters.group.nodes[alone];
    wait_until("it is ready", || is_ready(node, ""));

    voters.cut(|from, to| from == alone || to == alone);
    wait_until("it is not ready", || !is_ready(node, ""));
    voters.assert_refused(alone, "health URL/main", "main: no leader is confirmed");
    assert_eq!(attempt(node, "SELECT n FROM t", ""), Err("LEADER_UNCONFIRMED".into()));
    assert!(is_ready(node, "?database=loose"));
    voters.operate(alone, "health URL");

    voters.cut(|_, _| false);
    wait_until("it is ready again", || is_ready(node, ""));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_survivors_stay_ready_through_a_failover() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started();
    let old = voters.healthy();
    voters.group.nodes.iter_mut().for_each(|node| node.wait_ready());
    voters.kill(old);
    let survivors = [1, 2].map(|step| &voters.group.nodes[(old + step) % 3]);
    wait_until("another node leads", || {
        assert!(survivors.iter().all(|node| is_ready(node, "")));
        survivors.iter().any(|node| is_ready(node, "?role=writer"))
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_with_only_closed_tenants_is_ready_unless_it_is_cut_off() {
    let settings = "lease = '1s'\n[template]\nclose_after = '1s'\n";
    let voters = Voters::configured(&[settings; 3]).with_faults().started_empty();
    voters.create(0, "shop", &[0, 1, 2]);
    voters.wait_entry(0, "shop", |it| it.state == "closed");
    let nodes = &voters.group.nodes;
    wait_until("all are ready", || nodes.iter().all(|node| is_ready(node, "")));

    voters.cut(|from, to| from == 0 || to == 0);
    wait_until("it is not ready", || !is_ready(&nodes[0], ""));
    voters.assert_refused(0, "health URL/shop", "shop: no leader is confirmed");
    assert!(is_ready(&nodes[1], "") && is_ready(&nodes[2], ""));

    voters.cut(|_, _| false);
    wait_until("it is ready again", || is_ready(&nodes[0], ""));
}
