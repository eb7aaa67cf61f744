//! What SQL may do with which scope, by every way in: pipelines, batches, cursors, sequences, stored texts,
//! transactions, and through a reader that forwards.

use serde_json::{Value as Json, json};
use syncline_api::{Audit, Logins, Server, Tokens, hash_of};
use syncline_base::change::hex;
use syncline_base::net::Peers;
use tokio::net::TcpStream;

use crate::support::http::{Answer, Pair, Running, SOON, ServedWriter, send, write};
use crate::support::socket::Socket;

fn tokens() -> Logins {
    let callers = [
        ("read", "main:read"),
        ("write", "main:write"),
        ("ddl", "main:ddl"),
        ("node", "*:replicate"),
    ];
    let line = |(name, scopes): (&str, &str)| {
        let hash = hex::text(&hash_of(name));
        format!("{name} {scopes} {hash}\n")
    };
    Logins::Tokens(Tokens::read(&callers.map(line).concat()).unwrap())
}

/// A writer and a reader that share their tokens; what is written comes to the reader by wake-up, for which it
/// shows its own.
async fn start() -> Pair {
    start_with(Audit::default()).await
}

async fn start_with(audit: Audit) -> Pair {
    let show = Peers::new(Some("node".into()), None);
    let build = |server: Server| server.logins(tokens()).audit(audit.clone());
    let pair = Pair::with(build, |options| options.peers = show).await;
    for sql in
        ["CREATE TABLE t (id INTEGER PRIMARY KEY, x TEXT)", "INSERT INTO t VALUES (1, 'one')"]
    {
        pair.ask(&pair.writer, "ddl", json!([execute(sql)])).await;
    }
    let [writer, reader] = &pair.databases;
    let caught_up = async {
        while reader.position() != writer.position() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, caught_up).await.expect("the reader has the table");
    pair
}

/// The file of an audit log.
struct Lines(tempfile::NamedTempFile, Audit);

impl Lines {
    /// Nodes that write into one.
    async fn start() -> (Pair, Lines) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let audit = Audit::to_file(file.path()).unwrap();
        (start_with(audit.clone()).await, Lines(file, audit))
    }

    /// How many say that `who` did this, or was not let.
    async fn of(&self, who: &str, what: &str) -> usize {
        self.1.flush().await;
        let text = std::fs::read_to_string(self.0.path()).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
        lines.filter(|line| line["who"] == who && line["what"] == what).count()
    }
}

impl Pair {
    async fn ask(&self, node: &Running, token: &str, requests: Json) -> Json {
        let answer = pipeline(node, token, &json!({"requests": requests})).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.json()["results"].clone()
    }

    /// What the table holds now, by the writer's own reading.
    async fn rows(&self) -> Json {
        let all = json!([execute("SELECT group_concat(id || x, ',') FROM t")]);
        self.ask(&self.writer, "read", all).await[0]["response"]["result"]["rows"][0][0]["value"]
            .clone()
    }
}

async fn pipeline(node: &Running, token: &str, body: &Json) -> Answer {
    let head =
        format!("POST /v2/pipeline HTTP/1.1\nhost: localhost\nauthorization: Bearer {token}");
    send(&node.client, &head, body.to_string().as_bytes()).await
}

fn execute(sql: &str) -> Json {
    json!({"type": "execute", "stmt": {"sql": sql}})
}

fn code(result: &Json) -> &str {
    result["error"]["code"].as_str().unwrap_or("ok")
}

const WRITES: &[&str] = &[
    "INSERT INTO t VALUES (2, 'two')",
    "INSERT INTO t VALUES (2, 'two') RETURNING id",
    "REPLACE INTO t VALUES (1, 'uno')",
    "UPDATE t SET x = 'uno'",
    "DELETE FROM t",
    "WITH new(id) AS (SELECT 9) INSERT INTO t SELECT id, 'nine' FROM new",
    "/* SELECT */ DELETE FROM t WHERE id = 1",
];

