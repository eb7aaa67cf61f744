//! What becomes of a session when its node restarts, its client goes away, or its transaction pauses.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;
use tokio::net::TcpStream;

use crate::support::http::{Answer, Pair, Running, ServedWriter, send, server, write};
use crate::support::pipeline::{baton, error_code, execute, result, row};

const ENDLESS: &str =
    "WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
const HOUR: Duration = Duration::from_secs(3600);

fn head(node: &Running, path: &str) -> String {
    format!("POST {path} HTTP/1.1\nhost: {}\ncontent-type: application/json", node.client)
}

fn pipeline(baton: Option<&str>, sql: &[&str]) -> String {
    json!({"baton": baton, "requests": sql.iter().map(|sql| execute(sql)).collect::<Vec<_>>()})
        .to_string()
}

async fn ask(node: &Running, baton: Option<&str>, sql: &[&str]) -> Answer {
    send(&node.client, &head(node, "/v2/pipeline"), pipeline(baton, sql).as_bytes()).await
}

fn value(answer: &Answer, i: usize) -> Json {
    row(&result(answer, i)).remove(0)
}

/// Another server for the same database, which knows none of the first one's streams.
async fn restarted(node: &ServedWriter, limits: HttpLimits) -> Running {
    Running::start(|advertise| server("a", advertise, node.database.clone()).limits(limits)).await
}

