//! Waiting for an event that must come, with a deadline.

use std::thread;
use std::time::{Duration, Instant};

/// Longer than any event takes on a busy machine. A test that waits this long has failed.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Shorter than the leases and intervals of 30 s and more, which tests set to show that an event needs no timer.
pub const SOON: Duration = Duration::from_secs(20);

const LONGEST_PAUSE: Duration = Duration::from_millis(25);

#[track_caller]
pub fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    retry_within(PATIENCE, what, as_attempt(holds));
}

/// Like [`wait_until`], but fails after [`SOON`].
#[track_caller]
pub fn expect_soon(what: &str, holds: impl FnMut() -> bool) {
    retry_within(SOON, what, as_attempt(holds));
}

/// Repeats an attempt until it succeeds. At the deadline it panics with the last error.
#[track_caller]
pub fn retry<T>(what: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    retry_within(PATIENCE, what, attempt)
}

/// Keeps a client whose request failed from taking the processor from the nodes.
pub fn back_off() {
    thread::sleep(LONGEST_PAUSE);
}

#[track_caller]
pub fn retry_within<T>(
    limit: Duration,
    what: &str,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(began.elapsed() < limit, "timed out: {what}: {error}"),
        }
        // A quick event is noticed at once, and a slow one costs few attempts.
        thread::sleep((began.elapsed() / 4).clamp(Duration::from_millis(2), LONGEST_PAUSE));
    }
}

fn as_attempt(mut holds: impl FnMut() -> bool) -> impl FnMut() -> Result<(), String> {
    move || if holds() { Ok(()) } else { Err("not yet".into()) }
}
