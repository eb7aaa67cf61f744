//! A database at a node, over HTTP.

use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde::de::DeserializeOwned;
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::http_client::{self, HttpClient, HttpResponse, Lost, Timeout};
use syncline_base::net::{Peers, run_blocking};
use syncline_base::wire_error::known_code;
use syncline_transport::message::{LARGEST_RESPONSE, decode, encode};

use super::export;
use super::origin::{BackupCall, Heartbeat, LeaderInfo, LogSlice, Origin, Progress, ReadRequest};

const SILENCE: Duration = Duration::from_secs(60);
const LARGEST_REFUSAL: u64 = 64 << 10;

pub struct RemoteNode {
    /// Each is `http(s)://HOST:PORT`, with `/DATABASE` for another than the default.
    urls: Vec<String>,
    /// Counts failures. Each moves on to the next URL.
    turn: AtomicUsize,
    client: HttpClient,
    peers: Peers,
}

impl RemoteNode {
    pub fn new(urls: Vec<String>, peers: Peers) -> RemoteNode {
        assert!(!urls.is_empty());
        let client = HttpClient::new(peers.clone());
        RemoteNode { urls, turn: AtomicUsize::new(0), client, peers }
    }

    /// Sends a request that can be repeated, to each URL in turn until one takes it.
    pub(super) fn send(&self, method: &Method, path: &str, body: &Bytes) -> Result<Body> {
        let mut tries = self.urls.len();
        loop {
            tries -= 1;
            match self.send_once(method, path, body, SILENCE) {
                Err(error) if error.kind() != Kind::Invalid => {
                    self.turn.fetch_add(1, Ordering::Relaxed);
                    if tries == 0 {
                        return Err(match error.kind() {
                            Kind::Unknown => {
                                Error::unavailable(codes::PEER_UNREACHABLE, error.message())
                            }
                            _ => error,
                        });
                    }
                }
                sent => return sent,
            }
        }
    }

    /// An error of the kind `Unknown` means that the node may have done it.
    pub(super) fn send_once(
        &self,
        method: &Method,
        path: &str,
        body: &Bytes,
        silence: Duration,
    ) -> Result<Body> {
        let node = &self.urls[self.turn.load(Ordering::Relaxed) % self.urls.len()];
        let lost = |lost: Lost| match lost {
            Lost::Broken(_) => {
                let message = format!("the connection to {node} broke before it answered: {lost}");
                Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
            }
            _ => Error::unavailable(
                codes::PEER_UNREACHABLE,
                format!("{node} cannot be reached: {lost}"),
            )
            .hint("check that the node runs at this address"),
        };
        let url = format!("{node}{path}");
        let mut request =
            http_client::request(method.clone(), &url, self.peers.token(), body.clone())
                .map_err(lost)?;
        let binary = HeaderValue::from_static("application/octet-stream");
        request.headers_mut().insert(CONTENT_TYPE, binary);
        let response =
            run_blocking(self.client.send(request, Timeout::Idle(silence))).map_err(lost)?;
        let status = response.status;
        let body = Body { response, unread: Bytes::new() };
        if status.is_success() { Ok(body) } else { Err(refusal(node, status, body)) }
    }

    /// Whether the node, or its cluster, serves this database. Opens no copy.
    pub fn serves(&self, name: &str, silence: Duration) -> bool {
        let path = format!("/ready?database={name}&any_copy=true");
        self.send_once(&Method::GET, &path, &Bytes::new(), silence).is_ok()
    }

    /// Returns the age that a replica has stated for its copy.
    pub(super) fn download(
        &self,
        path: &str,
        file: &Path,
        progress: Progress<'_>,
    ) -> Result<Option<Duration>> {
        let stale = export::receive(self.send(&Method::GET, path, &Bytes::new())?, file, progress)?;
        // The copy has crossed a network and two disks since the node counted it.
        syncline_store::sqlite::SqliteStore::open_scratch(file)?.prove()?;
        Ok(stale)
    }

    fn call<T: DeserializeOwned>(&self, call: &BackupCall) -> Result<T> {
        let body = self.send(&Method::POST, "/v1/backup", &encode(call))?;
        let mut bytes = Vec::new();
        body.take(LARGEST_RESPONSE as u64).read_to_end(&mut bytes).map_err(|error| {
            Error::unavailable(
                codes::PEER_UNREACHABLE,
                format!("the node's answer broke off: {error}"),
            )
        })?;
        decode(&bytes, LARGEST_RESPONSE)
    }

    /// Returns `fallback` if the node runs a release that does not know the call.
    fn call_or<T: DeserializeOwned>(&self, call: &BackupCall, fallback: T) -> Result<T> {
        match self.call(call) {
            Err(error) if error.code() == codes::PEER_MESSAGE_INVALID => Ok(fallback),
            answer => answer,
        }
    }

    /// Returns whether the leader asks the backup to store now.
    pub fn heartbeat(&self, heartbeat: Heartbeat) -> Result<bool> {
        self.call_or(&BackupCall::Heartbeat(heartbeat), false)
    }

    /// Waits until a mirror has all that its application has committed. Other leaders answer at once.
    pub fn catch_up(&self) -> Result<()> {
        self.call_or(&BackupCall::CatchUp, ())
    }
}

impl Origin for RemoteNode {
    fn read(&self, request: &ReadRequest) -> Result<LogSlice> {
        self.call(&BackupCall::Read(request.clone()))
    }

    fn part(&self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.call::<Bytes>(&BackupCall::Part(version, index)).map(Vec::from)
    }

    fn snapshot(&self, file: &Path, progress: Progress<'_>) -> Result<()> {
        self.download("/v1/export", file, progress).map(drop)
    }

    fn leader(&self) -> Result<LeaderInfo> {
        let unknown = LeaderInfo { may_lose_commits: true, ..LeaderInfo::default() };
        self.call_or(&BackupCall::Leader, unknown)
    }

    fn ensure_still_leads(&self) -> Result<()> {
        self.call_or(&BackupCall::EnsureStillLeads, ())
    }
}

/// A response's body, for a thread that may block.
pub(super) struct Body {
    response: HttpResponse,
    unread: Bytes,
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            match run_blocking(self.response.chunk()) {
                Ok(Some(chunk)) => self.unread = chunk,
                Ok(None) => return Ok(0),
                Err(lost) => return Err(io::Error::other(lost.to_string())),
            }
        }
        (&mut self.unread).reader().read(buffer)
    }
}

fn refusal(node: &str, status: hyper::StatusCode, body: Body) -> Error {
    let answer: serde_json::Value =
        serde_json::from_reader(body.take(LARGEST_REFUSAL)).unwrap_or_default();
    let field = |name: &str| answer["error"][name].as_str();
    let Some(code) = field("code") else {
        // A proxy may have passed the request on before it failed.
        let kind = if status.is_server_error() { Kind::Unknown } else { Kind::Invalid };
        return Error::new(kind, codes::ANSWER_STRANGE, format!("{node} answers {status}"))
            .hint("check the address, and any proxy in between");
    };
    let kind = match (status.as_u16(), field("retry")) {
        (409, _) => Kind::Conflict,
        (_, Some("unknown")) => Kind::Unknown,
        (_, Some("yes")) => Kind::Unavailable,
        _ => Kind::Invalid,
    };
    let hint = match code {
        _ if status.as_u16() == 404 && code != codes::DATABASE_UNKNOWN => {
            "`backup` needs the node's client address"
        }
        _ => field("hint").unwrap_or_default(),
    };
    Error::new(kind, known_code(code), field("message").unwrap_or_default()).hint(hint)
}
