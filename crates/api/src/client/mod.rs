//! A small client: what the command line needs of a node over HTTP.
//!
//! ```text
//! Endpoint      http(s)://host:port[/DB]   where
//! Client        one request, one answer    health, position, status, held, verify, locks, …
//! Stream        pipelines with a baton     SQL with a session behind it
//! Transaction   one batch                  many rows, all or none
//! ```
//!
//! It does not retry a failed request: whether that is safe depends on the request, and an error's `retry` field says
//! so. The exception is a [`Stream`] whose session has expired outside a transaction: it sends the request again in a
//! new session.
//!
//! It follows redirects, but sends its token to no other origin. It ignores the environment's proxy. Over https it
//! trusts the system's certificates, or those in `SSL_CERT_FILE`.
//!
//! Left out: the change feed and snapshots, which applications read with their own HTTP library.

mod admin;
mod databases;
mod failure;
pub mod held;
mod local;
mod locks;
mod sql;
mod transaction;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Method, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use syncline_base::net::http_client::{self, HttpClient, HttpResponse, Lost, Timeout};
use syncline_base::net::{Address, Peers};

use crate::http::headers::OWN_AGENT;
use crate::is_admin_only;

pub use admin::{DatabaseStatus, HeldItem, HostedQueue, NodeStatus, PlacedCopies, VerifyAnswer};
pub use databases::{DatabaseList, ListEvidence, NewDatabase};
pub use failure::{Failure, Refusal};
pub use local::LocalProbe;
pub use sql::from_json as value_from_json;
pub use sql::{Part, Rows, SqlError, Stream};
pub use transaction::PlainArguments;
pub use transaction::{Arguments, StepError, Transaction};

/// `Result` with a [`Failure`].
pub type Result<T> = std::result::Result<T, Failure>;

/// Where a node is, and which of its databases is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// `http(s)://host:port`.
    pub base: String,
    /// The database named in the path.
    pub database: Option<String>,
}

impl Endpoint {
    /// Reads `http(s)://host:port[/DB]`.
    pub fn parse(text: &str) -> Result<Endpoint> {
        let address @ Address { hosts: host, path, .. } = Address::new(text);
        let bad = |why: &str| Failure::Address { url: address.to_string(), why: why.into() };
        let Some(scheme @ ("http" | "https")) = address.scheme else {
            return Err(bad("write http(s)://HOST:PORT or http(s)://HOST:PORT/DATABASE"));
        };
        if address.may_have_login() {
            return Err(bad("a password or token does not belong in a URL: set SYNCLINE_TOKEN"));
        }
        let path = path.trim_end_matches('/');
        if host.is_empty() || host.contains([' ', '#']) {
            return Err(bad("the host is missing"));
        }
        if path.contains(['/', '#']) || address.base != text {
            return Err(bad("only the name of a database may follow the port"));
        }
        let database = (!path.is_empty()).then(|| path.to_string());
        Ok(Endpoint { base: format!("{scheme}://{host}"), database })
    }

    /// The base URL of SQL requests: the root, or the database's path.
    #[doc(hidden)]
    pub fn sql(&self) -> String {
        match &self.database {
            Some(database) => format!("{}/{database}", self.base),
            None => self.base.clone(),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sql())
    }
}

const STREAM_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// A client of one node.
#[derive(Clone)]
pub struct Client {
    endpoint: Endpoint,
    http: HttpClient,
    timeout: Duration,
    token: Option<String>,
    /// The node's admin address, if `endpoint` is known to be its client address.
    admin: Option<String>,
}

impl Client {
    /// A client of `endpoint` that waits at most `timeout` for a response.
    pub fn new(endpoint: Endpoint, timeout: Duration) -> Result<Client> {
        Client::trusting(endpoint, timeout, None)
    }

