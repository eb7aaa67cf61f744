//! The nodes of one database, and what an operator does with them.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use serde_json::Value as Json;

use super::client::run_on;
use super::process::{Node, request};
use super::retry;

pub const PROMOTE: &str = "/v1/databases/main/promote";

/// A failed test prints this many of each node's last lines.
const LOG_LINES: usize = 80;

/// Node `i` is called `n{i}`. Node 0 is configured to lead.
pub struct Group {
    pub nodes: Vec<Node>,
    pub dir: tempfile::TempDir,
}

impl Drop for Group {
    fn drop(&mut self) {
        for (i, node) in self.nodes.iter().enumerate().filter(|_| std::thread::panicking()) {
            let log = node.logged();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("--- n{i} at {}", node.listen);
            eprintln!("{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"));
        }
    }
}

fn follower_of(source: SocketAddr) -> String {
    format!("preset = \"leader\"\nrole = \"follower\"\nfollow = [\"http://{source}\"]\n")
}

impl Group {
    /// A leader at its default level, `followers(1)`, and so many followers that all count.
    pub fn start(followers: usize) -> Group {
        let mut group = Group { nodes: Vec::new(), dir: tempfile::tempdir().unwrap() };
        group.add("preset = \"leader\"\nrole = \"leader\"\n");
        (0..followers).for_each(|_| group.add_follower(group.nodes[0].listen));
        group.wait_all_count(0);
        group
    }

    fn add(&mut self, database: &str) {
        let i = self.nodes.len();
        self.nodes.push(Node::new(self.dir.path(), &format!("n{i}"), database));
        self.restart(i);
    }

    pub fn add_follower(&mut self, source: SocketAddr) {
        self.add(&follower_of(source));
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.listen).collect()
    }

    /// Kills the node if it runs, starts it, and waits until it reports a status. It may have no leader.
    pub fn restart(&mut self, i: usize) {
        self.nodes[i].kill();
        self.nodes[i].start();
        retry("the node starts", || {
            assert_eq!(self.nodes[i].ended(), None, "n{i} exited");
            status(self.nodes[i].admin)
        });
    }

    /// Kills the node and deletes its data. At its next start it follows `source`.
    pub fn wipe(&mut self, i: usize, source: usize) {
        self.nodes[i].kill();
        let (folder, log) = (self.nodes[i].folder(), self.nodes[i].logged());
        let config = fs::read_to_string(folder.join("syncline.toml")).unwrap();
        let config = config.split_once("preset =").unwrap().0.to_owned();
        fs::remove_dir_all(folder).unwrap();
        fs::create_dir(folder).unwrap();
        fs::write(folder.join("syncline.toml"), config + &follower_of(self.nodes[source].listen))
            .unwrap();
        fs::write(folder.join("log"), log + "(wiped)\n").unwrap();
    }

    /// Waits for a status of which `holds` is true, and returns it.
    #[track_caller]
    pub fn wait_status(&self, i: usize, what: &str, holds: impl Fn(&Json) -> bool) -> Json {
        retry(&format!("n{i}: {what}"), || {
            let status = status(self.nodes[i].admin)?;
            if holds(&status) { Ok(status) } else { Err(status.to_string()) }
        })
    }

    pub fn replication(&self, i: usize) -> Json {
        self.wait_status(i, "it answers", |_| true)["replication"].take()
    }

    /// Waits until `leader` is the only leader, and every node knows that all the others count.
    #[track_caller]
    pub fn wait_all_count(&self, leader: usize) {
        let followers = (0..self.nodes.len()).filter(|&i| i != leader);
        let members: Vec<_> = followers.map(|i| self.replication(i)["member"].take()).collect();
        for i in 0..self.nodes.len() {
            self.wait_status(i, "all followers count", |status| {
                let listed = || status["replication"]["followers"].as_array().into_iter().flatten();
                let counts = |id| listed().any(|it| &it["member"] == id && it["counts"] == true);
                leads(status) == (i == leader) && members.iter().all(counts)
            });
        }
    }

    /// Promotes without accepting a loss.
    pub fn try_promote(&self, i: usize) -> Result<(), String> {
        match request(self.nodes[i].admin, "POST", PROMOTE, "{}")? {
            (200, _) => Ok(()),
            (_, refusal) => Err(refusal),
        }
    }

    /// Repeats a refused promotion, because a node on a busy machine may answer the candidate too late.
    #[track_caller]
    pub fn promote(&self, i: usize) {
        retry(&format!("n{i} is promoted"), || self.try_promote(i));
    }

    /// Retries a write until it is acknowledged. The same text has its effect once.
    #[track_caller]
    pub fn write(&self, i: usize, sql: &str) {
        retry("a write is acknowledged", || {
            run_on(self.nodes[i].listen, "main", sql, &[&idempotency_key(sql)])
        });
    }

    /// The first column of a query on the node's own copy.
    #[track_caller]
    pub fn numbers(&self, i: usize, sql: &str) -> Vec<u64> {
        let read = || run_on(self.nodes[i].listen, "main", sql, &["Syncline-Read: any"]);
        retry(sql, read).numbers()
    }

    /// Waits until all nodes have the same position and digests, and returns them.
    #[track_caller]
    pub fn wait_equal(&self) -> Json {
        retry("all nodes are equal", || {
            let mut all = self.nodes.iter().map(Node::position).collect::<Result<Vec<_>, _>>()?;
            let are_equal = all.iter().all(|position| *position == all[0]);
            if are_equal { Ok(all.remove(0)) } else { Err(Json::from(all).to_string()) }
        })
    }
}

/// The header for retries of `sql`.
pub fn idempotency_key(sql: &str) -> String {
    let mut hasher = DefaultHasher::new();
    sql.hash(&mut hasher);
    format!("Idempotency-Key: {:x}, 1", hasher.finish())
}

/// The database's part of a node's status.
pub fn status(admin: SocketAddr) -> Result<Json, String> {
    let (_, body) = request(admin, "GET", "/v1/status", "")?;
    let status: Json = serde_json::from_str(&body).map_err(|error| error.to_string())?;
    status.pointer("/databases/0").filter(|it| it["replication"].is_object()).cloned().ok_or(body)
}

pub fn leads(status: &Json) -> bool {
    status["replication"]["role"] == "leader"
}
