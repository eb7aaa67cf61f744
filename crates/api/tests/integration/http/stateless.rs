//! `POST /v1/execute` and `/v1/batch`: the oldest form, without streams.

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;

use crate::support::http::{Answer, Pair, ServedWriter, send};

async fn post(node: &ServedWriter, path: &str, body: Json) -> Answer {
    let head = format!("POST {path} HTTP/1.1\nhost: localhost");
    send(&node.running.client, &head, body.to_string().as_bytes()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_and_a_batch_have_their_results_and_an_error_is_a_400() {
    let node = ServedWriter::start().await;
    let create = json!({"stmt": {"sql": "CREATE TABLE t(x INTEGER PRIMARY KEY, y UNIQUE)"}});
    assert_eq!(post(&node, "/v1/execute", create).await.status, 200);
    let insert = |y: Json| json!({"stmt": {"sql": "INSERT INTO t(y) VALUES (?)", "args": [y]}});
    let one = || json!({"type": "integer", "value": "9007199254740993"});
    let inserted = post(&node, "/main/v1/execute", insert(one())).await;
    assert!(inserted.header("syncline-receipt").is_some());
    let result = &inserted.json()["result"];
    assert_eq!(
        (&result["affected_row_count"], &result["last_insert_rowid"]),
        (&json!(1), &json!("1"))
    );

    let twice = post(&node, "/v1/execute", insert(one())).await;
    assert_eq!(twice.status, 400);
    assert_eq!(twice.json()["code"], "SQLITE_CONSTRAINT");
    assert!(twice.json()["message"].as_str().unwrap().contains("UNIQUE constraint failed: t.y"));

    let steps = json!([
        {"stmt": {"sql": "SELECT y FROM t"}},
        {"stmt": {"sql": "INSERT INTO t(y) SELECT y FROM t"}},
        {"stmt": {"sql": "SELECT 1"}, "condition": {"type": "error", "step": 0}},
    ]);
    let batch = post(&node, "/main/v1/batch", json!({"batch": {"steps": steps}})).await;
    assert_eq!(batch.status, 200, "what fails inside a batch stands in its result");
    let result = &batch.json()["result"];
    assert_eq!(result["step_results"][0]["rows"], json!([[one()]]));
    assert_eq!(result["step_errors"][1]["code"], "SQLITE_CONSTRAINT");
    assert!(result["step_results"][2].is_null() && result["step_errors"][2].is_null());

    for (body, status, code) in [
        (json!({"stmt": {"sql": "SELEC 1"}}), 400, "SQL_PARSE_ERROR"),
        (json!({"stmt": {"sql": "SELECT 1; SELECT 2"}}), 400, "SQL_MANY_STATEMENTS"),
        (json!({}), 400, "REQUEST_INVALID"),
        (json!("x"), 400, "JSON_INVALID"),
        (json!({"stmt": {"sql": "x".repeat(9 << 20)}}), 413, "BODY_TOO_LARGE"),
    ] {
        let answer = post(&node, "/v1/execute", body).await;
        assert_eq!((answer.status, &answer.json()["code"]), (status, &json!(code)));
        assert!(!answer.json()["message"].as_str().unwrap().is_empty());
    }
    let nowhere = post(&node, "/orders/v1/execute", json!({"stmt": {"sql": "SELECT 1"}})).await;
    assert_eq!(nowhere.status, 404);
}

/// Each is a stream that is over with it: what it began ends with it, and it needs no place among the streams.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_left_open() {
    let limits = HttpLimits { streams: 0, ..HttpLimits::default() };
    let node = ServedWriter::with(|server| server.limits(limits), |_| {}).await;
    let execute = async |sql: &str| post(&node, "/v1/execute", json!({"stmt": {"sql": sql}})).await;
    assert_eq!(execute("CREATE TABLE t (x)").await.status, 200);
    let begun = json!([
        {"stmt": {"sql": "BEGIN IMMEDIATE"}},
        {"stmt": {"sql": "INSERT INTO t VALUES (1)"}},
    ]);
    let batch = post(&node, "/v1/batch", json!({"batch": {"steps": begun}})).await;
    assert_eq!(batch.status, 200, "{}", batch.text());
    assert_eq!(execute("INSERT INTO t VALUES (2)").await.status, 200);
    let seen = execute("SELECT group_concat(x) FROM t").await.json();
    assert_eq!(seen["result"]["rows"][0][0]["value"], "2");
}

/// What a reader cannot do itself the writer does, and both say it in the same form.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_sends_on_what_writes() {
    let pair = Pair::start().await;
    let execute = async |sql: &str| {
        let body = json!({"stmt": {"sql": sql}}).to_string();
        let head = "POST /v1/execute HTTP/1.1\nhost: localhost";
        send(&pair.reader.client, head, body.as_bytes()).await
    };
    assert_eq!(execute("CREATE TABLE t (x UNIQUE)").await.status, 200);
    for x in 1..=5 {
        let written = execute(&format!("INSERT INTO t VALUES ({x})")).await;
        assert_eq!(written.json()["result"]["affected_row_count"], 1, "{}", written.text());
        assert_eq!(written.header("syncline-position"), written.header("syncline-receipt"));
        let seen = execute("SELECT count(*) FROM t").await.json();
        assert_eq!(seen["result"]["rows"][0][0]["value"], x.to_string());
    }
    let twice = execute("INSERT INTO t VALUES (1)").await;
    let said = json!({"message": "UNIQUE constraint failed: t.x", "code": "SQLITE_CONSTRAINT",
        "extended_code": "SQLITE_CONSTRAINT_UNIQUE"});
    assert_eq!((twice.status, twice.json()), (400, said));
}
