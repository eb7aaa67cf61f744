//! Makes long background work yield to clients, by resting between short slices of it.
//!
//! ```text
//! clients   ▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪
//! work      █       █       █       █       ██████████
//! ```
//!
//! Whoever starts the work chooses its [`Pace`], and its loops call [`rest_if_due`]. The same loops therefore run at
//! full speed for a caller that waits for them.
//!
//! A low thread priority would not do. Such a thread can starve, and can be preempted while it holds a lock of SQLite
//! or the allocator. Without privileges, it cannot get its priority back either.
//!
//! Left out: telling databases apart. They share processors and disks, so the clients of each count for all.

use std::cell::Cell;
use std::io::{self, Read};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// A request that needs the work's processor waits about this long.
const SLICE: Duration = Duration::from_micros(200);
/// Beside clients, all yielding work together gets one part in so many of the processors.
const PARTS: u32 = 16;
/// A long slice has mostly waited for a disk or the network. This also bounds the wait for a thread that is to stop.
const MAX_REST: Duration = Duration::from_millis(20);
/// A snapshot keeps the WAL from restarting, so no work yields while a WAL grows beyond so many pages. A limit on the
/// growth beside each snapshot would not do, because snapshots can overlap without end.
const LONG_WAL_PAGES: u64 = 65_536;
/// Work runs at full speed for so long after a commit to such a WAL.
const HURRY_FOR: Duration = Duration::from_secs(5);
/// A periodic read waits this long at most for such a WAL to restart, because a client's read may be holding it back.
const MAX_RESTART_WAIT: Duration = Duration::from_secs(60);
const RESTART_POLL: Duration = Duration::from_millis(20);

static LAST_LONG_WAL_COMMIT: Mutex<Option<Instant>> = Mutex::new(None);
static REQUESTS: AtomicU64 = AtomicU64::new(0);
static LONG_WAL_COMMITS: AtomicU64 = AtomicU64::new(0);
static RESTING_THREADS: AtomicU32 = AtomicU32::new(0);
static PROCESSORS: LazyLock<u32> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, |count| count.get() as u32));

thread_local! {
    /// None at full speed.
    static PACER: Cell<Option<Pacer>> = const { Cell::new(None) };
    static RESTED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    Full,
    /// Only for work that nobody waits for.
    Yielding,
}

impl Pace {
    /// Runs `work` on this thread.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let pacer = (self == Pace::Yielding).then(|| Pacer::new(Activity::now(), Instant::now()));
        let outer = PACER.replace(pacer);
        let result = work();
        PACER.set(outer);
        result
    }

    /// The pace of this thread.
    pub fn current() -> Pace {
        if PACER.get().is_some() { Pace::Yielding } else { Pace::Full }
    }
}

pub fn count_request() {
    REQUESTS.fetch_add(1, Relaxed);
}

/// A commit counts as a request, because the leader's clients wait for those of a follower.
pub fn count_commit(wal_pages: u64) {
    count_request();
    if wal_pages >= LONG_WAL_PAGES {
        LONG_WAL_COMMITS.fetch_add(1, Relaxed);
        *LAST_LONG_WAL_COMMIT.lock().expect("no panic while held") = Some(Instant::now());
    }
}

/// Waits while a long WAL grows, and the caller `is_running`. Call it before a periodic read takes its snapshot: if each
/// began before the checkpoint after the last one had ended, the WAL would never restart.
pub fn wait_for_wal_restart(is_running: impl FnMut() -> bool) {
    wait_while_recent(&LAST_LONG_WAL_COMMIT, MAX_RESTART_WAIT, is_running);
}

fn wait_while_recent(
    commit: &Mutex<Option<Instant>>,
    limit: Duration,
    mut is_running: impl FnMut() -> bool,
) {
    let is_recent =
        || commit.lock().expect("no panic while held").is_some_and(|at| at.elapsed() < HURRY_FOR);
    let began = Instant::now();
    while is_recent() && began.elapsed() < limit && is_running() {
        thread::sleep(RESTART_POLL);
    }
}

/// Call it several times a millisecond, and never under a lock other than a read snapshot.
pub fn rest_if_due() {
    let Some(mut pacer) = PACER.get() else { return };
    let now = Instant::now();
    let rest = pacer.rest(Activity::now(), now, RESTING_THREADS.load(Relaxed) + 1, *PROCESSORS);
    if !rest.is_zero() {
        RESTING_THREADS.fetch_add(1, Relaxed);
        thread::sleep(rest);
        RESTING_THREADS.fetch_sub(1, Relaxed);
        pacer.slice_began = Instant::now();
        RESTED.set(RESTED.get() + (pacer.slice_began - now));
    }
    PACER.set(Some(pacer));
}

