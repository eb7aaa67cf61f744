//! Clients that read and write on three nodes, and the checks of what they saw.
//!
//! A write appends a unique value for a key, and a read returns the key's last value. So each key is a register, and
//! the final table gives the order of all writes that survived.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::linearizable::{Access, Operation, UNKNOWN, Verdict, check};
use crate::support::client::{run, send};
use crate::support::{back_off, retry, wait_until};

pub const TABLE: &str =
    "CREATE TABLE writes (place INTEGER PRIMARY KEY, key INTEGER, value INTEGER)";
pub const SURVIVING: &str = "SELECT value FROM writes ORDER BY place";
pub const NODES: usize = 3;
const KEYS: usize = 3;
const TIMEOUT: &str = "Syncline-Timeout: 3s";
const SEARCH_BUDGET: usize = 2_000_000;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Request {
    Write,
    Linearizable,
    /// A read that looks for this value, with the receipt of its write.
    After(u64),
    Any,
}

#[derive(Debug, Clone, Copy)]
struct Event {
    request: Request,
    node: usize,
    key: usize,
    value: u64,
    start: u64,
    end: u64,
}

/// Sends requests and records them. It leaves out failed reads, and takes a failed write for unknown unless
/// the node says otherwise.
pub struct Recorder {
    addresses: Vec<SocketAddr>,
    clock: AtomicU64,
    events: Mutex<Vec<Event>>,
}

impl Recorder {
    pub fn new(addresses: Vec<SocketAddr>) -> Recorder {
        Recorder { addresses, clock: 1.into(), events: Mutex::default() }
    }

    /// Waits until `new` acknowledges a write. Then it sends reads to the `old` leader, which `wake` lets run again.
    pub fn surprise(&self, old: usize, new: usize, wake: impl FnOnce()) {
        let (value, receipt) = retry("the new leader writes", || {
            self.write(new, 0).ok_or_else(|| "not acknowledged".into())
        });
        let after = format!("after={receipt}");
        let reads = [
            self.begin_read(old, 0, Request::Linearizable, "linearizable"),
            self.begin_read(old, 0, Request::After(value), &after),
        ];
        wake();
        reads.into_iter().for_each(|finish| finish());
    }

