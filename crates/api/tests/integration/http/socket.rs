//! SQL over a WebSocket against a writer: every request, streams side by side, cursors, the end.

use std::time::Duration;

use futures_util::SinkExt;
use serde_json::{Value as Json, json};
use syncline_api::{HttpLimits, Logins, Tokens, hash_of};
use syncline_base::change::hex;
use tokio_tungstenite::tungstenite::Message;

use crate::support::http::{SOON, ServedWriter};
use crate::support::socket::{Socket, execute, taken_apart};

impl ServedWriter {
    async fn socket(&self) -> Socket {
        Socket::start(&self.running.client).await
    }
}

/// Numbers from 1 on, each with half a kilobyte of text.
fn many(rows: u64) -> String {
    format!(
        "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
         SELECT i, hex(zeroblob(250)) FROM n"
    )
}

fn endless() -> String {
    many(i64::MAX as u64)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_has_its_response() {
    let node = ServedWriter::start().await;
    let mut socket = node.socket().await;
    socket.open(7).await;
    let create = "CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT UNIQUE, b BLOB)";
    socket.ask(json!({"type": "sequence", "stream_id": 7, "sql": create})).await.unwrap();
    let insert = json!({"type": "execute", "stream_id": 7, "replication_index": null, "stmt": {
        "sql": "INSERT INTO t VALUES (:id, @a, $b) RETURNING id", "named_args": [
            {"name": "id", "value": {"type": "integer", "value": "9007199254740993"}},
            {"name": "@a", "value": {"type": "text", "value": "ü😀\"\n"}},
            {"name": "$b", "value": {"type": "blob", "base64": "AAE="}}]}});
    let inserted = socket.ask(insert).await.unwrap();
    assert_eq!(inserted["type"], "execute");
    assert_eq!(inserted["result"]["last_insert_rowid"], "9007199254740993");
    assert_eq!(
        socket.run(7, "SELECT *, 1.5, NULL FROM t").await.unwrap(),
        json!([[{"type": "integer", "value": "9007199254740993"},
                {"type": "text", "value": "ü😀\"\n"}, {"type": "blob", "base64": "AAE"},
                {"type": "float", "value": 1.5}, {"type": "null"}]])
    );
    let steps = json!([
        {"stmt": {"sql": "SELECT 1"}},
        {"stmt": {"sql": "INSERT INTO t(a) VALUES ('ü😀\"\n')"}, "condition": {"type": "ok", "step": 0}},
        {"stmt": {"sql": "SELECT 2"}, "condition": {"type": "ok", "step": 1}},
        {"stmt": {"sql": "SELECT 3"}, "condition": {"type": "is_autocommit"}},
    ]);
    let batch = json!({"type": "batch", "stream_id": 7, "batch": {"steps": steps}});
    let result = socket.ask(batch).await.unwrap()["result"].clone();
    assert_eq!(result["step_results"].as_array().unwrap().len(), 4);
    let error = &result["step_errors"][1];
    assert_eq!(
        (&error["code"], &error["extended_code"]),
        (&json!("SQLITE_CONSTRAINT"), &json!("SQLITE_CONSTRAINT_UNIQUE"))
    );
    assert!(result["step_results"][2].is_null() && result["step_results"][3].is_object());
    let describe =
        json!({"type": "describe", "stream_id": 7, "sql": "SELECT a FROM t WHERE id = :id"});
    let described = socket.ask(describe).await.unwrap()["result"].clone();
    assert_eq!(described["params"], json!([{"name": ":id"}]));
    assert_eq!(described["cols"], json!([{"name": "a", "decltype": "TEXT"}]));
    assert_eq!(
        (&described["is_explain"], &described["is_readonly"]),
        (&json!(false), &json!(true))
    );
    let autocommit = json!({"type": "get_autocommit", "stream_id": 7});
    assert_eq!(socket.ask(autocommit.clone()).await.unwrap()["is_autocommit"], true);
    socket.run(7, "BEGIN").await.unwrap();
    assert_eq!(socket.ask(autocommit).await.unwrap()["is_autocommit"], false);
    let close = json!({"type": "close_stream", "stream_id": 7});
    assert_eq!(socket.ask(close).await.unwrap(), json!({"type": "close_stream"}));
    assert_eq!(socket.run(7, "SELECT 1").await.unwrap_err(), "STREAM_UNKNOWN");
    assert_eq!(
        socket.ask(json!({"type": "execute", "stream_id": 7})).await.unwrap_err(),
        "STREAM_UNKNOWN"
    );
    assert_eq!(socket.ask(json!({"type": "close"})).await.unwrap_err(), "REQUEST_INVALID");
    assert_eq!(socket.ask(json!({"type": "dance"})).await.unwrap_err(), "JSON_INVALID");
}

/// Clients do not wait: not for a stream to be open, nor for the one before on the same id to be closed.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_waits_for_nothing_is_answered_in_order() {
    let node = ServedWriter::start().await;
    let mut socket = Socket::connect(&node.running.client, "/main", "hrana2", None).await.unwrap();
    socket.say(&json!({"type": "hello"})).await;
    let named = |id: i32| json!({"type": "execute", "stream_id": 1, "stmt": {"sql_id": id}});
    let store = |sql: &str| json!({"type": "store_sql", "sql_id": 5, "sql": sql});
    let forget = json!({"type": "close_sql", "sql_id": 5});
    let (open, close) = (
        json!({"type": "open_stream", "stream_id": 1}),
        json!({"type": "close_stream", "stream_id": 1}),
    );
    let requests = [
        open.clone(),
        execute(1, "CREATE TABLE t(x)"),
        execute(1, "BEGIN"),
        store("INSERT INTO t VALUES (1)"),
        named(5),
        forget.clone(),
        store("INSERT INTO t VALUES (2)"),
        named(5),
        forget,
        named(5),
        close.clone(),
        open,
        execute(1, "SELECT 3"),
        close,
    ];
    let count = requests.len();
    for request in requests {
        socket.send(request).await;
    }
    assert_eq!(socket.hear().await["type"], "hello_ok");
    let mut answers = vec![Json::Null; count + 1];
    let mut order = Vec::new();
    for _ in 0..count {
        let answer = socket.hear().await;
        let id = answer["request_id"].as_u64().unwrap() as usize;
        order.push(id);
        answers[id] = answer;
    }
    // Two streams, one after the other under the same id, and the connection's own requests.
    for stream in [&[2, 3, 5, 8, 11][..], &[13, 14]] {
        let answered: Vec<usize> = order.iter().copied().filter(|id| stream.contains(id)).collect();
        assert_eq!(answered, stream);
    }
    let failed: Vec<usize> =
        (1..=count).filter(|id| answers[*id]["type"] != "response_ok").collect();
    assert_eq!(failed, [10], "{answers:?}");
    assert_eq!(taken_apart(&answers[10]).unwrap_err(), "SQL_NOT_STORED");
    let rows = &answers[13]["response"]["result"]["rows"];
    assert_eq!(*rows, json!([[{"type": "integer", "value": "3"}]]));
    socket.open(1).await;
    assert_eq!(socket.value(1, "SELECT count(*) FROM t").await, "0", "the transaction was dropped");
}

