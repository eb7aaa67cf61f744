//! One tenant cannot take the disk, the connections or the files of the others.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::{BRIEF, assert_refused};
use crate::support::client::{Answer, run_on};
use crate::support::process::{Node, answer, ask, request};
use crate::support::program::PROGRAM;
use crate::support::socket::{Socket, execute};
use crate::support::tenants::{admin, folders_of};
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

/// Three of these fit under `max_size = '400KiB'`.
const GROW: &str = "INSERT INTO t VALUES (randomblob(110000))";

/// `rest` goes on in `[databases.main]`.
fn single(rest: &str, tenants: &[&str]) -> (Node, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "a", rest);
    node.start();
    node.wait_ready();
    tenants.iter().for_each(|name| create(&node, name));
    (node, dir)
}

fn create(node: &Node, name: &str) {
    retry(name, || {
        let _ = admin(node.admin, "PUT", &format!("/v1/databases/{name}"), &Json::Null);
        sql(node, name, "CREATE TABLE IF NOT EXISTS t (n)")
    });
}

fn sql(node: &Node, name: &str, sql: &str) -> Result<Answer, String> {
    run_on(node.listen, name, sql, &[])
}

/// Returns how many rows fitted.
fn fill(node: &Node, name: &str) -> usize {
    let rows = (0..10).take_while(|_| sql(node, name, GROW).is_ok()).count();
    assert_refused(sql(node, name, GROW), "DATABASE_FULL");
    rows
}

async fn socket(node: SocketAddr, name: &str) -> Socket {
    let mut socket =
        Socket::connect(&node.to_string(), &format!("/{name}"), "hrana3", None).await.unwrap();
    socket.say(&json!({"type": "hello", "jwt": null})).await;
    assert_eq!(socket.hear().await["type"], "hello_ok");
    socket.open(0).await;
    socket
}

/// Opens change feeds until one is refused.
fn all_feeds(node: SocketAddr, name: &str) -> Vec<TcpStream> {
    let open = |_| {
        // A full listener closes the connection without reading the request.
        let mut feed =
            ask(node, "GET", &format!("/v1/databases/{name}/changes?follow=true"), "").ok()?;
        let mut status = [0; 12];
        feed.read_exact(&mut status).ok()?;
        status.ends_with(b"200").then_some(feed)
    };
    (0..100).map_while(open).collect()
}

