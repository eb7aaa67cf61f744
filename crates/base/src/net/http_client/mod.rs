//! The HTTP client with which a node, or the command line, reaches another node.
//!
//! ```text
//! request(method, url, token, body) ──▶ HttpClient::send(request, Timeout) ──▶ HttpResponse: chunk, line, bytes
//!                                          │ pooled connections
//!                                       net::http: TCP, TLS, and the kinds of failure
//! ```
//!
//! | [`Lost`] | means |
//! | --- | --- |
//! | `Unreachable`, `Untrusted` | nothing was sent, so a retry is safe |
//! | `Broken` | the connection broke or timed out; the other node may have run the request |
//!
//! The caller turns these into errors with codes and hints. An HTTP error status is an ordinary response.
//!
//! Async code awaits the client. A plain thread wraps single calls in [`wait`](crate::net::wait), or gives a
//! long-lived stream a [`ConnectionThread`].
//!
//! Left out: proxies, and retries of a request that was sent. A gateway session needs one connection
//! whose bytes are counted, so it uses a [`Line`](crate::net::http::Line), which connects in the same way.

mod redirect;
mod response;
mod silence;
mod thread;
pub mod websocket;

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{HeaderMap, Method, Request, StatusCode, Uri};
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;

use crate::net::Peers;
use crate::net::http::{Connector, root_cause};
use crate::net::plain_link::{PlainLinks, REFUSED};

pub use crate::net::http::Lost;
pub use response::{HttpResponse, Timeout};
pub use thread::ConnectionThread;

/// How long a node may take to accept another node's connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The limits of [`HttpClient::post`].
const POST_SILENCE: Duration = Duration::from_secs(120);
const LARGEST_RESPONSE: usize = 64 << 20;
/// A connection that idled for longer is not reused. A node closes it after a minute, and a request written at
/// that moment would have an unknown outcome.
pub const POOL_IDLE: Duration = Duration::from_secs(20);

