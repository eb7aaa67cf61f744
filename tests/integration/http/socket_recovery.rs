//! A WebSocket stream that had lost its transaction failed for ever, so connection pools never recovered.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::http::{Pair, SOON, ServedWriter, listener, send, url};
use crate::support::pipeline;
use crate::support::socket::{Socket, execute};
use crate::support::voters::{QUORUM, Voters};

const ROWS: &str = "SELECT coalesce(group_concat(n), '') FROM t";

/// A socket with the stream 1.
async fn connect(address: &str, protocol: &str) -> Socket {
    let mut socket = Socket::connect(address, "/", protocol, None).await.unwrap();
    socket.open(1).await;
    socket
}

async fn run_all(socket: &mut Socket, statements: &[&str]) {
    for sql in statements {
        socket.run(1, sql).await.unwrap_or_else(|code| panic!("{sql}: {code}"));
    }
}

async fn assert_fails(socket: &mut Socket, sql: &str, code: &str) {
    assert_eq!(socket.run(1, sql).await, Err(code.to_owned()), "{sql}");
}

async fn assert_closes(socket: &mut Socket, sql: &str) {
    socket.send(execute(1, sql)).await;
    let answer = socket.hear().await;
    assert_eq!(answer["close"], 1013, "{sql}: {answer}");
}

fn batch(steps: &Json) -> Json {
    json!({"type": "batch", "stream_id": 1, "batch": {"steps": steps}})
}

/// A node with room for one stream.
async fn impatient_node() -> ServedWriter {
    let limits =
        HttpLimits { streams: 1, stream_idle: Duration::from_millis(900), ..HttpLimits::default() };
    ServedWriter::with(|server| server.limits(limits), |_| {}).await
}

