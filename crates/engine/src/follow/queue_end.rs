//! Reads a queue to its end, before its follower is promoted. A leader reads no queue, so the rest would be lost.

use std::time::{Duration, Instant};

use syncline_base::change::Version;
use syncline_base::error::Result;

use super::follower::Follower;

/// A queue that fails for so long counts as unreachable. A broker that has just restarted needs a few seconds.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);

/// What a queue still has for a copy.
#[derive(Clone, Copy, Default)]
pub(crate) struct QueueRest {
    /// An estimate, but 0 only with proof.
    pub records: u64,
    /// The highest version that its messages have named.
    pub announced: Version,
    /// It rises with every record, also inside a large message.
    pub records_read: u64,
    /// The last poll has read the queue without an error, though perhaps nothing came.
    pub is_answering: bool,
    /// How long a queue that answers may withhold its records.
    pub longest_delay: Duration,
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
        let rest = self.poll_until(end);
        if rest.records > 0 {
            let (records, cause) = (rest.records, self.shared.health().note);
            return Some(format!("at least {records} records of the queue are unread: {cause}"));
        }
        let reached = self.shared.position().version;
        (rest.announced > reached).then(|| {
            format!(
                "the old leader had reached version {}, but the queue continues this copy only to version {reached}",
                rest.announced
            )
        })
    }

    /// Polls until `end` is reached, or nothing has moved for too long. A large backlog may take any time.
    fn poll_until(&mut self, end: u64) -> QueueRest {
        let (mut idle_since, mut failing_since) = (None, None);
        let mut rest = self.upstream.queue_rest(end);
        while rest.records > 0 && !self.ended {
            let before = (rest.records_read, self.shared.position());
            // A failure shows in the database's health.
            let _ = self.poll();
            rest = self.upstream.queue_rest(end);
            if (rest.records_read, self.shared.position()) != before {
                (idle_since, failing_since) = (None, None);
                continue;
            }

            // Both times count from the end of a poll, so that one slow failure gets a second attempt.
            let now = Instant::now();
            failing_since = failing_since.or(Some(now)).filter(|_| !rest.is_answering);
            let is_unreachable = failing_since.is_some_and(|since| now - since >= FAILURE_TIMEOUT);
            let idle_for = now - *idle_since.get_or_insert(now);
            if is_unreachable || idle_for >= rest.longest_delay {
                break;
            }
            std::thread::sleep(RETRY);
        }
        rest
    }

    fn find_queue_end(&mut self) -> Result<Option<u64>> {
        let began = Instant::now();
        loop {
            match self.upstream.queue_end() {
                Err(_) if began.elapsed() < FAILURE_TIMEOUT => std::thread::sleep(RETRY),
                end => return end,
            }
        }
    }
}
