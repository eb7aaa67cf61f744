//! The size of a run, waiting with a deadline, and clients that run beside the faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// How long a test waits for an event that must come.
pub const PATIENCE: Duration = Duration::from_secs(90);

pub fn sized(default: usize, long: usize) -> usize {
    if std::env::var_os("SYNCLINE_LONG").is_some() { long } else { default }
}

/// Keeps a failed attempt from taking the processor from the nodes.
pub fn back_off() {
    thread::sleep(Duration::from_millis(25));
}

/// Repeats an attempt until it succeeds. At the deadline it panics with the last error.
#[track_caller]
pub fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "timed out: {what}: {error}"),
        }
        back_off();
    }
}

#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    retry(what, || holds().then_some(()).ok_or_else(|| "not yet".into()));
}

struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Each client calls `step(client, turn)` again and again, until `faults` returns or panics.
pub fn under_load(clients: usize, step: impl Fn(usize, usize) + Sync, faults: impl FnOnce()) {
    let (stop, step) = (&AtomicBool::new(false), &step);
    thread::scope(|scope| {
        let _stop = StopOnDrop(stop);
        for client in 0..clients {
            let turns = (0..).take_while(|_| !stop.load(Ordering::SeqCst));
            scope.spawn(move || turns.for_each(|turn| step(client, turn)));
        }
        faults();
    });
}
