//! What can a scope make another database or node do? `access` says who may call a route; this says how far it reaches.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use ring::hmac;
use serde_json::{Value as Json, json};
use syncline_api::{Entry, Grants, TokenFile, hash_of, routes};
use syncline_base::change::hex;

use crate::support::process::Node;
use crate::support::program::previous_version;
use crate::support::trio::{http, insist};
use crate::support::wait_until;

#[derive(Clone, Copy, PartialEq)]
enum Reach {
    /// It changes nothing.
    Nothing,
    /// Only the database in its path. Another node gets the caller's token, and checks it again.
    OwnDatabase,
    /// Its body names further databases, and the caller needs a scope on each.
    NamedDatabases,
    /// It can stop the writer, but only with a reader's proof or a node's token.
    StopsWriter,
    /// It is a node's authority. That takes `admin`, or `replicate` where nodes have their own disks.
    OtherNodes,
}

const REACH: &[(Reach, &[&str])] = &[
    (
        Reach::Nothing,
        &[
            "/",
            "/console/{item}",
            "/health",
            "/ready",
            "/version",
            "/metrics",
            "/v1/status",
            "/v1/databases",
            "/{db}?/v2",
            "/{db}?/v3",
            "/{db}?/v1/export",
            "/v1/databases/{db}/position",
            "/v1/databases/{db}/receipts/{item}",
            "/v1/databases/{db}/changes",
            "/v1/databases/{db}/snapshot",
            "/v1/databases/{db}/wake",
            "/v1/databases/{db}/history",
            "/v1/databases/{db}/compare",
            "/v1/databases/{db}/query",
            "/v1/databases/{db}/tables",
            "/v1/databases/{db}/statements",
            "/v1/databases/{db}/restore-points",
            "/v1/databases/{db}/restore-points/find",
            "/v1/databases/{db}/restore-points/activity",
            "/v1/databases/{db}/restore-points/verify",
            "/v1/node",
            "/v1/nodes",
            "/v1/databases/{db}/held",
            "/v1/databases/{db}/held/{item}/sql",
            "/v1/databases/{db}/conflicts",
            "/v1/databases/{db}/conflicts/{item}",
            "/v1/databases/{db}/gateway",
            "/v1/databases/{db}/gateway/{item}",
            "/v1/gateway",
            "/v1/gateway/{item}",
        ],
    ),
    (
        Reach::OwnDatabase,
        &[
            "/{db}?",
            "/{db}?/v1/backup",
            "/{db}?/v1/restore",
            "/{db}?/v1/restore/upload",
            "/{db}?/v1/batch",
            "/{db}?/v1/execute",
            "/{db}?/v2/pipeline",
            "/{db}?/v3/pipeline",
            "/{db}?/v3/cursor",
            "/v1/locks/{item}",
            "/v1/databases/{db}/locks/{item}",
            "/v1/databases/{db}/locks/{item}/end",
            "/v1/databases/{db}/replay",
            "/v1/databases/{db}/verify",
            "/v1/databases/{db}/compact",
            "/v1/databases/{db}/undrop",
            "/v1/databases/{db}/purge",
            "/v1/databases/{db}/move",
            "/v1/databases/{db}/held/{item}",
            "/v1/databases/{db}/held/{item}/discard",
            "/v1/databases/{db}/held/{item}/replay",
            "/v1/databases/{db}/held/{item}/resolve",
            "/v1/databases/{db}/held/replay",
            "/v1/databases/{db}/conflicts/{item}/resolve",
        ],
    ),
    (
        Reach::NamedDatabases,
        &[
            "/v1/databases/{db}",
            "/v1/transactions",
            "/v1/databases/{db}/transaction",
            "/v1/databases/{db}/queue",
        ],
    ),
    (Reach::StopsWriter, &["/v1/databases/{db}/readers"]),
    (
        Reach::OtherNodes,
        &[
            "/v1/cluster",
            "/v1/cluster/channel",
            "/v1/cluster/tunnel/{item}",
            "/v1/findings/{item}/dismiss",
            "/v1/databases/{db}/copies/{item}/verify",
            "/v1/databases/{db}/replicate",
            "/v1/databases/{db}/promote",
            "/v1/databases/{db}/resolve",
            "/v1/databases/{db}/followers/{item}/remove",
            // The node asks the decider, as it would by itself after two seconds.
            "/v1/databases/{db}/transactions/{item}/end",
        ],
    ),
];

fn reach_of(pattern: &str) -> Reach {
    let row = REACH.iter().find(|(_, patterns)| patterns.contains(&pattern));
    row.unwrap_or_else(|| panic!("{pattern}: what can it make another database or node do?")).0
}

/// Each token is its own name.
const TOKENS: [(&str, &str); 10] = [
    ("read", "main:read"),
    ("write", "main:write"),
    ("ddl", "main:ddl"),
    ("replicate", "main:replicate"),
    ("admin", "main:admin"),
    ("feed", "*:replicate"),
    ("shop", "*:write"),
    ("ops", "*:admin"),
    ("node-a", "*:replicate"),
    ("node-b", "*:replicate"),
];

