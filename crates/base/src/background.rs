//! Background threads that end with their handle.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

/// A named thread. Dropping the handle signals the thread to stop, and waits for it.
///
/// A thread that blocks on a channel does not see the signal: its owner closes the channel first.
#[derive(Debug)]
pub struct Background<T = ()> {
    running: Option<(StopGuard, JoinHandle<T>)>,
}

/// Tells a background thread that it is to stop.
#[derive(Debug, Clone, Default)]
pub struct StopSignal(pub Arc<AtomicBool>);

/// Signals a thread to stop when it is dropped, and does not wait for it.
#[derive(Debug)]
pub struct StopGuard(StopSignal, Thread);

impl<T: Send + 'static> Background<T> {
    pub fn spawn(
        name: impl Into<String>,
        work: impl FnOnce(StopSignal) -> T + Send + 'static,
    ) -> io::Result<Self> {
        let signal = StopSignal::default();
        let seen = signal.clone();
        let thread = thread::Builder::new().name(name.into()).spawn(move || work(seen))?;
        Ok(Background { running: Some((StopGuard(signal, thread.thread().clone()), thread)) })
    }
}

impl<T> Background<T> {
    /// Stops the thread and returns its result: none if it panicked, or is the calling thread.
    pub fn join(&mut self) -> Option<T> {
        let (guard, thread) = self.running.take()?;
        drop(guard);
        let is_other = thread.thread().id() != thread::current().id();
        is_other.then(|| thread.join().ok())?
    }

    /// For a thread that may hang in a system call, and must not delay a shutdown.
    pub fn detach(mut self) -> StopGuard {
        self.running.take().expect("it was not joined").0
    }

    pub fn is_finished(&self) -> bool {
        self.running.as_ref().is_none_or(|(_, thread)| thread.is_finished())
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.join();
    }
}

impl StopGuard {
    pub fn thread(&self) -> &Thread {
        &self.1
    }
}

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Release);
        self.1.unpark();
    }
}

impl StopSignal {
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Sleeps on the background thread. Returns false as soon as the thread is to stop.
    pub fn sleep(&self, duration: Duration) -> bool {
        let began = Instant::now();
        while !self.is_set() && began.elapsed() < duration {
            thread::park_timeout(duration.saturating_sub(began.elapsed()));
        }
        !self.is_set()
    }
}

/// Turns huge pages off for the process if it has many databases. With them the allocator takes about 2 MB for each thread,
/// and each open database has threads of its own.
pub fn expect_databases(count: usize) {
    const MOST_WITH_HUGE_PAGES: usize = 24;
    if count > MOST_WITH_HUGE_PAGES {
        #[cfg(target_os = "linux")]
        // SAFETY: it sets a flag of this process.
        unsafe {
            libc::prctl(libc::PR_SET_THP_DISABLE, 1_usize, 0_usize, 0_usize, 0_usize)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_cuts_a_sleep_short() {
        let (slept, heard) = std::sync::mpsc::channel();
        let work = move |stop: StopSignal| {
            slept.send(stop.sleep(Duration::from_millis(1))).unwrap();
            stop.sleep(Duration::MAX)
        };
        let mut thread = Background::spawn("sleeper", work).unwrap();
        assert!(heard.recv().unwrap());
        assert_eq!(thread.join(), Some(false));
    }
}
