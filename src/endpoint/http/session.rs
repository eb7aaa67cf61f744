//! A session at a gateway: sends calls and decodes the responses.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Login;
use crate::codes;
use crate::endpoint::sqlite::Access;
use crate::endpoint::wire::{
    self, Call, Fault, Frame, FrameReader, FrameWriter, Hello, Kind as Piece, PROTOCOL, Welcome,
};
use crate::endpoint::{Engine, Key, Sink, Traffic};
use crate::error::{Error, Kind, Result};
use crate::net::http::{Line, Lost, NOT_HTTP, TIMED_OUT, TRY_HTTPS, Target, piece};

/// A busy gateway sends heartbeats more often than this.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most bytes read of an error response.
const WORDS: usize = 64 << 10;

pub(super) struct RemoteSession {
    /// The gateway's, as it may be shown.
    pub address: String,
    path: String,
    authorization: Option<HeaderValue>,
    write: bool,
    line: Line,
    name: String,
    /// It holds a snapshot there, which is gone with it.
    pub has_snapshot: bool,
    round_trips: u64,
}

type CallBody = [(Piece, Vec<u8>)];
/// Takes the frames of an answer.
type Frames<'a> = dyn FnMut(Frame) -> Result<()> + 'a;

impl RemoteSession {
    /// Begins one, and says which engine is behind it.
    pub fn open(url: &str, access: Access, login: &Login) -> Result<(RemoteSession, Engine)> {
        let target = Target::read(url).map_err(|why| {
            Error::invalid(codes::URL_INVALID, format!("this is not the address of a gateway: {why}"))
                .hint("write http://HOST:PORT or https://HOST[:PORT], and ?ca=FILE for certificates of your own")
        })?;
        let path = path(&target)?;
        let address = url.split('?').next().unwrap_or_default().trim_end_matches('/');
        let address = address.replacen("/v1/databases/", "/", 1);
        let mut session = RemoteSession {
            path,
            authorization: authorization(&target, login)?,
            write: access == Access::Write,
            line: Line::new(target).map_err(|lost| lost_error(&address, lost))?,
            address,
            name: String::new(),
            has_snapshot: false,
            round_trips: 0,
        };
        let engine = session.begin()?;
        Ok((session, engine))
    }

    pub fn traffic(&self) -> Traffic {
        Traffic { bytes: self.line.bytes(), round_trips: self.round_trips }
    }

    fn begin(&mut self) -> Result<Engine> {
        let hello = Hello { protocol: PROTOCOL, write: self.write };
        let mut body = Vec::new();
        FrameWriter::default().put_json(&mut body, &hello)?;
        self.name.clear();
        let mut welcome = None;
        self.exchange(body.into(), false, &mut |frame| {
            welcome = Some(parsed::<Welcome>(&frame)?);
            Ok(())
        })?;
        let welcome = welcome.ok_or_else(|| missing("a session"))?;
        if welcome.protocol != PROTOCOL {
            return Err(Error::invalid(
                codes::GATEWAY_VERSION,
                "the gateway speaks another protocol",
            )
            .hint("the gateway and its client must run the same version of syncline"));
        }
        self.name = welcome.session;
        Ok(welcome.engine)
    }

    pub fn value<T: DeserializeOwned>(&mut self, call: &Call, parts: &CallBody) -> Result<T> {
        let mut value = None;
        self.call(call, parts, &mut |frame| {
            value = Some(parsed(&frame)?);
            Ok(())
        })?;
        value.ok_or_else(|| missing("an answer"))
    }

    pub fn key(&mut self, call: &Call, parts: &CallBody) -> Result<Option<Key>> {
        let mut keys = Vec::new();
        self.call(call, parts, &mut |frame| {
            keys = wire::decode_keys(&frame.payload)?;
            Ok(())
        })?;
        Ok(keys.pop())
    }

    pub fn rows(&mut self, call: &Call, parts: &CallBody, sink: &mut Sink<'_>) -> Result<()> {
        self.call(call, parts, &mut |frame| wire::decode_rows(&frame.payload, &mut *sink))
    }

    pub fn call(&mut self, call: &Call, parts: &CallBody, then: &mut Frames<'_>) -> Result<()> {
        let (mut writer, mut body) = (FrameWriter::default(), Vec::new());
        writer.put_json(&mut body, call)?;
        for (kind, payload) in parts {
            writer.put(&mut body, *kind, payload)?;
        }
        let body = Bytes::from(body);
        match self.exchange(body.clone(), call.writes(), then) {
            Err(error) if error.code() == EXPIRED && !self.has_snapshot => {
                self.begin()?;
                self.exchange(body, call.writes(), then)
            }
            Err(error) if error.code() == EXPIRED => {
                self.has_snapshot = false;
                Err(error)
            }
            done => done,
        }
    }

    /// Sends a body, and takes the frames of the answer up to its end.
    fn exchange(&mut self, body: Bytes, writes: bool, then: &mut Frames<'_>) -> Result<()> {
        let response = self.send(body, writes);
        let lost = |lost| lost_error(&self.address, lost);
        let response = response.map_err(lost)?;
        let (status, mut body) = (response.status(), Response::into_body(response));
        if status != StatusCode::OK {
            return Err(refused(&self.address, status, &words(&mut body)));
        }
        let mut reader = FrameReader::default();
        while let Some(bytes) = piece(&mut body, READ_TIMEOUT).map_err(lost)? {
            reader.push(&bytes);
            while let Some(frame) = reader.take()? {
                match frame.kind {
                    Piece::Waiting => {}
                    Piece::Fault => return Err(parsed::<Fault>(&frame)?.into_error()),
                    // The bytes behind it, if any, go with the body; the connection stays usable.
                    Piece::End => return self.rest(&mut body),
                    _ => then(frame)?,
                }
            }
        }
        Err(lost(Lost::Broken("the response is incomplete".into())))
    }

