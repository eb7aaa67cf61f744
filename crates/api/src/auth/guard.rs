//! The checks that every request passes: `Host`, `Origin`, and the token.
//!
//! A node on the loopback address trusts its machine, but a browser there runs pages from any site. Three checks keep
//! them out. `Host` must be one of the node's names, against DNS rebinding. `Origin`, which browsers send with every
//! request that can change something, must be listed. And pages may not use the content types that need no preflight
//! (text, forms).
//!
//! A page that this node served is allowed: its origin equals the request's host.
//!
//! Stock clients send no `Origin`, and often no `Content-Type`: they pass.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use syncline_base::change::{Clock, SystemClock, Timestamp};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::Address;
use syncline_engine::{PlacedHandle, TokenId};

use super::audit::{Audit, AuditEvent};
use super::failures::{Failures, RateLimit, network};
use super::jwt::Jwt;
use super::principal::Principal;
use super::tokens::{REVOKED, Tokens, hash_of};

/// How long a running response or WebSocket relies on the last check of its token.
pub(crate) const REAUTHORIZE_EVERY: Duration = Duration::from_secs(1);

/// How callers authenticate.
#[derive(Debug, Clone, Default)]
pub enum Logins {
    /// No authentication: every client that reaches the address may do everything.
    #[default]
    None,
    /// By a token whose hash is known.
    Tokens(Tokens),
    /// By a token that an identity provider signed.
    Signed(Arc<Jwt>),
}

impl Logins {
    /// Records each change of that file.
    fn audit_changes(&self, audit: Audit) {
        let observer = Box::new(move |read: &Result<()>| {
            let outcome = read.as_ref().map_or_else(Error::code, |()| "ok");
            let event =
                AuditEvent { who: "node", from: None, what: "tokens", database: None, outcome };
            audit.record(&event);
        });
        match self {
            Logins::Tokens(tokens) => tokens.observe(observer),
            Logins::Signed(jwt) => jwt.observe(observer),
            Logins::None => {}
        }
    }
}

/// The allowed hosts, origins and logins.
#[derive(Default)]
pub(crate) struct RequestGuard {
    hosts: Vec<String>,
    origins: Vec<String>,
    logins: Logins,
    failures: Failures<IpAddr>,
    audit: Audit,
    /// Knows the node's tenants, and its cluster if there is one.
    placed: Arc<PlacedHandle>,
    accepts_site_tokens: bool,
    /// Without logins, callers may only monitor.
    hides_rows: bool,
}

impl RequestGuard {
    /// Lets in `advertise`'s host and the listed ones, and pages of the listed origins.
    pub fn new(advertise: &str, hosts: &[String], origins: &[String]) -> RequestGuard {
        let advertised = advertise.parse::<hyper::Uri>().ok();
        let advertised = advertised.as_ref().and_then(|uri| uri.host()).map(str::to_owned);
        let hosts = hosts.iter().cloned().chain(advertised);
        let hosts = hosts.map(|h| normalize_host(&h)).collect();
        RequestGuard { hosts, origins: origins.to_vec(), ..RequestGuard::default() }
    }

    pub fn logins(mut self, logins: Logins, audit: Audit) -> RequestGuard {
        logins.audit_changes(audit.clone());
        self.logins = logins;
        self.audit = audit;
        self
    }

    /// Shares the tokens with the node's cluster. Call it after [`logins`](Self::logins).
    pub fn placed(mut self, placed: PlacedHandle) -> RequestGuard {
        if let (Logins::Tokens(tokens), Some(cluster)) = (self.logins.clone(), placed.cluster()) {
            cluster.share_tokens(move || tokens.list());
        }
        self.placed = Arc::new(placed);
        self
    }

    /// Only a gateway can limit a token to its site.
    pub fn accepts_site_tokens(mut self, accepts: bool) -> RequestGuard {
        self.accepts_site_tokens = accepts;
        self
    }

    pub fn hides_rows(mut self, hides: bool) -> RequestGuard {
        self.hides_rows = hides;
        self
    }

