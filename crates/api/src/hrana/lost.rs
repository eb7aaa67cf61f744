//! Answers requests over HTTP that cannot reach their stream.
//!
//! A lost transaction is reported in the results, under HTTP 200. After any other status, some clients close their stream
//! for good, and others drop the baton and silently open a new stream, in which the rest of the transaction would commit
//! statement by statement. So the client keeps a baton until it ends the transaction, or begins another.
//!
//! If the node still knows the stream's settings, a new session takes them over and refuses the statements itself.
//! Otherwise, as after a restart, this module refuses them, and the stream ends with its transaction.

use std::borrow::Cow;

use hyper::StatusCode;
use hyper::http::request::Parts;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Assumed, Description, Program, is_open_after, only_nests, session_lost};
use syncline_store::sqlite::text::control;

use super::baton;
use super::json::{Json, too_large};
use super::operation::Operation;
use super::program::StoredSql;
use super::request::{Request, RequestType};
use super::stream::expired;
use crate::http::headers::FORWARDED;
use crate::http::reply::{self, ApiResult};

/// Whether `error` says that this node does not have the stream, and is reported in the results instead of with 404.
pub(super) fn is_reported_in_results(head: &Parts, baton: &str, error: &Error) -> bool {
    // A forwarding node knows the stream's settings, so it replaces the session itself.
    if error.code() != codes::STREAM_EXPIRED || head.headers.contains_key(FORWARDED) {
        return false;
    }
    // Clients of version 3 would send their baton for ever after a 404.
    baton::is_in_transaction(baton) || head.uri.path().contains("/v3/")
}

/// Whether the requests replace a lost transaction, and so run on a new stream.
pub(super) fn begins_again(baton: &str, requests: Vec<Request<'_>>) -> bool {
    if !baton::is_in_transaction(baton) {
        return false;
    }
    let mut texts = StoredSql::new(Default::default());
    for request in requests {
        match program_of(request, &mut texts) {
            Ok(Some(program)) => return syncline_engine::begins_again(&program.steps),
            Ok(None) => {}
            Err(_) => return false,
        }
    }
    false
}

/// The response for a stream that this node does not have.
pub(super) fn response(baton: &str, requests: Vec<Request<'_>>, mut out: Json) -> ApiResult {
    let was_open = baton::is_in_transaction(baton);
    let error = if was_open { session_lost() } else { expired() };
    out.raw(r#"{"results":["#);
    let is_open = refuse(requests, was_open, &error, &mut out)?;
    out.raw(r#"],"baton":"#)
        .optional((was_open && is_open).then_some(baton))
        .raw(r#","base_url":null}"#);
    Ok(reply::full(StatusCode::OK, "application/json", out.finish(false)?))
}

/// Answers the requests as a session in a lost transaction would, with `error`. Returns whether the client is in a transaction afterwards.
pub(super) fn refuse(
    requests: Vec<Request<'_>>,
    was_open: bool,
    error: &Error,
    out: &mut Json,
) -> Result<bool> {
    let mut texts = StoredSql::new(Default::default());
    let mut is_open = was_open;
    for request in requests {
        let verb = request.verb;
        let is_control = request.sql.as_ref().is_some_and(|sql| control(&sql.0).is_some());
        // SQL that was stored before the loss is unknown, and so ends nothing.
        let Program { steps } = program_of(request, &mut texts).ok().flatten().unwrap_or_default();
        out.comma();
        match verb {
            // Some clients ask one of these two questions before they send ROLLBACK, and give up at an error.
            RequestType::GetAutocommit if was_open => {
                out.raw(r#"{"type":"ok","response":{"type":"get_autocommit","is_autocommit":"#);
                out.put(&!is_open).raw("}}")
            }
            RequestType::Describe if was_open && is_control => {
                out.raw(r#"{"type":"ok","response":{"type":"describe","result":"#);
                out.description(&Description { is_readonly: true, ..Default::default() }).raw("}}")
            }
            RequestType::Execute if was_open && is_open && only_nests(&steps) => {
                out.raw(r#"{"type":"ok","response":{"type":"execute","result":"#);
                out.result(&Default::default()).raw("}}")
            }
            _ => out.raw(r#"{"type":"error","error":"#).error(error).raw("}"),
        };
        if out.is_full() {
            return Err(too_large(out.limit));
        }
        is_open = verb != RequestType::Close && is_open_after(&steps, is_open, Assumed::Failure);
    }
    Ok(is_open)
}

/// The statements that a request would run, if any.
fn program_of(request: Request<'_>, texts: &mut StoredSql) -> Result<Option<Program>> {
    if matches!(request.verb, RequestType::StoreSql | RequestType::CloseSql) {
        return texts.keep(&request, &mut Json::default()).map(|()| None);
    }
    Ok(Operation::of(request, texts)?.program().map(Cow::into_owned))
}
