//! Streams that outlive their request.
//!
//! ```text
//!   request ──take(baton)──▶ in use ──keep──▶ idle under a new baton ──10 s──▶ parked; a transaction is lost
//!                              │  ╰──restore: nothing ran; the old baton stays good
//!                              ╰─ dropped (the caller went away): ended, rolled back
//! ```
//!
//! A cursor's response names its baton in the first line. The stream returns under it after the last row, or when the
//! client disconnects; a request that uses the baton slightly too early waits.
//!
//! A [`baton`] is another one after every request, so that an overheard one is soon worthless; it is good only for the
//! caller and the database it was given for. Most pipelines close their stream themselves and never come here. A stream
//! that has nothing to lose is *resumed* from its baton if this node does not have it, as after a restart.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hyper::HeaderMap;
use serde_json::value::RawValue;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Database, RequestOptions, Resumption, Rights, Role, Session, StreamState};
use syncline_protocol::order::placement::name_in;
use tokio::sync::Notify;

use super::baton::{self, Audience, Turn, key_of, random_key};
use super::program::StoredSql;
use super::stream_table::{Slot, StreamTable};
use crate::auth::principal::{Principal, SqlCaller};
use crate::http::headers;
use crate::http::limits::HttpLimits;
use crate::http::shares::{Account, Claim, Priority, Shares};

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
    /// The session's state after the last response, if it is known. It is needed only if the writer fails, so it is
    /// parsed then.
    pub state: Option<Box<RawValue>>,
    /// Whether the writer has said that no transaction is open.
    pub is_autocommit: bool,
}

/// What a stream keeps while it is idle for long. A [`Session`] would keep its database from being closed.
pub(super) enum Parked {
    Local(Box<StreamState>),
    /// Its transaction was rolled back, and its client has yet to end it.
    Lost(Box<StreamState>),
    Writer(Remote),
}

/// A client's stream.
pub(crate) struct SqlStream<Place = StreamLocation> {
    /// Its key, so that a stream does not outlive its database into another of that name.
    pub(super) database: String,
    principal: Principal,
    pub(super) place: Place,
    pub(super) texts: StoredSql,
    /// Counts it against its database's share, if it outlives its request.
    claim: Option<Claim>,
    /// That of its latest long baton.
    turn: Option<Turn>,
    /// It was asked to read after a receipt. A client may count on that without naming the receipt again.
    has_waited_for_receipt: bool,
}

impl<Place> SqlStream<Place> {
    /// Returns the stream at its new place, and its old place.
    pub(super) fn moved<New>(self, to: New) -> (Box<SqlStream<New>>, Place) {
        let SqlStream { database, principal, place, texts, claim, turn, has_waited_for_receipt } =
            self;
        let moved = SqlStream {
            database,
            principal,
            place: to,
            texts,
            claim,
            turn,
            has_waited_for_receipt,
        };
        (Box::new(moved), place)
    }

    fn belongs_to(&self, database: &str, principal: &Principal) -> bool {
        self.database == database && self.principal == *principal
    }
}

impl SqlStream<Parked> {
    fn wake(self, database: &Database) -> Result<Box<SqlStream>> {
        let mut session = database.session();
        let place = match &self.place {
            Parked::Writer(remote) => StreamLocation::Writer(remote.clone()),
            Parked::Local(state) => {
                session.recall(state).map(|()| StreamLocation::Local(session))?
            }
            Parked::Lost(state) => {
                session.replace_lost(state, true).map(|()| StreamLocation::Local(session))?
            }
        };
        Ok(self.moved(place).0)
    }
}

impl SqlStream {
    /// What it keeps if it is idle for long. None if this node does not know its settings.
    pub(super) fn parked(&self) -> Option<Parked> {
        match &self.place {
            _ if !self.is_known_autocommit() => Some(Parked::Lost(Box::new(self.session_state()?))),
            StreamLocation::Writer(remote) => Some(Parked::Writer(remote.clone())),
            StreamLocation::Local(session) => Some(Parked::Local(Box::new(session.remembered()))),
        }
    }

