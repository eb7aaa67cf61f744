//! Logins at a running node: signed tokens, tokens of a file, and guessed ones.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde_json::{Value as Json, json};

use crate::support::process::Node;
use crate::support::program::PROGRAM;
use crate::support::wait_until;

const SECRET: &str = "a secret of at least 32 bytes, for tests";

/// A writer that asks who comes.
fn node(dir: &Path, auth: &str) -> Node {
    let database = format!("role = \"writer\"\nbacking = \"sqlite:main.db\"\n[auth]\n{auth}\n");
    let mut node = Node::new(dir, "a", &database);
    node.start_with(&[("SYNCLINE__NODE__AUDIT_LOG", audit_of(dir).display().to_string())]);
    wait_until("it serves", || node.logged().contains("node a serves http"));
    node
}

fn audit_of(dir: &Path) -> PathBuf {
    dir.join("audit.jsonl")
}

/// One request: its status, its head and its body.
fn ask(node: SocketAddr, method: &str, path: &str, token: &str, body: &str) -> (u16, String) {
    let Ok(mut stream) = TcpStream::connect(node) else { return (0, String::new()) };
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let shown = if token.is_empty() {
        "x-none: 1".into()
    } else {
        format!("authorization: Bearer {token}")
    };
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: {node}\r\nconnection: close\r\n{shown}\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), body.as_bytes()].concat()).unwrap();
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer);
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    (status, answer)
}

fn get(node: SocketAddr, path: &str, token: &str) -> (u16, String) {
    ask(node, "GET", path, token, "")
}

/// Runs SQL: `ok`, or the code of its error, or the status of the whole.
fn sql(node: SocketAddr, token: &str, sql: &str) -> String {
    let body = json!({"requests": [{"type": "execute", "stmt": {"sql": sql}}, {"type": "close"}]});
    let (status, answer) = ask(node, "POST", "/v3/pipeline", token, &body.to_string());
    if status != 200 {
        return status.to_string();
    }
    let body: Json = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
    let result = &body["results"][0];
    match result["type"].as_str() {
        Some("ok") => "ok".into(),
        _ => result["error"]["code"].as_str().unwrap().to_owned(),
    }
}

fn signed(head: &Json, claims: &Json, secret: &str) -> String {
    let part = |json: &Json| URL_SAFE_NO_PAD.encode(json.to_string());
    let text = format!("{}.{}", part(head), part(claims));
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, text.as_bytes()));
    format!("{text}.{signature}")
}

#[test]
fn a_signed_token_must_be_younger_than_the_last_tenant_of_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let auth = format!("mode = \"jwt\"\njwt_algorithm = \"HS256\"\njwt_key = {SECRET:?}");
    let node = node(dir.path(), &auth);
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let token = |scopes: &str, iat: Option<u64>| {
        let claims = json!({"sub": "web", "scopes": scopes, "exp": now() + 3600, "iat": iat});
        signed(&json!({"alg": "HS256"}), &claims, SECRET)
    };
    let change =
        |method| ask(node.admin, method, "/v1/databases/acme", &token("*:admin", None), "").0;
    let read = |iat| get(node.listen, "/v1/databases/acme/snapshot", &token("acme:feed", iat)).0;

    assert_eq!(change("PUT"), 201);
    let before = Some(now());
    assert_eq!([read(before), read(None)], [200, 200]);
    assert_eq!([change("DELETE"), change("PUT")], [200, 201]);
    assert_eq!([read(Some(now())), read(before), read(None)], [200, 403, 403]);
}

#[test]
fn signed_tokens_come_in_with_their_scopes_and_nothing_else_does() {
    let dir = tempfile::tempdir().unwrap();
    let auth = format!("mode = \"jwt\"\njwt_algorithm = \"HS256\"\njwt_key = {SECRET:?}");
    let node = node(dir.path(), &auth);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let head = json!({"alg": "HS256", "typ": "JWT"});
    let claims = |scopes: &str, exp: u64| json!({"sub": "web", "scopes": scopes, "exp": exp});
    let good = |scopes: &str| signed(&head, &claims(scopes, now + 3600), SECRET);

    assert_eq!(sql(node.listen, &good("main:ddl"), "CREATE TABLE t (n)"), "ok");
    assert_eq!(sql(node.listen, &good("main:write"), "INSERT INTO t VALUES (1)"), "ok");
    assert_eq!(sql(node.listen, &good("main:read"), "SELECT * FROM t"), "ok");
    assert_eq!(sql(node.listen, &good("main:read"), "DELETE FROM t"), "AUTH_SCOPE");
    assert_eq!(sql(node.listen, &good("main:write"), "DROP TABLE t"), "AUTH_SCOPE");
    assert_eq!(sql(node.listen, &good("other:ddl"), "SELECT 1"), "403");

    let none = json!({"alg": "none"});
    for (what, token) in [
        ("expired", signed(&head, &claims("main:ddl", now - 3600), SECRET)),
        ("without an end", signed(&head, &json!({"sub": "web", "scopes": "main:ddl"}), SECRET)),
        ("of another secret", signed(&head, &claims("main:ddl", now + 3600), "another")),
        ("without a signature", signed(&none, &claims("main:ddl", now + 3600), SECRET)),
        ("cut", good("main:ddl").rsplit_once('.').unwrap().0.to_owned()),
    ] {
        assert_eq!(sql(node.listen, &token, "SELECT 1"), "401", "{what}");
    }
}

