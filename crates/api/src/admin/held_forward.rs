//! Carries the decision about an undone commit from the node that holds it to the writer: `POST …/replay`.
//!
//! The body is an encoded submission. The query has its recheck: `after=VERSION.TAG`,
//! `force=true`, `preview=NUMBER`, and in a bulk replay `all=true`.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Uri};
use syncline_base::change::{Position, Tag, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::forward::{NodeResponse, outcome_unknown};
use syncline_engine::{
    Database, Operator, Recheck, RequestOptions, Requester, Role, Session, Submission,
};
use syncline_protocol::merge::hazard::Consent;

use super::position_response;
use crate::auth::principal::Principal;
use crate::forward::{WriterRequest, ensure_not_forwarded, writer};
use crate::http::body::read;
use crate::http::handler::ApiRequest;
use crate::http::headers;
use crate::http::params::query;
use crate::http::reply::ApiResult;
use crate::node::Node;

/// Bytes of a held commit that one node sends to another.
const MAX_COMMIT_BYTES: usize = 64 << 20;

/// The sender of a request that decides an entry.
pub(super) struct HttpOperator {
    node: Arc<Node>,
    principal: Principal,
    headers: HeaderMap,
}

impl HttpOperator {
    pub fn of(node: &Arc<Node>, call: &ApiRequest) -> HttpOperator {
        let (principal, headers) = (call.principal.clone(), call.head.headers.clone());
        HttpOperator { node: node.clone(), principal, headers }
    }

    async fn send(&self, database: &Database, submission: Submission) -> Result<Position> {
        let is_resolution = submission.statements.is_some();
        let query = recheck_query(submission.recheck);
        let mut headers = self.headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        let request = WriterRequest {
            database,
            method: Method::POST,
            path: format!("/v1/databases/{}/replay{query}", database.options().name),
            principal: &self.principal,
            headers: &headers,
            body: submission.into_bytes().into(),
            timeout: None,
        };
        let writer = writer(database)?;
        let response = self.node.forwarder.send(&writer, &request).await?;
        match response.error() {
            Some(error) => Err(writer_error(&writer, error, is_resolution)),
            None => committed_position(&writer, &response),
        }
    }
}

impl Operator for HttpOperator {
    fn client(&self, database: &Database) -> Result<(Session, RequestOptions)> {
        let mut session = self.principal.session(database)?;
        session.set_fence(headers::fence(&self.headers)?);
        Ok((session, headers::options(&self.headers)?))
    }

    fn forward<'a>(
        &'a self,
        database: &'a Database,
        submission: Submission,
    ) -> BoxFuture<'a, Result<Position>> {
        Box::pin(self.send(database, submission))
    }
}

fn writer_error(writer: &str, error: Error, is_resolution: bool) -> Error {
    let kind = match error.kind() {
        Kind::Unknown => return outcome_unknown(writer, error.message()),
        Kind::Retry => Kind::Unavailable,
        _ if is_resolution || error.code() == codes::HELD_UNKNOWN => return error,
        _ => Kind::Conflict,
    };
    let message = format!("the writer refused it: {} ({})", error.message(), error.code());
    Error::new(kind, codes::REPLAY_REFUSED, message).hint(error.hint_text())
}

fn committed_position(writer: &str, response: &NodeResponse) -> Result<Position> {
    let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let position = body["position"].as_str().and_then(|position| position.parse().ok());
    position.ok_or_else(|| {
        outcome_unknown(writer, format_args!("the response ({}) has no position", response.status))
    })
}

fn recheck_query(Recheck { after, consent, preview }: Recheck) -> String {
    let mut parameters = Vec::new();
    parameters.extend(after.map(|(version, tag)| format!("after={}.{}", version.0, tag.0)));
    parameters.extend(consent.is_forced.then(|| "force=true".into()));
    parameters.extend(preview.map(|preview| format!("preview={preview}")));
    parameters.extend((!consent.is_single).then(|| "all=true".into()));
    if parameters.is_empty() { String::new() } else { format!("?{}", parameters.join("&")) }
}

fn parse_recheck(uri: &Uri) -> Option<Recheck> {
    let is_set = |name| query(uri, name).map_or(Some(false), |value| value.parse().ok());
    let consent = Consent { is_single: !is_set("all")?, is_forced: is_set("force")? };
    let preview = query(uri, "preview").map(|it| it.parse()).transpose().ok()?;
    let recheck = Recheck { after: None, consent, preview };
    let Some(after) = query(uri, "after") else { return Some(recheck) };
    let (version, tag) = after.split_once('.')?;
    let after = Some((Version(version.parse().ok()?), Tag(tag.parse().ok()?)));
    Some(Recheck { after, ..recheck })
}

/// The writer's side.
pub(crate) async fn accept(node: &Arc<Node>, database: &Database, call: ApiRequest) -> ApiResult {
    if database.role() != Role::Writer {
        ensure_not_forwarded(&call.head.headers, database)?;
        return Err(Error::unavailable(codes::NOT_WRITER, "a commit is replayed at the writer")
            .hint(writer(database)?));
    }
    let recheck = parse_recheck(&call.head.uri).ok_or_else(|| {
        Error::invalid(
            codes::QUERY_INVALID,
            "`after`, `all`, `force` or `preview` has a value that no node sends",
        )
        .hint("use `syncline held replay`, which sends what is held")
    })?;
    let operator = HttpOperator::of(node, &call);
    let body = read(&node.limits, &call.head.headers, call.body, MAX_COMMIT_BYTES).await?;
    let submission = Submission::from_bytes(&body.bytes, recheck)?;
    position_response(database.accept(submission, &operator).await?)
}
