//! The conversation over one WebSocket.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hyper::header::{AUTHORIZATION, HeaderMap};
use tokio_tungstenite::tungstenite::Utf8Bytes;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

use super::execute::{Body, Caller, Job, Start, Turned, Work, turn};
use super::message::{Kind, Said, Version, hello, response_error, response_ok};
use super::queues::Lanes;
use super::transport::{Farewell, Heard, Wire};
use crate::api::auth::guard::TRUST;
use crate::api::hrana::operation::Ask;
use crate::api::hrana::program::{Texts, batch, missing};
use crate::api::hrana::request::{Request, Text, Verb};
use crate::api::http::connection::{Busy, Connection, Stage};
use crate::api::node::Node;
use crate::buffers::{Buffers, Share};
use crate::engine::RequestOptions;
use crate::error::{Error, Kind as Class, Result};

/// A client that was not heard of for so long is asked whether it is there; after twice as long it is not.
const PING: Duration = Duration::from_secs(30);
/// How often streams are looked after that hold something.
const LOOK: Duration = Duration::from_millis(500);
/// How long a client may take until it has said a good `hello`.
const UNKNOWN: Duration = Duration::from_secs(10);
/// How long a client may take to say goodbye.
const GOODBYE: Duration = Duration::from_secs(2);

/// One connection's conversation.
pub(super) struct Talk {
    pub wire: Wire,
    pub version: Version,
    pub node: Arc<Node>,
    /// The database's name in the path, if it has one there.
    pub name: Option<String>,
    /// What came with the upgrade: the headers that go with what is forwarded, and what they say.
    pub headers: HeaderMap,
    pub options: RequestOptions,
    /// The token that was shown.
    pub token: Option<String>,
    /// Who asks; nobody before a good `hello`.
    pub caller: Option<Arc<Caller>>,
    pub connection: Arc<Connection>,
    pub texts: Texts,
    pub state: State,
}

/// What is under way.
pub(super) struct State {
    lanes: Lanes,
    running: FuturesUnordered<BoxFuture<'static, (Turned, Bytes)>>,
    busy: Option<Busy>,
    greeted: bool,
    heard: Instant,
    /// When the client was asked whether it is there, if it has said nothing since.
    pinged: Option<Instant>,
    /// When streams were last looked after.
    looked: Instant,
    draining: bool,
    /// The last words, if the connection does not end with the node.
    farewell: Option<Farewell>,
    /// When it was last found out who asks; since when nobody knows, if nobody does.
    identified: Instant,
}

impl Default for State {
    fn default() -> Self {
        State {
            lanes: Lanes::default(),
            running: FuturesUnordered::new(),
            busy: None,
            greeted: false,
            heard: Instant::now(),
            pinged: None,
            looked: Instant::now(),
            draining: false,
            farewell: None,
            identified: Instant::now(),
        }
    }
}

/// It goes on, or it is over: with these words, or without any if nobody listens.
type Next<T = ()> = Result<T, Option<Farewell>>;

impl Talk {
    /// Speaks until the end.
    pub async fn run(mut self) {
        let Err(farewell) = self.speak().await;
        let State { lanes, .. } = self.state;
        if let Some(caller) = &self.caller {
            let end = |mut body: Body| async move { body.end(caller).await };
            join_all(lanes.into_bodies().map(end)).await;
        }
        if let Some(farewell) = farewell {
            let _ = tokio::time::timeout(GOODBYE, self.wire.close(farewell)).await;
        }
    }

    async fn speak(&mut self) -> Next<std::convert::Infallible> {
        self.look_at_stage()?;
        loop {
            self.look()?;
            self.mark();
            if self.connection.called().now_or_never().is_some() {
                self.called()?;
            }
            while let Some(Some(turned)) = self.state.running.next().now_or_never() {
                self.answered(turned);
            }
            if self.listens()
                && let Some(heard) = self.wire.hear().now_or_never()
            {
                self.hear(heard)?;
                continue;
            }
            if self.wire.is_unflushed() {
                self.flush().await?;
            }
            if self.state.draining && self.state.lanes.is_done() {
                return Err(Some(self.state.farewell.take().unwrap_or_else(away)));
            }
            self.wait().await?;
        }
    }

    /// Waits until something happens.
    async fn wait(&mut self) -> Next {
        let (listens, next_look) = (self.listens(), self.next_look());
        tokio::select! {
            biased;
            () = self.connection.called() => self.called(),
            Some(turned) = self.state.running.next() => {
                self.answered(turned);
                Ok(())
            }
            heard = self.wire.hear(), if listens => self.hear(heard),
            () = tokio::time::sleep_until(next_look.into()) => match listens {
                true => self.ask_for_life(Instant::now()),
                false => Ok(()),
            },
        }
    }

