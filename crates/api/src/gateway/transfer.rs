//! Moves the bytes of an [`Exchange`] from an HTTP request, and into an HTTP response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::rate::RateLimit;
use syncline_sync::endpoint::wire::resume::{HEARTBEAT, Progress};
use syncline_sync::endpoint::wire::{FrameWriter, Kind as FrameKind, USUAL};
use tokio::time::timeout;

use super::exchange::Exchange;
use super::session::Session;
use crate::http::body;
use crate::http::limits::HttpLimits;

/// Stores a body in its exchange. What arrived before an error is kept.
pub(super) async fn receive(
    session: &Session,
    limits: &HttpLimits,
    headers: &HeaderMap,
    body: &mut Incoming,
) -> Result<(Arc<Exchange>, Progress)> {
    let progress = Progress::from_headers(headers).map_err(super::decode::damaged)?;
    if progress.request_bytes > limits.body as u64 {
        return Err(body::too_large(limits.body));
    }
    let exchange = session.exchange(progress.number, progress.request_bytes)?;
    let mut offset = progress.request_offset;
    while let Some(bytes) = next_chunk(session, body, limits.body_timeout).await? {
        exchange.receive(offset, &bytes)?;
        offset += bytes.len() as u64;
    }
    Ok((exchange, progress))
}

/// The timeout applies to silence, so a body may take any time.
async fn next_chunk(
    session: &Session,
    body: &mut Incoming,
    silence: Duration,
) -> Result<Option<Bytes>> {
    session.touch();
    timeout(silence, body::chunk(body)).await.unwrap_or_else(|_| {
        Err(Error::retry(codes::BODY_TIMEOUT, "the request's body stopped arriving"))
    })
}

/// Reads the rest of a refused body. Closing the connection during the upload would hide the refusal from the client.
pub(super) async fn discard(limits: &HttpLimits, body: &mut Incoming) {
    let _ = timeout(limits.body_timeout, body::discard(body, limits.body.saturating_mul(4))).await;
}

/// The response from the client's offset on, at the client's rate.
pub(super) fn response(
    session: Arc<Session>,
    exchange: Arc<Exchange>,
    progress: &Progress,
) -> BoxStream<'static, Bytes> {
    let rate = RateLimit::default();
    rate.set(Some(progress.rate));
    let reader = ResponseReader { session, exchange, offset: progress.response_offset, rate };
    stream::unfold(reader, |mut reader| async { Some((reader.next().await?.into(), reader)) })
        .boxed()
}

struct ResponseReader {
    session: Arc<Session>,
    exchange: Arc<Exchange>,
    offset: u64,
    rate: RateLimit,
}

impl ResponseReader {
    async fn next(&mut self) -> Option<Vec<u8>> {
        self.session.touch();
        let read = self.exchange.read(self.offset, self.rate.slice(USUAL));
        // A read waits only at the end of the spool, so a heartbeat always falls between two frames.
        let Ok(bytes) = timeout(HEARTBEAT, read).await else { return Some(heartbeat()) };
        let bytes = bytes?;
        if let Some(delay) = self.rate.delay() {
            tokio::time::sleep(delay).await;
        }
        self.rate.record(bytes.len());
        self.offset += bytes.len() as u64;
        Some(bytes)
    }
}

fn heartbeat() -> Vec<u8> {
    let mut bytes = Vec::new();
    FrameWriter::default().put(&mut bytes, FrameKind::Waiting, b"").expect("it is short");
    bytes
}
