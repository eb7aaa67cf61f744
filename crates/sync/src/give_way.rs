//! Starts over after another session's lock or schema change got in the way.
//!
//! The endpoints fail rather than risk a deadlock with the application. We then end both snapshots, which releases our
//! locks, and try again after a pause.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::contention::{has_server, is_contention};
use crate::endpoint::Endpoint;
use crate::endpoint::sort::OUT_OF_ORDER;
use crate::event::{Event, Events};
use crate::sides::Sides;

/// The pauses between attempts, about a minute in all.
const PAUSE_MILLIS: [u64; 10] = [100, 500, 1000, 2000, 4000, 8000, 10_000, 10_000, 10_000, 10_000];
/// The first of those, a few seconds in all.
const SHORT_PAUSES: usize = 4;
const SHORT_PATIENCE: Duration = Duration::from_secs(5);
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Shorter waits are normal during a migration, and are not reported.
const REPORT_AFTER: Duration = Duration::from_secs(2);

/// Receives B and the cause while a round waits for another session, so that a site can report the wait.
pub(crate) type OnWait<'a> = &'a dyn Fn(&mut dyn Endpoint, &Error);

/// The error after a stop request. All written batches are complete.
pub(crate) fn interrupted() -> Error {
    Error::retry(codes::INTERRUPTED, "stopped; what was written by now is complete and kept")
        .hint("run the same command again to resume")
}

/// How long [`retry`] waits for another session.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Patience {
    Long,
    /// The caller can pause the table that is in the way, so that the others go on.
    Short,
}

/// Repeats `attempt` once for each table that an endpoint turns out to have to sort. A first copy learns that only
/// while it writes, since it takes no digests before.
pub(crate) fn until_sorted<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut seen = HashSet::new();
    loop {
        match attempt() {
            // The message names the table.
            Err(error)
                if error.code() == OUT_OF_ORDER && seen.insert(error.message().to_owned()) => {}
            result => return result,
        }
    }
}

/// Repeats `attempt` while it fails because of another session.
pub(crate) fn retry<T>(
    sides: &mut Sides<'_>,
    stop: &AtomicBool,
    patience: Patience,
    events: &mut Events<'_>,
    on_wait: OnWait<'_>,
    mut attempt: impl FnMut(&mut Sides<'_>, &mut Events<'_>) -> Result<T>,
) -> Result<T> {
    let pauses =
        if patience == Patience::Short { &PAUSE_MILLIS[..SHORT_PAUSES] } else { &PAUSE_MILLIS };
    let first_attempt = Instant::now();
    for pause in pauses.iter().copied().map(Duration::from_millis) {
        let error = match attempt(sides, events) {
            Err(error) if patience == Patience::Short && error.table().is_some() => {
                return Err(error);
            }
            // An endpoint may itself have waited for the lock.
            Err(error)
                if patience == Patience::Short
                    && error.code() == codes::ENDPOINT_BUSY
                    && first_attempt.elapsed() >= SHORT_PATIENCE =>
            {
                sides.both(|end, _| end.end())?;
                return Err(error);
            }
            Err(error) if has_server(sides) && is_contention(&error) => error,
            result => return result,
        };
        sides.both(|end, _| end.end())?;
        events(Event::Note(&format!("{}; trying again", error.message())));
        if first_attempt.elapsed() >= REPORT_AFTER {
            on_wait(sides.b, &error);
        }
        let started = Instant::now();
        while started.elapsed() < pause {
            if stop.load(Ordering::Relaxed) {
                return Err(interrupted());
            }
            std::thread::sleep(STOP_CHECK_INTERVAL);
        }
    }
    attempt(sides, events)
}
