//! Forwarding requests to the writer.
//!
//! If no connection could be made, nothing was sent: `WRITER_UNAVAILABLE`, and the client may retry. If it broke
//! later, the writer may have run the request: `OUTCOME_UNKNOWN`, and the client retries with its idempotency key. A
//! header names each node that has forwarded a request, so requests cannot loop.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use tokio::time::Instant;

use super::auth::principal::Principal;
use super::http::headers::{
    ACKNOWLEDGE, FORWARDED, IDEMPOTENCY_KEY, LOCK, READ, RECEIPT, TIMEOUT, VALUES,
};
use super::http::reply::{self, ApiResult};
use super::metrics;
use super::trace::{TRACEPARENT, TRACESTATE};
use crate::buffers::{Buffers, Share};
use crate::codes;
use crate::engine::{Database, Role};
use crate::error::{Error, Kind, Result};
use crate::net::Peers;
use crate::net::http_client::{self, HttpClient, HttpResponse, Lost, Timeout};

const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// Applies unless the client set a timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(660);
/// How often a writer is looked for while none is known.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// The same in a cluster, where a hand-over takes less than that.
const CLUSTER_RETRY_EVERY: Duration = Duration::from_millis(10);
/// While a request is outstanding, the writer is asked this often whether it is alive.
const PROBE_EVERY: Duration = Duration::from_secs(2);
const WRITER_SILENCE: Duration = Duration::from_secs(10);
const MOST_HOPS: usize = 4;
const PROXY_FAILURES: [StatusCode; 2] = [StatusCode::BAD_GATEWAY, StatusCode::GATEWAY_TIMEOUT];

/// The headers that go with a request.
const PASSED_ON: [HeaderName; 10] = [
    LOCK,
    READ,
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

pub(super) struct WriterResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
    _share: Share,
}

impl Forwarder {
    /// Forwards in the name of `node`; large responses count against its `buffers`.
    pub fn new(node: HeaderValue, peers: Peers, buffers: Buffers) -> Self {
        Forwarder { client: HttpClient::new(peers), node, buffers }
    }

