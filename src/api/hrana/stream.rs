//! Streams that outlive their request, and the batons that name them.
//!
//! ```text
//!   request ──take(baton)──▶ in use ──keep──▶ idle under a new baton ──10 s──▶ expired
//!                              │  ╰──restore: nothing ran; the old baton stays good
//!                              ╰─ dropped (the caller went away): ended, rolled back
//! ```
//!
//! A cursor's response names its baton in the first line. The stream returns under it after the last row, or when the
//! client disconnects; a request that uses the baton slightly too early waits.
//!
//! A baton is 128 random bits, another one after every request, so that it cannot be guessed and an
//! overheard one is soon worthless; it is good only for the caller and the database it was given
//! for. Most pipelines close their stream themselves and never come here.
//!
//! The number of streams is bounded. Some SDKs leave a stream open after each query, so a full table evicts the
//! longest idle stream outside a transaction. A new stream is refused only if all are in use or in transactions.
//! The same holds among the streams of a database that has reached its share.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hyper::HeaderMap;
use serde_json::value::RawValue;
use tokio::sync::Notify;

use super::program::StoredSql;
use crate::api::auth::principal::{Principal, SqlCaller};
use crate::api::http::headers;
use crate::api::http::shares::{Account, Claim, Priority, Shares};
use crate::codes;
use crate::engine::{Database, Rights, Session, StreamState};
use crate::error::{Error, Kind, Result};
use crate::protocol::order::placement::name_in;

/// Where a stream's session lives.
#[expect(clippy::large_enum_variant, reason = "nearly all streams are here, and stay off the heap")]
pub(super) enum StreamLocation {
    Local(Session),
    /// On the writer, and we pass it on.
    Writer(Remote),
}

/// A stream that lives at the writer.
#[derive(Debug, Clone)]
pub(super) struct Remote {
    /// The writer's address.
    pub url: String,
    /// The baton it gave us last.
    pub baton: String,
    /// The session's state after the last response. Writers up to version 0.3.0 do not report it.
    /// It is needed only if the writer fails, so it is parsed then.
    pub state: Option<Box<RawValue>>,
}

/// A client's stream.
pub(in crate::api) struct SqlStream {
    /// Its key, so that a stream does not outlive its database into another of that name.
    database: String,
    principal: Principal,
    pub(super) place: StreamLocation,
    pub(super) texts: StoredSql,
    /// Counts it against its database's share, if it outlives its request.
    claim: Option<Claim>,
}

impl SqlStream {
    /// Updates the caller, which may have lost scopes or renewed its token.
    pub(super) fn renew(&mut self, principal: &Principal) -> Result<()> {
        if self.principal != *principal {
            return Err(expired());
        }
        let rights = principal.rights(name_in(&self.database))?;
        self.set_caller(principal, rights);
        Ok(())
    }

    fn set_caller(&mut self, principal: &Principal, rights: Rights) {
        if let StreamLocation::Local(session) = &mut self.place {
            let (principal, database) = (principal.clone(), name_in(&self.database).to_owned());
            session.set_caller(rights, Arc::new(SqlCaller { principal, database }));
        }
        self.principal = principal.clone();
    }

