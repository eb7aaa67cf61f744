//! One request of one stream: run here, or by the writer.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use hyper::header::HeaderMap;
use serde::Deserialize;
use serde_json::value::RawValue;
use syncline_base::buffers::Share;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Database, Program, RequestOptions};
use tokio_tungstenite::tungstenite::Utf8Bytes;

use super::cursor::SocketCursor;
use super::message::{
    ClientMessage, HranaVersion, response_error, response_error_raw, response_ok,
};
use super::recovery::{LostSession, RequestControl};
use crate::auth::principal::Principal;
use crate::hrana::forward_remaining::{ForwardOutcome, RemainingRequests};
use crate::hrana::json::{Json, too_large};
use crate::hrana::operation::Operation;
use crate::hrana::pipeline::belongs_to_writer;
use crate::hrana::relayed::{Relayed, malformed_response};
use crate::hrana::request::from_json;
use crate::hrana::stream::{SqlStream, StreamGuard, StreamHolder, StreamLocation, expired};
use crate::http::handler::panicked;
use crate::http::reply;
use crate::node::Node;

/// How long the end of a stream may take at the writer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The caller and its options, shared by all requests until the next `hello`.
#[derive(Clone)]
pub(super) struct SocketCaller {
    pub node: Arc<Node>,
    pub database: Database,
    /// What goes with a forwarded request.
    pub headers: HeaderMap,
    pub options: RequestOptions,
    pub principal: Principal,
    pub version: HranaVersion,
}

impl QueuedRequest {
    /// A keepalive for a stream at the writer.
    pub fn touch(caller: Arc<SocketCaller>) -> QueuedRequest {
        let (text, texts) = (Utf8Bytes::default(), Vec::new());
        QueuedRequest {
            caller,
            request_id: 0,
            job: StreamAction::Touch,
            text,
            texts,
            _share: Share::default(),
        }
    }

    fn duplicate(&self) -> QueuedRequest {
        QueuedRequest {
            caller: self.caller.clone(),
            request_id: self.request_id,
            job: self.job.clone(),
            text: self.text.clone(),
            texts: self.texts.clone(),
            _share: Share::default(),
        }
    }
}

#[derive(Clone)]
pub(super) enum StreamAction {
    Operation(Operation),
    OpenCursor(Program),
    FetchCursor(u32),
    CloseCursor,
    CloseStream,
    /// Nothing, but a stream at the writer must not seem to idle.
    Touch,
}

pub(super) struct QueuedRequest {
    /// A later `hello` does not change it.
    pub caller: Arc<SocketCaller>,
    pub request_id: i32,
    pub job: StreamAction,
    /// The message it came in, for sending it on.
    pub text: Utf8Bytes,
    /// The stored texts that it names.
    pub texts: Vec<(i32, Arc<str>)>,
    pub _share: Share,
}

/// A stream, and what is open on it.
#[derive(Default)]
pub(super) struct StreamState {
    /// None if it has ended or lost its session, or while its cursor's batch runs.
    taken: Option<StreamGuard>,
    cursor: Option<SocketCursor>,
    /// What the stream recovers from if it has neither a session nor a cursor.
    lost: Option<Box<LostSession>>,
    /// The stream is in a transaction that its client may consider ended. See [`Self::run_request`].
    is_abandoned: bool,
}

pub(super) enum RequestFailure {
    Error(Error),
    /// As another node wrote it.
    Raw(String),
    /// The stream cannot continue. The request has written nothing, and gets no response.
    CloseSocket,
}

impl From<Error> for RequestFailure {
    fn from(error: Error) -> RequestFailure {
        RequestFailure::Error(error)
    }
}

pub(super) type RequestResult<T> = Result<T, RequestFailure>;

#[derive(Deserialize)]
struct ErrorBody<'a> {
    #[serde(borrow)]
    error: &'a RawValue,
}

/// A request that has run.
pub(super) struct Completed {
    pub key: u64,
    pub state: StreamState,
    /// Bytes of its message.
    pub bytes: usize,
    /// False for a keepalive.
    pub asked: bool,
}

/// Runs a request and returns its response, or `None` if the socket must close.
pub(super) async fn execute(start: Start) -> (Completed, Option<Bytes>) {
    let (key, mut state, work) = start;
    let (id, bytes) = (work.request_id, work.text.len());
    let asked = !matches!(work.job, StreamAction::Touch);
    let run = AssertUnwindSafe(state.run_request(work)).catch_unwind();
    let answer = match run.await {
        Ok(Ok(answer)) => Some(answer),
        Ok(Err(RequestFailure::Error(error))) => Some(response_error(id, &error)),
        Ok(Err(RequestFailure::Raw(error))) => Some(response_error_raw(id, &error)),
        Ok(Err(RequestFailure::CloseSocket)) => None,
        Err(_) => {
            state = StreamState::default();
            Some(response_error(id, &panicked()))
        }
    };
    (Completed { key, state, bytes, asked }, answer)
}

