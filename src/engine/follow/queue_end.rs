//! Reads a queue to its end, before its follower is promoted. A leader reads no queue, so the rest would be lost.

use std::time::{Duration, Instant};

use super::follower::Follower;
use crate::change::Version;
use crate::error::Result;

/// A queue that brings nothing for so long counts as unreachable. A broker that has just restarted needs a few seconds.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Without offsets, the end recedes for as long as somebody publishes.
const READ_TIMEOUT: Duration = Duration::from_secs(1800);
const RETRY: Duration = Duration::from_millis(100);

/// What a queue still has for a copy.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueRest {
    pub records: u64,
    /// The highest version that its messages have named.
    pub announced: Version,
}

impl Follower {
    /// Applies all that its queue has now, if it follows one. Returns what may be missing afterwards, as a sentence.
    pub fn read_queue_to_end(&mut self) -> Option<String> {
        let end = match self.find_queue_end() {
            Ok(end) => end?,
            Err(error) => {
                let cause = error.message();
                return Some(format!("the queue has an unknown number of unread records: {cause}"));
            }
        };
        let began = Instant::now();
        let mut advanced = began;
        let mut rest = self.upstream.queue_rest(end);
        while rest.records > 0 {
            let before = (rest, self.shared.position());
            // A failure shows in the database's health.
            let _ = self.poll();
            rest = self.upstream.queue_rest(end);
            if began.elapsed() < READ_TIMEOUT && (rest, self.shared.position()) != before {
                advanced = Instant::now();
            } else if advanced.elapsed() < STALL_TIMEOUT && !self.ended {
                std::thread::sleep(RETRY);
            } else {
                let (records, cause) = (rest.records, self.shared.health().note);
                return Some(format!(
                    "at least {records} records of the queue are unread: {cause}"
                ));
            }
        }
        let reached = self.shared.position().version;
        (rest.announced > reached).then(|| {
            format!(
                "the old leader had reached version {}, but the queue continues this copy only to version {reached}",
                rest.announced
            )
        })
    }

    fn find_queue_end(&mut self) -> Result<Option<u64>> {
        let began = Instant::now();
        loop {
            match self.upstream.queue_end() {
                Err(_) if began.elapsed() < STALL_TIMEOUT => std::thread::sleep(RETRY),
                end => return end,
            }
        }
    }
}
