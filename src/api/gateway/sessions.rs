//! Sessions: each an endpoint on a thread, for endpoints are synchronous.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{mpsc as answers, oneshot};

use super::Opener;
use super::execute::{self, Reply, SchemaAudit};
use crate::api::auth::grants::Scopes;
use crate::api::auth::principal::Principal;
use crate::background::Background;
use crate::change::hex;
use crate::codes;
use crate::endpoint::sqlite::Access;
use crate::endpoint::wire::Frame;
use crate::endpoint::{Endpoint, Engine, Interrupt};
use crate::error::{Error, Result};

const QUEUED_CHUNKS: usize = 4;
/// Calls that may wait for the one before; a client sends one at a time.
const QUEUE: usize = 2;

/// The caller that began a session, and the copy that it reads. The session is invisible to other callers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Owner {
    pub principal: Principal,
    pub generation: u64,
}

struct QueuedCall {
    frames: Vec<Frame>,
    reply: Reply,
    audit_schema: Box<SchemaAudit>,
}

struct GatewaySession {
    owner: Owner,
    access: Access,
    calls: mpsc::SyncSender<QueuedCall>,
    /// Calls that wait or run.
    open: Arc<AtomicUsize>,
    used: Instant,
    interrupt: Arc<Interrupt>,
}

impl Drop for GatewaySession {
    fn drop(&mut self) {
        (self.interrupt)();
    }
}

/// A call's streamed response. Dropping it early interrupts the call.
pub(super) struct CallResponse {
    pub pieces: answers::Receiver<Bytes>,
    interrupt: Arc<Interrupt>,
}

impl Drop for CallResponse {
    fn drop(&mut self) {
        if !self.pieces.is_closed() {
            (self.interrupt)();
        }
    }
}

/// All sessions of a gateway.
pub(super) struct Sessions {
    most: usize,
    idle: Duration,
    by_name: Mutex<HashMap<String, GatewaySession>>,
    /// Includes sessions that are being opened.
    count: Arc<AtomicUsize>,
}

/// Freed when the session's thread ends.
struct SessionSlot(Arc<AtomicUsize>);

impl Drop for SessionSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Sessions {
    pub fn new(most: usize, idle: Duration) -> Sessions {
        Sessions { most, idle, by_name: Mutex::default(), count: Arc::default() }
    }

