//! An endpoint, served to `diff` and `sync` elsewhere: any database beside a `syncline gateway`, or a node's own.
//!
//! ```text
//! POST   /v1/gateway             Hello    a session begins: an endpoint of its own, on a thread of its own
//! POST   /v1/gateway/SESSION     Call     what an endpoint can do; the response streams
//! DELETE /v1/gateway/SESSION              it ends, and its snapshot with it
//! ```
//!
//! A node answers so below `/v1/databases/DB/gateway` for each of its databases, and at `/v1/gateway` for the
//! default one. It is only read: its clients write it, so that every row is in some commit.
//!
//! Bodies are frames ([`crate::endpoint::wire`]). A call's outcome is a frame too; the status only says whether the
//! call was admitted. A session belongs to the caller that began it, and expires when idle. Sessions are few, because
//! each may hold a snapshot that blocks a database's cleanup. When a copy is replaced, its sessions end. If a client
//! abandons a response, the call is interrupted where the engine allows it.
//!
//! Left out: fairness between sessions, and limits on a call's cost: a client that may read rows may read all of
//! them, under any SQL condition.

mod execute;
mod sessions;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt};
use hyper::StatusCode;

use super::auth::audit::Audit;
use super::http::body;
use super::http::handler::ApiRequest;
use super::http::limits::HttpLimits;
use super::http::reply::{self, ApiResult};
use crate::buffers::Share;
use crate::codes;
use crate::endpoint::Endpoint;
use crate::endpoint::sqlite::Access;
use crate::endpoint::wire::{
    Frame, FrameReader, FrameWriter, Hello, Kind as FrameKind, PROTOCOL, Welcome,
};
use crate::engine::Database;
use crate::error::{Error, Kind, Result};
use sessions::{Owner, Sessions};

/// Opens the endpoint that is served.
pub type Opener = dyn Fn(Access) -> Result<Box<dyn Endpoint>> + Send + Sync;

/// Sessions at a time.
const SESSIONS: usize = 16;
/// How long a session may idle: the other side may be busy with its own.
const IDLE: Duration = Duration::from_secs(600);
/// A silent call sends a `Waiting` frame this often.
const HEARTBEAT: Duration = Duration::from_secs(10);
const BYTES: &str = "application/octet-stream";

/// An endpoint and its sessions.
pub struct Gateway {
    open: Arc<Opener>,
    read_only: bool,
    /// Which copy is opened now.
    generation: Box<dyn Fn() -> u64 + Send + Sync>,
    sessions: Sessions,
}

impl Gateway {
    /// Serves the endpoint that `open` opens; `read_only` refuses sessions that write.
    pub fn new(open: Arc<Opener>, read_only: bool) -> Gateway {
        let generation = Box::new(|| 0);
        Gateway { open, read_only, generation, sessions: Sessions::new(SESSIONS, IDLE) }
    }

    /// Serves this node's copy of a database, read-only.
    pub(super) fn of(database: &Database) -> Gateway {
        let (opened, asked) = (database.clone(), database.clone());
        let open = move |access| match access {
            Access::Read => Ok(Box::new(opened.endpoint()?) as Box<dyn Endpoint>),
            Access::Write => Err(written_by_clients(&opened.options().name)),
        };
        let generation = Box::new(move || asked.generation());
        Gateway { generation, ..Gateway::new(Arc::new(open), false) }
    }

    /// Ends the sessions that idled for too long.
    pub(super) fn expire(&self, now: Instant) {
        self.sessions.expire(now, (self.generation)());
    }

    pub(super) fn has_sessions(&self) -> bool {
        !self.sessions.is_empty()
    }

    pub(super) fn clear(&self) {
        self.sessions.clear();
    }

    fn owner(&self, request: &ApiRequest) -> Owner {
        Owner { principal: request.principal.clone(), generation: (self.generation)() }
    }

    pub(super) fn end(&self, session: &str, request: &ApiRequest) -> ApiResult {
        self.sessions.end(session, &self.owner(request));
        Ok(reply::full(StatusCode::NO_CONTENT, BYTES, ""))
    }

