//! Requests as a whole, fact by fact: who is refused how, which streams there are and where they go on, which
//! versions are spoken, and what drivers and ORMs ask on their way.

use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::{HttpLimits, Logins, Server, Tokens, hash_of};
use syncline_base::change::hex;

use crate::support::http::{ServedWriter, send};
use crate::support::pipeline::{execute, row, taken_apart};

/// A stored text is its stream's over HTTP.
#[tokio::test(flavor = "multi_thread")]
async fn another_stream_has_other_texts() {
    let node = ServedWriter::start().await;
    let store = |sql: &str| json!({"type": "store_sql", "sql_id": 1, "sql": sql});
    let stored = json!({"type": "execute", "stmt": {"sql_id": 1}});
    let body = json!({"requests": [store("SELECT 'mine'")]});
    let open = node.post("/v2/pipeline", "", &body).await.json();
    let others = node.results(json!([stored, store("SELECT 'other'"), stored])).await;
    assert_eq!(taken_apart(&others[0]).unwrap_err(), "SQL_NOT_STORED");
    assert_eq!(row(&taken_apart(&others[2]).unwrap()), [json!("other")]);
    let again = json!({"baton": open["baton"], "requests": [stored, store("SELECT 2")]});
    let again = node.post("/v2/pipeline", "", &again).await.json()["results"].clone();
    assert_eq!(row(&taken_apart(&again[0]).unwrap()), [json!("mine")]);
    assert_eq!(taken_apart(&again[1]).unwrap_err(), "SQL_STORE_TWICE");
}

/// What is wrong with a request as a whole: nothing of it runs, and the body says `error`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_refused_request_has_its_status_and_its_code() {
    let line = |name: &str, scope: &str| format!("{name} {scope} {}\n", hex::text(&hash_of(name)));
    let tokens = Tokens::read(&(line("all", "main:ddl") + &line("other", "orders:read"))).unwrap();
    let limits = HttpLimits { body_timeout: Duration::from_millis(200), ..HttpLimits::default() };
    let build = |server: Server| server.logins(Logins::Tokens(tokens)).limits(limits);
    let node = ServedWriter::with(build, |_| {}).await;
    let create = || execute("CREATE TABLE t (a)");
    let (pipeline, cursor) = ("/v2/pipeline", "/v3/cursor");
    let as_all = "authorization: Bearer all";
    let unknown = json!({"baton": "0".repeat(32), "requests": [create()]});
    let step = json!({"stmt": {"sql": "SELECT 1"}, "condition": {"type": "not", "cond": {"type": "ok", "step": 0}}});
    let about_later = json!({"type": "batch", "batch": {"steps": [step]}});
    for (path, headers, body, status, code) in [
        (
            pipeline,
            as_all,
            json!({"requests": [{"type": "close"}, create()]}),
            400,
            "CLOSE_NOT_LAST",
        ),
        (pipeline, as_all, json!({"requests": [create(), {"type": "dance"}]}), 400, "JSON_INVALID"),
        (pipeline, as_all, json!({}), 400, "JSON_INVALID"),
        (cursor, as_all, json!({"requests": [create()]}), 400, "JSON_INVALID"),
        (pipeline, as_all, json!({"requests": [create(), about_later]}), 400, "CONDITION_INVALID"),
        (pipeline, "", json!({"requests": [create()]}), 401, "AUTH_REQUIRED"),
        (cursor, "authorization: Bearer none", json!({}), 401, "AUTH_REQUIRED"),
        (
            pipeline,
            "authorization: Bearer other",
            json!({"requests": [create()]}),
            403,
            "AUTH_SCOPE",
        ),
        (pipeline, as_all, unknown, 404, "STREAM_EXPIRED"),
        ("/orders/v2/pipeline", "authorization: Bearer other", json!({}), 404, "DATABASE_UNKNOWN"),
        ("/v3-protobuf/pipeline", as_all, json!({}), 404, "NOT_FOUND"),
    ] {
        let answer = node.post(path, headers, &body).await;
        let body = answer.json();
        let error = &body["error"];
        // Where the libSQL clients look.
        assert_eq!(body["code"], error["code"]);
        assert!(body["message"].as_str().unwrap().starts_with(error["message"].as_str().unwrap()));
        assert_eq!(
            (answer.status, error["code"].as_str()),
            (status, Some(code)),
            "{path}: {}",
            answer.text()
        );
        assert!(error["message"].as_str().is_some_and(|words| words.len() > 10), "{error}");
    }
    let stranger = node.post_as("evil.example", pipeline, as_all, &json!({})).await;
    assert_eq!((stranger.status, stranger.code().as_str()), (421, "HOST_REFUSED"));
    let head = format!("POST {pipeline} HTTP/1.1\nhost: localhost\n{as_all}\ncontent-length: 9");
    let slow = send(&node.running.client, &head, b"").await;
    assert_eq!((slow.status, slow.code().as_str()), (408, "BODY_TIMEOUT"));
    let count = json!({"requests": [{"type": "execute", "stmt": {"sql": "SELECT count(*) FROM sqlite_schema"}}]});
    let tables = node.post(pipeline, as_all, &count).await.json()["results"][0].clone();
    assert_eq!(row(&taken_apart(&tables).unwrap()), [json!("0")], "something has run");
}

