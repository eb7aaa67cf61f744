//! Carries one request to a gateway and its response back, over as many connections as that takes.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::http::{Line, Lost, TIMED_OUT};
use syncline_base::net::{proxy, stop};

use super::failure::{
    interrupted, is_from_outbound_proxy, lost_behind_proxy, lost_error, missing, outcome_unknown,
    parsed, refused,
};
use super::retry::{MIN_PART_BYTES, PartSize, Retries};
use crate::endpoint::Traffic;
use crate::endpoint::wire::resume::{PROGRESS, Progress, RECEIVED};
use crate::endpoint::wire::{self, Fault, Frame, FrameReader, Kind as FrameKind};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The most bytes read of an error response.
const MAX_ERROR_BYTES: usize = 64 << 10;

/// Takes the frames of a response.
pub(super) type Frames<'a> = dyn FnMut(Frame) -> Result<()> + 'a;

pub(super) struct Transport {
    address: String,
    authorization: Option<HeaderValue>,
    line: Line,
    part_size: PartSize,
    last_number: u64,
    round_trips: u64,
}

/// Why an attempt failed.
enum Failure {
    /// Another attempt may succeed.
    Link(Lost),
    /// A proxy cannot reach the gateway.
    Proxy(StatusCode),
    /// The gateway refused the request, the call failed, or the caller rejected a frame.
    Final(Error),
}

impl From<Lost> for Failure {
    fn from(lost: Lost) -> Failure {
        Failure::Link(lost)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Final(error)
    }
}

/// The state of one request across its attempts.
struct Transfer {
    body: Bytes,
    /// Bytes that the gateway has confirmed.
    confirmed: usize,
    /// Further bytes that were sent, and may have arrived.
    unconfirmed: usize,
    reader: FrameReader,
    retries: Retries,
}

impl Transfer {
    fn new(body: Bytes) -> Transfer {
        let retries = Retries::new(Instant::now());
        Transfer { body, confirmed: 0, unconfirmed: 0, reader: FrameReader::default(), retries }
    }
}

impl Transport {
    pub fn new(address: String, authorization: Option<HeaderValue>, line: Line) -> Transport {
        let part_size = PartSize::default();
        Transport { address, authorization, line, part_size, last_number: 0, round_trips: 0 }
    }

    pub fn traffic(&self) -> Traffic {
        Traffic { bytes: self.line.bytes(), round_trips: self.round_trips }
    }

    pub fn limit_rate(&self, bytes_per_second: Option<u64>) {
        self.line.rate().set(bytes_per_second);
    }

    pub fn rate_limit(&self) -> Option<u64> {
        self.line.rate().get()
    }

    /// Sends a `Hello`, which is safe to repeat. A wrong address is reported at once.
    pub fn hello(&mut self, path: &str, body: Bytes, then: &mut Frames<'_>) -> Result<()> {
        let mut retries = Retries::new(Instant::now());
        loop {
            let request = self.request(Method::POST, path, body.clone());
            let attempt = self.send(request, retries.silence).and_then(|response| {
                self.receive(response, &mut Transfer::new(Bytes::new()), retries.silence, then)
            });
            match attempt {
                Ok(()) => return Ok(()),
                Err(failure) if is_gateway_down(&failure) => return Err(self.error(failure)),
                Err(failure) => self.pause(failure, &mut retries, false)?,
            }
        }
    }

    /// Sends a request. `SESSION_EXPIRED` means that nothing was written and `then` was not called.
    pub fn exchange(
        &mut self,
        path: &str,
        body: Bytes,
        writes: bool,
        then: &mut Frames<'_>,
    ) -> Result<()> {
        self.last_number += 1;
        let mut transfer = Transfer::new(body);
        loop {
            let may_have_run = transfer.confirmed + transfer.unconfirmed == transfer.body.len();
            let was_accepted = transfer.confirmed == transfer.body.len();
            match self.attempt(path, &mut transfer, then) {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(Failure::Final(error))
                    if error.code() == codes::SESSION_EXPIRED
                        && (was_accepted || (writes && may_have_run)) =>
                {
                    return Err(outcome_unknown(&self.address));
                }
                Err(failure) => {
                    let may_resume = !is_gateway_down(&failure);
                    self.pause(failure, &mut transfer.retries, may_resume)?;
                }
            }
        }
    }

    /// Makes one HTTP request, and returns whether the response is complete.
    fn attempt(
        &mut self,
        path: &str,
        transfer: &mut Transfer,
        then: &mut Frames<'_>,
    ) -> Result<bool, Failure> {
        // After a break, an empty part asks how much has arrived. A short part is cheaper to send again.
        let must_ask = transfer.unconfirmed > MIN_PART_BYTES;
        let remaining = transfer.body.slice(transfer.confirmed..);
        let length = if must_ask { 0 } else { remaining.len().min(self.part_size.bytes()) };
        let progress = Progress {
            number: self.last_number,
            request_bytes: transfer.body.len() as u64,
            request_offset: transfer.confirmed as u64,
            response_offset: transfer.reader.resume(),
            rate: self.line.rate().get().unwrap_or(0),
        };
        let mut request = self.request(Method::POST, path, remaining.slice(..length));
        request.headers_mut().insert(PROGRESS, progress.header());
        transfer.unconfirmed = transfer.unconfirmed.max(length);

        let began = Instant::now();
        let silence = transfer.retries.silence;
        let response = self.send(request, silence + self.part_size.expected_time(length))?;
        self.part_size.record_success(length, began.elapsed());
        let sent = std::mem::take(&mut transfer.unconfirmed);
        if response.status() == StatusCode::OK {
            transfer.confirmed = transfer.body.len();
            return self.receive(response, transfer, silence, then).map(|()| true);
        }

        let header = response.headers().get(RECEIVED);
        let received = header.and_then(|header| header.to_str().ok()?.parse().ok());
        let possible = transfer.confirmed + length..transfer.body.len();
        let received = received.filter(|received| possible.contains(received));
        let received = received.ok_or_else(|| missing("the number of bytes received"))?;
        if received > transfer.confirmed {
            transfer.confirmed = received;
            transfer.retries.record_progress(Instant::now());
        } else {
            self.part_size.record_loss(sent);
        }
        Ok(false)
    }

