//! Lets a signal end the retries and pauses of blocking connections, which cannot see their command's stop flag.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// How often a wait checks for a stop.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// After a signal, a healthy connection has this long to finish its batch and close its session.
const GRACE: Duration = Duration::from_secs(3);

static REQUESTED_AT: Mutex<Option<Instant>> = Mutex::new(None);
static SLEEPERS: Condvar = Condvar::new();

fn requested_at() -> MutexGuard<'static, Option<Instant>> {
    REQUESTED_AT.lock().expect("no panic while held")
}

/// Only the command line calls this, since it affects the whole process.
pub fn request() {
    requested_at().get_or_insert_with(Instant::now);
    SLEEPERS.notify_all();
}

pub fn is_requested() -> bool {
    requested_at().is_some()
}

/// Whether even a transfer that makes progress must end.
pub fn is_overdue() -> bool {
    requested_at().is_some_and(|at| at.elapsed() >= GRACE)
}

/// Sleeps, but wakes early if a stop is requested.
pub fn sleep(duration: Duration) {
    drop(SLEEPERS.wait_timeout_while(requested_at(), duration, |at| at.is_none()));
}