    /// Sends a request on behalf of a client, with its token and those of its headers that are passed on.
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        (principal, headers): (&Principal, &HeaderMap),
        body: Bytes,
        timeout: Option<Duration>,
    ) -> Result<WriterResponse> {
        let mut request = http_client::request(method, url, None, body).map_err(|error| {
            Error::unavailable(
                codes::WRITER_UNAVAILABLE,
                format!("{url:?} is not the address of a writer"),
            )
            .hint("check `writer` in the configuration, or the writer's `advertise`")
            .source(error)
        })?;
        let to = request.headers_mut();
        for name in PASSED_ON {
            if let Some(value) = headers.get(&name) {
                to.insert(name, value.clone());
            }
        }
        if let Some(authorization) = principal.authorization() {
            to.insert(AUTHORIZATION, authorization.clone());
        }
        for node in headers.get_all(FORWARDED).iter().chain([&self.node]) {
            to.append(FORWARDED, node.clone());
        }
        let timeout = Timeout::Total(timeout.unwrap_or(DEFAULT_TIMEOUT));
        let response = match self.client.send(request, timeout).await {
            // Only a proxy sends these statuses. It may have passed the request on before it lost the writer.
            Ok(response) if PROXY_FAILURES.contains(&response.status) => {
                Err(outcome_unknown(url, format!("a proxy answers {}", response.status)))
            }
            Ok(response) => self.buffer(url, response).await,
            Err(lost @ Lost::Broken(_)) => Err(outcome_unknown(url, lost)),
            Err(lost) => Err(unreachable(url, lost)),
        };
        metrics::forwarded(&response);
        response
    }

    /// Sends a request to the same path at the writer, and returns its response. Waits up to `wait` for a writer.
    pub async fn relay(
        &self,
        database: &Database,
        (principal, head): (&Principal, &Parts),
        body: Bytes,
        wait: Duration,
    ) -> ApiResult {
        ensure_not_forwarded(&head.headers, database)?;
        let (path, until) =
            (head.uri.path_and_query().map_or("", |path| path.as_str()), Instant::now() + wait);
        loop {
            let writer = find_writer(database, until).await?;
            let url = format!("{writer}{path}");
            let sent = tokio::select! {
                sent = self.send(head.method.clone(), &url, (principal, &head.headers), body.clone(), None) => sent,
                error = self.writer_lost(database, &writer) => Err(error),
            };
            if !was_not_started(&sent) || Instant::now() >= until {
                let WriterResponse { status, headers, body, .. } = sent?;
                let mut response = reply::full(status, "application/json", body);
                response.headers_mut().extend(
                    headers.get(CONTENT_TYPE).map(|kind| (Some(CONTENT_TYPE), kind.clone())),
                );
                return Ok(response);
            }
            pause_for_writer(database).await;
        }
    }

    /// Resolves once the writer at `url` was replaced, or has fallen silent. A frozen or cut-off writer never closes its
    /// connections, and a slow statement at a live one must not be given up.
    pub async fn writer_lost(&self, database: &Database, url: &str) -> Error {
        tokio::select! {
            () = database.leader_replaced(url) => outcome_unknown(url, "another node leads now"),
            () = self.fell_silent(url) => outcome_unknown(url, "it has stopped answering"),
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

    /// Reads a response. One that does not fit into the node's buffers counts as lost, unless it has a receipt: the
    /// client must learn that its write happened.
    async fn buffer(&self, url: &str, mut response: HttpResponse) -> Result<WriterResponse> {
        let (mut bytes, mut share) = (BytesMut::new(), self.buffers.share());
        while let Some(chunk) = response.chunk().await.map_err(|lost| outcome_unknown(url, lost))? {
            if bytes.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(outcome_unknown(url, "length limit exceeded"));
            }
            bytes.extend_from_slice(&chunk);
            if let Err(error) = share.cover(bytes.len())
                && !response.headers.contains_key(RECEIPT)
            {
                return Err(outcome_unknown(url, error));
            }
        }
        let HttpResponse { status, headers, .. } = response;
        Ok(WriterResponse { status, headers, body: bytes.freeze(), _share: share })
    }
}

/// The writer's URL. Waits for one that is being started or promoted, so that a restart costs a reader's clients a
/// delay instead of an error.
pub(super) async fn find_writer(database: &Database, until: Instant) -> Result<String> {
    loop {
        match writer(database) {
            Err(_) if Instant::now() < until => pause_for_writer(database).await,
            found => return found,
        }
    }
}

/// Gives a writer that is being started a moment.
pub(super) async fn pause_for_writer(database: &Database) {
    if database.shared().membership.is_managed() {
        return tokio::time::sleep(CLUSTER_RETRY_EVERY).await;
    }
    database.wake();
    tokio::time::sleep(RETRY_EVERY).await;
}

/// Whether the request cannot have run: the writer was unreachable, or still opening its databases.
pub(super) fn was_not_started(response: &Result<WriterResponse>) -> bool {
    match response {
        Ok(response) if response.status == StatusCode::SERVICE_UNAVAILABLE => {
            let refusal = serde_json::from_slice::<serde_json::Value>(&response.body);
            refusal.is_ok_and(|refusal| refusal["error"]["code"] == codes::NOT_READY)
        }
        Ok(_) => false,
        Err(error) => error.code() == codes::WRITER_UNAVAILABLE,
    }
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
            true => error.hint(
                "nothing was written; `syncline cluster status` says what the cluster waits for",
            ),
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

fn unreachable(url: &str, error: Lost) -> Error {
    Error::unavailable(codes::WRITER_UNAVAILABLE, format!("the writer at {url} cannot be reached"))
        .hint("nothing was written; try again, or `syncline promote` a reader")
        .source(error)
}

pub(super) fn outcome_unknown(
    url: &str,
    error: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> Error {
    Error::new(
        Kind::Unknown,
        codes::OUTCOME_UNKNOWN,
        format!("the connection to the writer at {url} broke before it answered"),
    )
    .hint("it may have been written; with an Idempotency-Key the same request can be sent again")
    .source(error)
}