const SCHEMA: &[&str] = &[
    "CREATE TABLE u (id INTEGER PRIMARY KEY)",
    "CREATE TABLE u AS SELECT * FROM t",
    "CREATE INDEX i ON t (x)",
    "CREATE VIEW v AS SELECT * FROM t",
    "CREATE TRIGGER r AFTER INSERT ON t BEGIN DELETE FROM t; END",
    "CREATE VIRTUAL TABLE f USING fts5(x)",
    "ALTER TABLE t RENAME TO u",
    "ALTER TABLE t ADD COLUMN y",
    "DROP TABLE t",
    "PRAGMA user_version = 7",
    "PRAGMA application_id = 7",
    "REINDEX",
    "ANALYZE",
];

/// What no scope allows.
const BLOCKED: &[&str] = &[
    "CREATE VIRTUAL TABLE temp.u USING fts5(x)",
    "ATTACH ':memory:' AS other",
    "VACUUM INTO 'copy.db'",
    "DELETE FROM _syncline_state",
    "PRAGMA writable_schema = ON",
    // It would run ANALYZE where the authorizer does not check it.
    "SELECT * FROM pragma_optimize(65538)",
];

/// Every way in which one statement can come, and where its code is found in the answer.
fn ways(sql: &str) -> Vec<(&'static str, Json)> {
    let batch = json!({"type": "batch", "batch": {"steps": [{"stmt": {"sql": sql}}]}});
    let stored = json!([
        {"type": "store_sql", "sql_id": 1, "sql": sql},
        {"type": "execute", "stmt": {"sql_id": 1}},
    ]);
    vec![
        ("execute", json!([execute(sql)])),
        ("batch", json!([batch])),
        ("sequence", json!([{"type": "sequence", "sql": sql}])),
        ("stored", stored),
        ("in BEGIN", json!([execute("BEGIN"), execute(sql), execute("COMMIT")])),
        (
            "in BEGIN IMMEDIATE",
            json!([execute("BEGIN IMMEDIATE"), execute(sql), execute("COMMIT")]),
        ),
        ("in READONLY", json!([execute("BEGIN READONLY"), execute(sql), execute("COMMIT")])),
        ("in a savepoint", json!([execute("SAVEPOINT s"), execute(sql), execute("RELEASE s")])),
        (
            "after a read",
            json!([execute("BEGIN"), execute("SELECT * FROM t"), execute(sql), execute("COMMIT")]),
        ),
    ]
}

/// Every code in the results of a pipeline, steps of batches too.
fn codes(results: &Json) -> Vec<String> {
    let of = |result: &Json| {
        let errors =
            result["response"]["result"]["step_errors"].as_array().cloned().unwrap_or_default();
        let step = errors.iter().filter_map(|error| error["code"].as_str().map(String::from));
        let own = (code(result) != "ok").then(|| code(result).to_owned());
        own.into_iter().chain(step).collect::<Vec<_>>()
    };
    results.as_array().unwrap().iter().flat_map(of).collect()
}

async fn refused(pair: &Pair, token: &str, statements: &[&str], expected: &[&str]) {
    let (before, position) = (pair.rows().await, pair.databases[0].position());
    for (i, sql) in statements.iter().enumerate() {
        // What comes over the reader is refused by the same code, at the writer: a few are enough.
        let nodes = if i < 2 { vec![&pair.writer, &pair.reader] } else { vec![&pair.writer] };
        for (way, requests) in ways(sql) {
            for node in &nodes {
                let results = pair.ask(node, token, requests.clone()).await;
                let codes = codes(&results);
                let is_refused = codes.iter().any(|code| expected.contains(&code.as_str()));
                assert!(is_refused, "{token}: {sql} by {way}: {results}");
            }
        }
        for node in nodes {
            let text = cursor(node, token, sql).await;
            assert!(
                expected.iter().any(|code| text.contains(code)),
                "{token}: {sql} by cursor: {text}"
            );
        }
    }
    assert_eq!((pair.rows().await, pair.databases[0].position()), (before, position));
}