    pub(super) fn take_headers(&mut self, headers: &HeaderMap) -> Result<()> {
        let fence = headers::fence(headers)?;
        let is_plain = headers::wants_plain_values(headers)?;
        if let StreamLocation::Local(session) = &mut self.place {
            session.set_fence(fence);
            session.set_takes_infinities(is_plain);
        }
        Ok(())
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// A stream at the writer counts as in a transaction, because the writer hands it back afterwards.
    pub(super) fn is_in_transaction(&self) -> bool {
        match &self.place {
            StreamLocation::Local(session) => !session.is_autocommit(),
            StreamLocation::Writer(_) => true,
        }
    }

    /// The state with which a new session can continue this stream, if this node knows it.
    pub(super) fn session_state(&self) -> Option<StreamState> {
        match &self.place {
            StreamLocation::Local(session) => Some(session.remembered()),
            StreamLocation::Writer(remote) => {
                serde_json::from_str(remote.state.as_ref()?.get()).ok()
            }
        }
    }
}

/// How long a request waits for the response before it on its stream.
const RESPONSE_WAIT: Duration = Duration::from_secs(1);

enum Slot {
    InUse,
    /// In use by a running response that has already sent this baton.
    Answering,
    /// With its expiry time.
    Idle(Box<SqlStream>, Instant),
}

#[derive(Default)]
struct StreamTable {
    slots: HashMap<u128, Slot>,
    /// In order of expiry. Entries of streams that were used since are skipped lazily.
    order: VecDeque<(Instant, u128)>,
}

/// All open streams of a node.
pub(in crate::api) struct Streams {
    table: Mutex<StreamTable>,
    /// Signals that a slot was filled.
    filled: Notify,
    idle: Duration,
    max: usize,
    texts: Arc<AtomicUsize>,
    shares: Shares,
}

impl Streams {
    pub fn new(max: usize, idle: Duration) -> Self {
        Streams {
            table: Mutex::default(),
            filled: Notify::new(),
            idle,
            max,
            texts: Arc::default(),
            shares: Shares::default(),
        }
    }

    fn table(&self) -> MutexGuard<'_, StreamTable> {
        self.table.lock().expect("no panic while held")
    }

    /// A new stream of `principal`, not yet in the table.
    pub(super) fn open(&self, database: &Database, principal: &Principal) -> Result<SqlStream> {
        let name = &database.options().name;
        let rights = principal.rights(name)?;
        let mut stream = SqlStream {
            database: database.options().key(),
            principal: principal.clone(),
            place: StreamLocation::Local(database.session()),
            texts: self.texts(),
            claim: None,
        };
        stream.set_caller(principal, rights);
        Ok(stream)
    }

    /// Makes sure that a new stream can be kept. `shared` is how many the databases divide among them, if there are several.
    pub(super) fn make_room(&self, shared: Option<usize>, stream: &mut SqlStream) -> Result<()> {
        let claim = self.shares.claim(Account::of(&stream.database));
        // The table may be full of abandoned streams, so every database can have an eighth, however few are free.
        let is_over_share = shared.is_some_and(|shared| {
            claim.held > shared / 8 && !claim.is_within_share(shared, Priority::Normal)
        });
        stream.claim = Some(claim);
        let evicted = {
            let mut table = self.table();
            if table.slots.len() < self.max && !is_over_share {
                return Ok(());
            }
            table.evict(is_over_share.then_some(stream.database.as_str()))
        };
        evicted.map(drop).ok_or_else(|| {
            let owner = if is_over_share { "database" } else { "node" };
            Error::retry(codes::STREAMS_FULL, format!("all streams of this {owner} are in use"))
                .hint("try again; end transactions quickly, and close streams")
        })
    }

    /// A new stream of `principal` with a place in the table, in use until it is dropped: that of a
    /// WebSocket, whose streams need no baton.
    pub(super) fn enter(
        self: &Arc<Self>,
        shared: Option<usize>,
        database: &Database,
        principal: &Principal,
    ) -> Result<StreamGuard> {
        let mut stream = self.open(database, principal)?;
        self.make_room(shared, &mut stream)?;
        let mut taken = self.reserve();
        taken.stream = Some(Box::new(stream));
        Ok(taken)
    }

    /// Nothing stored yet; counted with what all streams store.
    pub(super) fn texts(&self) -> StoredSql {
        StoredSql::new(self.texts.clone())
    }

    /// Keeps a new stream; returns its baton.
    pub(super) fn keep(&self, stream: Box<SqlStream>) -> String {
        let baton = random();
        self.table().put(baton, stream, Instant::now() + self.idle);
        format!("{baton:032x}")
    }