    /// Checks the host and origin of a request that arrived at the address `local`. It does not
    /// [`authenticate`](Self::authenticate).
    pub fn check(&self, head: &Parts, local: Option<IpAddr>) -> Result<()> {
        self.host(head, local)?;
        match head.headers.get(ORIGIN) {
            Some(origin) => self.page(head, origin),
            None => refuse_foreign_page(head),
        }
    }

    pub fn authenticate(&self, token: Option<&str>) -> Result<Principal> {
        let holder = match (&self.logins, token) {
            (Logins::None, _) if self.hides_rows => {
                return Ok(Principal::onlooker().with_audit(&self.audit));
            }
            (Logins::None, _) => return Ok(Principal::anyone().with_audit(&self.audit)),
            (_, None) => Err("a token is needed here"),
            (Logins::Tokens(_), Some(token)) if self.is_revoked_in_cluster(token) => Err(REVOKED),
            (Logins::Tokens(tokens), Some(token)) => tokens.holder(token, SystemClock.now()),
            (Logins::Signed(jwt), Some(token)) => jwt.subject(token, SystemClock.now()),
        };
        match (holder, token) {
            (Ok(holder), _) if holder.site().is_some() && !self.accepts_site_tokens => {
                Err(auth_required("this token is bound to a site, so only a gateway accepts it"))
            }
            (Ok(holder), Some(token)) => {
                Ok(holder.with_token(token).with_audit(&self.audit).with_placed(&self.placed))
            }
            (Ok(holder), None) => Ok(holder),
            (Err(why), _) => Err(auth_required(why)),
        }
    }

    /// Waits until a token that is issued from now on counts for `database`. A signed one gives only whole seconds.
    pub async fn outlast_predecessor(&self, database: &str) {
        let since = self.placed.get().and_then(|placed| placed.tokens_since(database));
        if let (Logins::Signed(_), Some(since)) = (&self.logins, since) {
            let wait = Timestamp(since.0.next_multiple_of(1_000_000)).since(SystemClock.now());
            tokio::time::sleep(wait.min(Duration::from_secs(1))).await;
        }
    }

    fn is_revoked_in_cluster(&self, token: &str) -> bool {
        self.placed.cluster().is_some_and(|it| it.is_revoked(TokenId::of(&hash_of(token))))
    }

    /// Checks a caller's token again: it may have been revoked, or have other scopes.
    pub fn reauthenticate(&self, principal: &Principal) -> Result<Principal> {
        Ok(self.authenticate(principal.token())?.with_address(principal.from()))
    }

    /// Authenticates a request, and counts and audits failures by address. A valid token is never rate-limited.
    pub fn login(&self, token: Option<&str>, from: Option<IpAddr>) -> Result<Principal> {
        let refused = match (self.authenticate(token), token, from) {
            (Err(refused), Some(_), Some(_)) => refused,
            (answer, ..) => return Ok(answer?.with_address(from)),
        };
        let verdict = from.map(|from| self.failures.count(network(from), Instant::now()));
        let error = match verdict {
            Some(RateLimit::Limited | RateLimit::StillLimited) => too_many(),
            _ => refused,
        };
        if verdict != Some(RateLimit::StillLimited) {
            let outcome = error.code();
            let event = AuditEvent { who: "nobody", from, what: "login", database: None, outcome };
            self.audit.record(&event);
        }
        Err(error)
    }

    fn host(&self, head: &Parts, local: Option<IpAddr>) -> Result<()> {
        let named = match head.uri.authority() {
            Some(authority) => Some(authority.as_str()),
            None => single(&head.headers, HOST)?.and_then(|host| host.to_str().ok()),
        };
        let Some(named) = named else {
            return Err(host_refused("the request names no host"));
        };
        let host = without_port(named);
        if is_loopback(host) || self.hosts.iter().any(|ours| same_host(ours, host)) {
            return Ok(());
        }
        // A page cannot be of the origin of a bare address unless that address served it.
        if local.is_some_and(|local| address(host) == Some(local)) {
            return Ok(());
        }
        Err(host_refused(&format!("this node does not answer to the name {host:?}")))
    }

