//! The table of a node's streams, and the order in which they leave it.
//!
//! The number of streams is bounded. Some SDKs leave a stream open after each query, so a full table evicts the
//! longest idle stream outside a transaction. A new stream is refused only if all are in use or in transactions.
//! The same holds among the streams of a database that has reached its share.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use super::baton::UsedTurns;
use super::stream::{Parked, SqlStream, StreamLocation};

pub(super) enum Slot {
    InUse,
    /// In use by a running response that has already sent this baton.
    Answering,
    /// With its expiry time.
    Idle(Box<SqlStream>, Instant),
    /// That time has passed.
    Parked(Box<SqlStream<Parked>>, Instant),
}

/// An expiry time and a key. It is stale if the stream was used since, and is then skipped.
type Entry = (Instant, u128);

#[derive(Default)]
pub(super) struct StreamTable {
    pub slots: HashMap<u128, Slot>,
    pub used: UsedTurns,
    /// In order of expiry.
    idle: VecDeque<Entry>,
    parked: VecDeque<Entry>,
}

impl StreamTable {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn put(&mut self, key: u128, stream: Box<SqlStream>, deadline: Instant) {
        self.slots.insert(key, Slot::Idle(stream, deadline));
        self.idle.push_back((deadline, key));
        if self.idle.len() + self.parked.len() > 2 * self.slots.len() + 64 {
            for order in [&mut self.idle, &mut self.parked] {
                order.retain(|entry| current(&self.slots, entry).is_some());
            }
        }
    }

    /// Removes the stream that idled longest outside any transaction, of one database or of any.
    pub fn evict(&mut self, database: Option<&str>) -> Option<Slot> {
        for order in [&mut self.idle, &mut self.parked] {
            while order.front().is_some_and(|entry| current(&self.slots, entry).is_none()) {
                order.pop_front();
            }
        }
        let is_disposable = |entry: &&Entry| {
            let owner = match current(&self.slots, entry) {
                Some(Slot::Parked(stream, _)) => &stream.database,
                Some(Slot::Idle(stream, _)) if stream.is_known_autocommit() => &stream.database,
                _ => return false,
            };
            database.is_none_or(|key| key == owner)
        };
        let (_, key) = self.parked.iter().chain(&self.idle).find(is_disposable)?;
        self.slots.remove(key)
    }

    /// Parks or ends the streams that have been idle for too long. Returns their sessions, for the caller to drop.
    pub fn expire(&mut self, now: Instant, may_park: bool) -> Vec<StreamLocation> {
        let mut expired = Vec::new();
        while let Some(&entry) = self.idle.front().filter(|(deadline, _)| *deadline <= now) {
            self.idle.pop_front();

            let (deadline, key) = entry;
            if current(&self.slots, &entry).is_none() {
                continue;
            }
            let Some(Slot::Idle(stream, _)) = self.slots.remove(&key) else { continue };
            let Some(parked) = stream.parked().filter(|_| may_park) else {
                expired.push(stream.place);
                continue;
            };
            let (stream, session) = (*stream).moved(parked);
            self.slots.insert(key, Slot::Parked(stream, deadline));
            self.parked.push_back(entry);
            expired.push(session);
        }
        expired
    }
}

fn current<'a>(slots: &'a HashMap<u128, Slot>, (deadline, key): &Entry) -> Option<&'a Slot> {
    slots.get(key).filter(
        |slot| matches!(slot, Slot::Idle(_, until) | Slot::Parked(_, until) if until == deadline),
    )
}
