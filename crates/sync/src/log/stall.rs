//! Ends A's snapshot if B stalls during a lookup that the round needs inside that snapshot.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::compare::read_only::{ReadOnly, RowSource};
use crate::endpoint::watch::Watch;
use crate::endpoint::{Endpoint, Engine, Key, Plan, Range, Sink};

const MIN_LIMIT: Duration = Duration::from_secs(2);
const MAX_LIMIT: Duration = Duration::from_secs(64);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long the snapshot may be idle. The limit doubles after a stall, because B may only be slow.
pub(super) struct StallLimit(Duration);

impl Default for StallLimit {
    fn default() -> StallLimit {
        StallLimit(MIN_LIMIT)
    }
}

struct SharedSnapshot<'w> {
    watch: &'w mut dyn Watch,
    used_at: Instant,
    is_abandoned: bool,
}

struct SnapshotReader<'s, 'w> {
    shared: &'s Mutex<SharedSnapshot<'w>>,
    engine: Engine,
}

impl StallLimit {
    /// Runs `work` with A's snapshot, while another thread watches for a stall.
    pub fn run<T>(
        &mut self,
        watch: &mut dyn Watch,
        work: impl FnOnce(&mut dyn Endpoint) -> Result<T>,
    ) -> Result<T> {
        let engine = watch.source().engine();
        let shared =
            &Mutex::new(SharedSnapshot { watch, used_at: Instant::now(), is_abandoned: false });
        let limit = self.0;
        let (result, has_stalled) = thread::scope(|scope| {
            let (working, done) = mpsc::channel();
            let watchdog = scope.spawn(move || abandon_if_idle(shared, limit, &done));
            let result = work(&mut ReadOnly(&mut SnapshotReader { shared, engine }));
            drop(working);
            (result, watchdog.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        if has_stalled? {
            self.0 = (limit * 2).min(MAX_LIMIT);
            return Err(stalled());
        }
        result
    }

    /// Lowers the limit again, after a snapshot that took this long in all.
    pub fn succeeded(&mut self, took: Duration) {
        self.0 = (took * 2).clamp(MIN_LIMIT, self.0);
    }
}

/// Returns whether the snapshot was abandoned before `done` was closed.
fn abandon_if_idle(
    shared: &Mutex<SharedSnapshot<'_>>,
    limit: Duration,
    done: &mpsc::Receiver<()>,
) -> Result<bool> {
    while done.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let mut snapshot = shared.lock().unwrap_or_else(PoisonError::into_inner);
        if snapshot.used_at.elapsed() >= limit {
            snapshot.is_abandoned = true;
            return snapshot.watch.abandon().map(|()| true);
        }
    }
    Ok(false)
}

fn stalled() -> Error {
    Error::retry(codes::ENDPOINT_BUSY, "B took too long to look up related rows")
        .hint("check B for locks, and index the columns of its foreign keys")
}

impl SnapshotReader<'_, '_> {
    fn with_source(
        &self,
        plan: &Plan,
        read: impl FnOnce(&mut dyn Endpoint) -> Result<()>,
    ) -> Result<()> {
        let mut snapshot = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        if snapshot.is_abandoned {
            return Err(stalled());
        }
        let result = read(snapshot.watch.source());
        snapshot.used_at = Instant::now();
        result.map_err(|error| error.with_table(&plan.table))
    }
}

impl RowSource for SnapshotReader<'_, '_> {
    fn engine(&self) -> Engine {
        self.engine
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        self.with_source(plan, |a| a.read(plan, ranges, sink))
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        self.with_source(plan, |a| a.rows(plan, keys, sink))
    }
}