/// Texts are the connection's: every stream of it has them, and no other connection.
#[tokio::test(flavor = "multi_thread")]
async fn texts_are_stored_for_the_connection() {
    let node = ServedWriter::start().await;
    let (mut mine, mut other) = (node.socket().await, node.socket().await);
    let store =
        |sql: &str| json!({"type": "store_sql", "sql_id": -1, "sql": format!("SELECT '{sql}'")});
    let stored =
        |stream: i32| json!({"type": "execute", "stream_id": stream, "stmt": {"sql_id": -1}});
    assert_eq!(mine.ask(store("mine")).await.unwrap(), json!({"type": "store_sql"}));
    mine.open(1).await;
    mine.open(2).await;
    other.open(1).await;
    assert_eq!(other.ask(stored(1)).await.unwrap_err(), "SQL_NOT_STORED");
    other.ask(store("other")).await.unwrap();
    for stream in [1, 2] {
        let got = mine.ask(stored(stream)).await.unwrap();
        assert_eq!(got["result"]["rows"][0][0]["value"], "mine");
    }
    let got = other.ask(stored(1)).await.unwrap();
    assert_eq!(got["result"]["rows"][0][0]["value"], "other");
    assert_eq!(mine.ask(store("again")).await.unwrap_err(), "SQL_STORE_TWICE");
    mine.ask(json!({"type": "close_stream", "stream_id": 1})).await.unwrap();
    assert!(mine.ask(stored(2)).await.is_ok(), "a stream that is closed takes none with it");
    let forget = json!({"type": "close_sql", "sql_id": -1});
    assert_eq!(mine.ask(forget).await.unwrap(), json!({"type": "close_sql"}));
    assert_eq!(mine.ask(stored(2)).await.unwrap_err(), "SQL_NOT_STORED");
    assert!(other.ask(stored(1)).await.is_ok());
}

