//! Syncline's request and response headers.
//!
//! ```text
//! Syncline-Read: any | latest | writer | linearizable | after=RECEIPT | max-stale=2s     (several with `,`)
//! Syncline-Acknowledge: LEVEL     Syncline-Timeout: 5s     Idempotency-Key: CLIENT, SEQUENCE
//! ```
//!
//! The protocol of the stock clients has no slot for these, so they travel beside it; a client that
//! cannot set headers uses the SQL functions of the same names.

use std::fmt::Write;
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use syncline_base::change::{Position, RequestId};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Fence, RequestOptions, duration};

pub(crate) const READ: HeaderName = HeaderName::from_static("syncline-read");
/// `keep`: the options of [`READ`] add to the database's default. For a driver that sends receipts by itself.
pub(crate) const READ_DEFAULT: HeaderName = HeaderName::from_static("syncline-read-default");
/// Raised or lowered acknowledgement.
pub(crate) const ACKNOWLEDGE: HeaderName = HeaderName::from_static("syncline-acknowledge");
/// `NAME=TOKEN`: writes happen only while that token holds the lock.
pub(crate) const LOCK: HeaderName = HeaderName::from_static("syncline-lock");
/// `plain`: rows come as JSON's own numbers, strings and nulls.
pub(crate) const VALUES: HeaderName = HeaderName::from_static("syncline-values");
/// How long the caller waits.
pub(crate) const TIMEOUT: HeaderName = HeaderName::from_static("syncline-timeout");
/// The client's own id of a write.
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const RECEIPT: HeaderName = HeaderName::from_static("syncline-receipt");
/// The level that a write had reached when the leader answered.
pub(crate) const ACKNOWLEDGED: HeaderName = HeaderName::from_static("syncline-acknowledged");
/// Where the answering copy stands.
pub(crate) const POSITION: HeaderName = HeaderName::from_static("syncline-position");
/// Which node answered.
pub(crate) const NODE: HeaderName = HeaderName::from_static("syncline-node");
/// How old the answering copy may be.
pub(crate) const STALE_MS: HeaderName = HeaderName::from_static("syncline-stale-ms");
/// The node that forwarded a request: it goes no further.
pub(crate) const FORWARDED: HeaderName = HeaderName::from_static("syncline-forwarded");
/// The node without a copy that relayed a request: it is not relayed again.
pub(crate) const RELAYED: HeaderName = HeaderName::from_static("syncline-relayed");
/// With a request for the change feed: the node answers from its own log, and asks no other copy.
pub(crate) const OWN_LOG: HeaderName = HeaderName::from_static("syncline-own-log");
/// With a relayed request: the address at which its client must go on with a stream, if it must be told one.
pub(crate) const RELAYED_BASE: HeaderName = HeaderName::from_static("syncline-relayed-base");

/// How the `User-Agent` of Syncline's own commands and drivers begins.
pub(crate) const OWN_AGENT: &str = "syncline";

pub(crate) fn is_own_client(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(OWN_AGENT.as_bytes()))
}

pub(crate) fn options(headers: &HeaderMap) -> Result<RequestOptions> {
    let mut options = RequestOptions::default();
    if let Some(text) = text(headers, &READ)? {
        options.read = text.parse()?;
    }
    match text(headers, &READ_DEFAULT)?.map(str::trim) {
        None => {}
        Some("keep") => _ = options.read.latest.take_if(|is_latest| !*is_latest),
        Some(_) => {
            return Err(Error::invalid(codes::HEADER_INVALID, "Syncline-Read-Default is keep"));
        }
    }
    if let Some(level) = text(headers, &ACKNOWLEDGE)? {
        options.acknowledge = Some(level.trim().parse()?);
    }
    if let Some(timeout) = text(headers, &TIMEOUT)? {
        options.timeout = Some(duration(timeout.trim())?);
    }
    if let Some(key) = text(headers, &IDEMPOTENCY_KEY)? {
        options.request = Some(request_id(key)?);
    }
    Ok(options)
}

pub(crate) fn wants_plain_values(headers: &HeaderMap) -> Result<bool> {
    match text(headers, &VALUES)?.map(str::trim) {
        None | Some("typed") => Ok(false),
        Some("plain") => Ok(true),
        Some(_) => Err(Error::invalid(codes::HEADER_INVALID, "Syncline-Values is plain or typed")),
    }
}

pub(crate) fn fence(headers: &HeaderMap) -> Result<Option<Fence>> {
    let mut values = headers.get_all(LOCK).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(Error::invalid(codes::LOCK_INVALID, "a request names one lock at most"));
    }
    String::from_utf8_lossy(value.as_bytes()).parse().map(Some)
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let text = value.to_str().map_err(|_| {
        Error::invalid(codes::HEADER_INVALID, format!("the header {name} is not plain text"))
    })?;
    Ok(Some(text))
}