async fn cursor(node: &Running, token: &str, sql: &str) -> String {
    let head = format!("POST /v3/cursor HTTP/1.1\nhost: localhost\nauthorization: Bearer {token}");
    let body = json!({"batch": {"steps": [{"stmt": {"sql": sql}}]}}).to_string();
    send(&node.client, &head, body.as_bytes()).await.text().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_read_scope_changes_nothing() {
    let pair = start().await;
    refused(&pair, "read", WRITES, &["AUTH_SCOPE", "SQLITE_READONLY"]).await;
    refused(&pair, "read", SCHEMA, &["AUTH_SCOPE", "SQLITE_READONLY"]).await;
    refused(&pair, "read", BLOCKED, &["BLOCKED"]).await;
    let begun = pair.ask(&pair.writer, "read", json!([execute("BEGIN IMMEDIATE")])).await;
    assert_eq!(code(&begun[0]), "AUTH_SCOPE", "it would keep others from writing");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_read_scope_reads() {
    let pair = start().await;
    for node in [&pair.writer, &pair.reader] {
        for (way, requests) in ways("SELECT x FROM t WHERE id = 1") {
            let results = pair.ask(node, "read", requests).await;
            if way != "in BEGIN IMMEDIATE" {
                assert_eq!(codes(&results), [""; 0], "{way}: {results}");
            }
        }
        let all = json!([
            execute("PRAGMA table_info(t)"),
            execute("EXPLAIN SELECT 1"),
            execute("PRAGMA user_version")
        ]);
        let results = pair.ask(node, "read", all).await;
        assert_eq!(codes(&results), [""; 0], "{results}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_write_scope_does_not_change_the_schema() {
    let pair = start().await;
    refused(&pair, "write", SCHEMA, &["AUTH_SCOPE", "SQLITE_READONLY"]).await;
    refused(&pair, "write", BLOCKED, &["BLOCKED"]).await;
    for (node, sql) in [
        (&pair.writer, "INSERT INTO t VALUES (2, 'b')"),
        (&pair.reader, "INSERT INTO t VALUES (3, 'c')"),
    ] {
        let results = pair.ask(node, "write", json!([execute(sql)])).await;
        assert_eq!(codes(&results), [""; 0], "{results}");
    }
    assert_eq!(pair.rows().await, "1one,2b,3c");
    // The reader was woken with its own token: it has what it forwarded.
    let seen = pair.ask(&pair.reader, "read", json!([execute("SELECT count(*) FROM t")])).await;
    assert_eq!(seen[0]["response"]["result"]["rows"][0][0]["value"], "3", "{seen}");
    for sql in SCHEMA {
        let results = pair
            .ask(&pair.writer, "ddl", json!([execute("BEGIN"), execute(sql), execute("ROLLBACK")]))
            .await;
        assert_eq!(codes(&results), [""; 0], "{sql}: {results}");
    }
}

/// A stream is its caller's: neither another's token nor a token with fewer scopes goes on with it.
#[tokio::test(flavor = "multi_thread")]
async fn a_baton_is_good_for_its_caller_alone() {
    let pair = start().await;
    for node in [&pair.writer, &pair.reader] {
        let begun =
            json!({"requests": [execute("BEGIN IMMEDIATE"), execute("UPDATE t SET x = 'x'")]});
        let baton = pipeline(node, "write", &begun).await.json()["baton"].clone();
        let go_on = json!({"baton": baton, "requests": [execute("SELECT 1")]});
        for stranger in ["read", "ddl"] {
            let answer = pipeline(node, stranger, &go_on).await;
            let code = &answer.json()["results"][0]["error"]["code"];
            assert_eq!(code, "STREAM_EXPIRED", "{stranger}");
        }
        let end = json!({"baton": baton, "requests": [execute("ROLLBACK"), {"type": "close"}]});
        assert_eq!(pipeline(node, "write", &end).await.json()["results"][0]["type"], "ok");
    }
    assert_eq!(pair.rows().await, "1one");
}

/// A caller without `read` learns nothing of what is there, not by an error either.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_the_read_scope_learns_no_name() {
    let pair = start().await;
    let asked = json!({"requests": [{"type": "describe", "sql": "SELECT * FROM t"}, execute("SELECT * FROM missing")]});
    let answer = pipeline(&pair.writer, "node", &asked).await;
    assert_eq!((answer.status, answer.code().as_str()), (403, "AUTH_SCOPE"));
    assert!(
        !answer.text().contains("missing") && !answer.text().contains("id"),
        "{}",
        answer.text()
    );
}

/// What ANALYZE keeps is its own, and where the file lies is hidden from clients.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn statistics_need_ddl_and_the_path_of_the_file_is_not_told() {
    let pair = start().await;
    pair.ask(&pair.writer, "ddl", json!([execute("CREATE INDEX i ON t (x)"), execute("ANALYZE")]))
        .await;
    let statistics = [
        "UPDATE sqlite_stat1 SET stat = '9'",
        "DELETE FROM sqlite_stat1",
        "INSERT INTO sqlite_stat1 VALUES ('t', NULL, '9')",
        "INSERT INTO t SELECT 7, 'x' FROM pragma_optimize(65538)",
    ];
    for sql in statistics {
        for requests in [json!([execute(sql)]), json!([execute("BEGIN IMMEDIATE"), execute(sql)])] {
            let results = pair.ask(&pair.writer, "write", requests).await;
            let codes = codes(&results);
            assert!(codes == ["AUTH_SCOPE"] || codes == ["BLOCKED"], "{sql}: {results}");
        }
    }
    for sql in ["PRAGMA database_list", "PRAGMA main . database_list"] {
        let listed = pair.ask(&pair.writer, "read", json!([execute(sql)])).await;
        let row = &listed[0]["response"]["result"]["rows"][0];
        assert_eq!((&row[1]["value"], &row[2]["value"]), (&json!("main"), &json!("")), "{listed}");
    }
}

/// A caller that is gone before its answer is made has changed the schema all the same.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_the_schema_is_audited_after_its_client_has_left() {
    let (pair, lines) = Lines::start().await;
    let made = async |name: &str| {
        let sql = format!("SELECT count(*) FROM sqlite_schema WHERE name = '{name}'");
        let is_there = async || {
            pair.ask(&pair.writer, "read", json!([execute(&sql)])).await[0]["response"]["result"]["rows"]
                [0][0]["value"]
                == "1"
        };
        while !is_there().await {}
    };
    let before = lines.of("ddl", "schema").await;

    let slow = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c WHERE x < 100000000) \
                SELECT count(*) FROM c";
    let body = json!({"requests": [execute("CREATE TABLE gone (x)"), execute(slow)]}).to_string();
    let mut client = TcpStream::connect(&pair.writer.client).await.unwrap();
    let head = "POST /v2/pipeline HTTP/1.1\nhost: localhost\nauthorization: Bearer ddl";
    write(&mut client, head, body.as_bytes()).await;
    tokio::time::timeout(SOON, made("gone")).await.expect("the table is made");
    drop(client);

    let mut socket =
        Socket::connect(&pair.writer.client, "/", "hrana3", Some("ddl")).await.unwrap();
    socket.open(1).await;
    let batch = json!({"steps": [{"stmt": {"sql": "CREATE TABLE open (x)"}}]});
    let cursor = json!({"type": "open_cursor", "stream_id": 1, "cursor_id": 1, "batch": batch});
    socket.ask(cursor).await.unwrap();
    drop(socket);
    assert_eq!(lines.of("ddl", "schema").await, before + 2);

    for sql in ["PRAGMA user_version = 78", "PRAGMA application_id = 78", "PRAGMA user_version"] {
        pair.ask(&pair.reader, "ddl", json!([execute(sql)])).await;
    }
    assert_eq!(lines.of("ddl", "schema").await, before + 4, "what sets something");
}