    /// Reserves a slot and a baton for a stream whose response is still running.
    pub(super) fn reserve(self: &Arc<Self>) -> StreamGuard {
        let key = random();
        self.table().slots.insert(key, Slot::Answering);
        StreamGuard { streams: self.clone(), key, stream: None }
    }

    /// Waits a moment for the response that told `baton`, if it is not over: the Rust and Python SDKs use a
    /// baton as soon as they have the last row, and some leave before.
    pub(super) async fn await_response(&self, baton: Option<&str>) {
        let Some(key) = baton.and_then(parse) else { return };
        let is_answering = || matches!(self.table().slots.get(&key), Some(Slot::Answering));
        if !is_answering() {
            return;
        }
        let over = async {
            loop {
                let filled = self.filled.notified();
                if !is_answering() {
                    return;
                }
                filled.await;
            }
        };
        let _ = tokio::time::timeout(RESPONSE_WAIT, over).await;
    }

    /// Takes the stream that `baton` names for `principal`'s use of the database with the key `database`.
    pub(super) fn take(
        self: &Arc<Self>,
        baton: &str,
        database: &str,
        principal: &Principal,
    ) -> Result<StreamGuard> {
        let rights = principal.rights(name_in(database))?;
        let key = parse(baton).ok_or_else(expired)?;
        let mut table = self.table();
        let slot = table.slots.get_mut(&key).ok_or_else(expired)?;
        match slot {
            Slot::Idle(stream, _)
                if stream.database != database || stream.principal != *principal =>
            {
                return Err(expired());
            }
            Slot::Idle(..) => {}
            Slot::InUse | Slot::Answering => {
                return Err(Error::new(
                    Kind::Conflict,
                    codes::STREAM_BUSY,
                    "another request uses this baton now",
                )
                .hint("wait for its answer: it carries the next baton"));
            }
        }
        let Slot::Idle(mut stream, _) = std::mem::replace(slot, Slot::InUse) else {
            unreachable!()
        };
        // The caller may have lost scopes.
        stream.set_caller(principal, rights);
        Ok(StreamGuard { streams: self.clone(), key, stream: Some(stream) })
    }

    pub(super) fn may_be_in_transaction(&self, baton: &str) -> bool {
        let Some(key) = parse(baton) else { return false };
        match self.table().slots.get(&key) {
            Some(Slot::Idle(stream, _)) => stream.is_in_transaction(),
            Some(Slot::Answering) => true,
            Some(Slot::InUse) | None => false,
        }
    }

    pub fn count(&self) -> usize {
        self.table().slots.len()
    }

    /// Ends what idled too long.
    pub fn expire(&self, now: Instant) {
        // Their sessions are dropped after the table is free again.
        let _expired = self.table().expire(now);
    }

    /// Ends all that are not in use.
    pub fn clear(&self) {
        let _ended = std::mem::take(&mut *self.table());
    }
}

impl StreamTable {
    fn put(&mut self, key: u128, stream: Box<SqlStream>, deadline: Instant) {
        self.slots.insert(key, Slot::Idle(stream, deadline));
        self.order.push_back((deadline, key));
        if self.order.len() > 2 * self.slots.len() + 64 {
            let slots = &self.slots;
            self.order.retain(|place| idle(slots, place).is_some());
        }
    }

    /// The stream that idled longest outside any transaction, of one database or of any.
    fn evict(&mut self, database: Option<&str>) -> Option<Box<SqlStream>> {
        let disposable = |place: &&_| {
            idle(&self.slots, place).is_some_and(|stream| {
                !stream.is_in_transaction() && database.is_none_or(|key| key == stream.database)
            })
        };
        let (_, key) = self.order.iter().find(disposable)?;
        match self.slots.remove(key) {
            Some(Slot::Idle(stream, _)) => Some(stream),
            _ => None,
        }
    }

