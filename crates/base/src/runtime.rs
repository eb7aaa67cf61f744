//! Keeps the async runtime responsive while statements run on its worker threads.
//!
//! Such a statement has a time limit, but nothing can interrupt one long SQL function or a read from a hung disk. Two
//! rules keep heartbeats, timers and other clients going meanwhile:
//!
//! - Statements never take all workers.
//! - A watchdog wakes a free worker. Tokio polls sockets and timers on one worker at a time, and the others stay asleep
//!   if that one does not return.
//!
//! Left out: an application's runtime that has only one worker.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{env, io, thread};

use tokio::runtime::{Builder, Handle, Runtime};

use crate::background::Background;

/// A blocked worker delays the others by this long at most.
const WATCH_EVERY: Duration = Duration::from_millis(50);

static BORROWED_WORKERS: AtomicUsize = AtomicUsize::new(0);

/// A node's runtime. It has a spare worker, so that statements can use every processor.
pub fn for_node() -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(thread::available_parallelism().map_or(1, usize::from) + 1);
    }
    builder.enable_all().build()
}

/// Watches the current runtime until the result is dropped.
pub fn start_watchdog() -> io::Result<Background> {
    let runtime = Handle::current();
    Background::spawn("syncline-watchdog", move |stop| {
        let mut wake_up = runtime.spawn(async {});
        while stop.sleep(WATCH_EVERY) {
            if BORROWED_WORKERS.load(Ordering::Relaxed) > 0 && wake_up.is_finished() {
                // The worker that runs this task polls the sockets afterwards.
                wake_up = runtime.spawn(async {});
            }
        }
    })
}

/// The workers of the current runtime. A thread outside a runtime counts as one.
pub fn worker_count() -> usize {
    Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers())
}

/// The permission to run a statement on the calling thread, until it is dropped.
pub struct BorrowedWorker(());

impl BorrowedWorker {
    /// Returns `None` on the last free worker.
    pub fn take() -> Option<BorrowedWorker> {
        let workers = worker_count();
        let borrowed = BORROWED_WORKERS.fetch_add(1, Ordering::Relaxed) + 1;
        let worker = BorrowedWorker(());
        if borrowed < workers || workers == 1 { Some(worker) } else { None }
    }
}

impl Drop for BorrowedWorker {
    fn drop(&mut self) {
        BORROWED_WORKERS.fetch_sub(1, Ordering::Relaxed);
    }
}
