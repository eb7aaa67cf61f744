//! `GET /v1/databases/{db}/changes`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::header::ACCEPT;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;

use super::encode::{Changes, begin_commit};
use super::schema::Shapes;
use super::{PIECE, Tables, body};
use crate::api::auth::reauthorize::Standing;
use crate::api::http::handler::Call;
use crate::api::http::params::{flag, query};
use crate::api::http::reply::{self, Answer};
use crate::api::node::Node;
use crate::change::{Chain, Commit, Decoder, Position, Version};
use crate::engine::Database;
use crate::error::{Error, Result};

/// How often a line goes out although nothing happened.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Answers with the commits after a position.
pub(in crate::api) async fn changes(node: &Arc<Node>, database: &Database, call: &Call) -> Answer {
    let head = &call.head;
    let moved = database.watch();
    let now = database.position();
    let after = match query(&head.uri, "after") {
        Some(after) => after.parse()?,
        None => match head.headers.get("last-event-id").and_then(|id| id.to_str().ok()) {
            Some(after) => after.parse()?,
            None => now,
        },
    };
    let until = if flag(&head.uri, "follow")? { None } else { Some(now.version) };
    let accept = head.headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    let events = accept.is_some_and(|accept| accept.contains("text/event-stream"));
    let form = if events { Form::Events } else { Form::Lines };
    let shapes = Shapes::at(&node.feeds, database, after).await?;
    let feed = Feed {
        node: node.clone(),
        database: database.clone(),
        form,
        changes: Changes::new(shapes, Tables::of(&head.uri)),
        at: after,
        begun: None,
        until,
        moved,
        standing: Standing::new(&node.guard, &call.principal, database),
    };
    // An error before the first piece can still be a status.
    let (feed, first) = feed.turn().await?;
    let first = stream::iter(first?.filter(|piece| !piece.is_empty()));
    let rest = stream::unfold(Some(feed), async |feed| feed?.next().await);
    Ok(reply::stream(form.kind(), body(first.chain(rest), node.stage.clone())))
}

/// Lines of JSON, or events for a browser.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Lines,
    Events,
}

impl Form {
    fn kind(self) -> &'static str {
        match self {
            Form::Lines => "application/jsonl",
            Form::Events => "text/event-stream",
        }
    }

    /// What stands before a commit's object.
    fn before_commit(self, at: Position) -> String {
        match self {
            Form::Lines => String::new(),
            Form::Events => format!("id: {at}\ndata: "),
        }
    }

    fn after(self) -> &'static str {
        match self {
            Form::Lines => "\n",
            Form::Events => "\n\n",
        }
    }

    /// Any other object, told after the commit `at`: a browser that connects again goes on there.
    fn aside(self, at: Position, event: &str, object: &str) -> String {
        match self {
            Form::Lines => format!("{object}\n"),
            Form::Events => format!("id: {at}\nevent: {event}\ndata: {object}\n\n"),
        }
    }

    /// Why the stream ends, on a line of its own also where a commit is `broken` off.
    fn last_words(self, error: &Error, at: Position, broken: bool) -> Bytes {
        let object = json!({"error": reply::error_object(error)});
        let line = self.aside(at, "error", &object.to_string());
        if broken { format!("\n{line}").into() } else { line.into() }
    }
}

/// How far a feed is in a commit of which it has not told all.
struct Begun {
    /// Which one it is: another may have taken its place meanwhile.
    chain: Chain,
    part: u32,
    /// Bytes of that part.
    offset: usize,
}

/// One subscriber.
struct Feed {
    node: Arc<Node>,
    database: Database,
    form: Form,
    changes: Changes,
    /// The last commit that was told whole, or passed over.
    at: Position,
    begun: Option<Begun>,
    /// Where it ends, if it does not follow.
    until: Option<Version>,
    moved: watch::Receiver<Position>,
    /// Whether whoever asked may still have it.
    standing: Standing,
}