    /// `surviving` is the result of [`SURVIVING`] at the end.
    pub fn check(self, surviving: &[u64]) {
        let events = self.events.into_inner().unwrap();
        (0..KEYS).for_each(|key| assert_linearizable(&events, key));
        assert_session_guarantees(&events, surviving);
        let failed = events.iter().filter(|event| event.end == UNKNOWN).count();
        eprintln!("{} requests, {} writes kept, {failed} failed", events.len(), surviving.len());
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    /// The value and its receipt, if the write was acknowledged.
    fn write(&self, node: usize, key: usize) -> Option<(u64, String)> {
        let (value, start) = (self.tick(), self.tick());
        let sql = format!("INSERT INTO writes (key, value) VALUES ({key}, {value})");
        let answer = match run(self.addresses[node], &sql, &[TIMEOUT]) {
            // Not recorded, so the checks fail if it shows up after all.
            Err(refusal) if refusal.contains("nothing was written") => return None,
            answer => answer.ok(),
        };
        let end = answer.as_ref().map_or(UNKNOWN, |_| self.tick());
        self.events.lock().unwrap().push(Event {
            request: Request::Write,
            node,
            key,
            value,
            start,
            end,
        });
        answer.map(|answer| (value, answer.receipt().into()))
    }

    /// Sends a read. The returned function waits for the answer.
    fn begin_read(&self, node: usize, key: usize, request: Request, level: &str) -> impl FnOnce() {
        let filter = match request {
            Request::After(own) => format!("value = {own}"),
            _ => format!("key = {key}"),
        };
        let sql = format!("SELECT value FROM writes WHERE {filter} ORDER BY place DESC LIMIT 1");
        let (start, header) = (self.tick(), format!("Syncline-Read: {level}"));
        let pending = send(self.addresses[node], &sql, &[&header, TIMEOUT]);
        move || match pending.answer() {
            Ok(answer) => {
                let (end, value) = (self.tick(), answer.numbers().pop().unwrap_or(0));
                self.events.lock().unwrap().push(Event { request, node, key, value, start, end });
            }
            Err(error) => {
                assert!(!error.contains("UNDONE"), "n{node} denies an acknowledged write: {error}");
                back_off();
            }
        }
    }

    /// Each node has a client that writes, one that reads linearizably, and one that reads the local copy.
    pub fn step(&self, client: usize, turn: usize) {
        let (node, key) = (client % NODES, turn % KEYS);
        match client / NODES {
            0 => {
                let Some((value, receipt)) = self.write(node, key) else { return back_off() };
                let other = (node + 1 + turn % 2) % NODES;
                self.begin_read(other, key, Request::After(value), &format!("after={receipt}"))();
            }
            1 => self.begin_read(node, key, Request::Linearizable, "linearizable")(),
            _ => self.begin_read(node, key, Request::Any, "any")(),
        }
    }

    /// Waits until every node has served every kind of request some more times, so that no check is vacuous.
    pub fn wait_for_progress(&self) {
        let (from, kind) = (self.events.lock().unwrap().len(), std::mem::discriminant);
        for request in [Request::Write, Request::Linearizable, Request::After(0), Request::Any] {
            for node in 0..NODES {
                wait_until(&format!("n{node} serves {request:?}"), || {
                    let events = self.events.lock().unwrap();
                    let served =
                        events[from..].iter().filter(|it| it.node == node && it.end != UNKNOWN);
                    served.filter(|it| kind(&it.request) == kind(&request)).count() >= 8
                });
            }
        }
    }
}

fn assert_linearizable(events: &[Event], key: usize) {
    let operation = |event: &Event| {
        let access = match event.request {
            Request::Write => Access::Write(event.value),
            Request::Linearizable => Access::Read(event.value),
            _ => return None,
        };
        (event.key == key).then_some(Operation { start: event.start, end: event.end, access })
    };
    let verdict = check(events.iter().filter_map(operation).collect(), SEARCH_BUDGET);
    if let Verdict::ViolatedNear(time) = verdict {
        let mut near: Vec<_> = events.iter().filter(|event| operation(event).is_some()).collect();
        near.sort_by_key(|event| event.start);
        let at = near.partition_point(|event| event.start < time);
        near.iter().skip(at.saturating_sub(20)).take(40).for_each(|event| eprintln!("{event:?}"));
    }
    assert_eq!(verdict, Verdict::Linearizable, "key {key}");
}

/// `surviving` has the values of the final table, in its order.
fn assert_session_guarantees(events: &[Event], surviving: &[u64]) {
    let places: HashMap<_, _> = [0].iter().chain(surviving).copied().zip(0..).collect();
    assert_eq!(places.len(), surviving.len() + 1, "a write took effect twice");
    let writes = events.iter().filter(|event| event.request == Request::Write);
    let written: HashSet<_> = writes.map(|event| event.value).collect();
    assert!(surviving.iter().all(|value| written.contains(value)), "a refused write took effect");
    let mut last_seen = [[0; KEYS]; NODES];
    for event in events {
        match (event.request, places.get(&event.value)) {
            (Request::Write, None) => assert_eq!(event.end, UNKNOWN, "lost: {event:?}"),
            (Request::Linearizable, None) => panic!("it saw a write that was undone: {event:?}"),
            // A local read may see an unacknowledged write that a rewind undoes later.
            (Request::Any, None) => assert!(written.contains(&event.value), "{event:?}"),
            (Request::After(own), _) => assert_eq!(event.value, own, "not seen: {event:?}"),
            (Request::Any, Some(&place)) => {
                let before = std::mem::replace(&mut last_seen[event.node][event.key], place);
                assert!(place >= before, "the node went back from {before} to {place}: {event:?}");
            }
            (Request::Write | Request::Linearizable, Some(_)) => {}
        }
    }
}
