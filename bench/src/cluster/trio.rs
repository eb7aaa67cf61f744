//! A cluster of three processes, with every default.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::node::{Node, exchange, free_address, get, wait_until};
use crate::{Result, Settings};

/// The nodes are called 0, 1 and 2.
pub struct Trio {
    pub nodes: Vec<Node>,
    addresses: [SocketAddr; 3],
    databases: usize,
    dir: TempDir,
}

impl Trio {
    pub fn start(settings: &Settings, databases: usize) -> Result<Trio> {
        let addresses = [free_address()?, free_address()?, free_address()?];
        let mut trio = Trio { nodes: Vec::new(), addresses, databases, dir: settings.fresh_dir()? };
        trio.nodes = (0..3).map(|i| trio.spawn(settings, i)).collect::<Result<_>>()?;
        trio.leader()?;
        Ok(trio)
    }

    pub fn spawn(&self, settings: &Settings, i: usize) -> Result<Node> {
        let ([a, b, c], dir) = (self.addresses, self.dir.path().join(i.to_string()));
        let databases: String =
            (0..self.databases).map(|n| format!("[databases.db{n}]\n")).collect();
        let config = format!(
            "[node]\nname = '{i}'\n[cluster]\nmembers = {{ 0 = 'http://{a}', 1 = 'http://{b}', 2 = 'http://{c}' }}\n{databases}"
        );
        std::fs::create_dir_all(&dir)?;
        Node::spawn_at(self.addresses[i], settings, &dir, Some(&config))
    }

    /// Waits until no node sees a problem, and returns the leader of the first database.
    pub fn leader(&self) -> Result<usize> {
        let mut status = Value::Null;
        for Node { admin, .. } in &self.nodes {
            wait_until("a healthy cluster", Duration::from_secs(300), || {
                std::thread::sleep(Duration::from_millis(self.databases as u64));
                status = serde_json::from_str(&exchange(
                    *admin,
                    get(*admin, "/v1/cluster").as_bytes(),
                )?)?;
                first_problem(&status).map_or(Ok(true), |problem| Err(problem.into()))
            })?;
        }
        Ok(status["databases"][0]["leader"].as_str().ok_or("no leader")?.parse()?)
    }
}

/// Leaves out the write that a leader holds because it was killed during that write, since no wait ends that problem.
pub fn first_problem(status: &Value) -> Option<&str> {
    let mut problems = status["problems"].as_array()?.iter().filter_map(|it| it["what"].as_str());
    problems.find(|what| !what.contains("writes were undone, and are held"))
}
