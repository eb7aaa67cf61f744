//! What readers report to their writer: it trusts only reports from a copy of its database.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::Audit;
use syncline_base::change::{Position, hex};
use syncline_engine::{Database, DatabaseOptions, RequestOptions, State};
use syncline_transport::readers::Report;

use crate::support::http::{Answer, Running, SOON, listener, open, send, server, url};

struct Writer {
    running: Running,
    database: Database,
    audit: Audit,
}

impl Writer {
    async fn start(dir: &Path, data: &str) -> Writer {
        let mut options = DatabaseOptions::writer(dir.join("main.db"));
        (options.data_dir, options.node) = (dir.join(data), "w".into());
        // A backup says who held the database when it was made.
        options.take_over = true;
        let listen = listener().await;
        options.advertise = url(&listen);
        let database = open(options).await;
        let served = database.clone();
        let audit = Audit::to_file(&dir.join("audit.jsonl")).unwrap();
        let build = |advertise: &str| server("w", advertise, served).audit(audit.clone());
        Writer { running: Running::on(listen, build).await, database, audit }
    }

    async fn run(&self, sql: &str) {
        let mut session = self.database.session();
        session.sequence(sql, &RequestOptions::default()).await.unwrap();
    }

    async fn report(&self, body: Json) -> Answer {
        let head = "POST /v1/databases/main/readers HTTP/1.1\nhost: localhost\ncontent-type: application/json";
        send(&self.running.client, head, body.to_string().as_bytes()).await
    }

    async fn end(mut self) {
        self.running.ask_to_end();
        self.running.ended().await;
        close(self.database).await;
    }
}

async fn close(database: Database) {
    tokio::task::spawn_blocking(move || database.close()).await.unwrap();
}

fn as_json(node: &str, report: &Report) -> Json {
    let signature = hex::text(&report.signature.unwrap());
    json!({"node": node, "position": report.position.to_string(), "signature": signature, "capabilities": 0x3ff})
}

/// A subscriber of the feed knows every position, and what they are made of; that is not enough.
#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_cannot_stop_the_writer() {
    let dir = tempfile::tempdir().unwrap();
    let writer = Writer::start(dir.path(), "w").await;
    writer.run("CREATE TABLE t (id INTEGER PRIMARY KEY)").await;
    let here = writer.database.position();
    let ahead = Position { version: here.version.next(), ..here };
    let made_up = "99.999.00000000000000000000000000000000";
    for position in [made_up, &ahead.to_string(), &here.to_string()] {
        for signature in
            [Json::Null, json!("00".repeat(32)), json!("no hex"), json!("é".repeat(32))]
        {
            let report = json!({"node": "x", "position": position, "signature": signature});
            let answer = writer.report(report).await;
            assert_eq!((answer.status, answer.code().as_str()), (400, "READER_UNPROVED"));
        }
    }
    let zero = Position::default().to_string();
    let answer = writer.report(json!({"node": "x", "position": zero, "undone": made_up})).await;
    assert_eq!((answer.status, answer.code().as_str()), (400, "READER_UNPROVED"));
    // A reader that has no copy yet.
    assert_eq!(writer.report(json!({"node": "x", "position": zero})).await.status, 204);
    writer.run("INSERT INTO t VALUES (1)").await;
    let status = writer.database.status();
    assert_eq!((status.state, status.readers.len()), (State::Ok, 0));
    writer.audit.flush().await;
    let audited = std::fs::read_to_string(dir.path().join("audit.jsonl")).unwrap();
    assert!(!audited.contains("restored"), "{audited}");
    writer.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_before_release_0_5_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let writer = Writer::start(dir.path(), "w").await;
    writer.run("CREATE TABLE t (id INTEGER PRIMARY KEY)").await;
    let mut options = DatabaseOptions::reader(dir.path().join("main.db"), dir.path().join("r"));
    options.node = "r".into();
    let reader = open(options).await;
    let current = as_json("r", &reader.report());
    close(reader).await;

    let mut of_0_4 = current.clone();
    of_0_4["capabilities"] = json!(0x3f);
    let mut of_0_3 = current.clone();
    of_0_3.as_object_mut().unwrap().remove("capabilities");
    for older in [of_0_3, of_0_4] {
        assert_eq!(writer.report(older).await.code(), "CLUSTER_NOT_UPGRADED");
    }
    assert_eq!(writer.report(current).await.status, 204);
    writer.end().await;
}

/// A backup was put back while the writer was down, and its new node knows of nothing: the reader does.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_saw_more_stops_the_writer_and_that_is_written_down() {
    let dir = tempfile::tempdir().unwrap();
    let file = |suffix: &str| dir.path().join(format!("main.db{suffix}"));
    let writer = Writer::start(dir.path(), "w").await;
    writer.run("CREATE TABLE t (id INTEGER PRIMARY KEY)").await;
    {
        let from = rusqlite::Connection::open(file("")).unwrap();
        let mut to = rusqlite::Connection::open(dir.path().join("backup")).unwrap();
        let backup = rusqlite::backup::Backup::new(&from, &mut to).unwrap();
        backup.run_to_completion(1_000, Duration::ZERO, None).unwrap();
    }
    writer.run("INSERT INTO t VALUES (1)").await;
    let mut options = DatabaseOptions::reader(file(""), dir.path().join("r"));
    options.node = "r".into();
    let reader = open(options).await;
    let began = std::time::Instant::now();
    while reader.position().chain != writer.database.position().chain {
        assert!(began.elapsed() < SOON, "the reader does not catch up");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let report = reader.report();
    close(reader).await;
    writer.end().await;
    for suffix in ["-wal", "-shm", "-mark"] {
        let _ = std::fs::remove_file(file(suffix));
    }
    std::fs::rename(dir.path().join("backup"), file("")).unwrap();
    let writer = Writer::start(dir.path(), "another").await;
    assert_eq!(writer.database.status().state, State::Ok, "nothing here tells of the restore");
    // In the name of another it is no proof.
    assert_eq!(writer.report(as_json("x", &report)).await.code(), "READER_UNPROVED");
    assert_eq!(writer.report(as_json("r", &report)).await.status, 204);
    let audit = dir.path().join("audit.jsonl");
    while !std::fs::read_to_string(&audit).unwrap().contains("\"what\":\"restored\"") {
        assert!(began.elapsed() < SOON, "nothing was written down");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let status = writer.database.status();
    assert_eq!(status.state, State::Restored);
    assert!(status.note.contains("\"r\""), "{}", status.note);
    writer.end().await;
}
