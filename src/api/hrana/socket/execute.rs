//! One request of one stream: run here, or by the writer.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use hyper::header::HeaderMap;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio_tungstenite::tungstenite::Utf8Bytes;

use super::cursor::Cursor;
use super::message::{Said, response_error, response_error_raw, response_ok};
use crate::api::auth::principal::Principal;
use crate::api::hrana::forward_remaining::{Ran, Rest};
use crate::api::hrana::json::{Json, too_large};
use crate::api::hrana::operation::Ask;
use crate::api::hrana::pipeline::belongs_to_writer;
use crate::api::hrana::relayed::{Relayed, not_ours};
use crate::api::hrana::request::from_json;
use crate::api::hrana::stream::{Holder, Place, Stream, Taken, expired};
use crate::api::http::handler::panicked;
use crate::api::http::reply;
use crate::api::node::Node;
use crate::buffers::Share;
use crate::change::Position;
use crate::engine::{Database, Program, RequestOptions};
use crate::error::{Error, Kind, Result};

/// How long the end of a stream may take at the writer.
const GOODBYE: Duration = Duration::from_secs(1);

/// Who asks, of what, and how: the same for every request until the next `hello`.
#[derive(Clone)]
pub(super) struct Caller {
    pub node: Arc<Node>,
    pub database: Database,
    /// What goes with a forwarded request.
    pub headers: HeaderMap,
    pub options: RequestOptions,
    pub principal: Principal,
}

impl Work {
    /// Lets the writer hear of a stream that lives there.
    pub fn touch(caller: Arc<Caller>) -> Work {
        let (text, texts) = (Utf8Bytes::default(), Vec::new());
        Work { caller, request_id: 0, job: Job::Touch, text, texts, _share: Share::default() }
    }
}

/// What is to be done on a stream.
pub(super) enum Job {
    Ask(Ask),
    OpenCursor(Program),
    FetchCursor(u32),
    CloseCursor,
    CloseStream,
    /// Nothing, but a stream at the writer must not seem to idle.
    Touch,
}

/// A request that waits for its turn.
pub(super) struct Work {
    /// Who asked: a later `hello` changes nothing about it.
    pub caller: Arc<Caller>,
    pub request_id: i32,
    pub job: Job,
    /// The message it came in, for sending it on.
    pub text: Utf8Bytes,
    /// The stored texts that it names.
    pub texts: Vec<(i32, Arc<str>)>,
    /// Its share of the node's buffers.
    pub _share: Share,
}

/// A stream, and what is open on it.
#[derive(Default)]
pub(super) struct Body {
    /// None if it has ended, or while its cursor's batch runs.
    taken: Option<Taken>,
    cursor: Option<Cursor>,
}

/// What went wrong.
enum Failure {
    Error(Error),
    /// As another node wrote it.
    Raw(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Error(error)
    }
}

type Tried<T> = Result<T, Failure>;

/// What a pipeline's other answers hold.
#[derive(Deserialize)]
struct Refused<'a> {
    #[serde(borrow)]
    error: &'a RawValue,
}

/// A request that has run.
pub(super) struct Turned {
    /// Which stream's.
    pub key: u64,
    /// The stream.
    pub body: Body,
    /// Bytes of its message.
    pub bytes: usize,
    /// Whether a client asked for it.
    pub asked: bool,
}

/// Does `work` on the stream `key`, and gives the answer.
pub(super) async fn turn(start: Start) -> (Turned, Bytes) {
    let (key, mut body, work) = start;
    let (id, bytes) = (work.request_id, work.text.len());
    let asked = !matches!(work.job, Job::Touch);
    let run = AssertUnwindSafe(body.run(work)).catch_unwind();
    let answer = match run.await {
        Ok(Ok(answer)) => answer,
        Ok(Err(Failure::Error(error))) => response_error(id, &error),
        Ok(Err(Failure::Raw(error))) => response_error_raw(id, &error),
        Err(_) => {
            body = Body::default();
            response_error(id, &panicked())
        }
    };
    (Turned { key, body, bytes, asked }, answer)
}

