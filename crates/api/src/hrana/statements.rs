//! `POST /` with `{"statements": […]}`: the form before version 1, which JDBC drivers and people with `curl` use.
//!
//! ```text
//! {"statements": ["SELECT 1 AS one", {"q": "SELECT :a", "params": {"a": 2}}]}
//! [{"results": {"columns": ["one"], "rows": [[1]], …}}, {"results": …}]      or {"error": "…"} at the first that failed
//! ```
//!
//! Values are plain JSON, a blob is `{"base64": …}`. Several statements are one transaction: after an error nothing of
//! them stays. It is a pipeline of one batch that closes its stream, and goes where that goes.
//!
//! That batch is written as text, statement by statement. A tree of JSON values would take 200 times the request's size.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Number;
use serde_json::value::RawValue;
use syncline_base::buffers::{Buffers, Share};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::Database;
use syncline_store::sqlite::text;

use super::json::Json;
use super::pipeline;
use super::relayed::{PipelineResponse, WithResult, parse, rewrite};
use super::request::{Scalar, Text, Value, from_json};
use super::surrogates::read_sql;
use crate::http::handler::ApiRequest;
use crate::http::headers::VALUES;
use crate::http::reply::ApiResult;
use crate::node::Node;

/// About the memory that a statement takes while its batch runs, apart from its text. It may be far more than that text.
const STATEMENT_BYTES: usize = 1 << 10;
/// The same for an argument.
const ARGUMENT_BYTES: usize = 96;

#[derive(Deserialize)]
struct StatementsBody<'a> {
    #[serde(borrow)]
    statements: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(expecting = "a statement: a string, or an object with `q`")]
struct PlainStatement<'a> {
    #[serde(borrow)]
    q: Text<'a>,
    #[serde(borrow, default)]
    params: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct PlainBlob<'a> {
    #[serde(borrow)]
    base64: &'a RawValue,
}

#[derive(Deserialize)]
struct ParsedSteps<'a> {
    #[serde(borrow)]
    step_results: Vec<Option<ParsedStep<'a>>>,
    #[serde(borrow)]
    step_errors: Vec<Option<ParsedError<'a>>>,
}

#[derive(Deserialize)]
struct ParsedStep<'a> {
    #[serde(borrow)]
    cols: Vec<ParsedColumn<'a>>,
    #[serde(borrow)]
    rows: Vec<Vec<Value<'a>>>,
    rows_read: u64,
    rows_written: u64,
    #[serde(borrow)]
    query_duration_ms: &'a RawValue,
}

#[derive(Deserialize)]
struct ParsedColumn<'a> {
    #[serde(borrow)]
    name: Text<'a>,
}

#[derive(Deserialize)]
struct ParsedError<'a> {
    #[serde(borrow)]
    message: Text<'a>,
}

/// Answers `POST /`.
pub(crate) async fn answer(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let ApiRequest { mut head, body, principal, .. } = call;
    // The answer is rewritten from typed values.
    head.headers.remove(VALUES);
    let body = read_sql(node, &head.headers, body).await?;
    let StatementsBody { statements } = from_json(&body.bytes)?;
    let transaction = statements.len() > 1;
    let batch = PlainBatch::of(statements, &node.limits.buffers)?;
    drop(body);
    let answered = pipeline::run(node, database, &head, &batch.json.bytes, &principal).await?;
    drop(batch);
    rewrite(answered, |bytes, _| {
        let mut out = Json::counted(&node.limits.buffers);
        out.raw("[");
        match parse::<PipelineResponse<'_>>(bytes)?.first()?.outcome()? {
            Ok(response) => {
                let WithResult { result } = parse(response.as_bytes())?;
                results(&result, transaction, &mut out);
            }
            Err(error) => failed(&parse(error.as_bytes())?, &mut out),
        }
        out.raw("]").cover()?;
        Ok(out)
    })
}

/// The pipeline for a request's statements, with the memory that running it will take.
struct PlainBatch {
    json: Json,
    steps: usize,
    arguments: usize,
    share: Share,
}