impl StreamState {
    pub fn new(taken: StreamGuard) -> StreamState {
        StreamState { taken: Some(taken), ..StreamState::default() }
    }

    /// Whether it holds what others wait for: a transaction, a snapshot.
    pub fn holds(&self) -> bool {
        self.cursor.is_some()
            || self.taken.as_ref().is_some_and(|taken| taken.peek().is_in_transaction())
    }

    /// Drops the session with its transaction and cursor, and keeps what the stream needs to recover.
    pub fn lose_session(&mut self) {
        self.cursor = None;
        if let Some(taken) = self.taken.take() {
            self.lost = Some(Box::new(LostSession::of(taken.peek())));
        }
    }

    fn has_session(&self) -> bool {
        self.taken.is_some() || self.cursor.is_some()
    }

    fn is_in_lost_transaction(&self) -> bool {
        !self.has_session() && self.lost.as_ref().is_some_and(|lost| lost.in_transaction)
    }

    /// Whether it lives at the writer.
    pub fn is_remote(&self) -> bool {
        matches!(&self.taken, Some(taken) if matches!(taken.peek().place, StreamLocation::Writer(_)))
    }

    /// The stream, with the caller's current rights.
    fn stream_of(&mut self, caller: &SocketCaller) -> Result<&mut SqlStream, Error> {
        let stream = self.stream()?;
        stream.renew(&caller.principal)?;
        stream.take_headers(&caller.headers)?;
        Ok(stream)
    }

    fn stream(&mut self) -> Result<&mut SqlStream, Error> {
        if self.cursor.is_some() {
            return Err(cursor_open());
        }
        self.taken.as_mut().map(StreamGuard::stream).ok_or_else(expired)
    }

    /// Runs a request, unless it would join a transaction that its client has abandoned.
    ///
    /// After a failed BEGIN, COMMIT or ROLLBACK, Go's client returns the connection to its pool and sends nothing. If the
    /// stream is still in a transaction, the next user's writes would fail for ever, or succeed and never commit. They
    /// cannot be told from the rest of the transaction, so the socket closes, and the pool repeats them on another one.
    /// This applies only to `hrana1`, which that client speaks. Other clients keep SQLite's rules.
    async fn run_request(&mut self, work: QueuedRequest) -> RequestResult<Bytes> {
        let Some(control) = RequestControl::of(&work.job) else { return self.run(work).await };
        let caller = work.caller.clone();
        let was_abandoned = self.is_abandoned;
        if was_abandoned && !control.begins && !control.is_commit_or_rollback() {
            Box::pin(self.end(&caller)).await;
            return Err(RequestFailure::CloseSocket);
        }
        let result = self.run_or_recover(work, &control).await;
        if result.is_ok() {
            self.is_abandoned = false;
            return result;
        }
        if !self.has_session()
            && let Some(lost) = &mut self.lost
            && lost.belongs_to(&caller)
        {
            lost.request_failed(&control);
        }
        if caller.version != HranaVersion::Hrana1 {
            return result;
        }
        if control.is_commit_or_rollback() {
            self.is_abandoned = self.holds();
        } else if control.begins && was_abandoned && self.holds() {
            // A COMMIT that was sent behind this BEGIN must not commit the abandoned transaction.
            Box::pin(self.end(&caller)).await;
            return Err(RequestFailure::CloseSocket);
        } else if control.begins {
            self.is_abandoned = self.is_in_lost_transaction();
        }
        result
    }

    async fn run_or_recover(
        &mut self,
        work: QueuedRequest,
        control: &RequestControl,
    ) -> RequestResult<Bytes> {
        if !self.has_session() {
            let lost = self.lost.as_ref().ok_or(RequestFailure::CloseSocket)?;
            self.taken = Some(lost.revive(&work.caller, control)?);
        }
        let needs_no_writer = control.is_rollback() || control.only_nests;
        let duplicate = (needs_no_writer && self.is_remote()).then(|| work.duplicate());
        let result = self.run(work).await;
        match (result, duplicate) {
            (Err(failure), Some(work)) => {
                Box::pin(self.run_without_writer(work, control, failure)).await
            }
            (result, _) => result,
        }
    }

