//! Watches the disk of a data directory: whether it still syncs, and whether it has room.
//!
//! A node that waits for a hung disk still answers its peers, so it has to find out by itself. It syncs the small file
//! `disk.probe` again and again, and a sync that does not return within a limit is a stall.
//!
//! `disk.reserve` keeps space for a node whose disk fills up:
//!
//! ```text
//! │ a quarter, freed in steps: starts, votes, epochs │ the rest, freed at once: DELETE, DROP, trimming the log │
//! ```
//!
//! | the disk is | if it has, besides the reserve | and then |
//! | --- | --- | --- |
//! | *tight* | less than the reserve's size | a write that may free space borrows the reserve |
//! | *low* | next to nothing, or too little to fill the reserve again | no other write may make a file grow |
//!
//! There is one reserve for a directory, however many databases it has.
//!
//! Left out: a single call that hangs while the disk syncs other files, and disks in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::spawn;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// On a small file system the reserve is a quarter of its size.
pub const MAX_RESERVE_BYTES: u64 = 32 << 20;
const STEPS_PER_RESERVE: u64 = 32;
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// A statement that has borrowed the reserve has so long to commit before the reserve grows back by itself.
const LOAN: Duration = Duration::from_secs(10);
const PROBES_PER_LIMIT: u32 = 10;
/// Callers that come within this time of a probe share it.
const PROBE_LASTS: Duration = Duration::from_millis(50);

/// The databases and the voter in one directory share a watch. The default one watches nothing.
#[derive(Clone, Default)]
pub struct DiskWatch(Option<Arc<WatchedDirectory>>);

struct WatchedDirectory {
    path: PathBuf,
    reserve_bytes: u64,
    /// When the last probe ended. Locked during a probe.
    probed: Mutex<Option<Instant>>,
    probing: Once,
    is_stalled: watch::Sender<bool>,
    /// When the reserve was last borrowed. Locked while the reserve changes its size.
    borrowed: Mutex<Option<Instant>>,
    is_tight: AtomicBool,
    tightened: Notify,
    is_low: AtomicBool,
}

/// In bytes.
#[derive(Clone, Copy)]
struct Space {
    free: u64,
    reserved: u64,
    whole_reserve: u64,
}

impl Space {
    fn step(self) -> u64 {
        self.whole_reserve / STEPS_PER_RESERVE
    }

    fn is_tight(self) -> bool {
        self.free + self.reserved < 2 * self.whole_reserve
    }

    /// What the reserve should have while nothing borrows it. On a low disk it takes what it can get before another
    /// program does, but leaves the room that was freed for metadata.
    fn refilled(self) -> u64 {
        match self.is_low() {
            true => self.reserved + self.free.saturating_sub(2 * self.step()),
            false => self.whole_reserve,
        }
    }

    fn is_low(self) -> bool {
        self.free + self.reserved < self.whole_reserve + self.step()
    }
}

impl DiskWatch {
    /// `reserve_bytes` counts only for the first caller. Blocks on storage.
    pub fn of(path: &Path, reserve_bytes: u64) -> DiskWatch {
        static ALL: Mutex<BTreeMap<PathBuf, Weak<WatchedDirectory>>> = Mutex::new(BTreeMap::new());
        let is_on_disk_of_parent = path.parent().and_then(device_of) == device_of(path);
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, watched| watched.strong_count() > 0);
        // A hosted queue has a folder within the data directory. Two reserves on one disk would take each other's loans.
        let mut folders = path.ancestors().take(if is_on_disk_of_parent { 2 } else { 1 });
        let known = folders.find_map(|folder| all.get(folder)?.upgrade());
        let watched = known.unwrap_or_else(|| {
            let watched = Arc::new(WatchedDirectory {
                path: path.to_owned(),
                reserve_bytes,
                probed: Mutex::default(),
                probing: Once::new(),
                is_stalled: watch::Sender::default(),
                borrowed: Mutex::default(),
                is_tight: AtomicBool::default(),
                tightened: Notify::new(),
                is_low: AtomicBool::default(),
            });
            all.insert(path.to_owned(), Arc::downgrade(&watched));
            spawn(keep_measuring(Arc::downgrade(&watched)));
            watched
        });
        drop(all);
        watched.refill_reserve();
        let watch = DiskWatch(Some(watched));
        watch.make_room_for_metadata();
        watch
    }

    /// Begins to probe the disk. `stall_after` counts only for the first caller.
    pub fn watch_for_stalls(&self, stall_after: Duration) {
        let Some(watched) = &self.0 else { return };
        watched.probing.call_once(|| {
            spawn(keep_probing(Arc::downgrade(watched), stall_after));
        });
    }

    pub fn is_stalled(&self) -> bool {
        self.0.as_ref().is_some_and(|watched| *watched.is_stalled.borrow())
    }

    /// Resolves while the disk is stalled.
    pub async fn stalled(&self) {
        match &self.0 {
            Some(watched) => drop(watched.is_stalled.subscribe().wait_for(|it| *it).await),
            None => std::future::pending().await,
        }
    }

    /// A low disk is tight too.
    pub fn is_tight(&self) -> bool {
        self.0.as_ref().is_some_and(|watched| watched.is_tight.load(Ordering::Relaxed))
    }

    /// Resolves when the disk next becomes tight.
    pub async fn tightened(&self) {
        match &self.0 {
            Some(watched) => watched.tightened.notified().await,
            None => std::future::pending().await,
        }
    }

    pub fn is_low(&self) -> bool {
        self.0.as_ref().is_some_and(|watched| watched.is_low.load(Ordering::Relaxed))
    }

    /// Returns once the disk has synced something. Call it before taking a lock under which a file is synced: a hung
    /// disk then holds up this thread alone.
    pub fn wait_until_responsive(&self) {
        if let Some(watched) = self.0.as_ref().filter(|it| it.probing.is_completed()) {
            watched.probe();
        }
    }

    /// Call it when the free space has just changed much.
    pub fn measure(&self) {
        if let Some(watched) = &self.0 {
            watched.refill_reserve();
        }
    }

    /// Ends a loan early, for example before a write that must not use the reserve.
    pub fn take_reserve_back(&self) {
        if let Some(watched) = self.0.as_ref().filter(|_| self.is_tight()) {
            watched.resize_reserve(|space, _| space.refilled());
        }
    }

    /// Call it before a small write without which the node cannot go on.
    pub fn make_room_for_metadata(&self) {
        let Some(watched) = &self.0 else { return };
        watched.resize_reserve(|space, _| match space.free < space.step() {
            true => space.reserved.saturating_sub(space.step()),
            false => space.reserved,
        });
    }

    /// Call it before a commit that must be tried although the disk is low. Fails if it would use up the room for
    /// metadata.
    pub fn make_room_for_commit(&self) -> Result<()> {
        let Some(watched) = self.0.as_ref().filter(|_| self.is_tight()) else { return Ok(()) };
        watched.resize_reserve(|space, borrowed| {
            *borrowed = Some(Instant::now());
            space.reserved.min(space.whole_reserve / 4)
        });
        match watched.space() {
            Ok(space) if space.free < 2 * space.step() => Err(Error::unavailable(
                codes::DISK_FULL,
                "the disk is full, and its reserve is used up",
            )
            .hint(format!(
                "free space on the disk that holds {}; writing resumes by itself",
                watched.path.display()
            ))),
            _ => Ok(()),
        }
    }
}