    fn expire(&mut self, now: Instant) -> Vec<Slot> {
        let mut expired = Vec::new();
        while self.order.front().is_some_and(|(deadline, _)| *deadline <= now) {
            let Some(place) = self.order.pop_front() else { break };
            if idle(&self.slots, &place).is_some() {
                expired.extend(self.slots.remove(&place.1));
            }
        }
        expired
    }
}

/// The stream that idles until `deadline` under `key`; none if it did something since.
fn idle<'a>(
    slots: &'a HashMap<u128, Slot>,
    (deadline, key): &(Instant, u128),
) -> Option<&'a SqlStream> {
    match slots.get(key) {
        Some(Slot::Idle(stream, until)) if until == deadline => Some(stream),
        _ => None,
    }
}

/// What a stream is held by while it is in use.
pub(super) trait StreamHolder: Send + 'static {
    fn stream(&mut self) -> &mut SqlStream;
}

/// A stream in use. Dropping the guard ends the stream.
pub(super) struct StreamGuard {
    streams: Arc<Streams>,
    key: u128,
    stream: Option<Box<SqlStream>>,
}

impl StreamHolder for StreamGuard {
    fn stream(&mut self) -> &mut SqlStream {
        self.stream.as_mut().expect("held until it is given back")
    }
}

impl StreamGuard {
    pub fn peek(&self) -> &SqlStream {
        self.stream.as_ref().expect("held until it is given back")
    }

    /// The stream without its baton, which names nothing any more.
    pub fn into_stream(mut self) -> Box<SqlStream> {
        self.stream.take().expect("held until it is given back")
    }

    /// The baton that it is in use under.
    pub fn baton(&self) -> String {
        format!("{:032x}", self.key)
    }

    /// Gives it back under a new baton.
    pub fn keep(self) -> String {
        let streams = self.streams.clone();
        streams.keep(self.into_stream())
    }

    /// Gives it back under the old baton: nothing of the request has run.
    pub fn restore(mut self) {
        let stream = self.stream.take().expect("held until it is given back");
        self.fill(stream);
    }

    /// Puts a stream into the reserved slot.
    pub fn fill(self, stream: Box<SqlStream>) {
        self.streams.table().put(self.key, stream, Instant::now() + self.streams.idle);
        self.streams.filled.notify_waiters();
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let mut table = self.streams.table();
        if matches!(table.slots.get(&self.key), Some(Slot::InUse | Slot::Answering)) {
            table.slots.remove(&self.key);
        }
    }
}

fn random() -> u128 {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system has randomness");
    u128::from_ne_bytes(bytes)
}

fn parse(baton: &str) -> Option<u128> {
    let plain = baton.len() == 32 && baton.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    plain.then(|| u128::from_str_radix(baton, 16).ok()).flatten()
}

/// The baton names nothing, or nothing of this caller's.
pub(super) fn expired() -> Error {
    Error::invalid(codes::STREAM_EXPIRED, "this baton names no open stream: it expired or was used")
        .hint("begin again without a baton; an open transaction was rolled back")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request that nothing ran of gave its stream back, and the time of the one before still counted.
    #[test]
    fn a_stream_that_was_given_back_idles_anew() {
        let streams = Arc::new(Streams::new(1, Duration::from_secs(10)));
        let principal = Principal::anyone();
        let place = StreamLocation::Writer(Remote {
            url: String::new(),
            baton: String::new(),
            state: None,
        });
        let database = "main".to_owned();
        let stream = SqlStream {
            database,
            principal: principal.clone(),
            place,
            texts: streams.texts(),
            claim: None,
        };
        let baton = streams.keep(Box::new(stream));
        let take = || streams.take(&baton, "main", &principal);
        let last_deadline = || streams.table().order.back().unwrap().0;
        let first = last_deadline();
        take().unwrap().restore();
        streams.expire(first);
        take().expect("it did something since").restore();
        streams.expire(last_deadline());
        assert!(take().is_err(), "it idled");
    }
}