/// Builds a request with a bearer token. A body is declared as JSON; the caller may replace that header.
pub fn request(
    method: Method,
    url: &str,
    token: Option<&str>,
    body: Bytes,
) -> Result<Request<Bytes>, Lost> {
    let invalid = |error: &dyn std::error::Error| Lost::Unreachable(error.to_string());
    let uri: Uri = url.parse().map_err(|e| invalid(&e))?;
    let (Some("http" | "https"), Some(host)) = (uri.scheme_str(), uri.authority()) else {
        return Err(Lost::Unreachable("it does not begin with http:// or https://".into()));
    };
    let mut request = Request::builder().method(method).header(HOST, host.as_str());
    if let Some(token) = token {
        let mut value =
            HeaderValue::try_from(format!("Bearer {token}")).map_err(|e| invalid(&e))?;
        value.set_sensitive(true);
        request = request.header(AUTHORIZATION, value);
    }
    if !body.is_empty() {
        request = request.header(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    request.uri(uri).body(body).map_err(|e| invalid(&e))
}

/// A pool of connections to any number of nodes; clones share it.
#[derive(Clone)]
pub struct HttpClient {
    pool: legacy::Client<Connector, Full<Bytes>>,
    /// The bytes that its connections have sent and received.
    pub bytes: Arc<AtomicU64>,
    plain_links: PlainLinks,
}

impl HttpClient {
    /// Trusts the certificates of `peers`. It does not add their token: a forwarded request carries its client's.
    pub fn new(peers: Peers) -> Self {
        Self::with_timeouts(peers, Some(CONNECT_TIMEOUT), POOL_IDLE)
    }

    /// Without `connect`, only the request's timeout limits connecting.
    pub fn with_timeouts(peers: Peers, connect: Option<Duration>, pool_idle: Duration) -> Self {
        let plain_links = peers.plain_links();
        let connector = Connector::new(peers, connect);
        let bytes = connector.bytes();
        let mut pool = legacy::Client::builder(TokioExecutor::new());
        HttpClient { pool: pool.pool_idle_timeout(pool_idle).build(connector), bytes, plain_links }
    }

    /// Posts bytes, and reads the whole response. `headers` replace the defaults.
    pub async fn post(
        &self,
        url: &str,
        token: Option<&str>,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), Lost> {
        let mut request = request(Method::POST, url, token, body)?;
        request
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        request.headers_mut().extend(headers);
        let (mut response, mut body) =
            (self.send(request, Timeout::Idle(POST_SILENCE)).await?, Vec::new());
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > LARGEST_RESPONSE {
                return Err(Lost::Broken("the response is too large".into()));
            }
            body.extend_from_slice(&chunk);
        }
        Ok((response.status, body.into()))
    }

    /// Returns as soon as the response's head has arrived. `timeout` goes on applying to its body.
    pub async fn send(
        &self,
        request: Request<Bytes>,
        timeout: Timeout,
    ) -> Result<HttpResponse, Lost> {
        if self.plain_links.refuses(request.uri(), request.headers()) {
            return Err(Lost::Untrusted(REFUSED.into()));
        }
        let started = Instant::now();
        let response = timeout.run(started, self.pool.request(request.map(Full::new))).await?;
        Ok(HttpResponse::new(response.map_err(classify)?, timeout, started))
    }
}

fn classify(error: legacy::Error) -> Lost {
    let from_connector = error.source().and_then(|source| source.downcast_ref::<Lost>());
    from_connector.cloned().unwrap_or_else(|| Lost::Broken(root_cause(&error)))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    /// The address of a server that answers one request with `text`, and then stays silent.
    fn server(text: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            assert!(socket.read(&mut [0; 4096]).unwrap() > 0);
            socket.write_all(text.as_bytes()).unwrap();
            let _ = socket.read_to_end(&mut Vec::new());
        });
        address
    }

    async fn get(url: String) -> Result<HttpResponse, Lost> {
        let request = request(Method::GET, &url, None, Bytes::new())?;
        HttpClient::new(Peers::default()).send(request, Timeout::Idle(Duration::from_secs(2))).await
    }

    /// Callers retry a write only if it cannot have been sent.
    #[tokio::test]
    async fn a_failure_says_whether_the_request_was_sent() {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let other = || server("220 mail ready\r\n\r\n");
        assert!(matches!(get(format!("http://{free}")).await, Err(Lost::Unreachable(_))));
        assert!(matches!(get(format!("https://{}", other())).await, Err(Lost::Untrusted(_))));
        assert!(matches!(get(format!("http://{}", other())).await, Err(Lost::Broken(_))));
    }

    /// The label is too long for a host name, so even a broken rule would send nothing.
    #[tokio::test]
    async fn no_request_or_websocket_takes_a_token_over_a_plain_link() {
        let url = format!("http://{}.invalid", "x".repeat(64));
        let peers = Peers::new(Some("secret".into()), None).with_plain_links(PlainLinks::Refused);
        let refused = Some(Lost::Untrusted(REFUSED.into()));
        let client = HttpClient::new(peers.clone());
        let posted = client.post(&url, peers.token(), HeaderMap::new(), Bytes::new()).await;
        assert_eq!(posted.err(), refused);
        let opened = websocket::connect(&url, "/", &peers, 100, Duration::from_secs(2)).await;
        assert_eq!(opened.err(), refused);
    }

    #[test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    fn a_plain_thread_reads_a_stream_until_it_falls_silent() {
        let read = async {
            let address = server("HTTP/1.0 200 OK\r\n\r\na\nlonger");
            let mut response = get(format!("http://{address}")).await.unwrap();
            assert_eq!(response.line(4).await, Ok(Some("a\n".into())));
            assert_eq!(response.line(4).await, Ok(Some("long".into())));
            assert_eq!(response.chunk().await, Ok(Some("er".into())));
            assert!(matches!(response.chunk().await, Err(Lost::Broken(_))));
        };
        crate::net::wait(Duration::from_secs(60), read).unwrap();
    }
}
