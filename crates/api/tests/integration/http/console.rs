//! The console, at the server: its files and what guards them, and the endpoints that were made for it.
//!
//! What the page makes of them is tried in a browser: `tests/console/run`.

use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::Server;
use syncline_engine::{Database, DatabaseOptions};

use crate::support::http::{Answer, Running, SOON, ServedWriter, send};

/// Every file of the console's folder but the page itself.
fn files() -> Vec<String> {
    let folder = std::fs::read_dir(crate::support::repository("crates/api/src/console")).unwrap();
    let names = folder.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name != "mod.rs" && name != "index.html").collect()
}

async fn get(address: &str, path: &str, headers: &str) -> Answer {
    send(address, &format!("GET {path} HTTP/1.1\nhost: localhost\n{headers}"), b"").await
}

/// Asks the SQL box.
async fn query(address: &str, body: Json) -> Answer {
    let head =
        "POST /v1/databases/main/query HTTP/1.1\nhost: localhost\ncontent-type: application/json";
    send(address, head, body.to_string().as_bytes()).await
}

async fn sql(node: &ServedWriter, sql: &str) -> Answer {
    query(&node.running.admin, json!({"sql": sql})).await
}

/// Runs a statement as a client does.
async fn run(node: &ServedWriter, sql: &str) -> Json {
    let execute = json!({"type": "execute", "stmt": {"sql": sql}});
    let body = json!({"requests": [execute, {"type": "close"}]}).to_string();
    let head = "POST /v2/pipeline HTTP/1.1\nhost: localhost\ncontent-type: application/json";
    let answer = send(&node.running.client, head, body.as_bytes()).await.json();
    assert_eq!(answer["results"][0]["type"], "ok", "{answer}");
    answer["results"][0]["response"]["result"].clone()
}

async fn position(node: &ServedWriter) -> Json {
    get(&node.running.client, "/v1/databases/main/position", "").await.json()
}