#[test]
fn who_guesses_is_told_to_wait_and_a_right_token_comes_in_all_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, token) = tokens(dir.path());
    let node = node(dir.path(), &format!("mode = \"tokens\"\ntokens_file = {tokens:?}"));
    let statuses: Vec<u16> =
        (0..12).map(|n| get(node.listen, "/version", &format!("guess-{n}")).0).collect();
    assert!(statuses[..10].iter().all(|status| *status == 401), "{statuses:?}");
    assert!(statuses[10..].iter().all(|status| *status == 429), "{statuses:?}");
    let (_, answer) = get(node.listen, "/version", "guess");
    assert!(answer.to_ascii_lowercase().contains("retry-after: "), "{answer}");
    assert_eq!(get(node.listen, "/version", &token).0, 200);
    assert_eq!(get(node.listen, "/version", "").0, 401, "who shows nothing guesses nothing");
}

/// A file of tokens, and the token in it.
fn tokens(dir: &Path) -> (String, String) {
    let file = dir.join("tokens").display().to_string();
    let create = ["token", "create", "ops", "--scope", "*:admin", "--file", &file];
    let output = Command::new(PROGRAM).args(create).output().unwrap();
    assert!(output.status.success());
    (file, String::from_utf8(output.stdout).unwrap().trim().to_owned())
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn running_requests_end_with_their_token() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, token) = tokens(dir.path());
    let node = node(
        dir.path(),
        &format!("mode = \"tokens\"\ntokens_file = {tokens:?}\n[limits]\nstatement = \"10m\""),
    );
    let lock = "/v1/databases/main/locks/job";
    assert_eq!(ask(node.listen, "POST", lock, &token, r#"{"owner": "a", "ttl": "10m"}"#).0, 200);
    let endless = json!({"sql": "WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"});
    let steps = json!([{"stmt": {"sql": "SELECT hex(zeroblob(20000))"}}, {"stmt": endless}]);
    let requests = [
        (lock, json!({"owner": "b", "wait": "10m"}), "\"code\":\"AUTH_REQUIRED"),
        ("/v3/cursor", json!({"batch": {"steps": steps}}), "\"code\":\"AUTH_REQUIRED"),
        ("/v1/execute", json!({"stmt": endless}), "may have written: AUTH_REQUIRED"),
    ];
    std::thread::scope(|scope| {
        for (path, body, expected) in &requests {
            let (address, token) = (node.listen, &token);
            scope.spawn(move || {
                let (_, answer) = ask(address, "POST", path, token, &body.to_string());
                assert!(answer.contains(expected), "{path}: {}", answer.replace("00", ""));
            });
        }
        std::thread::sleep(Duration::from_secs(2));
        let revoke = ["token", "revoke", "ops", "--file", &tokens];
        assert!(Command::new(PROGRAM).args(revoke).status().unwrap().success());
    });
}

/// A token that was taken back is refused again and again: no reason to go on asking, nor to call the node away.
#[test]
fn a_watch_ends_with_its_token() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, token) = tokens(dir.path());
    let node = node(dir.path(), &format!("mode = \"tokens\"\ntokens_file = {tokens:?}"));
    let mut watch = Command::new(PROGRAM)
        .args(["status", &format!("http://{}", node.admin), "--watch", "--json"])
        .env("SYNCLINE_TOKEN", &token)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut out = BufReader::new(watch.stdout.take().unwrap());
    let mut first = String::new();
    out.read_line(&mut first).unwrap();
    assert!(first.contains("\"type\":\"status\""), "{first}");
    let revoke = ["token", "revoke", "ops", "--file", &tokens];
    let revoked = Command::new(PROGRAM).args(revoke).status().unwrap();
    assert!(revoked.success());
    let mut rest = String::new();
    out.read_to_string(&mut rest).unwrap();
    let output = watch.wait_with_output().unwrap();
    let err = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{rest}{err}");
    assert!(err.contains("AUTH_REQUIRED") && !rest.contains("unreachable"), "{rest}{err}");
}

