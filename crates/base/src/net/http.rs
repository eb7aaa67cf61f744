//! Connections to HTTP servers.
//!
//! [`Connector`] opens them and classifies their failures, for [`Line`] and for the pool in [`crate::net::http_client`]. A
//! [`Line`] is a single blocking connection that counts the bytes on its socket, headers and TLS included.
//!
//! Left out: redirects, and more than one request at a time.

use std::io;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response, Uri};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use super::peers::Peers;
use super::proxy::Proxy;
use super::rate::{LimitedSocket, RateLimit};
use super::wait::{spawn, wait};
use super::{Address, stop, url};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// TCP probes detect a server that vanished during a long response.
const KEEPALIVE: Duration = Duration::from_secs(15);
pub const TIMED_OUT: &str = "no answer in time";

/// A server's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// `https`
    pub is_secure: bool,
    /// A name or address, without brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The path, without a slash at its end.
    pub path: String,
    /// A PEM file with the certificates to trust, from `?ca=FILE`; none: the system's.
    pub ca: Option<PathBuf>,
}

impl Target {
    /// Parses `http(s)://HOST[:PORT][/PATH][?ca=FILE]`.
    pub fn read(url: &str) -> Result<Target, &'static str> {
        let Address { base, login, query, .. } = Address::new(url);
        if login.is_some() {
            return Err("a password or token does not belong in a URL");
        }
        let uri: Uri = base.parse().map_err(|_| "it is not a URL")?;
        let is_secure = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err("it does not begin with http:// or https://"),
        };
        let host = uri.host().filter(|host| !host.is_empty()).ok_or("it names no host")?;
        let ca = match query.strip_prefix("ca=") {
            _ if query.is_empty() => None,
            Some(file) if is_secure && !file.is_empty() => Some(PathBuf::from(file)),
            _ => return Err("the only parameter allowed is ca=FILE, with https"),
        };
        Ok(Target {
            is_secure,
            host: host.trim_start_matches('[').trim_end_matches(']').to_owned(),
            port: uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
            path: uri.path().trim_end_matches('/').to_owned(),
            ca,
        })
    }

    /// The value of the `Host` header.
    pub fn authority(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    /// `http(s)://HOST:PORT`
    pub fn origin(&self) -> String {
        format!("{}://{}", if self.is_secure { "https" } else { "http" }, self.authority())
    }

    /// Whether the host is this machine.
    pub fn is_loopback(&self) -> bool {
        url::is_here(&self.host)
    }
}

/// Why a request got no complete response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lost {
    /// No connection could be made; nothing was sent.
    Unreachable(String),
    /// The TLS handshake failed, or the link is not safe for a token; nothing was sent.
    Untrusted(String),
    /// The connection broke or timed out; the request may have been sent.
    Broken(String),
}

impl std::fmt::Display for Lost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Lost::Unreachable(why) | Lost::Untrusted(why) | Lost::Broken(why)) = self;
        f.write_str(why)
    }
}

impl std::error::Error for Lost {}

impl Lost {
    /// Whether the machine answered that nothing listens on the port.
    pub fn is_refused(&self) -> bool {
        *self == unreachable(&io::Error::from_raw_os_error(libc::ECONNREFUSED))
    }
}

/// A connection that opens on first use, and reopens after the server has closed it.
pub struct Line {
    target: Target,
    connector: Connector,
    open: Option<OpenConnection>,
}

struct OpenConnection {
    sender: SendRequest<Full<Bytes>>,
    task: JoinHandle<()>,
}

impl Line {
    /// Loads the trusted certificates, but does not connect yet.
    pub fn new(target: Target) -> Result<Line, Lost> {
        let peers = Peers::new(None, target.ca.clone());
        if target.is_secure {
            peers.tls().map_err(Lost::Untrusted)?;
        }
        Ok(Line { target, connector: Connector::new(peers, None), open: None })
    }

    /// Makes all connections through this proxy.
    pub fn with_proxy(mut self, proxy: Option<Proxy>) -> Line {
        self.connector.proxy = proxy;
        self
    }

    pub fn proxy(&self) -> Option<&Proxy> {
        self.connector.proxy.as_ref()
    }

    /// The proxy, if it reads the requests and can answer them itself.
    pub fn forwarding_proxy(&self) -> Option<&Proxy> {
        self.proxy().filter(|_| !self.target.is_secure)
    }

    /// The server's address.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Total bytes sent and received.
    pub fn bytes(&self) -> u64 {
        self.connector.bytes.load(Ordering::Relaxed)
    }

    /// The limit on those bytes.
    pub fn rate(&self) -> &RateLimit {
        &self.connector.rate
    }

    /// Closes the connection, even in the middle of a request.
    pub fn disconnect(&mut self) {
        if let Some(open) = self.open.take() {
            open.task.abort();
        }
    }

