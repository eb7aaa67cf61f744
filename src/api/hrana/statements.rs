//! `POST /` with `{"statements": […]}`: the form before version 1, which JDBC drivers and people with `curl` use.
//!
//! ```text
//! {"statements": ["SELECT 1 AS one", {"q": "SELECT :a", "params": {"a": 2}}]}
//! [{"results": {"columns": ["one"], "rows": [[1]], …}}, {"results": …}]      or {"error": "…"} at the first that failed
//! ```
//!
//! Values are plain JSON, a blob is `{"base64": …}`. Several statements are one transaction: after an error nothing of
//! them stays. It is a pipeline of one batch that closes its stream, and goes where that goes.

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value as Plain, json};

use super::json::Json;
use super::pipeline;
use super::relayed::{PipelineResponse, WithResult, parse, rewrite};
use super::request::{Scalar, Text, Value, from_json};
use super::surrogates::read_sql;
use crate::api::http::handler::ApiRequest;
use crate::api::http::headers::VALUES;
use crate::api::http::reply::ApiResult;
use crate::api::node::Node;
use crate::codes;
use crate::engine::Database;
use crate::error::{Error, Result};
use crate::store::sqlite::text;

#[derive(Deserialize)]
struct StatementsBody {
    statements: Vec<PlainStatement>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum PlainStatement {
    Bare(String),
    With {
        q: String,
        #[serde(default)]
        params: Plain,
    },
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
pub(in crate::api) async fn answer(
    node: &Node,
    database: &Database,
    call: ApiRequest,
) -> ApiResult {
    let ApiRequest { mut head, body, principal, .. } = call;
    // The answer is rewritten from typed values.
    head.headers.remove(VALUES);
    let body = read_sql(node, &head.headers, body).await?;
    let asked: StatementsBody = from_json(&body.bytes)?;
    let transaction = asked.statements.len() > 1;
    let pipeline = as_pipeline(asked.statements)?;
    let answered = pipeline::run(node, database, &head, &pipeline, &principal).await?;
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

fn as_pipeline(statements: Vec<PlainStatement>) -> Result<Vec<u8>> {
    let several = statements.len() > 1;
    let mut steps = Vec::with_capacity(statements.len() + 3);
    if several {
        steps.push(json!({"stmt": {"sql": "BEGIN"}}));
    }
    for query in statements {
        let stmt = statement(query)?;
        steps.push(match steps.len() {
            0 => json!({"stmt": stmt}),
            here => json!({"stmt": stmt, "condition": {"type": "ok", "step": here - 1}}),
        });
    }
    if several {
        let last = steps.len() - 1;
        steps.push(json!({"stmt": {"sql": "COMMIT"}, "condition": {"type": "ok", "step": last}}));
        let is_open = json!({"type": "not", "cond": {"type": "is_autocommit"}});
        steps.push(json!({"stmt": {"sql": "ROLLBACK"}, "condition": is_open}));
    }
    let requests = json!([{"type": "batch", "batch": {"steps": steps}}, {"type": "close"}]);
    Ok(json!({"requests": requests}).to_string().into_bytes())
}

fn statement(query: PlainStatement) -> Result<Plain> {
    let (sql, params) = match query {
        PlainStatement::Bare(sql) => (sql, Plain::Null),
        PlainStatement::With { q, params } => (q, params),
    };
    if text::control(&sql).is_some() {
        return Err(Error::invalid(
            codes::REQUEST_INVALID,
            "a transaction cannot be begun or ended here: all statements of a request run in one transaction",
        )
        .hint("send them together, or use /v2/pipeline"));
    }
    match params {
        Plain::Null => Ok(json!({"sql": sql})),
        Plain::Array(values) => {
            let values: Vec<Plain> = values.into_iter().map(argument).collect::<Result<_>>()?;
            Ok(json!({"sql": sql, "args": values}))
        }
        Plain::Object(values) => {
            let named = |(name, value)| Ok(json!({"name": name, "value": argument(value)?}));
            let values: Vec<Plain> = values.into_iter().map(named).collect::<Result<_>>()?;
            Ok(json!({"sql": sql, "named_args": values}))
        }
        _ => Err(Error::invalid(codes::ARGS_INVALID, "`params` is neither a list nor an object")),
    }
}

/// A plain value with its type.
fn argument(value: Plain) -> Result<Plain> {
    Ok(match value {
        Plain::Null => json!({"type": "null"}),
        Plain::Bool(yes) => json!({"type": "integer", "value": u8::from(yes).to_string()}),
        Plain::Number(n) if n.is_i64() => json!({"type": "integer", "value": n.to_string()}),
        Plain::Number(n) => json!({"type": "float", "value": n}),
        Plain::String(text) => json!({"type": "text", "value": text}),
        Plain::Object(blob) if blob.contains_key("base64") => {
            json!({"type": "blob", "base64": blob["base64"]})
        }
        _ => {
            return Err(Error::invalid(codes::ARGS_INVALID, "an argument is not a valid value")
                .hint("send null, a number, a string, or {\"base64\": \"…\"} for a blob"));
        }
    })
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
        (_, Some(base64)) => {
            out.put(&Map::from_iter([("base64".to_owned(), Plain::from(&*base64.0))]))
        }
        (Some(Scalar::Text(text)), _) if value.is_integer() => out.raw(text),
        (Some(Scalar::Text(text)), _) => out.put(&**text),
        (Some(Scalar::Integer(n)), _) => out.put(n),
        (Some(Scalar::Float(n)), _) => out.put(n),
        (None, None) => out.raw("null"),
    };
}
