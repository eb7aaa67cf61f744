//! WebSockets at a reader: what belongs to the writer goes there, and its streams see what they wrote.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;

use crate::support::http::Pair;
use crate::support::socket::Socket;

impl Pair {
    async fn socket(&self) -> Socket {
        Socket::start(&self.reader.client).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_sees_its_own_writes_and_everyone_else_after_it() {
    let pair = Pair::start().await;
    let mut socket = pair.socket().await;
    socket.open(1).await;
    socket.open(2).await;
    socket.run(1, "CREATE TABLE t(id INTEGER PRIMARY KEY, x UNIQUE)").await.unwrap();
    assert_eq!(socket.value(2, "SELECT count(*) FROM t").await, "0", "read your writes, here too");
    socket.run(1, "BEGIN").await.unwrap();
    let store = json!({"type": "store_sql", "sql_id": 3, "sql": "INSERT INTO t(x) VALUES (?)"});
    socket.ask(store).await.unwrap();
    let insert = |x: i64| {
        json!({"type": "execute", "stream_id": 1, "stmt": {"sql_id": 3,
               "args": [{"type": "integer", "value": x.to_string()}]}})
    };
    for x in [7, 8] {
        socket.ask(insert(x)).await.unwrap();
    }
    assert_eq!(socket.ask(insert(7)).await.unwrap_err(), "SQLITE_CONSTRAINT");
    assert_eq!(socket.value(1, "SELECT count(*) FROM t").await, "2");
    assert_eq!(socket.value(1, "SELECT last_insert_rowid()").await, "2");
    assert_eq!(socket.value(2, "SELECT count(*) FROM t").await, "0", "others do not see them yet");
    let autocommit = json!({"type": "get_autocommit", "stream_id": 1});
    assert_eq!(socket.ask(autocommit).await.unwrap()["is_autocommit"], false);
    socket.run(1, "COMMIT").await.unwrap();
    assert_eq!(socket.value(2, "SELECT count(*) FROM t").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_that_writes_is_answered_by_the_writer() {
    let pair = Pair::start().await;
    let mut socket = pair.socket().await;
    socket.open(1).await;
    let steps: Json = json!([
        {"stmt": {"sql": "CREATE TABLE t(x)"}},
        {"stmt": {"sql": "INSERT INTO t VALUES (1), (2) RETURNING x"}},
        {"stmt": {"sql": "SELECT nothing FROM t"}},
    ]);
    let open =
        json!({"type": "open_cursor", "stream_id": 1, "cursor_id": 1, "batch": {"steps": steps}});
    socket.ask(open).await.unwrap();
    let fetch = json!({"type": "fetch_cursor", "cursor_id": 1, "max_count": 100});
    let got = socket.ask(fetch).await.unwrap();
    let one = |x: &str| json!({"type": "row", "row": [{"type": "integer", "value": x}]});
    let end = |affected: u64, rowid: Json| json!({"type": "step_end", "affected_row_count": affected, "last_insert_rowid": rowid});
    let expected = json!([
        {"type": "step_begin", "step": 0, "cols": []},
        end(0, Json::Null),
        {"type": "step_begin", "step": 1, "cols": [{"name": "x", "decltype": null}]},
        one("1"),
        one("2"),
        end(2, json!("2")),
        {"type": "step_error", "step": 2, "error":
            {"message": "near \"nothing\": syntax error", "code": "SQL_PARSE_ERROR",
             "extended_code": "SQLITE_ERROR"}},
    ]);
    assert_eq!((&got["entries"], &got["done"]), (&expected, &json!(true)));
    socket.ask(json!({"type": "close_cursor", "cursor_id": 1})).await.unwrap();
    assert_eq!(socket.value(1, "SELECT sum(x) FROM t").await, "3");
}

/// A text is sent with the request that names it, as it is then: the writer's stream keeps none.
#[tokio::test(flavor = "multi_thread")]
async fn a_text_that_was_stored_anew_is_the_new_one_at_the_writer() {
    let pair = Pair::start().await;
    let mut socket = pair.socket().await;
    socket.open(1).await;
    socket.run(1, "CREATE TABLE t(x)").await.unwrap();
    for x in 1..=3 {
        let sql = format!("INSERT INTO t VALUES ({x})");
        socket.ask(json!({"type": "store_sql", "sql_id": 3, "sql": sql})).await.unwrap();
        let stored = json!({"type": "execute", "stream_id": 1, "stmt": {"sql_id": 3}});
        socket.ask(stored).await.unwrap();
        socket.ask(json!({"type": "close_sql", "sql_id": 3})).await.unwrap();
    }
    assert_eq!(socket.value(1, "SELECT group_concat(x) FROM t").await, "1,2,3");
}

/// The writer's stream ends with the client's: were it left there in its transaction, until that has idled too
/// long, the writer would soon have no room for others.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_is_closed_ends_at_the_writer_too() {
    let idle = Duration::from_secs(600);
    let limits = || HttpLimits { streams: 3, stream_idle: idle, ..HttpLimits::default() };
    let pair = Pair::with(|server| server.limits(limits()), |_| {}).await;
    for round in 0..8 {
        let mut going = pair.socket().await;
        going.open(7).await;
        // It might write later, so it is the writer's from here on.
        going.run(7, "BEGIN").await.unwrap();
        going.run(7, "SELECT 1").await.unwrap_or_else(|code| panic!("{code} in round {round}"));
        if round % 2 == 0 {
            going.ask(json!({"type": "close_stream", "stream_id": 7})).await.unwrap();
        }
        // What is not closed goes with its connection, a moment after the client has gone.
        going.inner.close(None).await.unwrap();
        while going.hear().await != Json::Null {}
    }
}

/// The writer forgets batons that idle; one whose client still holds its connection must not be among them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_stream_at_the_writer_may_idle_as_long_as_one_here() {
    let idle = Duration::from_millis(2500);
    let limits = || HttpLimits { stream_idle: idle, ..HttpLimits::default() };
    let pair = Pair::with(|server| server.limits(limits()), |_| {}).await;
    let mut socket = pair.socket().await;
    socket.open(1).await;
    socket.run(1, "CREATE TABLE t(x)").await.unwrap();
    socket.run(1, "INSERT INTO t VALUES (1)").await.unwrap();
    socket.open(2).await;
    let began = Instant::now();
    while began.elapsed() < 2 * idle {
        // The writer hears of one stream though another one talks.
        socket.value(2, "SELECT 1").await;
    }
    assert_eq!(socket.value(1, "SELECT last_insert_rowid()").await, "1");
    socket.run(1, "BEGIN IMMEDIATE").await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(socket.run(1, "SELECT 1").await.unwrap_err(), "STREAM_EXPIRED");
}
