//! A cluster's default reads are linearizable, whatever happens to its nodes.
//!
//! Clients append rows to one table, and read its last row. The table's final order then says what each of them may
//! have seen.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::support::client::run;
use crate::support::load::under_load;
use crate::support::process::request;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{back_off, sized, wait_until};

const LAST_ROW: &str = "SELECT n FROM t ORDER BY rowid DESC LIMIT 1";

/// Longer than a failover.
const OUTAGE: Duration = Duration::from_millis(2500);

/// An acknowledged write of the row `n`, or a read that found it last.
#[derive(Debug)]
struct Answered {
    node: usize,
    is_read: bool,
    n: u64,
    began: Instant,
    ended: Instant,
}

/// Reads with one statement, in a read-only transaction, or through a cursor.
fn read_last_row(node: SocketAddr, turn: usize) -> Option<u64> {
    let steps =
        |all: &[&str]| -> Json { all.iter().map(|sql| json!({"stmt": {"sql": sql}})).collect() };
    let (path, body) = match turn % 3 {
        0 => return run(node, LAST_ROW, &[]).ok().map(|answer| answer.numbers()[0]),
        1 => {
            let steps = steps(&["BEGIN TRANSACTION READONLY", LAST_ROW, "COMMIT"]);
            let requests = json!([{"type": "batch", "batch": {"steps": steps}}, {"type": "close"}]);
            ("/v3/pipeline", json!({"requests": requests}))
        }
        _ => ("/v3/cursor", json!({"batch": {"steps": steps(&[LAST_ROW])}})),
    };
    // A row counts as seen even if an error follows it.
    let (_, answer) = request(node, "POST", path, &body.to_string()).ok()?;
    answer.split_once("\"value\":\"")?.1.split_once('"')?.0.parse().ok()
}

fn assert_linearizable(mut history: Vec<Answered>, rows: &[u64]) {
    let places: HashMap<u64, usize> = rows.iter().copied().zip(0..).collect();
    let place = |it: &Answered| *places.get(&it.n).unwrap_or_else(|| panic!("{it:?} was undone"));
    history.sort_by_key(|it| it.ended);
    // For each answer, the one with the newest row up to then.
    let mut newest: Vec<&Answered> = Vec::new();
    for answered in &history {
        let earlier = newest.last().copied().filter(|it| place(it) > place(answered));
        newest.push(earlier.unwrap_or(answered));
    }
    for read in history.iter().filter(|it| it.is_read) {
        let earlier = history.partition_point(|it| it.ended < read.began);
        if let Some(known) = newest[..earlier].last() {
            assert!(place(read) >= place(known), "{read:?} is older than {known:?}");
        }
    }
}