async fn with_table() -> ServedWriter {
    let node = ServedWriter::with(
        |server| server,
        |options| {
            let limits = &mut options.limits;
            (limits.statement, limits.total_transaction, limits.idle_transaction) =
                (HOUR, HOUR, HOUR);
            options.readers = 1;
        },
    )
    .await;
    node.run("CREATE TABLE t (id INTEGER PRIMARY KEY, a)").await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_with_nothing_to_lose_goes_on_at_a_follower_without_its_counters() {
    let pair = Pair::start().await;
    let first = [
        "PRAGMA foreign_keys = ON",
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a)",
        "INSERT INTO t VALUES (7, 1)",
        "SELECT syncline_receipt()",
    ];
    let before = ask(&pair.writer, None, &first).await;
    let counters = ["SELECT last_insert_rowid()", "SELECT changes()"];
    let sql = [
        &["SELECT syncline_receipt()", "SELECT id FROM t"][..],
        &counters,
        &["INSERT INTO t (a) VALUES (last_insert_rowid())", "UPDATE t SET a = 2"],
        &counters,
        &["INSERT INTO t (a) VALUES (3)"],
        &counters,
    ];
    let after = ask(&pair.reader, Some(&baton(&before)), &sql.concat()).await;
    assert_eq!([value(&after, 0), value(&after, 1)], [value(&before, 3), json!("7")]);
    for lost in [2, 3, 4, 6] {
        assert_eq!(error_code(&after, lost), "STREAM_EXPIRED", "{lost}");
    }
    assert_eq!([7, 9, 10].map(|i| value(&after, i)), ["1", "8", "1"]);
    assert_eq!(
        ask(&pair.reader, Some(&baton(&before)), &[]).await.code(),
        "STREAM_EXPIRED",
        "it is used"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_with_something_to_lose_ends_with_its_node() {
    let node = with_table().await;
    let next = restarted(&node, HttpLimits::default()).await;
    let mut batons = Vec::new();
    for sql in [
        "BEGIN",
        "SAVEPOINT s",
        "PRAGMA foreign_keys = OFF",
        "PRAGMA query_only = ON",
        "SELECT syncline_lock('a=1')",
        "SELECT syncline_read('writer')",
        "SELECT syncline_acknowledge('disk')",
        "SELECT syncline_time_limit('1m')",
    ] {
        batons.push(baton(&ask(&node.running, None, &[sql]).await));
    }
    batons.push(baton(
        &node.pipeline(None, json!([{"type": "store_sql", "sql_id": 1, "sql": "SELECT 1"}])).await,
    ));
    // A streamed response names its baton before its batch has ended.
    let steps = ["SELECT * FROM generate_series(1, 20000)", "BEGIN"]
        .map(|sql| json!({"stmt": {"sql": sql}}));
    let streamed = node.post("/v3/cursor", "", &json!({"batch": {"steps": steps}})).await;
    let first: Json = serde_json::from_str(streamed.text().lines().next().unwrap()).unwrap();
    batons.push(first["baton"].as_str().unwrap().into());
    for (i, baton) in batons.iter().enumerate() {
        let answer = ask(&next, Some(baton), &["INSERT INTO t (a) VALUES (1)"]).await;
        let is_in_transaction = [0, 1, batons.len() - 1].contains(&i);
        let code = if is_in_transaction { error_code(&answer, 0) } else { answer.code() };
        assert_eq!(code, "STREAM_EXPIRED", "{i}");
    }

    let plain = baton(&ask(&node.running, None, &["SELECT 1"]).await);
    let explicit =
        restarted(&node, HttpLimits { explicit_stream_idle: true, ..HttpLimits::default() }).await;
    assert_eq!(ask(&explicit, Some(&plain), &[]).await.code(), "STREAM_EXPIRED");
    let other_database = with_table().await;
    assert_eq!(ask(&other_database.running, Some(&plain), &[]).await.code(), "STREAM_EXPIRED");
    assert_eq!(value(&ask(&next, Some(&plain), &["SELECT count(*) FROM t"]).await, 0), "0");
}

/// Sends a request, and disconnects while the node works on it.
async fn give_up(node: &ServedWriter, path: &str, body: String) {
    let mut socket = TcpStream::connect(&node.running.client).await.unwrap();
    write(&mut socket, &head(&node.running, path), body.as_bytes()).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnect_frees_the_read_thread() {
    let node = with_table().await;
    let cursor = |sql: &[&str]| {
        let steps: Vec<_> = sql.iter().map(|sql| json!({"stmt": {"sql": sql}})).collect();
        json!({"batch": {"steps": steps}}).to_string()
    };
    for (path, body) in [
        ("/v2/pipeline", pipeline(None, &[ENDLESS])),
        ("/v3/cursor", cursor(&[ENDLESS])),
        ("/v3/cursor", cursor(&["SELECT hex(zeroblob(20000))", ENDLESS])),
    ] {
        give_up(&node, path, body).await;
        assert_eq!(node.value("SELECT count(*) FROM generate_series(1, 500000)").await, "500000");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnect_withdraws_a_waiting_write_and_ends_a_transaction() {
    let node = with_table().await;
    let holder = baton(
        &ask(&node.running, None, &["BEGIN IMMEDIATE", "INSERT INTO t (a) VALUES ('holder')"])
            .await,
    );
    for sql in ["INSERT INTO t (a) VALUES ('waiting')", "BEGIN IMMEDIATE"] {
        give_up(&node, "/v2/pipeline", pipeline(None, &[sql])).await;
    }
    give_up(&node, "/v2/pipeline", pipeline(Some(&holder), &[ENDLESS])).await;
    node.run("INSERT INTO t (a) VALUES ('next')").await;
    assert_eq!(node.value("SELECT group_concat(a) FROM t").await, "next");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnect_ends_a_transaction_whose_request_would_commit_it() {
    let node = with_table().await;
    let begun = ask(&node.running, None, &["BEGIN", "INSERT INTO t (a) VALUES (1)"]).await;
    let steps = [ENDLESS, "INSERT INTO t (a) VALUES (2)", "COMMIT", "INSERT INTO t (a) VALUES (3)"]
        .map(|sql| json!({"stmt": {"sql": sql}}));
    let requests = json!([{"type": "batch", "batch": {"steps": steps}}]);
    let body = json!({"baton": baton(&begun), "requests": requests});
    give_up(&node, "/v2/pipeline", body.to_string()).await;
    node.run("INSERT INTO t (a) VALUES ('next')").await;
    assert_eq!(node.value("SELECT group_concat(a) FROM t").await, "next");
}

/// Without a baton, these clients would open a new stream for the transaction's next statement.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_keeps_the_baton_of_a_lost_transaction_until_it_ends_it() {
    let node = with_table().await;
    let next = restarted(&node, HttpLimits::default()).await;
    let baton_after = async |path: &str, baton: &str, sql: &str| {
        let batch = json!({"steps": [{"stmt": {"sql": sql}}]});
        let body = json!({"baton": baton, "requests": [execute(sql)], "batch": batch}).to_string();
        let answer = send(&next.client, &head(&next, path), body.as_bytes()).await;
        let text = answer.text();
        assert!(text.contains("STREAM_EXPIRED"), "{text}");
        serde_json::from_str::<Json>(text.lines().next().unwrap()).unwrap()["baton"].clone()
    };
    let lost = baton(&ask(&node.running, None, &["BEGIN", "SELECT * FROM t"]).await);
    let with_setting = baton(&ask(&node.running, None, &["PRAGMA query_only = ON"]).await);
    for path in ["/v2/pipeline", "/v3/pipeline", "/v3/cursor"] {
        for sql in ["INSERT INTO t (a) VALUES ('COMMIT')", "RELEASE s"] {
            assert_eq!(baton_after(path, &lost, sql).await, lost, "{path}: {sql}");
        }
        for sql in ["rollback", "COMMIT"] {
            assert_eq!(baton_after(path, &lost, sql).await, Json::Null, "{path}: {sql}");
        }
    }
    for path in ["/v3/pipeline", "/v3/cursor"] {
        assert_eq!(baton_after(path, &with_setting, "SELECT 1").await, Json::Null);
    }

    // A streamed response names its baton before the batch has ended.
    let rows = "SELECT * FROM generate_series(1, 20000)";
    for (sql, is_open) in
        [(["BEGIN", rows, rows], true), (["SAVEPOINT s", rows, "RELEASE s"], false)]
    {
        let steps = sql.map(|sql| json!({"stmt": {"sql": sql}}));
        let streamed = node.post("/v3/cursor", "", &json!({"batch": {"steps": steps}})).await;
        let first: Json = serde_json::from_str(streamed.text().lines().next().unwrap()).unwrap();
        let after = baton_after("/v3/cursor", first["baton"].as_str().unwrap(), "SELECT 1").await;
        assert_eq!(after.is_string(), is_open, "{sql:?}");
    }

    let again = pipeline(Some(&lost), &["BEGIN", "INSERT INTO t (a) VALUES (1)", "ROLLBACK"]);
    let answer = send(&next.client, &head(&next, "/v3/pipeline"), again.as_bytes()).await;
    result(&answer, 2);
    assert_eq!(node.value("SELECT count(*) FROM t").await, "0");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_transaction_may_pause_until_a_waiting_write_would_time_out() {
    let node = with_table().await;
    let begin = async || {
        baton(&ask(&node.running, None, &["BEGIN", "INSERT INTO t (a) VALUES ('holder')"]).await)
    };
    let waiter = async |timeout: &str| {
        let sql = [timeout, "INSERT INTO t (a) VALUES ('waiter')"];
        result(&ask(&node.running, None, &sql).await, 1);
    };
    let holder = begin().await;
    let commit = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        result(&ask(&node.running, Some(&holder), &["COMMIT"]).await, 0);
    };
    tokio::join!(waiter("PRAGMA busy_timeout = 30000"), commit);

    let began = Instant::now();
    let holder = begin().await;
    waiter("PRAGMA busy_timeout = 3000").await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(
        error_code(&ask(&node.running, Some(&holder), &["COMMIT"]).await, 0),
        "TRANSACTION_TIMEOUT"
    );
    assert_eq!(node.value("SELECT group_concat(a) FROM t").await, "holder,waiter,waiter");
}

#[tokio::test(flavor = "multi_thread")]
async fn half_an_emoji_is_stored_as_the_replacement_character() {
    let pair = Pair::start().await;
    let body = pipeline(None, &["CREATE TABLE t AS SELECT 'Hi HALF' AS a", "SELECT a FROM t"])
        .replace("HALF", r"\ud83d");
    let answer =
        send(&pair.reader.client, &head(&pair.reader, "/v2/pipeline"), body.as_bytes()).await;
    assert_eq!(value(&answer, 1), "Hi \u{fffd}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_node_js_gets_a_cursor_without_the_replication_index() {
    let pair = Pair::start().await;
    for sql in
        ["SELECT 1", "SELECT * FROM generate_series(1, 20000)", "CREATE TABLE IF NOT EXISTS t (a)"]
    {
        for (agent, has_line) in
            [("node", false), ("node-fetch/1.0", false), ("Go-http-client/1.1", true)]
        {
            let head = format!("{}\nuser-agent: {agent}", head(&pair.reader, "/v3/cursor"));
            let body = json!({"batch": {"steps": [{"stmt": {"sql": sql}}]}}).to_string();
            let answer = send(&pair.reader.client, &head, body.as_bytes()).await;
            let last = answer.text().lines().last().unwrap();
            assert!(
                last.contains(if has_line { "replication_index" } else { "step_end" }),
                "{agent}: {last}"
            );
        }
    }
}