    /// A gateway or a proxy may close an idle connection just as a request leaves. A call that only reads is then sent
    /// once more, on a new connection. One that writes may have run, so its caller must compare first.
    fn send(&mut self, body: Bytes, writes: bool) -> Result<Response<Incoming>, Lost> {
        let request = self.request(Method::POST, body);
        let may_repeat = !writes && self.round_trips > 0;
        self.round_trips += 1;
        match self.line.send(request.clone(), READ_TIMEOUT) {
            Err(Lost::Broken(why)) if may_repeat && why != TIMED_OUT && why != NOT_HTTP => {
                self.round_trips += 1;
                self.line.send(request, READ_TIMEOUT)
            }
            sent => sent,
        }
    }

    /// Reads the end of the body, so that the connection can be used again.
    fn rest(&self, body: &mut Incoming) -> Result<()> {
        match piece(body, READ_TIMEOUT) {
            Ok(None) => Ok(()),
            Ok(Some(_)) => Err(wire::garbled("unexpected data follows the end")),
            Err(lost) => Err(lost_error(&self.address, lost)),
        }
    }

    fn request(&self, method: Method, body: Bytes) -> Request<Full<Bytes>> {
        let below = if self.name.is_empty() { "" } else { "/" };
        let path = format!("{}{below}{}", self.path, self.name);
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

const EXPIRED: &str = codes::SESSION_EXPIRED;

impl Drop for RemoteSession {
    /// Lets the gateway's snapshot go; if that fails, it expires by itself.
    fn drop(&mut self) {
        if !self.name.is_empty() {
            let _ = self.line.send(self.request(Method::DELETE, Bytes::new()), CLOSE_TIMEOUT);
        }
    }
}

/// Where its gateway is: the path names a node's database, or nothing.
fn path(target: &Target) -> Result<String> {
    let segments: Vec<&str> = target.path.split('/').skip(1).collect();
    match segments[..] {
        [] => Ok("/v1/gateway".into()),
        [database] | ["v1", "databases", database] if !database.is_empty() => {
            Ok(format!("/v1/databases/{database}/gateway"))
        }
        _ => {
            let what =
                format!("{} is not the path of a gateway or of a node's database", target.path);
            Err(Error::invalid(codes::URL_INVALID, what).hint(
                "write http(s)://HOST:PORT for a gateway, http(s)://HOST:PORT/DB for a node's database",
            ))
        }
    }
}

fn authorization(target: &Target, login: &Login) -> Result<Option<HeaderValue>> {
    let Some(token) = &login.token else { return Ok(None) };
    if !target.is_secure && !target.is_loopback() {
        let what = "the token would be sent over the network unencrypted";
        return Err(Error::new(Kind::Forbidden, codes::ENDPOINT_LOGIN, what).hint(
            "write https://, or reach the gateway through a tunnel that ends on this machine",
        ));
    }
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
        Error::invalid(codes::ENDPOINT_LOGIN, "the token contains invalid characters")
            .hint("SYNCLINE_TOKEN is the token alone, without quotes or lines")
    })?;
    value.set_sensitive(true);
    Ok(Some(value))
}

fn parsed<T: DeserializeOwned>(frame: &Frame) -> Result<T> {
    serde_json::from_slice(&frame.payload).map_err(|_| missing("something known"))
}

pub(super) fn missing(what: &str) -> Error {
    wire::garbled(&format!("{what} was expected"))
}

/// The beginning of a response that is not in frames.
fn words(body: &mut Incoming) -> Vec<u8> {
    let mut words = Vec::new();
    while let Ok(Some(bytes)) = piece(body, CLOSE_TIMEOUT) {
        words.extend_from_slice(&bytes);
        if words.len() > WORDS {
            break;
        }
    }
    words
}

/// The error for a refusal by the gateway, or by a proxy in front of it.
fn refused(address: &str, status: StatusCode, words: &[u8]) -> Error {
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
        return refused_by_proxy(address, status);
    };
    let (kind, code) = match (status.as_u16(), said.code.as_str()) {
        (_, codes::AUTH_REQUIRED) => (Kind::Forbidden, codes::ENDPOINT_LOGIN),
        (404, codes::NOT_FOUND) => return no_gateway(address, &said.message),
        (404, codes::DATABASE_UNKNOWN) => (Kind::Invalid, codes::ENDPOINT_NOT_FOUND),
        (_, code @ EXPIRED) => (Kind::Retry, wire::known_code(code)),
        (408 | 429 | 503, code) => (Kind::Unavailable, wire::known_code(code)),
        (500.., code) => (Kind::Unknown, wire::known_code(code)),
        (403, code) => (Kind::Forbidden, wire::known_code(code)),
        (_, code) => (Kind::Invalid, wire::known_code(code)),
    };
    Error::new(kind, code, said.message).hint(said.hint)
}

fn refused_by_proxy(address: &str, status: StatusCode) -> Error {
    let why = format!("it answered {status}");
    match status.as_u16() {
        413 => Error::invalid(
            codes::BODY_TOO_LARGE,
            format!("a proxy at {address} refuses a request of this size"),
        )
        .hint("raise its limit (client_max_body_size in nginx) to the limits.request behind it"),
        502..=504 => lost_error(address, Lost::Broken(why)),
        _ => no_gateway(address, &why),
    }
}

fn no_gateway(address: &str, why: &str) -> Error {
    Error::invalid(codes::ENDPOINT_NOT_FOUND, format!("there is no gateway at {address}: {why}")).hint(
        "start one beside the database: syncline gateway ENDPOINT --listen ADDR; a node needs no gateway",
    )
}

fn lost_error(address: &str, lost: Lost) -> Error {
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