/// Ids are numbers that the client chose, and mean nothing else; what a request lacks is its own error.
#[tokio::test(flavor = "multi_thread")]
async fn any_id_will_do_and_a_wrong_request_is_an_error_of_its_own() {
    let node = ServedWriter::start().await;
    let mut socket = node.socket().await;
    for id in [0, -1, i32::MIN, i32::MAX] {
        socket.open(id).await;
        assert_eq!(socket.value(id, "SELECT 1").await, "1");
        let cursor = json!({"type": "open_cursor", "stream_id": id, "cursor_id": id,
            "batch": {"steps": [{"stmt": {"sql": "SELECT 2"}}]}});
        assert_eq!(socket.ask(cursor).await.unwrap(), json!({"type": "open_cursor"}));
    }
    // The same number for two requests: each has its answer.
    let message = json!({"type": "request", "request_id": 7, "request":
        {"type": "close_cursor", "cursor_id": 0}});
    for kind in ["response_ok", "response_error"] {
        socket.say(&message).await;
        let answer = socket.hear().await;
        assert_eq!((&answer["request_id"], &answer["type"]), (&json!(7), &json!(kind)));
    }
    for (request, code) in [
        (json!({"type": "open_stream"}), "REQUEST_INVALID"),
        (json!({"type": "open_stream", "stream_id": 0}), "STREAM_EXISTS"),
        (json!({"type": "execute", "stmt": {"sql": "SELECT 1"}}), "REQUEST_INVALID"),
        (json!({"type": "execute", "stream_id": 0}), "REQUEST_INVALID"),
        (json!({"type": "execute", "stream_id": 9, "stmt": {"sql": "SELECT 1"}}), "STREAM_UNKNOWN"),
        (json!({"type": "batch", "stream_id": 0}), "REQUEST_INVALID"),
        (json!({"type": "describe", "stream_id": 0}), "SQL_NO_STATEMENT"),
        (json!({"type": "sequence", "stream_id": 0, "sql_id": 9}), "SQL_NOT_STORED"),
        (json!({"type": "fetch_cursor", "cursor_id": -1}), "REQUEST_INVALID"),
        (json!({"type": "fetch_cursor", "max_count": 1}), "REQUEST_INVALID"),
        (json!({"type": "fetch_cursor", "cursor_id": 9, "max_count": 1}), "CURSOR_UNKNOWN"),
        (json!({"type": "close_cursor", "cursor_id": 9}), "CURSOR_UNKNOWN"),
        (json!({"type": "close_stream", "stream_id": 9}), "STREAM_UNKNOWN"),
    ] {
        assert_eq!(socket.ask(request.clone()).await.unwrap_err(), code, "{request}");
    }
    socket.run(0, "CREATE TABLE t (x UNIQUE)").await.unwrap();
    let twice = execute(0, "INSERT INTO t VALUES (1), (1)");
    let id = socket.send(twice).await;
    let expected = json!({"type": "response_error", "request_id": id, "error": {
        "message": "UNIQUE constraint failed: t.x", "code": "SQLITE_CONSTRAINT",
        "extended_code": "SQLITE_CONSTRAINT_UNIQUE"}});
    assert_eq!(socket.hear().await, expected);
}

