//! Commands that take their token, their trust and the admin address from `SYNCLINE_DIR`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::support::init::Operator;
use crate::support::ports::Ports;

/// Starts a single node from `folder`, and returns its client address.
fn start(operator: &mut Operator, folder: &str, ports: &Ports) -> String {
    let url = format!("https://{}", ports.address(1));
    operator.succeeds(&format!("syncline init --node a={url} --out {folder}"));
    operator.serve(&format!("syncline serve -c {folder}/a"));
    operator.waits_for(&format!("SYNCLINE_DIR={folder} syncline health {url} --role writer"), "ok");
    url
}

#[test]
fn every_kind_of_command_needs_only_the_folder() {
    let ports = Ports::reserve(2);
    let mut operator = Operator::new();
    let url = start(&mut operator, "prod", &ports);
    operator.follow("export SYNCLINE_DIR=prod");
    for command in [
        "shell URL -c 'CREATE TABLE t (n INTEGER PRIMARY KEY); INSERT INTO t VALUES (1)'",
        "status URL",
        "verify URL/main",
        "held list URL",
        "lock URL nightly -- true",
        "export URL --to copy.db",
        "diff URL copy.db",
        "backup URL --to backup",
        "restore backup --into URL --dry-run",
    ] {
        operator.succeeds(&format!("syncline {}", command.replace("URL", &url)));
    }

    // The environment's token outranks the folder's.
    operator.succeeds("syncline token create viewer --scope main:read > viewer.token");
    let viewer = "SYNCLINE_TOKEN_FILE=viewer.token syncline";
    operator.waits_for(&format!("{viewer} status {url}"), "main");
    operator.is_refused(&format!("{viewer} verify {url}"), "AUTH_SCOPE");
    operator.is_refused(&format!("SYNCLINE_DIR=prod/a syncline status {url}"), "INIT_FOLDER");
}

#[test]
fn without_the_folder_a_node_says_that_this_is_its_client_address() {
    let ports = Ports::reserve(2);
    let mut operator = Operator::new();
    let url = start(&mut operator, "prod", &ports);
    operator.follow("export SYNCLINE_TOKEN_FILE=prod/admin.token SSL_CERT_FILE=prod/ca.pem");
    for command in ["status", "cluster status", "promote", "verify"] {
        let text = operator.is_refused(&format!("syncline {command} {url}"), "NOT_FOUND");
        assert!(text.contains("this is the node's client address"), "{text}");
    }
}

#[test]
fn the_token_is_not_sent_without_tls() {
    let operator = Operator::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    operator.succeeds(&format!("syncline init --node a=https://{address} --out prod"));
    let server = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let lines = BufReader::new(&socket).lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        socket.write_all(b"HTTP/1.0 200 OK\r\n\r\n{}").unwrap();
        head.join("\n")
    });
    operator.succeeds(&format!("SYNCLINE_DIR=prod syncline health http://{address}"));
    let head = server.join().unwrap();
    assert!(head.starts_with("GET /health") && !head.contains("slt_"), "{head}");
}

/// The other node would even accept the token, and the system trusts its authority.
#[test]
fn the_token_is_not_sent_to_a_server_of_another_authority() {
    let ports = Ports::reserve(2);
    let mut operator = Operator::new();
    let other = start(&mut operator, "other", &ports);
    operator.succeeds(&format!("syncline init --node a={other} --out prod"));
    operator.succeeds("cp other/admin.token prod/admin.token");
    operator.follow("export SYNCLINE_DIR=prod SSL_CERT_FILE=other/ca.pem");
    for command in ["status URL", "export URL --to copy.db", "diff URL URL"] {
        let (code, text) = operator.run(&format!("syncline {}", command.replace("URL", &other)));
        assert!(code == 2 && text.contains("certificate"), "{command}: {text}");
    }
    let (code, text) = operator.run(&format!("syncline diff '{other}?ca=other/ca.pem' {other}"));
    assert!(code == 2 && text.contains("token"), "{text}");
}
