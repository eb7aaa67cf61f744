//! Answers a client of version 3 whose stream is gone.
//!
//! These clients drop a baton only when a response has none. After a 404 they would send it for ever. But once they have
//! dropped it, they silently open a new stream, in which the rest of a transaction would commit statement by statement. So
//! a client gets the baton of a lost transaction back until it ends that transaction.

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
    let baton = body["baton"].as_str();
    let kept = baton.filter(|baton| baton::is_in_transaction(baton) && !ends_transaction(&body));

    let mut out = Json::default();
    out.raw(r#"{"results":["#);
    for _ in 0..requests {
        out.comma().raw(r#"{"type":"error","error":"#).error(error).raw("}");
    }
    out.raw(r#"],"baton":"#).put(&kept).raw(r#","base_url":null}"#);
    reply::full(StatusCode::OK, "application/json", out.bytes)
}

/// Whether a request closes the stream, or has a statement that ends or replaces a transaction. Stored SQL is lost with
/// the stream, and may have been such a statement.
fn ends_transaction(json: &Value) -> bool {
    let ends = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        ("type", Value::String(verb)) => verb == "close",
        ("sql_id", id) => !id.is_null(),
        ("sql", Value::String(sql)) => matches!(
            StatementKind::of(sql),
            StatementKind::Control(Control::Begin(_) | Control::Commit | Control::Rollback)
        ),
        _ => ends_transaction(value),
    };
    match json {
        Value::Array(items) => items.iter().any(ends_transaction),
        Value::Object(members) => members.iter().any(ends),
        _ => false,
    }
}
