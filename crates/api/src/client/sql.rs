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

/// These types are flat, because an enum with a tag would first copy a whole result into a tree.
#[derive(Deserialize)]
struct PipelineResult {
    response: Option<ReceivedResponse>,
    error: Option<SqlError>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ReceivedResponse {
    result: Option<ReceivedResult>,
    is_autocommit: Option<bool>,
}

/// The result of a statement, or those of a batch.
#[derive(Deserialize, Default)]
#[serde(default)]
struct ReceivedResult {
    cols: Vec<ReceivedColumn>,
    rows: Vec<Vec<ReceivedValue>>,
    affected_row_count: u64,
    step_results: Vec<Option<ReceivedResult>>,
    step_errors: Vec<Option<SqlError>>,
}

#[derive(Deserialize)]
struct ReceivedColumn {
    name: Option<String>,
}

#[derive(Deserialize)]
struct ReceivedValue {
    #[serde(rename = "type")]
    kind: ReceivedType,
    #[serde(default, alias = "base64")]
    value: Json,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum ReceivedType {
    Null,
    Integer,
    Float,
    Text,
    Blob,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ReceivedLine {
    #[serde(rename = "type")]
    kind: Option<String>,
    baton: Option<String>,
    cols: Vec<ReceivedColumn>,
    row: Vec<ReceivedValue>,
    error: Option<SqlError>,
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
        let response = self.request(json!({"type": "execute", "stmt": statement})).await?;
        Ok(response.map(rows))
    }

    /// Runs statements in one request, and returns their outcomes up to the first error.
    pub async fn execute_all(
        &mut self,
        statements: &[&str],
    ) -> Result<Vec<std::result::Result<Rows, SqlError>>> {
        let step = |(n, sql): (usize, &&str)| {
            let condition = n.checked_sub(1).map(|step| json!({"type": "ok", "step": step}));
            json!({"condition": condition, "stmt": {"sql": sql}})
        };
        let steps = Json::from_iter(statements.iter().enumerate().map(step));
        let batch = match self.request(json!({"type": "batch", "batch": {"steps": steps}})).await? {
            Ok(batch) => batch,
            Err(error) => return Ok(vec![Err(error)]),
        };
        let mut outcomes: Vec<_> =
            batch.step_results.into_iter().map_while(|it| Some(Ok(rows(it?)))).collect();
        if outcomes.len() < statements.len() {
            let error = batch.step_errors.into_iter().flatten().next();
            outcomes.push(Err(error.ok_or_else(|| self.strange("a step without an outcome"))?));
        }
        Ok(outcomes)
    }

    /// Sends one request, and notes whether a transaction is open after it.
    async fn request(
        &mut self,
        request: Json,
    ) -> Result<std::result::Result<ReceivedResult, SqlError>> {
        let results = self.pipeline(&[request, json!({"type": "get_autocommit"})]).await?;
        self.note_autocommit(results.get(1));
        self.outcome(results.into_iter().next())
    }

    fn outcome(
        &self,
        result: Option<PipelineResult>,
    ) -> Result<std::result::Result<ReceivedResult, SqlError>> {
        match result {
            Some(PipelineResult { error: Some(error), .. }) => Ok(Err(error)),
            Some(PipelineResult { response: Some(response), .. }) => {
                Ok(Ok(response.result.unwrap_or_default()))
            }
            _ => Err(self.strange("a pipeline without results")),
        }
    }

    fn note_autocommit(&mut self, result: Option<&PipelineResult>) {
        if let Some(PipelineResult { response: Some(response), .. }) = result {
            self.in_transaction = response.is_autocommit == Some(false);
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
        self.note_autocommit(results.first());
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
        while let Some(line) = json_line::<ReceivedLine>(&url, &mut response).await? {
            let part = match line.kind.as_deref() {
                None => {
                    self.baton = line.baton;
                    continue;
                }
                Some("step_begin") => Part::Columns(names(line.cols)),
                Some("row") => Part::Row(cells(line.row)),
                Some("error" | "step_error") => {
                    failed = line.error;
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
        let mut results = stream.send(&requests).await?.into_iter();
        if let Err(error) = stream.outcome(results.next())? {
            return Ok(Err(error));
        }
        Ok(stream.outcome(results.next())?.map(rows))
    }
}

fn output_failed(message: String) -> SqlError {
    SqlError { code: codes::OUTPUT_FAILED.into(), extended_code: None, message, hint: None }
}

fn names(columns: Vec<ReceivedColumn>) -> Vec<String> {
    columns.into_iter().map(|column| column.name.unwrap_or_default()).collect()
}

fn cells(row: Vec<ReceivedValue>) -> Vec<Value> {
    row.into_iter().map(value).collect()
}

fn rows(result: ReceivedResult) -> Rows {
    Rows {
        columns: names(result.cols),
        rows: result.rows.into_iter().map(cells).collect(),
        affected: result.affected_row_count,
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
    ReceivedValue::deserialize(json).map_or(Value::Null, value)
}

fn value(received: ReceivedValue) -> Value {
    use base64::Engine as _;
    match (received.kind, received.value) {
        (ReceivedType::Integer, Json::String(text)) => {
            text.parse().map_or(Value::Null, Value::Integer)
        }
        (ReceivedType::Float, number) => number.as_f64().map_or(Value::Null, Value::Real),
        (ReceivedType::Text, Json::String(text)) => Value::Text(text),
        (ReceivedType::Blob, Json::String(text)) => {
            let bytes =
                base64::engine::general_purpose::STANDARD_NO_PAD.decode(text.trim_end_matches('='));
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
        let result = json!({
            "cols": [{"name": "a", "decltype": null}],
            "rows": [[{"type": "integer", "value": "3"}], [{"type": "null"}]],
            "affected_row_count": 2,
        });
        let read = rows(ReceivedResult::deserialize(result).unwrap());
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
