//! `GET /v1/databases/{db}/changes`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::header::ACCEPT;
use serde_json::json;
use syncline_base::change::{Chain, Commit, Decoder, Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Database, Subscriber};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::encode::{ChangeEncoder, begin_commit};
use super::placed::{ensure_serves, resume_elsewhere};
use super::schema::FeedSchema;
use super::{CHUNK_BYTES, TableFilter, body};
use crate::http::handler::ApiRequest;
use crate::http::params::{flag, query};
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

/// How often a line goes out although nothing happened.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// How often a waiting feed checks that its copy still serves the database.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Answers with the commits after a position.
pub(crate) async fn changes(node: &Arc<Node>, database: &Database, call: &ApiRequest) -> ApiResult {
    let head = &call.head;
    let last_event = head.headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let resumes_after: Option<Position> =
        query(&head.uri, "after").as_deref().or(last_event).map(str::parse).transpose()?;
    let after = resumes_after.unwrap_or_else(|| database.position());
    // A subscriber would keep this position, so it must be one that stays.
    if resumes_after.is_none() {
        database.wait_until_stable(after, None).await?;
    }
    match subscribe(node, database, call, after, resumes_after.is_some()).await {
        Ok(response) => Ok(response),
        Err(refusal) => Box::pin(resume_elsewhere(node, database, head, after, refusal)).await,
    }
}

/// Answers from this node's log.
async fn subscribe(
    node: &Arc<Node>,
    database: &Database,
    call: &ApiRequest,
    after: Position,
    is_resumed: bool,
) -> ApiResult {
    let head = &call.head;
    let moved = database.watch();
    database.wait_for_position(after).await?;
    let mut until = None;
    if !flag(&head.uri, "follow")? {
        let end = database.position();
        let is_stable = database.wait_until_stable(end, Some(CHECK_EVERY)).await;
        // An empty answer would tell the subscriber that it has every acknowledged commit.
        if database.acknowledged_version() <= after.version
            && after != end
            && !database.knows_what_is_acknowledged()
        {
            is_stable?;
        }
        until = Some(end.version);
    }
    let accept = head.headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    let events = accept.is_some_and(|accept| accept.contains("text/event-stream"));
    let form = if events { FeedFormat::Events } else { FeedFormat::Lines };
    let (schema, known_tables) = FeedSchema::at(&node.feeds, database, after).await?;
    let tables = TableFilter::of(&head.uri);
    let headers = tables.check_against(&known_tables)?;
    let feed = Subscription {
        node: node.clone(),
        database: database.clone(),
        form,
        changes: ChangeEncoder::new(schema, tables),
        at: after,
        progress: None,
        subscriber: (!is_resumed).then(|| Subscriber::new(database.shared(), None)),
        until,
        moved,
    };
    // An error before the first chunk can still be a status.
    let (feed, first) = feed.read_next().await?;
    let first = stream::iter(first?.filter(|chunk| !chunk.is_empty()));
    let (progress, sent) = watch::channel(feed.sent());
    let rest = stream::unfold((Some(feed), progress), async |(feed, progress)| {
        let (chunk, feed) = feed?.next().await?;
        if let Some(feed) = &feed {
            progress.send_replace(feed.sent());
        }
        Some((chunk, (feed, progress)))
    });
    let mut response = reply::stream(form.kind(), body(first.chain(rest), node.stage.clone()));
    reply::set_error_chunk(&mut response, move |error| {
        let (at, broken) = *sent.borrow();
        form.error_line(error, at, broken)
    });
    response.headers_mut().extend(headers);
    Ok(response)
}

/// Lines of JSON, or events for a browser.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FeedFormat {
    Lines,
    Events,
}

impl FeedFormat {
    fn kind(self) -> &'static str {
        match self {
            FeedFormat::Lines => "application/jsonl",
            FeedFormat::Events => "text/event-stream",
        }
    }

    /// What stands before a commit's object.
    fn before_commit(self, at: Position) -> String {
        match self {
            FeedFormat::Lines => String::new(),
            FeedFormat::Events => format!("id: {at}\ndata: "),
        }
    }

    fn after(self) -> &'static str {
        match self {
            FeedFormat::Lines => "\n",
            FeedFormat::Events => "\n\n",
        }
    }

    /// An object other than a commit. Its id is `at`, where a reconnecting browser resumes.
    fn event(self, at: Position, event: &str, object: &str) -> String {
        match self {
            FeedFormat::Lines => format!("{object}\n"),
            FeedFormat::Events => format!("id: {at}\nevent: {event}\ndata: {object}\n\n"),
        }
    }

    /// The final error, on its own line even if it interrupts a commit (`broken`).
    fn error_line(self, error: &Error, at: Position, broken: bool) -> Bytes {
        let object = json!({"error": reply::error_object(error)});
        let line = self.event(at, "error", &object.to_string());
        if broken { format!("\n{line}").into() } else { line.into() }
    }
}

/// How much of a commit has been sent.
struct CommitProgress {
    /// Identifies the commit, which may be undone and replaced meanwhile.
    chain: Chain,
    part: u32,
    /// Bytes of that part.
    offset: usize,
}

struct Subscription {
    node: Arc<Node>,
    database: Database,
    form: FeedFormat,
    changes: ChangeEncoder,
    /// The last commit that was sent completely or skipped.
    at: Position,
    progress: Option<CommitProgress>,
    /// None until the log has shown that it reaches the position from which the client resumes.
    subscriber: Option<Subscriber>,
    /// Where it ends, if it does not follow.
    until: Option<Version>,
    moved: watch::Receiver<Position>,
}

impl Subscription {
    /// The last complete commit, and whether a part of the next one follows it.
    fn sent(&self) -> (Position, bool) {
        (self.at, self.changes.written > 0)
    }

