//! Running a pipeline.

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Database, RequestOptions, Role, Session, StreamState};

use super::base_url::base_url;
use super::baton::Audience;
use super::forward_remaining::{ForwardOutcome, RemainingRequests};
use super::json::{Json, too_large};
use super::lost;
use super::operation::Operation;
use super::request::{Pipeline, RawPipeline, Request, RequestType, Text, from_json, parse};
use super::stream::{SqlStream, StreamGuard, StreamHolder, StreamLocation};
use super::surrogates::read_sql;
use crate::auth::principal::Principal;
use crate::http::connection::ClientConnection;
use crate::http::handler::ApiRequest;
use crate::http::headers::{
    self, ACKNOWLEDGED, FORWARDED, POSITION, RECEIPT, set_position, set_stale,
};
use crate::http::reply::{self, ApiResult, Response};
use crate::http::shares::Priority;
use crate::node::Node;
use crate::replicate::ensure_leads;

/// Answers `POST …/pipeline`.
pub(crate) async fn answer(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let ApiRequest { head, body, principal, connection } = call;
    let body = read_sql(node, &head.headers, body).await?;
    ensure_within_share(node, database, &connection, &body.bytes)?;
    Box::pin(run(node, database, &head, &body.bytes, &principal)).await
}

/// An open transaction may exceed its database's share, because the requests that fill the share may be waiting for it.
pub(super) fn ensure_within_share(
    node: &Node,
    database: &Database,
    connection: &ClientConnection,
    body: &[u8],
) -> Result<()> {
    #[derive(serde::Deserialize)]
    struct Continued {
        baton: String,
    }
    let name = &database.options().name;
    node.claim_connection(name, Priority::Normal, connection).or_else(|refusal| {
        match serde_json::from_slice(body) {
            Ok(Continued { baton }) if node.streams.may_be_in_transaction(&baton) => {
                node.claim_connection(name, Priority::Unblocking, connection)
            }
            _ => Err(refusal),
        }
    })
}

/// Runs the pipeline in `body`.
pub(super) async fn run(
    node: &Node,
    database: &Database,
    head: &Parts,
    body: &[u8],
    principal: &Principal,
) -> ApiResult {
    let options = headers::options(&head.headers)?;
    let is_plain = headers::wants_plain_values(&head.headers)?;
    let pipeline = parse(body)?;
    one_write_for_each_key(&pipeline, &options)?;
    let closes = pipeline.requests.last().is_some_and(|last| last.verb == RequestType::Close);
    let baton = pipeline.baton.as_ref().map_or("", |baton| &*baton.0);
    node.streams.await_response(baton).await;
    let mut out = Json::limited(database.options().limits.response_bytes, &node.limits.buffers);
    out.is_plain = is_plain;
    let opened = PipelineStream::of(node, database, principal, pipeline.baton.as_ref(), closes);
    let mut open = match opened.await {
        Err(error) if lost::is_reported_in_results(head, baton, &error) => {
            if !lost::begins_again(baton, parse(body)?.requests) {
                return lost::response(baton, pipeline.requests, out);
            }
            PipelineStream::of(node, database, principal, None, closes).await?
        }
        open => open?,
    };
    if let (Some(remembered), StreamLocation::Local(session)) =
        (&pipeline.remembered, &mut open.stream().place)
    {
        session.recall(remembered)?;
    }
    open.stream().note_options(&options);
    let mut run = PipelineRun {
        node,
        database,
        headers: &head.headers,
        body,
        options,
        out,
        receipt: None,
        acknowledged: None,
        kept_session: None,
        is_kept_in_autocommit: false,
    };
    let ran = run.all(pipeline.requests, open.stream()).await;
    match ran {
        Ok(None) if closes => run.finish(head, None, None),
        Ok(None) => match open.hand_back(&head.headers, database) {
            None => {
                if head.headers.contains_key(FORWARDED) {
                    run.kept_session = open.stream().session_state().map(Box::new);
                    run.is_kept_in_autocommit = open.stream().is_known_autocommit();
                }
                run.finish(head, open.keep(node, database), None)
            }
            back => run.finish(head, None, back),
        },
        Ok(Some(refusal)) => {
            open.release(false);
            Ok(*refusal)
        }
        Err(error) => {
            open.release(error.kind() == Kind::Unknown || error.code() == codes::STREAM_EXPIRED);
            Err(error)
        }
    }
}