impl PlainBatch {
    fn of(statements: Vec<&RawValue>, buffers: &Buffers) -> Result<PlainBatch> {
        let mut batch =
            PlainBatch { json: Json::default(), steps: 0, arguments: 0, share: buffers.share() };
        let is_transaction = statements.len() > 1;
        batch.json.raw(r#"{"requests":[{"type":"batch","batch":{"steps":["#);
        if is_transaction {
            batch.step("BEGIN", None)?;
        }
        for statement in statements {
            batch.statement(statement)?;
        }
        if is_transaction {
            batch.step("COMMIT", None)?;
            batch.json.raw(r#",{"condition":{"type":"not","cond":{"type":"is_autocommit"}},"#);
            batch.json.raw(r#""stmt":{"sql":"ROLLBACK"}}"#);
        }
        batch.json.raw(r#"]}},{"type":"close"}]}"#);
        Ok(batch)
    }

    fn statement(&mut self, statement: &RawValue) -> Result<()> {
        let PlainStatement { q, params } = match statement.get().as_bytes() {
            bare @ [b'"', ..] => PlainStatement { q: from_json(bare)?, params: None },
            object => from_json(object)?,
        };
        if text::control(&q.0).is_some() {
            return Err(Error::invalid(
                codes::REQUEST_INVALID,
                "a transaction cannot be begun or ended here: all statements of a request run in one transaction",
            )
            .hint("send them together, or use /v2/pipeline"));
        }
        self.step(&q.0, params)
    }

    /// Appends a step that runs only if the one before it has succeeded.
    fn step(&mut self, sql: &str, params: Option<&RawValue>) -> Result<()> {
        self.json.comma().raw("{");
        if let Some(previous) = self.steps.checked_sub(1) {
            self.json.raw(r#""condition":{"type":"ok","step":"#).put(&previous).raw("},");
        }
        self.json.raw(r#""stmt":{"sql":"#).put(sql);
        if let Some(params) = params {
            self.params(params.get().as_bytes())?;
        }
        self.json.raw("}}");
        self.steps += 1;
        self.cover()
    }

    fn params(&mut self, params: &[u8]) -> Result<()> {
        match params {
            [b'[', ..] => {
                self.json.raw(r#","args":["#);
                for value in from_json::<Vec<&RawValue>>(params)? {
                    self.json.comma();
                    self.argument(value.get())?;
                }
            }
            [b'{', ..] => {
                self.json.raw(r#","named_args":["#);
                for (name, value) in from_json::<BTreeMap<String, &RawValue>>(params)? {
                    self.json.comma().raw(r#"{"name":"#).put(&name).raw(r#","value":"#);
                    self.argument(value.get())?;
                    self.json.raw("}");
                }
            }
            _ => {
                let message = "`params` is neither a list nor an object";
                return Err(Error::invalid(codes::ARGS_INVALID, message));
            }
        }
        self.json.raw("]");
        Ok(())
    }

    /// Appends a plain value with its type.
    fn argument(&mut self, value: &str) -> Result<()> {
        let json = self.json.raw(r#"{"type":"#);
        match value.as_bytes() {
            b"null" => json.raw(r#""null""#),
            b"false" => json.raw(r#""integer","value":0"#),
            b"true" => json.raw(r#""integer","value":1"#),
            [b'"', ..] => json.raw(r#""text","value":"#).raw(value),
            [b'[', ..] => return Err(invalid_argument()),
            object @ [b'{', ..] => {
                let PlainBlob { base64 } = from_json(object).map_err(|_| invalid_argument())?;
                json.raw(r#""blob","base64":"#).raw(base64.get())
            }
            number if from_json::<Number>(number)?.is_i64() => {
                json.raw(r#""integer","value":"#).raw(value)
            }
            _ => json.raw(r#""float","value":"#).raw(value),
        }
        .raw("}");
        self.arguments += 1;
        self.cover()
    }

    fn cover(&mut self) -> Result<()> {
        let parsed = self.steps * STATEMENT_BYTES + self.arguments * ARGUMENT_BYTES;
        self.share.cover(self.json.bytes.len() + parsed)
    }
}

fn invalid_argument() -> Error {
    Error::invalid(codes::ARGS_INVALID, "an argument is not a valid value")
        .hint("send null, a number, a string, or {\"base64\": \"…\"} for a blob")
}

/// What each statement gave, up to the first that failed; BEGIN and COMMIT count only if they did.
fn results(steps: &ParsedSteps<'_>, transaction: bool, out: &mut Json) {
    let last = steps.step_results.len();
    let own = if transaction { 1..last.saturating_sub(2) } else { 0..last };
    let both = steps.step_results.iter().zip(&steps.step_errors);
    for (i, (result, error)) in both.enumerate() {
        match (result, error) {
            (_, Some(error)) => return failed(error, out),
            (Some(result), None) if own.contains(&i) => done(result, out),
            _ => {}
        }
    }
}

fn failed(error: &ParsedError<'_>, out: &mut Json) {
    out.comma().raw(r#"{"error":"#).put(&*error.message.0).raw("}");
}

fn done(result: &ParsedStep<'_>, out: &mut Json) {
    out.comma().raw(r#"{"results":{"columns":["#);
    for column in &result.cols {
        out.comma().put(&*column.name.0);
    }
    out.raw(r#"],"rows":["#);
    for row in &result.rows {
        out.comma().raw("[");
        for value in row {
            out.comma();
            plain(value, out);
        }
        out.raw("]");
    }
    out.raw(r#"],"rows_read":"#).put(&result.rows_read);
    out.raw(r#","rows_written":"#).put(&result.rows_written);
    out.raw(r#","query_duration_ms":"#).raw(result.query_duration_ms.get()).raw("}}");
}

/// A value without its type.
fn plain(value: &Value<'_>, out: &mut Json) {
    match (&value.value, &value.base64) {
        (_, Some(base64)) => out.raw(r#"{"base64":"#).put(&*base64.0).raw("}"),
        (Some(Scalar::Text(text)), _) if value.is_integer() => out.raw(text),
        (Some(Scalar::Text(text)), _) => out.put(&**text),
        (Some(Scalar::Integer(n)), _) => out.put(n),
        (Some(Scalar::Float(n)), _) => out.put(n),
        (None, None) => out.raw("null"),
    };
}