    fn page(&self, head: &Parts, origin: &HeaderValue) -> Result<()> {
        if !self.listed(origin) && !is_same_origin(head, origin) {
            return Err(Error::new(
                Kind::Forbidden,
                codes::ORIGIN_REFUSED,
                "a web page of an origin that is not listed may not use this node",
            )
            .hint("list the origin in the configuration, or call from a program"));
        }
        if head.method == Method::POST && !needs_preflight(head.headers.get(CONTENT_TYPE)) {
            return Err(Error::invalid(
                codes::CONTENT_TYPE_REFUSED,
                "text and form bodies are refused from web pages",
            )
            .hint("send Content-Type: application/json"));
        }
        Ok(())
    }

    /// Whether pages of `origin` are let in.
    pub fn listed(&self, origin: &HeaderValue) -> bool {
        self.origins.iter().any(|listed| listed.as_bytes() == origin.as_bytes())
    }
}

/// Whether the origin equals the request's host, which was checked. It may say https if a proxy terminates TLS.
fn is_same_origin(head: &Parts, origin: &HeaderValue) -> bool {
    let asked = head.headers.get(HOST).map(HeaderValue::as_bytes);
    let asked = head.uri.authority().map(|authority| authority.as_str().as_bytes()).or(asked);
    let origin = Address::new(origin.to_str().unwrap_or_default());
    origin.is_http() && asked.is_some_and(|it| it.eq_ignore_ascii_case(origin.rest.as_bytes()))
}

/// The token of `Authorization: Bearer TOKEN`.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let shown = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = shown.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

fn too_many() -> Error {
    let what = "too many tokens from this address were wrong";
    Error::retry(codes::AUTH_RATE, what).hint("wait a minute; a valid token is still accepted")
}

fn auth_required(why: &str) -> Error {
    Error::new(Kind::Forbidden, codes::AUTH_REQUIRED, why)
        .hint("send Authorization: Bearer TOKEN; commands take it from SYNCLINE_TOKEN")
}

/// Browsers send no `Origin` with a cross-site GET, but they send `Sec-Fetch-Site`. Following a link (from a
/// dashboard to the console) is allowed, because only the user sees the response, not the linking page.
fn refuse_foreign_page(head: &Parts) -> Result<()> {
    let says = |name: &str, value: &str| {
        let said = head.headers.get(name).map(HeaderValue::as_bytes);
        said.is_some_and(|said| said.eq_ignore_ascii_case(value.as_bytes()))
    };
    let is_foreign = says("sec-fetch-site", "cross-site") || says("sec-fetch-site", "same-site");
    let is_link = says("sec-fetch-mode", "navigate") && says("sec-fetch-dest", "document");
    if is_link || !is_foreign {
        return Ok(());
    }
    Err(Error::new(
        Kind::Forbidden,
        codes::ORIGIN_REFUSED,
        "a web page of another site may not use this node",
    )
    .hint("call from a program, or from a page whose origin is listed"))
}

/// The header's value, if it is there once.
fn single(headers: &HeaderMap, name: hyper::header::HeaderName) -> Result<Option<&HeaderValue>> {
    let mut values = headers.get_all(&name).iter();
    let first = values.next();
    match values.next() {
        None => Ok(first),
        Some(_) => Err(host_refused("the request names two hosts")),
    }
}

fn host_refused(message: &str) -> Error {
    Error::invalid(codes::HOST_REFUSED, message)
        .hint("use the advertised name, or add this one to node.hosts")
}

/// Whether a browser sends this content type only after a preflight.
fn needs_preflight(kind: Option<&HeaderValue>) -> bool {
    let Some(kind) = kind.and_then(|kind| kind.to_str().ok()) else { return false };
    let kind = kind.split(';').next().unwrap_or_default().trim();
    let simple = ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data"];
    !kind.is_empty() && !simple.iter().any(|simple| kind.eq_ignore_ascii_case(simple))
}

pub(crate) fn without_port(host: &str) -> &str {
    match host.rfind(':') {
        Some(colon)
            if !host.ends_with(']') && host[colon + 1..].bytes().all(|b| b.is_ascii_digit()) =>
        {
            &host[..colon]
        }
        _ => host,
    }
}

