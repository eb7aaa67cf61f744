//! Leaders and followers as processes, and what the scenarios ask of them.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::{Deref, DerefMut};
use std::time::Instant;

use serde_json::{Value as Json, json};

use super::process::{Node, execute, longest_request, request};
use super::{retry, wait_until};

pub const TABLE: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY, v)";
pub const SOON: &str = "syncline-timeout: 1s";
pub const LINEARIZABLE: &str = "syncline-read: linearizable";

/// Waits until all have the same position and the same rows, and returns the rows' ids.
pub fn equal(nodes: &[&Peer]) -> Vec<i64> {
    let content = |node: &Peer| {
        let rows = execute(node.listen, "SELECT * FROM t ORDER BY id", &[]).ok()?;
        Some((node.status()["position"].take(), rows["rows"].clone()))
    };
    wait_until("the copies are equal", || {
        content(nodes[0])
            .is_some_and(|first| nodes.iter().all(|node| content(node).as_ref() == Some(&first)))
    });
    nodes[0].ids()
}

pub struct Site(tempfile::TempDir);

impl Site {
    pub fn new() -> Site {
        Site(tempfile::tempdir().unwrap())
    }

    /// A file outside the nodes' folders.
    pub fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    /// With timeouts that a busy machine does not reach.
    pub fn node(&self, name: &str, database: &str) -> Peer {
        Peer(Node::new(
            self.0.path(),
            name,
            &format!("{database}\n[limits]\nbusy_timeout = '30s'\nforward_wait = '30s'\n"),
        ))
    }

    pub fn start(&self, name: &str, database: &str) -> Peer {
        let mut node = self.node(name, database);
        node.restart();
        node
    }

    /// The leader `a`, with an empty table.
    pub fn leader(&self, more: &str) -> Peer {
        let leader = self.start("a", &format!("preset = 'leader'\n{more}"));
        assert_eq!(leader.send(&[TABLE], "syncline-acknowledge: disk").code, "");
        leader
    }

    pub fn follower(&self, name: &str, source: &Peer, more: &str) -> Peer {
        self.start(name, &format!("follow = ['{}']\n{more}", source.url()))
    }

    /// A leader and two followers that know of each other.
    pub fn three(&self) -> [Peer; 3] {
        let a = self.leader("");
        let [b, c] = ["b", "c"].map(|name| self.follower(name, &a, ""));
        a.wait_counted(2);
        [a, b, c]
    }
}

/// The error code of the last statement, and what the response says about its write. Each may be empty.
pub struct Reply {
    pub code: String,
    pub level: String,
    pub receipt: String,
}

/// A node that prints its log when its test fails.
pub struct Peer(Node);

impl Deref for Peer {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl DerefMut for Peer {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.0
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("== {}\n{}", self.folder().display(), self.logged());
        }
    }
}

impl Peer {
    pub fn url(&self) -> String {
        format!("http://{}", self.listen)
    }

    pub fn restart(&mut self) {
        self.kill();
        self.start();
        self.wait_ready();
    }

    pub fn wipe(&mut self) {
        self.kill();
        let files = fs::read_dir(self.folder()).unwrap().map(|entry| entry.unwrap().path());
        files
            .filter(|file| !file.ends_with("log") && !file.ends_with("syncline.toml"))
            .for_each(|file| fs::remove_file(file).unwrap());
    }

    /// Adds a line to its database's configuration.
    pub fn configure(&self, line: &str) {
        let file = self.folder().join("syncline.toml");
        fs::write(
            &file,
            fs::read_to_string(&file).unwrap().replace("[limits]", &format!("{line}\n[limits]")),
        )
        .unwrap();
    }

    /// Replaces a part of its configuration.
    pub fn reconfigure(&self, old: &str, new: &str) {
        let file = self.folder().join("syncline.toml");
        let text = fs::read_to_string(&file).unwrap();
        assert!(text.contains(old), "{text}");
        fs::write(&file, text.replace(old, new)).unwrap();
    }

