//! The load generator: one thread, one poll, requests that were built beforehand, over HTTP or WebSockets.
//!
//! It runs in a process of its own and does as little as it can, since on a small machine it takes
//! from what it measures; pgbench, on the other side, is as lean. Each connection has one request
//! under way, as a client that waits for its answer has.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use crate::table::Latencies;
use crate::workload::{BODY, INSERT};
use crate::{Result, frames};

/// What to send, and where.
#[derive(clap::Args)]
pub struct Args {
    /// The server.
    #[arg(long)]
    address: SocketAddr,
    /// Keep-alive connections.
    #[arg(long)]
    connections: usize,
    /// For how long.
    #[arg(long)]
    for_seconds: f64,
    /// What each request does.
    #[arg(long)]
    kind: Kind,
    /// Point reads ask for ids up to this one.
    #[arg(long, default_value_t = 1)]
    ids: u64,
    /// Over WebSockets, each with one stream, in place of one-shot pipelines.
    #[arg(long)]
    websocket: bool,
    /// Requests a second, of all connections together. Default: as many as the server answers.
    #[arg(long)]
    rate: Option<f64>,
}

/// What a request does.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
pub enum Kind {
    /// Inserts one row.
    Insert,
    /// Reads one row by its id.
    Read,
    /// The same with `Syncline-Read: linearizable`, over HTTP.
    Linearizable,
}