    /// Repeats a failed request that succeeds in a lost transaction, if the session was lost. A ROLLBACK gives the
    /// session up, because nothing can commit a transaction whose baton is forgotten.
    async fn run_without_writer(
        &mut self,
        work: QueuedRequest,
        control: &RequestControl,
        failure: RequestFailure,
    ) -> RequestResult<Bytes> {
        if control.is_rollback() && self.is_remote() && self.stream_of(&work.caller).is_ok() {
            self.lose_session();
        }
        match &self.lost {
            Some(lost) if !self.has_session() => {
                self.taken = Some(lost.revive(&work.caller, control)?);
                self.run(work).await
            }
            _ => Err(failure),
        }
    }

    async fn run(&mut self, work: QueuedRequest) -> RequestResult<Bytes> {
        let QueuedRequest { caller, request_id, job, text, texts, _share } = work;
        let caller = &*caller;
        let limit = caller.database.options().limits.response_bytes;
        let mut out = response_ok(request_id, limit, &caller.node.limits.buffers);
        let mut receipt = None;
        let request = Forwarded { text: &text, texts };
        match job {
            StreamAction::Operation(ask) => {
                self.ask(caller, ask, &request, &mut out, &mut receipt).await?
            }
            StreamAction::OpenCursor(program) => {
                self.open_cursor(caller, program, &request, &mut receipt).await?;
                out.raw(r#"{"type":"open_cursor"}"#);
            }
            StreamAction::FetchCursor(most) => self.fetch_cursor(caller, most, &mut out).await?,
            StreamAction::CloseCursor => {
                self.close_cursor().await;
                out.raw(r#"{"type":"close_cursor"}"#);
            }
            StreamAction::CloseStream => {
                self.end(caller).await;
                out.raw(r#"{"type":"close_stream"}"#);
            }
            StreamAction::Touch => self.touch(caller).await?,
        }
        out.raw("}");
        Ok(out.finish(receipt.is_some())?)
    }

    async fn ask(
        &mut self,
        caller: &SocketCaller,
        ask: Operation,
        request: &Forwarded<'_>,
        out: &mut Json,
        receipt: &mut Option<Position>,
    ) -> RequestResult<()> {
        let mark = out.bytes.len();
        let stream = self.stream_of(caller)?;
        if !belongs_to_writer(&caller.database, &caller.options, stream)
            && let StreamLocation::Local(session) = &mut stream.place
        {
            match ask.run(session, &caller.options, out, receipt).await {
                Err(error) if error.code() == codes::NOT_WRITER => out.bytes.truncate(mark),
                ran if out.is_full() && ran.is_ok() => return Err(too_large(out.limit).into()),
                ran => return Ok(ran?),
            }
        }
        let results = self.forward(caller, request, request.raw()?, receipt).await?;
        let [result, ..] = &from_json::<Vec<Relayed<'_>>>(&results)?[..] else {
            return Err(malformed_response("it is empty").into());
        };
        out.raw(result.outcome()?.map_err(|error| RequestFailure::Raw(error.to_owned()))?);
        Ok(())
    }

    async fn open_cursor(
        &mut self,
        caller: &SocketCaller,
        program: Program,
        request: &Forwarded<'_>,
        receipt: &mut Option<Position>,
    ) -> RequestResult<()> {
        let stream = self.stream_of(caller)?;
        let elsewhere = belongs_to_writer(&caller.database, &caller.options, stream);
        if !elsewhere && let Some(taken) = self.taken.take() {
            self.lost = Some(Box::new(LostSession::during_cursor(taken.peek(), &program)));
            (self.cursor, self.taken) = SocketCursor::begin(caller, taken, program).await;
            if self.cursor.is_some() {
                return Ok(());
            }
        }
        let batch = request.as_batch()?;
        let results = self.forward(caller, request, &batch, receipt).await?;
        let mut lines = Json::counted(&caller.node.limits.buffers);
        if let Some(result) = from_json::<Vec<Relayed<'_>>>(&results)?.first() {
            result.lines(&mut lines)?;
        }
        self.cursor = Some(SocketCursor::relayed(caller, lines)?);
        Ok(())
    }

    async fn fetch_cursor(
        &mut self,
        caller: &SocketCaller,
        most: u32,
        out: &mut Json,
    ) -> RequestResult<()> {
        let Some(cursor) = &mut self.cursor else { return Err(cursor_ended().into()) };
        let back = cursor.fetch(caller, most, out).await;
        if back.is_some() {
            self.taken = back;
        }
        Ok(())
    }

    async fn close_cursor(&mut self) {
        let Some(cursor) = self.cursor.take() else { return };
        let back = cursor.close().await;
        if back.is_some() {
            self.taken = back;
        }
    }

    /// Runs `wanted` at the writer, then closes the stored SQL that it names, which would pin the stream there.
    /// Returns the results as a JSON array.
    async fn forward(
        &mut self,
        caller: &SocketCaller,
        request: &Forwarded<'_>,
        wanted: &str,
        receipt: &mut Option<Position>,
    ) -> RequestResult<Vec<u8>> {
        let close = |(id, _): &(i32, _)| format!(r#"{{"type":"close_sql","sql_id":{id}}}"#);
        let forget: Vec<String> = request.texts.iter().map(close).collect();
        let mut requests = vec![wanted];
        requests.extend(forget.iter().map(String::as_str));
        self.send_to_writer(caller, request.texts.clone(), requests, receipt).await
    }

    /// Sends `requests` to the writer. The session is lost if the writer no longer has it, or its response is lost.
    async fn send_to_writer(
        &mut self,
        caller: &SocketCaller,
        texts: Vec<(i32, Arc<str>)>,
        requests: Vec<&str>,
        receipt: &mut Option<Position>,
    ) -> RequestResult<Vec<u8>> {
        let rest = RemainingRequests {
            node: &caller.node,
            database: &caller.database,
            headers: &caller.headers,
            texts,
            requests,
            timeout: caller.options.timeout,
        };
        let mut results = Json::default();
        results.raw("[");
        let ran = rest.run(self.stream()?, &mut results).await;
        match ran {
            Ok(ForwardOutcome::Done(seen, _)) => {
                *receipt = seen.or(*receipt);
                results.raw("]");
                Ok(results.bytes)
            }
            Ok(ForwardOutcome::Refused(response)) => Err(refusal(response.body())),
            Ok(ForwardOutcome::Lost(error)) => {
                self.lose_session();
                Err(error.into())
            }
            Err(error) => {
                if error.kind() == Kind::Unknown {
                    self.lose_session();
                }
                Err(error.into())
            }
        }
    }

    async fn touch(&mut self, caller: &SocketCaller) -> RequestResult<()> {
        let ask = vec![r#"{"type":"get_autocommit"}"#];
        self.send_to_writer(caller, Vec::new(), ask, &mut None).await.map(drop)
    }

    /// Ends it, at the writer too: a transaction there need not wait until it idled long enough.
    pub async fn end(&mut self, caller: &SocketCaller) {
        self.close_cursor().await;
        if self.is_remote() {
            let mut receipt = None;
            let close =
                self.send_to_writer(caller, Vec::new(), vec![r#"{"type":"close"}"#], &mut receipt);
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, close).await;
        }
        *self = StreamState::default();
    }
}

pub(super) fn cursor_open() -> Error {
    Error::invalid(codes::CURSOR_OPEN, "a cursor of this stream is open")
        .hint("close it first, or use another stream")
}

fn cursor_ended() -> Error {
    Error::invalid(
        codes::CURSOR_UNKNOWN,
        "this cursor could not be opened, or its stream has ended",
    )
    .hint("open another one")
}

fn refusal(body: &reply::Body) -> RequestFailure {
    let reply::Body::Full(Some(bytes)) = body else {
        return malformed_response("it is empty").into();
    };
    match serde_json::from_slice::<ErrorBody<'_>>(bytes) {
        Ok(refused) => RequestFailure::Raw(refused.error.get().to_owned()),
        Err(error) => malformed_response(&error.to_string()).into(),
    }
}

/// A request for the writer.
struct Forwarded<'a> {
    text: &'a str,
    texts: Vec<(i32, Arc<str>)>,
}

#[derive(Deserialize)]
struct RawBatch<'a> {
    #[serde(borrow)]
    batch: &'a RawValue,
}

impl<'a> Forwarded<'a> {
    fn raw(&self) -> Result<&'a str, Error> {
        Ok(ClientMessage::parse(self.text)?.raw())
    }

    /// The batch of a cursor, as a request of its own.
    fn as_batch(&self) -> Result<String, Error> {
        let cursor: RawBatch<'_> = from_json(self.raw()?.as_bytes())?;
        Ok(format!(r#"{{"type":"batch","batch":{}}}"#, cursor.batch.get()))
    }
}

/// A request that may run now, with its stream's key and state.
pub(super) type Start = (u64, StreamState, QueuedRequest);