    /// Sends a request and waits for the response's head, until the socket has been silent for `limit`.
    pub fn send(
        &mut self,
        mut request: Request<Full<Bytes>>,
        limit: Duration,
    ) -> Result<Response<Incoming>, Lost> {
        if let Some(proxy) = self.forwarding_proxy() {
            proxy.address_request(&mut request, &self.target);
        }
        let mut is_new = false;
        loop {
            if self.open.as_ref().is_none_or(|open| open.sender.is_closed()) {
                self.open = Some(self.connect(limit.min(CONNECT_TIMEOUT))?);
                is_new = true;
            }
            let sender = &mut self.open.as_mut().expect("it was just opened").sender;
            let sent = wait_while_active(&self.connector.bytes, limit, async {
                sender.ready().await?;
                sender.send_request(request.clone()).await
            });
            match sent {
                Some(Ok(response)) => return Ok(response),
                // It was closed while it idled: nothing was sent.
                Some(Err(error)) if (error.is_canceled() || error.is_closed()) && !is_new => {
                    self.disconnect();
                }
                Some(Err(error)) => {
                    self.disconnect();
                    return Err(Lost::Broken(root_cause(&error)));
                }
                None => {
                    self.disconnect();
                    return Err(Lost::Broken(TIMED_OUT.into()));
                }
            }
        }
    }

    /// The next bytes of a response on this line, or `None` at its end.
    pub fn next_chunk(
        &self,
        body: &mut Incoming,
        silence: Duration,
    ) -> Result<Option<Bytes>, Lost> {
        wait_while_active(&self.connector.bytes, silence, next_chunk(body))
            .unwrap_or_else(|| Err(Lost::Broken(TIMED_OUT.into())))
    }

    fn connect(&self, silence: Duration) -> Result<OpenConnection, Lost> {
        let opening = async {
            let uri = self.target.origin().parse::<Uri>().map_err(|e| unreachable(&e))?;
            let socket = self.connector.clone().connect(uri).await?;
            let (sender, connection) = handshake(socket).await.map_err(|e| unreachable(&e))?;
            // The request in flight reports a connection's error.
            Ok(OpenConnection { sender, task: spawn(async { drop(connection.await) }) })
        };
        wait_while_active(&self.connector.bytes, silence, opening)
            .unwrap_or_else(|| Err(Lost::Unreachable(TIMED_OUT.into())))
    }
}

/// Waits for a future. Returns `None` once the counter has not moved for `silence`, or if the process must stop.
fn wait_while_active<F: Future>(
    bytes: &AtomicU64,
    silence: Duration,
    future: F,
) -> Option<F::Output> {
    let mut future = pin!(future);
    let mut counted = bytes.load(Ordering::Relaxed);
    let mut active_at = Instant::now();
    while !stop::is_overdue() {
        if let Some(output) = wait(silence.min(stop::CHECK_INTERVAL), &mut future) {
            return Some(output);
        }
        let count = bytes.load(Ordering::Relaxed);
        if count != counted {
            counted = count;
            active_at = Instant::now();
        } else if active_at.elapsed() >= silence {
            break;
        }
    }
    None
}

/// A connection that breaks during the handshake says nothing about the certificate.
fn handshake_failed(error: io::Error) -> Lost {
    match error.kind() {
        io::ErrorKind::InvalidData => Lost::Untrusted(error.to_string()),
        _ => unreachable(&error),
    }
}

/// The next bytes of a body, without trailers; `None` at its end.
pub(crate) async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>, Lost> {
    while let Some(frame) = body.frame().await {
        if let Ok(bytes) = frame.map_err(|e| Lost::Broken(root_cause(&e)))?.into_data() {
            return Ok(Some(bytes));
        }
    }
    Ok(None)
}

fn unreachable(error: &dyn std::error::Error) -> Lost {
    Lost::Unreachable(root_cause(error))
}

/// Opens every outgoing HTTP connection: TCP, then TLS if the URL says `https`.
#[derive(Clone)]
pub(crate) struct Connector {
    tcp: HttpConnector,
    peers: Peers,
    bytes: Arc<AtomicU64>,
    rate: RateLimit,
    /// Only a [`Line`] sets this, because requests without TLS must be addressed to the proxy.
    proxy: Option<Proxy>,
}

impl Connector {
    /// `timeout` limits the TCP connect, not the TLS handshake.
    pub fn new(peers: Peers, timeout: Option<Duration>) -> Connector {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        tcp.set_connect_timeout(timeout);
        Connector { tcp, peers, bytes: Arc::default(), rate: RateLimit::default(), proxy: None }
    }