    /// Waits before another attempt, or returns the error with which the request ends.
    fn pause(&mut self, failure: Failure, retries: &mut Retries, may_resume: bool) -> Result<()> {
        let lost = match &failure {
            Failure::Final(_) => return Err(self.error(failure)),
            Failure::Link(lost) => lost.clone(),
            Failure::Proxy(status) => proxy_lost(*status),
        };
        self.line.disconnect();
        let Some(pause) = retries.after(&lost, may_resume, Instant::now()) else {
            return Err(self.error(failure));
        };
        stop::sleep(pause);
        if stop::is_requested() { Err(interrupted()) } else { Ok(()) }
    }

    fn error(&self, failure: Failure) -> Error {
        match failure {
            Failure::Final(error) => error,
            _ if stop::is_requested() => interrupted(),
            Failure::Link(lost) => match self.line.proxy() {
                Some(proxy) => lost_behind_proxy(&self.address, proxy, lost),
                None => lost_error(&self.address, lost),
            },
            Failure::Proxy(status) => lost_error(&self.address, proxy_lost(status)),
        }
    }

    /// Returns a response with the status 200 or 202.
    fn send(
        &mut self,
        request: Request<Full<Bytes>>,
        silence: Duration,
    ) -> Result<Response<Incoming>, Failure> {
        self.round_trips += 1;
        let response = self.line.send(request, silence)?;
        let status = response.status();
        match status {
            StatusCode::OK | StatusCode::ACCEPTED => return Ok(response),
            StatusCode::REQUEST_TIMEOUT => return Err(Lost::Broken(TIMED_OUT.into()).into()),
            _ => {}
        }
        let mut body = response.into_body();
        let mut text = Vec::new();
        while text.len() < MAX_ERROR_BYTES
            && let Some(bytes) = self.line.next_chunk(&mut body, silence)?
        {
            text.extend_from_slice(&bytes);
        }
        if self.line.forwarding_proxy().is_some() && is_from_outbound_proxy(status, &text) {
            return Err(proxy::refusal(status).into());
        }
        match refused(&self.address, status, &text) {
            None => Err(Failure::Proxy(status)),
            Some(error)
                if matches!(error.code(), codes::BODY_TRUNCATED | codes::CONNECTIONS_FULL) =>
            {
                Err(Lost::Broken(error.message().to_owned()).into())
            }
            Some(error) => Err(error.into()),
        }
    }

    /// Passes the frames of a response to `then`, up to its last frame.
    fn receive(
        &mut self,
        response: Response<Incoming>,
        transfer: &mut Transfer,
        silence: Duration,
        then: &mut Frames<'_>,
    ) -> Result<(), Failure> {
        let mut body = response.into_body();
        while let Some(bytes) = self.line.next_chunk(&mut body, silence)? {
            transfer.reader.push(&bytes);
            while let Some(frame) = transfer.reader.take()? {
                match frame.kind {
                    FrameKind::Waiting => {}
                    FrameKind::End => return Ok(self.finish(&mut body)?),
                    FrameKind::Fault => {
                        self.finish(&mut body)?;
                        return Err(parsed::<Fault>(&frame)?.into_error().into());
                    }
                    _ => then(frame)?,
                }
            }
            transfer.retries.record_progress(Instant::now());
        }
        Err(Lost::Broken("the response is incomplete".into()).into())
    }

    /// Reads the end of a body whose frames are complete, so that the connection can be used again.
    fn finish(&mut self, body: &mut Incoming) -> Result<()> {
        match self.line.next_chunk(body, CLOSE_TIMEOUT) {
            Ok(None) => {}
            Ok(Some(_)) => return Err(wire::garbled("unexpected data follows the end")),
            Err(_) => self.line.disconnect(),
        }
        Ok(())
    }

    /// Ends a session, and returns whether the gateway was reached.
    pub fn delete(&mut self, path: &str) -> bool {
        let request = self.request(Method::DELETE, path, Bytes::new());
        self.line
            .send(request, CLOSE_TIMEOUT)
            .is_ok_and(|response| !response.status().is_server_error())
    }

    fn request(&self, method: Method, path: &str, body: Bytes) -> Request<Full<Bytes>> {
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() =
            path.parse().expect("it was parsed before, and a session's name is plain");
        let host =
            HeaderValue::try_from(self.line.target().authority()).expect("it was parsed before");
        request.headers_mut().insert(HOST, host);
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, authorization.clone());
        }
        request
    }
}

/// Whether the gateway's machine or its proxy answered that no gateway is running. Its sessions are then lost.
fn is_gateway_down(failure: &Failure) -> bool {
    match failure {
        // Repeating a wrong login could also lock the account at an outbound proxy.
        Failure::Link(lost) => lost.is_refused() || proxy::refusal_status(lost).is_some(),
        Failure::Proxy(_) => true,
        Failure::Final(_) => false,
    }
}

fn proxy_lost(status: StatusCode) -> Lost {
    Lost::Broken(format!("it answered {status}"))
}
