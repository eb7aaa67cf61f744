//! SQL over HTTP: one stream, whose transaction lives from pipeline to pipeline.

use hyper::Method;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use syncline_base::change::Value;
use syncline_base::codes;

use super::{Client, Failure, Result, json_line};

/// A statement's result.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Rows {
    /// The columns' names; empty for a statement that returns no rows.
    pub columns: Vec<String>,
    /// The rows.
    pub rows: Vec<Vec<Value>>,
    /// Rows inserted, updated or deleted.
    pub affected: u64,
}

/// What a cursor yields, in this order.
#[derive(Debug, Clone, PartialEq)]
pub enum Part {
    /// The columns' names.
    Columns(Vec<String>),
    /// A row.
    Row(Vec<Value>),
}

/// Why a statement failed; the stream goes on.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SqlError {
    /// The stable code.
    #[serde(default)]
    pub code: String,
    /// SQLite's finer code, where there is one.
    #[serde(default)]
    pub extended_code: Option<String>,
    /// The sentence.
    pub message: String,
    /// The next step; may be empty.
    #[serde(default)]
    pub hint: Option<String>,
}

impl SqlError {
    /// Whether another client is writing, so that a retry may succeed.
    pub fn is_busy(&self) -> bool {
        self.code.starts_with(codes::SQLITE_BUSY) || self.code == codes::TRANSACTION_BUSY
    }
}

/// A stream of SQL: a session on a node, held by a baton that changes with every response.
pub struct Stream {
    client: Client,
    base: String,
    baton: Option<String>,
    in_transaction: bool,
}

#[derive(Deserialize)]
struct PipelineReply {
    baton: Option<String>,
    base_url: Option<String>,
    results: Vec<PipelineResult>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum PipelineResult {
    Ok { response: Json },
    Error { error: SqlError },
}

/// The node no longer knows a stream: it was idle for too long, or the node was started anew.
const EXPIRED: &str = codes::STREAM_EXPIRED;

impl Stream {
    pub(super) fn new(client: Client) -> Stream {
        let base = client.endpoint().sql();
        Stream { client, base, baton: None, in_transaction: false }
    }

    /// Whether a transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.in_transaction
    }

    /// Runs one statement. The outer failure is the node's, the inner one the statement's.
    pub async fn execute(
        &mut self,
        sql: &str,
        args: &[Value],
    ) -> Result<std::result::Result<Rows, SqlError>> {
        let args: Vec<Json> = args.iter().map(to_json).collect();
        let statement = json!({"sql": sql, "args": args, "want_rows": true});
        let requests =
            [json!({"type": "execute", "stmt": statement}), json!({"type": "get_autocommit"})];
        let mut results = self.pipeline(&requests).await?.into_iter();
        let outcome = results.next();
        if let Some(PipelineResult::Ok { response }) = results.next() {
            self.in_transaction = response["is_autocommit"] == json!(false);
        }
        match outcome {
            Some(PipelineResult::Ok { response }) => Ok(Ok(rows(&response["result"]))),
            Some(PipelineResult::Error { error }) => Ok(Err(error)),
            None => Err(self.strange("a pipeline without results")),
        }
    }

    /// Runs a query through a cursor and passes its parts to `each`, which returns whether it wants more. Returns
    /// whether all parts were read.
    pub async fn each_part(
        &mut self,
        sql: &str,
        args: &[Value],
        mut each: impl FnMut(Part) -> std::result::Result<bool, String>,
    ) -> Result<std::result::Result<bool, SqlError>> {
        let may_expire = self.baton.is_some() && !self.in_transaction;
        let mut ran = self.cursor(sql, args, &mut each).await;
        // With a baton, the stream goes on, and has only lost a counter.
        if may_expire
            && self.baton.is_none()
            && matches!(&ran, Ok(Err(error)) if error.code == EXPIRED)
        {
            ran = self.cursor(sql, args, &mut each).await;
        }
        if self.baton.is_none() {
            *self = Stream::new(self.client.clone());
        } else if !matches!(ran, Ok(Ok(true) | Err(_))) {
            self.restart_outside_transaction();
        } else if self.in_transaction && matches!(ran, Ok(Err(_))) {
            // A read that is stopped may take its transaction with it.
            self.refresh_in_transaction().await?;
        }
        ran
    }

    /// Gives up a baton that may be used. A transaction keeps it, so that the node refuses the remaining statements. On a
    /// new stream, they would commit one by one.
    fn restart_outside_transaction(&mut self) {
        if !self.in_transaction {
            *self = Stream::new(self.client.clone());
        }
    }

    async fn refresh_in_transaction(&mut self) -> Result<()> {
        let results = self.pipeline(&[json!({"type": "get_autocommit"})]).await?;
        if let Some(PipelineResult::Ok { response }) = results.first() {
            self.in_transaction = response["is_autocommit"] == json!(false);
        }
        Ok(())
    }

