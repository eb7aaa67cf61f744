//! Clients that send a statement a request, as ORMs do, and retry after a conflict. One thread serves all of them.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use super::workload::{ACCOUNTS_PER_BRANCH, Prepared, Values, Workload};
use crate::load::{find, whole_length};
use crate::table::Latencies;
use crate::{Result, frames};

const THINKING: Duration = Duration::from_millis(1);

/// What the clients do, and where.
#[derive(Clone, Copy)]
pub struct Load {
    pub address: SocketAddr,
    pub clients: usize,
    pub workload: Workload,
    pub begin: &'static str,
    pub over_websocket: bool,
    pub scale: u64,
}

impl Load {
    /// Concurrent transactions of 16 clients over HTTP.
    pub fn usual(address: SocketAddr, workload: Workload, scale: u64) -> Load {
        let begin = "BEGIN CONCURRENT";
        Load { address, clients: 16, workload, begin, over_websocket: false, scale }
    }
}

#[derive(Default)]
pub struct Figures {
    /// Committed transactions a second.
    pub rate: f64,
    /// Of all attempts.
    pub conflict_share: f64,
    /// The commits of the client with the fewest, relative to the mean.
    pub least_served: f64,
    pub latencies: Latencies,
}

/// The statements of a transaction, from BEGIN to COMMIT.
struct Script {
    load: Load,
    statements: Vec<Prepared>,
    rollback: Prepared,
}

struct Client {
    stream: TcpStream,
    received: Vec<u8>,
    baton: Option<String>,
    values: Values,
    /// The statement that is under way; none for the ROLLBACK after a conflict.
    step: Option<usize>,
    began: Instant,
    body: String,
}

/// How an answer has left its transaction.
enum Progress {
    GoesOn,
    Conflict,
    Committed,
}

impl Client {
    fn connect(load: &Load) -> Result<Client> {
        let mut stream = std::net::TcpStream::connect(load.address)?;
        stream.set_nodelay(true)?;
        if load.over_websocket {
            frames::begin(&mut stream, load.address)?;
        }
        stream.set_nonblocking(true)?;
        Ok(Client {
            stream: TcpStream::from_std(stream),
            received: Vec::new(),
            baton: None,
            values: Values::default(),
            step: Some(0),
            began: Instant::now(),
            body: String::new(),
        })
    }

    fn draw(&mut self, random: &mut u64, scale: u64) {
        let mut from_one_to = |last: u64| {
            *random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            ((*random >> 24) % last + 1) as i64
        };
        self.values = Values {
            account: from_one_to(scale * ACCOUNTS_PER_BRANCH),
            teller: from_one_to(scale * 10),
            branch: from_one_to(scale),
            delta: from_one_to(10_001) - 5_001,
            answered: 0,
        };
        self.began = Instant::now();
    }

    fn is_last_request(&self, script: &Script) -> bool {
        !script.load.workload.is_interactive()
            || self.step.is_none_or(|step| step + 1 == script.statements.len())
    }