#[test]
fn deleting_makes_room_although_the_log_and_the_stored_responses_grow() {
    let (mut node, _dir) = single("max_size = '400KiB'\n", &[]);
    sql(&node, "main", "CREATE TABLE t (n)").unwrap();
    // A table of this name hides the one that counts pages.
    sql(&node, "main", "CREATE TABLE sizes (n)").unwrap();
    let _ = sql(&node, "main", "ALTER TABLE sizes RENAME TO dbstat");
    for round in 0..4 {
        assert_eq!(fill(&node, "main"), 3, "round {round}");
        let key = format!("Idempotency-Key: rounds, {}", round + 1);
        assert_refused(run_on(node.listen, "main", GROW, &[&key]), "DATABASE_FULL");
        run_on(node.listen, "main", "DELETE FROM t RETURNING substr(n, 1, 15000)", &[&key])
            .unwrap();
        if round == 1 {
            sql(&node, "main", "VACUUM").unwrap();
        }
    }
    fill(&node, "main");

    node.stop();
    node.start_with(&[("SYNCLINE__DATABASES__MAIN__MAX_SIZE", "50KiB".into())]);
    node.wait_ready();
    sql(&node, "main", "UPDATE t SET n = 1 WHERE rowid = 1").unwrap();
    sql(&node, "main", "DELETE FROM t WHERE rowid = 2").unwrap();
    assert_refused(sql(&node, "main", "CREATE TABLE more (n)"), "DATABASE_FULL");
    admin(node.listen, "POST", "/v1/locks/cleanup", &json!({"owner": "me"})).unwrap();
    sql(&node, "main", "DROP TABLE t").unwrap();
    sql(&node, "main", "CREATE TABLE more (n)").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn no_kind_of_write_grows_past_max_size() {
    let (node, dir) = single("[template]\nmax_size = '400KiB'\n", &["a", "full", "z"]);
    sql(&node, "full", "CREATE TABLE strict (n NOT NULL)").unwrap();
    let trigger = "CREATE TRIGGER grows AFTER DELETE ON t BEGIN INSERT INTO strict VALUES (zeroblob(300000)); END";
    sql(&node, "full", trigger).unwrap();
    assert_eq!(fill(&node, "full"), 3);
    for growth in [
        "UPDATE t SET n = zeroblob(150000)",
        "CREATE INDEX i ON t (n)",
        "INSERT OR FAIL INTO strict VALUES (zeroblob(110000)), (NULL)",
        "DELETE FROM t",
        "CREATE TABLE huge AS SELECT zeroblob(100000) FROM generate_series(1, 1000)",
        "INSERT INTO t VALUES (zeroblob(5000000))",
    ] {
        assert_refused(sql(&node, "full", growth), "DATABASE_FULL");
    }
    let files = std::fs::read_dir(&folders_of(&node, "full")[0]).unwrap().flatten();
    assert!(files.filter_map(|file| file.metadata().ok()).all(|file| file.len() < 20 << 20));

    for begin in ["BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        let mut client = socket(node.listen, "full").await;
        for statement in [begin, "INSERT INTO t VALUES (1)", GROW, "COMMIT"] {
            client.send(execute(0, statement)).await;
        }
        let answers = [client.hear().await, client.hear().await, client.hear().await];
        assert_eq!(answers[2]["error"]["code"], "DATABASE_FULL", "{answers:?}");
        assert_ne!(client.hear().await["type"], "response_ok");
    }
    // The full database prepares in one of these, and decides in the other.
    for other in ["a", "z"] {
        let parts = json!({"databases": {other: [{"sql": GROW}], "full": [{"sql": GROW}]}});
        assert_refused(admin(node.listen, "POST", "/v1/transactions", &parts), "DATABASE_FULL");
        assert_eq!(sql(&node, other, "SELECT count(*) FROM t").unwrap().numbers(), [0]);
    }
    let file = dir.path().join("large.db");
    let large = "CREATE TABLE large (n); INSERT INTO large VALUES (zeroblob(500000))";
    rusqlite::Connection::open(&file).unwrap().execute_batch(large).unwrap();
    let (file, url) = (file.to_str().unwrap(), format!("http://{}/full", node.listen));
    for command in
        [&["import", "--sqlite", file, &url][..], &["restore", file, "--into", &url, "--yes"]]
    {
        let said = Command::new(PROGRAM).args(command).output().unwrap();
        assert!(String::from_utf8_lossy(&said.stderr).contains("max_size"), "{said:?}");
    }
    let rows = "SELECT count(*) FROM t UNION ALL SELECT count(*) FROM strict";
    assert_eq!(sql(&node, "full", rows).unwrap().numbers(), [3, 0]);

    // The stored part takes as much room as its rows, and must be finished all the same.
    let most = json!([{"sql": "INSERT INTO t VALUES (randomblob(350000))"}]);
    admin(node.listen, "POST", "/v1/transactions", &json!({"databases": {"a": most, "z": most}}))
        .unwrap();
    assert_eq!([fill(&node, "a"), fill(&node, "z")], [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_a_tenant_that_floods_everything_another_is_served() {
    let limits = "[template]\nmax_size = '400KiB'\n[limits]\nconnections = 24\nstreams = 16\n\
        idle_stream = '9m'\nidle_transaction = '9m'\ntotal_transaction = '9m'\n";
    let (node, _dir) = single(limits, &["busy", "quiet"]);
    let mut quiet = socket(node.listen, "quiet").await;
    let mut busy = socket(node.listen, "busy").await;
    fill(&node, "busy");
    let on_stream = |baton: &Json, sql: &str| {
        let body = json!({"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]});
        admin(node.listen, "POST", "/busy/v2/pipeline", &body)
    };
    let begun = on_stream(&Json::Null, "BEGIN").unwrap();
    for id in 1..7 {
        busy.open(id).await;
    }
    assert_refused(busy.ask(json!({"type": "open_stream", "stream_id": 8})).await, "STREAMS_FULL");

    let lock = "/v1/databases/busy/locks/job";
    let holder = json!({"owner": "holder", "ttl": "10m"});
    let held = admin(node.listen, "POST", lock, &holder).unwrap();
    let wait = |n| {
        ask(node.listen, "POST", lock, &json!({"owner": format!("w{n}"), "wait": "5m"}).to_string())
            .unwrap()
    };
    let feeds = all_feeds(node.listen, "busy");
    assert_eq!(feeds.len(), 8);
    for n in 0..30 {
        assert!(answer(wait(n)).unwrap().1.contains("CONNECTIONS_FULL"));
    }
    admin(node.listen, "POST", lock, &holder).expect("the holder can renew");

    // Each of these has been admitted when the node asks for its body.
    let unfinished = |_| {
        let mut client = TcpStream::connect(node.listen).unwrap();
        let head = "POST /busy/v1/execute HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\nexpect: 100-continue\r\n\r\n";
        std::io::Write::write_all(&mut client, head.as_bytes()).unwrap();
        let mut status = [0; 12];
        client.read_exact(&mut status).unwrap();
        status.ends_with(b"100").then_some(client)
    };
    let requests: Vec<_> = (0..30).map_while(unfinished).collect();
    assert_eq!(requests.len(), 4);
    let committed = on_stream(&begun["baton"], "COMMIT").unwrap();
    assert_eq!(committed["results"][0]["type"], "ok");
    assert_refused(on_stream(&committed["baton"], "BEGIN"), "CONNECTIONS_FULL");
    let spanning = json!({"databases": {"busy": [{"sql": "SELECT 1"}]}});
    assert_refused(admin(node.listen, "POST", "/v1/transactions", &spanning), "CONNECTIONS_FULL");
    assert_refused(busy.run(0, "BEGIN").await, "CONNECTIONS_FULL");
    assert_eq!(busy.hear().await["close"], 1013);
    let kept_open = |_| {
        let mut client = TcpStream::connect(node.listen).unwrap();
        std::io::Write::write_all(&mut client, b"GET /busy HTTP/1.1\r\nhost: localhost\r\n\r\n")
            .unwrap();
        client.read_exact(&mut [0]).unwrap();
        client
    };
    let _idle: Vec<_> = (0..60).map(kept_open).collect();

    quiet.open(1).await;
    quiet.run(1, GROW).await.unwrap();
    sql(&node, "quiet", GROW).unwrap();
    admin(
        node.listen,
        "POST",
        "/v1/databases/quiet/locks/job",
        &json!({"owner": "me", "wait": "1s"}),
    )
    .unwrap();
    let release = format!("{lock}?token={}", held["token"].as_str().unwrap());
    admin(node.listen, "DELETE", &release, &Json::Null).unwrap();
    drop(requests);
    retry("the share is free again", || sql(&node, "busy", "SELECT 1"));
}

#[test]
fn a_lone_database_gets_all_connections_and_operators_keep_their_own() {
    for (limit, health) in [(8, false), (32, true)] {
        let (node, _dir) = single(&format!("[limits]\nconnections = {limit}\n"), &[]);
        let feeds = all_feeds(node.listen, "main");
        assert_eq!(feeds.len(), limit);
        admin(node.admin, "GET", "/v1/status", &Json::Null).unwrap();
        // The refused feed may still have the spare connection.
        wait_until("only a spare connection serves /health", || {
            matches!(request(node.listen, "GET", "/health", ""), Ok((200, _))) == health
        });
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn more_tenants_than_the_files_allow_take_turns() {
    let dir = tempfile::tempdir().unwrap();
    let script = dir.path().join("limited");
    std::fs::write(
        dir.path().join("text"),
        format!("#!/bin/sh\nulimit -n 160\nexec '{PROGRAM}' \"$@\"\n"),
    )
    .unwrap();
    // A file that this process has written may be open in another test's child, and could then not be executed.
    Command::new("cp").arg(dir.path().join("text")).arg(&script).status().unwrap();
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o700)).unwrap();
    let mut node = Node::new(dir.path(), "a", "");
    node.program = Some(script.into());
    node.start();
    node.wait_ready();
    for n in 0..10 {
        create(&node, &format!("t{n}"));
        let status = admin(node.admin, "GET", "/v1/status", &Json::Null).unwrap();
        assert!(status["placed"]["open"].as_u64().unwrap() <= 8, "{status}");
    }
    retry("the first one opens again", || sql(&node, "t0", GROW));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_node_lists_and_sorts_the_figures_of_open_and_closed_tenants() {
    let backups = tempfile::tempdir().unwrap();
    let rest = format!("{BRIEF}[limits]\nconnections = 48\n[backup]\nto = {:?}\n", backups.path());
    let voters = Voters::for_tenants(3, &rest);
    let outsider = &voters.group.nodes[0];
    voters.create(0, "a", &[1]);
    voters.create(0, "large", &[2]);
    voters.write_to(0, "large", "INSERT INTO t VALUES (randomblob(900000))");
    let list =
        |query: &str| admin(outsider.admin, "GET", &format!("/v1/databases?{query}"), &Json::Null);
    retry("the closed one has figures", || {
        let page = list("sort=size&limit=1")?;
        let first = &page["databases"][0];
        let is_right = first["state"] == "closed"
            && first["size"].as_u64() > Some(900_000)
            && first["backup_age_ms"] == 0
            && page["next"] == "1";
        is_right.then_some(()).ok_or(page.to_string())
    });
    wait_until("the command sorts", || {
        let url = format!("http://{}", outsider.admin);
        let said = Command::new(PROGRAM)
            .args(["database", "list", &url, "--sort", "size"])
            .output()
            .unwrap();
        String::from_utf8_lossy(&said.stdout)
            .lines()
            .nth(1)
            .is_some_and(|row| row.starts_with("large") && row.contains("MiB"))
    });
    wait_until("the open one is on the second page, with its writes", || {
        let _ = sql(outsider, "a", "INSERT INTO t VALUES (1)");
        let second = &list("sort=size&after=1").unwrap()["databases"][0];
        second["name"] == "a" && second["writes_per_minute"].as_u64() > Some(0)
    });
    assert_refused(list("sort=colour"), "QUERY_INVALID");

    // Relayed requests use the tenant's share at the node with the copy.
    let mut feeds = Vec::new();
    wait_until("the share is used", || {
        feeds.extend(all_feeds(outsider.listen, "a"));
        feeds.len() == 16
    });
    assert!(all_feeds(voters.group.nodes[1].listen, "a").is_empty());
    voters.write_to(0, "large", "INSERT INTO t VALUES (1)");
}

#[test]
fn a_follower_takes_commits_past_its_own_max_size() {
    let (leader, dir) = single("preset = 'leader'\nacknowledge = 'disk'\n", &[]);
    let mut follower = Node::new(
        dir.path(),
        "b",
        &format!("follow = ['http://{}']\nmax_size = '8KiB'\n", leader.listen),
    );
    follower.start();
    follower.wait_ready();
    sql(&leader, "main", "CREATE TABLE t (n)").unwrap();
    sql(&leader, "main", GROW).unwrap();
    wait_until("it has followed", || follower.position() == leader.position());
}
