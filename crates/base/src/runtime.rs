//! Keeps the async runtime responsive while statements run on its worker threads.
//!
//! Such a statement has a time limit, but nothing can interrupt one long SQL function or a read from a hung disk. Two
//! rules keep heartbeats, timers and other clients going meanwhile:
//!
//! - Statements never take all workers.
//! - A watchdog wakes a free worker. Tokio polls sockets and timers on one worker at a time, and the others stay asleep
//!   if that one does not return.
//!
//! The watchdog sleeps while no such statement runs. These statements also keep their read locks for the next one
//! (`kept_locks.c`), and the watchdog releases the locks for other processes.
//!
//! Left out: an application's runtime that has only one worker.

use std::ffi::c_int;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{PoisonError, RwLock};
use std::thread::Thread;
use std::time::Duration;
use std::{env, io, thread};

use tokio::runtime::{Builder, Handle, Runtime};

use crate::background::{Background, StopSignal};

/// A blocked worker delays the others by this long at most, and a read lock outlasts its statement by as much.
const WATCH_EVERY: Duration = Duration::from_millis(50);

static BORROWED_WORKERS: AtomicUsize = AtomicUsize::new(0);
/// Whether a worker was borrowed since a watchdog last looked. Whoever sets it wakes the watchdogs.
static WAS_BORROWED: AtomicBool = AtomicBool::new(false);
static WATCHDOGS: RwLock<Vec<Thread>> = RwLock::new(Vec::new());

unsafe extern "C" {
    safe fn syncline_keep_read_locks(is_on: c_int);
    safe fn syncline_release_read_locks() -> c_int;
}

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
        let watchdogs = || WATCHDOGS.write().unwrap_or_else(PoisonError::into_inner);
        watchdogs().push(thread::current());
        watch(&runtime, &stop);
        watchdogs().retain(|it| it.id() != thread::current().id());
        syncline_release_read_locks();
    })
}

fn watch(runtime: &Handle, stop: &StopSignal) {
    let mut wake_up = runtime.spawn(async {});
    while stop.sleep(WATCH_EVERY) {
        // In this order, a statement that the two looks miss wakes this thread again.
        let was_borrowed = WAS_BORROWED.swap(false, Ordering::SeqCst);
        let is_borrowed = BORROWED_WORKERS.load(Ordering::SeqCst) > 0;
        if is_borrowed && wake_up.is_finished() {
            // The worker that runs this task polls the sockets afterwards.
            wake_up = runtime.spawn(async {});
        }
        let are_locks_released = syncline_release_read_locks() != 0;
        if are_locks_released && !was_borrowed && !is_borrowed {
            thread::park();
        }
    }
}

/// The workers of the current runtime. A thread outside a runtime counts as one.
pub fn worker_count() -> usize {
    Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers())
}

/// The permission to run a statement on the calling thread, until it is dropped.
pub struct BorrowedWorker(PhantomData<*const ()>);

impl BorrowedWorker {
    /// Returns `None` on the last free worker.
    pub fn take() -> Option<BorrowedWorker> {
        let workers = worker_count();
        let borrowed = BORROWED_WORKERS.fetch_add(1, Ordering::SeqCst) + 1;
        let worker = BorrowedWorker(PhantomData);
        if borrowed >= workers && workers > 1 {
            return None;
        }
        let watchdogs = WATCHDOGS.read().unwrap_or_else(PoisonError::into_inner);
        if !WAS_BORROWED.swap(true, Ordering::SeqCst) {
            watchdogs.iter().for_each(Thread::unpark);
        }
        syncline_keep_read_locks((!watchdogs.is_empty()).into());
        Some(worker)
    }
}

impl Drop for BorrowedWorker {
    fn drop(&mut self) {
        syncline_keep_read_locks(0);
        BORROWED_WORKERS.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs::File;
    use std::os::fd::AsRawFd;
    use std::time::Instant;

    use rusqlite::Connection;

    use super::*;

    /// What another process sees: a lock of an open file conflicts with those of its own process, too.
    fn has_reader(index: &File) -> bool {
        let mut read_marks = libc::flock {
            l_type: libc::F_WRLCK as _,
            l_whence: libc::SEEK_SET as _,
            l_start: 123,
            l_len: 5,
            l_pid: 0,
        };
        // SAFETY: the file is open, and this command takes a `flock`.
        let code = unsafe { libc::fcntl(index.as_raw_fd(), libc::F_OFD_GETLK, &mut read_marks) };
        assert_eq!(code, 0);
        c_int::from(read_marks.l_type) != libc::F_UNLCK
    }

    fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
        let began = Instant::now();
        while !is_done() {
            assert!(began.elapsed() < Duration::from_secs(60), "{what}");
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_kept_read_lock_protects_its_readers_and_holds_up_no_checkpoint() {
        let folder = tempfile::tempdir().unwrap();
        let [writer, reader] = [0; 2].map(|_| Connection::open(folder.path().join("a")).unwrap());
        writer.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE t (a)").unwrap();
        let index = File::open(folder.path().join("a-shm")).unwrap();
        let read = || reader.query_row("SELECT count(*) FROM t", [], |row| row.get::<_, i64>(0));
        let release = || wait_until("a mutex stays busy", || syncline_release_read_locks() != 0);
        let read_on_worker = || (BorrowedWorker::take().unwrap(), read().unwrap()).1;

        read_on_worker();
        assert!(!has_reader(&index), "without a watchdog, nobody would release the lock");

        syncline_keep_read_locks(1);
        read().unwrap();
        assert!(has_reader(&index));
        reader.execute_batch("BEGIN").unwrap();
        read().unwrap();
        release();
        assert!(has_reader(&index), "the open transaction has taken the lock over");
        reader.execute_batch("COMMIT").unwrap();

        writer.execute_batch("INSERT INTO t VALUES (1)").unwrap();
        let is_busy = writer.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
        assert_eq!((is_busy, read()), (Ok(false), Ok(1)));
        release();
        assert!(!has_reader(&index));
        syncline_keep_read_locks(0);

        let runtime = Builder::new_current_thread().build().unwrap();
        let _watchdog = runtime.block_on(async { start_watchdog() }).unwrap();
        for _ in 0..2 {
            wait_until("no lock is kept", || read_on_worker() == 1 && has_reader(&index));
            wait_until("the lock is not released", || !has_reader(&index));
            // The next statement has to wake the watchdog.
            thread::sleep(3 * WATCH_EVERY);
        }
    }
}
