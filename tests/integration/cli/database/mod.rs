//! The commands for databases that are created at run time.

mod cluster;
mod lifecycle;
mod naming;
mod run;
mod run_faults;
mod tokens;
mod unnamed;
mod verify;

use std::process::Command;

use serde_json::Value as Json;

use crate::support::process::Node;
use crate::support::program::command;
use crate::support::retry;
use crate::support::voters::{QUORUM, Voters};

/// A node in no cluster. `rest` is appended to its configuration.
struct Single {
    node: Node,
    dir: tempfile::TempDir,
}

impl Single {
    fn start(rest: &str) -> Single {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::new(dir.path(), "n0", rest);
        node.start();
        node.wait_ready();
        Single { node, dir }
    }
}

fn cluster_of(nodes: usize) -> Voters {
    Voters::steady(&vec![QUORUM; nodes]).started()
}

/// The program with the words of `line`, and then `more`. `ADMIN` and `CLIENTS` stand for the node's addresses.
fn program(node: &Node, line: &str, more: &[&str]) -> Command {
    let line = line.replace("ADMIN", &format!("http://{}", node.admin));
    let line = line.replace("CLIENTS", &format!("http://{}", node.listen));
    let mut words: Vec<&str> = line.split(' ').collect();
    words.extend(more);
    command(&words)
}

/// The exit code, and all that was printed.
fn finish(mut command: Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

/// Expects this exit code, and returns all that was printed.
#[track_caller]
fn expect(exit: i32, node: &Node, line: &str, more: &[&str]) -> String {
    let (found, text) = finish(program(node, line, more));
    assert_eq!(found, exit, "{line}: {text}");
    text
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

fn objects(text: &str) -> Vec<Json> {
    text.lines().map(|line| serde_json::from_str(line).expect(text)).collect()
}

/// Runs SQL at the leader, through `node`. Returns the last line of its result.
#[track_caller]
fn sql(node: &Node, database: &str, sql: &str) -> String {
    let line = format!("shell CLIENTS/{database} --format csv -c");
    let sql = format!("SELECT syncline_read('linearizable'); {sql}");
    let text = expect(0, node, &line, &[&sql]);
    text.lines().last().unwrap_or_default().to_owned()
}

/// The database's line of `database list`.
#[track_caller]
fn entry(node: &Node, name: &str) -> Json {
    let (_, text) = finish(program(node, "database list ADMIN --json", &[name]));
    objects(&text).remove(0)
}

#[track_caller]
fn wait_entry(node: &Node, name: &str, holds: impl Fn(&Json) -> bool) -> Json {
    retry(name, || {
        let entry = entry(node, name);
        if holds(&entry) { Ok(entry) } else { Err(entry.to_string()) }
    })
}

/// Creates `tenant_00` and so on, each with a counter at 0.
fn create_tenants(node: &Node, count: usize) -> Vec<String> {
    let names: Vec<String> = (0..count).map(|n| format!("tenant_{n:02}")).collect();
    for name in &names {
        expect(0, node, "database create ADMIN", &[name]);
        sql(node, name, "CREATE TABLE counter (n INTEGER); INSERT INTO counter VALUES (0)");
    }
    names
}

/// Not idempotent, so the counters show how often it ran.
const INCREMENT: &str = "UPDATE counter SET n = n + 1";

/// One digit for each database.
#[track_caller]
fn counters(node: &Node, names: &[String]) -> String {
    names.iter().map(|name| sql(node, name, "SELECT n FROM counter")).collect()
}