    /// When to look again whatever happens until then: what others do must not put it off.
    fn next_look(&self) -> Instant {
        let State { lanes, looked, .. } = &self.state;
        match lanes.is_quiet() && self.caller.is_some() && self.listens() {
            true => self.silent_since() + PING,
            false => *looked + LOOK,
        }
    }

    fn silent_since(&self) -> Instant {
        self.state.pinged.unwrap_or(self.state.heard)
    }

    /// Whether more may come in.
    fn listens(&self) -> bool {
        let State { lanes, draining, .. } = &self.state;
        !draining && lanes.has_room(self.node.limits.body)
    }

    /// Tells the others whether this connection could go.
    fn mark(&mut self) {
        match (self.state.lanes.is_busy(), &self.state.busy) {
            (true, None) => self.state.busy = Some(self.connection.busy()),
            (false, Some(_)) => self.state.busy = None,
            _ => {}
        }
    }

    fn called(&mut self) -> Next {
        self.look_at_stage()?;
        match self.state.draining || !self.node.connections.gives_way(&self.connection) {
            true => Ok(()),
            false => Err(Some(Farewell::new(
                CloseCode::Again,
                "CONNECTIONS_FULL: an idle connection made room for another",
            ))),
        }
    }

    fn look_at_stage(&mut self) -> Next {
        match *self.node.stage.borrow() {
            Stage::Serving => {}
            Stage::Draining => self.state.draining = true,
            Stage::Ended => return Err(Some(away())),
        }
        Ok(())
    }

    /// Sends what is to be said, unless the end comes first.
    async fn flush(&mut self) -> Next {
        loop {
            let next_look = self.state.looked + LOOK;
            tokio::select! {
                biased;
                flushed = self.wire.flush() => return flushed.map_err(|()| None),
                () = self.connection.called() => self.called()?,
                () = tokio::time::sleep_until(next_look.into()) => self.look()?,
            }
        }
    }

    /// Looks after streams, and whether it is known who asks, unless it did so a moment ago.
    fn look(&mut self) -> Next {
        let now = Instant::now();
        if now.duration_since(self.state.looked) < LOOK {
            return Ok(());
        }
        self.state.looked = now;
        let idle = self.node.limits.stream_idle;
        let quiet = self.state.lanes.expire(idle, now);
        if let Some(caller) = self.caller.clone() {
            for key in quiet {
                let start = self.state.lanes.push(key, Work::touch(caller.clone()));
                self.start(start);
            }
        }
        let patience = self.node.limits.head_timeout.min(UNKNOWN);
        if self.caller.is_none() && now.duration_since(self.state.identified) >= patience {
            let why = "AUTH_REQUIRED: no good hello came in time";
            return Err(Some(Farewell::new(CloseCode::Policy, why)));
        }
        Ok(())
    }

    /// Asks a client that was silent whether it is there; the end, if it was asked.
    fn ask_for_life(&mut self, now: Instant) -> Next {
        if now.duration_since(self.silent_since()) < PING {
            return Ok(());
        }
        if self.state.pinged.replace(now).is_some() {
            return Err(None);
        }
        self.wire.ping();
        Ok(())
    }

    fn answered(&mut self, (turned, answer): (Turned, Bytes)) {
        if turned.asked {
            self.wire.say(answer);
        }
        let start = self.state.lanes.done(turned, Instant::now());
        self.start(start);
    }

    fn start(&mut self, start: Option<Start>) {
        if let Some(start) = start {
            self.state.running.push(turn(start).boxed());
        }
    }

    fn hear(&mut self, heard: Heard) -> Next {
        (self.state.heard, self.state.pinged) = (Instant::now(), None);
        let (text, share) = match heard {
            Heard::Text(text, share) => (text, share),
            Heard::Life => return Ok(()),
            Heard::End(farewell) => return Err(farewell),
        };
        let said = Said::parse(&text).map_err(|error| {
            let reason = format!("{}: {}", error.code(), error.message());
            Some(Farewell::new(CloseCode::Protocol, reason))
        })?;
        if said.kind == Kind::Hello {
            let greeted = self.hello(said.jwt.as_ref());
            self.wire.say(hello(&greeted));
            if let Err(error) = greeted {
                // As the protocol has it: the connection ends when what was asked before is answered.
                let why = format!("{}: {}", error.code(), error.message());
                self.state.draining = true;
                self.state.farewell = Some(Farewell::new(CloseCode::Policy, why));
            }
        } else if let Err(error) = self.request(&said, &text, share) {
            self.wire.say(response_error(said.request_id, &error));
        }
        Ok(())
    }

    fn hello(&mut self, jwt: Option<&Text<'_>>) -> Result<()> {
        if std::mem::replace(&mut self.state.greeted, true) {
            self.version.has_second_hello()?;
        }
        // Without one, the token of the upgrade still counts.
        if let Some(jwt) = jwt {
            self.token = Some(jwt.0.trim().to_owned());
        }
        self.caller = None;
        self.identify()
    }