    pub(super) async fn begin(
        &self,
        limits: &HttpLimits,
        audit: &Audit,
        request: ApiRequest,
    ) -> ApiResult {
        let owner = self.owner(&request);
        let body = body::read(limits, &request.head.headers, request.body, 4 << 10).await?;
        let frames = frames(&body.bytes, &mut limits.buffers.share())?;
        let hello: Hello = frames.first().and_then(parsed).ok_or_else(malformed)?;
        if hello.protocol != PROTOCOL {
            return Err(Error::invalid(
                codes::GATEWAY_VERSION,
                "this gateway speaks another protocol",
            )
            .hint("the gateway and its client must run the same version of syncline"));
        }
        if hello.write && self.read_only {
            return Err(Error::new(
                Kind::Forbidden,
                codes::ENDPOINT_FORBIDDEN,
                "this gateway is read-only",
            )
            .hint("it was started with --read-only"));
        }
        let access = if hello.write { Access::Write } else { Access::Read };
        sessions::authorize(&request.principal, access)?;
        let begun = self.sessions.begin(self.open.clone(), access, owner).await;
        if hello.write {
            let outcome = begun.as_ref().map_or_else(Error::code, |_| "ok");
            audit.record_by(&request.principal, "gateway_write", None, outcome);
        }
        let (session, engine) = begun?;
        let welcome = Welcome { protocol: PROTOCOL, session, engine };
        let (mut writer, mut answer) = (FrameWriter::default(), Vec::new());
        writer.put_json(&mut answer, &welcome)?;
        writer.put(&mut answer, FrameKind::End, b"")?;
        Ok(reply::full(StatusCode::OK, BYTES, answer))
    }

    /// Answers a call within a session.
    pub(super) async fn call(
        &self,
        limits: &HttpLimits,
        audit: &Audit,
        session: &str,
        request: ApiRequest,
    ) -> ApiResult {
        let (most, owner) = (limits.body, self.owner(&request));
        let body = body::read(limits, &request.head.headers, request.body, most).await?;
        let mut share = limits.buffers.share();
        let frames = frames(&body.bytes, &mut share)?;
        drop(body);
        let (audit, who) = (audit.clone(), request.principal.clone());
        let audit_schema =
            Box::new(move |outcome: &str| audit.record_by(&who, "schema", None, outcome));
        let answer = self.sessions.call(session, &owner, frames, audit_schema)?;
        let pieces = stream::unfold((answer, share), |(mut answer, share)| async {
            match tokio::time::timeout(HEARTBEAT, answer.pieces.recv()).await {
                Ok(piece) => Some((piece?, (answer, share))),
                Err(_) => Some((waiting().into(), (answer, share))),
            }
        });
        Ok(reply::stream(BYTES, pieces.boxed()))
    }
}

fn written_by_clients(database: &str) -> Error {
    let what = format!("{database} is a node's database: only its clients write it");
    Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what).hint(
        "a node can be A, not B: sync into a database of its own, or write here with SQL through the node",
    )
}

/// Says that the call is still at work.
fn waiting() -> Vec<u8> {
    let mut bytes = Vec::new();
    FrameWriter::default().put(&mut bytes, FrameKind::Waiting, b"").expect("it is short");
    bytes
}

fn malformed() -> Error {
    Error::invalid(codes::REQUEST_INVALID, "the body is not what a gateway takes")
        .hint("the gateway and its client must run the same version of syncline")
}

/// All frames of a body. They can grow a thousandfold, so `share` covers each before it is decompressed.
fn frames(bytes: &[u8], share: &mut Share) -> Result<Vec<Frame>> {
    let mut reader = FrameReader::default();
    reader.push(bytes);
    let mut frames = Vec::new();
    let mut total = 0;
    loop {
        total += reader.next_size();
        share.cover(total)?;
        let Some(frame) = reader.take().map_err(damaged)? else { break };
        frames.push(frame);
    }
    if reader.is_within_a_frame() { Err(malformed()) } else { Ok(frames) }
}

/// It was damaged on its way here: the client may send it again.
fn damaged(error: Error) -> Error {
    Error::retry(codes::GATEWAY_GARBLED, error.message()).hint(error.hint_text())
}

fn parsed<T: serde::de::DeserializeOwned>(frame: &Frame) -> Option<T> {
    serde_json::from_slice(&frame.payload).ok().filter(|_| frame.kind == FrameKind::Json)
}