/// A statement, as both forms of the protocol have it.
fn statement(sql: &str, arguments: &str) -> String {
    format!(r#"{{"sql":"{sql}","args":[{arguments}],"want_rows":true}}"#)
}

/// The text of one pipeline: what the stock JavaScript client sends for a single statement.
fn pipeline(address: SocketAddr, headers: &str, statement: &str) -> Vec<u8> {
    let body = format!(
        r#"{{"baton":null,"requests":[{{"type":"execute","stmt":{statement}}},{{"type":"close"}}]}}"#
    );
    format!(
        "POST /v2/pipeline HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json\r\n\
         {headers}content-length: {}\r\n\r\n{body}",
        body.len()
    )
    .into_bytes()
}

fn insert(client: usize) -> String {
    let arguments =
        format!(r#"{{"type":"integer","value":"{client}"}},{{"type":"text","value":"{BODY}"}}"#);
    statement(INSERT, &arguments)
}

fn select(id: u64) -> String {
    let arguments = format!(r#"{{"type":"integer","value":"{id}"}}"#);
    statement("SELECT id, client, body FROM bench WHERE id = ?", &arguments)
}

/// An insert of one row, over HTTP.
pub fn write(address: SocketAddr) -> Vec<u8> {
    pipeline(address, "", &insert(0))
}

/// A point read of one row, over HTTP.
pub fn read(address: SocketAddr, id: u64) -> Vec<u8> {
    pipeline(address, "", &select(id))
}

/// The requests of one connection, sent in turn.
fn requests(args: &Args, client: usize) -> Vec<Vec<u8>> {
    let statements = match args.kind {
        Kind::Insert => vec![insert(client)],
        Kind::Read | Kind::Linearizable => {
            // Any spread will do, as long as it is the same in each run.
            let id = |i: u64| (client as u64 * 7919 + i * 104_729) % args.ids + 1;
            (0..32).map(|i| select(id(i))).collect()
        }
    };
    let request = |statement: &String| match args.websocket {
        true => frames::execute(statement),
        false if args.kind == Kind::Linearizable => {
            pipeline(args.address, "syncline-read: linearizable\r\n", statement)
        }
        false => pipeline(args.address, "", statement),
    };
    statements.iter().map(request).collect()
}

/// One connection.
struct Connection {
    stream: TcpStream,
    requests: Vec<Vec<u8>>,
    next: usize,
    sent: usize,
    received: Vec<u8>,
    /// Head and body together, once the head is there.
    whole: Option<usize>,
    websocket: bool,
    begun: Instant,
}

impl Connection {
    fn open(args: &Args, client: usize) -> Result<Self> {
        let mut stream = std::net::TcpStream::connect(args.address)?;
        stream.set_nodelay(true)?;
        if args.websocket {
            frames::begin(&mut stream, args.address)?;
        }
        stream.set_nonblocking(true)?;
        Ok(Connection {
            stream: TcpStream::from_std(stream),
            requests: requests(args, client),
            next: 0,
            sent: 0,
            received: Vec::with_capacity(4096),
            whole: None,
            websocket: args.websocket,
            begun: Instant::now(),
        })
    }

    /// Sends what is left of the current request.
    fn send(&mut self) -> Result<()> {
        let request = &self.requests[self.next];
        while self.sent < request.len() {
            match self.stream.write(&request[self.sent..]) {
                Ok(n) => self.sent += n,
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Takes what has come; whether the answer is complete.
    fn receive(&mut self) -> Result<bool> {
        let mut chunk = [0; 4096];
        loop {
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err("the server closed a connection".into()),
                Ok(n) => self.received.extend_from_slice(&chunk[..n]),
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(e) => return Err(e.into()),
            }
            if self.whole.is_none() {
                self.whole = match self.websocket {
                    true => frames::whole_length(&self.received)?,
                    false => whole_length(&self.received)?,
                };
            }
            if self.whole.is_some_and(|whole| self.received.len() >= whole) {
                return Ok(true);
            }
        }
    }

    /// Ends this exchange.
    fn end(&mut self) -> Result<()> {
        match self.websocket {
            true => frames::check(&self.received)?,
            false => check(&self.received)?,
        }
        self.received.clear();
        self.whole = None;
        Ok(())
    }

    /// Begins the next exchange.
    fn begin(&mut self) -> Result<()> {
        self.sent = 0;
        self.next = (self.next + 1) % self.requests.len();
        self.begun = Instant::now();
        self.send()
    }
}

/// The length of the answer, head and body, once its head is complete.
pub fn whole_length(received: &[u8]) -> Result<Option<usize>> {
    let Some(head) = find(received, b"\r\n\r\n").map(|at| at + 4) else { return Ok(None) };
    let text = std::str::from_utf8(&received[..head])?;
    let length = text.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
    });
    let length = length.ok_or_else(|| format!("an answer without a length: {text}"))?;
    Ok(Some(head + length))
}

/// A figure of failed requests would be a lie.
fn check(answer: &[u8]) -> Result<()> {
    if answer.starts_with(b"HTTP/1.1 200") && find(answer, b"\"error\"").is_none() {
        return Ok(());
    }
    Err(format!("not what was asked for: {}", String::from_utf8_lossy(answer)).into())
}

/// Clients share the processors with the server, so this must be fast.
pub fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    let start = haystack.as_ptr();
    // SAFETY: each pointer comes with the length of its slice.
    let found =
        unsafe { libc::memmem(start.cast(), haystack.len(), needle.as_ptr().cast(), needle.len()) };
    (!found.is_null()).then(|| found.addr() - start.addr())
}

/// The `load` command: prints the rate a second, then p50, p99, p99.9 and max in milliseconds.
pub fn run(args: &Args) -> Result<()> {
    let mut poll = Poll::new()?;
    let mut connections = Vec::with_capacity(args.connections);
    for client in 0..args.connections {
        let mut connection = Connection::open(args, client)?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut connection.stream, Token(client), interest)?;
        connections.push(connection);
    }
    let started = Instant::now();
    let deadline = started + Duration::from_secs_f64(args.for_seconds);
    for connection in &mut connections {
        connection.begun = Instant::now();
        connection.send()?;
    }
    let mut latencies = exchange(&mut poll, &mut connections, deadline, args.rate)?;
    let rate = latencies.len() as f64 / started.elapsed().as_secs_f64();
    let [p50, p99, p999, max] = [0.5, 0.99, 0.999, 1.0].map(|q| latencies.quantile(q));
    println!("{rate} {p50} {p99} {p999} {max}");
    Ok(())
}

fn exchange(
    poll: &mut Poll,
    connections: &mut [Connection],
    deadline: Instant,
    rate: Option<f64>,
) -> Result<Latencies> {
    let mut events = Events::with_capacity(1024);
    let mut latencies = Latencies::default();
    let every = rate.map(|rate| Duration::try_from_secs_f64(1.0 / rate)).transpose()?;
    let (mut idle, mut due) = (VecDeque::<usize>::new(), Instant::now());
    while Instant::now() < deadline {
        while let Some(every) = every
            && due <= Instant::now()
            && let Some(client) = idle.pop_front()
        {
            connections[client].begin()?;
            due += every;
        }
        let wait = match idle.is_empty() {
            true => Duration::from_millis(100),
            false => due.saturating_duration_since(Instant::now()),
        };
        poll.poll(&mut events, Some(wait))?;
        for event in &events {
            let connection = &mut connections[event.token().0];
            if event.is_writable() {
                connection.send()?;
            }
            while event.is_readable() && connection.receive()? {
                latencies.record(connection.begun.elapsed());
                connection.end()?;
                match every {
                    Some(_) => idle.push_back(event.token().0),
                    None => connection.begin()?,
                }
            }
        }
    }
    Ok(latencies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_whole_when_its_body_is() {
        let head = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n";
        assert_eq!(whole_length(&head[..20]).unwrap(), None);
        assert_eq!(whole_length(head).unwrap(), Some(head.len() + 5));
    }

    #[test]
    fn a_failed_request_is_no_figure() {
        assert!(check(b"HTTP/1.1 200 OK\r\n\r\n{\"results\":[]}").is_ok());
        assert!(check(b"HTTP/1.1 503 Busy\r\n\r\n{}").is_err());
        assert!(check(b"HTTP/1.1 200 OK\r\n\r\n{\"type\":\"error\"}").is_err());
    }
}