    /// Counts the bytes that all its connections send and receive.
    pub fn bytes(&self) -> Arc<AtomicU64> {
        self.bytes.clone()
    }

    async fn connect(mut self, uri: Uri) -> Result<TokioIo<Box<dyn HttpSocket>>, Lost> {
        let stream = match &self.proxy {
            None => self.tcp.call(uri.clone()).await.map_err(|e| unreachable(&e))?,
            Some(proxy) => {
                let origin = proxy.origin().parse::<Uri>().map_err(|e| unreachable(&e))?;
                self.tcp.call(origin).await.map_err(|e| {
                    Lost::Unreachable(format!("no connection to the proxy: {}", root_cause(&e)))
                })?
            }
        };
        let stream = stream.into_inner();
        let mut stream =
            LimitedSocket::new(CountingSocket { stream, bytes: self.bytes }, self.rate);
        if uri.scheme_str() != Some("https") {
            return Ok(TokioIo::new(Box::new(stream)));
        }
        if let Some(proxy) = &self.proxy {
            let port = uri.port_u16().unwrap_or(443);
            let authority = format!("{}:{port}", uri.host().unwrap_or_default());
            proxy.open_tunnel(&mut stream, &authority).await?;
        }
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|e| Lost::Untrusted(e.to_string()))?;
        let tls = TlsConnector::from(self.peers.tls().map_err(Lost::Untrusted)?);
        let stream = tls.connect(name, stream).await.map_err(handshake_failed)?;
        Ok(TokioIo::new(Box::new(stream)))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn HttpSocket>>;
    type Error = Lost;
    type Future = BoxFuture<'static, Result<Self::Response, Lost>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Lost>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

/// A connection with or without TLS.
pub trait HttpSocket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> HttpSocket for S {}

impl Connection for Box<dyn HttpSocket> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// The innermost reason: the outer ones only say that a request failed.
pub(crate) fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(inner) = error.source() {
        error = inner;
    }
    let why = error.to_string();
    if why.contains("invalid HTTP version") { NOT_HTTP.into() } else { why }
}

/// The typical result of sending plain HTTP to a TLS port, and what to do about it.
pub const NOT_HTTP: &str = "the answer is not HTTP";
/// How a node begins its refusal of a request that another of its ports serves.
pub const WRONG_PORT: &str = "this is the node's";
pub const TRY_HTTPS: &str = "the server may use TLS: write https://";

pub struct CountingSocket {
    pub stream: TcpStream,
    pub bytes: Arc<AtomicU64>,
}

impl AsyncRead for CountingSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let this = self.get_mut();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer);
        this.bytes.fetch_add((buffer.filled().len() - before) as u64, Ordering::Relaxed);
        read
    }
}

impl AsyncWrite for CountingSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        if let Poll::Ready(Ok(written)) = written {
            this.bytes.fetch_add(written as u64, Ordering::Relaxed);
        }
        written
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_server_and_no_secret() {
        let read = |url| Target::read(url).map(|t| (t.is_secure, t.authority(), t.path));
        let at = |secure, authority: &str, path: &str| Ok((secure, authority.into(), path.into()));
        assert_eq!(read("http://127.0.0.1:8090"), at(false, "127.0.0.1:8090", ""));
        assert_eq!(read("https://far.example/a/"), at(true, "far.example:443", "/a"));
        assert_eq!(read("http://[::1]:80/"), at(false, "[::1]:80", ""));
        let ca = Target::read("https://h?ca=/etc/ca.pem").unwrap().ca;
        assert_eq!(ca, Some("/etc/ca.pem".into()));
        for wrong in [
            "",
            "h:1",
            "ftp://h",
            "http://",
            "https://u:secret@h",
            "http://h?ca=x",
            "https://h?x=y",
        ] {
            let why = read(wrong).unwrap_err();
            assert!(!why.contains("secret"), "{wrong}");
        }
        assert!(Target::read("http://[::1]:80").unwrap().is_loopback());
        assert!(!Target::read("http://127.evil.example").unwrap().is_loopback());
    }

    #[test]
    fn nobody_there_is_unreachable() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut line = Line::new(Target::read(&format!("http://{free}")).unwrap()).unwrap();
        let request = Request::get("/").body(Full::default()).unwrap();
        let lost = line.send(request, Duration::from_secs(5)).unwrap_err();
        assert!(matches!(lost, Lost::Unreachable(_)), "{lost:?}");
    }

    #[test]
    fn an_origin_keeps_its_stored_spelling() {
        for (text, spelling) in [
            ("http://h", "http://h:80"),
            ("HTTPS://H.example/d/?ca=a@b", "https://H.example:443"),
            ("http://[::1]:1/", "http://[::1]:1"),
        ] {
            assert_eq!(Target::read(text).unwrap().origin(), spelling);
        }
    }
}