/// Waits until stream 1 has expired, which makes room for another stream.
async fn wait_for_expiry(socket: &mut Socket) {
    let expired = async {
        while socket.ask(json!({"type": "open_stream", "stream_id": 2})).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SOON, expired).await.expect("the stream expires");
    socket.ask(json!({"type": "close_stream", "stream_id": 2})).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn an_idle_transaction_fails_until_its_client_ends_it() {
    let node = impatient_node().await;
    let socket = &mut connect(&node.running.client, "hrana3").await;
    run_all(socket, &["CREATE TABLE t (n)", "PRAGMA recursive_triggers = ON"]).await;
    let sequence = |sql| json!({"type": "sequence", "stream_id": 1, "sql": sql});
    for (end, succeeds) in [("ROLLBACK", true), ("COMMIT", false), ("BEGIN; COMMIT", true)] {
        socket.ask(sequence("BEGIN; INSERT INTO t VALUES (0)")).await.unwrap();
        wait_for_expiry(socket).await;
        let insert = json!({"stmt": {"sql": "INSERT INTO t VALUES (0)"}});
        for request in [
            execute(1, "RELEASE a"),
            sequence("INSERT INTO t VALUES (0); COMMIT"),
            batch(
                &json!([{"stmt": {"sql": "BEGIN"}, "condition": {"type": "is_autocommit"}}, insert]),
            ),
            batch(&json!([{"stmt": {"sql": "COMMIT"}}, {"stmt": {"sql": "BEGIN"}}, insert])),
            execute(1, "INSERT INTO t VALUES (0)"),
        ] {
            assert_eq!(
                socket.ask(request.clone()).await,
                Err("STREAM_EXPIRED".into()),
                "{request}"
            );
        }
        let autocommit = socket.ask(json!({"type": "get_autocommit", "stream_id": 1})).await;
        assert_eq!(autocommit.unwrap()["is_autocommit"], false);
        assert_eq!(socket.ask(sequence(end)).await.is_ok(), succeeds, "{end}");
        run_all(socket, &["INSERT INTO t VALUES (1)"]).await;
        assert_eq!(socket.value(1, "PRAGMA recursive_triggers").await, "1");
    }
    assert_eq!(socket.value(1, ROWS).await, "1,1,1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_stream_outlives_an_idle_cursor_only_if_its_settings_are_known() {
    let node = impatient_node().await;
    let socket = &mut connect(&node.running.client, "hrana3").await;
    let endless = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT hex(zeroblob(5000)) FROM c";
    let abandon_cursor = async |socket: &mut Socket, statements: &[&str]| {
        let steps: Json = statements.iter().map(|sql| json!({"stmt": {"sql": sql}})).collect();
        let open = json!({"type": "open_cursor", "stream_id": 1, "cursor_id": 1, "batch": {"steps": steps}});
        socket.ask(open).await.unwrap();
        wait_for_expiry(socket).await;
        socket.ask(json!({"type": "close_cursor", "cursor_id": 1})).await.unwrap();
    };
    run_all(socket, &["PRAGMA recursive_triggers = ON"]).await;
    abandon_cursor(socket, &[endless]).await;
    assert_eq!(socket.value(1, "PRAGMA recursive_triggers").await, "1");
    abandon_cursor(socket, &["SELECT syncline_lock('job=1')", endless]).await;
    assert_closes(socket, "CREATE TABLE t (n)").await;
}

/// What the proxy does to the writer's responses to forwarded requests.
#[derive(Clone, Copy)]
enum Fault {
    None,
    LoseResponse,
    OmitSession,
}

/// The reader forwards through a proxy.
async fn pair_with_proxy() -> (Pair, Arc<Mutex<Fault>>) {
    let proxy = listener().await;
    let pair = Pair::with(|server| server, |reader| reader.writer = Some(url(&proxy))).await;
    let fault = Arc::new(Mutex::new(Fault::None));
    let (writer, shared) = (pair.writer.client.clone(), fault.clone());
    tokio::spawn(async move {
        while let Ok((reader, _)) = proxy.accept().await {
            let Ok(writer) = TcpStream::connect(&writer).await else { return };
            tokio::spawn(pass_on(reader, writer, shared.clone()));
        }
    });
    run_all(&mut connect(&pair.reader.client, "hrana3").await, &["CREATE TABLE t (n)"]).await;
    (pair, fault)
}

async fn pass_on(mut reader: TcpStream, mut writer: TcpStream, fault: Arc<Mutex<Fault>>) {
    let (mut from_reader, mut to_reader) = reader.split();
    let (mut from_writer, mut to_writer) = writer.split();
    let responses = async {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from_writer.read(&mut buffer).await {
            let mut text = String::from_utf8_lossy(&buffer[..length]).into_owned();
            match *fault.lock().unwrap() {
                Fault::LoseResponse if text.contains(r#""baton""#) => return,
                Fault::OmitSession => text = text.replace(r#""session""#, r#""ignored""#),
                _ => {}
            }
            if to_reader.write_all(text.as_bytes()).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        _ = tokio::io::copy(&mut from_reader, &mut to_writer) => {}
        () = responses => {}
    }
}

async fn lose_response(socket: &mut Socket, fault: &Mutex<Fault>, sql: &str) {
    *fault.lock().unwrap() = Fault::LoseResponse;
    assert_fails(socket, sql, "OUTCOME_UNKNOWN").await;
    *fault.lock().unwrap() = Fault::None;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_recovers_whichever_response_of_the_writer_is_lost() {
    let (pair, fault) = pair_with_proxy().await;
    let socket = &mut connect(&pair.reader.client, "hrana3").await;
    lose_response(socket, &fault, "INSERT INTO t VALUES (1)").await;
    run_all(socket, &["INSERT INTO t VALUES (2)", "BEGIN", "INSERT INTO t VALUES (3)"]).await;
    lose_response(socket, &fault, "COMMIT").await;
    run_all(socket, &["INSERT INTO t VALUES (4)"]).await;

    for begin in ["BEGIN", "SAVEPOINT a"] {
        lose_response(socket, &fault, begin).await;
        assert_fails(socket, "INSERT INTO t VALUES (0)", "STREAM_EXPIRED").await;
        run_all(socket, &["ROLLBACK"]).await;
    }

    run_all(socket, &["BEGIN", "PRAGMA defer_foreign_keys = ON"]).await;
    lose_response(socket, &fault, "SELECT 1").await;
    assert_fails(socket, "INSERT INTO t VALUES (0)", "STREAM_EXPIRED").await;
    run_all(socket, &["BEGIN"]).await;
    assert_eq!(socket.value(1, "PRAGMA defer_foreign_keys").await, "0");

    run_all(socket, &["INSERT INTO t VALUES (0)"]).await;
    *fault.lock().unwrap() = Fault::LoseResponse;
    run_all(socket, &["ROLLBACK"]).await;
    *fault.lock().unwrap() = Fault::None;
    assert_eq!(socket.value(1, ROWS).await, "1,2,3,4");
}

/// The COMMIT has succeeded, so the error must not say otherwise, and the statement after it must not run twice.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_stream_over_http_outlives_a_lost_response_too() {
    let (pair, fault) = pair_with_proxy().await;
    let mut baton = Json::Null;
    let mut codes = async |statements: &[&str], fault_now| {
        *fault.lock().unwrap() = fault_now;
        let requests: Json = statements.iter().map(|sql| pipeline::execute(sql)).collect();
        let body = json!({"baton": baton, "requests": requests}).to_string();
        let head = "POST /v2/pipeline HTTP/1.1\nhost: localhost";
        let answer = send(&pair.reader.client, head, body.as_bytes()).await;
        baton = pipeline::baton(&answer).into();
        (0..statements.len()).map(|i| pipeline::error_code(&answer, i)).collect::<Vec<_>>()
    };
    assert_eq!(codes(&["BEGIN", "INSERT INTO t VALUES (1)"], Fault::None).await, ["none"; 2]);
    let end = ["COMMIT", "INSERT INTO t VALUES (2)"];
    assert_eq!(codes(&end, Fault::LoseResponse).await, ["OUTCOME_UNKNOWN"; 2]);

    assert_eq!(codes(&["BEGIN"], Fault::None).await, ["none"]);
    let insert = "INSERT INTO t VALUES (0)";
    assert_eq!(codes(&[insert], Fault::LoseResponse).await, ["OUTCOME_UNKNOWN"]);
    let rest = [insert, "ROLLBACK", "INSERT INTO t VALUES (3)"];
    assert_eq!(codes(&rest, Fault::None).await, ["STREAM_EXPIRED", "none", "none"]);
    assert_eq!(connect(&pair.writer.client, "hrana3").await.value(1, ROWS).await, "1,2,3");
}

/// The stream would continue without the fence that it set inside the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn the_socket_closes_if_the_writer_did_not_report_the_session() {
    let (pair, fault) = pair_with_proxy().await;
    let socket = &mut connect(&pair.reader.client, "hrana3").await;
    *fault.lock().unwrap() = Fault::OmitSession;
    run_all(socket, &["BEGIN", "SELECT syncline_lock('job=1')"]).await;
    lose_response(socket, &fault, "SELECT 1").await;
    assert_fails(socket, "ROLLBACK", "STREAM_EXPIRED").await;
    assert_closes(socket, "INSERT INTO t VALUES (0)").await;
}

/// Go's pool reuses a connection after a failed BEGIN or COMMIT, and sends no ROLLBACK.
#[tokio::test(flavor = "multi_thread")]
async fn no_statement_joins_a_transaction_that_a_pool_has_abandoned() {
    let (pair, fault) = pair_with_proxy().await;
    let socket = &mut connect(&pair.reader.client, "hrana1").await;
    let table = "CREATE TABLE tree (id INTEGER PRIMARY KEY, up REFERENCES tree DEFERRABLE INITIALLY DEFERRED)";
    run_all(socket, &[table]).await;
    lose_response(socket, &fault, "BEGIN").await;
    assert_closes(socket, "INSERT INTO t VALUES (0)").await;

    let fail_commit = async |address: &str, protocol: &str| {
        let mut socket = connect(address, protocol).await;
        run_all(&mut socket, &["BEGIN", "INSERT INTO tree VALUES (1, 2)"]).await;
        assert_fails(&mut socket, "COMMIT", "SQLITE_CONSTRAINT").await;
        socket
    };
    for address in [&pair.writer.client, &pair.reader.client] {
        assert_closes(&mut fail_commit(address, "hrana1").await, "INSERT INTO t VALUES (0)").await;
        assert_closes(&mut fail_commit(address, "hrana1").await, "BEGIN").await;
        run_all(&mut fail_commit(address, "hrana1").await, &["ROLLBACK", "SELECT 1"]).await;
        let socket = &mut fail_commit(address, "hrana2").await;
        run_all(socket, &["DELETE FROM tree", "COMMIT"]).await;
        assert_eq!(socket.value(1, ROWS).await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_stream_keeps_its_fence_and_settings_through_a_failover() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    let mut attempts = 0;
    // A busy machine can cause an earlier failover.
    let (leader, mut socket) = loop {
        let leader = voters.healthy();
        let follower = voters.group.nodes[(leader + 1) % 3].listen.to_string();
        let mut socket = connect(&follower, "hrana3").await;
        let sql = "PRAGMA recursive_triggers = ON; BEGIN; INSERT INTO t VALUES (0); SELECT syncline_lock('job=1')";
        match socket.ask(json!({"type": "sequence", "stream_id": 1, "sql": sql})).await {
            Ok(_) => break (leader, socket),
            Err(code) => assert!(attempts < 10, "{code}"),
        }
        attempts += 1;
    };
    let socket = &mut socket;
    voters.kill(leader);
    voters.insert((leader + 1) % 3, 1);
    socket.run(1, "INSERT INTO t VALUES (0)").await.unwrap_err();
    assert_fails(socket, "INSERT INTO t VALUES (0)", "STREAM_EXPIRED").await;
    run_all(socket, &["ROLLBACK"]).await;
    assert_eq!(socket.value(1, "PRAGMA recursive_triggers").await, "1");
    let fenced = async {
        while socket.run(1, "INSERT INTO t VALUES (0)").await.unwrap_err() != "LOCK_LOST" {}
    };
    tokio::time::timeout(SOON, fenced).await.expect("the fence is checked");
    voters.wait_rows((leader + 1) % 3, &[1]);
}
