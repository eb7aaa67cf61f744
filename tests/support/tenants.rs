//! Clusters whose databases are created at run time.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::{Value as Json, json};
use syncline_engine::{ClusterStatus, DatabaseEntry};

use super::client::run_on;
use super::group::idempotency_key;
use super::process::{Node, request};
use super::retry;
use super::voters::{Voters, has_recovered};

pub const LINEARIZABLE: &str = "Syncline-Read: linearizable";

/// An operator's request. The error is the refusal's body.
pub fn admin(node: SocketAddr, method: &str, path: &str, body: &Json) -> Result<Json, String> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    match request(node, method, path, &body)? {
        (200 | 201, answer) => serde_json::from_str(&answer).map_err(|error| error.to_string()),
        (status, refusal) => Err(format!("{status}: {refusal}")),
    }
}

/// The folders of a node's copies of `name`, of any id.
pub fn folders_of(node: &Node, name: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(node.folder().join("databases")).into_iter().flatten();
    let entries = entries.map(Result::unwrap);
    let is_of_name =
        |entry: &fs::DirEntry| entry.file_name().to_str().unwrap().starts_with(&format!("{name}@"));
    entries.filter(is_of_name).map(|entry| entry.path()).collect()
}

pub fn has_rows_of(node: &Node, name: &str) -> bool {
    let mut files = folders_of(node, name).into_iter().flat_map(fs::read_dir).flatten().flatten();
    files.any(|file| file.path().extension().is_some_and(|suffix| suffix == "db"))
}

/// The index of the node `n3`.
pub fn index_of(node: &str) -> usize {
    node[1..].parse().unwrap()
}

impl Voters {
    /// Running nodes without a database of the configuration. `rest` goes on in `[cluster]`.
    pub fn for_tenants(nodes: usize, rest: &str) -> Voters {
        Voters::configured(&vec![rest; nodes]).started_empty()
    }

    pub fn started_empty(mut self) -> Voters {
        self.all().rev().for_each(|i| self.start(i));
        self.all().for_each(|i| drop(self.settled(i)));
        self
    }

    /// Starts one more node, and returns its index.
    pub fn join(&mut self, through: usize, rest: &str) -> usize {
        let i = self.all().len();
        self.group.nodes.push(Node::new(self.group.dir.path(), &format!("n{i}"), ""));
        let url = format!("http://{}", self.group.nodes[through].listen);
        self.configure(i, &format!("[cluster]\nlease = '2s'\njoin = '{url}'\n{rest}"));
        self.start(i);
        i
    }

    /// Waits until node `i` sees that the cluster [`has_recovered`], and that nothing moves.
    #[track_caller]
    pub fn settled(&self, i: usize) -> ClusterStatus {
        self.wait(i, "all is settled", |status| has_recovered(status) && status.placed.moving == 0)
    }

    /// A request below `/v1/databases/`.
    pub fn manage(
        &self,
        i: usize,
        method: &str,
        path: &str,
        body: Json,
    ) -> Result<DatabaseEntry, String> {
        let entry =
            admin(self.group.nodes[i].admin, method, &format!("/v1/databases/{path}"), &body)?;
        Ok(serde_json::from_value(entry).unwrap())
    }

    /// Creates a database with the table `t`, whose rows are numbers. Without `nodes`, the cluster chooses them.
    #[track_caller]
    pub fn create(&self, i: usize, name: &str, nodes: &[usize]) {
        let to: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
        retry(name, || match self.manage(i, "PUT", name, json!({"to": to})) {
            Err(refusal) if !refusal.contains("DATABASE_EXISTS") => Err(refusal),
            _ => Ok(()),
        });
        self.write_to(i, name, "CREATE TABLE t (n INTEGER)");
    }

    #[track_caller]
    pub fn wait_entry(
        &self,
        i: usize,
        name: &str,
        holds: impl Fn(&DatabaseEntry) -> bool,
    ) -> DatabaseEntry {
        retry(name, || {
            let entry = self.manage(i, "GET", name, Json::Null)?;
            if holds(&entry) { Ok(entry) } else { Err(format!("{entry:?}")) }
        })
    }

    /// Retries a write until it is acknowledged. The same text has its effect once.
    #[track_caller]
    pub fn write_to(&self, i: usize, name: &str, sql: &str) {
        retry(sql, || run_on(self.group.nodes[i].listen, name, sql, &[&idempotency_key(sql)]));
    }

    /// The rows of `t`, in the order in which they were written.
    #[track_caller]
    pub fn rows_of(&self, i: usize, name: &str) -> Vec<u64> {
        let read = || {
            run_on(
                self.group.nodes[i].listen,
                name,
                "SELECT n FROM t ORDER BY rowid",
                &[LINEARIZABLE],
            )
        };
        retry(name, read).numbers()
    }
}
