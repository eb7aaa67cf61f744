//! Reading a request's body, within limits of size, time and the node's memory.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_LENGTH, HeaderMap};
use syncline_base::buffers::{Buffers, SMALL, Share};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::limits::HttpLimits;

/// Limits on discarding a refused body: a time, and a multiple of the size limit.
const LINGER: Duration = Duration::from_secs(2);
const LINGER_TIMES: usize = 4;

/// A body with its share of the node's buffers, which is given back when this is dropped.
pub(crate) struct Buffered {
    pub bytes: Bytes,
    _share: Share,
}

/// Reads a body of at most `most` bytes.
pub(crate) async fn read(
    limits: &HttpLimits,
    headers: &HeaderMap,
    mut body: Incoming,
    most: usize,
) -> Result<Buffered> {
    let announced = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    let announced = announced.and_then(|length| length.parse::<u64>().ok());
    let reading = async {
        match announced.is_some_and(|n| n > most as u64) {
            true => Err(too_large(most)),
            false => collect(&limits.buffers, &mut body, most).await,
        }
    };
    let read = tokio::time::timeout(limits.body_timeout, reading).await.unwrap_or_else(|_| {
        Err(Error::retry(codes::BODY_TIMEOUT, "the request's body did not arrive in time"))
    });
    if read.is_err() {
        let _ = tokio::time::timeout(LINGER, discard(&mut body, LINGER_TIMES * most)).await;
    }
    read
}

/// Discards up to `most` bytes of a refused body. Most clients send everything before they read, and would lose the
/// response if the connection closed first.
pub(crate) async fn discard(body: &mut Incoming, most: usize) {
    let mut passed = 0;
    while passed <= most
        && let Ok(Some(chunk)) = chunk(body).await
    {
        passed += chunk.len();
    }
}

async fn collect(buffers: &Buffers, body: &mut Incoming, most: usize) -> Result<Buffered> {
    let mut share = buffers.share();
    let Some(first) = chunk(body).await? else {
        return Ok(Buffered { bytes: Bytes::new(), _share: share });
    };
    if body.is_end_stream() && first.len() <= SMALL.min(most) {
        return Ok(Buffered { bytes: first, _share: share });
    }
    let mut bytes = BytesMut::from(first);
    loop {
        if bytes.len() > most {
            return Err(too_large(most));
        }
        share.cover(bytes.len())?;
        match chunk(body).await? {
            Some(chunk) => bytes.extend_from_slice(&chunk),
            None => return Ok(Buffered { bytes: bytes.freeze(), _share: share }),
        }
    }
}

/// The next bytes of a body; trailers are passed over.
pub(crate) async fn chunk(body: &mut Incoming) -> Result<Option<Bytes>> {
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            Error::invalid(codes::BODY_TRUNCATED, "the request's body broke off").source(error)
        })?;
        if let Ok(data) = frame.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

pub(crate) fn too_large(most: usize) -> Error {
    Error::new(
        Kind::Invalid,
        codes::BODY_TOO_LARGE,
        format!("the request's body is larger than {most} bytes"),
    )
    .hint("send it in several requests")
}