/// A request of the other form is an error of its own: the others run.
#[tokio::test(flavor = "multi_thread")]
async fn requests_of_the_websocket_are_errors_of_their_own() {
    let node = ServedWriter::start().await;
    let batch = || json!({"steps": []});
    let requests = json!([
        {"type": "open_stream", "stream_id": 1},
        {"type": "close_stream", "stream_id": 1},
        {"type": "open_cursor", "stream_id": 1, "cursor_id": 1, "batch": batch()},
        {"type": "fetch_cursor", "cursor_id": 1, "max_count": 1},
        {"type": "close_cursor", "cursor_id": 1},
        {"type": "execute"},
        {"type": "batch"},
        {"type": "store_sql", "sql": "SELECT 1"},
        {"type": "close_sql"},
    ]);
    let count = requests.as_array().unwrap().len();
    let results = node.results(requests).await;
    for i in 0..count {
        assert_eq!(taken_apart(&results[i]).unwrap_err(), "REQUEST_INVALID", "{results}");
    }
}

/// Version 2 says 404 when a stream outside a transaction is gone; the clients of version 3 drop their baton only if an answer has none.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_stream_is_told_in_the_words_of_each_version() {
    let node = ServedWriter::start().await;
    assert_eq!(HttpLimits::default().stream_idle, Duration::from_secs(10));
    let body = json!({"baton": "0".repeat(32), "requests": [{"type": "get_autocommit"}, {"type": "close"}]});
    let second = node.post("/v2/pipeline", "", &body).await;
    assert_eq!((second.status, second.code().as_str()), (404, "STREAM_EXPIRED"));
    let third = node.post("/main/v3/pipeline", "", &body).await;
    let told = third.json();
    assert_eq!((third.status, &told["baton"], &told["base_url"]), (200, &Json::Null, &Json::Null));
    let codes: Vec<_> = told["results"].as_array().unwrap().iter().map(taken_apart).collect();
    assert_eq!(codes, [Err("STREAM_EXPIRED".to_owned()), Err("STREAM_EXPIRED".to_owned())]);
}