#[tokio::test]
async fn every_file_comes_with_its_policy_and_is_asked_for_once() {
    let node = Running::start(|advertise| Server::new("a", advertise)).await;
    for path in
        ["/".to_owned()].into_iter().chain(files().iter().map(|name| format!("/console/{name}")))
    {
        let answer = get(&node.admin, &path, "").await;
        assert_eq!(answer.status, 200, "{path}");
        let policy = answer.header("content-security-policy").expect("a policy");
        for part in ["default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"] {
            assert!(policy.contains(part), "{path}: {policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
        let tag = answer.header("etag").expect("a tag").to_owned();
        let again = get(&node.admin, &path, &format!("if-none-match: {tag}")).await;
        assert_eq!((again.status, again.body.len()), (304, 0), "{path}");
        let other = get(&node.admin, &path, "if-none-match: \"0\"").await;
        assert_eq!(other.status, 200, "another version is sent");
    }
}

#[tokio::test]
async fn the_page_loads_nothing_from_elsewhere_and_runs_nothing_of_its_own_text() {
    let node = Running::start(|advertise| Server::new("a", advertise)).await;
    let page = get(&node.admin, "/", "").await;
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    for tag in page.text().split('<').filter(|tag| tag.contains("src=") || tag.contains("href=")) {
        let ours = tag.contains("=\"/console/") || tag.contains("href=\"#");
        assert!(ours, "<{tag}");
    }
    assert!(!page.text().contains("onclick=") && !page.text().contains("style="));
    assert!(page.text().split("<script").skip(1).all(|tag| tag.contains("></script>")));
    for name in files().iter().filter(|name| name.ends_with(".js")) {
        let script = get(&node.admin, &format!("/console/{name}"), "").await;
        for never in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("] {
            assert!(!script.text().contains(never), "{name} uses {never}");
        }
        for asked in script.text().split("from \"").skip(1) {
            assert!(asked.starts_with("./") || !asked.contains(".js\""), "{name}: {asked:.20}");
        }
    }
}

#[tokio::test]
async fn the_console_is_the_operators_and_nothing_else_lies_beside_it() {
    let node = Running::start(|advertise| Server::new("a", advertise)).await;
    let for_clients = get(&node.client, "/console/app.js", "").await;
    assert_eq!(for_clients.status, 404);
    assert!(!get(&node.client, "/", "").await.text().contains("<html"));
    for path in ["/console/mod.rs", "/console/..%2Fmod.rs", "/console/x", "/console/a/b"] {
        assert_eq!(get(&node.admin, path, "").await.status, 404, "{path}");
    }
    let post = send(&node.admin, "POST / HTTP/1.1\nhost: localhost", b"").await;
    assert_eq!((post.status, post.code().as_str()), (405, "METHOD_NOT_ALLOWED"));
}

#[tokio::test]
async fn the_page_is_there_while_the_databases_are_opened() {
    let node = Running::start(|advertise| Server::new("a", advertise).opening()).await;
    assert_eq!(get(&node.admin, "/", "").await.status, 200);
    assert_eq!(get(&node.admin, "/console/app.js", "").await.status, 200);
    assert_eq!(get(&node.admin, "/v1/status", "").await.code(), "NOT_READY");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_the_nodes_own_may_post_and_no_other() {
    let node = ServedWriter::start().await;
    let admin = &node.running.admin;
    let from = |origin: String| {
        let head = format!(
            "POST /v1/databases/main/query HTTP/1.1\nhost: {admin}\norigin: {origin}\ncontent-type: application/json"
        );
        async move { send(admin, &head, br#"{"sql": "SELECT 1"}"#).await }
    };
    assert_eq!(from(format!("http://{admin}")).await.status, 200);
    for other in ["http://evil.example".to_owned(), format!("http://{}", node.running.client)] {
        assert_eq!(from(other.clone()).await.code(), "ORIGIN_REFUSED", "{other}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_question_is_answered_with_columns_rows_and_where_it_was_read() {
    let node = ServedWriter::start().await;
    run(&node, "CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT, b)").await;
    run(&node, "INSERT INTO t VALUES (1, '<img src=x onerror=alert(1)>', x'00ff')").await;
    run(&node, "INSERT INTO t VALUES (2, NULL, 9007199254740993), (3, 'x', 0.5)").await;
    let answer = sql(&node, "SELECT id, a, b, 1 AS one FROM t ORDER BY id").await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    let found = answer.json();
    let columns = json!([
        {"name": "id", "type": "INTEGER"}, {"name": "a", "type": "TEXT"},
        {"name": "b", "type": null}, {"name": "one", "type": null},
    ]);
    assert_eq!(found["columns"], columns);
    let rows = json!([
        [1, "<img src=x onerror=alert(1)>", {"base64": "AP8"}, 1],
        [2, null, {"integer": "9007199254740993"}, 1],
        [3, "x", 0.5, 1],
    ]);
    assert_eq!((&found["rows"], &found["more"]), (&rows, &json!(false)));
    let there = position(&node).await;
    let text =
        format!("{}.{}.{}", word(&there, "epoch"), word(&there, "version"), word(&there, "chain"));
    assert_eq!(found["position"], text);
    let none = sql(&node, "SELECT * FROM t WHERE id > 9").await.json();
    assert_eq!((&none["columns"][1]["name"], &none["rows"]), (&json!("a"), &json!([])));
}

fn word(json: &Json, name: &str) -> String {
    json[name].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_statement_changes_anything_however_it_is_dressed() {
    let node = ServedWriter::start().await;
    run(&node, "CREATE TABLE t(id INTEGER PRIMARY KEY, a)").await;
    run(&node, "INSERT INTO t VALUES (1, 'kept')").await;
    let before = position(&node).await;
    for (statement, code) in [
        ("DELETE FROM t", "SQLITE_READONLY"),
        ("  /* reads */ UPDATE t SET a = 1", "SQLITE_READONLY"),
        ("INSERT INTO t VALUES (2, 'x') RETURNING id", "SQLITE_READONLY"),
        ("WITH x AS (SELECT 1) INSERT INTO t SELECT 2, 'x' FROM x", "SQLITE_READONLY"),
        ("WITH x AS (SELECT 1) DELETE FROM t RETURNING *", "SQLITE_READONLY"),
        ("REPLACE INTO t VALUES (1, 'x')", "SQLITE_READONLY"),
        ("CREATE TABLE u(a)", "SQLITE_READONLY"),
        ("DROP TABLE t", "SQLITE_READONLY"),
        ("PRAGMA user_version = 7", "SQLITE_READONLY"),
        ("COMMIT", "SQLITE_READONLY"),
        ("ROLLBACK; DELETE FROM t", "SQL_MANY_STATEMENTS"),
        ("PRAGMA writable_schema = ON", "BLOCKED"),
        ("ATTACH 'other.db' AS other", "BLOCKED"),
        ("VACUUM", "BLOCKED"),
        ("SELECT load_extension('x')", "BLOCKED"),
        ("SELECT * FROM _syncline_log", "BLOCKED"),
        ("SELECT 1; DELETE FROM t", "SQL_MANY_STATEMENTS"),
        ("SELEKT 1", "SQL_PARSE_ERROR"),
        ("", "SQL_NO_STATEMENT"),
    ] {
        let answer = sql(&node, statement).await;
        assert!(answer.status >= 400, "{statement}: {}", answer.text());
        assert_eq!(answer.code(), code, "{statement}: {}", answer.text());
        assert!(!answer.json()["error"]["hint"].is_null());
    }
    // These are answered, or not; they must do nothing.
    for statement in [
        "BEGIN IMMEDIATE",
        "SAVEPOINT s",
        "PRAGMA journal_mode = DELETE",
        "PRAGMA foreign_keys = OFF",
        "PRAGMA query_only = OFF",
        "DELETE FROM t",
        "PRAGMA optimize",
        "EXPLAIN DELETE FROM t",
    ] {
        sql(&node, statement).await;
    }
    assert_eq!(position(&node).await, before, "nothing was written");
    assert_eq!(sql(&node, "SELECT a FROM t").await.json()["rows"], json!([["kept"]]));
    assert_eq!(sql(&node, "PRAGMA user_version").await.json()["rows"], json!([[0]]));
    run(&node, "INSERT INTO t VALUES (2, 'the writer is free')").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn an_answer_ends_after_as_many_rows_as_asked_for_and_says_so() {
    let node = ServedWriter::start().await;
    let many = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) SELECT i FROM n";
    for (rows, expected, more) in
        [(json!(3), 3, true), (json!(null), 200, true), (json!(1_000_000), 1000, true)]
    {
        let found = query(&node.running.admin, json!({"sql": many, "rows": rows})).await.json();
        assert_eq!(found["rows"].as_array().unwrap().len(), expected);
        assert_eq!((&found["more"], &found["columns"][0]["name"]), (&json!(more), &json!("i")));
    }
    let all =
        query(&node.running.admin, json!({"sql": "VALUES (1), (2), (3)", "rows": 3})).await.json();
    assert_eq!((all["rows"].as_array().unwrap().len(), &all["more"]), (3, &json!(false)));
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    assert_eq!(sql(&node, endless).await.code(), "STATEMENT_TIMEOUT");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_values_are_cut_until_one_is_asked_for() {
    let node = ServedWriter::start().await;
    let found = sql(&node, "SELECT hex(zeroblob(300000)), zeroblob(300000)").await;
    assert!(found.body.len() < 20_000, "{} bytes", found.body.len());
    let row = found.json()["rows"][0].clone();
    assert_eq!(
        (row[0]["bytes"].clone(), row[1]["bytes"].clone()),
        (json!(600_000), json!(300_000))
    );
    assert_eq!(row[0]["text"].as_str().unwrap().len(), 4096);
    let select = "SELECT hex(zeroblob(300000)) || 'a', hex(zeroblob(300000))";
    for (hash, length) in [(&row[0]["hash"], Some(600_000)), (&json!("gone"), None)] {
        let found = query(&node.running.admin, json!({"sql": select, "whole": hash})).await;
        assert_eq!(found.json()["whole"].as_str().map(str::len), length);
    }
    // Many rows of them are bounded, too.
    let wide = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 900) SELECT hex(zeroblob(2000)) FROM n";
    let found = query(&node.running.admin, json!({"sql": wide, "rows": 1000})).await;
    assert!(found.body.len() < 1_200_000 && found.json()["more"] == true);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_minutes_are_kept_and_told_bit_by_bit() {
    let node = ServedWriter::start().await;
    run(&node, "CREATE TABLE t(a)").await;
    let history = |after: u64| {
        let path = format!("/v1/databases/main/history?after={after}");
        let admin = node.running.admin.clone();
        async move { get(&admin, &path, "").await.json() }
    };
    let written = async {
        loop {
            run(&node, "INSERT INTO t VALUES (1)").await;
            let found = history(0).await;
            let at = |name: &str| {
                found["columns"].as_array().unwrap().iter().position(|c| c == name).unwrap()
            };
            let commits = at("commits");
            let with = found["rows"]
                .as_array()
                .unwrap()
                .iter()
                .find(|row| row[commits].as_u64() > Some(0))
                .cloned();
            if let Some(row) = with {
                return (
                    row[at("at")].as_u64().unwrap(),
                    row[at("p99_us")].as_u64(),
                    row[at("state")].clone(),
                    row[at("groups")].as_u64(),
                );
            }
        }
    };
    let (at, p99, state, groups) =
        tokio::time::timeout(SOON, written).await.expect("a sample of it");
    assert!(p99 > Some(0) && groups > Some(0), "commits have a time: {p99:?}, {groups:?}");
    assert_eq!(state, "ok");
    let later = history(at).await;
    assert!(later["rows"].as_array().unwrap().iter().all(|row| row[0].as_u64() > Some(at)));
    let wrong = get(&node.running.admin, "/v1/databases/main/history?after=x", "").await;
    assert_eq!(wrong.code(), "QUERY_INVALID");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recount_says_when_it_was() {
    let node = ServedWriter::start().await;
    run(&node, "CREATE TABLE t(a)").await;
    let status = || async {
        get(&node.running.admin, "/v1/status", "").await.json()["databases"][0].clone()
    };
    assert_eq!(status().await["verified_at"], Json::Null, "nothing was recounted since the start");
    let head =
        "POST /v1/databases/main/verify HTTP/1.1\nhost: localhost\ncontent-type: application/json";
    let report = send(&node.running.admin, head, b"{}").await.json();
    assert_eq!(report["equal"], true);
    let status = status().await;
    assert!(status["verified_at"].as_str().is_some_and(|at| at.ends_with('Z')), "{status}");
    assert_eq!(status["verified"], position(&node).await["version"]);
    assert_eq!(status["healed_at"]["full"], Json::Null);
}

/// A writer and a reader that follow one file.
struct Pair {
    writer: ServedWriter,
    reader: Running,
    following: Database,
}

impl Pair {
    async fn start() -> Pair {
        let writer = ServedWriter::start().await;
        let backing = writer.database.options().backing.file().unwrap().to_owned();
        let mut options = DatabaseOptions::reader(&backing, backing.with_file_name("r"));
        options.node = "r1".into();
        options.writer = Some(format!("http://{}", writer.running.client));
        options.check_every = Duration::from_millis(20);
        std::fs::create_dir_all(&options.data_dir).unwrap();
        let following =
            tokio::task::spawn_blocking(|| Database::open(options).unwrap()).await.unwrap();
        let served = following.clone();
        let reader = Running::start(|a| Server::new("r1", a).database(served).unwrap()).await;
        Pair { writer, reader, following }
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        let following = self.following.clone();
        let _ = std::thread::spawn(move || following.close()).join();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_is_compared_with_its_writer_at_one_version() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(id INTEGER PRIMARY KEY, a)").await;
    run(&pair.writer, "CREATE TABLE \"<img src=x onerror=alert(1)>\"(a)").await;
    run(&pair.writer, "INSERT INTO t VALUES (1, 'x')").await;
    let compare = || async { get(&pair.reader.admin, "/v1/databases/main/compare", "").await };
    let found = compare().await.json();
    assert_eq!((&found["same_version"], &found["equal"]), (&json!(true), &json!(true)), "{found}");
    assert_eq!(found["here"], found["there"]);
    assert_eq!(found["tables"]["t"]["equal"], true);
    assert_eq!(found["tables"]["t"]["here"]["rows"], "1");
    assert_eq!(found["tables"].as_object().unwrap().len(), 2);
    let here = get(&pair.writer.running.admin, "/v1/databases/main/compare", "").await;
    assert_eq!(here.code(), "NOT_A_READER");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_without_the_writer_says_so() {
    let mut pair = Pair::start().await;
    pair.writer.running.ask_to_end();
    let compared = async {
        loop {
            let answer = get(&pair.reader.admin, "/v1/databases/main/compare", "").await;
            if answer.status != 200 {
                return answer;
            }
        }
    };
    let answer = tokio::time::timeout(SOON, compared).await.unwrap();
    assert_eq!((answer.status, answer.code().as_str()), (503, "WRITER_UNAVAILABLE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_refuses_writes_in_the_box_and_does_not_forward_them() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    let before = position(&pair.writer).await;
    for statement in ["INSERT INTO t VALUES (1)", "BEGIN IMMEDIATE", "CREATE TABLE u(a)"] {
        let answer = query(&pair.reader.admin, json!({"sql": statement})).await;
        assert!(answer.status >= 400, "{statement}: {}", answer.text());
        assert_ne!(answer.code(), "NOT_WRITER", "it is not for the writer either");
    }
    assert_eq!(position(&pair.writer).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn sizes_are_those_of_the_pages_and_name_nothing_of_ours() {
    let node = ServedWriter::start().await;
    run(&node, "CREATE TABLE dbstat_like (id INTEGER PRIMARY KEY, v BLOB)").await;
    run(&node, "CREATE INDEX by_length ON dbstat_like (length(v))").await;
    run(&node, "CREATE VIEW seen AS SELECT 1").await;
    run(&node, "INSERT INTO dbstat_like (v) VALUES (randomblob(1000000))").await;
    let objects = async |query: &str| {
        let path = format!("/v1/databases/main/tables{query}");
        get(&node.running.admin, &path, "").await.json()["objects"].as_array().unwrap().clone()
    };

    let all = objects("").await;
    assert!(all.iter().all(|it| !it["name"].as_str().unwrap().contains("syncline")), "{all:?}");
    assert!(all.contains(&json!({"name": "seen", "type": "view", "table": "seen", "bytes": null})));
    let [index, table] = &objects("?table=dbstat_like").await[..] else { panic!("{all:?}") };
    assert_eq!(
        *index,
        json!({"name": "by_length", "type": "index", "table": "dbstat_like", "bytes": 4096})
    );
    assert!((1_000_000..1_020_000).contains(&table["bytes"].as_u64().unwrap()), "{table}");
    assert_eq!(objects("?table=_syncline_log").await, [] as [Json; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_reads_and_writes_are_listed_without_their_values() {
    let node = ServedWriter::start().await;
    let many = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 77000)";
    run(&node, "CREATE TABLE slow (v)").await;
    run(&node, &format!("{many} INSERT INTO slow SELECT max(i) || 'secret' FROM n /* secret */"))
        .await;
    run(&node, &format!(r#"{many} SELECT max(i), "v" FROM n, slow WHERE v <> "secret""#)).await;

    let answer = get(&node.running.admin, "/v1/databases/main/statements", "").await.json();
    let listed = answer["statements"].as_array().unwrap().iter();
    let texts: Vec<_> = listed.map(|it| it["sql"].as_str().unwrap()).collect();
    for end in ["INSERT INTO slow SELECT max(i) || ? FROM n", r#""v" FROM n, slow WHERE v <> ?"#] {
        assert!(texts.iter().any(|text| text.ends_with(end)), "{texts:?}");
    }
    assert!(texts.iter().all(|text| !text.contains("secret") && !text.contains("77")), "{texts:?}");
}
