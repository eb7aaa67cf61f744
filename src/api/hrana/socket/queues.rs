//! The streams of a connection: on each of them one request runs at a time, in the order they came.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::execute::{Body, Start, Turned, Work, cursor_open};
use crate::api::hrana::stream::Taken;
use crate::error::{Error, Result};

/// Streams that one connection may open.
const STREAMS: usize = 256;
/// Requests of one connection that may wait; then no more are read.
const WAITING: usize = 256;

/// One stream.
struct Lane {
    /// None while a request runs.
    body: Option<Body>,
    waiting: VecDeque<Work>,
    /// The id of its cursor, as the requests that came so far have it.
    cursor: Option<i32>,
    /// Its body holds a transaction or a cursor.
    holds: bool,
    /// Since when it has nothing to do.
    idle_since: Instant,
    /// When the writer last heard of it, if it lives there.
    touched: Instant,
    /// The client has closed it: it goes when its last request has run.
    closed: bool,
}

/// The streams of a connection.
#[derive(Default)]
pub(super) struct Lanes {
    /// By the ids that the client chose. A closed one is free at once, so streams have a number of ours.
    ids: HashMap<i32, u64>,
    cursors: HashMap<i32, u64>,
    lanes: HashMap<u64, Lane>,
    last: u64,
    running: usize,
    waiting: usize,
    /// Bytes of the messages that wait or run.
    bytes: usize,
    /// How many hold something.
    holding: usize,
}

impl Lanes {
    /// Makes sure that a stream can be opened under `id`.
    pub fn admits(&self, id: i32) -> Result<()> {
        if self.ids.contains_key(&id) {
            return Err(Error::invalid("STREAM_EXISTS", format!("stream {id} is open already"))
                .hint("use another id, or close it first"));
        }
        if self.lanes.len() >= STREAMS {
            let message = format!("this connection has {STREAMS} streams open");
            return Err(Error::retry("STREAMS_FULL", message)
                .hint("close streams that are not needed, or open another connection"));
        }
        Ok(())
    }

    /// Opens one under an id that is free.
    pub fn open(&mut self, id: i32, taken: Taken, now: Instant) {
        self.last += 1;
        self.ids.insert(id, self.last);
        let lane = Lane {
            body: Some(Body::new(taken)),
            waiting: VecDeque::new(),
            cursor: None,
            holds: false,
            idle_since: now,
            touched: now,
            closed: false,
        };
        self.lanes.insert(self.last, lane);
    }

    /// The stream that the client calls `id`.
    pub fn stream(&self, id: i32) -> Result<u64> {
        self.ids.get(&id).copied().ok_or_else(|| {
            Error::invalid("STREAM_UNKNOWN", format!("no stream {id} is open"))
                .hint("open it first; one that could not be opened is none")
        })
    }

    /// The stream whose cursor the client calls `id`.
    pub fn cursor(&self, id: i32) -> Result<u64> {
        self.cursors.get(&id).copied().ok_or_else(|| cursor_unknown(id))
    }

    /// The client opens a cursor on a stream.
    pub fn open_cursor(&mut self, id: i32, key: u64) -> Result<()> {
        if self.cursors.contains_key(&id) {
            return Err(Error::invalid("CURSOR_EXISTS", format!("cursor {id} is open already"))
                .hint("use another id, or close it first"));
        }
        let Some(lane) = self.lanes.get_mut(&key) else { return Ok(()) };
        if lane.cursor.is_some() {
            return Err(cursor_open());
        }
        lane.cursor = Some(id);
        self.cursors.insert(id, key);
        Ok(())
    }

    /// The client closes it.
    pub fn close_cursor(&mut self, id: i32) -> Result<u64> {
        let key = self.cursors.remove(&id).ok_or_else(|| cursor_unknown(id))?;
        if let Some(lane) = self.lanes.get_mut(&key) {
            lane.cursor = None;
        }
        Ok(key)
    }

    /// The client closes a stream: its id is free.
    pub fn close(&mut self, id: i32) -> Result<u64> {
        let key = self.stream(id)?;
        self.ids.remove(&id);
        if let Some(lane) = self.lanes.get_mut(&key) {
            lane.closed = true;
            if let Some(cursor) = lane.cursor.take() {
                self.cursors.remove(&cursor);
            }
        }
        Ok(key)
    }

    /// Puts a request at the end of its stream's line; gives it back if it is its turn.
    pub fn push(&mut self, key: u64, work: Work) -> Option<Start> {
        let lane = self.lanes.get_mut(&key)?;
        self.bytes += work.text.len();
        self.waiting += 1;
        lane.waiting.push_back(work);
        self.next(key)
    }

    /// A request has run; gives the next one of its stream.
    pub fn done(&mut self, turned: Turned, now: Instant) -> Option<Start> {
        let Turned { key, body, bytes, asked } = turned;
        self.running -= 1;
        self.bytes -= bytes;
        let lane = self.lanes.get_mut(&key)?;
        lane.holds = body.holds();
        self.holding += usize::from(lane.holds);
        lane.body = Some(body);
        lane.touched = now;
        if asked {
            lane.idle_since = now;
        }
        if lane.closed && lane.waiting.is_empty() {
            self.remove(key);
            return None;
        }
        self.next(key)
    }

    fn next(&mut self, key: u64) -> Option<Start> {
        let lane = self.lanes.get_mut(&key)?;
        let body = lane.body.take_if(|_| !lane.waiting.is_empty())?;
        let work = lane.waiting.pop_front()?;
        self.holding -= usize::from(std::mem::take(&mut lane.holds));
        self.waiting -= 1;
        self.running += 1;
        Some((key, body, work))
    }

    fn remove(&mut self, key: u64) {
        let Some(lane) = self.lanes.remove(&key) else { return };
        self.holding -= usize::from(lane.holds);
    }

    /// Whether more requests may come, those that are here having so many bytes.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.waiting < WAITING && self.bytes < bytes
    }

    /// Whether every request was answered.
    pub fn is_done(&self) -> bool {
        self.running == 0 && self.waiting == 0
    }

    /// Whether anybody waits for an answer, or holds something.
    pub fn is_busy(&self) -> bool {
        !self.is_done() || self.holding > 0
    }

    /// Ends those that hold something and had nothing to do for `idle`; an ended stream keeps its id, and
    /// says so. Gives those of the writer that it has not heard of for a while.
    pub fn expire(&mut self, idle: Duration, now: Instant) -> Vec<u64> {
        let mut quiet = Vec::new();
        for (key, lane) in &mut self.lanes {
            let Some(body) = &mut lane.body else { continue };
            if lane.holds && now.duration_since(lane.idle_since) >= idle {
                *body = Body::default();
                lane.holds = false;
                self.holding -= 1;
            } else if body.is_remote() && now.duration_since(lane.touched) >= idle / 3 {
                quiet.push(*key);
            }
        }
        quiet
    }

    /// Whether there is nothing to look after.
    pub fn is_quiet(&self) -> bool {
        self.holding == 0
    }

    /// All that are left at the end.
    pub fn into_bodies(self) -> impl Iterator<Item = Body> {
        self.lanes.into_values().filter_map(|lane| lane.body)
    }
}

fn cursor_unknown(id: i32) -> Error {
    Error::invalid("CURSOR_UNKNOWN", format!("no cursor {id} is open"))
        .hint("open it first; one that could not be opened is none")
}