    /// Waits for the next chunk. Returns it with the subscription, if that goes on; `None` at the end.
    async fn next(mut self) -> Option<(Bytes, Option<Subscription>)> {
        loop {
            let (at, broken) = self.sent();
            let (feed, read) = self.read_next().await.ok()?;
            self = feed;
            let next = match read {
                Ok(Some(chunk)) if chunk.is_empty() => continue,
                Ok(Some(chunk)) => Ok(chunk),
                Ok(None) if self.until.is_some() => return None,
                Ok(None) => match self.wait_for_commit().await {
                    Ok(true) => continue,
                    Ok(false) => Ok(self.heartbeat()),
                    Err(error) => Err(error),
                },
                // A copy that was dropped or moved fails to read, and that error does not say why.
                Err(error) => ensure_serves(&self.node, &self.database).await.and(Err(error)),
            };
            return Some(match next {
                Ok(chunk) => (chunk, Some(self)),
                Err(error) => (self.form.error_line(&error, at, broken), None),
            });
        }
    }

    /// Waits for an acknowledged commit. False if a heartbeat is due first.
    async fn wait_for_commit(&mut self) -> Result<bool> {
        let heartbeat = Instant::now() + HEARTBEAT;
        while Instant::now() < heartbeat {
            let head = *self.moved.borrow_and_update();
            if head.chain == self.at.chain {
                let check = heartbeat.min(Instant::now() + CHECK_EVERY);
                if timeout_at(check, self.moved.changed()).await.is_ok() {
                    continue;
                }
            } else {
                let is_stable =
                    self.database.wait_until_stable(head, Some(CHECK_EVERY)).await.is_ok();
                let has_more = self.database.acknowledged_version() > self.at.version;
                // If the history has lost this subscriber's position, the next read says so.
                if is_stable || has_more || !self.database.has(self.at) {
                    return Ok(true);
                }
            }
            ensure_serves(&self.node, &self.database).await?;
        }
        Ok(false)
    }

    /// Reads under a permit. The outer error is a panic.
    async fn read_next(mut self) -> Result<(Subscription, Result<Option<Bytes>>)> {
        let node = self.node.clone();
        node.feeds
            .take(move || {
                let read = self.read();
                Ok((self, read))
            })
            .await
    }

    /// The next chunk, which may be empty; `None` if no commit follows. Blocks on storage.
    fn read(&mut self) -> Result<Option<Bytes>> {
        let mut commits = self.database.acknowledged_changes_after(self.at, CHUNK_BYTES)?;
        let resume = || Subscriber::new(self.database.shared(), Some(self.at.version));
        self.subscriber.get_or_insert_with(resume).was_given(self.at.version);
        commits.retain(|commit| self.until.is_none_or(|until| commit.version() <= until));
        if commits.is_empty() {
            return if self.progress.is_some() { Err(undone()) } else { Ok(None) };
        }
        let mut out = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 4);
        for commit in &commits {
            // A multi-part commit starts a new chunk, so that earlier commits are sent even if it finds no memory.
            let alone = commit.parts() > 0 && !out.is_empty();
            if alone || out.len() >= CHUNK_BYTES || !self.commit(commit, &mut out)? {
                break;
            }
        }
        self.subscriber.iter_mut().for_each(|it| it.was_given(self.at.version));
        // A slow client keeps no more than it has to.
        out.shrink_to_fit();
        let mut share = self.node.limits.buffers.share();
        share.cover(out.len().saturating_sub(CHUNK_BYTES))?;
        Ok(Some(share.holding(out)))
    }

    /// Encodes at most one part of `commit`; returns whether the commit is complete.
    fn commit(&mut self, commit: &Commit, out: &mut Vec<u8>) -> Result<bool> {
        let start = out.len();
        if self.changes.written == 0 {
            out.extend_from_slice(self.form.before_commit(commit.position()).as_bytes());
            begin_commit(out, commit);
        }
        self.progress = self.part(commit, out)?;
        let ended = self.progress.is_none();
        if self.changes.written == 0 && !(ended && self.changes.are_all()) {
            // No change has passed the table filter yet; the next part writes the head again.
            out.truncate(start);
        } else if ended {
            out.extend_from_slice(b"]}");
            out.extend_from_slice(self.form.after().as_bytes());
        }
        if ended {
            self.at = commit.position();
            self.changes.next_commit();
        }
        Ok(ended)
    }

    /// Encodes changes of the current part. Returns the progress, or `None` at the commit's end.
    fn part(&mut self, commit: &Commit, out: &mut Vec<u8>) -> Result<Option<CommitProgress>> {
        let chain = commit.chain();
        let CommitProgress { part, offset, .. } = match self.progress.take() {
            Some(progress) if progress.chain != chain => return Err(undone()),
            Some(progress) => progress,
            None => CommitProgress { chain, part: 0, offset: 0 },
        };
        let bytes = self.database.commit_part(commit, part)?;
        let mut decoder = Decoder(&bytes[offset..]);
        self.changes.write(&mut decoder, out)?;
        if !decoder.is_empty() {
            return Ok(Some(CommitProgress { chain, part, offset: bytes.len() - decoder.0.len() }));
        }
        let next = part + 1;
        Ok((next < commit.parts()).then_some(CommitProgress { chain, part: next, offset: 0 }))
    }

    fn heartbeat(&self) -> Bytes {
        let object = format!("{{\"position\":\"{}\"}}", self.at);
        self.form.event(self.at, "heartbeat", &object).into()
    }
}

/// The copy undid a commit that the client has partly received.
fn undone() -> Error {
    Error::retry(codes::COMMIT_UNDONE, "the commit that was being sent was undone")
        .hint("request the changes after the last commit that you received completely")
}