/// A batch of one stream waits for a lock that another stream of the same connection holds; a third one reads.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_stream_holds_up_no_other() {
    let node = ServedWriter::start().await;
    let mut socket = node.socket().await;
    for id in 1..=3 {
        socket.open(id).await;
    }
    socket.run(1, "CREATE TABLE t(x)").await.unwrap();
    socket.run(1, "BEGIN IMMEDIATE").await.unwrap();
    let waits = socket.send(execute(2, "INSERT INTO t VALUES (2)")).await;
    let behind = socket.send(execute(2, "SELECT count(*) FROM t")).await;
    assert_eq!(socket.value(3, "SELECT count(*) FROM t").await, "0");
    socket.run(1, "INSERT INTO t VALUES (1)").await.unwrap();
    let commit = socket.send(execute(1, "COMMIT")).await;
    let mut order = Vec::new();
    for _ in 0..3 {
        let answer = socket.hear().await;
        assert_eq!(answer["type"], "response_ok", "{answer}");
        order.push(answer["request_id"].as_i64().unwrap());
    }
    let place = |id: i64| order.iter().position(|o| *o == id).unwrap();
    assert!(place(waits) < place(behind) && order.contains(&commit), "{order:?}");
    assert_eq!(socket.value(3, "SELECT count(*) FROM t").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_goes_takes_its_transaction_with_it() {
    let node = ServedWriter::start().await;
    let (mut going, mut staying) = (node.socket().await, node.socket().await);
    going.open(1).await;
    staying.open(1).await;
    going.run(1, "CREATE TABLE t(x)").await.unwrap();
    going.run(1, "BEGIN IMMEDIATE").await.unwrap();
    going.run(1, "INSERT INTO t VALUES (1)").await.unwrap();
    drop(going);
    staying.run(1, "INSERT INTO t VALUES (2)").await.unwrap();
    assert_eq!(staying.value(1, "SELECT group_concat(x) FROM t").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_idles_is_ended_and_its_stream_says_so() {
    let limits = HttpLimits { stream_idle: Duration::from_millis(300), ..HttpLimits::default() };
    let node = ServedWriter::with(|server| server.limits(limits), |_| {}).await;
    let mut socket = node.socket().await;
    socket.open(1).await;
    socket.open(2).await;
    socket.run(1, "CREATE TABLE t(x)").await.unwrap();
    socket.run(1, "BEGIN TRANSACTION READONLY").await.unwrap();
    let expired = async {
        loop {
            tokio::time::sleep(Duration::from_millis(600)).await;
            if let Err(code) = socket.run(1, "SELECT 1").await {
                return code;
            }
        }
    };
    let code = tokio::time::timeout(SOON, expired).await.expect("it ends");
    assert_eq!(code, "STREAM_EXPIRED");
    assert_eq!(socket.value(2, "SELECT 1").await, "1", "one that holds nothing may idle");
}

/// Each event began the wait for the next look anew: a stream that talked, or an answer that the client did not read,
/// kept the transactions of all others open.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_others_do_keeps_an_idle_transaction_open() {
    let idle = Duration::from_millis(300);
    let limits = HttpLimits { streams: 2, stream_idle: idle, ..HttpLimits::default() };
    let node = ServedWriter::with(|server| server.limits(limits), |_| {}).await;
    let (mut socket, mut other) = (node.socket().await, node.socket().await);
    let open = json!({"type": "open_stream", "stream_id": 1});
    let close = json!({"type": "close_stream", "stream_id": 1});
    socket.open(1).await;
    socket.open(2).await;
    socket.run(1, "BEGIN TRANSACTION READONLY").await.unwrap();
    let talks = async {
        while other.ask(open.clone()).await.is_err() {
            socket.value(2, "SELECT 1").await;
        }
    };
    tokio::time::timeout(SOON, talks).await.expect("its place is free");
    assert_eq!(socket.run(1, "SELECT 1").await.unwrap_err(), "STREAM_EXPIRED");

    other.ask(close).await.unwrap();
    socket.open(3).await;
    socket.run(3, "BEGIN TRANSACTION READONLY").await.unwrap();
    for _ in 0..20 {
        socket.send(execute(2, "SELECT hex(zeroblob(1000000))")).await;
    }
    let takes_nothing = async { while other.ask(open.clone()).await.is_err() {} };
    tokio::time::timeout(SOON, takes_nothing).await.expect("its place is free");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_version_has_not_what_came_later() {
    let node = ServedWriter::start().await;
    let connect =
        |protocols: &'static str| Socket::connect(&node.running.client, "/", protocols, None);
    assert_eq!(connect("hrana3-protobuf").await.err(), Some(501));
    for (protocol, lacking) in [("", 7), ("hrana1", 7), ("hrana1, hrana2", 3), ("hrana3", 0)] {
        let mut socket = connect(protocol).await.unwrap();
        socket.open(1).await;
        let mut refused = 0;
        for request in [
            json!({"type": "sequence", "stream_id": 1, "sql": "SELECT 1"}),
            json!({"type": "describe", "stream_id": 1, "sql": "SELECT 1"}),
            json!({"type": "store_sql", "sql_id": 1, "sql": "SELECT 1"}),
            json!({"type": "close_sql", "sql_id": 1}),
            json!({"type": "get_autocommit", "stream_id": 1}),
            json!({"type": "open_cursor", "stream_id": 1, "cursor_id": 1, "batch": {"steps": []}}),
            json!({"type": "close_cursor", "cursor_id": 1}),
        ] {
            if let Err(code) = socket.ask(request).await {
                assert_eq!(code, "VERSION_TOO_OLD", "{protocol}");
                refused += 1;
            }
        }
        assert_eq!(refused, lacking, "{protocol}");
        socket.say(&json!({"type": "hello"})).await;
        assert_eq!(socket.hear().await["type"], "hello_ok");
        socket.say(&json!({"type": "hello"})).await;
        let again = if lacking == 7 { "hello_error" } else { "hello_ok" };
        assert_eq!(socket.hear().await["type"], again, "{protocol}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_gives_what_it_is_asked_for() {
    let node = ServedWriter::start().await;
    let mut socket = node.socket().await;
    socket.open(1).await;
    let open = |cursor: i32, steps: Json| json!({"type": "open_cursor", "stream_id": 1, "cursor_id": cursor, "batch": {"steps": steps}});
    let fetch = |most: u32| json!({"type": "fetch_cursor", "cursor_id": 9, "max_count": most});
    let close = json!({"type": "close_cursor", "cursor_id": 9});
    let steps = json!([
        {"stmt": {"sql": "SELECT 1 AS n UNION SELECT 2"}},
        {"stmt": {"sql": "SELECT nothing"}},
        {"stmt": {"sql": "SELECT 3"}, "condition": {"type": "ok", "step": 1}},
        {"stmt": {"sql": many(3000)}},
    ]);
    socket.ask(open(9, steps)).await.unwrap();
    let first = socket.ask(fetch(2)).await.unwrap();
    assert_eq!(
        first["entries"][0],
        json!({"type": "step_begin", "step": 0, "cols": [{"name": "n", "decltype": null}]})
    );
    assert_eq!(
        first["entries"][1],
        json!({"type": "row", "row": [{"type": "integer", "value": "1"}]})
    );
    assert_eq!((first["entries"].as_array().unwrap().len(), &first["done"]), (2, &json!(false)));
    assert_eq!(socket.run(1, "SELECT 1").await.unwrap_err(), "CURSOR_OPEN");
    assert_eq!(socket.ask(open(10, json!([]))).await.unwrap_err(), "CURSOR_OPEN");
    let mut kinds = std::collections::BTreeMap::new();
    loop {
        let portion = socket.ask(fetch(100_000)).await.unwrap();
        assert!(portion.to_string().len() < 3 << 20, "portions are bounded");
        for entry in portion["entries"].as_array().unwrap() {
            *kinds.entry(entry["type"].as_str().unwrap().to_owned()).or_insert(0) += 1;
        }
        if portion["done"] == true {
            break;
        }
    }
    let expected = [("row", 3001), ("step_begin", 1), ("step_end", 2), ("step_error", 1)];
    assert_eq!(kinds.iter().map(|(k, n)| (k.as_str(), *n)).collect::<Vec<_>>(), expected);
    assert_eq!(
        socket.ask(fetch(1)).await.unwrap(),
        json!({"type": "fetch_cursor", "entries": [], "done": true})
    );
    socket.ask(close.clone()).await.unwrap();
    assert_eq!(socket.ask(fetch(1)).await.unwrap_err(), "CURSOR_UNKNOWN");
    assert_eq!(socket.ask(close).await.unwrap_err(), "CURSOR_UNKNOWN");
    assert_eq!(socket.value(1, "SELECT 4").await, "4", "the stream goes on");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_that_is_closed_early_leaves_its_stream_as_it_was() {
    let node = ServedWriter::start().await;
    let mut socket = node.socket().await;
    socket.open(1).await;
    socket.run(1, "CREATE TABLE t(x)").await.unwrap();
    let open = |sql: &str| {
        json!({"type": "open_cursor", "stream_id": 1, "cursor_id": 1,
               "batch": {"steps": [{"stmt": {"sql": sql}}]}})
    };
    let close = json!({"type": "close_cursor", "cursor_id": 1});
    socket.ask(open(&endless())).await.unwrap();
    socket.ask(close.clone()).await.unwrap();
    assert_eq!(socket.value(1, "SELECT 1").await, "1");

    socket.run(1, "BEGIN TRANSACTION READONLY").await.unwrap();
    socket.ask(open(&many(1000))).await.unwrap();
    socket.ask(close.clone()).await.unwrap();
    let autocommit = json!({"type": "get_autocommit", "stream_id": 1});
    assert_eq!(socket.ask(autocommit).await.unwrap()["is_autocommit"], false, "still in it");
    socket.run(1, "COMMIT").await.unwrap();

    socket.ask(open("INSERT INTO t VALUES (1) RETURNING x")).await.unwrap();
    socket.ask(close).await.unwrap();
    assert_eq!(socket.value(1, "SELECT count(*) FROM t").await, "1");

    socket.ask(open(&endless())).await.unwrap();
    socket.ask(json!({"type": "close_stream", "stream_id": 1})).await.unwrap();
    socket.open(1).await;
    assert_eq!(socket.value(1, "SELECT 1").await, "1", "a stream takes its cursor with it");
}

/// Of the tokens `right` (which may read), `other` (which may do so elsewhere).
const TOKENS: &str = "web main:read,write 27042f4e6eca7d0b2a7ee4026df2ecfa51d3339e6d122aa099118ecd8563bad9\n\
    web2 orders:read d9298a10d1b0735837dc4bd85dac641b0f3cef27a47e5d53a54f2f3f5b2fcffa\n";

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_answered_before_a_good_hello() {
    let tokens = Tokens::read(TOKENS).unwrap();
    let node = ServedWriter::with(|server| server.logins(Logins::Tokens(tokens)), |_| {}).await;
    let connect = |token| Socket::connect(&node.running.client, "/", "hrana2", token);
    assert_eq!(connect(Some("wrong")).await.err(), Some(401));
    assert_eq!(connect(Some("other")).await.err(), Some(403));
    let mut header = connect(Some("right")).await.unwrap();
    header.open(1).await;
    assert_eq!(header.run(1, "CREATE TABLE t(x)").await.unwrap_err(), "AUTH_SCOPE");
    // A stranger is not told whether there is such a database.
    let mut nowhere =
        Socket::connect(&node.running.client, "/orders", "hrana2", None).await.unwrap();
    nowhere.say(&json!({"type": "hello", "jwt": "other"})).await;
    assert_eq!(nowhere.hear().await["error"]["code"], "DATABASE_UNKNOWN");
    let known = Socket::connect(&node.running.client, "/orders", "hrana2", Some("other")).await;
    assert_eq!(known.err(), Some(404));

    let mut socket = connect(None).await.unwrap();
    let open = json!({"type": "open_stream", "stream_id": 1});
    let hello = |jwt: &str| json!({"type": "hello", "jwt": jwt});
    assert_eq!(socket.ask(open.clone()).await.unwrap_err(), "AUTH_REQUIRED");
    socket.say(&hello("wrong")).await;
    let refused = socket.hear().await;
    assert_eq!(
        (&refused["type"], &refused["error"]["code"]),
        (&json!("hello_error"), &json!("AUTH_REQUIRED"))
    );
    assert_eq!(socket.hear().await["close"], 1008, "a failed hello ends the connection");
    let mut socket = connect(None).await.unwrap();
    socket.say(&hello("right")).await;
    assert_eq!(socket.hear().await["type"], "hello_ok");
    socket.open(1).await;
    assert_eq!(socket.value(1, "SELECT 1").await, "1");
    socket.say(&hello("wrong")).await;
    assert_eq!(socket.hear().await["type"], "hello_error");
    assert_eq!(socket.hear().await["close"], 1008);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_message_ends_the_connection_with_its_reason() {
    let node = ServedWriter::start().await;
    for (message, code) in [
        (Message::text("{"), 1002),
        (Message::text(r#"{"type":"hullo"}"#), 1002),
        (Message::binary(vec![8, 1]), 1003),
    ] {
        let mut socket = node.socket().await;
        socket.inner.send(message).await.unwrap();
        let end = socket.hear().await;
        assert_eq!(end["close"], code, "{end}");
        assert!(!end["reason"].as_str().unwrap().is_empty());
    }
}

/// What was accepted is answered; what holds nothing goes at once; a listed close code tells a client to look
/// for another node.
#[tokio::test(flavor = "multi_thread")]
async fn the_end_answers_what_it_accepted() {
    let mut node = ServedWriter::start().await;
    let (mut holder, mut socket) = (node.socket().await, node.socket().await);
    holder.open(1).await;
    socket.open(1).await;
    holder.run(1, "CREATE TABLE t(x)").await.unwrap();
    holder.run(1, "BEGIN IMMEDIATE").await.unwrap();
    // It waits for the transaction, which ends with its connection.
    let waiting = socket.send(execute(1, "INSERT INTO t VALUES (1)")).await;
    let behind = socket.send(execute(1, "SELECT count(*) FROM t")).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    node.running.ask_to_end();
    assert_eq!(holder.hear().await["close"], 1001);
    drop(holder);
    for id in [waiting, behind] {
        let answer = socket.hear().await;
        assert_eq!((&answer["request_id"], &answer["type"]), (&json!(id), &json!("response_ok")));
    }
    assert_eq!(socket.hear().await["close"], 1001);
    drop(socket);
    node.running.ended().await;
}

/// Who has shown nothing may say no more than who it is, and not take long.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_stranger_costs_little() {
    let limits = HttpLimits { head_timeout: Duration::from_millis(700), ..HttpLimits::default() };
    let hash = hex::text(&hash_of("good"));
    let tokens = Tokens::read(&format!("a *:write {hash}")).unwrap();
    let logins = Logins::Tokens(tokens);
    let node = ServedWriter::with(|server| server.limits(limits).logins(logins), |_| {}).await;
    let large = "x".repeat(20 << 10);
    let stranger =
        async || Socket::connect(&node.running.client, "/", "hrana3", None).await.unwrap();

    let mut silent = stranger().await;
    assert_eq!(silent.hear().await["close"], 1008, "it said nothing");
    let mut talker = stranger().await;
    let talks = async {
        loop {
            talker.send(json!({"type": "open_stream", "stream_id": 1})).await;
            let answer = talker.hear().await;
            if answer["type"] != "response_error" {
                return answer;
            }
        }
    };
    let end = tokio::time::timeout(SOON, talks).await.expect("it ends");
    assert_eq!(end["close"], 1008, "it said everything but who it is");
    let mut greedy = stranger().await;
    greedy.say(&json!({"type": "hello", "jwt": large})).await;
    assert_eq!(greedy.hear().await["close"], 1009, "it said too much");
    let mut guest = stranger().await;
    // Without a wait in between, as clients do.
    guest.say(&json!({"type": "hello", "jwt": "good"})).await;
    guest.send(json!({"type": "open_stream", "stream_id": 1})).await;
    guest.send(execute(1, &format!("SELECT length('{large}')"))).await;
    assert_eq!(guest.hear().await["type"], "hello_ok");
    guest.hear().await;
    let rows = guest.hear().await["response"]["result"]["rows"].clone();
    assert_eq!(rows[0][0]["value"], "20480");
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(guest.value(1, "SELECT 1").await, "1", "it is known: it may be silent");
}