    /// The same, but it trusts only the authorities in the file `ca`, if there is one.
    pub fn trusting(endpoint: Endpoint, timeout: Duration, ca: Option<PathBuf>) -> Result<Client> {
        Client::idling(endpoint, timeout, ca, http_client::POOL_IDLE)
    }

    fn idling(
        endpoint: Endpoint,
        timeout: Duration,
        ca: Option<PathBuf>,
        idle: Duration,
    ) -> Result<Client> {
        let peers = Peers::new(None, ca);
        if Address::new(&endpoint.base).scheme == Some("https")
            && let Err(why) = peers.tls()
        {
            return Err(Failure::Unreachable { url: endpoint.base, why, perhaps_done: false });
        }
        let http = HttpClient::with_timeouts(peers, None, idle);
        Ok(Client { endpoint, http, timeout, token: None, admin: None })
    }

    /// Sends the requests that only `admin_listen` serves to this address.
    pub fn with_admin(mut self, admin: Option<String>) -> Client {
        self.admin = admin;
        self
    }

    /// Sends `token` with each request.
    pub fn with_token(mut self, token: Option<String>) -> Client {
        self.token = token;
        self
    }

    /// The token that it sends; never to be shown.
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// The node's address.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// A client of another address, with the same token, trust and pool of connections.
    pub fn at(&self, endpoint: Endpoint) -> Client {
        Client { endpoint, ..self.clone() }
    }

    /// A stream of SQL.
    pub fn stream(&self) -> Stream {
        Stream::new(self.clone())
    }

    /// Whether the node answers that it is alive.
    pub async fn health(&self) -> Result<()> {
        self.get::<Json>("/health").await.map(|_| ())
    }

    /// The reasons why the databases of `scope` are not ready as asked; empty if they are.
    pub async fn unready_in(&self, asked: &Asked, scope: ReadyScope<'_>) -> Result<Vec<String>> {
        let url = format!("{}/ready?{}", self.endpoint.base, asked.query(scope));
        let (status, bytes) = self.fetch(&Method::GET, &url, String::new()).await?;
        read_reasons(&url, status, &bytes)
    }

    /// The position of the node's copy of `database`.
    pub async fn position(&self, database: &str) -> Result<PositionAnswer> {
        self.get(&format!("/v1/databases/{database}/position")).await
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let url = format!("{}{path}", self.endpoint.base);
        self.send(Method::GET, &url, String::new()).await
    }

    pub async fn post<T: DeserializeOwned>(&self, path: &str, body: Json) -> Result<T> {
        let url = format!("{}{path}", self.endpoint.base);
        self.send(Method::POST, &url, body.to_string()).await
    }

    /// Sends a request and parses its response as JSON.
    async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        url: &str,
        body: String,
    ) -> Result<T> {
        let (status, bytes) = self.fetch(&method, url, body).await?;
        read(url, status, &bytes)
    }

    /// Sends a POST whose response is streamed, for as long as it takes.
    async fn post_streaming(&self, url: &str, body: &Json) -> Result<HttpResponse> {
        let lost = |lost| Failure::unreachable(&Method::POST, url, lost);
        let response =
            self.start(&Method::POST, url, body.to_string(), STREAM_TIMEOUT).await.map_err(lost)?;
        if response.status.is_success() {
            return Ok(response);
        }
        Err(refusal(url, response.status, &response.bytes().await.map_err(lost)?))
    }

    async fn fetch(&self, method: &Method, url: &str, body: String) -> Result<(StatusCode, Bytes)> {
        let admin_url = self.admin_url(method, url);
        let url = admin_url.as_deref().unwrap_or(url);
        let lost = |lost| Failure::unreachable(method, url, lost);
        let response = self.start(method, url, body, self.timeout).await.map_err(lost)?;
        Ok((response.status, response.bytes().await.map_err(lost)?))
    }

    /// Where a request goes instead of `url`, if the client address does not serve it.
    fn admin_url(&self, method: &Method, url: &str) -> Option<String> {
        let admin = self.admin.as_ref()?;
        let rest = url.strip_prefix(&self.endpoint.base)?;
        is_admin_only(method, Address::new(rest).base).then(|| format!("{admin}{rest}"))
    }

    async fn start(
        &self,
        method: &Method,
        url: &str,
        body: String,
        timeout: Duration,
    ) -> std::result::Result<HttpResponse, Lost> {
        let mut request =
            http_client::request(method.clone(), &escape(url), self.token(), body.into())?;
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(OWN_AGENT));
        self.http.send_following_redirects(request, Timeout::Total(timeout)).await
    }
}

