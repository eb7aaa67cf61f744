//! The ways in which a request to a node fails.

use std::fmt;

use hyper::Method;
use serde::Deserialize;
use syncline_base::codes;
use syncline_base::net::http::{NOT_HTTP, TRY_HTTPS};
use syncline_base::net::http_client::Lost;
use syncline_base::net::plain_link;

/// A node's error response.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Refusal {
    /// The HTTP status.
    #[serde(skip)]
    pub status: u16,
    /// The stable code.
    pub code: String,
    /// The sentence.
    pub message: String,
    /// The next step; may be empty.
    #[serde(default)]
    pub hint: String,
    /// Whether the same request may be sent again: `yes`, `no`, `unknown`.
    #[serde(default)]
    pub retry: String,
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The address is invalid.
    Address {
        /// As it was given.
        url: String,
        /// What is wrong with it.
        why: String,
    },
    /// No complete response arrived.
    Unreachable {
        /// The request's URL.
        url: String,
        /// What happened.
        why: String,
        /// Whether the node may have run the request: it was sent, and was not a GET.
        perhaps_done: bool,
    },
    /// The node answered with an error.
    Refused(Refusal),
    /// The response is not that of a Syncline node of this version.
    Strange {
        /// The request's URL.
        url: String,
        /// The HTTP status.
        status: u16,
        /// How the response begins.
        start: String,
    },
}

impl Failure {
    /// Whether the request was refused for its size. A node answers 413 with its error, and a proxy with a page of its own.
    #[doc(hidden)]
    pub fn is_too_large(&self) -> bool {
        matches!(
            self,
            Failure::Refused(Refusal { status: 413, .. }) | Failure::Strange { status: 413, .. }
        )
    }

    pub(super) fn unreachable(method: &Method, url: &str, lost: Lost) -> Failure {
        let why = lost.to_string();
        let perhaps_done =
            method != Method::GET && matches!(lost, Lost::Broken(_)) && why != NOT_HTTP;
        Failure::Unreachable { url: url.into(), why, perhaps_done }
    }

    /// The next step, if there is one to name.
    pub fn hint(&self) -> Option<String> {
        match self {
            Failure::Refused(refusal) => {
                (!refusal.hint.is_empty()).then(|| refusal.hint.clone())
            }
            Failure::Unreachable { perhaps_done: true, .. } => {
                Some("the request may have been carried out; check its effect before you send it again".into())
            }
            Failure::Unreachable { why, .. } => Some(transport_hint(why).into()),
            Failure::Strange { status: 413, .. } => {
                Some("a proxy refuses a request of this size: raise its limit (client_max_body_size in nginx)".into())
            }
            Failure::Strange { status: 502..=504, .. } => {
                Some("a proxy got no answer from the node; check whether a write happened before you send it again".into())
            }
            Failure::Strange { .. } => {
                Some("is this the address of a Syncline node? status and administration are at admin_listen".into())
            }
            Failure::Address { .. } => None,
        }
    }

    /// Whether the node could serve the same request later, as after a restart or a failover.
    pub fn is_transient(&self) -> bool {
        match self {
            Failure::Unreachable { .. } => true,
            Failure::Refused(refusal) => refusal.retry != "no" || refusal.status == 503,
            // A proxy says so while the node is away.
            Failure::Strange { status, .. } => matches!(status, 502..=504),
            Failure::Address { .. } => false,
        }
    }

    /// The stable error code.
    pub fn code(&self) -> &str {
        match self {
            Failure::Address { .. } => codes::URL_INVALID,
            Failure::Unreachable { .. } => codes::UNREACHABLE,
            Failure::Refused(refusal) => &refusal.code,
            Failure::Strange { .. } => codes::ANSWER_STRANGE,
        }
    }
}

/// Chooses a hint from the text of a transport error.
fn transport_hint(why: &str) -> &'static str {
    let says = |words: &[&str]| words.iter().any(|word| why.contains(word));
    match () {
        () if says(&["not valid for name", "NotValidForName"]) => {
            "the node's certificate is for other names than the one in this URL: use one of those"
        }
        () if says(&["certificate expired", "certificate: Expired"]) => {
            "if this machine's clock is right, replace the node's certificate, for example with \
             `syncline init --renew`; no restart is needed"
        }
        () if says(&["certificate not valid yet", "NotValidYet"]) => {
            "check the clocks of this machine and of the issuer, or give the node a certificate that is valid now"
        }
        () if says(&["invalid peer certificate"]) => {
            "if the certificate comes from a private CA, set SSL_CERT_FILE=ca.pem. For nodes set up by \
             `syncline init`, set SYNCLINE_DIR to its folder"
        }
        () if says(&[plain_link::REFUSED]) => plain_link::HINT,
        () if says(&[NOT_HTTP]) => TRY_HTTPS,
        () if says(&["InvalidContentType", "corrupt message"]) => {
            "the node may not use TLS: try http://"
        }
        () => "is the node running, and is this its address? `syncline serve` prints it",
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Address { url, why } => {
                write!(f, "{url:?} is not the address of a node: {why}")
            }
            Failure::Unreachable { url, why, .. } => write!(f, "{url} cannot be reached: {why}"),
            Failure::Refused(refusal) => f.write_str(&refusal.message),
            Failure::Strange { url, status, start } => {
                write!(f, "{url} answered {status} with something unknown: {start:?}")
            }
        }
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    /// As the libraries say it.
    #[test]
    fn what_tls_meets_has_a_hint_of_its_own() {
        for (why, word) in [
            ("invalid peer certificate: UnknownIssuer", "SSL_CERT_FILE=ca.pem"),
            ("invalid peer certificate: certificate not valid for name \"a\"", "other names"),
            (NOT_HTTP, "https://"),
            ("received corrupt message of type InvalidContentType", "http://"),
            ("Connection refused (os error 111)", "is the node running"),
        ] {
            let (url, why) = (String::new(), why.to_owned());
            let failure = Failure::Unreachable { url, why, perhaps_done: false };
            assert!(failure.hint().unwrap().contains(word), "{failure}");
        }
    }
}