    async fn cursor(
        &mut self,
        sql: &str,
        args: &[Value],
        each: &mut impl FnMut(Part) -> std::result::Result<bool, String>,
    ) -> Result<std::result::Result<bool, SqlError>> {
        let args: Vec<Json> = args.iter().map(to_json).collect();
        let steps = json!([{"stmt": {"sql": sql, "args": args, "want_rows": true}}]);
        let body = json!({"baton": self.baton, "batch": {"steps": steps}});
        let url = format!("{}/v3/cursor", self.base);
        let mut response = self.client.post_streaming(&url, &body).await?;
        let mut failed = None;
        while let Some(line) = json_line(&url, &mut response).await? {
            let part = match line["type"].as_str() {
                None => {
                    self.baton = line["baton"].as_str().map(str::to_owned);
                    continue;
                }
                Some("step_begin") => Part::Columns(names(&line["cols"])),
                Some("row") => Part::Row(cells(&line["row"])),
                Some("error" | "step_error") => {
                    failed = serde_json::from_value(line["error"].clone()).ok();
                    continue;
                }
                _ => continue,
            };
            match each(part) {
                Ok(true) => {}
                Ok(false) => return Ok(Ok(false)),
                Err(message) => {
                    self.restart_outside_transaction();
                    return Ok(Err(output_failed(message)));
                }
            }
        }
        Ok(failed.map_or(Ok(true), Err))
    }

    /// Sends requests, keeping the baton. An idle stream expires at the node: outside of a
    /// transaction nothing is lost by it, so a new one takes its place.
    async fn pipeline(&mut self, requests: &[Json]) -> Result<Vec<PipelineResult>> {
        let first = self.send(requests).await;
        let is_gone = matches!(&first, Err(Failure::Refused(refusal)) if refusal.status == 404);
        let again = is_gone && self.baton.is_some() && !self.in_transaction;
        if is_gone {
            *self = Stream::new(self.client.clone());
        } else if first.is_err() {
            self.restart_outside_transaction();
        }
        if again { self.send(requests).await } else { first }
    }

    async fn send(&mut self, requests: &[Json]) -> Result<Vec<PipelineResult>> {
        let body = json!({"baton": self.baton, "requests": requests});
        // Release 0.5.0 keeps the baton of a lost transaction only under version 3.
        let version = if self.in_transaction { 3 } else { 2 };
        let url = format!("{}/v{version}/pipeline", self.base);
        let answer: PipelineReply = self.client.send(Method::POST, &url, body.to_string()).await?;
        self.in_transaction &= answer.baton.is_some();
        self.baton = answer.baton;
        if let Some(base) = answer.base_url {
            self.base = base;
        }
        Ok(answer.results)
    }

    fn strange(&self, what: &str) -> Failure {
        Failure::Strange { url: self.base.clone(), status: 200, start: what.into() }
    }
}

impl Client {
    /// Runs a query that sees every acknowledged write, and no write that a failover can undo. It leaves no session open.
    pub async fn read_linearizable(
        &self,
        sql: &str,
        args: &[Value],
    ) -> Result<std::result::Result<Rows, SqlError>> {
        let args: Vec<Json> = args.iter().map(to_json).collect();
        let requests = [
            json!({"type": "execute", "stmt": {"sql": "SELECT syncline_read('linearizable')"}}),
            json!({"type": "execute", "stmt": {"sql": sql, "args": args, "want_rows": true}}),
            json!({"type": "close"}),
        ];
        let mut stream = self.stream();
        match &stream.send(&requests).await?[..] {
            [PipelineResult::Error { error }, ..] | [_, PipelineResult::Error { error }, ..] => {
                Ok(Err(error.clone()))
            }
            [_, PipelineResult::Ok { response }, ..] => Ok(Ok(rows(&response["result"]))),
            _ => Err(stream.strange("a pipeline without results")),
        }
    }
}

fn output_failed(message: String) -> SqlError {
    SqlError { code: codes::OUTPUT_FAILED.into(), extended_code: None, message, hint: None }
}