async fn keep_measuring(watched: Weak<WatchedDirectory>) {
    loop {
        sleep(MEASURE_EVERY).await;
        let Some(watched) = watched.upgrade() else { return };
        let _ = spawn_blocking(move || watched.refill_reserve()).await;
    }
}

async fn keep_probing(watched: Weak<WatchedDirectory>, stall_after: Duration) {
    loop {
        sleep(stall_after / PROBES_PER_LIMIT).await;
        let Some(watched) = watched.upgrade() else { return };
        let prober = watched.clone();
        let mut probe = spawn_blocking(move || prober.probe());
        if timeout(stall_after, &mut probe).await.is_err() {
            tracing::warn!(directory = %watched.path.display(), "the disk has stalled");
            watched.is_stalled.send_replace(true);
            let _ = probe.await;
            watched.is_stalled.send_replace(false);
            tracing::info!(directory = %watched.path.display(), "the disk syncs again");
        }
    }
}

impl WatchedDirectory {
    fn open(&self, name: &str) -> io::Result<File> {
        File::options()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .mode(0o600)
            .open(self.path.join(name))
    }

    /// An error is an answer too. The writes that matter report their own.
    fn probe(&self) {
        let mut probed = self.probed.lock().unwrap_or_else(PoisonError::into_inner);
        if probed.is_some_and(|at| at.elapsed() < PROBE_LASTS) {
            return;
        }
        if let Ok(file) = self.open("disk.probe") {
            let _ = file.write_all_at(b"\n", 0);
            let _ = file.sync_data();
        }
        *probed = Some(Instant::now());
    }

    fn space(&self) -> io::Result<Space> {
        let found = super::disk::capacity(&self.path)?;
        let reserve = std::fs::metadata(self.path.join("disk.reserve"));
        Ok(Space {
            free: found.free,
            reserved: reserve.map_or(0, |file| file.len()),
            whole_reserve: self.reserve_bytes.min(found.size / 4),
        })
    }

    fn refill_reserve(&self) {
        self.resize_reserve(|space, borrowed| match borrowed {
            Some(at) if at.elapsed() < LOAN && space.is_tight() => space.reserved,
            _ => space.refilled(),
        });
    }

    /// A file system that cannot tell its space or preallocate a file goes without a reserve.
    fn resize_reserve(&self, wanted: impl FnOnce(Space, &mut Option<Instant>) -> u64) {
        let mut borrowed = self.borrowed.lock().unwrap_or_else(PoisonError::into_inner);
        let Ok(space) = self.space() else { return };
        if !self.is_tight.swap(space.is_tight(), Ordering::Relaxed) && space.is_tight() {
            self.tightened.notify_waiters();
        }
        if self.is_low.swap(space.is_low(), Ordering::Relaxed) != space.is_low() {
            tracing::warn!(directory = %self.path.display(), is_low = space.is_low(), "the free space on the disk has changed");
        }
        let wanted = wanted(space, &mut borrowed);
        if wanted == space.reserved {
            return;
        }
        let Ok(file) = self.open("disk.reserve") else { return };
        if wanted < space.reserved {
            let _ = file.set_len(wanted);
        } else {
            let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, wanted);
        }
    }
}

pub fn device_of(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|it| it.dev())
}

pub fn disk_stalled() -> Error {
    Error::unavailable(codes::DISK_STALLED, "this node's disk has stopped syncing")
        .hint("nothing was written; send it to another node, and check that disk")
}
