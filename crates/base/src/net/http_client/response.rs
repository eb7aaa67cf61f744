//! A response whose body is read as it arrives, under the request's timeout.

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use hyper::body::Incoming;
use hyper::{HeaderMap, StatusCode};

use crate::net::http::{Lost, TIMED_OUT, next_chunk};

#[derive(Debug, Clone, Copy)]
pub enum Timeout {
    /// Limits the whole exchange, up to the body's last byte.
    Total(Duration),
    /// Limits the wait for the head and for each chunk: for streams without an end.
    Idle(Duration),
}

impl Timeout {
    /// Runs one step of the exchange that began at `started`.
    pub(super) async fn run<F: Future>(self, started: Instant, step: F) -> Result<F::Output, Lost> {
        let limit = match self {
            Timeout::Total(limit) => limit.saturating_sub(started.elapsed()),
            Timeout::Idle(limit) => limit,
        };
        tokio::time::timeout(limit, step).await.map_err(|_| Lost::Broken(TIMED_OUT.into()))
    }
}

/// Dropping it before the end of the body closes the connection.
pub struct HttpResponse {
    pub status: StatusCode,
    pub(crate) headers: HeaderMap,
    body: Incoming,
    /// What followed the last line in its chunk.
    unread: Bytes,
    timeout: Timeout,
    started: Instant,
}

impl HttpResponse {
    pub(super) fn new(
        response: hyper::Response<Incoming>,
        timeout: Timeout,
        started: Instant,
    ) -> Self {
        let (head, body) = response.into_parts();
        let (status, headers) = (head.status, head.headers);
        HttpResponse { status, headers, body, unread: Bytes::new(), timeout, started }
    }

    /// The next bytes of the body; `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Lost> {
        if !self.unread.is_empty() {
            return Ok(Some(std::mem::take(&mut self.unread)));
        }
        self.timeout.run(self.started, next_chunk(&mut self.body)).await?
    }

    /// The next line with its `\n`, which is missing if the line was cut off by `max` bytes or the end of the body.
    /// Cancelling the call loses the part of the line that was read.
    pub async fn line(&mut self, max: usize) -> Result<Option<Bytes>, Lost> {
        let mut line = BytesMut::new();
        while line.len() < max && !line.ends_with(b"\n") {
            let Some(mut chunk) = self.chunk().await? else { break };
            let end = chunk.iter().position(|byte| *byte == b'\n').map_or(chunk.len(), |at| at + 1);
            line.extend_from_slice(&chunk.split_to(end.min(max - line.len())));
            self.unread = chunk;
        }
        Ok((!line.is_empty()).then(|| line.freeze()))
    }

    /// The rest of the body, however large.
    pub async fn bytes(mut self) -> Result<Bytes, Lost> {
        let mut bytes = BytesMut::new();
        while let Some(chunk) = self.chunk().await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes.freeze())
    }
}