    fn by_name(&self) -> MutexGuard<'_, HashMap<String, GatewaySession>> {
        self.by_name.lock().expect("no panic while held")
    }

    /// Opens an endpoint for a new session; the session's name, and what kind of database it is.
    pub async fn begin(
        &self,
        open: Arc<Opener>,
        access: Access,
        owner: Owner,
    ) -> Result<(String, Engine)> {
        let slot = self.slot()?;
        let (opened, is_open) = oneshot::channel();
        let (calls, queue) = mpsc::sync_channel(QUEUE);
        let running = Arc::new(AtomicUsize::new(0));
        let (working, name) = (running.clone(), new_name()?);
        let work = move |_| {
            let _place = slot;
            match open(access) {
                Err(error) => drop(opened.send(Err(error))),
                Ok(endpoint) => {
                    if opened.send(Ok((endpoint.engine(), endpoint.interrupt()))).is_ok() {
                        serve(endpoint, access, &queue, &working);
                    }
                }
            }
        };
        Background::spawn("gateway", work).map(Background::detach).map_err(|e| {
            Error::retry(codes::SESSIONS_FULL, format!("no thread for another session: {e}"))
        })?;
        let (engine, interrupt) = is_open.await.map_err(|_| died())??;
        let (used, interrupt) = (Instant::now(), Arc::new(interrupt));
        let session = GatewaySession { owner, access, calls, open: running, used, interrupt };
        self.by_name().insert(name.clone(), session);
        Ok((name, engine))
    }

    fn slot(&self) -> Result<SessionSlot> {
        let slot = SessionSlot(self.count.clone());
        if self.count.fetch_add(1, Ordering::Relaxed) < self.most {
            return Ok(slot);
        }
        Err(Error::retry(codes::SESSIONS_FULL, "all sessions of this gateway are taken")
            .hint("try again when another diff or sync has ended"))
    }

    /// Queues a call for its session.
    pub fn call(
        &self,
        name: &str,
        owner: &Owner,
        frames: Vec<Frame>,
        audit_schema: Box<SchemaAudit>,
    ) -> Result<CallResponse> {
        let mut by_name = self.by_name();
        let session = by_name.get_mut(name).filter(|session| session.owner == *owner);
        let session = session.ok_or_else(expired)?;
        authorize(&owner.principal, session.access)?;
        session.used = Instant::now();
        let (pieces, answer) = answers::channel(QUEUED_CHUNKS);
        session.open.fetch_add(1, Ordering::Relaxed);
        match session.calls.try_send(QueuedCall { frames, reply: Reply::new(pieces), audit_schema })
        {
            Ok(()) => Ok(CallResponse { pieces: answer, interrupt: session.interrupt.clone() }),
            Err(mpsc::TrySendError::Full(_)) => {
                session.open.fetch_sub(1, Ordering::Relaxed);
                Err(Error::retry(
                    codes::SESSION_BUSY,
                    "this session is still running an earlier call",
                )
                .hint("try again when that one has ended"))
            }
            Err(mpsc::TrySendError::Disconnected(_)) => {
                by_name.remove(name);
                Err(expired())
            }
        }
    }

    pub fn end(&self, name: &str, owner: &Owner) {
        let mut by_name = self.by_name();
        if by_name.get(name).is_some_and(|session| session.owner == *owner) {
            by_name.remove(name);
        }
    }

    /// Ends idle sessions, and those of a replaced copy. A running call counts as use.
    pub fn expire(&self, now: Instant, generation: u64) {
        self.by_name().retain(|_, session| {
            if session.open.load(Ordering::Relaxed) > 0 {
                session.used = now;
            }
            session.owner.generation == generation
                && now.saturating_duration_since(session.used) < self.idle
        });
    }

    pub fn is_empty(&self) -> bool {
        self.by_name().is_empty()
    }

    /// Ends all sessions. A call that cannot be interrupted runs until its next output.
    pub fn clear(&self) {
        self.by_name().clear();
    }
}

/// Answers calls until the session is dropped. A panic ends it, and its response breaks off.
fn serve(
    mut endpoint: Box<dyn Endpoint>,
    access: Access,
    queue: &mpsc::Receiver<QueuedCall>,
    open: &AtomicUsize,
) {
    while let Ok(QueuedCall { frames, reply, audit_schema }) = queue.recv() {
        execute::answer(&mut *endpoint, access, &frames, reply, &*audit_schema);
        open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A writing session needs `ddl` on all databases: a sync may create tables, and a gateway's database has no name.
/// Checked at every call, since a token may lose the scope.
pub(super) fn authorize(who: &Principal, access: Access) -> Result<()> {
    match access == Access::Write && !who.everywhere().has(Scopes::DDL) {
        true => Err(who.denied(Scopes::DDL, Some("*"))),
        false => Ok(()),
    }
}

fn died() -> Error {
    Error::new(
        crate::error::Kind::Unknown,
        codes::INTERNAL,
        "this session hit an internal error in Syncline",
    )
    .hint("the gateway's log has the details; please report it")
}

fn expired() -> Error {
    Error::retry(codes::SESSION_EXPIRED, "there is no such session, or it idled for too long")
        .hint("run the same command again")
}

/// A session's name is a secret, so it must be unguessable.
fn new_name() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|e| {
        Error::unavailable(codes::RANDOM, format!("the system gives no random bytes: {e}"))
    })?;
    Ok(hex::text(&bytes))
}
