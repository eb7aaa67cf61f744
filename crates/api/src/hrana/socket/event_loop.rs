//! The event loop of one WebSocket.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hyper::header::{AUTHORIZATION, HeaderMap};
use syncline_base::buffers::{Buffers, Share};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Database, RequestOptions};
use tokio_tungstenite::tungstenite::Utf8Bytes;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

use super::execute::{
    Completed, QueuedRequest, SocketCaller, Start, StreamAction, StreamState, execute,
};
use super::message::{
    ClientMessage, HranaVersion, MessageType, hello, response_error, response_ok,
};
use super::placed;
use super::queues::StreamQueues;
use super::transport::{CloseReason, Received, Transport};
use crate::auth::guard::REAUTHORIZE_EVERY;
use crate::hrana::operation::Operation;
use crate::hrana::program::{StoredSql, batch, missing};
use crate::hrana::request::{Request, RequestType, Text};
use crate::hrana::surrogates::repaired;
use crate::http::connection::{Busy, ClientConnection, ServerStage};
use crate::http::headers::VALUES;
use crate::http::shares::{Account, Priority};
use crate::node::Node;

/// A client that is silent for this long is pinged; after twice as long it is dropped.
const PING: Duration = Duration::from_secs(30);
const MAINTAIN_EVERY: Duration = Duration::from_millis(500);
/// How long a client may take to authenticate.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the closing handshake may take.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct EventLoop {
    pub transport: Transport,
    pub version: HranaVersion,
    pub node: Arc<Node>,
    /// The database's name in the path, if it has one there.
    pub name: Option<String>,
    /// The upgrade's headers, which go with forwarded requests.
    pub headers: HeaderMap,
    pub options: RequestOptions,
    pub token: Option<String>,
    /// `None` until the client has authenticated.
    pub caller: Option<Arc<SocketCaller>>,
    /// The copy that it uses, if its database is a placed one.
    pub placed: Option<Database>,
    pub connection: Arc<ClientConnection>,
    pub texts: StoredSql,
    pub state: LoopState,
}

pub(super) struct LoopState {
    queues: StreamQueues,
    running: FuturesUnordered<BoxFuture<'static, (Completed, Option<Bytes>)>>,
    busy: Option<Busy>,
    greeted: bool,
    received: Instant,
    /// When the unanswered ping was sent.
    pinged: Option<Instant>,
    maintained: Instant,
    draining: bool,
    /// Why the connection drains, unless the node is shutting down.
    close_reason: Option<CloseReason>,
    /// When the token was last checked, or since when the client is unauthenticated.
    identified: Instant,
}

impl Default for LoopState {
    fn default() -> Self {
        LoopState {
            queues: StreamQueues::default(),
            running: FuturesUnordered::new(),
            busy: None,
            greeted: false,
            received: Instant::now(),
            pinged: None,
            maintained: Instant::now(),
            draining: false,
            close_reason: None,
            identified: Instant::now(),
        }
    }
}

/// An error closes the connection: with a reason, or without one if the client is gone.
pub(super) type Next<T = ()> = Result<T, Option<CloseReason>>;

