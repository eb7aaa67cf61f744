//! Makes any broker misbehave, behind the seam that the product uses.

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use syncline_base::error::{Error, Result};
use syncline_transport::queue::{Broker, Call, Queue, Record, Topic, TopicKind, Traffic};

use super::brokers::{finish, topic};
use super::retry;

#[derive(Default)]
pub struct Lies {
    pub repeats: bool,
    /// Acknowledges records without storing them.
    pub swallows: bool,
    /// After so many more records, one fails.
    pub cut_after: Option<usize>,
    /// After that, it fails again and again after so many records.
    pub cut_every: Option<usize>,
    /// The nodes that cannot reach it.
    pub cut_off: Vec<&'static str>,
    pub largest: Option<usize>,
    /// Records below this offset have expired.
    pub oldest: u64,
    /// Part of the real topic's name.
    generation: usize,
}

#[derive(Clone)]
pub struct Liar {
    real: Arc<dyn Broker>,
    topic: Topic,
    lies: Arc<Mutex<Lies>>,
}

impl Liar {
    /// It lies about one topic of the database.
    pub fn new(url: &str, database: &str, kind: TopicKind) -> Liar {
        Liar {
            real: syncline_transport::queue::broker(url).unwrap(),
            topic: Topic { kind, ..topic(database) },
            lies: Arc::default(),
        }
    }

    pub fn lies(&self) -> MutexGuard<'_, Lies> {
        self.lies.lock().unwrap()
    }

    fn real_topic(&self, generation: usize) -> Box<dyn Queue> {
        retry("the topic opens", || {
            let mut queue = finish(self.real.open(&renamed(&self.topic, generation)))?;
            finish(queue.offsets()).map(|_| queue)
        })
    }

    pub fn end(&self) -> u64 {
        let generation = self.lies().generation;
        finish(self.real_topic(generation).offsets()).unwrap().end
    }

    /// Replaces the topic with one that has its records below `end`, so that the later offsets are used again.
    pub fn truncate(&self, end: u64) {
        let (generation, mut next) = (self.lies().generation, 0);
        let (mut old, mut new) = (self.real_topic(generation), self.real_topic(generation + 1));
        while next < end {
            for record in finish(old.read(next, Duration::from_secs(1))).unwrap() {
                next = record.offset + 1;
                if record.offset < end {
                    finish(new.publish(record.bytes)).unwrap();
                }
            }
        }
        self.lies().generation += 1;
    }
}

fn renamed(topic: &Topic, generation: usize) -> Topic {
    Topic { database: topic.database.clone() + &"x".repeat(generation), ..topic.clone() }
}

impl fmt::Display for Liar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.real.fmt(f)
    }
}

impl Broker for Liar {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        if topic.kind != self.topic.kind {
            return self.real.open(topic);
        }
        let generation = self.lies().generation;
        Box::pin(async move {
            let real = self.real.open(&renamed(topic, generation)).await?;
            Ok(Box::new(LyingQueue {
                real,
                liar: self.clone(),
                generation,
                node: topic.node.clone(),
            }) as _)
        })
    }

    fn has_offsets(&self) -> bool {
        self.real.has_offsets()
    }

    fn gather_for(&self) -> Duration {
        self.real.gather_for()
    }
}

struct LyingQueue {
    real: Box<dyn Queue>,
    liar: Liar,
    generation: usize,
    node: String,
}

fn cut() -> Error {
    Error::unavailable("QUEUE_UNAVAILABLE", "the test has cut the connection")
}

impl LyingQueue {
    fn connected(&self) -> Result<MutexGuard<'_, Lies>> {
        Some(self.liar.lies())
            .filter(|it| {
                it.generation == self.generation && !it.cut_off.contains(&self.node.as_str())
            })
            .ok_or_else(cut)
    }

    fn copies(&self) -> Result<usize> {
        let mut lies = self.connected()?;
        if let Some(left) = lies.cut_after {
            lies.cut_after = left.checked_sub(1).or(lies.cut_every);
            if left == 0 {
                return Err(cut());
            }
        }
        Ok(if lies.swallows { 0 } else { 1 + usize::from(lies.repeats) })
    }
}

impl Queue for LyingQueue {
    fn largest_record(&self) -> usize {
        self.liar.lies().largest.unwrap_or(self.real.largest_record())
    }

    fn warnings(&self) -> Vec<String> {
        self.real.warnings()
    }

    fn publish(&mut self, record: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            for _ in 0..self.copies()? {
                self.real.publish(record.clone()).await?;
            }
            Ok(())
        })
    }

    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>> {
        Box::pin(async move {
            let from = from.max(self.connected()?.oldest);
            let records = self.real.read(from, wait).await?;
            // SQS drops a repeated publication, but may repeat a delivery.
            let repeats = self.connected()?.repeats && !self.liar.has_offsets();
            Ok(vec![records; 1 + usize::from(repeats)].concat())
        })
    }

    fn offsets(&mut self) -> Call<'_, Range<u64>> {
        Box::pin(async {
            let real = self.real.offsets().await?;
            Ok(real.start.max(self.connected()?.oldest)..real.end)
        })
    }

    fn traffic(&self) -> Traffic {
        self.real.traffic()
    }

    fn identity(&self) -> Option<NonZeroU64> {
        self.real.identity()
    }
}