    pub(super) fn is_known_autocommit(&self) -> bool {
        match &self.place {
            StreamLocation::Local(session) => session.is_autocommit(),
            StreamLocation::Writer(remote) => remote.is_autocommit,
        }
    }

    pub(super) fn note_options(&mut self, options: &RequestOptions) {
        self.has_waited_for_receipt |= options.read.after.is_some();
    }

    /// What its next baton tells a node that does not have the stream, if anything.
    pub(super) fn next_turn(&mut self) -> Option<NextTurn> {
        if !self.is_known_autocommit() {
            return Some(NextTurn::InTransaction);
        }

        let StreamLocation::Local(session) = &self.place else { return None };
        let state = session
            .resumption()
            .filter(|_| self.texts.is_empty() && !self.has_waited_for_receipt)?;
        let turn = self.turn.get_or_insert_with(|| Turn { stream: random_key() as u64, number: 0 });
        turn.number += 1;
        Some(NextTurn::Resumable { turn: *turn, state, principal: self.principal.clone() })
    }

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

    /// Continues here after the session at the writer was lost. Fails if the writer has not reported the settings.
    pub(super) fn replace_lost(
        &mut self,
        database: &Database,
        is_in_transaction: bool,
    ) -> Result<()> {
        let state = self.session_state().ok_or_else(expired)?;
        let mut session = database.session();
        session.replace_lost(&state, is_in_transaction)?;
        self.place = StreamLocation::Local(session);
        self.renew(&self.principal.clone())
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

pub(super) enum NextTurn {
    Resumable { turn: Turn, state: Resumption, principal: Principal },
    InTransaction,
}

/// How long a request waits for the response before it on its stream.
const RESPONSE_WAIT: Duration = Duration::from_secs(1);

/// All open streams of a node.
pub(crate) struct Streams {
    table: Mutex<StreamTable>,
    /// Signals that a slot was filled.
    filled: Notify,
    idle: Duration,
    /// Whether the settings of streams outlast `idle`, and streams without any outlast this process.
    keeps_sessions: bool,
    /// How long a resumed stream waits for this copy to get its last write.
    receipt_wait: Duration,
    max: usize,
    texts: Arc<AtomicUsize>,
    shares: Shares,
}

impl Streams {
    pub fn new(limits: &HttpLimits) -> Self {
        Streams {
            table: Mutex::default(),
            filled: Notify::new(),
            idle: limits.stream_idle,
            keeps_sessions: !limits.has_explicit_stream_idle(),
            receipt_wait: limits.forward_wait,
            max: limits.streams,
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
            turn: None,
            has_waited_for_receipt: false,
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
            if table.len() < self.max && !is_over_share {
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

    /// Keeps a stream; returns its baton.
    pub(super) fn keep(&self, mut stream: Box<SqlStream>, database: &Database) -> String {
        let key = random_key();
        let baton = self.baton(key, stream.next_turn(), database);
        self.table().put(key, stream, Instant::now() + self.idle);
        baton
    }

    fn baton(&self, key: u128, next: Option<NextTurn>, database: &Database) -> String {
        match next {
            Some(NextTurn::InTransaction) => baton::in_transaction(key),
            Some(NextTurn::Resumable { turn, state, principal }) if self.keeps_sessions => {
                baton::long(key, turn, state, Audience { database, principal: &principal })
            }
            Some(NextTurn::Resumable { .. }) | None => baton::short(key),
        }
    }

    /// Reserves a slot and a baton for a stream whose response is still running.
    pub(super) fn reserve(self: &Arc<Self>) -> StreamGuard {
        let key = random_key();
        self.table().slots.insert(key, Slot::Answering);
        StreamGuard { streams: self.clone(), key, turn: None, stream: None }
    }

    /// Waits a moment for the response that told `baton`, if it is not over: the Rust and Python SDKs use a
    /// baton as soon as they have the last row, and some leave before.
    pub(super) async fn await_response(&self, baton: &str) {
        let Some(key) = key_of(baton) else { return };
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

    /// Takes the stream that `baton` names, or resumes it. `shared` is that of [`make_room`](Self::make_room).
    pub(super) async fn take(
        self: &Arc<Self>,
        baton: &str,
        audience: Audience<'_>,
        shared: Option<usize>,
    ) -> Result<StreamGuard> {
        let rights = audience.principal.rights(&audience.database.options().name)?;
        let key = key_of(baton).ok_or_else(expired)?;
        let long =
            baton::is_long(baton).then(|| baton::parse_long(baton, audience).ok_or_else(expired));
        let long = long.transpose()?;
        let turn = long.map(|(turn, _)| turn);
        if let Some(mut stream) = self.take_from_table(key, turn, audience)? {
            // The caller may have lost scopes.
            stream.set_caller(audience.principal, rights);
            return Ok(StreamGuard { streams: self.clone(), key, turn, stream: Some(stream) });
        }
        let (turn, state) = long.filter(|_| self.keeps_sessions).ok_or_else(expired)?;
        Box::pin(self.resume(key, turn, state, audience, shared)).await
    }

    /// None if the table has no such key, and does not know the turn as used.
    fn take_from_table(
        &self,
        key: u128,
        turn: Option<Turn>,
        Audience { database, principal }: Audience<'_>,
    ) -> Result<Option<Box<SqlStream>>> {
        let owner = database.options().key();
        let mut table = self.table();
        if turn.is_some_and(|turn| table.used.contains(turn)) {
            return Err(expired());
        }
        let Some(slot) = table.slots.get_mut(&key) else { return Ok(None) };
        let belongs = match slot {
            Slot::Idle(stream, _) => stream.belongs_to(&owner, principal),
            Slot::Parked(stream, _) => stream.belongs_to(&owner, principal),
            Slot::InUse | Slot::Answering => return Err(busy()),
        };
        if !belongs {
            return Err(expired());
        }
        match std::mem::replace(slot, Slot::InUse) {
            Slot::Idle(stream, _) => Ok(Some(stream)),
            Slot::Parked(stream, _) => {
                stream.wake(database).map(Some).inspect_err(|_| drop(table.slots.remove(&key)))
            }
            Slot::InUse | Slot::Answering => unreachable!("it was idle"),
        }
    }

    async fn resume(
        self: &Arc<Self>,
        key: u128,
        turn: Turn,
        state: Resumption,
        Audience { database, principal }: Audience<'_>,
        shared: Option<usize>,
    ) -> Result<StreamGuard> {
        if let Some(receipt) = state.receipt {
            match database.reached(receipt, self.receipt_wait).await {
                Ok(()) => {}
                // Until this copy has the write, the stream reads at the writer.
                Err(error) if error.code() == codes::BEHIND && database.role() != Role::Writer => {}
                Err(error) if error.code() == codes::BEHIND => return Err(error),
                // The session must not go on as if its last write were there.
                Err(_) => return Err(expired()),
            }
        }
        let mut stream = self.open(database, principal)?;
        self.make_room(shared, &mut stream)?;
        let StreamLocation::Local(session) = &mut stream.place else { unreachable!("it is new") };
        session.resume(state);
        stream.turn = Some(turn);

        // Another request may have come with the same baton meanwhile.
        let mut table = self.table();
        if table.used.contains(turn) {
            return Err(expired());
        }
        if table.slots.contains_key(&key) {
            return Err(busy());
        }
        table.slots.insert(key, Slot::InUse);
        Ok(StreamGuard {
            streams: self.clone(),
            key,
            turn: Some(turn),
            stream: Some(Box::new(stream)),
        })
    }

    pub(super) fn may_be_in_transaction(&self, baton: &str) -> bool {
        let Some(key) = key_of(baton) else { return false };
        match self.table().slots.get(&key) {
            Some(Slot::Idle(stream, _)) => stream.is_in_transaction(),
            Some(Slot::Answering) => true,
            Some(Slot::InUse | Slot::Parked(..)) | None => false,
        }
    }

    pub fn count(&self) -> usize {
        self.table().len()
    }

    /// Ends or parks what idled too long.
    pub fn expire(&self, now: Instant) {
        // Their sessions are dropped after the table is free again.
        let _expired = self.table().expire(now, self.keeps_sessions);
    }

    /// Ends all that are not in use.
    pub fn clear(&self) {
        let _ended = std::mem::take(&mut *self.table());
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
    /// That of a long baton, which is used up unless the stream is restored.
    turn: Option<Turn>,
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

    /// The baton of a reserved slot. `next` must hold for the stream that will fill it.
    pub fn baton(&self, next: Option<NextTurn>, database: &Database) -> String {
        self.streams.baton(self.key, next, database)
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
            if let Some(turn) = self.turn {
                table.used.insert(turn);
            }
        }
    }
}

fn busy() -> Error {
    Error::new(Kind::Conflict, codes::STREAM_BUSY, "another request uses this baton now")
        .hint("wait for its answer: it carries the next baton")
}

/// The baton names nothing, or nothing of this caller's.
pub(super) fn expired() -> Error {
    Error::invalid(codes::STREAM_EXPIRED, "this baton names no open stream: it expired or was used")
        .hint("begin again without a baton; what the stream had not committed was rolled back")
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::net::block_on;
    use syncline_engine::DatabaseOptions;

    fn with_database(test: impl FnOnce(Audience<'_>)) {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(DatabaseOptions::writer(dir.path().join("a.db"))).unwrap();
        test(Audience { database: &database, principal: &Principal::anyone() });
        database.close();
    }

    fn keep_new(streams: &Streams, audience: Audience<'_>) -> String {
        let stream = streams.open(audience.database, audience.principal).unwrap();
        streams.keep(Box::new(stream), audience.database)
    }

    /// A request that nothing ran of gave its stream back, and the time of the one before still counted.
    #[test]
    fn a_stream_that_was_given_back_idles_anew() {
        with_database(|audience| {
            let limits = HttpLimits { explicit_stream_idle: true, ..HttpLimits::default() };
            let streams = Arc::new(Streams::new(&limits));
            let baton = keep_new(&streams, audience);
            let take = || block_on(streams.take(&baton, audience, None));
            let first = Instant::now() + limits.stream_idle;
            take().unwrap().restore();
            streams.expire(first);
            take().expect("it did something since").restore();
            streams.expire(Instant::now() + limits.stream_idle);
            assert!(take().is_err(), "it idled");
        });
    }

    #[test]
    fn a_parked_stream_keeps_its_settings_until_its_room_is_needed() {
        with_database(|audience| {
            let streams =
                Arc::new(Streams::new(&HttpLimits { streams: 1, ..HttpLimits::default() }));
            let mut stream = streams.open(audience.database, audience.principal).unwrap();
            let StreamLocation::Local(session) = &mut stream.place else { panic!() };
            block_on(session.sequence("PRAGMA query_only = ON", &Default::default())).unwrap();
            let state = stream.session_state();
            let baton = streams.keep(Box::new(stream), audience.database);
            let take = || {
                streams.expire(Instant::now() + Duration::from_secs(86_400));
                block_on(streams.take(&baton, audience, None))
            };
            let taken = take().unwrap();
            assert_eq!(taken.peek().session_state(), state);
            taken.restore();

            streams.expire(Instant::now() + Duration::from_secs(86_400));
            let mut other = streams.open(audience.database, audience.principal).unwrap();
            streams.make_room(None, &mut other).unwrap();
            assert_eq!(take().err().unwrap().code(), codes::STREAM_EXPIRED);
        });
    }

    #[test]
    fn no_altered_baton_is_resumed() {
        with_database(|audience| {
            let baton = keep_new(&Streams::new(&HttpLimits::default()), audience);
            let streams = Arc::new(Streams::new(&HttpLimits::default()));
            let is_taken = |baton: &str| block_on(streams.take(baton, audience, None)).is_ok();
            for at in 0..baton.len() {
                let mut altered = baton.clone();
                altered.replace_range(at..=at, if &baton[at..=at] == "1" { "0" } else { "1" });
                assert!(!is_taken(&altered) && !is_taken(&baton[..at]), "{altered}");
            }
            assert!(is_taken(&baton));
            assert!(!is_taken(&baton), "it is used");
        });
    }
}
