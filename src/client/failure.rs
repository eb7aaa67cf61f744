//! Why a request to a node came to nothing.

use std::fmt;

use hyper::Method;
use serde::Deserialize;

use crate::peer::Lost;

/// What a node answered in place of what was asked for.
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

/// Why a request came to nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The address is none.
    Address {
        /// As it was given.
        url: String,
        /// What is wrong with it.
        why: String,
    },
    /// Nobody answered.
    Unreachable {
        /// Who was asked.
        url: String,
        /// What happened.
        why: String,
        /// Whether what was asked for may have been done: it was more than a look, and was sent.
        perhaps_done: bool,
    },
    /// The node answered with an error.
    Refused(Refusal),
    /// Something answered that is no node, or another version.
    Strange {
        /// Who was asked.
        url: String,
        /// The HTTP status.
        status: u16,
        /// How the answer begins.
        start: String,
    },
}

impl Failure {
    pub(super) fn unreachable(method: &Method, url: &str, lost: Lost) -> Failure {
        let why = match lost.to_string() {
            why if why.contains("invalid HTTP version") => NO_HTTP.to_owned(),
            why => why,
        };
        let perhaps_done = method != Method::GET && matches!(lost, Lost::Broken(_));
        Failure::Unreachable { url: url.into(), why, perhaps_done }
    }

    /// The next step, if there is one to name.
    pub fn hint(&self) -> Option<String> {
        match self {
            Failure::Refused(refusal) => {
                (!refusal.hint.is_empty()).then(|| refusal.hint.clone())
            }
            Failure::Unreachable { perhaps_done: true, .. } => {
                Some("the request may have been carried out; look before you send it again".into())
            }
            Failure::Unreachable { why, .. } => Some(of_transport(why).into()),
            Failure::Strange { .. } => {
                Some("is this the address of a Syncline node? status and administration are at admin_listen".into())
            }
            Failure::Address { .. } => None,
        }
    }

    /// The stable code, as errors of this program have one.
    pub fn code(&self) -> &str {
        match self {
            Failure::Address { .. } => "URL_INVALID",
            Failure::Unreachable { .. } => "UNREACHABLE",
            Failure::Refused(refusal) => &refusal.code,
            Failure::Strange { .. } => "ANSWER_STRANGE",
        }
    }
}

/// The next step after a connection came to nothing, by what the libraries say of it.
fn of_transport(why: &str) -> &'static str {
    let says = |words: &[&str]| words.iter().any(|word| why.contains(word));
    match () {
        () if says(&["not valid for name", "NotValidForName"]) => {
            "the node's certificate is for other names than the one in this URL: use one of those"
        }
        () if says(&["invalid peer certificate"]) => {
            "if the certificate is of a CA of your own, name that: SSL_CERT_FILE=ca.pem"
        }
        () if says(&[NO_HTTP]) => "it may speak TLS there: write https://",
        () if says(&["InvalidContentType", "corrupt message"]) => {
            "it may speak no TLS there: try http://"
        }
        () => "is the node running, and is this its address? `syncline serve` prints it",
    }
}

/// What a port that speaks TLS answers, among others.
const NO_HTTP: &str = "the answer is not HTTP";

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Address { url, why } => write!(f, "{url:?} is no address of a node: {why}"),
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
            (NO_HTTP, "https://"),
            ("received corrupt message of type InvalidContentType", "http://"),
            ("Connection refused (os error 111)", "is the node running"),
        ] {
            let (url, why) = (String::new(), why.to_owned());
            let failure = Failure::Unreachable { url, why, perhaps_done: false };
            assert!(failure.hint().unwrap().contains(word), "{failure}");
        }
    }
}
