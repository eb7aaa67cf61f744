//! Pause points and small sizes for the tests that run the program. Each is chosen by an environment variable.
//!
//! A hook changes timing or a threshold, and never a result. Release builds have none: there, [`variable`] is always
//! `None`, and the compiler removes what depends on it.

use std::fmt::Display;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::Duration;

#[inline]
fn variable(name: &str) -> Option<String> {
    if cfg!(debug_assertions) { std::env::var(name).ok() } else { None }
}

/// The lifetime of a lease of `run`.
#[inline]
pub fn lease_lifetime() -> Option<Duration> {
    variable("SYNCLINE_LEASE_MS")?.parse().ok().map(Duration::from_millis)
}

/// Whether `run` expects its command's tables at once.
#[inline]
pub fn expects_tables() -> bool {
    variable("SYNCLINE_EXPECT_TABLES").is_some()
}

/// Whether even a small table is loaded without its constraints.
#[inline]
pub fn loads_bare() -> bool {
    variable("SYNCLINE_LOAD_BARE").is_some()
}

/// The size of a slice of `sync --log`.
#[inline]
pub fn slice_rows() -> Option<usize> {
    variable("SYNCLINE_SLICE_ROWS")?.parse().ok()
}

/// Whether even a small round is written in several transactions, so that the test can interrupt it.
#[inline]
pub fn writes_apart() -> bool {
    variable("SYNCLINE_WRITE_APART").is_some()
}

/// The connection to the test that steps this process.
#[inline]
fn stepper() -> Option<&'static UnixStream> {
    static STEPPER: OnceLock<UnixStream> = OnceLock::new();
    let path = variable("SYNCLINE_AUDIT")?;
    Some(STEPPER.get_or_init(|| UnixStream::connect(path).expect("a test listens at this socket")))
}

/// Whether a test decides when each round runs.
#[inline]
pub fn is_stepped() -> bool {
    stepper().is_some()
}

/// Waits until the stepping test lets the process pass `point`.
#[inline]
pub fn pause(point: &str) {
    pause_with(point, &"null");
}

/// Like [`pause`], and hands `details`, which are JSON, to the test.
#[inline]
pub fn pause_with(point: &str, details: &dyn Display) {
    let Some(mut stepper) = stepper() else { return };
    let line = format!("[{point:?}, {details}]\n");
    // A test closes the connection to let the process run freely.
    let _ = stepper.write_all(line.as_bytes()).and_then(|()| stepper.read_exact(&mut [0]));
}
