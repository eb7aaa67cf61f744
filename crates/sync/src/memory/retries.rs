//! When held rows are retried.
//!
//! | A row that | is retried |
//! | --- | --- |
//! | waits for another row or a lock | in every round, unless the retries have used up their share of the line |
//! | B has refused | at each start, and then after pauses that grow from a second to ten minutes |
//! | is costly to send | once the time since its last attempt has paid for its bytes, even across restarts |

use std::time::{Duration, Instant};

use syncline_base::backoff::Backoff;

use crate::options::SyncOptions;
use crate::record::held::Held;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// Retries take at most one part in this many of the time.
const TIME_MULTIPLE: u32 = 10;
/// Retries send at most this much on average: an eighth of a line of 256 kbit/s.
const BYTES_PER_SECOND: u64 = 4 << 10;
/// Retries that cost less than this need no pause.
const FREE: Cost = Cost { time: Duration::from_millis(500), bytes: 64 << 10 };
const COSTLY_ROW_BYTES: usize = 256 << 10;

pub(crate) fn is_costly(row: &[u8]) -> bool {
    row.len() >= COSTLY_ROW_BYTES
}

/// Whether a costly row has waited long enough. Like any row, it is tried at least once in each `--walk`.
pub(crate) fn is_paid_for(held: &Held, row: &[u8], options: &SyncOptions, now: u64) -> bool {
    let seconds = (row.len() as u64 / BYTES_PER_SECOND).min(options.walk_within.as_secs());
    now.abs_diff(held.since) >= seconds
}

/// The held rows that a round retries, besides those that it holds itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    Nothing,
    Waiting,
    All,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cost {
    pub time: Duration,
    pub bytes: u64,
}

pub(crate) struct RetrySchedule {
    /// What the present round retries.
    pub due: Due,
    waiting_at: Instant,
    refused_at: Instant,
    pauses: Backoff,
}

impl Default for RetrySchedule {
    fn default() -> RetrySchedule {
        let now = Instant::now();
        RetrySchedule {
            due: Due::All,
            waiting_at: now,
            refused_at: now,
            pauses: Backoff::new(FIRST_PAUSE, MAX_PAUSE),
        }
    }
}

impl RetrySchedule {
    pub fn begin_round(&mut self) {
        let now = Instant::now();
        self.due = match (now >= self.waiting_at, now >= self.refused_at) {
            (false, _) => Due::Nothing,
            (true, false) => Due::Waiting,
            (true, true) => Due::All,
        };
    }

    /// Makes the waiting rows due, because the rows that they wait for may have arrived.
    pub fn wake_waiting(&mut self) {
        self.waiting_at = Instant::now();
    }

    /// Starts the pauses again, because B has begun or ceased to refuse rows.
    pub(crate) fn reset(&mut self) {
        self.pauses.reset();
        self.refused_at = self.refused_at.min(Instant::now() + FIRST_PAUSE);
    }

    /// Records a round's retries, after which rows are still held.
    pub(crate) fn finish_round(&mut self, cost: Cost, options: &SyncOptions) {
        if cost.time > FREE.time || cost.bytes > FREE.bytes {
            let pause = (cost.time * TIME_MULTIPLE)
                .min(MAX_PAUSE)
                .max(Duration::from_secs(cost.bytes / BYTES_PER_SECOND));
            self.waiting_at = Instant::now() + pause.min(options.walk_within);
        }
        if self.due == Due::All {
            self.refused_at = Instant::now() + self.pauses.next_pause().min(options.walk_within);
        }
    }
}
