//! Remembers the tables that were locked or unreadable. Finding that out takes seconds, so such a table is tried at
//! growing intervals, and stays paused in between.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use syncline_base::backoff::Backoff;
use syncline_base::error::Error;

use crate::contention::{is_contention, is_unreadable};

const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// By the table's name.
#[derive(Default)]
pub(crate) struct Obstacles(HashMap<String, Obstacle>);

struct Obstacle {
    cause: Error,
    retry_at: Instant,
    pauses: Backoff,
}

impl Obstacles {
    /// The tables whose next try is not due, with their causes.
    pub fn waiting(&self, now: Instant) -> impl Iterator<Item = (&str, &Error)> {
        let waiting = self.0.iter().filter(move |(_, obstacle)| obstacle.retry_at > now);
        waiting.map(|(table, obstacle)| (table.as_str(), &obstacle.cause))
    }

    /// Remembers the paused tables of a run that `began` then.
    pub fn update(&mut self, causes: &[(String, Error)], began: Instant) {
        let mut before = std::mem::take(&mut self.0);
        for (table, cause) in
            causes.iter().filter(|(_, cause)| is_contention(cause) || is_unreadable(cause))
        {
            let mut obstacle = before.remove(table).unwrap_or_else(|| Obstacle {
                cause: cause.duplicate(),
                retry_at: began,
                pauses: Backoff::new(FIRST_PAUSE, MAX_PAUSE),
            });
            if obstacle.retry_at <= began {
                obstacle.cause = cause.duplicate();
                obstacle.retry_at = Instant::now() + obstacle.pauses.next_pause();
            }
            self.0.insert(table.clone(), obstacle);
        }
    }
}
