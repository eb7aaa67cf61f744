//! The change feed and the snapshot: what an application that follows a database is told.

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;
use syncline_base::buffers::Buffers;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::support::http::{Answer, SOON, ServedWriter, chunk, send, write};

impl ServedWriter {
    /// Runs a statement; returns the position after it.
    async fn commit(&self, sql: &str) -> String {
        let body =
            json!({"requests": [{"type": "execute", "stmt": {"sql": sql}}, {"type": "close"}]});
        let head = "POST /v2/pipeline HTTP/1.1\nhost: localhost";
        let answer = send(&self.running.client, head, body.to_string().as_bytes()).await;
        assert_eq!(answer.json()["results"][0]["type"], "ok", "{}", answer.text());
        answer.header("syncline-position").unwrap().to_owned()
    }

    async fn get(&self, path: &str, headers: &str) -> Answer {
        let head = format!("GET /v1/databases/main/{path} HTTP/1.1\nhost: localhost\n{headers}");
        send(&self.running.client, &head, b"").await
    }

    /// Everything after `position`, line by line.
    async fn changes(&self, position: &str, more: &str) -> Vec<Json> {
        let answer = self.get(&format!("changes?after={position}{more}"), "").await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        lines(&answer)
    }
}

fn lines(answer: &Answer) -> Vec<Json> {
    answer.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_commit_is_told_with_the_names_it_had() {
    let node = ServedWriter::start().await;
    let begin = node.database.position().to_string();
    node.commit("CREATE TABLE t(id INTEGER PRIMARY KEY, old)").await;
    let inserted = node.commit("INSERT INTO t VALUES (1, 'x'), (2, x'00ff')").await;
    node.commit("ALTER TABLE t RENAME COLUMN old TO new").await;
    node.commit("UPDATE t SET new = 9007199254740993 WHERE id = 1").await;
    node.commit("CREATE TABLE plain(line)").await;
    let last = node.commit("INSERT INTO plain VALUES (1.5)").await;

    let commits = node.changes(&begin, "").await;
    assert_eq!(commits.len(), 6, "{commits:#?}");
    assert_eq!(commits[1]["position"], inserted);
    assert!(commits[1]["at"].as_str().is_some_and(|at| at.starts_with("20") && at.ends_with('Z')));
    assert_eq!(
        commits[1]["changes"],
        json!([
            {"table": "t", "op": "insert", "key": {"id": 1}, "after": {"id": 1, "old": "x"}},
            {"table": "t", "op": "insert", "key": {"id": 2}, "after": {"id": 2, "old": {"base64": "AP8"}}},
        ])
    );
    assert_eq!(commits[2]["changes"][0]["op"], "schema");
    assert_eq!(
        commits[3]["changes"],
        json!([
            {"table": "t", "op": "update", "key": {"id": 1}, "before": {"id": 1, "new": "x"},
             "after": {"id": 1, "new": {"integer": "9007199254740993"}}},
        ])
    );
    assert_eq!(
        commits[5]["changes"],
        json!([
            {"table": "plain", "op": "insert", "key": {"rowid": 1}, "after": {"line": 1.5}},
        ])
    );

    let rest = node.changes(&inserted, "&tables=plain,none").await;
    assert_eq!(rest.len(), 2, "{rest:#?}");
    assert_eq!(rest[1]["position"], last);
    assert!(node.changes(&last, "").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_hears_of_each_commit_as_it_comes() {
    let node = ServedWriter::start().await;
    let begin = node.commit("CREATE TABLE t(a INTEGER PRIMARY KEY)").await;
    let mut stream = TcpStream::connect(&node.running.client).await.unwrap();
    let head = format!(
        "GET /v1/databases/main/changes?after={begin}&follow=true HTTP/1.1\nhost: localhost\n\
         accept: text/event-stream"
    );
    write(&mut stream, &head, b"").await;
    let mut answered = Vec::new();
    while !answered.ends_with(b"\r\n\r\n") {
        answered.push(stream.read_u8().await.unwrap());
    }
    let answered = String::from_utf8(answered).unwrap();
    assert!(answered.contains("content-type: text/event-stream"), "{answered}");
    for n in 1..=3 {
        let position = node.commit(&format!("INSERT INTO t VALUES ({n})")).await;
        let event = tokio::time::timeout(SOON, chunk(&mut stream)).await.expect("an event");
        let event = String::from_utf8(event).unwrap();
        let data = event.strip_prefix(&format!("id: {position}\ndata: ")).expect(&event);
        assert!(data.ends_with("\n\n"));
        let commit: Json = serde_json::from_str(data).unwrap();
        assert_eq!(commit["changes"][0]["after"], json!({"a": n}));
    }
    // Connecting again with the last id goes on after it.
    let last = node.database.position().to_string();
    let again = node.get("changes", &format!("last-event-id: {last}")).await;
    assert_eq!((again.status, again.text()), (200, ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_of_another_history_is_refused() {
    let node = ServedWriter::start().await;
    node.commit("CREATE TABLE t(a)").await;
    let now = node.database.position();
    let fork = format!("{}.{}.{:032x}", now.epoch, now.version, 0xbad);
    let answer = node.get(&format!("changes?after={fork}&follow=true"), "").await;
    assert_eq!((answer.status, answer.code().as_str()), (409, "DIVERGED"), "{}", answer.text());
    let wrong = node.get("changes?after=12", "").await;
    assert_eq!((wrong.status, wrong.code().as_str()), (400, "POSITION_INVALID"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_and_the_changes_after_it_give_everything() {
    let node = ServedWriter::start().await;
    node.commit("CREATE TABLE t(id INTEGER PRIMARY KEY, a)").await;
    node.commit("CREATE TABLE plain(line)").await;
    node.commit("CREATE INDEX i ON t(a)").await;
    node.commit("INSERT INTO t VALUES (1, 'x'), (2, NULL)").await;
    let position = node.commit("INSERT INTO plain VALUES ('p')").await;
    let answer = node.get("snapshot", "").await;
    assert_eq!(answer.status, 200);
    let lines = lines(&answer);
    let of = |kind: &str| lines.iter().filter(|line| line["type"] == kind).collect::<Vec<_>>();
    assert_eq!(of("schema").len(), 3, "{lines:#?}");
    assert_eq!(
        of("row"),
        [
            &json!({"type": "row", "table": "t", "values": {"id": 1, "a": "x"}}),
            &json!({"type": "row", "table": "t", "values": {"id": 2, "a": null}}),
            &json!({"type": "row", "table": "plain", "rowid": 1, "values": {"line": "p"}}),
        ]
    );
    let end = json!({"type": "position", "position": position});
    assert_eq!(lines.last(), Some(&end));
    assert!(node.changes(&position, "").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_commit_is_told_in_pieces_and_whole() {
    let node = ServedWriter::start().await;
    let begin = node.commit("CREATE TABLE t(a INTEGER PRIMARY KEY, b)").await;
    node.commit(
        "INSERT INTO t WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 4000) \
         SELECT n, hex(randomblob(500)) FROM c",
    )
    .await;
    let last = node.commit("CREATE TABLE other(a)").await;
    let commits = node.changes(&begin, "").await;
    assert_eq!(commits.len(), 2);
    assert_eq!(commits[0]["changes"].as_array().unwrap().len(), 4_000);
    let ids = commits[0]["changes"].as_array().unwrap().iter().map(|c| c["key"]["a"].as_i64());
    assert!(ids.eq((1..=4_000).map(Some)), "each once, in order");
    let others = node.changes(&begin, "&tables=other").await;
    assert_eq!(others.len(), 1, "the large one is passed over: {others:?}");
    assert_eq!(others[0]["position"], last);
}

/// A change is never split, so one that is larger than the memory there is for it ends the feed: with a reason
/// on a line of its own, and behind the last commit that was told whole.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_without_memory_ends_the_feed_with_its_reason() {
    let little = || HttpLimits { buffers: Buffers::new(1 << 20), ..HttpLimits::default() };
    let node = ServedWriter::with(|server| server.limits(little()), |_| {}).await;
    let begin = node.commit("CREATE TABLE t(a INTEGER PRIMARY KEY, b)").await;
    node.commit(
        "INSERT INTO t WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 1500) \
         SELECT n, hex(zeroblob(iif(n = 1500, 1000000, 500))) FROM c",
    )
    .await;
    let large = node.commit("CREATE TABLE other(a)").await;
    node.commit("INSERT INTO t VALUES (9999, hex(zeroblob(1000000)))").await;

    let broken = node.get(&format!("changes?after={begin}"), "").await;
    let lines: Vec<&str> = broken.text().lines().collect();
    let [commit, last] = lines[..] else { panic!("{} lines", lines.len()) };
    assert!(serde_json::from_str::<Json>(commit).is_err(), "it has no end");
    assert_eq!(serde_json::from_str::<Json>(last).unwrap()["error"]["code"], "BUFFERS_FULL");
    let events = node.get(&format!("changes?after={begin}"), "accept: text/event-stream").await;
    let (_, last) = events.text().rsplit_once("\nid: ").unwrap();
    assert!(last.starts_with(&format!("{begin}\nevent: error\n")), "{last}");

    let refused = node.get(&format!("changes?after={large}"), "").await;
    assert_eq!((refused.status, refused.code().as_str()), (503, "BUFFERS_FULL"));
    assert_eq!(node.changes(&begin, "&tables=other").await.len(), 1, "who does not want it passes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_ends_with_the_server() {
    let mut node = ServedWriter::start().await;
    let mut stream = TcpStream::connect(&node.running.client).await.unwrap();
    let head = "GET /v1/databases/main/changes?follow=true HTTP/1.1\nhost: localhost";
    write(&mut stream, head, b"").await;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    node.running.ask_to_end();
    let last = tokio::time::timeout(SOON, chunk(&mut stream)).await.expect("the end");
    assert!(last.is_empty(), "a whole chunked body, ended");
}

/// A misspelled table must not look like a table without changes.
#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_table_is_reported() {
    let node = ServedWriter::start().await;
    let begin = node.commit("CREATE TABLE Orders(a)").await;
    node.commit("CREATE TABLE old(a)").await;
    node.commit("ALTER TABLE old RENAME TO gone").await;
    let dropped = node.commit("DROP TABLE gone").await;
    node.commit("INSERT INTO orders VALUES (1)").await;

    let resumed = format!("changes?after={begin}&tables=odrers");
    for path in ["changes?tables=odrers", "snapshot?tables=order", &resumed] {
        let answer = node.get(path, "").await;
        assert_eq!(answer.status, 400, "{path}");
        assert_eq!(lines(&answer)[0]["error"]["code"], "NO_SUCH_TABLE", "{path}");
    }
    for path in ["changes?tables=orders,odrers", "snapshot?tables=orders,odrers"] {
        let answer = node.get(path, "").await;
        assert_eq!(answer.status, 200, "{path}");
        assert_eq!(answer.header("syncline-unknown-tables"), Some("odrers"), "{path}");
    }
    let in_history = format!("changes?after={begin}&tables=old,gone");
    for path in ["changes?tables=ORDERS,", "snapshot?tables=orders", &in_history] {
        let answer = node.get(path, "").await;
        assert_eq!(
            (answer.status, answer.header("syncline-unknown-tables")),
            (200, None),
            "{path}"
        );
    }

    // A consumer that reconnects after one of its tables was dropped still gets the others.
    let answer =
        node.get("changes?tables=orders,gone,x%0Ay", &format!("last-event-id: {dropped}")).await;
    assert_eq!(answer.header("syncline-unknown-tables"), Some("gone,x%0Ay"));
    assert_eq!(lines(&answer).len(), 1);
}