impl Feed {
    /// What the client is told next, as soon as there is something, and the feed if it goes on; none at the end.
    async fn next(mut self) -> Option<(Bytes, Option<Feed>)> {
        loop {
            let (at, broken) = (self.at, self.changes.written > 0);
            let (feed, read) = self.turn().await.ok()?;
            self = feed;
            let told = match read {
                Ok(Some(piece)) if piece.is_empty() => continue,
                Ok(Some(piece)) => Ok(piece),
                Ok(None) if self.until.is_some() => return None,
                Ok(None) => match timeout(HEARTBEAT, self.moved.changed()).await {
                    Ok(moved) => {
                        moved.ok()?;
                        continue;
                    }
                    Err(_) => self.standing.check().map(|()| self.heartbeat()),
                },
                Err(error) => Err(error),
            };
            return Some(match told {
                Ok(piece) => (piece, Some(self)),
                Err(error) => (self.form.last_words(&error, at, broken), None),
            });
        }
    }

    /// Reads when it is its turn; an error is that of a bug.
    async fn turn(mut self) -> Result<(Feed, Result<Option<Bytes>>)> {
        let node = self.node.clone();
        node.feeds
            .take(move || {
                // What moves from here on is seen by whoever waits for it, if it is not read now.
                self.moved.mark_unchanged();
                let read = self.read();
                Ok((self, read))
            })
            .await
    }

    /// The next piece, as far as a turn gets: it may be empty. None if no commit follows. Blocks on storage.
    fn read(&mut self) -> Result<Option<Bytes>> {
        self.standing.check()?;
        let mut commits = self.database.changes_after(self.at, PIECE)?;
        commits.retain(|commit| self.until.is_none_or(|until| commit.version() <= until));
        if commits.is_empty() {
            return if self.begun.is_some() { Err(undone()) } else { Ok(None) };
        }
        let mut out = Vec::with_capacity(PIECE + PIECE / 4);
        for commit in &commits {
            // One in parts has turns of its own: if there is no memory for it, those before it are told.
            let alone = commit.parts() > 0 && !out.is_empty();
            if alone || out.len() >= PIECE || !self.commit(commit, &mut out)? {
                break;
            }
        }
        // A slow client keeps no more than it has to.
        out.shrink_to_fit();
        let mut share = self.node.limits.buffers.share();
        share.cover(out.len().saturating_sub(PIECE))?;
        Ok(Some(share.holding(out)))
    }

    /// Goes on with `commit`, for one of its parts at most; whether that was all of it.
    fn commit(&mut self, commit: &Commit, out: &mut Vec<u8>) -> Result<bool> {
        let start = out.len();
        if self.changes.written == 0 {
            out.extend_from_slice(self.form.before_commit(commit.position()).as_bytes());
            begin_commit(out, commit);
        }
        self.begun = self.part(commit, out)?;
        let ended = self.begun.is_none();
        if self.changes.written == 0 && !(ended && self.changes.are_all()) {
            // It says nothing so far: it is begun again, or nobody asked for its tables.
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

    /// Writes changes of the part that it is in; where it is then, unless that is the commit's end.
    fn part(&mut self, commit: &Commit, out: &mut Vec<u8>) -> Result<Option<Begun>> {
        let chain = commit.chain();
        let Begun { part, offset, .. } = match self.begun.take() {
            Some(begun) if begun.chain != chain => return Err(undone()),
            Some(begun) => begun,
            None => Begun { chain, part: 0, offset: 0 },
        };
        let bytes = self.database.commit_part(commit, part)?;
        let mut decoder = Decoder(&bytes[offset..]);
        self.changes.write(&mut decoder, out)?;
        if !decoder.is_empty() {
            return Ok(Some(Begun { chain, part, offset: bytes.len() - decoder.0.len() }));
        }
        let next = part + 1;
        Ok((next < commit.parts()).then_some(Begun { chain, part: next, offset: 0 }))
    }

    fn heartbeat(&self) -> Bytes {
        let object = format!("{{\"position\":\"{}\"}}", self.at);
        self.form.aside(self.at, "heartbeat", &object).into()
    }
}

/// The copy took a commit back of which the client has heard a part.
fn undone() -> Error {
    Error::retry("COMMIT_UNDONE", "the commit that was being told was undone")
        .hint("ask for the changes after the last position that you have whole")
}
