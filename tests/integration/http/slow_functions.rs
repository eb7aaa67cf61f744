//! No time limit interrupts a single SQL function. The node must go on answering, or its cluster would replace it.

use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::support::process::{Node, ask, execute, request};

/// Searches for hours, within one step of SQLite's virtual machine.
const SLOW: &str =
    "SELECT instr(printf('%.*c', 20000000, 'a'), printf('%.*c', 9000000, 'a') || 'b')";

fn assert_healthy_beside(steps: &Json, clients: usize) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "a", "");
    node.start_with(&[("TOKIO_WORKER_THREADS", "2".into())]);
    node.wait_ready();
    execute(node.listen, "CREATE TABLE t (v)", &[]).unwrap();
    // A read runs on a worker of the runtime only if the pool has an idle connection, and recent reads were quick.
    let count = "SELECT count(*) FROM generate_series(1, 3000000)";
    let address = node.listen;
    std::thread::scope(|scope| {
        for _ in 0..clients {
            scope.spawn(|| execute(address, count, &[]).unwrap());
        }
    });
    for _ in 0..110 {
        execute(address, "SELECT 1", &[]).unwrap();
    }

    let body = json!({"requests": [{"type": "batch", "batch": {"steps": steps}}]}).to_string();
    let mut waiting = Vec::new();
    for _ in 0..clients {
        waiting.push(ask(address, "POST", "/v2/pipeline", &body).unwrap());
        std::thread::sleep(Duration::from_millis(100));
        assert_eq!(request(address, "GET", "/health", "").unwrap().0, 200);
    }
    waiting[0].set_nonblocking(true).unwrap();
    assert!(waiting[0].peek(&mut [0]).is_err(), "the statement must still be running");
    node.kill();
}

#[test]
fn a_node_answers_beside_a_slow_first_write() {
    let insert = format!("INSERT INTO t {SLOW}");
    let steps = json!([
        {"stmt": {"sql": "BEGIN IMMEDIATE"}},
        {"stmt": {"sql": insert}, "condition": {"type": "ok", "step": 0}},
    ]);
    assert_healthy_beside(&steps, 1);
}

#[test]
fn a_node_answers_beside_several_slow_reads() {
    assert_healthy_beside(&json!([{"stmt": {"sql": SLOW}}]), 4);
}
