//! W3C trace context.
//!
//! ```text
//! traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
//!              │  trace id, of the whole story        span id, of   flags: 01 is recorded
//!              version                                who asks
//! ```
//!
//! A request that brings one gets a span id of its own: it stands with the trace id in each line that the
//! request logs, goes on to the writer when the request does, and comes back as `traceresponse`. What is
//! not exactly in that form is taken for absent, as the recommendation has it, and its `tracestate` with it.
//!
//! Left out: lines that the writer's and the readers' threads log. A group of commits belongs to many
//! requests.

use std::fmt;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use tracing::{Span, field};

pub(super) const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
/// What other systems on the way add to it; passed on as it is.
pub(super) const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
/// Returns this node's span id to the client.
pub(super) const TRACERESPONSE: HeaderName = HeaderName::from_static("traceresponse");

/// A place in a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Trace {
    pub id: u128,
    pub span: u64,
    /// Whether it is recorded somewhere.
    pub sampled: bool,
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.id, self.span, u8::from(self.sampled))
    }
}

impl Trace {
    /// Reads a `traceparent`. A later version may say more behind what is known of it.
    fn read(text: &str) -> Option<Trace> {
        let (known, more) = text.split_at_checked(55)?;
        let parts: Vec<_> = known.split('-').collect();
        let [version, id, span, flags] = parts[..] else { return None };
        let version = hex(version, 2)?;
        let is_whole = more.is_empty() || (version > 0 && more.starts_with('-'));
        let (id, span, flags) = (hex(id, 32)?, hex(span, 16)? as u64, hex(flags, 2)?);
        let is_valid = is_whole && version != 0xff && id != 0 && span != 0;
        is_valid.then_some(Trace { id, span, sampled: flags & 1 == 1 })
    }

    fn header(&self) -> HeaderValue {
        HeaderValue::try_from(self.to_string()).expect("digits and dashes")
    }
}

/// A number of exactly so many lower-case digits.
fn hex(text: &str, digits: usize) -> Option<u128> {
    let plain = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    let is_plain = text.len() == digits && text.bytes().all(plain);
    is_plain.then(|| u128::from_str_radix(text, 16).ok())?
}

/// Creates a request's span and puts it into the headers, for forwarding. A request without a trace gets no span,
/// unless spans are exported.
pub(super) fn begin(headers: &mut HeaderMap) -> (Span, Option<Trace>) {
    let asked = take(headers);
    if asked.is_none() && !exported::is_on() {
        return (Span::none(), None);
    }
    // Of the highest level, so that a line that is logged at all has its trace.
    let span = tracing::error_span!(target: "syncline::request", "request",
        trace_id = field::Empty, span_id = field::Empty, otel.kind = exported::kind(),
        http.route = field::Empty, http.response.status_code = field::Empty);
    let own = exported::place(&span, asked).or_else(|| {
        let span = getrandom::u64().ok()?.max(1);
        asked.map(|asked| Trace { span, ..asked })
    });
    if let Some(own) = &own {
        span.record("trace_id", format_args!("{:032x}", own.id));
        span.record("span_id", format_args!("{:016x}", own.span));
        headers.insert(TRACEPARENT, own.header());
    }
    (span, own)
}

/// Tells the client this node's span id.
pub(super) fn answer(headers: &mut HeaderMap, own: &Trace) {
    headers.insert(TRACERESPONSE, own.header());
}

/// Takes the trace out of the headers, and drops invalid trace headers.
fn take(headers: &mut HeaderMap) -> Option<Trace> {
    if !headers.keys().any(|name| name.as_str().starts_with("trace")) {
        return None;
    }
    let mut all = headers.get_all(TRACEPARENT).iter();
    let only = all.next().filter(|_| all.next().is_none());
    let trace = only.and_then(|value| Trace::read(value.to_str().ok()?));
    headers.remove(TRACEPARENT);
    match (trace, joined(headers)) {
        (Some(_), Some(state)) => drop(headers.insert(TRACESTATE, state)),
        _ => drop(headers.remove(TRACESTATE)),
    }
    trace
}