/// What was done was lost where callers are not asked who they are, which is where most begin.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_the_schema_is_audited_without_authentication() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let audit = Audit::to_file(file.path()).unwrap();
    let node = ServedWriter::with(|server| server.audit(audit.clone()), |_| {}).await;
    let body = json!({"requests": [execute("CREATE TABLE t (x)")]});
    assert_eq!(pipeline(&node.running, "", &body).await.status, 200);
    assert_eq!(Lines(file, audit).of("anyone", "schema").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_denied_is_written_down_by_every_way_in() {
    let (pair, lines) = Lines::start().await;
    for (n, sql) in ["DROP TABLE t", "DELETE FROM t", "BEGIN IMMEDIATE"].iter().enumerate() {
        pair.ask(&pair.writer, "read", json!([execute(sql)])).await;
        assert_eq!(lines.of("read", "denied").await, n + 1, "{sql}");
    }
    pair.ask(&pair.writer, "write", json!([execute("DROP TABLE t")])).await;
    assert_eq!(lines.of("write", "denied").await, 1);

    let upgraded = Socket::connect(&pair.writer.client, "/", "hrana3", Some("node")).await;
    assert_eq!(upgraded.err(), Some(403));
    assert_eq!(lines.of("node", "denied").await, 1, "by the upgrade");
    let mut socket = Socket::connect(&pair.writer.client, "/", "hrana3", None).await.unwrap();
    socket.say(&json!({"type": "hello", "jwt": "node"})).await;
    assert_eq!(socket.hear().await["error"]["code"], "AUTH_SCOPE");
    assert_eq!(lines.of("node", "denied").await, 2, "by hello");
}

/// A caller learns of no other database, not even from the kind of error; and a stream stays its caller's.
#[tokio::test(flavor = "multi_thread")]
async fn a_socket_tells_no_database_and_passes_on_no_stream() {
    let pair = start().await;
    let address = &pair.writer.client;
    let missing = Socket::connect(address, "/missing", "hrana3", Some("read")).await;
    assert_eq!(missing.err(), Some(403));
    let mut socket = Socket::connect(address, "/missing", "hrana3", None).await.unwrap();
    socket.say(&json!({"type": "hello", "jwt": "read"})).await;
    assert_eq!(socket.hear().await["error"]["code"], "AUTH_SCOPE");

    let mut socket = Socket::connect(address, "/", "hrana3", Some("write")).await.unwrap();
    socket.open(1).await;
    socket.run(1, "BEGIN IMMEDIATE").await.unwrap();
    socket.run(1, "INSERT INTO t VALUES (2, 'two')").await.unwrap();
    socket.say(&json!({"type": "hello", "jwt": "read"})).await;
    assert_eq!(socket.hear().await["type"], "hello_ok");
    assert_eq!(socket.run(1, "SELECT * FROM t").await, Err("STREAM_EXPIRED".into()));
    assert_eq!(socket.run(1, "COMMIT").await, Err("STREAM_EXPIRED".into()));
    drop(socket);
    assert_eq!(pair.rows().await, "1one");
}

/// A key is its client's, and names one write.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_was_used_is_no_way_to_another_ones_answer() {
    let pair = start().await;
    let keyed = async |node: &Running, token: &str, sql: &str, argument: &str| {
        let stmt = json!({"sql": sql, "args": [{"type": "text", "value": argument}]});
        let body = json!({"requests": [{"type": "execute", "stmt": stmt}, {"type": "close"}]});
        let head = format!(
            "POST /v2/pipeline HTTP/1.1\nhost: localhost\nauthorization: Bearer {token}\n\
             idempotency-key: checkout, 1"
        );
        let answer = send(&node.client, &head, body.to_string().as_bytes()).await;
        answer.json()["results"][0].clone()
    };
    let sql = "INSERT INTO t VALUES (2, ?) RETURNING x";
    let first = keyed(&pair.writer, "write", sql, "two").await;
    assert_eq!(first["response"]["result"]["rows"][0][0]["value"], "two", "{first}");
    for node in [&pair.writer, &pair.reader] {
        let again = keyed(node, "write", sql, "two").await;
        let rows = |answer: &Json| answer["response"]["result"]["rows"].clone();
        assert_eq!(rows(&again), rows(&first), "{again}");
        for (token, sql, argument) in [
            ("ddl", sql, "two"),
            ("write", sql, "three"),
            ("write", "INSERT INTO t VALUES (3, ?) RETURNING x", "two"),
        ] {
            let refused = keyed(node, token, sql, argument).await;
            assert_eq!(code(&refused), "IDEMPOTENCY_KEY_REUSED", "{token}: {sql} {argument}");
        }
    }
    assert_eq!(pair.rows().await, "1one,2two");
}