fn list(json: &Json) -> &[Json] {
    json.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn names(columns: &Json) -> Vec<String> {
    let name = |column: &Json| column["name"].as_str().unwrap_or_default().to_string();
    list(columns).iter().map(name).collect()
}

fn cells(row: &Json) -> Vec<Value> {
    list(row).iter().map(from_json).collect()
}

fn rows(result: &Json) -> Rows {
    Rows {
        columns: names(&result["cols"]),
        rows: list(&result["rows"]).iter().map(cells).collect(),
        affected: result["affected_row_count"].as_u64().unwrap_or(0),
    }
}

/// A value as the protocol writes it: integers as text, since JSON's readers round them.
fn to_json(value: &Value) -> Json {
    use base64::Engine as _;
    match value {
        Value::Null => json!({"type": "null"}),
        Value::Integer(n) => json!({"type": "integer", "value": n.to_string()}),
        Value::Real(x) => json!({"type": "float", "value": x}),
        Value::Text(text) => json!({"type": "text", "value": text}),
        Value::Blob(bytes) => {
            let text = base64::engine::general_purpose::STANDARD_NO_PAD.encode(bytes);
            json!({"type": "blob", "base64": text})
        }
    }
}

pub fn from_json(json: &Json) -> Value {
    use base64::Engine as _;
    let text = |key: &str| json[key].as_str().unwrap_or_default();
    match text("type") {
        "integer" => text("value").parse().map_or(Value::Null, Value::Integer),
        "float" => json["value"].as_f64().map_or(Value::Null, Value::Real),
        "text" => Value::Text(text("value").into()),
        "blob" => {
            let plain = text("base64").trim_end_matches('=');
            let bytes = base64::engine::general_purpose::STANDARD_NO_PAD.decode(plain);
            Value::Blob(bytes.unwrap_or_default())
        }
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_come_back_as_they_were_sent() {
        for value in [
            Value::Null,
            Value::Integer(i64::MAX),
            Value::Integer(-9_007_199_254_740_993),
            Value::Real(0.1),
            Value::Text("häßlich \u{0} 'x'".into()),
            Value::Blob(vec![0, 255, 7]),
        ] {
            assert_eq!(from_json(&to_json(&value)), value);
        }
    }

    #[test]
    fn padded_base64_is_read_too() {
        assert_eq!(from_json(&json!({"type": "blob", "base64": "AA=="})), Value::Blob(vec![0]));
    }

    #[test]
    fn a_result_is_read() {
        let read = rows(&json!({
            "cols": [{"name": "a", "decltype": null}],
            "rows": [[{"type": "integer", "value": "3"}], [{"type": "null"}]],
            "affected_row_count": 2,
        }));
        assert_eq!(read.columns, ["a"]);
        assert_eq!(read.rows, [[Value::Integer(3)], [Value::Null]]);
        assert_eq!(read.affected, 2);
    }

    /// A node with prepared answers; what it was sent comes out of the channel.
    fn node(answers: Vec<(u16, Json)>) -> (Client, std::sync::mpsc::Receiver<Json>) {
        use std::io::{BufRead, BufReader, Read, Write};
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, seen) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for (status, answer) in answers {
                let mut stream = BufReader::new(listener.accept().unwrap().0);
                let (mut line, mut length) = (String::new(), 0);
                while line != "\r\n" {
                    line.clear();
                    stream.read_line(&mut line).unwrap();
                    if let Some(n) = line.to_lowercase().strip_prefix("content-length:") {
                        length = n.trim().parse().unwrap();
                    }
                }
                let mut body = vec![0; length];
                stream.read_exact(&mut body).unwrap();
                sender.send(serde_json::from_slice(&body).unwrap()).unwrap();
                let answer = answer.to_string();
                let head = format!(
                    "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}",
                    answer.len()
                );
                write!(stream.get_mut(), "{head}\r\n\r\n{answer}").unwrap();
            }
        });
        let endpoint = super::super::Endpoint::parse(&url).unwrap();
        (Client::new(endpoint, std::time::Duration::from_secs(5)).unwrap(), seen)
    }

    fn answered(baton: &str, autocommit: bool) -> (u16, Json) {
        let done = json!({"type": "ok", "response": {"type": "execute", "result": {"cols": [], "rows": []}}});
        let mode = json!({"type": "ok", "response": {"is_autocommit": autocommit}});
        (200, json!({"baton": baton, "base_url": null, "results": [done, mode]}))
    }

    fn expired() -> (u16, Json) {
        (404, json!({"error": {"code": "STREAM_EXPIRED", "message": "gone", "retry": "no"}}))
    }

    /// A person thinks longer than a stream lives: outside of a transaction they need not know.
    #[tokio::test]
    async fn an_expired_stream_is_begun_anew_outside_of_a_transaction() {
        let (client, seen) = node(vec![answered("b1", true), expired(), answered("b2", true)]);
        let mut stream = client.stream();
        stream.execute("SELECT 1", &[]).await.unwrap().unwrap();
        stream.execute("SELECT 2", &[]).await.unwrap().unwrap();
        let batons: Vec<Json> = seen.iter().map(|body| body["baton"].clone()).collect();
        assert_eq!(batons, [json!(null), json!("b1"), json!(null)]);
    }

    /// Inside of one, its statements would be lost without a word.
    #[tokio::test]
    async fn an_expired_transaction_is_an_error() {
        let (client, seen) = node(vec![answered("b1", false), expired()]);
        let mut stream = client.stream();
        stream.execute("BEGIN", &[]).await.unwrap().unwrap();
        assert!(stream.in_transaction());
        let failure = stream.execute("INSERT INTO t VALUES (1)", &[]).await.unwrap_err();
        assert_eq!(failure.code(), "STREAM_EXPIRED");
        assert!(!stream.in_transaction());
        assert_eq!(seen.iter().count(), 2, "the statement must not run outside of its transaction");
    }
}
