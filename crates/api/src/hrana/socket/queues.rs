//! The streams of a connection: on each of them one request runs at a time, in the order they came.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::execute::{Completed, QueuedRequest, Start, StreamState, cursor_open};
use crate::hrana::stream::StreamGuard;

/// Streams that one connection may open.
const STREAMS: usize = 256;
/// Requests of one connection that may wait; then no more are read.
const WAITING: usize = 256;

struct StreamQueue {
    /// None while a request runs.
    state: Option<StreamState>,
    waiting: VecDeque<QueuedRequest>,
    /// The id of its cursor, as the requests that came so far have it.
    cursor: Option<i32>,
    /// Whether it holds a transaction or a cursor.
    holds: bool,
    /// Since when it has nothing to do.
    idle_since: Instant,
    /// When it last ran a request, keepalives included.
    touched: Instant,
    /// The client has closed it: it goes when its last request has run.
    closed: bool,
}

#[derive(Default)]
pub(super) struct StreamQueues {
    /// Maps the client's ids to keys, because an id may be reused while its closed stream still runs.
    ids: HashMap<i32, u64>,
    cursors: HashMap<i32, u64>,
    queues: HashMap<u64, StreamQueue>,
    last: u64,
    running: usize,
    waiting: usize,
    /// Bytes of the messages that wait or run.
    bytes: usize,
    /// Streams that hold a transaction or a cursor.
    holding: usize,
}

impl StreamQueues {
    /// Makes sure that a stream can be opened under `id`.
    pub fn admits(&self, id: i32) -> Result<()> {
        if self.ids.contains_key(&id) {
            return Err(Error::invalid(
                codes::STREAM_EXISTS,
                format!("stream {id} is open already"),
            )
            .hint("use another id, or close it first"));
        }
        if self.queues.len() >= STREAMS {
            let message = format!("this connection has {STREAMS} streams open");
            return Err(Error::retry(codes::STREAMS_FULL, message)
                .hint("close streams that are not needed, or open another connection"));
        }
        Ok(())
    }

    /// Opens one under an id that is free.
    pub fn open(&mut self, id: i32, taken: StreamGuard, now: Instant) {
        self.last += 1;
        self.ids.insert(id, self.last);
        let queue = StreamQueue {
            state: Some(StreamState::new(taken)),
            waiting: VecDeque::new(),
            cursor: None,
            holds: false,
            idle_since: now,
            touched: now,
            closed: false,
        };
        self.queues.insert(self.last, queue);
    }

    /// The stream that the client calls `id`.
    pub fn stream(&self, id: i32) -> Result<u64> {
        self.ids.get(&id).copied().ok_or_else(|| {
            Error::invalid(codes::STREAM_UNKNOWN, format!("no stream {id} is open"))
                .hint("open the stream first, and check that opening it succeeded")
        })
    }

    /// The stream whose cursor the client calls `id`.
    pub fn cursor(&self, id: i32) -> Result<u64> {
        self.cursors.get(&id).copied().ok_or_else(|| cursor_unknown(id))
    }

    pub fn open_cursor(&mut self, id: i32, key: u64) -> Result<()> {
        if self.cursors.contains_key(&id) {
            return Err(Error::invalid(
                codes::CURSOR_EXISTS,
                format!("cursor {id} is open already"),
            )
            .hint("use another id, or close it first"));
        }
        let Some(queue) = self.queues.get_mut(&key) else { return Ok(()) };
        if queue.cursor.is_some() {
            return Err(cursor_open());
        }
        queue.cursor = Some(id);
        self.cursors.insert(id, key);
        Ok(())
    }

    pub fn close_cursor(&mut self, id: i32) -> Result<u64> {
        let key = self.cursors.remove(&id).ok_or_else(|| cursor_unknown(id))?;
        if let Some(queue) = self.queues.get_mut(&key) {
            queue.cursor = None;
        }
        Ok(key)
    }

    /// The client closes a stream: its id is free.
    pub fn close(&mut self, id: i32) -> Result<u64> {
        let key = self.stream(id)?;
        self.ids.remove(&id);
        if let Some(queue) = self.queues.get_mut(&key) {
            queue.closed = true;
            if let Some(cursor) = queue.cursor.take() {
                self.cursors.remove(&cursor);
            }
        }
        Ok(key)
    }

    /// Queues a request; returns it if it may run now.
    pub fn push(&mut self, key: u64, work: QueuedRequest) -> Option<Start> {
        let queue = self.queues.get_mut(&key)?;
        self.bytes += work.text.len();
        self.waiting += 1;
        queue.waiting.push_back(work);
        self.next(key)
    }

    /// A request has run; gives the next one of its stream.
    pub fn done(&mut self, completed: Completed, now: Instant) -> Option<Start> {
        let Completed { key, state, bytes, asked } = completed;
        self.running -= 1;
        self.bytes -= bytes;
        let queue = self.queues.get_mut(&key)?;
        queue.holds = state.holds();
        self.holding += usize::from(queue.holds);
        queue.state = Some(state);
        queue.touched = now;
        if asked {
            queue.idle_since = now;
        }
        if queue.closed && queue.waiting.is_empty() {
            self.remove(key);
            return None;
        }
        self.next(key)
    }

    fn next(&mut self, key: u64) -> Option<Start> {
        let queue = self.queues.get_mut(&key)?;
        let state = queue.state.take_if(|_| !queue.waiting.is_empty())?;
        let work = queue.waiting.pop_front()?;
        self.holding -= usize::from(std::mem::take(&mut queue.holds));
        self.waiting -= 1;
        self.running += 1;
        Some((key, state, work))
    }

    fn remove(&mut self, key: u64) {
        let Some(queue) = self.queues.remove(&key) else { return };
        self.holding -= usize::from(queue.holds);
    }

    /// Whether the queued requests are below the count limit and below `bytes`.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.waiting < WAITING && self.bytes < bytes
    }

    /// Whether every request was answered.
    pub fn is_done(&self) -> bool {
        self.running == 0 && self.waiting == 0
    }

    /// Whether a request is pending, or a stream holds a transaction or a cursor.
    pub fn is_busy(&self) -> bool {
        !self.is_done() || self.holding > 0
    }

    /// Expires streams whose transaction or cursor idled for `idle`; they keep their id and report the expiry.
    /// Returns the streams at the writer that need a keepalive.
    pub fn expire(&mut self, idle: Duration, now: Instant) -> Vec<u64> {
        let mut quiet = Vec::new();
        for (key, queue) in &mut self.queues {
            let Some(state) = &mut queue.state else { continue };
            if queue.holds && now.duration_since(queue.idle_since) >= idle {
                state.lose_session();
                queue.holds = false;
                self.holding -= 1;
            } else if state.is_remote() && now.duration_since(queue.touched) >= idle / 3 {
                quiet.push(*key);
            }
        }
        quiet
    }

    /// Whether no stream can expire.
    pub fn is_quiet(&self) -> bool {
        self.holding == 0
    }

    pub fn into_streams(self) -> impl Iterator<Item = StreamState> {
        self.queues.into_values().filter_map(|queue| queue.state)
    }
}

fn cursor_unknown(id: i32) -> Error {
    Error::invalid(codes::CURSOR_UNKNOWN, format!("no cursor {id} is open"))
        .hint("open the stream first, and check that opening it succeeded")
}