/// Only a client that came by another name than the node's own is told where to go on, and only while there is
/// something to go on with.
#[tokio::test(flavor = "multi_thread")]
async fn the_rest_of_a_stream_goes_to_this_node() {
    let node =
        ServedWriter::with(|server| server.hosts(vec!["balancer.example".into()]), |_| {}).await;
    let own = format!("http://{}", node.running.client);
    let there = json!(format!("{own}/main/"));
    let select = || execute("SELECT 1");
    for (host, last, base_url) in [
        ("balancer.example", select(), &there),
        ("balancer.example", json!({"type": "close"}), &Json::Null),
        (&node.running.client, select(), &Json::Null),
        ("localhost", select(), &Json::Null),
    ] {
        let answer = node
            .post_as(host, "/v2/pipeline", "", &json!({"requests": [select(), last]}))
            .await
            .json();
        assert_eq!(
            (&answer["base_url"], answer["baton"].is_null()),
            (base_url, last["type"] == "close"),
            "{host}"
        );
        let batch = json!({"batch": {"steps": [{"stmt": {"sql": "SELECT 1"}}]}});
        let cursor = node.post_as(host, "/v3/cursor", "", &batch).await;
        let first: Json = serde_json::from_str(cursor.text().lines().next().unwrap()).unwrap();
        let expected = if host == "balancer.example" { &there } else { &Json::Null };
        assert_eq!((&first["base_url"], first["baton"].is_string()), (expected, true), "{host}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_finds_out_which_versions_are_spoken() {
    let node = ServedWriter::start().await;
    for (path, status) in [
        ("/v2", 200),
        ("/v3", 200),
        ("/main/v2", 200),
        ("/main/v3", 200),
        ("/missing/v3", 404),
        ("/health", 200),
        ("/version", 200),
        // Were it found, clients would speak so.
        ("/v3-protobuf", 404),
        ("/main/v3-protobuf", 404),
    ] {
        let head = format!("GET {path} HTTP/1.1\nhost: localhost");
        assert_eq!(send(&node.running.client, &head, b"").await.status, status, "{path}");
    }
}

/// What ORMs read to find out what there is; nothing of ours is among it.
#[tokio::test(flavor = "multi_thread")]
async fn orms_see_the_schema_and_nothing_of_ours() {
    let node = ServedWriter::start().await;
    let requests = [
        "PRAGMA foreign_keys = OFF",
        "BEGIN",
        "CREATE TABLE main.p (id INTEGER PRIMARY KEY AUTOINCREMENT, a TEXT, g AS (a || '!'))",
        "CREATE TABLE main.c (id INTEGER PRIMARY KEY, p INTEGER REFERENCES p (id) ON DELETE CASCADE)",
        "CREATE UNIQUE INDEX main.by_a ON p (a)",
        "INSERT INTO main.p (a) VALUES ('x')",
        "INSERT INTO main.c (p) VALUES (1), (7)",
        "ALTER TABLE main.p RENAME TO parents",
        "COMMIT",
        "PRAGMA foreign_keys = ON",
    ];
    let requests: Json =
        requests.iter().map(|sql| json!({"type": "execute", "stmt": {"sql": sql}})).collect();
    for result in node.results(requests).await.as_array().unwrap() {
        taken_apart(result).unwrap_or_else(|code| panic!("{code}: {result}"));
    }
    for (sql, column, expected) in [
        ("PRAGMA table_info(parents)", 1, "id a"),
        ("PRAGMA main.table_info('parents')", 1, "id a"),
        ("PRAGMA table_xinfo(parents)", 1, "id a g"),
        ("PRAGMA index_list(parents)", 1, "by_a"),
        ("PRAGMA index_info(by_a)", 2, "a"),
        ("PRAGMA index_xinfo(by_a)", 2, "a null"),
        ("PRAGMA foreign_key_list(c)", 2, "parents"),
        ("PRAGMA foreign_key_check", 0, "c"),
        ("PRAGMA foreign_key_check(c)", 1, "2"),
        ("PRAGMA foreign_keys", 0, "1"),
        ("SELECT name FROM sqlite_master ORDER BY name", 0, "by_a c parents sqlite_sequence"),
        (
            "SELECT name FROM main.sqlite_schema WHERE type = 'table' ORDER BY 1",
            0,
            "c parents sqlite_sequence",
        ),
        (
            "SELECT name FROM pragma_table_list WHERE schema = 'main' ORDER BY 1",
            0,
            "c parents sqlite_schema sqlite_sequence",
        ),
        (
            "SELECT m.name FROM sqlite_master m, pragma_table_info(m.name) p WHERE p.name = 'id' ORDER BY 1",
            0,
            "c parents",
        ),
        ("SELECT seq FROM sqlite_sequence", 0, "1"),
    ] {
        let rows = node.run(sql).await["rows"].clone();
        let plain = |row: &Json| row[column]["value"].as_str().unwrap_or("null").to_owned();
        let names: Vec<String> = rows.as_array().unwrap().iter().map(plain).collect();
        assert_eq!(names.join(" "), expected, "{sql}: {rows}");
    }
}

/// Python prepares each statement, and SQLAlchemy asks this PRAGMA when it connects.
#[tokio::test(flavor = "multi_thread")]
async fn what_drivers_ask_on_their_way_is_answered() {
    let node = ServedWriter::start().await;
    for sql in ["BEGIN", "BEGIN TRANSACTION READONLY", "COMMIT", "SAVEPOINT s", "RELEASE s"] {
        let asked = json!([{"type": "describe", "sql": sql}, {"type": "close"}]);
        let result =
            node.pipeline(None, asked).await.json()["results"][0]["response"]["result"].clone();
        assert_eq!((&result["cols"], &result["params"]), (&json!([]), &json!([])), "{sql}");
        assert_eq!(result["is_readonly"], true, "{sql}");
    }
    assert_eq!(node.value("PRAGMA read_uncommitted").await, "0");
}

/// Python's `libsql` describes each statement before it runs it, in whatever transaction the stream has open.
#[tokio::test(flavor = "multi_thread")]
async fn a_statement_is_described_as_its_transaction_sees_it() {
    let node = ServedWriter::start().await;
    let describe = json!({"type": "describe", "sql": "SELECT a FROM t"});
    let inside = json!([execute("BEGIN"), execute("CREATE TABLE t (a TEXT)"), describe]);
    let answer = node.pipeline(None, inside).await.json();
    let cols = &answer["results"][2]["response"]["result"]["cols"];
    assert_eq!(*cols, json!([{"name": "a", "decltype": "TEXT"}]), "{answer}");
    let others = node.results(json!([describe])).await;
    assert_eq!(taken_apart(&others[0]).unwrap_err(), "SQL_PARSE_ERROR", "it is not committed");
    let baton = answer["baton"].as_str().unwrap();
    let rest = json!([execute("ROLLBACK"), describe, {"type": "close"}]);
    let rest = node.pipeline(Some(baton), rest).await.json()["results"].clone();
    assert_eq!(taken_apart(&rest[1]).unwrap_err(), "SQL_PARSE_ERROR");

    node.run("CREATE TABLE t (a INTEGER)").await;
    let reading = json!([
        execute("BEGIN TRANSACTION READONLY"),
        describe,
        execute("SELECT count(*) FROM t"),
        execute("COMMIT"),
        {"type": "close"}
    ]);
    let reading = node.results(reading).await;
    assert_eq!(reading[1]["response"]["result"]["cols"][0]["decltype"], "INTEGER", "{reading}");
    assert_eq!(row(&taken_apart(&reading[2]).unwrap()), [json!("0")]);
}

/// As JDBC drivers ask, and people with curl: plain values, and all statements are one transaction.
#[tokio::test(flavor = "multi_thread")]
async fn statements_are_answered_in_the_oldest_form() {
    let node = ServedWriter::start().await;
    let ask = async |statements: Json| {
        let form = "content-type: application/x-www-form-urlencoded";
        node.post("/", form, &json!({"statements": statements})).await
    };
    let made = ask(
        json!(["CREATE TABLE t (a, b)", {"q": "INSERT INTO t VALUES (?, ?), (:x, 2.5)", "params": [null, true, "x"]}]),
    );
    let made = made.await.json();
    assert_eq!(made[1]["results"]["rows_written"], 2, "{made}");
    let named = json!({"q": "SELECT a, b, x'00ff' AS c, :n AS n FROM t", "params": {"n": 9007199254740993_i64}});
    let read = ask(json!([named])).await.json();
    assert_eq!(read[0]["results"]["columns"], json!(["a", "b", "c", "n"]));
    let blob = json!({"base64": "AP8"});
    let rows =
        json!([[null, 1, blob, 9007199254740993_i64], ["x", 2.5, blob, 9007199254740993_i64]]);
    assert_eq!(read[0]["results"]["rows"], rows);

    let values = json!([false, -7, u64::MAX, 1e3, "a\"\né", {"base64": "AP8="}]);
    let typed = ask(json!([{"q": "SELECT ?, ?, ?, ?, ?, ?", "params": values}])).await.json();
    assert_eq!(typed[0]["results"]["rows"], json!([[0, -7, u64::MAX as f64, 1e3, "a\"\né", blob]]));
    for params in [json!([[1]]), json!([{}]), json!(1)] {
        assert_eq!(ask(json!([{"q": "SELECT ?", "params": params}])).await.code(), "ARGS_INVALID");
    }

    let failed = ask(json!(["DELETE FROM t", "SELECT * FROM missing", "DELETE FROM t"])).await;
    let failed = (failed.status, failed.json());
    assert_eq!((failed.0, failed.1.as_array().unwrap().len()), (200, 2), "{}", failed.1);
    assert!(failed.1[1]["error"].as_str().unwrap().contains("no such table: missing"));
    assert_eq!(node.value("SELECT count(*) FROM t").await, "2", "nothing of it stays");
    assert_eq!(ask(json!(["BEGIN"])).await.code(), "REQUEST_INVALID");
    assert_eq!(node.post("/nowhere", "", &json!({"statements": []})).await.status, 404);
}

/// Of what libSQL has and SQLite has not, an error says what to do instead.
#[tokio::test(flavor = "multi_thread")]
async fn what_only_libsql_has_is_answered_or_refused_with_a_way_around() {
    let node = ServedWriter::start().await;
    assert_eq!(node.value("SELECT name || file FROM pragma_database_list").await, "main");
    node.run("CREATE TABLE t (a)").await;
    let alter =
        node.results(json!([execute("ALTER TABLE t ALTER COLUMN a TO a TEXT NOT NULL")])).await;
    let message = alter[0]["error"]["message"].as_str().unwrap();
    assert!(message.contains("make a new table"), "{alter}");
}
