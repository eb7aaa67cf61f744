//! The errors of a gateway's client.

use hyper::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::http::{Lost, NOT_HTTP, TRY_HTTPS};
use syncline_base::net::proxy::{self, Proxy};

use crate::endpoint::wire::{self, Frame};

pub(super) fn parsed<T: DeserializeOwned>(frame: &Frame) -> Result<T> {
    serde_json::from_slice(&frame.payload).map_err(|_| missing("something known"))
}

pub(super) fn missing(what: &str) -> Error {
    wire::garbled(&format!("{what} was expected"))
}

/// The error for a refusal by the gateway, or by a proxy in front of it. `None` if that proxy cannot reach the gateway.
pub(super) fn refused(address: &str, status: StatusCode, words: &[u8]) -> Option<Error> {
    #[derive(Deserialize)]
    struct Said {
        code: String,
        message: String,
        hint: String,
    }
    #[derive(Deserialize)]
    struct Body {
        error: Said,
    }
    let Ok(Body { error: said }) = serde_json::from_slice::<Body>(words) else {
        return (!matches!(status.as_u16(), 502..=504)).then(|| refused_by_proxy(address, status));
    };
    let (kind, code) = match (status.as_u16(), said.code.as_str()) {
        (_, codes::AUTH_REQUIRED) => (Kind::Forbidden, codes::ENDPOINT_LOGIN),
        (404, codes::NOT_FOUND) => return Some(no_gateway(address, &said.message)),
        (404, codes::DATABASE_UNKNOWN) => (Kind::Invalid, codes::ENDPOINT_NOT_FOUND),
        (_, code @ (codes::SESSION_EXPIRED | codes::SESSION_REPLACED)) => {
            (Kind::Retry, wire::known_code(code))
        }
        (408 | 429 | 503, code) => (Kind::Unavailable, wire::known_code(code)),
        (500.., code) => (Kind::Unknown, wire::known_code(code)),
        (403, code) => (Kind::Forbidden, wire::known_code(code)),
        (_, code) => (Kind::Invalid, wire::known_code(code)),
    };
    Some(Error::new(kind, code, said.message).hint(said.hint))
}

/// Whether a response is an outbound proxy's refusal, and not the gateway's.
pub(super) fn is_from_outbound_proxy(status: StatusCode, body: &[u8]) -> bool {
    let json = serde_json::from_slice::<serde_json::Value>(body).unwrap_or_default();
    matches!(status.as_u16(), 403 | 407 | 429 | 500..) && json.pointer("/error/hint").is_none()
}

/// Like [`lost_error`], on a line through an outbound proxy. A refusal counts as an outage, so `--follow` waits for its end.
pub(super) fn lost_behind_proxy(address: &str, proxy: &Proxy, lost: Lost) -> Error {
    let hint = match proxy::refusal_status(&lost).map(|status| status.as_u16()) {
        Some(407) => {
            "check the login in the proxy's URL, http://USER:PASSWORD@HOST:PORT, and percent-encode it"
        }
        Some(500..) => "check that the gateway runs, and that the proxy can reach it",
        Some(_) => "ask the proxy's administrator to allow the gateway's host and port",
        None => "check the proxy's address, and that the proxy and the gateway run",
    };
    match lost {
        Lost::Unreachable(why) => {
            let message = format!("{address} cannot be reached through the proxy {proxy}: {why}");
            Error::unavailable(codes::ENDPOINT_UNREACHABLE, message).hint(hint)
        }
        Lost::Untrusted(_) | Lost::Broken(_) => {
            lost_error(&format!("{address} through the proxy {proxy}"), lost)
        }
    }
}

fn refused_by_proxy(address: &str, status: StatusCode) -> Error {
    let why = format!("it answered {status}");
    match status.as_u16() {
        413 => Error::invalid(
            codes::BODY_TOO_LARGE,
            format!("a proxy at {address} refuses a request of this size"),
        )
        .hint("raise its limit (client_max_body_size in nginx) to the limits.request behind it"),
        _ => no_gateway(address, &why),
    }
}

fn no_gateway(address: &str, why: &str) -> Error {
    if why.starts_with(syncline_base::net::http::WRONG_PORT) {
        return Error::invalid(codes::ENDPOINT_NOT_FOUND, format!("{address}: {why}"))
            .hint("use the address in node.listen");
    }
    Error::invalid(codes::ENDPOINT_NOT_FOUND, format!("there is no gateway at {address}: {why}")).hint(
        "start one beside the database: syncline gateway ENDPOINT --listen ADDR; a node needs no gateway",
    )
}

pub(super) fn lost_error(address: &str, lost: Lost) -> Error {
    match lost {
        Lost::Unreachable(why) => Error::unavailable(
            codes::ENDPOINT_UNREACHABLE,
            format!("{address} cannot be reached: {why}"),
        )
        .hint("does `syncline gateway` or a node run there, and is this its address?"),
        Lost::Untrusted(why) => Error::invalid(
            codes::ENDPOINT_TLS_REFUSED,
            format!("the certificate of {address} could not be verified: {why}"),
        )
        .hint("check that the gateway uses https; for a private CA, append ?ca=FILE to the URL"),
        Lost::Broken(why) if why == NOT_HTTP => {
            lost_error(address, Lost::Unreachable(why)).hint(TRY_HTTPS)
        }
        Lost::Broken(why) => Error::unavailable(
            codes::GATEWAY_LOST,
            format!("the connection to {address} broke: {why}"),
        )
        .hint("run the same command again: it compares first, and does what is still to be done"),
    }
}

pub(super) fn outcome_unknown(address: &str) -> Error {
    let why = "the session ended during a request, whose outcome is unknown";
    lost_error(address, Lost::Broken(why.into()))
}

pub(super) fn interrupted() -> Error {
    let message =
        "stopped while waiting for the gateway; the outcome of the last request is unknown";
    Error::retry(codes::INTERRUPTED, message).hint("run the same command again to resume")
}
