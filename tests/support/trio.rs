//! Three nodes with four databases, under each preset.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use serde_json::{Value as Json, json};

use super::peers::{Peer, Site};
use super::process::answer;
use super::program::PROGRAM;
use super::voters::STEADY_LEASE;
use super::{PATIENCE, retry, wait_until};

pub const DATABASES: [&str; 4] = ["main", "north", "south", "west"];

/// The status is 0 if no answer came.
pub fn http(node: SocketAddr, line: &str, headers: &str, body: &Json) -> (u16, Json) {
    let body = body.to_string();
    let head = format!(
        "{line} HTTP/1.0\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n{headers}",
        body.len()
    );
    let sent = TcpStream::connect(node).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("{}\r\n\r\n{body}", head.trim_end()).as_bytes()).map(|()| stream)
    });
    let answered = sent.ok().and_then(|stream| answer(stream).ok());
    answered
        .and_then(|(status, body)| Some((status, serde_json::from_str(&body).ok()?)))
        .unwrap_or_default()
}

#[track_caller]
pub fn insist(node: SocketAddr, line: &str, headers: &str, body: &Json) -> Json {
    retry(line, || match http(node, line, headers, body) {
        (200, answer) => Ok(answer),
        refusal => Err(format!("{refusal:?}")),
    })
}

pub fn numbers(node: &Peer, database: &str, sql: &str) -> Vec<i64> {
    let answer = insist(
        node.listen,
        &format!("POST /{database}/v1/execute"),
        "syncline-read: writer",
        &json!({"stmt": {"sql": sql}}),
    );
    answer["result"]["rows"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row[0]["value"].as_str().unwrap().parse().unwrap())
        .collect()
}

pub fn status(node: &Peer, database: &str) -> Json {
    let all = http(node.admin, "GET /v1/status", "", &Json::Null).1;
    all["databases"]
        .as_array()
        .and_then(|all| all.iter().find(|it| it["name"] == database))
        .cloned()
        .unwrap_or_default()
}

/// Runs an operator's command, in which `URL` is the node.
pub fn operate(node: &Peer, line: &str) -> String {
    let output = Command::new(PROGRAM)
        .args(line.replace("URL", &format!("http://{}", node.admin)).split(' '))
        .output()
        .unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

pub struct Trio {
    pub nodes: [Peer; 3],
    pub preset: &'static str,
    _site: Site,
}

impl Trio {
    /// Each node leads a database; `more` is added to each configuration.
    pub fn start(preset: &'static str, more: &str) -> Trio {
        Trio::with_lease(preset, "lease = '2s'\n", more)
    }

    /// Like [`Trio::start`], with [`STEADY_LEASE`].
    pub fn steady(preset: &'static str, more: &str) -> Trio {
        Trio::with_lease(preset, STEADY_LEASE, more)
    }

    fn with_lease(preset: &'static str, lease: &str, more: &str) -> Trio {
        let site = Site::new();
        let mut nodes = ["n0", "n1", "n2"].map(|name| site.node(name, ""));
        for (i, node) in nodes.iter().enumerate() {
            for (d, database) in DATABASES.iter().enumerate() {
                let (leader, head) = (
                    &nodes[d % 3],
                    if d == 0 { String::new() } else { format!("[databases.{database}]") },
                );
                let role = match preset {
                    "readers" => format!(
                        "role = '{}'\nbacking = 'sqlite:{}/{database}.db'",
                        if i == d % 3 { "writer" } else { "reader" },
                        leader.folder().display()
                    ),
                    "leader" if i != d % 3 => format!("follow = ['{}']", leader.url()),
                    _ => String::new(),
                };
                node.configure(&format!("{head}\npreset = '{preset}'\n{role}"));
            }
            if preset == "quorum" {
                let [a, b, c] = nodes.each_ref().map(Peer::url);
                node.configure(&format!(
                    "[cluster]\n{lease}members = {{ n0 = '{a}', n1 = '{b}', n2 = '{c}' }}"
                ));
            }
            node.configure(more);
        }
        nodes.iter_mut().for_each(|node| node.start());
        Trio { nodes, preset, _site: site }
    }

    pub fn with(self, schema: &[&str]) -> Trio {
        for (d, database) in DATABASES.iter().enumerate() {
            schema.iter().for_each(|sql| drop(numbers(&self.nodes[0], database, sql)));
            if self.preset == "quorum" {
                self.promote(d % 3, database);
            }
        }
        self.wait_equal();
        self
    }

    pub fn leader(&self, database: &str) -> usize {
        retry("a node leads", || {
            self.nodes
                .iter()
                .position(|node| status(node, database)["role"] == "writer")
                .ok_or_else(String::new)
        })
    }

    pub fn promote(&self, to: usize, database: &str) {
        retry("it is promoted", || {
            let said = operate(&self.nodes[to], &format!("promote URL/{database}"));
            if status(&self.nodes[to], database)["role"] == "writer" { Ok(()) } else { Err(said) }
        });
    }

    /// Also until nothing is prepared, and each node could take over.
    pub fn wait_equal(&self) {
        let counted = |it: &Json| {
            it["replication"]["followers"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| it["counts"] == true)
                .count()
        };
        for database in DATABASES {
            wait_until(database, || {
                let all = self.nodes.each_ref().map(|node| status(node, database));
                all.iter().all(|it| {
                    it["position"].is_string()
                        && it["position"] == all[0]["position"]
                        && it["prepared"].is_null()
                        && (self.preset != "leader" || counted(it) == 2)
                })
            });
        }
    }
}