    /// A request is far smaller than a socket's buffer, which is empty.
    fn send(&mut self, script: &Script) -> Result<()> {
        let statement = self.step.map_or(&script.rollback, |step| &script.statements[step]);
        let close = if self.is_last_request(script) { r#",{"type":"close"}"# } else { "" };
        let body = &mut self.body;
        body.clear();
        if script.load.over_websocket {
            statement.write_json(&self.values, body);
            return Ok(self.stream.write_all(&frames::execute(body))?);
        }
        match &self.baton {
            Some(baton) => body.extend([r#"{"baton":""#, baton, r#"","requests":["#]),
            None => body.push_str(r#"{"baton":null,"requests":["#),
        }
        if script.load.workload == Workload::Batch {
            body.push_str(r#"{"type":"batch","batch":{"steps":["#);
            for (index, statement) in script.statements.iter().enumerate() {
                body.push_str(if index > 0 { r#",{"stmt":"# } else { r#"{"stmt":"# });
                statement.write_json(&self.values, body);
                body.push('}');
            }
            body.push_str("]}");
        } else {
            body.push_str(r#"{"type":"execute","stmt":"#);
            statement.write_json(&self.values, body);
        }
        body.extend(["}", close, "]}"]);
        let request = format!(
            "POST /v2/pipeline HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        Ok(self.stream.write_all(request.as_bytes())?)
    }

    /// Takes what has come, and returns whether the answer is complete.
    fn receive(&mut self, load: &Load) -> Result<bool> {
        let mut chunk = [0; 4096];
        loop {
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err("the server closed a connection".into()),
                Ok(n) => self.received.extend_from_slice(&chunk[..n]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error.into()),
            }
            let whole = match load.over_websocket {
                true => frames::whole_length(&self.received)?,
                false => whole_length(&self.received)?,
            };
            if whole.is_some_and(|whole| self.received.len() >= whole) {
                return Ok(true);
            }
        }
    }

    fn text_after(&self, label: &[u8]) -> Option<&str> {
        let rest = &self.received[find(&self.received, label)? + label.len()..];
        std::str::from_utf8(&rest[..find(rest, b"\"")?]).ok()
    }

    /// Reads the complete answer, and chooses the next step.
    fn advance(&mut self, script: &Script) -> Result<Progress> {
        let has_failed = find(&self.received, b"\"message\"").is_some();
        let is_conflict = has_failed && find(&self.received, b"SQLITE_BUSY_SNAPSHOT").is_some();
        let is_ok = script.load.over_websocket || self.received.starts_with(b"HTTP/1.1 200");
        if !is_ok || (has_failed && !is_conflict) {
            let answer = String::from_utf8_lossy(&self.received);
            return Err(format!("not what was asked for: {answer}").into());
        }
        self.baton = self.text_after(br#""baton":""#).map(str::to_owned);
        if self.step == Some(1) {
            let value = self.text_after(br#""value":""#).and_then(|text| text.parse().ok());
            self.values.answered = value.unwrap_or(0);
        }
        let is_last = self.is_last_request(script);
        self.received.clear();

        let progress = match self.step {
            _ if is_conflict => Progress::Conflict,
            Some(_) if is_last => Progress::Committed,
            _ => Progress::GoesOn,
        };
        self.step = match self.step {
            // Closing an HTTP stream has rolled it back.
            _ if is_conflict && (script.load.over_websocket || !is_last) => None,
            Some(step) if !is_last => Some(step + 1),
            _ => Some(0),
        };
        Ok(progress)
    }
}

/// Waits for an answer. epoll's own timeout has only milliseconds.
fn wait(poll: &mut Poll, events: &mut Events, until: Option<Instant>) -> Result<()> {
    let Some(until) = until else {
        return Ok(poll.poll(events, Some(Duration::from_millis(100)))?);
    };
    let left = until.saturating_duration_since(Instant::now());
    if !left.is_zero() {
        let mut ready = libc::pollfd { fd: poll.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let timeout = libc::timespec { tv_sec: 0, tv_nsec: left.subsec_nanos().into() };
        // SAFETY: the pointers are to one descriptor and one timeout, which outlive the call.
        unsafe { libc::ppoll(&raw mut ready, 1, &raw const timeout, std::ptr::null()) };
    }
    Ok(poll.poll(events, Some(Duration::ZERO))?)
}

/// Runs the load for so long. Each client then finishes its transaction, so that none is left open.
pub fn run(load: Load, duration: Duration) -> Result<Figures> {
    let mut first_commit = None;
    run_until(load, None, &mut |_| {
        first_commit.get_or_insert_with(Instant::now).elapsed() >= duration
    })
}

/// Runs the load until `is_enough`, which gets the latency of each commit. At a fixed `rate`, a latency counts from
/// when the transaction was due.
pub fn run_until(
    load: Load,
    rate: Option<NonZeroU32>,
    is_enough: &mut dyn FnMut(Duration) -> bool,
) -> Result<Figures> {
    let mut statements = load.workload.statements().to_vec();
    if load.workload.has_begin() {
        statements.insert(0, load.begin);
        statements.push("COMMIT");
    }
    let statements = statements.into_iter().map(Prepared::new).collect();
    let script = Script { load, statements, rollback: Prepared::new("ROLLBACK") };
    let mut random = std::time::UNIX_EPOCH.elapsed()?.as_nanos() as u64;
    let mut poll = Poll::new()?;
    let mut clients = Vec::new();
    for number in 0..load.clients {
        let mut client = Client::connect(&load)?;
        poll.registry().register(&mut client.stream, Token(number), Interest::READABLE)?;
        clients.push(client);
    }

    let started = Instant::now();
    // Clients with their next request's time, the earliest first.
    let mut thinking: VecDeque<(Instant, usize)> = VecDeque::new();
    for (number, client) in clients.iter_mut().enumerate() {
        client.draw(&mut random, load.scale);
        thinking.push_back((started, number));
    }
    let mut events = Events::with_capacity(1024);
    let mut figures = Figures::default();
    let mut conflicts = 0;
    let mut commits = vec![0_usize; load.clients];
    let mut running = load.clients;
    let mut is_ending = false;
    while running > 0 {
        while let Some(&(due, number)) = thinking.front()
            && due <= Instant::now()
        {
            thinking.pop_front();
            clients[number].send(&script)?;
        }
        wait(&mut poll, &mut events, thinking.front().map(|(due, _)| *due))?;
        for event in &events {
            let number = event.token().0;
            let client = &mut clients[number];
            if !client.receive(&load)? {
                continue;
            }
            let progress = client.advance(&script)?;
            match progress {
                Progress::GoesOn => {}
                Progress::Conflict => conflicts += 1,
                Progress::Committed => {
                    commits[number] += 1;
                    let latency = client.began.elapsed();
                    figures.latencies.record(latency);
                    is_ending |= is_enough(latency);
                    client.draw(&mut random, load.scale);
                }
            }
            if client.step == Some(0) && is_ending {
                running -= 1;
            } else if let (Progress::Committed, Some(rate)) = (progress, rate) {
                client.began =
                    started + Duration::from_secs(figures.latencies.len() as u64) / rate.get();
                thinking.push_back((client.began, number));
            } else if load.workload == Workload::Thinking {
                thinking.push_back((Instant::now() + THINKING, number));
            } else {
                client.send(&script)?;
            }
        }
    }
    let committed = figures.latencies.len();
    figures.rate = committed as f64 / started.elapsed().as_secs_f64();
    figures.conflict_share = conflicts as f64 / (committed + conflicts) as f64;
    let fewest = commits.into_iter().min().unwrap_or(0);
    figures.least_served = (fewest * load.clients) as f64 / committed as f64;
    Ok(figures)
}