/// Runs `fault` several times under load. It gets the leader.
fn check_reads_through(nodes: usize, fault: impl Fn(&mut Voters, usize)) {
    let configuration = format!("lease = '1s'\n{QUORUM}");
    let mut voters =
        Voters::configured(&vec![&configuration[..]; nodes]).with_faults().started().with_table();
    voters.insert(0, 0);
    let (addresses, history) = (voters.group.addresses(), Mutex::new(Vec::new()));

    // Each node has a writer and two readers, so that one reader may wait while the other begins.
    let step = |client: usize, turn: usize| {
        let (node, is_read, began) = (client % nodes, client >= nodes, Instant::now());
        let n = if is_read {
            read_last_row(addresses[node], turn)
        } else {
            let n = (1 + turn * nodes + node) as u64;
            let sql = format!("INSERT INTO t VALUES ({n})");
            run(addresses[node], &sql, &["Syncline-Timeout: 500ms"]).ok().map(|_| n)
        };
        let ended = Instant::now();
        history.lock().unwrap().extend(n.map(|n| Answered { node, is_read, n, began, ended }));
        back_off();
    };
    under_load(3 * nodes, step, || {
        for _ in 0..sized(1, 2, 20) {
            let leader = voters.healthy();
            fault(&mut voters, leader);
            let since = Instant::now();
            wait_until("every node answers reads and writes again", || {
                let history = history.lock().unwrap();
                let recent = || history.iter().rev().take_while(|it| it.ended > since);
                let answers =
                    |node, is_read| recent().any(|it| (it.node, it.is_read) == (node, is_read));
                (0..nodes).all(|node| answers(node, true) && answers(node, false))
            });
        }
    });
    let leader = addresses[voters.healthy()];
    let rows = run(leader, "SELECT n FROM t ORDER BY rowid", &["Syncline-Read: linearizable"]);
    assert_linearizable(history.into_inner().unwrap(), &rows.unwrap().numbers());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn through_partitions_and_pauses() {
    check_reads_through(3, |voters, leader| {
        voters.cut(|from, to| from == leader || to == leader);
        sleep(OUTAGE);
        voters.cut(|_, _| false);

        let leader = &voters.group.nodes[voters.healthy()];
        leader.signal(libc::SIGSTOP);
        sleep(OUTAGE);
        leader.signal(libc::SIGCONT);
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn through_restarts_and_handovers() {
    check_reads_through(3, |voters, leader| {
        // A follower that has promised forgets it, and at once helps another node to lead.
        let (restarted, next) = ((leader + 1) % 3, (leader + 2) % 3);
        voters.cut(|from, to| from == leader || to == leader);
        voters.kill(restarted);
        voters.start(restarted);
        voters.operate(next, "promote URL");
        voters.cut(|_, _| false);

        voters.operate(leader, "promote URL");
        voters.kill(leader);
        voters.start(leader);
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn through_changes_of_members() {
    check_reads_through(4, |voters, leader| {
        let other = (leader + 1) % 4;
        let address = voters.group.nodes[leader].listen;
        voters.operate(other, &format!("cluster remove URL n{leader}"));
        voters.wait(other, "three nodes are left", |status| status.nodes.len() == 3);
        voters.operate(other, &format!("cluster add URL n{leader}=http://{address}"));
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_read_at_a_follower_outlasts_a_failover_that_takes_longer_than_the_busy_timeout() {
    let settings = format!("{QUORUM}[limits]\nbusy_timeout = '2s'\n");
    let mut voters = Voters::steady(&[&settings[..]; 3]).started().with_table();
    let leader = voters.healthy();
    voters.insert(leader, 1);
    voters.kill(leader);
    std::thread::scope(|scope| {
        for follower in voters.all().filter(|i| *i != leader) {
            let node = voters.group.nodes[follower].listen;
            for turn in 0..3 {
                scope.spawn(move || assert_eq!(read_last_row(node, turn), Some(1), "{turn}"));
            }
        }
    });
}

#[test]
fn a_node_without_followers_shows_an_unacknowledged_commit_only_on_request() {
    let voters = Voters::steady(&[QUORUM; 3]).with_faults().started().with_table();
    let leader = voters.healthy();
    let (node, follower) = (&voters.group.nodes[leader], &voters.group.nodes[(leader + 1) % 3]);
    let first = run(node.listen, "INSERT INTO t VALUES (1)", &[]).unwrap();
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
    voters.cut(|_, _| true);

    // The first of these reads comes while the leader still holds promises.
    let briefly = "Syncline-Timeout: 50ms";
    run(node.listen, "INSERT INTO t VALUES (2)", &[briefly]).unwrap_err();
    for node in [node, follower] {
        let refusal = run(node.listen, LAST_ROW, &[briefly]).unwrap_err();
        assert!(refusal.contains("LEADER_UNCONFIRMED"), "{refusal}");
        assert!(refusal.contains("Syncline-Read: any"), "{refusal}");
    }
    assert_eq!(run(node.listen, LAST_ROW, &["Syncline-Read: any"]).unwrap().numbers(), [2]);
    assert_eq!(run(follower.listen, LAST_ROW, &["Syncline-Read: any"]).unwrap().numbers(), [1]);

    let sql = json!({"sql": LAST_ROW}).to_string();
    let (_, console) = request(node.admin, "POST", "/v1/databases/main/query", &sql).unwrap();
    let console: Json = serde_json::from_str(&console).unwrap();
    assert_eq!((&console["rows"], &console["may_be_old"]), (&json!([[2]]), &json!(true)));

    let changes = format!("/v1/databases/main/changes?after={}", first.receipt());
    let (status, feed) = request(node.listen, "GET", &changes, "").unwrap();
    assert!(status == 200 && !feed.contains("insert"), "{feed}");
}

#[test]
fn with_the_setting_any_a_node_that_is_cut_off_serves_its_copy() {
    let any = format!("{QUORUM}read = 'any'\n");
    let voters = Voters::steady(&[&any[..]; 3]).with_faults().started().with_table();
    voters.insert(0, 1);
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
    voters.cut(|_, _| true);
    sleep(Duration::from_millis(500));
    for node in voters.group.addresses() {
        assert_eq!(run(node, LAST_ROW, &[]).unwrap().numbers(), [1]);
        let latest = run(node, LAST_ROW, &["Syncline-Read: latest", "Syncline-Timeout: 50ms"]);
        assert!(latest.unwrap_err().contains("LEADER_UNCONFIRMED"));
    }
}
