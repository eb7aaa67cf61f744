//! Three nodes `a`, `b` and `c` that keep one database under any preset.

use serde_json::Value as Json;

use crate::support::group::idempotency_key;
use crate::support::ports::Ports;
use crate::support::process::{Node, execute, request};
use crate::support::program::previous_version;
use crate::support::{client, retry};

pub const A: usize = 0;
pub const B: usize = 1;
pub const C: usize = 2;

/// Many writers accept this table, too.
pub const TABLE: &str = "CREATE TABLE items (id INT NOT NULL PRIMARY KEY, name TEXT UNIQUE, stock INT, note, data BLOB)";
const ROWS: &str = "SELECT * FROM items ORDER BY id";

pub struct Deployment {
    pub preset: &'static str,
    pub nodes: Vec<Node>,
    _dir: tempfile::TempDir,
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in &self.nodes {
                eprintln!("== {}\n{}", node.folder().display(), node.logged());
            }
        }
    }
}

impl Deployment {
    /// Configures the nodes, and starts none. `a` leads at first, and hosts the queue.
    pub fn new(preset: &'static str, ports: [Ports; 3]) -> Deployment {
        Deployment::with_settings(preset, ports, "")
    }

    /// The same, with more lines in each node's `[databases.main]`.
    pub fn with_settings(preset: &'static str, ports: [Ports; 3], more: &str) -> Deployment {
        let dir = tempfile::tempdir().unwrap();
        let [a, b, c] = ports.each_ref().map(|ports| format!("http://{}", ports.address(0)));
        let mut nodes = Vec::new();
        for (name, ports) in ["a", "b", "c"].into_iter().zip(ports) {
            let settings = match (preset, name) {
                ("readers", "a") => "backing = 'sqlite:main.db'".to_owned(),
                ("readers", _) => {
                    format!(
                        "role = 'reader'\nbacking = 'sqlite:{}/a/main.db'",
                        dir.path().display()
                    )
                }
                ("leader", "a") => String::new(),
                ("leader", _) => format!("follow = ['{a}']"),
                ("quorum", _) => {
                    format!(
                        "[cluster]\nlease = '2s'\nmembers = {{ a = '{a}', b = '{b}', c = '{c}' }}"
                    )
                }
                ("relay", "a") => format!("queue = '{a}'"),
                ("relay", _) => format!("queue = '{a}'\nfollow = ['{a}']"),
                ("writers", _) => format!(
                    "queue = '{a}'\n[databases.main.merge]\nschema_writer = 'a'\n\
                     columns = {{ 'items.stock' = 'sum', 'items.note' = 'versions' }}"
                ),
                _ => panic!("{preset} is not a preset"),
            };
            let database = format!("preset = '{preset}'\n{more}\n{settings}\n");
            nodes.push(Node::on(ports, dir.path(), name, &database));
        }
        Deployment { preset, nodes, _dir: dir }
    }

    /// Starts the nodes with the previous version if one is named, and creates the table.
    pub fn create(&mut self) {
        for node in &mut self.nodes {
            node.program = previous_version();
        }
        self.start_all();
        self.write(A, TABLE);
        self.wait_equal();
    }

    pub fn start_all(&mut self) {
        for node in &mut self.nodes {
            node.start();
            // A cluster is ready only when all its nodes run.
            if self.preset != "quorum" {
                node.wait_ready();
            }
        }
        for node in &mut self.nodes {
            node.wait_ready();
        }
    }

    /// Repeats a write until it is acknowledged. The same text has its effect once.
    #[track_caller]
    pub fn write(&self, node: usize, sql: &str) {
        retry(sql, || client::run(self.nodes[node].listen, sql, &[&idempotency_key(sql)]));
    }

    /// Writes a new row at each node. The keys begin at `first`.
    pub fn write_everywhere(&self, first: usize) {
        for node in [A, B, C] {
            let id = first + node;
            self.write(
                node,
                &format!("INSERT INTO items VALUES ({id}, 'item {id}', 1, NULL, NULL)"),
            );
        }
    }

    pub fn rows(&self, node: usize) -> Result<Json, String> {
        Ok(execute(self.nodes[node].listen, ROWS, &[])?["rows"].take())
    }

    /// The database's part of a node's status.
    pub fn status(&self, node: usize) -> Json {
        self.get(node, "/v1/status")["databases"][0].take()
    }

    pub fn get(&self, node: usize, path: &str) -> Json {
        retry(path, || match request(self.nodes[node].admin, "GET", path, "")? {
            (200, body) => Ok(serde_json::from_str(&body).unwrap()),
            (_, refusal) => Err(refusal),
        })
    }

    /// Waits until all nodes have the same rows and no writer waits for its queue. Returns the rows.
    #[track_caller]
    pub fn wait_equal(&self) -> Vec<Json> {
        retry("all nodes are equal", || {
            let rows = self.rows(A)?;
            for node in [A, B, C] {
                let writers = self.status(node)["writers"].take();
                if self.preset == "writers"
                    && (writers["equal"] != true || writers["unconfirmed"] != 0)
                {
                    return Err(writers.to_string());
                }
                let other = self.rows(node)?;
                if other != rows {
                    return Err(format!("{rows}\n{other}"));
                }
            }
            Ok(rows.as_array().unwrap().clone())
        })
    }

    /// Since its start, the node has caught up from logs and queues alone.
    pub fn assert_never_copied(&self, node: usize) {
        super::assert_never_copied(&self.nodes[node]);
    }
}