fn normalize_host(host: &str) -> String {
    without_port(host).trim_end_matches('.').to_ascii_lowercase()
}

fn same_host(ours: &str, theirs: &str) -> bool {
    ours.eq_ignore_ascii_case(theirs.strip_suffix('.').unwrap_or(theirs))
}

fn address(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host).parse().ok()
}

/// Whether `host` can only mean this machine.
pub(crate) fn is_loopback(host: &str) -> bool {
    same_host("localhost", host) || address(host).is_some_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(method: Method, headers: &[(&str, &str)]) -> Result<(), u16> {
        let guard = RequestGuard::new(
            "http://A.example:8080",
            &["b.example".into()],
            &["https://app.example".into()],
        );
        let mut request = hyper::Request::builder().method(method).uri("/v2/pipeline");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        let local = Some("10.1.2.3".parse().unwrap());
        guard.check(&head, local).map_err(|e| crate::http::reply::status(&e).as_u16())
    }

    #[test]
    fn host_must_be_ours() {
        let host = |host| admit(Method::POST, &[("host", host)]);
        for ours in [
            "localhost",
            "LocalHost:8080",
            "127.0.0.1:1",
            "127.9.9.9",
            "[::1]:8080",
            "[::1]",
            "a.example:9",
            "a.example.",
            "B.example",
            "10.1.2.3:8080",
        ] {
            assert!(host(ours).is_ok(), "{ours}");
        }
        for other in [
            "evil.example",
            "localhost.evil.example",
            "10.9.9.9",
            "127.0.0.1.evil.example",
            "localhost..",
            "[[127.0.0.1]]",
            "",
        ] {
            assert_eq!(host(other), Err(421), "{other}");
        }
        assert_eq!(admit(Method::POST, &[]), Err(421));
        assert_eq!(
            admit(Method::POST, &[("host", "localhost"), ("host", "evil.example")]),
            Err(421)
        );
    }

    #[test]
    fn pages_need_a_listed_origin() {
        let from = |origin| {
            let json = ("content-type", "application/json");
            admit(Method::POST, &[("host", "localhost"), ("origin", origin), json])
        };
        assert!(from("https://app.example").is_ok());
        assert!(from("http://localhost").is_ok(), "a page of its own");
        for other in [
            "https://evil.example",
            "null",
            "http://app.example",
            "http://localhost:8080",
            "ftp://localhost",
            "localhost",
        ] {
            assert_eq!(from(other), Err(403), "{other}");
        }
        let cross = [("host", "localhost"), ("sec-fetch-site", "cross-site")];
        assert_eq!(admit(Method::GET, &cross), Err(403));
        let shouted = [("host", "localhost"), ("sec-fetch-site", "Cross-Site")];
        assert_eq!(admit(Method::GET, &shouted), Err(403));
        let into = |dest| {
            let kind = [("sec-fetch-mode", "navigate"), ("sec-fetch-dest", dest)];
            admit(Method::GET, &[&cross[..], &kind].concat())
        };
        assert!(into("document").is_ok(), "a link that a user follows");
        assert_eq!(into("iframe"), Err(403));
    }

    #[test]
    fn pages_may_not_send_what_needs_no_preflight() {
        let with = |kind: Option<&'static str>, origin: bool| {
            let mut headers = vec![("host", "localhost")];
            headers.extend(kind.map(|kind| ("content-type", kind)));
            headers.extend(origin.then_some(("origin", "https://app.example")));
            admit(Method::POST, &headers)
        };
        assert_eq!(with(Some("text/plain;charset=UTF-8"), true), Err(415));
        assert_eq!(with(Some("application/x-www-form-urlencoded"), true), Err(415));
        assert_eq!(with(Some("multipart/form-data; boundary=x"), true), Err(415));
        assert_eq!(with(None, true), Err(415));
        assert!(with(Some("application/json; charset=utf-8"), true).is_ok());
        assert!(with(None, false).is_ok());
        assert!(with(Some("text/plain"), false).is_ok());
    }
}