    /// Finds out who asks, and whether they may ask anything of this database.
    pub fn identify(&mut self) -> Result<()> {
        let principal = self.node.guard.login(self.token.as_deref(), self.connection.peer)?;
        let database = self.node.named_for_sql(self.name.as_deref(), &principal)?.clone();
        let mut headers = self.headers.clone();
        if let Some(shown) = principal.authorization() {
            headers.insert(AUTHORIZATION, shown.clone());
        }
        let (node, options) = (self.node.clone(), self.options.clone());
        self.caller = Some(Arc::new(Caller { node, database, headers, options, principal }));
        self.state.identified = Instant::now();
        self.wire.trust(self.node.limits.body);
        Ok(())
    }

    /// The caller, whose token may have been revoked since it was shown, or be over.
    fn caller(&mut self) -> Result<&Arc<Caller>> {
        if self.caller.is_some() && self.state.identified.elapsed() >= TRUST {
            let again = self.identify();
            if again.is_err() {
                (self.caller, self.state.identified) = (None, Instant::now());
            }
            again?;
        }
        self.caller.as_ref().ok_or_else(unknown)
    }

    fn request(&mut self, said: &Said<'_>, text: &Utf8Bytes, share: Share) -> Result<()> {
        let caller = self.caller()?.clone();
        let request = said.request()?;
        self.version.has(request.verb)?;
        let id = said.request_id;
        match request.verb {
            Verb::OpenStream => self.open_stream(id, &request),
            Verb::StoreSql | Verb::CloseSql => {
                let mut out = response_ok(id, usize::MAX, &Buffers::default());
                self.texts.keep(&request, &mut out)?;
                self.wire.say(out.raw("}").bytes.split_off(0).into());
                Ok(())
            }
            _ => {
                let texts = self.named(&request);
                let (key, job) = self.job(request)?;
                let text = text.clone();
                let work = Work { caller, request_id: id, job, text, texts, _share: share };
                let start = self.state.lanes.push(key, work);
                self.start(start);
                Ok(())
            }
        }
    }

    fn open_stream(&mut self, id: i32, request: &Request<'_>) -> Result<()> {
        let stream = request.stream_id.ok_or_else(|| missing("stream_id"))?;
        self.state.lanes.admits(stream)?;
        let Caller { node, database, principal, .. } = &**self.caller()?;
        let taken = node.streams.enter(database, principal)?;
        self.state.lanes.open(stream, taken, Instant::now());
        let mut out = response_ok(id, usize::MAX, &Buffers::default());
        out.raw(r#"{"type":"open_stream"}}"#);
        self.wire.say(out.bytes.into());
        Ok(())
    }

    /// What a request wants, and of which stream. Stored texts are those of now, whatever the client does with
    /// them before its turn comes.
    fn job(&mut self, request: Request<'_>) -> Result<(u64, Job)> {
        let lanes = &mut self.state.lanes;
        let stream = || request.stream_id.ok_or_else(|| missing("stream_id"));
        let cursor = || request.cursor_id.ok_or_else(|| missing("cursor_id"));
        Ok(match request.verb {
            Verb::CloseStream => (lanes.close(stream()?)?, Job::CloseStream),
            Verb::FetchCursor => {
                let most = request.max_count.ok_or_else(|| missing("max_count"))?;
                (lanes.cursor(cursor()?)?, Job::FetchCursor(most))
            }
            Verb::CloseCursor => (lanes.close_cursor(cursor()?)?, Job::CloseCursor),
            Verb::OpenCursor => {
                let (key, id) = (lanes.stream(stream()?)?, cursor()?);
                let program = batch(request.batch, &self.texts)?;
                lanes.open_cursor(id, key)?;
                (key, Job::OpenCursor(program))
            }
            _ => (lanes.stream(stream()?)?, Job::Ask(Ask::of(request, &self.texts)?)),
        })
    }

    /// The stored texts that a request names.
    fn named(&self, request: &Request<'_>) -> Vec<(i32, Arc<str>)> {
        let steps = request.batch.iter().flat_map(|batch| &batch.steps).map(|step| &step.stmt);
        let statements = request.stmt.iter().chain(steps).filter_map(|stmt| stmt.sql_id);
        let mut ids: Vec<i32> = statements.chain(request.sql_id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| Some((id, self.texts.get(id)?))).collect()
    }
}

/// The error of a request that came before it was clear whose it is.
fn unknown() -> Error {
    Error::new(Class::Forbidden, "AUTH_REQUIRED", "a good `hello` comes first")
        .hint("send {\"type\": \"hello\", \"jwt\": TOKEN}")
}

/// The end of the server.
fn away() -> Farewell {
    Farewell::new(CloseCode::Away, "CLOSING: this node is shutting down")
}
