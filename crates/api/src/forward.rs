//! Forwarding requests to the writer.
//!
//! This module finds the writer and waits for one. [`syncline_base::net::forward`] sends each request, and decides what a failure
//! means. A header names each node that has forwarded a request, so requests cannot loop.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use syncline_base::buffers::Buffers;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_base::net::forward::{
    BodyMode, ForwardedRequest, NodeResponse, forward, was_not_started,
};
use syncline_base::net::http_client::{self, HttpClient, Timeout};
use syncline_engine::{Database, Role};
use tokio::time::Instant;

use super::auth::principal::Principal;
use super::http::headers::{
    ACKNOWLEDGE, FORWARDED, IDEMPOTENCY_KEY, LOCK, READ, READ_DEFAULT, TIMEOUT, VALUES,
};
use super::http::reply::{self, ApiResult, Response};
use super::metrics;
use super::trace::{TRACEPARENT, TRACESTATE};

/// Applies unless the client set a timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(660);
/// How often a writer is looked for while none is known.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// The same in a cluster, where a hand-over takes less than that.
const CLUSTER_RETRY_EVERY: Duration = Duration::from_millis(10);
/// Most requests are answered within this time, and need no watch on the writer.
const WATCH_AFTER: Duration = Duration::from_millis(50);
/// While a request is outstanding, the writer is asked this often whether it is alive.
const PROBE_EVERY: Duration = Duration::from_secs(2);
const WRITER_SILENCE: Duration = Duration::from_secs(10);
const MOST_HOPS: usize = 4;

/// The headers that go with a request.
static PASSED_ON: [HeaderName; 11] = [
    LOCK,
    READ,
    READ_DEFAULT,
    ACKNOWLEDGE,
    TIMEOUT,
    VALUES,
    IDEMPOTENCY_KEY,
    AUTHORIZATION,
    CONTENT_TYPE,
    TRACEPARENT,
    TRACESTATE,
];

pub(super) struct Forwarder {
    pub client: HttpClient,
    node: HeaderValue,
    buffers: Buffers,
}

/// A request that this node sends to the writer of `database` on behalf of a client.
pub(super) struct WriterRequest<'a> {
    pub database: &'a Database,
    pub method: Method,
    /// The path and the query. The path must name the database, because the writer may have another default.
    pub path: String,
    pub principal: &'a Principal,
    /// The client's headers.
    pub headers: &'a HeaderMap,
    pub body: Bytes,
    pub timeout: Option<Duration>,
}

impl<'a> WriterRequest<'a> {
    /// The client's own request, with its method and headers.
    pub fn of(
        database: &'a Database,
        principal: &'a Principal,
        head: &'a Parts,
        path: String,
        body: Bytes,
    ) -> Self {
        let (method, headers) = (head.method.clone(), &head.headers);
        WriterRequest { database, method, path, principal, headers, body, timeout: None }
    }
}

impl Forwarder {
    /// Forwards in the name of `node`; large responses count against its `buffers`.
    pub fn new(node: HeaderValue, peers: Peers, buffers: Buffers) -> Self {
        Forwarder { client: HttpClient::new(peers), node, buffers }
    }

    /// Sends the request once, to the node at `writer`.
    pub async fn send(&self, writer: &str, request: &WriterRequest<'_>) -> Result<NodeResponse> {
        let outgoing = ForwardedRequest {
            method: request.method.clone(),
            node: writer,
            path: &request.path,
            token: None,
            headers: self.headers_for_writer(request),
            body: request.body.clone(),
            timeout: Timeout::Total(request.timeout.unwrap_or(DEFAULT_TIMEOUT)),
            body_mode: BodyMode::Counted(self.buffers.share()),
        };
        let given_up = async {
            tokio::time::sleep(WATCH_AFTER).await;
            Box::pin(self.writer_lost(request.database, writer)).await
        };
        let response = Box::pin(forward(&self.client, outgoing, given_up)).await;
        metrics::forwarded(&response);
        response
    }

    /// Sends the request to the writer, and returns its response for the client. Waits up to `wait` for a writer.
    pub async fn relay(&self, request: &WriterRequest<'_>, wait: Duration) -> ApiResult {
        ensure_not_forwarded(request.headers, request.database)?;
        let attempt = |writer: String| async move { self.send(&writer, request).await };
        let (_, response) = try_writers(request.database, wait, attempt).await?;
        Ok(for_client(response))
    }

