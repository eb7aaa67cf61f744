//! The headers with which a client resumes a request.
//!
//! ```text
//! POST  Syncline-Progress: NUMBER SIZE REQUEST_OFFSET RESPONSE_OFFSET RATE CHECKSUM     a part of the request, or nothing
//! 202   Syncline-Received: BYTES                                                        the request is incomplete
//! 200                                                                                   the response from RESPONSE_OFFSET
//! ```
//!
//! Heartbeats do not count towards the response's offset. The header has a checksum because a damaged number could select
//! the response to another request.

use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::garbled;

pub(crate) const PROGRESS: HeaderName = HeaderName::from_static("syncline-progress");
pub const RECEIVED: HeaderName = HeaderName::from_static("syncline-received");
/// A gateway sends a `Waiting` frame after this much silence.
pub const HEARTBEAT: Duration = Duration::from_secs(2);

/// How far a client is with a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Grows with each request of a session.
    pub number: u64,
    pub request_bytes: u64,
    /// Where the HTTP body belongs in the request.
    pub request_offset: u64,
    /// The bytes of the response that the client has.
    pub response_offset: u64,
    /// Bytes per second for the response, or 0 for no limit.
    pub rate: u64,
}

impl Progress {
    pub(crate) fn header(&self) -> HeaderValue {
        let Progress { number, request_bytes, request_offset, response_offset, rate } = self;
        let fields = format!("{number} {request_bytes} {request_offset} {response_offset} {rate}");
        let checksum = xxh3_64(fields.as_bytes()) as u32;
        HeaderValue::try_from(format!("{fields} {checksum}")).expect("digits and spaces are valid")
    }

    pub fn from_headers(headers: &HeaderMap) -> Result<Progress> {
        let progress = headers.get(PROGRESS).and_then(Progress::parse);
        progress.ok_or_else(|| garbled("the Syncline-Progress header is missing or damaged"))
    }

    fn parse(header: &HeaderValue) -> Option<Progress> {
        let mut fields = header.to_str().ok()?.split(' ');
        let mut next = || fields.next()?.parse().ok();
        let progress = Progress {
            number: next()?,
            request_bytes: next()?,
            request_offset: next()?,
            response_offset: next()?,
            rate: next()?,
        };
        (progress.header() == header).then_some(progress)
    }
}