/// Nodes of the preset `readers`, with the databases `main` and `other`.
struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Site {
        let site = Site(tempfile::tempdir().unwrap());
        for (name, scopes) in TOKENS {
            let grants = Grants::parse(scopes).unwrap();
            let entry = Entry { name: name.into(), grants, hash: hash_of(name), expires: None };
            TokenFile::at(&site.file("tokens")).add(&entry).unwrap();
        }
        site
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn node(&self, name: &str, token: &str, [main, other]: [&str; 2]) -> Node {
        let folder = self.0.path().display();
        let settings = format!(
            "role = '{main}'\nbacking = 'sqlite:{folder}/main.db'\n\
             [databases.other]\nrole = '{other}'\nbacking = 'sqlite:{folder}/other.db'\n\
             [auth]\nmode = 'tokens'\ntokens_file = '{folder}/tokens'\nnode_token = '{token}'\n"
        );
        Node::new(self.0.path(), name, &settings)
    }

    /// With a table `t` in both databases.
    fn writer(&self) -> Node {
        let mut node = self.node("a", "node-a", ["writer"; 2]);
        node.start();
        for database in ["main", "other"] {
            execute(&node, database, "CREATE TABLE t (id INTEGER PRIMARY KEY)");
        }
        node
    }

    /// The tag of the first epoch of `main`, which its queue and its spanning transactions show.
    fn tag(&self) -> i64 {
        let file = rusqlite::Connection::open(self.file("main.db")).unwrap();
        let first = "SELECT tag FROM _syncline_lineage ORDER BY epoch";
        file.query_row(first, [], |row| row.get(0)).unwrap()
    }
}

fn bearer(token: &str) -> String {
    format!("authorization: Bearer {token}")
}

fn execute(node: &Node, database: &str, sql: &str) {
    let line = format!("POST /{database}/v1/execute");
    insist(node.listen, &line, &bearer("ops"), &json!({"stmt": {"sql": sql}}));
}

fn status(node: &Node, database: &str) -> Json {
    let all = insist(node.admin, "GET /v1/status", &bearer("ops"), &Json::Null);
    let mut databases = all["databases"].as_array().unwrap().iter();
    databases.find(|it| it["name"] == database).unwrap().clone()
}

fn positions(node: &Node) -> [Json; 2] {
    ["main", "other"].map(|database| status(node, database)["position"].take())
}

fn post(to: SocketAddr, path: &str, token: &str, body: &[u8]) -> u16 {
    let head = format!(
        "POST {path} HTTP/1.0\r\nhost: localhost\r\n{}\r\ncontent-length: {}\r\n\r\n",
        bearer(token),
        body.len()
    );
    let mut socket = TcpStream::connect(to).unwrap();
    socket.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut line = [0; 12];
    socket.read_exact(&mut line).unwrap();
    str::from_utf8(&line[9..]).unwrap().parse().unwrap()
}

/// A phase of a spanning transaction as version 0.2.0 sends it: its number and fields, and a timeout of two seconds.
fn phase(number_and_fields: impl serde::Serialize) -> Vec<u8> {
    [postcard::to_vec(&number_and_fields).unwrap(), vec![2, 0, 0, 0, 0]].concat()
}

const NO_STEPS: u8 = 0;

fn prepare(decider: &str) -> Vec<u8> {
    phase((0u8, NO_STEPS, decider))
}

fn inquire(participant: &str, tag: i64, version: i64) -> Vec<u8> {
    phase((3u8, participant, tag, version))
}

/// Requests that name `other`, each with the route that understands it.
fn bodies_that_name_other() -> Vec<(&'static str, Vec<u8>)> {
    let part = ("other", 1i64, 1i64 << 62);
    let insert = json!([{"sql": "INSERT INTO t DEFAULT VALUES"}]);
    let both = json!({"databases": {"main": insert, "other": insert}});
    let phases = [
        prepare("other"),
        phase((1u8, NO_STEPS, vec![part], NO_STEPS)),
        phase((2u8, part)),
        phase((3u8, part)),
        phase((4u8, part, true)),
    ];
    let mut bodies = Vec::from(phases.map(|body| ("/v1/databases/{db}/transaction", body)));
    bodies.push(("/v1/transactions", both.to_string().into()));
    bodies.push(("/v1/databases/{db}/queue", b"\x01\x05other\0\x02\0\0\0\x01\x80\x80\x40".into()));
    bodies
}

#[test]
fn every_route_has_an_answer() {
    let patterns: Vec<&str> = routes().into_iter().map(|(.., pattern)| pattern).collect();
    for pattern in &patterns {
        reach_of(pattern);
    }
    for pattern in REACH.iter().flat_map(|(_, patterns)| *patterns) {
        assert!(patterns.contains(pattern), "{pattern} is no route");
    }
}