    fn headers_for_writer(&self, request: &WriterRequest<'_>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in request.headers {
            if PASSED_ON.contains(name) {
                headers.entry(name).or_insert_with(|| value.clone());
            }
        }
        if let Some(authorization) = request.principal.authorization() {
            headers.insert(AUTHORIZATION, authorization.clone());
        }
        for node in request.headers.get_all(FORWARDED).iter().chain([&self.node]) {
            headers.append(FORWARDED, node.clone());
        }
        headers
    }

    /// Resolves once the writer at `url` was replaced, or has fallen silent. A slow statement at a live writer must not
    /// be given up.
    async fn writer_lost(&self, database: &Database, url: &str) -> &'static str {
        tokio::select! {
            () = database.leader_replaced(url) => "another node leads now",
            () = self.fell_silent(url) => "the node has stopped answering",
        }
    }

    async fn fell_silent(&self, url: &str) {
        let mut heard = Instant::now();
        while heard.elapsed() < WRITER_SILENCE {
            tokio::time::sleep(PROBE_EVERY).await;
            let within = Timeout::Total(WRITER_SILENCE - PROBE_EVERY);
            if let Ok(probe) =
                http_client::request(Method::GET, &format!("{url}/health"), None, Bytes::new())
                && Box::pin(self.client.send(probe, within)).await.is_ok()
            {
                heard = Instant::now();
            }
        }
    }
}

/// The writer's status, content type and body as a response of this node.
pub(super) fn for_client(from_writer: NodeResponse) -> Response {
    let mut response = reply::full(from_writer.status, "application/json", from_writer.body);
    if let Some(content_type) = from_writer.headers.get(CONTENT_TYPE) {
        response.headers_mut().insert(CONTENT_TYPE, content_type.clone());
    }
    response
}

/// Calls `attempt` with the current writer's URL, until a writer has begun the request or `wait` is over. Returns the last
/// URL and its response.
pub(super) async fn try_writers<F: Future<Output = Result<NodeResponse>>>(
    database: &Database,
    wait: Duration,
    attempt: impl Fn(String) -> F,
) -> Result<(String, NodeResponse)> {
    let until = Instant::now() + wait;
    loop {
        let writer = find_writer(database, until).await?;
        let response = attempt(writer.clone()).await;
        if !was_not_started(&response) || Instant::now() >= until {
            return Ok((writer, response?));
        }
        pause_for_writer(database).await;
    }
}

/// The writer's URL. Waits for one that is being started or promoted, so that a restart costs a reader's clients a
/// delay instead of an error.
async fn find_writer(database: &Database, until: Instant) -> Result<String> {
    loop {
        match writer(database) {
            Err(_) if Instant::now() < until => pause_for_writer(database).await,
            found => return found,
        }
    }
}

/// Gives a writer that is being started a moment.
async fn pause_for_writer(database: &Database) {
    if database.shared().membership.is_managed() {
        return tokio::time::sleep(CLUSTER_RETRY_EVERY).await;
    }
    database.wake();
    tokio::time::sleep(RETRY_EVERY).await;
}

/// The writer's URL.
pub(super) fn writer(database: &Database) -> Result<String> {
    // A node that was promoted while it tried to forward a request sends it to itself.
    let own = || (database.role() == Role::Writer).then(|| database.options().advertise.clone());
    let url = database.writer_url().or_else(own).ok_or_else(|| {
        let error =
            Error::unavailable(codes::WRITER_UNAVAILABLE, "this node knows of no live writer");
        if let Some(next_step) = database.untrusted_leader() {
            return error.hint(next_step);
        }
        match database.shared().membership.is_managed() {
            false => error.hint("start the writer, or `syncline promote` a reader"),
            true => database.shared().explain_unformed(error.hint(
                "nothing was written; `syncline cluster status` says what the cluster waits for",
            )),
        }
    })?;
    Ok(url.trim_end_matches('/').to_owned())
}

/// A request is forwarded at most once, unless it was waiting at a leader that handed over.
pub(super) fn ensure_not_forwarded(headers: &HeaderMap, database: &Database) -> Result<()> {
    let Some(from) = headers.get(FORWARDED) else { return Ok(()) };
    if database.shared().membership.has_own_disk()
        && headers.get_all(FORWARDED).iter().count() < MOST_HOPS
    {
        return Ok(());
    }
    let writer = database.writer_url();
    let writer = writer.as_deref().unwrap_or("not known here");
    Err(Error::unavailable(
        codes::NOT_WRITER,
        format!("{from:?} forwarded a write to this node, but the writer is {writer}"),
    )
    .hint("the other node will learn of the new writer; try again"))
}