/// How long this thread has rested since the last call.
pub fn take_rested() -> Duration {
    RESTED.take()
}

/// Reads at the pace of the calling thread.
pub struct PacedReader<R>(pub R);

impl<R: Read> Read for PacedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        rest_if_due();
        self.0.read(buffer)
    }
}

/// What the clients have done since the process started.
#[derive(Clone, Copy)]
struct Activity {
    requests: u64,
    long_wal_commits: u64,
}

impl Activity {
    fn now() -> Activity {
        Activity {
            requests: REQUESTS.load(Relaxed),
            long_wal_commits: LONG_WAL_COMMITS.load(Relaxed),
        }
    }
}

#[derive(Clone, Copy)]
struct Pacer {
    after_last_slice: Activity,
    slice_began: Instant,
    hurry_until: Instant,
}

impl Pacer {
    fn new(activity: Activity, now: Instant) -> Pacer {
        Pacer { after_last_slice: activity, slice_began: now, hurry_until: now }
    }

    /// How long to rest now, as one of so many yielding `threads`.
    fn rest(
        &mut self,
        activity: Activity,
        now: Instant,
        threads: u32,
        processors: u32,
    ) -> Duration {
        let worked = now - self.slice_began;
        if worked < SLICE {
            return Duration::ZERO;
        }
        self.slice_began = now;
        let before = std::mem::replace(&mut self.after_last_slice, activity);
        if activity.long_wal_commits != before.long_wal_commits {
            self.hurry_until = now + HURRY_FOR;
        }
        if activity.requests == before.requests || now < self.hurry_until {
            return Duration::ZERO;
        }
        let period = worked * PARTS * threads / processors;
        period.saturating_sub(worked).min(MAX_REST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rest after each step, which works for a time while clients send requests and commit to a long WAL.
    fn rests<const N: usize>(
        threads: u32,
        processors: u32,
        steps: [(Duration, u64, u64); N],
    ) -> [Duration; N] {
        let mut activity = Activity { requests: 7, long_wal_commits: 3 };
        let mut now = Instant::now();
        let mut pacer = Pacer::new(activity, now);
        steps.map(|(worked, requests, long_wal_commits)| {
            now += worked;
            activity.requests += requests;
            activity.long_wal_commits += long_wal_commits;
            pacer.rest(activity, now, threads, processors)
        })
    }

    #[test]
    fn work_rests_only_after_a_whole_slice_beside_clients() {
        let steps =
            [(SLICE, 0, 0), (SLICE / 2, 1, 0), (SLICE / 2, 0, 0), (SLICE, 0, 0), (SLICE, 1, 0)];
        assert_eq!(rests(1, 2, steps).map(|it| !it.is_zero()), [false, false, true, false, true]);
    }

    #[test]
    fn all_work_shares_one_part_of_the_processors() {
        let busy = [(SLICE, 1, 0)];
        assert_eq!(rests(1, 1, busy), [SLICE * (PARTS - 1)]);
        assert_eq!(rests(1, 2 * PARTS, busy), [Duration::ZERO]);
        assert_eq!(rests(3, PARTS, busy), [SLICE * 2]);
        assert_eq!(rests(1000, 1, busy), [MAX_REST]);
    }

    #[test]
    fn work_stops_yielding_while_a_long_wal_grows() {
        let steps = [(SLICE, 1, 0), (SLICE, 1, 1), (SLICE, 1, 0), (HURRY_FOR, 1, 0)];
        assert_eq!(rests(1, 2, steps).map(|it| !it.is_zero()), [true, false, false, true]);
    }

    #[test]
    fn a_periodic_read_waits_until_the_long_wal_has_stopped_growing() {
        let commit = Mutex::new(Some(Instant::now()));
        wait_while_recent(&commit, Duration::ZERO, || panic!("the wait is bounded"));
        let mut polls = 0;
        wait_while_recent(&commit, Duration::MAX, || {
            polls += 1;
            let age = if polls < 3 { Duration::ZERO } else { HURRY_FOR };
            *commit.lock().unwrap() = Some(Instant::now() - age);
            true
        });
        assert_eq!(polls, 3);
    }

    #[test]
    fn a_pace_ends_with_its_work() {
        let paces = Pace::Yielding.run(|| [Pace::Full.run(Pace::current), Pace::current()]);
        assert_eq!(paces, [Pace::Full, Pace::Yielding]);
        assert_eq!(Pace::current(), Pace::Full);
    }
}
