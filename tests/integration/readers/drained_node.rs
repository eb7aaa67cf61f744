//! SIGTERM, as a supervisor sends it: what was accepted is answered, and nothing that was acknowledged is lost.
//!
//! A request that gets no answer met a closed door: a listener that had closed, or a connection that was closed
//! before its request was read. Nothing of such a request may be there later. Through a reader a write may also end
//! with `OUTCOME_UNKNOWN`, and then may be there or not.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::support::process::{Node, answer, ask, execute, request};
use crate::support::{Random, retry, sized};

const CLIENTS: usize = 4;

fn writer_and_reader(dir: &Path) -> (Node, Node) {
    let mut writer = Node::new(dir, "w", "role = \"writer\"\nbacking = \"sqlite:main.db\"");
    writer.start();
    writer.wait_ready();
    execute(writer.listen, "CREATE TABLE t (n INTEGER PRIMARY KEY)", &[]).unwrap();
    let backing = writer.folder().join("main.db");
    let config = format!("role = \"reader\"\nbacking = \"sqlite:{}\"", backing.display());
    let mut reader = Node::new(dir, "r", &config);
    reader.start();
    reader.wait_ready();
    (writer, reader)
}

/// What became of the writes.
#[derive(Default)]
struct Told {
    done: BTreeSet<i64>,
    /// Refused, or not answered at all.
    not_done: BTreeSet<i64>,
    unknown: usize,
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_that_drains_loses_nothing_it_acknowledged_and_does_nothing_in_secret() {
    let dir = tempfile::tempdir().unwrap();
    let (mut writer, mut reader) = writer_and_reader(dir.path());
    let nodes = [writer.listen, reader.listen];
    let (told, mut chance) = (Mutex::new(Told::default()), Random::fresh());
    let cycles = sized(3, 12, 12);
    for cycle in 0..cycles {
        let ended = AtomicBool::new(false);
        let drained = if cycle % 3 == 2 { &mut reader } else { &mut writer };
        std::thread::scope(|scope| {
            for client in 0..CLIENTS {
                let first = ((cycle * CLIENTS + client) as i64) << 20;
                let (ended, told, node) = (&ended, &told, nodes[client % 2]);
                scope.spawn(move || insert_until(node, first, ended, told));
            }
            std::thread::sleep(Duration::from_millis(50 + chance.below(100)));
            drained.signal(libc::SIGTERM);
            assert_eq!(drained.wait_ended(), 0, "{}", drained.logged());
            ended.store(true, Ordering::SeqCst);
        });
        drained.start();
        drained.wait_ready();
    }
    let told = told.into_inner().unwrap();
    let there = rows(writer.listen);
    let lost: Vec<_> = told.done.difference(&there).collect();
    assert!(lost.is_empty(), "acknowledged, and lost: {lost:?}");
    let secret: Vec<_> = told.not_done.intersection(&there).collect();
    assert!(secret.is_empty(), "said not to be done, and done: {secret:?}");
    assert!(told.done.len() > cycles * CLIENTS, "too few writes to show anything");
    println!("{} done, {} not, {} unknown", told.done.len(), told.not_done.len(), told.unknown);
}

fn rows(node: SocketAddr) -> BTreeSet<i64> {
    let result = execute(node, "SELECT n FROM t", &[]).unwrap();
    let number = |row: &Json| row[0]["value"].as_str().unwrap().parse().unwrap();
    result["rows"].as_array().unwrap().iter().map(number).collect()
}

/// Inserts rows one by one, and notes what each answer says, until the node has ended.
fn insert_until(node: SocketAddr, first: i64, ended: &AtomicBool, told: &Mutex<Told>) {
    for n in first.. {
        if ended.load(Ordering::SeqCst) {
            return;
        }
        let number = json!({"type": "integer", "value": n.to_string()});
        let outcome = execute(node, "INSERT INTO t VALUES (?)", &[number]);
        let mut told = told.lock().unwrap();
        match outcome {
            Ok(_) => drop(told.done.insert(n)),
            Err(error) if error.contains("OUTCOME_UNKNOWN") => told.unknown += 1,
            Err(_) => drop(told.not_done.insert(n)),
        }
        drop(told);
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_write_that_waits_when_the_node_begins_to_drain_is_answered() {
    let dir = tempfile::tempdir().unwrap();
    let (mut writer, _reader) = writer_and_reader(dir.path());
    let begin = json!({"requests": [{"type": "execute", "stmt": {"sql": "BEGIN IMMEDIATE"}}]});
    let (status, _) = request(writer.listen, "POST", "/v3/pipeline", &begin.to_string()).unwrap();
    assert_eq!(status, 200);

    let insert = json!({"requests": [
        {"type": "execute", "stmt": {"sql": "INSERT INTO t VALUES (1)"}}, {"type": "close"}]});
    let waits = ask(writer.listen, "POST", "/v3/pipeline", &insert.to_string()).unwrap();
    wait_until_one_waits(&writer);
    writer.signal(libc::SIGTERM);
    let (status, body) = answer(waits).expect("what was accepted is answered");
    let body: Json = serde_json::from_str(&body).unwrap();
    assert_eq!((status, &body["results"][0]["type"]), (200, &json!("ok")), "{body}");
    assert_eq!(writer.wait_ended(), 0, "{}", writer.logged());

    writer.start();
    writer.wait_ready();
    assert_eq!(rows(writer.listen), BTreeSet::from([1]));
}

fn wait_until_one_waits(node: &Node) {
    let waiting = r#"syncline_waiting{database="main",kind="write"} 1"#;
    retry("a write waits", || {
        let (_, metrics) = request(node.admin, "GET", "/metrics", "").unwrap();
        if metrics.lines().any(|line| line == waiting) { Ok(()) } else { Err(metrics) }
    });
}