/// Percent-encodes what cannot stand in a URL, so that the node can answer a mistyped database name.
fn escape(url: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'<').add(b'>').add(b'`');
    utf8_percent_encode(url, ESCAPED).to_string()
}

/// The next line of a streamed response, as JSON; `None` after the last.
async fn json_line<T: DeserializeOwned>(
    url: &str,
    response: &mut HttpResponse,
) -> Result<Option<T>> {
    let lost = |lost| Failure::unreachable(&Method::GET, url, lost);
    let Some(line) = response.line(usize::MAX).await.map_err(lost)? else { return Ok(None) };
    let json = line.strip_suffix(b"\n").and_then(|line| serde_json::from_slice(line).ok());
    json.map(Some).ok_or_else(|| strange(url, StatusCode::OK, line.trim_ascii_end()))
}

/// The conditions of a readiness check.
#[derive(Debug, Clone, Default)]
pub struct Asked {
    /// `writer` or `reader`; without it, whatever they are.
    pub role: Option<&'static str>,
    /// How old their rows may be.
    pub max_stale: Option<Duration>,
}

impl Asked {
    fn query(&self, scope: ReadyScope<'_>) -> String {
        let role = self.role.map(|role| format!("role={role}"));
        let max_stale = self.max_stale.map(|most| format!("max_stale={}ms", most.as_millis()));
        let database = match scope {
            ReadyScope::Configured => None,
            ReadyScope::OwnCopy(name) => Some(format!("database={}", databases::encode(name))),
            ReadyScope::AnyCopy(name) => {
                Some(format!("database={}&any_copy=true", databases::encode(name)))
            }
        };
        role.into_iter().chain(max_stale).chain(database).collect::<Vec<_>>().join("&")
    }
}

/// What a readiness probe checks.
#[derive(Clone, Copy, PartialEq)]
pub enum ReadyScope<'a> {
    /// Every database of the node's configuration.
    Configured,
    /// The node's own copy of this database.
    OwnCopy(&'a str),
    /// This database, even if the node passes its requests on to another node.
    AnyCopy(&'a str),
}

/// Parses the response of `/ready`.
fn read_reasons(url: &str, status: StatusCode, bytes: &[u8]) -> Result<Vec<String>> {
    #[derive(Deserialize)]
    struct ReadyBody {
        reasons: Vec<String>,
    }
    match serde_json::from_slice::<ReadyBody>(bytes) {
        Ok(body) => Ok(body.reasons),
        Err(_) => read(url, status, bytes),
    }
}

/// Parses a response into a value or a failure.
fn read<T: DeserializeOwned>(url: &str, status: StatusCode, bytes: &[u8]) -> Result<T> {
    if !status.is_success() {
        return Err(refusal(url, status, bytes));
    }
    let json = if bytes.is_empty() { b"null" } else { bytes };
    serde_json::from_slice(json).map_err(|_| strange(url, status, bytes))
}

/// The node's error, or the start of a response that did not come from a node.
fn refusal(url: &str, status: StatusCode, bytes: &[u8]) -> Failure {
    #[derive(Deserialize)]
    struct RefusalBody {
        error: Refusal,
    }
    match serde_json::from_slice::<RefusalBody>(bytes) {
        Ok(body) => Failure::Refused(Refusal { status: status.as_u16(), ..body.error }),
        Err(_) => strange(url, status, bytes),
    }
}

fn strange(url: &str, status: StatusCode, bytes: &[u8]) -> Failure {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(120)]).into_owned();
    Failure::Strange { url: url.into(), status: status.as_u16(), start }
}

