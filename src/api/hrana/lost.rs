//! Answers a client of version 3 whose stream is gone.
//!
//! These clients drop a baton only when a response has none. After a 404 they would send it for ever. But once they have
//! dropped it, they silently open a new stream, in which the rest of a transaction would commit statement by statement. So
//! a client gets the baton of a lost transaction back until it ends that transaction, or begins another.

use hyper::StatusCode;
use hyper::http::request::Parts;
use serde_json::Value;

use super::baton;
use super::json::Json;
use super::stream::expired;
use crate::api::http::reply::{self, Response};
use crate::error::Error;
use crate::store::sqlite::text::{Control, StatementKind};

/// Whether the stream is gone, and the client one of version 3.
pub(super) fn applies(head: &Parts, error: &Error) -> bool {
    error.code() == expired().code() && head.uri.path().contains("/v3/")
}

/// The error for each of the `requests` in `body`.
pub(super) fn response(body: &[u8], requests: usize, error: &Error) -> Response {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let last = steps(&body).into_iter().rfind(|step| *step != Step::Other);
    let kept = lost_transaction(&body).filter(|_| last != Some(Step::Ends));

    let mut out = Json::default();
    out.raw(r#"{"results":["#);
    for _ in 0..requests {
        out.comma().raw(r#"{"type":"error","error":"#).error(error).raw("}");
    }
    out.raw(r#"],"baton":"#).put(&kept).raw(r#","base_url":null}"#);
    reply::full(StatusCode::OK, "application/json", out.bytes)
}

/// Whether the request replaces a lost transaction, and so runs on a new stream.
pub(super) fn begins_again(body: &[u8]) -> bool {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    lost_transaction(&body).is_some() && steps(&body).first() == Some(&Step::Begins)
}

fn lost_transaction(body: &Value) -> Option<&str> {
    body["baton"].as_str().filter(|baton| baton::is_in_transaction(baton))
}

/// What a part of a request does to a transaction.
#[derive(PartialEq, Eq)]
enum Step {
    Begins,
    Ends,
    Other,
}

/// The steps of a pipeline or a batch in their order. A sequence counts as its first statement.
fn steps(json: &Value) -> Vec<Step> {
    let of_member = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        ("type", Value::String(verb)) if verb == "close" => vec![Step::Ends],
        // Stored SQL is lost with the stream, and may have been a ROLLBACK.
        ("sql_id", Value::Number(_)) => vec![Step::Ends],
        ("sql", Value::String(sql)) => {
            vec![match StatementKind::of(sql.split(';').next().unwrap_or_default()) {
                StatementKind::Control(Control::Begin(_)) => Step::Begins,
                StatementKind::Control(Control::Commit | Control::Rollback) => Step::Ends,
                _ => Step::Other,
            }]
        }
        _ => steps(value),
    };
    match json {
        Value::Array(items) => items.iter().flat_map(steps).collect(),
        Value::Object(members) => members.iter().flat_map(of_member).collect(),
        _ => Vec::new(),
    }
}