impl EventLoop {
    pub async fn run(mut self) {
        let Err(close_reason) = self.serve().await;
        let LoopState { queues, running, .. } = self.state;
        // This stops their reads, and withdraws their waiting writes.
        drop(running);
        if let Some(caller) = &self.caller {
            let end = |mut body: StreamState| async move { body.end(caller).await };
            join_all(queues.into_streams().map(end)).await;
        }
        if let Some(close_reason) = close_reason {
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.transport.close(close_reason)).await;
        }
    }

    async fn serve(&mut self) -> Next<std::convert::Infallible> {
        self.check_stage()?;
        loop {
            self.maintain()?;
            self.update_busy();
            if self.connection.notified().now_or_never().is_some() {
                self.notified()?;
            }
            while self.transport.has_room()
                && let Some(Some(completed)) = self.state.running.next().now_or_never()
            {
                self.answered(completed);
            }
            if self.can_receive()
                && let Some(received) = self.transport.receive().now_or_never()
            {
                self.receive(received).await?;
                continue;
            }
            self.update_busy();
            if self.transport.is_unflushed() {
                self.flush().await?;
            }
            if self.state.draining && self.state.queues.is_done() {
                return Err(Some(self.state.close_reason.take().unwrap_or_else(shutting_down)));
            }
            self.wait().await?;
        }
    }

    /// Waits until something happens.
    async fn wait(&mut self) -> Next {
        let (can_receive, next_maintenance) = (self.can_receive(), self.next_maintenance());
        tokio::select! {
            biased;
            () = self.connection.notified() => self.notified(),
            Some(completed) = self.state.running.next() => {
                self.answered(completed);
                Ok(())
            }
            received = self.transport.receive(), if can_receive => self.receive(received).await,
            () = tokio::time::sleep_until(next_maintenance.into()) => match can_receive {
                true => self.ping_if_silent(Instant::now()),
                false => Ok(()),
            },
        }
    }

    /// An absolute deadline, so that traffic cannot postpone it.
    fn next_maintenance(&self) -> Instant {
        let LoopState { queues, maintained, running, .. } = &self.state;
        match queues.is_quiet() && running.is_empty() && self.caller.is_some() && self.can_receive()
        {
            true => self.silent_since() + PING,
            false => *maintained + MAINTAIN_EVERY,
        }
    }

    fn silent_since(&self) -> Instant {
        self.state.pinged.unwrap_or(self.state.received)
    }

    fn can_receive(&self) -> bool {
        let LoopState { queues, draining, .. } = &self.state;
        !draining && self.transport.has_room() && queues.has_room(self.node.limits.body)
    }

    /// Marks the connection as busy or as evictable.
    fn update_busy(&mut self) {
        match (self.state.queues.is_busy(), &self.state.busy) {
            (true, None) => self.state.busy = Some(self.connection.busy()),
            (false, Some(_)) => self.state.busy = None,
            _ => {}
        }
    }

    /// A refusal closes the connection. The client may have sent a whole transaction, whose other statements must not run.
    fn claim_connection(&mut self, database: &str) -> Result<()> {
        if self.state.busy.is_some() {
            return Ok(());
        }
        self.state.busy = Some(self.connection.busy());
        let claimed = self.node.claim_connection(database, Priority::Normal, &self.connection);
        if let Err(error) = &claimed {
            self.state.draining = true;
            self.state.close_reason = Some(CloseReason::of(error));
        }
        claimed
    }

    fn notified(&mut self) -> Next {
        self.check_stage()?;
        match self.state.draining || !self.node.connections.must_close(&self.connection) {
            true => Ok(()),
            false => Err(Some(CloseReason::new(
                CloseCode::Again,
                "CONNECTIONS_FULL: an idle connection made room for another",
            ))),
        }
    }

    fn check_stage(&mut self) -> Next {
        match *self.node.stage.borrow() {
            ServerStage::Serving => {}
            ServerStage::Draining => self.state.draining = true,
            ServerStage::Ended => return Err(Some(shutting_down())),
        }
        Ok(())
    }

    /// Sends the queued messages, while maintenance and shutdown go on.
    async fn flush(&mut self) -> Next {
        loop {
            let next_maintenance = self.state.maintained + MAINTAIN_EVERY;
            tokio::select! {
                biased;
                flushed = self.transport.flush() => return flushed.map_err(|()| None),
                () = self.connection.notified() => self.notified()?,
                () = tokio::time::sleep_until(next_maintenance.into()) => self.maintain()?,
            }
        }
    }

    /// Ends the requests of a revoked token, expires idle streams and enforces the `hello` timeout, at most every [`MAINTAIN_EVERY`].
    fn maintain(&mut self) -> Next {
        let now = Instant::now();
        if now.duration_since(self.state.maintained) < MAINTAIN_EVERY {
            return Ok(());
        }
        self.state.maintained = now;
        let is_due = now.duration_since(self.state.identified) >= REAUTHORIZE_EVERY;
        if is_due && !self.state.running.is_empty() {
            self.caller().map_err(|error| {
                let why = format!("{}: {}", error.code(), error.message());
                Some(CloseReason::new(CloseCode::Policy, why))
            })?;
        }
        let idle = self.node.limits.stream_idle;
        let quiet = self.state.queues.expire(idle, now);
        if let Some(caller) = self.caller.clone() {
            for key in quiet {
                let start = self.state.queues.push(key, QueuedRequest::touch(caller.clone()));
                self.start(start);
            }
        }
        let timeout = self.node.limits.head_timeout.min(HELLO_TIMEOUT);
        if self.caller.is_none() && now.duration_since(self.state.identified) >= timeout {
            let why = "AUTH_REQUIRED: no valid hello came in time";
            return Err(Some(CloseReason::new(CloseCode::Policy, why)));
        }
        Ok(())
    }

    /// Pings a silent client, and closes the connection if the last ping went unanswered.
    fn ping_if_silent(&mut self, now: Instant) -> Next {
        if now.duration_since(self.silent_since()) < PING {
            return Ok(());
        }
        if self.state.pinged.replace(now).is_some() {
            return Err(None);
        }
        self.transport.ping();
        Ok(())
    }

    fn answered(&mut self, (completed, answer): (Completed, Option<Bytes>)) {
        match answer {
            Some(answer) if completed.asked => self.transport.send(answer),
            Some(_) => {}
            None => {
                let why = "STREAM_EXPIRED: a stream cannot continue after its transaction failed; connect again";
                self.state.draining = true;
                self.state.close_reason = Some(CloseReason::new(CloseCode::Again, why));
            }
        }
        let start = self.state.queues.done(completed, Instant::now());
        self.start(start);
    }

    fn start(&mut self, start: Option<Start>) {
        if let Some(start) = start {
            self.state.running.push(execute(start).boxed());
        }
    }

    pub async fn receive(&mut self, received: Received) -> Next {
        (self.state.received, self.state.pinged) = (Instant::now(), None);
        let (text, share) = match received {
            Received::Text(text, share) => (text, share),
            Received::Keepalive => return Ok(()),
            Received::End(close_reason) => return Err(close_reason),
        };
        let text = match repaired(text.as_bytes()) {
            Some(json) => String::from_utf8(json).expect("only ASCII was replaced").into(),
            None => text,
        };
        if let Some(copy) = &self.placed {
            Box::pin(placed::ensure_serves(&self.node, copy)).await?;
        }
        let message = ClientMessage::parse(&text).map_err(|error| {
            let reason = format!("{}: {}", error.code(), error.message());
            Some(CloseReason::new(CloseCode::Protocol, reason))
        })?;
        if message.kind == MessageType::Hello {
            let greeted = self.hello(message.jwt.as_ref());
            self.transport.send(hello(&greeted));
            if let Err(error) = greeted {
                // As the protocol has it: the connection ends when what was asked before is answered.
                let why = format!("{}: {}", error.code(), error.message());
                self.state.draining = true;
                self.state.close_reason = Some(CloseReason::new(CloseCode::Policy, why));
            }
        } else if let Err(error) = self.request(&message, &text, share) {
            self.transport.send(response_error(message.request_id, &error));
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

    /// Authenticates the client, and checks that it may use this database.
    pub fn identify(&mut self) -> Result<()> {
        let principal = self.node.guard.login(self.token.as_deref(), self.connection.peer)?;
        let database = match &self.placed {
            Some(copy) => principal.rights(&copy.options().name).map(|_| copy.clone())?,
            None => {
                self.node.database_for_sql(self.name.as_deref(), &principal, &self.headers)?.clone()
            }
        };
        self.node.connections.assign(&self.connection, Account::of(&database.options().name));
        let mut headers = self.headers.clone();
        // A WebSocket has only the protocol's typed values.
        headers.remove(VALUES);
        if let Some(shown) = principal.authorization() {
            headers.insert(AUTHORIZATION, shown.clone());
        }
        let (node, options) = (self.node.clone(), self.options.clone());
        let caller =
            SocketCaller { node, database, headers, options, principal, version: self.version };
        self.caller = Some(Arc::new(caller));
        self.state.identified = Instant::now();
        self.transport.trust(self.node.limits.body);
        Ok(())
    }

    /// The caller, reauthenticated if due: its token may have been revoked or have expired.
    fn caller(&mut self) -> Result<&Arc<SocketCaller>> {
        if self.caller.is_some() && self.state.identified.elapsed() >= REAUTHORIZE_EVERY {
            let again = self.identify();
            if again.is_err() {
                (self.caller, self.state.identified) = (None, Instant::now());
            }
            again?;
        }
        self.caller.as_ref().ok_or_else(hello_required)
    }

    fn request(
        &mut self,
        message: &ClientMessage<'_>,
        text: &Utf8Bytes,
        share: Share,
    ) -> Result<()> {
        let caller = self.caller()?.clone();
        let request = message.request()?;
        self.version.has(request.verb)?;
        self.node.connections.count_request(&self.connection);
        self.claim_connection(&caller.database.options().name)?;
        let id = message.request_id;
        match request.verb {
            RequestType::OpenStream => self.open_stream(id, &request),
            RequestType::StoreSql | RequestType::CloseSql => {
                let mut out = response_ok(id, usize::MAX, &Buffers::default());
                self.texts.keep(&request, &mut out)?;
                self.transport.send(out.raw("}").bytes.split_off(0).into());
                Ok(())
            }
            _ => {
                let texts = self.named(&request);
                let (key, job) = self.job(request)?;
                let text = text.clone();
                let work =
                    QueuedRequest { caller, request_id: id, job, text, texts, _share: share };
                let start = self.state.queues.push(key, work);
                self.start(start);
                Ok(())
            }
        }
    }

    fn open_stream(&mut self, id: i32, request: &Request<'_>) -> Result<()> {
        let stream = request.stream_id.ok_or_else(|| missing("stream_id"))?;
        self.state.queues.admits(stream)?;
        let SocketCaller { node, database, principal, .. } = &**self.caller()?;
        let taken = node.streams.enter(node.shared_streams(), database, principal)?;
        self.state.queues.open(stream, taken, Instant::now());
        let mut out = response_ok(id, usize::MAX, &Buffers::default());
        out.raw(r#"{"type":"open_stream"}}"#);
        self.transport.send(out.bytes.into());
        Ok(())
    }

    /// A request's stream and action. Stored SQL is resolved now, since the client may change it before the request
    /// runs.
    fn job(&mut self, request: Request<'_>) -> Result<(u64, StreamAction)> {
        let queues = &mut self.state.queues;
        let stream = || request.stream_id.ok_or_else(|| missing("stream_id"));
        let cursor = || request.cursor_id.ok_or_else(|| missing("cursor_id"));
        Ok(match request.verb {
            RequestType::CloseStream => (queues.close(stream()?)?, StreamAction::CloseStream),
            RequestType::FetchCursor => {
                let most = request.max_count.ok_or_else(|| missing("max_count"))?;
                (queues.cursor(cursor()?)?, StreamAction::FetchCursor(most))
            }
            RequestType::CloseCursor => {
                (queues.close_cursor(cursor()?)?, StreamAction::CloseCursor)
            }
            RequestType::OpenCursor => {
                let (key, id) = (queues.stream(stream()?)?, cursor()?);
                let program = batch(request.batch, &self.texts)?;
                queues.open_cursor(id, key)?;
                (key, StreamAction::OpenCursor(program))
            }
            _ => (
                queues.stream(stream()?)?,
                StreamAction::Operation(Operation::of(request, &self.texts)?),
            ),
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

fn hello_required() -> Error {
    Error::new(Kind::Forbidden, codes::AUTH_REQUIRED, "the first message must be a valid `hello`")
        .hint("send {\"type\": \"hello\", \"jwt\": TOKEN}")
}

pub(super) fn shutting_down() -> CloseReason {
    CloseReason::new(CloseCode::Away, "CLOSING: this node is shutting down")
}