/// Reads `CLIENT, SEQUENCE`.
fn request_id(key: &str) -> Result<RequestId> {
    let bad = |what: &str| {
        Error::invalid(codes::IDEMPOTENCY_KEY_INVALID, format!("the Idempotency-Key {what}")).hint(
            "write a name for the client and the number of its write: Idempotency-Key: checkout-7, 42",
        )
    };
    let key = key.trim();
    let key = key.strip_prefix('"').and_then(|key| key.strip_suffix('"')).unwrap_or(key);
    let (client, sequence) = key.rsplit_once(',').ok_or_else(|| bad("has no sequence"))?;
    let (client, sequence) = (client.trim(), sequence.trim());
    if client.is_empty() || client.len() > 200 {
        return Err(bad("names no client, or one of more than 200 bytes"));
    }
    if !sequence.bytes().all(|b| b.is_ascii_digit()) {
        return Err(bad("has a sequence that is not a number"));
    }
    let sequence =
        sequence.parse().map_err(|_| bad("has a sequence that is not a 64-bit number"))?;
    Ok(RequestId { client: client.to_owned(), sequence })
}

pub(crate) fn set_position(headers: &mut HeaderMap, name: HeaderName, position: Position) {
    let mut text = String::with_capacity(64);
    write!(text, "{position}").expect("it is a string");
    headers.insert(name, HeaderValue::try_from(text).expect("digits and dots"));
}

pub(crate) fn set_stale(headers: &mut HeaderMap, stale: Duration) {
    headers.insert(STALE_MS, HeaderValue::from(stale.as_millis() as u64));
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_protocol::acknowledge::Level;

    fn parse(pairs: &[(&'static str, &'static str)]) -> Result<RequestOptions> {
        let pairs =
            pairs.iter().map(|(n, v)| (HeaderName::from_static(n), HeaderValue::from_static(v)));
        options(&pairs.collect())
    }

    #[test]
    fn nothing_asked_is_the_default() {
        assert_eq!(parse(&[]).unwrap(), RequestOptions::default());
        let latest = |headers: &[_]| parse(headers).unwrap().read.latest;
        assert_eq!(latest(&[]), None);
        assert_eq!(latest(&[("syncline-read", "any")]), Some(false));
        assert_eq!(latest(&[("syncline-read", "max-stale=1s")]), Some(false));
        assert_eq!(latest(&[("syncline-read", "max-stale=1s, latest")]), Some(true));
        assert_eq!(latest(&[("syncline-read", "writer"), ("syncline-read-default", "keep")]), None);
    }

    #[test]
    fn every_option_is_read() {
        let receipt = "7.1042.000102030405060708090a0b0c0d0e0f";
        let got = parse(&[
            (
                "syncline-read",
                "writer, linearizable,after=7.1042.000102030405060708090a0b0c0d0e0f , max-stale=2s",
            ),
            ("syncline-acknowledge", "memory"),
            ("syncline-timeout", "1500ms"),
            ("idempotency-key", "checkout-7, 42"),
        ])
        .unwrap();
        assert!(got.read.writer && got.read.linearizable);
        assert_eq!(got.read.after.unwrap().to_string(), receipt);
        assert_eq!(got.read.max_stale, Some(Duration::from_secs(2)));
        assert_eq!(got.acknowledge, Some(Level::Memory));
        assert_eq!(got.timeout, Some(Duration::from_millis(1500)));
        assert_eq!(got.request, Some(RequestId { client: "checkout-7".into(), sequence: 42 }));
    }

    #[test]
    fn a_header_takes_the_durations_of_the_configuration() {
        for (text, millis) in [("7d", 604_800_000), ("1.5s", 1_500), ("2 m", 120_000)] {
            let options = parse(&[("syncline-timeout", text)]).unwrap();
            assert_eq!(options.timeout, Some(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn a_wrong_option_is_refused_with_its_code() {
        let code = |name, value| parse(&[(name, value)]).unwrap_err().code();
        for read in ["newest", "after", "max-stale", "writer=1"] {
            assert_eq!(code("syncline-read", read), "READ_OPTION_INVALID", "{read}");
        }
        assert_eq!(code("syncline-read", "after=12"), "POSITION_INVALID");
        for time in ["2", "s", "2w", "-1s", "99999999999999999999s", "18446744073709551615h"] {
            assert_eq!(code("syncline-timeout", time), "DURATION_INVALID", "{time}");
        }
        assert_eq!(code("syncline-acknowledge", "sure"), "ACKNOWLEDGE_INVALID");
        for key in ["c0ffee", "", ",1", "a,b", "a,-1", "a,18446744073709551616", "a,"] {
            assert_eq!(code("idempotency-key", key), "IDEMPOTENCY_KEY_INVALID", "{key}");
        }
    }

    #[test]
    fn a_bare_key_is_told_how_to_write_it() {
        let error = parse(&[("idempotency-key", "c0ffee")]).unwrap_err();
        assert!(error.hint_text().contains("Idempotency-Key: checkout-7, 42"), "{error}");
    }

    #[test]
    fn a_quoted_key_may_hold_commas() {
        let got = parse(&[("idempotency-key", "\"eu, west, 7\"")]).unwrap().request.unwrap();
        assert_eq!(got, RequestId { client: "eu, west".into(), sequence: 7 });
    }
}
