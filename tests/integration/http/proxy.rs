//! Nodes behind nginx: as docs/operate/deploy.md configures it, and with its defaults.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Output;

use serde_json::json;
use tokio_tungstenite::tungstenite::{self, Message};

use crate::support::nginx::Nginx;
use crate::support::process::{self, Node, execute};
use crate::support::program::{command, exit_and_text};
use crate::support::tls::{Authority, HttpsClient};
use crate::support::{repository, retry, wait_until};

/// The manual's one block in this language, with each of `changes` made.
fn from_manual(language: &str, changes: &[(&str, String)]) -> String {
    let page = fs::read_to_string(repository("docs/operate/deploy.md")).unwrap();
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    let mut block = rest.split_once("```").unwrap().0.to_owned();
    for (written, here) in changes {
        assert!(block.contains(written), "{written}: {block}");
        block = block.replace(written, here);
    }
    block
}

/// The files that the manual's configurations name.
struct Site {
    dir: tempfile::TempDir,
    authority: Authority,
    client: HttpsClient,
}

impl Site {
    fn new() -> Site {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new(dir.path(), "authority");
        authority.certify(&dir.path().join("db.example.pem"), &dir.path().join("db.example.key"));
        let mut create = command(&["token", "create", "all", "--scope", "*:admin", "--file"]);
        let token = create.arg(dir.path().join("tokens")).output().unwrap().stdout;
        let token = String::from_utf8(token).unwrap().trim().to_owned();
        let client = HttpsClient { trusted: authority.pem(), token, host: "db.example" };
        Site { dir, authority, client }
    }

    /// A node that has not started, and its proxy.
    fn node(&self, name: &str) -> Option<(Node, Nginx)> {
        let node = Node::new(self.dir.path(), name, "");
        let dir = self.dir.path().display().to_string();
        let own = format!(
            "[node]\nname = '{name}'\ndata_dir = {:?}\nadmin_listen = '{}'",
            node.folder(),
            node.admin
        );
        let listen = ("127.0.0.1:8080", node.listen.to_string());
        let config =
            from_manual("toml", &[("[node]", own), listen.clone(), ("/etc/syncline", dir.clone())]);
        fs::write(node.folder().join("syncline.toml"), config).unwrap();
        let nginx = Nginx::start(|address| {
            let own = ("listen 443", format!("listen {address}"));
            from_manual("nginx", &[own, listen, ("/etc/nginx/tls", dir)])
        })?;
        Some((node, nginx))
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let mut command = command(arguments);
        command
            .env("SYNCLINE_TOKEN", &self.client.token)
            .env("SSL_CERT_FILE", &self.authority.file);
        command.output().unwrap()
    }
}

fn wait_for_line(stream: impl Read, part: &str) {
    let mut lines = BufReader::new(stream).lines();
    assert!(lines.any(|line| line.unwrap().contains(part)), "the stream ended without {part}");
}

