//! `POST /v1/execute` and `/v1/batch`: one statement or one batch, without a stream.
//!
//! ```text
//! {"stmt": {…}}  or  {"batch": {"steps": […]}}   ──▶   {"result": {…}}
//!                                                      400 {"message": …, "code": …}
//! ```
//!
//! The oldest form of the protocol, which some SDKs still speak over HTTP. It is a pipeline of one request that
//! closes its stream, and goes where that goes.

use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::Database;

use super::json::Json;
use super::pipeline;
use super::relayed::{PipelineResponse, WithResult, parse, rewrite};
use super::request::from_json;
use super::surrogates::read_sql;
use crate::http::handler::ApiRequest;
use crate::http::reply::{self, ApiResult, status};
use crate::node::Node;

/// Exactly one field is set.
#[derive(Deserialize)]
struct StatelessBody<'a> {
    #[serde(borrow, default)]
    stmt: Option<&'a RawValue>,
    #[serde(borrow, default)]
    batch: Option<&'a RawValue>,
}

/// Answers `POST …/v1/execute` and `…/v1/batch`.
pub(crate) async fn answer(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    match run(node, database, call).await {
        Ok(response) => Ok(response),
        Err(error) => Ok(reply::json(
            status(&error),
            &json!({"message": error.message_with_hint(), "code": error.code()}),
        )),
    }
}

async fn run(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let ApiRequest { head, body, principal, .. } = call;
    let body = read_sql(node, &head.headers, body).await?;
    let pipeline = as_pipeline(from_json(&body.bytes)?)?;
    let answered = pipeline::run(node, database, &head, &pipeline, &principal).await?;
    rewrite(answered, |bytes, head| {
        let mut json = Json::counted(&node.limits.buffers);
        match parse::<PipelineResponse<'_>>(bytes)?.first()?.outcome()? {
            Ok(response) => {
                let WithResult::<&RawValue> { result } = parse(response.as_bytes())?;
                json.raw(r#"{"result":"#).raw(result.get()).raw("}");
            }
            Err(error) => {
                head.status = StatusCode::BAD_REQUEST;
                json.raw(error);
            }
        }
        Ok(json)
    })
}

fn as_pipeline(asked: StatelessBody<'_>) -> Result<Vec<u8>> {
    let mut json = Json::default();
    match (asked.stmt, asked.batch) {
        (Some(stmt), None) => json.raw(r#"{"requests":[{"type":"execute","stmt":"#).raw(stmt.get()),
        (None, Some(batch)) => {
            json.raw(r#"{"requests":[{"type":"batch","batch":"#).raw(batch.get())
        }
        _ => {
            return Err(Error::invalid(
                codes::REQUEST_INVALID,
                "the request needs `stmt` or `batch`",
            )
            .hint("send {\"stmt\": {\"sql\": \"…\"}} to /v1/execute"));
        }
    };
    json.raw(r#"},{"type":"close"}]}"#);
    Ok(json.bytes)
}
