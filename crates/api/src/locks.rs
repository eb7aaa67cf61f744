//! `POST` and `DELETE /v1/databases/{db}/locks/{name}`. A follower passes them on to its leader.

use std::time::{Duration, Instant};

use hyper::StatusCode;
use hyper::http::request::Parts;
use serde::{Deserialize, Serialize};
use serde_json::json;
use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_engine::{Database, Fence, Lock, LockOutcome, duration};

use super::auth::principal::Principal;
use super::forward::WriterRequest;
use super::http::body::read;
use super::http::connection::ServerStage;
use super::http::handler::ApiRequest;
use super::http::params::{query, segment};
use super::http::reply::{self, ApiResult, Response};
use super::http::shares::Priority;
use super::node::Node;

/// Less than a forwarded request may take.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct LockBody {
    owner: String,
    ttl: Option<String>,
    wait: Option<String>,
}

pub(super) async fn acquire(
    node: &Node,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    let ApiRequest { head, body, principal, connection } = call;
    let body = read(&node.limits, &head.headers, body, 4096).await?;
    let asked: LockBody = serde_json::from_slice(&body.bytes).map_err(|error| {
        Error::invalid(
            codes::REQUEST_INVALID,
            format!("the body is not a request for a lock: {error}"),
        )
        .hint(r#"send {"owner": "me", "ttl": "30s"}, and "wait": "1m" to wait in line"#)
    })?;
    let (ttl, wait) = (
        duration(asked.ttl.as_deref().unwrap_or("30s"))?,
        duration(asked.wait.as_deref().unwrap_or("0s"))?,
    );
    if wait > LONGEST_WAIT {
        return Err(Error::invalid(codes::LOCK_INVALID, "a request waits 10 minutes at most")
            .hint("ask again after that"));
    }
    if !wait.is_zero() {
        node.claim_connection(&database.options().name, Priority::Waiting, &connection)?;
    }
    let (name, began, mut stage) = (segment(item), Instant::now(), node.stage.clone());
    let outcome = tokio::select! {
        outcome = database.acquire_lock(&name, &asked.owner, ttl, wait) => outcome,
        _ = stage.wait_for(|stage| *stage != ServerStage::Serving), if !wait.is_zero() => Err(Error::unavailable(codes::CLOSING, "this node is shutting down").hint("ask again, as the same owner")),
    };
    match outcome {
        Err(error) if error.code() == codes::NOT_WRITER => {
            let wait = Some(format!("{}ms", wait.saturating_sub(began.elapsed()).as_millis()));
            relay(
                node,
                database,
                item,
                (&principal, head),
                json!(LockBody { wait, ..asked }).to_string(),
            )
            .await
        }
        outcome => outcome.map(response),
    }
}

fn response(outcome: LockOutcome) -> Response {
    let seconds = |ms: Option<u64>| ms.unwrap_or(0) as f64 / 1000.0;
    match outcome {
        LockOutcome::Acquired(lock) => reply::json(
            StatusCode::OK,
            &json!({"token": lock.token, "expires_in": seconds(lock.expires_in_ms)}),
        ),
        LockOutcome::HeldBy(Lock { name, owner, expires_in_ms, .. }) => {
            let error = Error::new(
                Kind::Conflict,
                codes::LOCK_HELD,
                format!("{owner} holds the lock {name:?}"),
            )
            .hint("try again later, or let the request wait for the lock");
            let mut body = reply::error_body(&error);
            (body["owner"], body["expires_in"]) = (owner.into(), seconds(expires_in_ms).into());
            reply::json(StatusCode::CONFLICT, &body)
        }
    }
}

pub(super) async fn release(
    node: &Node,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    let token = query(&call.head.uri, "token").ok_or_else(|| {
        Error::invalid(codes::LOCK_INVALID, "releasing a lock needs its token")
            .hint("add ?token=TOKEN")
    })?;
    let fence = Fence { name: segment(item), token: token.parse()? };
    match database.release_lock(&fence).await {
        Err(error) if error.code() == codes::NOT_WRITER => {
            let mut head = call.head;
            head.method = hyper::Method::DELETE;
            relay(node, database, item, (&call.principal, head), String::new()).await
        }
        released => {
            released.map(|()| reply::json(StatusCode::OK, &json!({"released": fence.name})))
        }
    }
}

async fn relay(
    node: &Node,
    database: &Database,
    item: &str,
    (principal, head): (&Principal, Parts),
    body: String,
) -> ApiResult {
    let path = format!(
        "/v1/databases/{}/locks/{item}?{}",
        database.options().name,
        head.uri.query().unwrap_or_default()
    );
    let request = WriterRequest::of(database, principal, &head, path, body.into());
    node.forwarder.relay(&request, node.limits.forward_wait).await
}