/// A CSV file whose rows are numbered from 1, with texts of these lengths.
fn csv(dir: &Path, lengths: impl IntoIterator<Item = usize>) -> String {
    let rows = (1..).zip(lengths).map(|(id, length)| format!("{id},{}\n", "x".repeat(length)));
    let file = dir.join("rows.csv");
    fs::write(&file, "id,note\n".to_owned() + &rows.collect::<String>()).unwrap();
    file.display().to_string()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_configuration_of_the_manual_carries_transactions_sockets_the_feed_and_large_requests() {
    let site = Site::new();
    let Some((mut node, nginx)) = site.node("a") else { return };
    node.start();
    let client = &site.client;
    retry("it is ready", || client.request(nginx.address, "GET /ready", ""));
    client.execute(nginx.address, "CREATE TABLE t (v)").unwrap();
    let mut feed =
        client.send(nginx.address, "GET /v1/databases/main/changes?follow=true", "").unwrap();
    feed.read_exact(&mut [0; 12]).unwrap();

    let mut baton = json!(null);
    for sql in ["BEGIN", "INSERT INTO t VALUES ('awaited')", "COMMIT"] {
        let body = json!({"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]});
        let answer = client.pipeline(nginx.address, &body).unwrap();
        assert!(answer["results"][0]["type"] == "ok" && answer["base_url"].is_null(), "{answer}");
        baton = answer["baton"].clone();
    }
    wait_for_line(feed, "awaited");

    let (mut socket, _) =
        tungstenite::client("ws://db.example/", client.connect(nginx.address)).unwrap();
    socket.send(Message::text(json!({"type": "hello", "jwt": client.token}).to_string())).unwrap();
    assert!(socket.read().unwrap().to_text().unwrap().contains("hello_ok"));

    let url = format!("https://{}", nginx.address);
    let imported =
        site.run(&["import", &url, "--csv", &csv(site.dir.path(), [3 << 20]), "--table", "large"]);
    assert!(imported.status.success(), "{imported:?}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_forms_through_the_configuration_of_the_manual() {
    let site = Site::new();
    let nodes: Option<Vec<_>> = ["a", "b", "c"].into_iter().map(|name| site.node(name)).collect();
    let Some(mut nodes) = nodes else { return };
    let [a, b, c] = [0, 1, 2].map(|i| nodes[i].1.address);
    for (node, _) in &mut nodes {
        node.start_with(&[
            ("SYNCLINE__CLUSTER__MEMBERS", format!("a=https://{a},b=https://{b},c=https://{c}")),
            ("SYNCLINE__CLUSTER__LEASE", "3s".into()),
            ("SYNCLINE__DATABASES__MAIN__PRESET", "quorum".into()),
            ("SYNCLINE__AUTH__NODE_TOKEN", site.client.token.clone()),
            ("SYNCLINE__TLS__CA", site.authority.file.display().to_string()),
        ]);
    }
    for (i, (node, nginx)) in nodes.iter().enumerate() {
        let admin = format!("http://{}", node.admin);
        wait_until("all is well", || site.run(&["cluster", "status", &admin]).status.success());
        site.client.execute(nginx.address, &format!("CREATE TABLE t{i} (n)")).unwrap();
    }
}

/// A node, and an nginx with its defaults: HTTP/1.0, buffers, no upgrades, and requests of at most 1 MiB.
fn behind_defaults(dir: &Path) -> Option<(Node, Nginx)> {
    let mut node = Node::new(dir, "a", "");
    let nginx = Nginx::plain(node.listen)?;
    node.start();
    node.wait_ready();
    Some((node, nginx))
}

#[test]
fn the_feed_is_not_held_back_in_the_buffers_of_a_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let Some((node, nginx)) = behind_defaults(dir.path()) else { return };
    let mut feed =
        process::ask(nginx.address, "GET", "/v1/databases/main/changes?follow=true", "").unwrap();
    feed.read_exact(&mut [0; 12]).unwrap();
    execute(node.listen, "CREATE TABLE awaited (v)", &[]).unwrap();
    wait_for_line(feed, "awaited");
}

#[test]
fn a_dropped_upgrade_is_named_to_clients_and_to_operators() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = ["a", "b", "c"].map(|name| Node::new(dir.path(), name, ""));
    let proxies: Option<Vec<_>> = nodes.iter().map(|node| Nginx::plain(node.listen)).collect();
    let Some(proxies) = proxies else { return };
    let [a, b, c] = [0, 1, 2].map(|i| proxies[i].address);
    for node in &mut nodes {
        node.start_with(&[(
            "SYNCLINE__CLUSTER__MEMBERS",
            format!("a=http://{a},b=http://{b},c=http://{c}"),
        )]);
    }
    retry("the status names the cause", || {
        let (_, said) =
            exit_and_text(&["cluster", "status", &format!("http://{}", nodes[0].admin)]);
        if said.contains("without its Upgrade header") { Ok(()) } else { Err(said) }
    });
    let stream = std::net::TcpStream::connect(a).unwrap();
    let refusal = tungstenite::client("ws://localhost/", stream).unwrap_err();
    assert!(refusal.to_string().contains("400"), "{refusal}");
    let (status, said) =
        process::request(nodes[0].listen, "GET", "/v1/cluster/channel", "").unwrap();
    assert!(status == 405 && said.contains("takes a WebSocket upgrade, not GET"), "{said}");
}

fn import(server: SocketAddr, file: &str) -> (i32, String) {
    exit_and_text(&["import", &format!("http://{server}"), "--csv", file, "--table", "t"])
}

/// Each of the rows 1 to `rows` is there once, in order.
fn assert_rows(node: &Node, rows: usize) {
    let result = execute(node.listen, "SELECT count(*), sum(id = rowid) FROM t", &[]).unwrap();
    for cell in result["rows"][0].as_array().unwrap() {
        assert_eq!(cell["value"], rows.to_string());
    }
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn an_import_shrinks_its_batches_for_a_proxy_and_goes_on_behind_a_row_that_is_too_large() {
    let dir = tempfile::tempdir().unwrap();
    let Some((node, nginx)) = behind_defaults(dir.path()) else { return };
    let file = csv(dir.path(), [vec![1100; 3000], vec![1_500_000], vec![10; 99]].concat());
    let (code, said) = import(nginx.address, &file);
    assert!(
        code == 2 && said.contains("BODY_TOO_LARGE") && said.contains("after 3000 rows"),
        "{said}"
    );
    assert_rows(&node, 3000);
    assert_eq!(import(node.listen, &file).0, 0);
    assert_rows(&node, 3100);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_import_shrinks_its_batches_for_the_limit_of_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "a", "[limits]\nrequest = '64KiB'");
    node.start();
    node.wait_ready();
    let (code, said) = import(node.listen, &csv(dir.path(), [1000; 5000]));
    assert_eq!(code, 0, "{said}");
    assert_rows(&node, 5000);
    let (_, metrics) = process::request(node.admin, "GET", "/metrics", "").unwrap();
    let series = "syncline_http_refused_total{code=\"BODY_TOO_LARGE\"} ";
    let refused = metrics.lines().find_map(|line| line.strip_prefix(series)).unwrap();
    assert!(refused.parse::<u32>().unwrap() < 25, "{refused} requests were sent in vain");
}

#[test]
fn a_node_that_is_away_behind_its_proxy_is_not_taken_for_a_wrong_address() {
    let dir = tempfile::tempdir().unwrap();
    let Some((mut node, nginx)) = behind_defaults(dir.path()) else { return };
    node.kill();
    let url = format!("http://{}", nginx.address);
    let (_, said) = exit_and_text(&["diff", &url, &url]);
    assert!(said.contains("GATEWAY_LOST") && said.contains("502"), "{said}");
    let (_, said) = exit_and_text(&["shell", &url, "-c", "SELECT 1"]);
    assert!(said.contains("a proxy got no answer"), "{said}");
}

#[test]
fn a_forwarded_write_that_a_proxy_cannot_pass_on_gets_an_error_of_the_node() {
    let site = crate::support::peers::Site::new();
    let mut leader = site.leader("");
    let Some(nginx) = Nginx::plain(leader.listen) else { return };
    let follower = site.follower("b", &leader, &format!("writer = 'http://{}'", nginx.address));
    leader.wait_counted(1);
    assert_eq!(follower.write(1, "").code, "");
    leader.kill();
    assert_eq!(follower.write(2, "").code, "OUTCOME_UNKNOWN");
}