/// `GET /v1/databases/{db}/position`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct PositionAnswer {
    /// The epoch.
    pub epoch: String,
    /// The version.
    pub version: String,
    /// The hash over all history.
    pub chain: String,
    /// The sum over the rows.
    pub digest: String,
    /// The last version at which stored rows were recounted and agreed.
    pub verified: String,
    /// Each table's rows and digest.
    #[serde(default)]
    pub tables: std::collections::BTreeMap<String, TablePosition>,
}

impl PositionAnswer {
    /// The version as a number; zero if it is none.
    pub fn number(&self) -> u64 {
        self.version.parse().unwrap_or(0)
    }
}

/// A table in a position.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct TablePosition {
    /// How many rows it has.
    pub rows: String,
    /// The sum over them.
    pub digest: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_a_node_and_perhaps_a_database() {
        let parse = |text| Endpoint::parse(text).map(|e| (e.base, e.database)).ok();
        let at = |base: &str, db: Option<&str>| Some((base.to_string(), db.map(String::from)));
        assert_eq!(parse("http://127.0.0.1:8080"), at("http://127.0.0.1:8080", None));
        assert_eq!(parse("http://127.0.0.1:8080/"), at("http://127.0.0.1:8080", None));
        assert_eq!(parse("http://[::1]:80/orders"), at("http://[::1]:80", Some("orders")));
        for wrong in
            ["127.0.0.1:8080", "http://", "http:///db", "http://h/a/b", "ftp://h", "https://"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    /// A node closes connections that idle. One that is about to be closed must not get a request.
    #[tokio::test]
    async fn a_connection_that_idled_is_not_used_again() {
        use std::io::{BufRead, BufReader, Write};
        use std::sync::atomic::{AtomicUsize, Ordering};
        for (idle, connections) in [(Duration::from_millis(20), 2), (Duration::from_secs(60), 1)] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let endpoint =
                Endpoint::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
            let accepted = std::sync::Arc::new(AtomicUsize::new(0));
            let count = accepted.clone();
            std::thread::spawn(move || {
                for stream in listener.incoming() {
                    count.fetch_add(1, Ordering::Relaxed);
                    let mut stream = BufReader::new(stream.unwrap());
                    std::thread::spawn(move || {
                        let mut line = String::new();
                        while stream.read_line(&mut line).is_ok_and(|n| n > 0) {
                            if line == "\r\n" {
                                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
                                stream.get_mut().write_all(answer).unwrap();
                            }
                            line.clear();
                        }
                    });
                }
            });
            let client = Client::idling(endpoint, Duration::from_secs(5), None, idle).unwrap();
            client.health().await.unwrap();
            std::thread::sleep(Duration::from_millis(60));
            client.health().await.unwrap();
            assert_eq!(accepted.load(Ordering::Relaxed), connections);
        }
    }

    #[test]
    fn a_refusal_keeps_its_code_and_hint() {
        let body = br#"{"error":{"code":"FENCED","message":"m","hint":"h","retry":"no"}}"#;
        let Err(Failure::Refused(refusal)) = read::<Json>("u", StatusCode::CONFLICT, body) else {
            panic!("not a refusal")
        };
        assert_eq!((refusal.status, refusal.code.as_str()), (409, "FENCED"));
        assert_eq!(refusal.hint, "h");
    }

    #[test]
    fn what_no_node_says_is_shown_as_it_came() {
        let html = b"<html>it works</html>";
        for status in [StatusCode::OK, StatusCode::NOT_FOUND] {
            let failure = read::<Json>("http://h", status, html).unwrap_err().to_string();
            assert!(failure.contains("it works"), "{failure}");
        }
    }
}