#[test]
fn what_is_made_of_tokens_can_be_used() {
    let dir = tempfile::tempdir().unwrap();
    let (file, _) = tokens(dir.path());
    let token = |arguments: &[&str]| {
        let arguments = [&["token"], arguments, &["--file", &file]].concat();
        let output = Command::new(PROGRAM).args(arguments).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout) + &text(&output.stderr))
    };
    for (scope, expires, says) in [
        ("main:read", "2020-01-01", "TOKEN_EXPIRED"),
        ("main:foo", "30d", "the scopes are read, write"),
        ("main", "30d", "names no database"),
    ] {
        let (code, said) = token(&["create", "x", "--scope", scope, "--expires", expires]);
        assert_eq!(code, Some(2), "{said}");
        assert!(said.contains(says), "{said}");
    }
    let (_, listed) = token(&["list", "--json"]);
    let line: Json = serde_json::from_str(listed.trim()).expect("one token");
    assert_eq!((&line["type"], &line["name"]), (&"token".into(), &"ops".into()));
}

#[test]
fn the_audit_log_has_what_matters_and_a_token_that_was_taken_back_is_out() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, token) = tokens(dir.path());
    let mut node = node(dir.path(), &format!("mode = \"tokens\"\ntokens_file = {tokens:?}"));
    assert_eq!(sql(node.listen, &token, "CREATE TABLE t (n)"), "ok");
    assert_eq!(get(node.listen, "/version", "a-guess").0, 401);
    let path = "/v1/databases/main/verify";
    assert_eq!(ask(node.admin, "POST", path, &token, "{}").0, 200);

    let revoke = ["token", "revoke", "ops", "--file", &tokens];
    assert!(Command::new(PROGRAM).args(revoke).status().unwrap().success());
    wait_until("the token is out", || get(node.listen, "/version", &token).0 == 401);
    node.signal(libc::SIGTERM);
    assert_eq!(node.wait_ended(), 0, "{}", node.logged());

    let logged = node.logged();
    assert!(logged.contains("WARN audit: a login failed"), "{logged}");
    assert!(logged.contains("INFO audit: SQL changed the schema"), "{logged}");

    let audit = audit_of(dir.path());
    let text = std::fs::read_to_string(&audit).unwrap();
    let lines: Vec<Json> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let has = |who: &str, what: &str, outcome: &str| {
        lines.iter().any(|line| {
            (&line["who"], &line["what"], &line["outcome"])
                == (&json!(who), &json!(what), &json!(outcome))
        })
    };
    assert!(has("ops", "schema", "ok"), "{text}");
    assert!(has("ops", "verify", "ok"), "{text}");
    assert!(has("nobody", "login", "AUTH_REQUIRED"), "{text}");
    assert!(lines.iter().any(|line| line["who"] == "node" && line["what"] == "tokens"), "{text}");
    assert!(!text.contains(&token) && !text.contains("a-guess"), "{text}");
    assert_eq!(std::fs::metadata(&audit).unwrap().permissions().mode() & 0o777, 0o600);
}

/// The client has disconnected; what was asked for is done all the same.
#[test]
fn a_decision_is_written_down_though_its_client_went_away() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, token) = tokens(dir.path());
    let node = node(dir.path(), &format!("mode = \"tokens\"\ntokens_file = {tokens:?}"));
    assert_eq!(sql(node.listen, &token, "CREATE TABLE t (id INTEGER PRIMARY KEY)"), "ok");
    let backing = rusqlite::Connection::open(dir.path().join("a/main.db")).unwrap();
    backing.execute_batch("INSERT INTO t VALUES (7); BEGIN IMMEDIATE").unwrap();

    let body = r#"{"mode": "adopt"}"#;
    let head = format!(
        "POST /v1/databases/main/verify HTTP/1.1\r\nhost: {}\r\nauthorization: Bearer {token}\r\ncontent-length: {}",
        node.admin,
        body.len()
    );
    let mut client = TcpStream::connect(node.admin).unwrap();
    client.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    // It is under way, and waits for the file.
    std::thread::sleep(Duration::from_millis(500));
    drop(client);
    std::thread::sleep(Duration::from_millis(200));
    let audited = || std::fs::read_to_string(audit_of(dir.path())).unwrap();
    assert!(!audited().contains("\"verify\""), "{}", audited());
    backing.execute_batch("ROLLBACK").unwrap();
    wait_until("it is written down", || audited().contains("\"verify\""));
    assert!(audited().lines().any(|l| l.contains("\"verify\"") && l.contains("\"ok\"")));
}