    pub fn send(&self, statements: &[&str], headers: &str) -> Reply {
        let requests =
            statements.iter().map(|sql| json!({"type": "execute", "stmt": {"sql": sql}}));
        let body =
            json!({"requests": requests.chain([json!({"type": "close"})]).collect::<Vec<_>>()})
                .to_string();
        let head = format!(
            "POST /v2/pipeline HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {}\r\n{headers}",
            body.len()
        );
        let (mut stream, mut response) = (TcpStream::connect(self.listen).unwrap(), String::new());
        stream.set_read_timeout(Some(longest_request())).unwrap();
        stream.write_all(format!("{}\r\n\r\n{body}", head.trim_end()).as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let header = |name| head.lines().find_map(|line| line.strip_prefix(name));
        let body: Json = serde_json::from_str(body).unwrap();
        let error = body.get("error").unwrap_or(&body["results"][statements.len() - 1]["error"]);

        Reply {
            code: error["code"].as_str().unwrap_or_default().into(),
            level: header("syncline-acknowledged: ").unwrap_or_default().into(),
            receipt: header("syncline-receipt: ").unwrap_or_default().into(),
        }
    }

    pub fn write(&self, id: i64, headers: &str) -> Reply {
        self.send(&[&format!("INSERT INTO t VALUES ({id}, random())")], headers)
    }

    pub fn insert(&self, id: i64) {
        self.sql(&format!("INSERT INTO t VALUES ({id}, random())"));
    }

    pub fn sql(&self, sql: &str) -> Json {
        execute(self.listen, sql, &[]).unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    /// Writes to the first leader's file as another program would.
    pub fn change_file(&self, sql: &str) {
        let file = rusqlite::Connection::open(self.folder().join("main.db")).unwrap();
        file.busy_timeout(super::PATIENCE).unwrap();
        file.execute_batch(sql).unwrap();
    }

    pub fn ids(&self) -> Vec<i64> {
        let id = |row: &Json| row[0]["value"].as_str().unwrap().parse().unwrap();
        self.sql("SELECT id FROM t ORDER BY id")["rows"]
            .as_array()
            .unwrap()
            .iter()
            .map(id)
            .collect()
    }

    pub fn status(&self) -> Json {
        get(self.admin, "/v1/status")["databases"][0].take()
    }

    pub fn role(&self) -> Json {
        self.status()["replication"]["role"].take()
    }

    pub fn durable_on(&self, receipt: &str) -> Vec<String> {
        let mut state = get(self.listen, &format!("/v1/databases/main/receipts/{receipt}"));
        let mut nodes: Vec<String> = serde_json::from_value(state["durable_on"].take()).unwrap();
        nodes.sort();
        nodes
    }

    pub fn wait_counted(&self, followers: usize) {
        wait_until("the followers count", || {
            let listed =
                self.status()["replication"]["followers"].as_array().cloned().unwrap_or_default();
            listed.iter().filter(|it| it["counts"] == true && !it["confirmed"].is_null()).count()
                == followers
        });
    }

    /// An operator's request; the error's code if it is refused.
    pub fn admin(&self, route: &str, body: Json) -> Result<(), Json> {
        let (status, answer) =
            request(self.admin, "POST", &format!("/v1/databases/main/{route}"), &body.to_string())
                .unwrap();
        eprintln!("{route}: {answer}");
        if status == 200 {
            Ok(())
        } else {
            Err(serde_json::from_str::<Json>(&answer).unwrap()["code"].take())
        }
    }

    pub fn promote(&self, accept_loss: bool) -> Result<(), Json> {
        self.admin("promote", json!({"accept_loss": accept_loss}))
    }

    pub fn replay_held(&self) {
        for held in get(self.admin, "/v1/databases/main/held")["held"].as_array().unwrap() {
            self.admin(&format!("held/{}/replay", held["id"]), json!({})).unwrap();
        }
    }
}

/// Waits for a node that was just started to listen.
fn get(address: std::net::SocketAddr, path: &str) -> Json {
    let (_, body) = retry("the node answers", || request(address, "GET", path, ""));
    serde_json::from_str(&body).unwrap()
}
