//! Lets a signal end the retries and pauses of blocking connections, which cannot see their command's stop flag.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// How often a wait checks for a stop.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// After a signal, a healthy connection has this long to finish its batch and close its session.
const GRACE: Duration = Duration::from_secs(3);

static REQUESTED_AT: OnceLock<Instant> = OnceLock::new();

/// Only the command line calls this, since it affects the whole process.
pub(crate) fn request() {
    REQUESTED_AT.get_or_init(Instant::now);
}

pub(crate) fn is_requested() -> bool {
    REQUESTED_AT.get().is_some()
}

/// Whether even a transfer that makes progress must end.
pub(crate) fn is_overdue() -> bool {
    REQUESTED_AT.get().is_some_and(|at| at.elapsed() >= GRACE)
}

/// Sleeps, but wakes early if a stop is requested.
pub(crate) fn sleep(duration: Duration) {
    let began = Instant::now();
    while began.elapsed() < duration && !is_requested() {
        std::thread::sleep(duration.saturating_sub(began.elapsed()).min(CHECK_INTERVAL));
    }
}