#[test]
fn no_scope_on_one_database_reaches_another() {
    let site = Site::new();
    let node = site.writer();
    let before = positions(&node);
    let posts = routes().into_iter().filter(|(_, method, _)| *method == "POST");
    for (listener, _, pattern) in posts {
        let to = if listener == "clients" { node.listen } else { node.admin };
        let path = pattern.replace("{db}?", "main").replace("{db}", "main").replace("{item}", "7");
        let reach = reach_of(pattern);
        for caller in ["read", "write", "ddl", "replicate", "admin"] {
            for (route, body) in bodies_that_name_other() {
                let status = post(to, &path, caller, &body);
                let is_refused =
                    route == pattern || (reach == Reach::OtherNodes && caller != "admin");
                assert!(status == 403 || !is_refused, "{caller} at {path}: {status} for {body:?}");
                assert!(route != pattern || reach == Reach::NamedDatabases);
            }
        }
    }
    assert_eq!(positions(&node), before);
}

#[test]
fn a_consumer_of_every_feed_records_no_decision() {
    let site = Site::new();
    let node = site.writer();
    let insert = json!([{"sql": "INSERT INTO t DEFAULT VALUES"}]);
    let both = json!({"databases": {"main": insert, "other": insert}});
    let transact = || http(node.listen, "POST /v1/transactions", &bearer("shop"), &both).0;
    assert_eq!(transact(), 200);
    let before = positions(&node);
    let ask = |body: Vec<u8>| post(node.listen, "/v1/databases/other/transaction", "feed", &body);
    assert_eq!(ask(inquire("main", site.tag(), 1 << 62)), 404);
    assert_eq!(ask(inquire(&"x".repeat(1000), 1, 1)), 404);
    assert_eq!(ask(prepare("main")), 403);
    assert_eq!(positions(&node), before);
    assert_eq!(transact(), 200);
}

/// The decider's node cannot tell the other's token from that of a consumer.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_with_a_token_of_its_own_learns_the_decision() {
    let site = Site::new();
    site.writer().stop();
    let mut a = site.node("a", "node-a", ["writer", "reader"]);
    let mut b = site.node("b", "node-b", ["reader", "writer"]);
    a.start();
    b.start();
    execute(&a, "other", "INSERT INTO t DEFAULT VALUES");
    assert_eq!(post(a.listen, "/v1/databases/main/transaction", "shop", &prepare("other")), 200);
    wait_until("it is aborted", || a.logged().contains("without its coordinator"));
    execute(&a, "main", "INSERT INTO t DEFAULT VALUES");
}

#[test]
fn the_tag_stops_the_writer_only_with_the_token_of_its_node() {
    let site = Site::new();
    let node = site.writer();
    let ahead = format!("1.1000000.{}", "0".repeat(32));
    let key = hmac::Key::new(hmac::HMAC_SHA256, &site.tag().to_be_bytes());
    let signature = hex::text(hmac::sign(&key, format!("{ahead}\n\nr").as_bytes()).as_ref());
    let report = json!({"node": "r", "position": ahead, "signature": signature, "proof": signature, "capabilities": 0x3ff});
    let send = |token| {
        post(node.listen, "/v1/databases/main/readers", token, report.to_string().as_bytes())
    };
    for consumer in ["replicate", "feed"] {
        assert_eq!(send(consumer), 204);
        // The writer's thread would have checked the report before this write.
        execute(&node, "main", "INSERT INTO t DEFAULT VALUES");
        assert_eq!(status(&node, "main")["state"], "ok");
    }
    assert_eq!(send("node-a"), 204);
    wait_until("it stops", || status(&node, "main")["state"] == "restored");
}

/// A backup is put back while the writer is down, and a new node takes it.
fn a_reader_tells_of_a_restore(site: &Site, mut reader: Node) {
    let mut writer = site.writer();
    writer.stop();
    fs::copy(site.file("main.db"), site.file("backup")).unwrap();
    writer.start();
    execute(&writer, "main", "INSERT INTO t DEFAULT VALUES");
    reader.start();
    wait_until("the reader has it", || positions(&reader) == positions(&writer));
    writer.stop();
    for suffix in ["-wal", "-shm", "-mark"] {
        let _ = fs::remove_file(site.file(&format!("main.db{suffix}")));
    }
    fs::rename(site.file("backup"), site.file("main.db")).unwrap();
    fs::remove_dir_all(writer.folder()).unwrap();
    let mut writer = site.node("a", "node-a", ["writer"; 2]);
    writer.start();
    wait_until("it stops", || status(&writer, "main")["state"] == "restored");
    let note = status(&writer, "main")["note"].take();
    assert!(note.as_str().unwrap().contains("the reader \"b\""), "{note}");
}

#[test]
fn a_reader_with_a_token_of_its_own_proves_a_restore() {
    let site = Site::new();
    a_reader_tells_of_a_restore(&site, site.node("b", "node-b", ["reader"; 2]));
}

#[test]
fn in_a_rolling_upgrade_an_old_reader_tells_of_a_restore_with_the_shared_token() {
    let site = Site::new();
    let mut reader = site.node("b", "node-a", ["reader"; 2]);
    reader.program = previous_version();
    a_reader_tells_of_a_restore(&site, reader);
}