impl Body {
    /// A stream that was just opened.
    pub fn new(taken: Taken) -> Body {
        Body { taken: Some(taken), ..Body::default() }
    }

    /// Whether it holds what others wait for: a transaction, a snapshot.
    pub fn holds(&self) -> bool {
        let in_transaction = |taken: &Taken| match &taken.look().place {
            Place::Here(session) => !session.is_autocommit(),
            // From there it comes back when its transaction ends.
            Place::Writer(_) => true,
        };
        self.cursor.is_some() || self.taken.as_ref().is_some_and(in_transaction)
    }

    /// Whether it lives at the writer.
    pub fn is_remote(&self) -> bool {
        matches!(&self.taken, Some(taken) if matches!(taken.look().place, Place::Writer(_)))
    }

    /// The stream with what the caller may do now.
    fn stream_of(&mut self, caller: &Caller) -> Result<&mut Stream, Error> {
        let stream = self.stream()?;
        stream.renew(&caller.principal)?;
        Ok(stream)
    }

    fn stream(&mut self) -> Result<&mut Stream, Error> {
        if self.cursor.is_some() {
            return Err(cursor_open());
        }
        self.taken.as_mut().map(Taken::stream).ok_or_else(expired)
    }

    async fn run(&mut self, work: Work) -> Tried<Bytes> {
        let Work { caller, request_id, job, text, texts, _share } = work;
        let caller = &*caller;
        let limit = caller.database.options().limits.response_bytes;
        let mut out = response_ok(request_id, limit, &caller.node.limits.buffers);
        let mut receipt = None;
        let request = Forwarded { text: &text, texts };
        match job {
            Job::Ask(ask) => self.ask(caller, ask, &request, &mut out, &mut receipt).await?,
            Job::OpenCursor(program) => {
                self.open_cursor(caller, program, &request, &mut receipt).await?;
                out.raw(r#"{"type":"open_cursor"}"#);
            }
            Job::FetchCursor(most) => self.fetch_cursor(caller, most, &mut out).await?,
            Job::CloseCursor => {
                self.close_cursor().await;
                out.raw(r#"{"type":"close_cursor"}"#);
            }
            Job::CloseStream => {
                self.end(caller).await;
                out.raw(r#"{"type":"close_stream"}"#);
            }
            Job::Touch => self.touch(caller).await?,
        }
        out.raw("}");
        Ok(out.finish(receipt.is_some())?)
    }

    async fn ask(
        &mut self,
        caller: &Caller,
        ask: Ask,
        request: &Forwarded<'_>,
        out: &mut Json,
        receipt: &mut Option<Position>,
    ) -> Tried<()> {
        let mark = out.bytes.len();
        let stream = self.stream_of(caller)?;
        if !belongs_to_writer(&caller.database, &caller.options, stream)
            && let Place::Here(session) = &mut stream.place
        {
            match ask.run(session, &caller.options, out, receipt).await {
                Err(error) if error.code() == "NOT_WRITER" => out.bytes.truncate(mark),
                ran if out.is_full() && ran.is_ok() => return Err(too_large(out.limit).into()),
                ran => return Ok(ran?),
            }
        }
        let results = self.forward(caller, request, request.raw()?, receipt).await?;
        let [result, ..] = &from_json::<Vec<Relayed<'_>>>(&results)?[..] else {
            return Err(not_ours("it is empty").into());
        };
        out.raw(result.outcome()?.map_err(|error| Failure::Raw(error.to_owned()))?);
        Ok(())
    }

    async fn open_cursor(
        &mut self,
        caller: &Caller,
        program: Program,
        request: &Forwarded<'_>,
        receipt: &mut Option<Position>,
    ) -> Tried<()> {
        let stream = self.stream_of(caller)?;
        let elsewhere = belongs_to_writer(&caller.database, &caller.options, stream);
        if !elsewhere && let Some(taken) = self.taken.take() {
            (self.cursor, self.taken) = Cursor::begin(caller, taken, program).await;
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
        self.cursor = Some(Cursor::relayed(caller, lines)?);
        Ok(())
    }

    async fn fetch_cursor(&mut self, caller: &Caller, most: u32, out: &mut Json) -> Tried<()> {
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

    /// Has the writer run `wanted` on this stream, and forget the texts that it names: with them the stream would
    /// stay there. Gives the results, as a list of JSON.
    async fn forward(
        &mut self,
        caller: &Caller,
        request: &Forwarded<'_>,
        wanted: &str,
        receipt: &mut Option<Position>,
    ) -> Tried<Vec<u8>> {
        let close = |(id, _): &(i32, _)| format!(r#"{{"type":"close_sql","sql_id":{id}}}"#);
        let forget: Vec<String> = request.texts.iter().map(close).collect();
        let mut requests = vec![wanted];
        requests.extend(forget.iter().map(String::as_str));
        self.rest(caller, request.texts.clone(), requests, receipt).await
    }

    /// Sends `requests` to the writer. A stream that it does not have any more has ended here, too.
    async fn rest(
        &mut self,
        caller: &Caller,
        texts: Vec<(i32, Arc<str>)>,
        requests: Vec<&str>,
        receipt: &mut Option<Position>,
    ) -> Tried<Vec<u8>> {
        let rest = Rest {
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
            Ok(Ran::Done(seen)) => {
                *receipt = seen.or(*receipt);
                results.raw("]");
                Ok(results.bytes)
            }
            Ok(Ran::Refused(response)) => {
                if response.status() == hyper::StatusCode::NOT_FOUND {
                    *self = Body::default();
                }
                Err(refusal(response.body()))
            }
            Err(error) => {
                if error.kind() == Kind::Unknown {
                    *self = Body::default();
                }
                Err(error.into())
            }
        }
    }

    async fn touch(&mut self, caller: &Caller) -> Tried<()> {
        let ask = vec![r#"{"type":"get_autocommit"}"#];
        self.rest(caller, Vec::new(), ask, &mut None).await.map(drop)
    }

    /// Ends it, at the writer too: a transaction there need not wait until it idled long enough.
    pub async fn end(&mut self, caller: &Caller) {
        self.close_cursor().await;
        if self.is_remote() {
            let mut receipt = None;
            let close = self.rest(caller, Vec::new(), vec![r#"{"type":"close"}"#], &mut receipt);
            let _ = tokio::time::timeout(GOODBYE, close).await;
        }
        *self = Body::default();
    }
}

pub(super) fn cursor_open() -> Error {
    Error::invalid("CURSOR_OPEN", "a cursor of this stream is open")
        .hint("close it first, or use another stream")
}

fn cursor_ended() -> Error {
    Error::invalid("CURSOR_UNKNOWN", "this cursor could not be opened, or its stream has ended")
        .hint("open another one")
}

fn refusal(body: &reply::Body) -> Failure {
    let reply::Body::Full(Some(bytes)) = body else { return not_ours("it is empty").into() };
    match serde_json::from_slice::<Refused<'_>>(bytes) {
        Ok(refused) => Failure::Raw(refused.error.get().to_owned()),
        Err(error) => not_ours(&error.to_string()).into(),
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
    /// As it came.
    fn raw(&self) -> Result<&'a str, Error> {
        Ok(Said::parse(self.text)?.raw())
    }

    /// The batch of a cursor, as a request of its own.
    fn as_batch(&self) -> Result<String, Error> {
        let cursor: RawBatch<'_> = from_json(self.raw()?.as_bytes())?;
        Ok(format!(r#"{{"type":"batch","batch":{}}}"#, cursor.batch.get()))
    }
}

/// A request whose turn it is: of which stream, what it is, and the request.
pub(super) type Start = (u64, Body, Work);