/// The `tracestate`, which may come in several headers.
fn joined(headers: &HeaderMap) -> Option<HeaderValue> {
    let all: Vec<_> = headers.get_all(TRACESTATE).iter().map(HeaderValue::as_bytes).collect();
    (!all.is_empty()).then(|| HeaderValue::from_bytes(&all.join(&b","[..])).ok())?
}

#[cfg(feature = "otlp")]
use super::otlp as exported;

pub use exported::{export_ended, export_layer};

/// Without the feature `otlp`, spans are for the log alone.
#[cfg(not(feature = "otlp"))]
mod exported {
    use tracing_subscriber::{Layer, Registry};

    /// Exports spans, where the environment asks for it and the program was built for it.
    pub fn export_layer() -> Option<Box<dyn Layer<Registry> + Send + Sync>> {
        None
    }

    /// Sends what was not sent yet.
    pub fn export_ended() {}

    pub(super) fn is_on() -> bool {
        false
    }

    pub(super) fn kind() -> Option<&'static str> {
        None
    }

    pub(super) fn place(_: &tracing::Span, _: Option<super::Trace>) -> Option<super::Trace> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIVEN: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn a_traceparent_is_read_as_it_is_written() {
        let read = Trace::read(GIVEN).unwrap();
        assert_eq!((read.span, read.sampled), (0x00f0_67aa_0ba9_02b7, true));
        assert_eq!(read.to_string(), GIVEN);
        let quiet = Trace::read(&GIVEN.replace("-01", "-00")).unwrap();
        assert!(!quiet.sampled);
        // Other flags are not ours to pass on.
        assert_eq!(Trace::read(&GIVEN.replace("-01", "-fe")).unwrap().to_string()[53..], *"00");
    }

    #[test]
    fn what_is_not_exactly_so_is_no_traceparent() {
        for wrong in [
            "",
            "00",
            &GIVEN[..54],
            &format!("{GIVEN}0"),
            &format!("{GIVEN}-00"),
            &GIVEN.replace("00-4b", "ff-4b"),
            &GIVEN.replace("4bf9", "4BF9"),
            &GIVEN.replace("4bf9", "4bg9"),
            &GIVEN.replace("4bf9", "+bf9"),
            &GIVEN.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
            &GIVEN.replace("00f067aa0ba902b7", &"0".repeat(16)),
            &GIVEN.replace('-', "_"),
            &GIVEN.replace("4bf", "ß4"),
        ] {
            assert_eq!(Trace::read(wrong), None, "{wrong:?}");
        }
        let later = GIVEN.replace("00-4b", "01-4b");
        assert!(Trace::read(&later).is_some() && Trace::read(&format!("{later}-more")).is_some());
        assert_eq!(Trace::read(&format!("{later}more")), None);
    }

    fn headers(given: &[(HeaderName, &str)]) -> HeaderMap {
        let pairs = given.iter().map(|(name, value)| (name.clone(), value.parse().unwrap()));
        HeaderMap::from_iter(pairs)
    }

    #[test]
    fn a_request_goes_on_under_its_own_span_in_the_same_trace() {
        let mut given = headers(&[(TRACEPARENT, GIVEN)]);
        given.append(TRACESTATE, "a=1".parse().unwrap());
        given.append(TRACESTATE, "b=2".parse().unwrap());
        let (_, own) = begin(&mut given);
        let own = own.unwrap();
        assert_eq!(own.id, Trace::read(GIVEN).unwrap().id);
        assert_ne!(own.span, Trace::read(GIVEN).unwrap().span);
        assert_eq!(given[TRACEPARENT], own.to_string().as_str());
        assert_eq!(given[TRACESTATE], "a=1,b=2");
    }

    #[test]
    fn what_is_wrong_is_not_passed_on() {
        let mut wrong = headers(&[(TRACEPARENT, "00-nothing"), (TRACESTATE, "a=1")]);
        assert!(begin(&mut wrong).1.is_none() && wrong.is_empty(), "{wrong:?}");
        let mut twice = headers(&[(TRACEPARENT, GIVEN)]);
        twice.append(TRACEPARENT, GIVEN.parse().unwrap());
        assert!(begin(&mut twice).1.is_none() && twice.is_empty(), "{twice:?}");
    }
}
