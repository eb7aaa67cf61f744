//! Nodes are upgraded one at a time, and each takes writes in between.
//!
//! `./test upgrade` runs them from the previous release, whose program `SYNCLINE_PREVIOUS` names. Without that variable,
//! these are rolling restarts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

use serde_json::{Value as Json, json};

use super::deployment::{A, B, C, Deployment};
use super::{assert_verified, upgrade_node};
use crate::support::ports::Ports;
use crate::support::process::{Node, execute};
use crate::support::program::{command, previous_version};
use crate::support::trio::insist;
use crate::support::{Random, back_off, wait_until};

fn upgrade(preset: &'static str) {
    let mut deployment = Deployment::new(preset, [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();
    deployment.write_everywhere(0);
    let mut written = 3;
    assert_eq!(deployment.wait_equal().len(), written);
    // With `a` in the middle, an old source feeds a new copy, and then a new source feeds an old copy.
    for next in [B, A, C] {
        upgrade_node(&mut deployment.nodes[next]);
        deployment.write_everywhere(written);
        written += 3;
        assert_eq!(deployment.wait_equal().len(), written);
        // A reader's copy is in memory, and is loaded at each start.
        if preset != "readers" {
            deployment.assert_never_copied(next);
        }
    }
    deployment.nodes.iter().for_each(assert_verified);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_readers() {
    upgrade("readers");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_leader() {
    upgrade("leader");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_quorum() {
    upgrade("quorum");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_relay() {
    upgrade("relay");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_writers() {
    upgrade("writers");
}

/// Followers of the last release promise nothing, so the leader asks them.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_new_leader_among_old_followers_reads_only_what_they_confirm() {
    let mut deployment = Deployment::new("quorum", [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();
    upgrade_node(&mut deployment.nodes[B]);
    crate::support::retry("it leads", || super::operate("promote", &deployment.nodes[B], &[]));
    deployment.write_everywhere(0);
    let count = "SELECT count(*) FROM items";
    assert_eq!(query(&deployment, B, count), "3");

    [A, C].into_iter().for_each(|node| deployment.nodes[node].kill());
    if previous_version().is_none() {
        thread::sleep(std::time::Duration::from_millis(500));
    }
    let alone = crate::support::client::run(
        deployment.nodes[B].listen,
        count,
        &["Syncline-Timeout: 100ms"],
    );
    assert!(alone.unwrap_err().contains("LEADER_UNCONFIRMED"));
}

/// The second import goes through an upgraded follower.
#[test]
fn an_import_reaches_an_old_leader() {
    let mut deployment = Deployment::new("leader", [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();
    deployment.write_everywhere(0);
    upgrade_node(&mut deployment.nodes[B]);
    deployment.write_everywhere(3);
    let csv = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&csv, "i,r,t,n\n-7,0.5,x,\n").unwrap();
    let path = csv.path().to_str().unwrap();
    for (node, table) in [(A, "direct"), (B, "forwarded")] {
        let url = format!("http://{}", deployment.nodes[node].listen);
        let output = command(&["import", &url, "--csv", path, "--table", table]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let sql = format!("SELECT group_concat(json_array(i, r, t, n)) FROM {table}");
        assert_eq!(query(&deployment, A, &sql), r#"[-7,0.5,"x",null]"#);
    }
}

/// Each `#` becomes a digit from 1 to 3.
const COLLIDING: [&str; 6] = [
    "INSERT INTO items VALUES (#, 'name #', 1, NULL, NULL)",
    "INSERT OR IGNORE INTO items VALUES (#, NULL, 1, NULL, NULL)",
    "REPLACE INTO items VALUES (#, 'name #', 1, NULL, NULL)",
    "UPDATE items SET stock = stock + iif(id = #, 1, -1) WHERE id <= 3",
    "UPDATE items SET note = #, data = randomblob(4) WHERE id = #",
    "DELETE FROM items WHERE id = #",
];

/// A client that writes the same few rows at all writers, and goes on when one is down.
struct Collisions {
    acknowledged: Arc<AtomicUsize>,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Collisions {
    fn start(deployment: &Deployment, mut random: Random) -> Collisions {
        let writers: Vec<SocketAddr> = deployment.nodes.iter().map(|node| node.listen).collect();
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let count = acknowledged.clone();
        let stop = is_stopped.clone();
        let thread = thread::spawn(move || {
            while !stop.load(SeqCst) {
                for writer in &writers {
                    let template = random.pick(&COLLIDING).chars();
                    let sql: String = template
                        .map(|c| if c == '#' { random.pick(&['1', '2', '3']) } else { c })
                        .collect();
                    count.fetch_add(execute(*writer, &sql, &[]).is_ok().into(), SeqCst);
                }
                back_off();
            }
        });
        Collisions { acknowledged, is_stopped, thread: Some(thread) }
    }

    fn wait_for_more(&self) {
        let goal = self.acknowledged.load(SeqCst) + 20;
        wait_until("more writes are acknowledged", || self.acknowledged.load(SeqCst) >= goal);
    }
}

impl Drop for Collisions {
    fn drop(&mut self) {
        self.is_stopped.store(true, SeqCst);
        self.thread.take().unwrap().join().unwrap();
    }
}

/// A restart resets the count of reloads, so this checks it first.
/// For a writer that has written since the stream went down.
pub fn stop_unpublished(deployment: &mut Deployment, node: usize) {
    deployment.assert_never_copied(node);
    deployment.nodes[node].stop_unpublished();
}

pub fn stop(deployment: &mut Deployment, node: usize) {
    deployment.assert_never_copied(node);
    deployment.nodes[node].stop();
}

fn start(deployment: &mut Deployment, node: usize) {
    deployment.nodes[node].start();
    deployment.nodes[node].wait_ready();
}

fn query(deployment: &Deployment, node: usize, sql: &str) -> Json {
    execute(deployment.nodes[node].listen, sql, &[]).unwrap()["rows"][0][0]["value"].take()
}

/// Stops `b` with unconfirmed writes that collide with those of `c`, and starts this version in its place.
fn upgrade_with_unconfirmed_writes(deployment: &mut Deployment, collisions: &Collisions) {
    // The stream is at `a`.
    stop(deployment, A);
    deployment.write(B, "INSERT INTO items VALUES (10, 'only at b', 1, NULL, NULL)");
    deployment.write(B, "INSERT INTO items VALUES (11, 'at both', 1, NULL, NULL)");
    deployment.write(C, "INSERT INTO items VALUES (12, 'at both', 1, NULL, NULL)");
    collisions.wait_for_more();
    assert_ne!(deployment.status(B)["writers"]["unconfirmed"], 0);
    stop_unpublished(deployment, B);
    deployment.nodes[B].program = None;
    start(deployment, B);
    collisions.wait_for_more();
    start(deployment, A);
}

/// `b` closes an account while `c`, which comes later in the stream, pays into it.
fn assert_half_a_transfer_is_held_whole(deployment: &mut Deployment) {
    deployment.write(A, "INSERT INTO items (id, stock) VALUES (20, 100), (21, 0)");
    deployment.wait_equal();
    let held = deployment.status(A)["held"].as_u64().unwrap();
    stop(deployment, A);
    deployment.write(B, "DELETE FROM items WHERE id = 21");
    deployment.write(C, "UPDATE items SET stock = stock + iif(id = 21, 5, -5) WHERE id >= 20");
    stop_unpublished(deployment, C);
    start(deployment, A);
    let accounts = "SELECT group_concat(stock) FROM items WHERE id >= 20";
    wait_until("the account is closed", || query(deployment, A, accounts) == "100");
    start(deployment, C);
    wait_until("the transfer is held", || deployment.status(A)["held"] == held + 1);
    deployment.wait_equal();
    assert_eq!(query(deployment, A, accounts), "100");
}

/// A verdict must be the same at every writer, whichever release it runs.
#[test]
#[ignore = "it is a slow variant of its neighbour: ./test --ci"]
fn under_writers_whose_writes_collide() {
    let mut random = Random::fresh();
    let mut deployment = Deployment::new("writers", [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();

    for next in [B, A, C] {
        let collisions = Collisions::start(&deployment, Random::new(random.number()));
        collisions.wait_for_more();
        if next == B {
            upgrade_with_unconfirmed_writes(&mut deployment, &collisions);
        } else {
            stop(&mut deployment, next);
            deployment.nodes[next].program = None;
            collisions.wait_for_more();
            start(&mut deployment, next);
        }
        collisions.wait_for_more();
        drop(collisions);
        deployment.wait_equal();
        let names = "SELECT group_concat(name) FROM items WHERE id >= 10";
        assert_eq!(query(&deployment, next, &format!("{names} AND id < 11")), "only at b");
        assert_eq!(query(&deployment, next, &format!("{names} AND id > 10")), "at both");
    }

    deployment.write(A, "CREATE TABLE plain (id INTEGER PRIMARY KEY)");
    assert_half_a_transfer_is_held_whole(&mut deployment);
    for node in [A, B, C] {
        deployment.assert_never_copied(node);
        assert_verified(&deployment.nodes[node]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn spanning_transactions_with_one_old_node() {
    const CLIENTS: usize = 6;
    const EACH: usize = 10;
    for old in [A, B] {
        let dir = tempfile::tempdir().unwrap();
        let ports = [(); 2].map(|()| Ports::reserve(3));
        let follow = format!("follow = ['http://{}']", ports[A].address(0));
        let mut nodes = Vec::new();
        for ((name, more), ports) in [("a", ""), ("b", &follow[..])].into_iter().zip(ports) {
            let both = format!(
                "preset = 'leader'\n{more}\n[databases.other]\npreset = 'leader'\n{more}\n"
            );
            let mut node = Node::on(ports, dir.path(), name, &both);
            node.program = previous_version().filter(|_| nodes.len() == old);
            node.start();
            nodes.push(node);
        }
        nodes.iter_mut().for_each(|node| node.wait_ready());
        let execute = |node: usize, database: &str, sql: &str| {
            let line = format!("POST /{database}/v1/execute");
            insist(nodes[node].listen, &line, "", &json!({"stmt": {"sql": sql}}))
        };
        for database in ["main", "other"] {
            execute(A, database, "CREATE TABLE IF NOT EXISTS t (n)");
        }

        let coordinator = nodes[1 - old].listen;
        let insert = json!([{"sql": "INSERT INTO t VALUES (1)"}]);
        let body = json!({"databases": {"main": insert, "other": insert}});
        let run = |client: usize| {
            // Each is sent twice.
            for turn in 0..2 * EACH {
                let key = format!("idempotency-key: c{client}, {}", turn / 2);
                insist(coordinator, "POST /v1/transactions", &key, &body);
            }
        };
        thread::scope(|scope| {
            for client in 0..CLIENTS {
                scope.spawn(move || run(client));
            }
        });
        for database in ["main", "other"] {
            // The follower has acknowledged every commit, so it has applied them.
            let count = execute(B, database, "SELECT count(*) FROM t");
            assert_eq!(count["result"]["rows"][0][0]["value"], (CLIENTS * EACH).to_string());
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_upgraded_cluster_creates_its_first_placed_database() {
    let mut deployment = Deployment::new("quorum", [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();
    for node in [A, B, C] {
        stop(&mut deployment, node);
        deployment.nodes[node].program = None;
        start(&mut deployment, node);
        deployment.write_everywhere(10 * (node + 1));
    }
    let create =
        || super::operate("database create", &deployment.nodes[B], &["shop", "--from", "main"]);
    crate::support::retry("it is created", create);
    let count = crate::support::client::run_on(
        deployment.nodes[C].listen,
        "shop",
        "SELECT count(*) FROM items",
        &["Syncline-Read: linearizable"],
    );
    assert_eq!(count.unwrap().numbers(), [9]);
}