/// A key is kept with one write: two in one pipeline could not be told apart when they come again.
fn one_write_for_each_key(pipeline: &Pipeline<'_>, options: &RequestOptions) -> Result<()> {
    let runs = |r: &&Request<'_>| {
        matches!(r.verb, RequestType::Execute | RequestType::Batch | RequestType::Sequence)
    };
    if options.request.is_none() || pipeline.requests.iter().filter(runs).count() <= 1 {
        return Ok(());
    }
    Err(Error::invalid(
        codes::IDEMPOTENCY_KEY_AMBIGUOUS,
        "one Idempotency-Key came with several requests that may write",
    )
    .hint("put the statements into one batch, or send each with its own key"))
}

/// The stream of a pipeline: its own, or one from the table.
#[expect(clippy::large_enum_variant, reason = "one-shot streams, nearly all, stay off the heap")]
pub(super) enum PipelineStream {
    New(SqlStream),
    Resumed(StreamGuard),
}

impl StreamHolder for PipelineStream {
    fn stream(&mut self) -> &mut SqlStream {
        match self {
            PipelineStream::New(stream) => stream,
            PipelineStream::Resumed(taken) => taken.stream(),
        }
    }
}

impl PipelineStream {
    /// The stream that `baton` names, or a new one. One that the request `closes` needs no slot.
    pub async fn of(
        node: &Node,
        database: &Database,
        principal: &Principal,
        baton: Option<&Text<'_>>,
        closes: bool,
    ) -> Result<PipelineStream> {
        if let Some(baton) = baton {
            let audience = Audience { database, principal };
            let taken = node.streams.take(&baton.0, audience, node.shared_streams()).await?;
            return Ok(PipelineStream::Resumed(taken));
        }
        let mut stream = node.streams.open(database, principal)?;
        if !closes {
            node.streams.make_room(node.shared_streams(), &mut stream)?;
        }
        Ok(PipelineStream::New(stream))
    }

    /// What to return to the forwarding node, unless a transaction ties the stream to this one.
    fn hand_back(&mut self, headers: &HeaderMap, database: &Database) -> Option<ReturnedStream> {
        let stream = self.stream();
        let StreamLocation::Local(session) = &stream.place else { return None };
        // A reader of a backing database may run the first release, which would drop the stored SQL.
        let takes_texts = database.shared().membership.has_own_disk();
        let is_free = session.is_autocommit() && (takes_texts || stream.texts.is_empty());
        (is_free && headers.contains_key(FORWARDED)).then(|| ReturnedStream {
            state: session.remembered(),
            texts: stream.texts.all().map(|(id, sql)| (id, sql.to_string())).collect(),
        })
    }

    /// Keeps it for the next request, unless it has ended at the writer.
    pub fn keep(mut self, node: &Node, database: &Database) -> Option<String> {
        if matches!(&self.stream().place, StreamLocation::Writer(remote) if remote.baton.is_empty())
        {
            return None;
        }
        Some(node.streams.keep(self.into_stream(), database))
    }

    /// After an HTTP error: the client has only its old baton, which stays good unless the stream is
    /// `lost`.
    pub fn release(self, lost: bool) {
        match self {
            PipelineStream::Resumed(taken) if !lost => taken.restore(),
            _ => {}
        }
    }

    /// The stream alone; its old baton, if there was one, is used up.
    pub fn into_stream(self) -> Box<SqlStream> {
        match self {
            PipelineStream::New(stream) => Box::new(stream),
            PipelineStream::Resumed(taken) => taken.into_stream(),
        }
    }
}

