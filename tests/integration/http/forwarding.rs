//! On every route that forwards, a request that may have arrived has an unknown outcome and is not repeated.
//!
//! `restore.rs` checks the same for the replay of a held commit.

use serde_json::json;

use crate::support::broken_node::{BrokenNode, NOT_READY, UNKNOWN_OUTCOMES};
use crate::support::http::{Answer, Pair, send};
use crate::support::socket::Socket;
use crate::support::voters::Voters;

const WRITE: &str = "INSERT INTO t VALUES (1)";
const PIPELINE: &str = "POST /main/v2/pipeline";

/// A client's method and path, its body, and the method and path that the writer receives.
type Case = (&'static str, Vec<u8>, &'static str);

fn writes() -> Vec<Case> {
    let body = |json: serde_json::Value| json.to_string().into_bytes();
    let statement = json!({"sql": WRITE});
    let pipeline = body(json!({"requests": [{"type": "execute", "stmt": statement}]}));
    let batch = body(json!({"batch": {"steps": [{"stmt": statement}]}}));
    let unchanged = |request, body| (request, body, request);
    vec![
        ("POST /main/v2/pipeline", pipeline.clone(), PIPELINE),
        ("POST /main/v3/pipeline", pipeline, PIPELINE),
        ("POST /main/v3/cursor", batch.clone(), PIPELINE),
        ("POST /main/v1/batch", batch, PIPELINE),
        ("POST /main/v1/execute", body(json!({"stmt": statement})), PIPELINE),
        ("POST /main", body(json!({"statements": [WRITE]})), PIPELINE),
        unchanged("POST /v1/databases/main/locks/job", body(json!({"owner": "me"}))),
        unchanged("DELETE /v1/databases/main/locks/job?token=1", Vec::new()),
        unchanged("POST /main/v1/backup", empty_message()),
        unchanged("POST /main/v1/restore/upload", empty_message()),
        unchanged("POST /main/v1/restore", empty_message()),
    ]
}

fn spanning_transaction() -> Case {
    let body = json!({"databases": {"main": [{"sql": WRITE}]}}).to_string().into_bytes();
    ("POST /v1/transactions", body, "POST /v1/databases/main/transaction")
}

/// A binary message whose fields are all zero.
fn empty_message() -> Vec<u8> {
    let payload = [0; 64];
    [&[1, 0][..], &xxhash_rust::xxh3::xxh3_64(&payload).to_be_bytes(), &payload].concat()
}

async fn request(address: &str, line: &str, body: &[u8]) -> Answer {
    send(address, &format!("{line} HTTP/1.1\nhost: localhost"), body).await
}

/// The other node first says that it has not begun the request, which permits exactly one more attempt.
async fn assert_unknown(address: &str, other: &BrokenNode, (line, body, forwarded): Case) {
    for response in UNKNOWN_OUTCOMES {
        other.expect(forwarded, &[NOT_READY, response]);
        let answer = request(address, line, &body).await;
        let context = format!("{line} after {response:?}: {}", answer.text());
        // Each protocol has its own form of an error.
        assert!(answer.text().contains("OUTCOME_UNKNOWN"), "{context}");
        assert_eq!(answer.status, 503, "{context}");
        assert_eq!(other.received(), 2, "{context}");
    }
}

async fn reader_of(writer: &BrokenNode) -> Pair {
    Pair::with(|server| server, |options| options.writer = Some(writer.url.clone())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_calls_a_lost_response_unknown() {
    let writer = BrokenNode::start();
    let pair = reader_of(&writer).await;
    let queue = "POST /v1/databases/other/queue";
    let more = [
        spanning_transaction(),
        // This opens a topic that is stored in `main`.
        (queue, b"\x01\x04main\0\0\x01\x01".into(), queue),
        // The writer may have another default database.
        ("POST /v1/backup", empty_message(), "POST /main/v1/backup"),
        ("POST /v1/restore", empty_message(), "POST /main/v1/restore"),
    ];
    for case in writes().into_iter().chain(more) {
        assert_unknown(&pair.reader.client, &writer, case).await;
    }
    let mut socket = Socket::start(&pair.reader.client).await;
    for (stream, response) in (1..).zip(UNKNOWN_OUTCOMES) {
        socket.open(stream).await;
        writer.expect(PIPELINE, &[NOT_READY, response]);
        assert_eq!(socket.run(stream, WRITE).await.unwrap_err(), "OUTCOME_UNKNOWN");
        assert_eq!(writer.received(), 2, "{response:?}");
    }
}

/// `syncline import` relies on this status to shrink its batches.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_a_proxy_rejects_keeps_its_status() {
    let writer = BrokenNode::start();
    let pair = reader_of(&writer).await;
    for (line, body, forwarded) in writes() {
        writer.expect(forwarded, &["HTTP/1.0 413 Too Large\r\n\r\n<html>"]);
        let answer = request(&pair.reader.client, line, &body).await;
        assert_eq!((answer.status, writer.received()), (413, 1), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_cluster_node_without_a_copy_calls_a_lost_response_unknown() {
    let member = BrokenNode::start();
    let voters = Voters::steady(&[""; 3]);
    let file = voters.group.nodes[0].folder().join("syncline.toml");
    let advertise = format!("advertise = '{}'\n[cluster]", member.url);
    let configuration = std::fs::read_to_string(&file).unwrap().replace("[cluster]", &advertise);
    std::fs::write(file, configuration).unwrap();
    let voters = voters.started_empty();
    voters.create(0, "main", &[0]);
    let outsider = voters.group.nodes[1].listen.to_string();

    // This node relays a request under its own path, and does not read the body.
    let more = [
        "POST /v1/databases/main/replay",
        "POST /v1/databases/main/replicate",
        "POST /v1/databases/main/readers",
        "POST /v1/databases/main/gateway",
        "POST /v1/databases/main/gateway/1",
        "DELETE /v1/databases/main/gateway/1",
    ];
    for line in writes().into_iter().map(|(line, ..)| line).chain(more) {
        assert_unknown(&outsider, &member, (line, b"{}".into(), line)).await;
    }
    // A coordinator names the deciding database by its key.
    let (line, body, _) = spanning_transaction();
    assert_unknown(&outsider, &member, (line, body, "POST /v1/databases/main@")).await;

    // A GET changes nothing, so it is repeated.
    for path in ["position", "changes", "snapshot"] {
        let line = format!("GET /v1/databases/main/{path}");
        member.expect(&line, &["", UNKNOWN_OUTCOMES[2], "HTTP/1.0 200 OK\r\n\r\nrows"]);
        assert_eq!(request(&outsider, &line, b"").await.text(), "rows");
    }
}
