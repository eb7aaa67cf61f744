//! The rule for credentials: none goes over a plain link to another machine, unless the user has said so.
//!
//! | credential | the user allows it with |
//! | --- | --- |
//! | a node's token, or a client's that it forwards; a file of NATS credentials | `tls.mode = "external"` |
//! | the token of a command or of the library | the same setting, in the environment |
//! | the login of a broker, a proxy or a database server | the plain URL into which it is written, or its `sslmode` |
//!
//! [`HttpClient`](super::http_client::HttpClient), the WebSockets and the gateway's clients apply the rule before they
//! connect. Commands and nodes also apply it to the addresses that they are given, so that they fail at once.
//!
//! Left out: signatures, such as those for S3 and SQS, which reveal no key.

use std::net::IpAddr;

use hyper::header::AUTHORIZATION;
use hyper::{HeaderMap, Uri};

use super::url::is_here;
use crate::codes;
use crate::error::{Error, Kind, Result};

/// It names the setting, because some callers show no hint.
pub const REFUSED: &str =
    "the token would be sent to another machine unencrypted, and tls.mode is not \"external\"";
pub const HINT: &str = "use TLS, as in https://; if a tunnel or a private network protects this link, set \
    tls.mode = \"external\", or for a command SYNCLINE__TLS__MODE=external";

/// Whether credentials may go over plain links to other machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlainLinks {
    Refused,
    Allowed,
}

impl PlainLinks {
    /// What the variable for `tls.mode` says.
    pub fn from_environment() -> PlainLinks {
        match std::env::var("SYNCLINE__TLS__MODE").as_deref() {
            Ok("external") => PlainLinks::Allowed,
            _ => PlainLinks::Refused,
        }
    }

    /// Whether a credential may go to `host` without TLS. No name is looked up, so only `localhost` is this machine.
    pub fn may_reach(self, host: &str) -> bool {
        // A connection to 0.0.0.0 stays on this machine.
        let is_unspecified =
            host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        self == PlainLinks::Allowed || is_here(host) || is_unspecified
    }

    /// Fails if a token may not go to the server at `url`. A malformed URL is left to whoever uses it.
    pub fn check(self, url: &str) -> Result<()> {
        match url.parse::<Uri>() {
            Ok(uri) if self.bars(&uri) => {
                let message = format!("{}: {REFUSED}", uri.host().unwrap_or_default());
                Err(Error::new(Kind::Forbidden, codes::ENDPOINT_LOGIN, message).hint(HINT))
            }
            _ => Ok(()),
        }
    }

    /// Whether the request has a token that may not go to its server.
    pub(super) fn refuses(self, uri: &Uri, headers: &HeaderMap) -> bool {
        let scheme = headers.get(AUTHORIZATION).and_then(|value| value.as_bytes().get(..7));
        scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"bearer ")) && self.bars(uri)
    }

    fn bars(self, uri: &Uri) -> bool {
        uri.scheme_str() == Some("http") && uri.host().is_some_and(|host| !self.may_reach(host))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hyper::Method;

    use super::*;
    use crate::net::http_client::request;

    #[test]
    fn a_token_leaves_this_machine_only_with_tls_or_consent() {
        for (url, is_safe) in [
            ("http://127.0.0.1:1", true),
            ("http://127.9.9.9:1", true),
            ("http://[::1]:1", true),
            ("http://LocalHost:1", true),
            ("http://0.0.0.0:1", true),
            ("https://db.example", true),
            ("http://db.example", false),
            ("HTTP://db.example:443/main", false),
            ("http://10.0.0.1:1", false),
            ("http://[fd00::1]:1", false),
            ("http://localhost.example", false),
            ("http://127.0.0.1.example", false),
        ] {
            let may_send = |links: PlainLinks, token| {
                let request = request(Method::GET, url, token, Bytes::new()).unwrap();
                !links.refuses(request.uri(), request.headers())
            };
            assert_eq!(PlainLinks::Refused.check(url).is_ok(), is_safe, "{url}");
            assert_eq!(may_send(PlainLinks::Refused, Some("secret")), is_safe, "{url}");
            assert!(may_send(PlainLinks::Refused, None), "{url}");
            assert!(may_send(PlainLinks::Allowed, Some("secret")), "{url}");
            assert!(PlainLinks::Allowed.check(url).is_ok(), "{url}");
        }
    }
}