struct ReturnedStream {
    state: StreamState,
    texts: Vec<(i32, String)>,
}

struct PipelineRun<'a> {
    node: &'a Node,
    database: &'a Database,
    headers: &'a HeaderMap,
    body: &'a [u8],
    options: RequestOptions,
    out: Json,
    receipt: Option<Position>,
    /// The level that the leader has named for a forwarded write.
    acknowledged: Option<HeaderValue>,
    /// The state of a forwarded stream that stays here. The forwarding node needs it if this node fails.
    kept_session: Option<Box<StreamState>>,
    is_kept_in_autocommit: bool,
}

impl PipelineRun<'_> {
    /// Runs the requests locally until one needs the writer, and forwards the rest. Returns the writer's response if
    /// it refused them.
    async fn all(
        &mut self,
        requests: Vec<Request<'_>>,
        stream: &mut SqlStream,
    ) -> Result<Option<Box<Response>>> {
        stream.take_headers(self.headers)?;
        self.out.raw(r#"{"results":["#);
        // At most two rounds, because only a stream at the writer can be lost.
        while belongs_to_writer(self.database, &self.options, stream) {
            let error = match Box::pin(self.forward(stream, 0)).await? {
                ForwardOutcome::Lost(error) => error,
                outcome => return Ok(outcome.refusal()),
            };
            let was_open = !stream.is_known_autocommit();
            // Requests that may have run must not run again.
            if error.kind() == Kind::Unknown {
                let is_open = lost::refuse(requests, was_open, &error, &mut self.out)?;
                return stream
                    .replace_lost(self.database, is_open)
                    .map(|()| None)
                    .map_err(|_| error);
            }
            stream.replace_lost(self.database, was_open)?;
            stream.take_headers(self.headers)?;
        }
        for (i, request) in requests.into_iter().enumerate() {
            let mark = self.out.bytes.len();
            self.out.comma().raw(r#"{"type":"ok","response":"#);
            let ran = self.one(request, stream).await;
            let ran = ran.and_then(|()| self.fits());
            match ran {
                Ok(()) => {
                    self.out.raw("}");
                }
                Err(error) if error.code() == codes::NOT_WRITER => {
                    self.out.bytes.truncate(mark);
                    return Ok(Box::pin(self.forward(stream, i)).await?.refusal());
                }
                Err(error) => {
                    self.out.bytes.truncate(mark);
                    self.out.comma().raw(r#"{"type":"error","error":"#).error(&error).raw("}");
                    // Errors stand in for what did not fit, so they have room of their own.
                    if self.out.bytes.len() > self.out.limit.saturating_mul(2) {
                        return Err(too_large(self.out.limit));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Callers box this future. It is several times the size of theirs, which every request copies.
    async fn forward(&mut self, stream: &mut SqlStream, from: usize) -> Result<ForwardOutcome> {
        // This node may have stepped down since the request arrived.
        if from == 0 {
            ensure_leads(self.headers, self.database).await?;
        }
        let requests = from_json::<RawPipeline<'_>>(self.body)?.requests;
        let requests = requests[from..].iter().map(|request| request.get()).collect();
        let texts = match &stream.place {
            StreamLocation::Local(_) => stream.texts.all().collect(),
            StreamLocation::Writer(_) => Vec::new(),
        };
        let rest = RemainingRequests {
            node: self.node,
            database: self.database,
            headers: self.headers,
            texts,
            requests,
            timeout: self.options.timeout,
        };
        let forwarded = rest.run(stream, &mut self.out).await;
        if let Some(receipt) =
            self.receipt.filter(|_| !matches!(forwarded, Ok(ForwardOutcome::Done(..))))
        {
            // This node committed the first requests before it stepped down, so the pipeline must not be repeated.
            let message = format!(
                "the pipeline was written up to {receipt}, but the next leader did not answer for its rest"
            );
            return Err(Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
                .hint("send writes that belong together as one transaction"));
        }
        if let Ok(ForwardOutcome::Done(receipt, acknowledged)) = &forwarded {
            self.acknowledged.clone_from(acknowledged);
            self.receipt = receipt.or(self.receipt);
        }
        forwarded
    }

    /// Runs one request and writes its response, up to the last bracket.
    async fn one(&mut self, request: Request<'_>, stream: &mut SqlStream) -> Result<()> {
        let StreamLocation::Local(session) = &mut stream.place else {
            unreachable!("a stream at the writer is forwarded as a whole")
        };
        let texts = &mut stream.texts;
        match request.verb {
            RequestType::StoreSql | RequestType::CloseSql => texts.keep(&request, &mut self.out)?,
            RequestType::Close => {
                self.out.raw(r#"{"type":"close"}"#);
            }
            _ => {
                // The SQL that the request names may have been stored in a lost session.
                let ask = Operation::of(request, texts)
                    .map_err(|error| session.loss().unwrap_or(error))?;
                let before = session.receipt();
                session.set_lone_client(self.node.connections.has_lone_client());
                let ran = ask.run(session, &self.options, &mut self.out, &mut self.receipt).await;
                session.set_lone_client(false);
                // A write that followers did not confirm fails, and has a receipt to ask about.
                ran.inspect_err(|_| {
                    self.receipt =
                        session.receipt().filter(|new| Some(*new) != before).or(self.receipt)
                })?;
            }
        }
        Ok(())
    }

    fn fits(&mut self) -> Result<()> {
        if self.out.is_full() { Err(too_large(self.out.limit)) } else { self.out.cover() }
    }

    fn finish(
        mut self,
        head: &Parts,
        baton: Option<String>,
        returned: Option<ReturnedStream>,
    ) -> ApiResult {
        self.out.raw(r#"],"baton":"#).optional(baton.as_deref());
        let base = baton.and_then(|_| base_url(self.node, self.database, head));
        self.out.raw(r#","base_url":"#).optional(base.as_deref());
        if let Some(ReturnedStream { state, texts }) = returned {
            self.out.raw(r#","remembered":"#).put(&state).raw(r#","stored":"#).put(&texts);
        }
        if let Some(state) = &self.kept_session {
            self.out.raw(r#","session":"#).put(state);
            self.out.raw(r#","is_autocommit":"#).put(&self.is_kept_in_autocommit);
        }
        self.out.raw("}");
        let bytes = self.out.finish(self.receipt.is_some())?;
        let mut response = reply::full(StatusCode::OK, "application/json", bytes);
        describe(&mut response, self.database, self.receipt);
        response.headers_mut().extend(self.acknowledged.map(|level| (ACKNOWLEDGED, level)));
        Ok(response)
    }
}

/// Whether the whole request must be forwarded.
pub(super) fn belongs_to_writer(
    database: &Database,
    options: &RequestOptions,
    stream: &SqlStream,
) -> bool {
    let asks = options.read.writer || options.read.linearizable;
    match &stream.place {
        StreamLocation::Writer(_) => true,
        // An open transaction goes on where its snapshot is.
        StreamLocation::Local(session) => {
            let begins = session.is_autocommit() && database.role() != Role::Writer;
            begins && (asks || !has_last_write(database, session))
        }
    }
}

/// Whether this copy has the stream's last write. Until then it reads where it wrote.
fn has_last_write(database: &Database, session: &Session) -> bool {
    session.receipt().is_none_or(|receipt| database.has(receipt))
}

/// Sets the position, receipt and staleness headers.
pub(super) fn describe(response: &mut Response, database: &Database, receipt: Option<Position>) {
    let headers = response.headers_mut();
    set_position(headers, POSITION, database.position());
    if let Some(receipt) = receipt {
        set_position(headers, RECEIPT, receipt);
        if let Some(level) = database.level_reached(receipt) {
            headers.insert(
                ACKNOWLEDGED,
                HeaderValue::try_from(level.to_string()).expect("plain text"),
            );
        }
    }
    if database.role() == Role::Reader {
        set_stale(headers, database.stale());
    }
}
