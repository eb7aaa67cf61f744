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
//! The reserve grows back when there is room for all of it. Until then the disk is *low*.
//!
//! Left out: a single call that hangs while the disk syncs other files, and disks in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::codes;
use crate::error::{Error, Result};
use crate::net::spawn;

/// On a small file system the reserve is a quarter of its size.
pub(crate) const MAX_RESERVE_BYTES: u64 = 32 << 20;
const STEPS_PER_RESERVE: u64 = 32;
const PROBES_PER_LIMIT: u32 = 10;
/// Callers that come within this time of a probe share it.
const PROBE_LASTS: Duration = Duration::from_millis(50);

/// The databases and the voter in one directory share a watch. The default one watches nothing.
#[derive(Clone, Default)]
pub(crate) struct DiskWatch(Option<Arc<WatchedDirectory>>);

struct WatchedDirectory {
    path: PathBuf,
    reserve_bytes: u64,
    /// When the last probe ended. Locked during a probe.
    probed: Mutex<Option<Instant>>,
    /// Locked while the reserve changes its size.
    resizing: Mutex<()>,
    is_stalled: watch::Sender<bool>,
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

    fn is_low(self) -> bool {
        self.free + self.reserved < self.whole_reserve + self.step()
    }
}

impl DiskWatch {
    /// `stall_after` and `reserve_bytes` count only for the first caller. Blocks on storage.
    pub fn of(path: &Path, stall_after: Duration, reserve_bytes: u64) -> DiskWatch {
        static ALL: Mutex<BTreeMap<PathBuf, Weak<WatchedDirectory>>> = Mutex::new(BTreeMap::new());
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, watched| watched.strong_count() > 0);
        let watched = all.get(path).and_then(Weak::upgrade).unwrap_or_else(|| {
            let watched = Arc::new(WatchedDirectory {
                path: path.to_owned(),
                reserve_bytes,
                probed: Mutex::default(),
                resizing: Mutex::default(),
                is_stalled: watch::Sender::default(),
                is_low: AtomicBool::default(),
            });
            all.insert(path.to_owned(), Arc::downgrade(&watched));
            spawn(keep_probing(Arc::downgrade(&watched), stall_after));
            watched
        });
        drop(all);
        watched.refill_reserve();
        let watch = DiskWatch(Some(watched));
        watch.make_room_for_metadata();
        watch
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

    pub fn is_low(&self) -> bool {
        self.0.as_ref().is_some_and(|watched| watched.is_low.load(Ordering::Relaxed))
    }

    /// Returns once the disk has synced something. Call it before taking a lock under which a file is synced: a hung
    /// disk then holds up this thread alone.
    pub fn wait_until_responsive(&self) {
        if let Some(watched) = &self.0 {
            watched.probe();
        }
    }

    /// Call it before a small write without which the node cannot go on.
    pub fn make_room_for_metadata(&self) {
        let Some(watched) = &self.0 else { return };
        watched.resize_reserve(|space| match space.free < space.step() {
            true => space.reserved.saturating_sub(space.step()),
            false => space.reserved,
        });
    }

    /// Call it before a commit that must be tried although the disk is low. Fails if it would use up the room for
    /// metadata.
    pub fn make_room_for_commit(&self) -> Result<()> {
        let Some(watched) = self.0.as_ref().filter(|_| self.is_low()) else { return Ok(()) };
        watched.resize_reserve(|space| space.reserved.min(space.whole_reserve / 4));
        match watched.space() {
            Ok(space) if space.free < 2 * space.step() => Err(Error::unavailable(
                codes::DISK_FULL,
                "the disk is full, and its reserve is used up",
            )
            .hint(
                "free space on the disk that holds the data directory; writing resumes by itself",
            )),
            _ => Ok(()),
        }
    }
}

async fn keep_probing(watched: Weak<WatchedDirectory>, stall_after: Duration) {
    loop {
        sleep(stall_after / PROBES_PER_LIMIT).await;
        let Some(watched) = watched.upgrade() else { return };
        let prober = watched.clone();
        let mut probe = spawn_blocking(move || {
            prober.refill_reserve();
            prober.probe();
        });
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
        self.resize_reserve(
            |space| if space.is_low() { space.reserved } else { space.whole_reserve },
        );
    }

    /// A file system that cannot tell its space or preallocate a file goes without a reserve.
    fn resize_reserve(&self, wanted: impl FnOnce(Space) -> u64) {
        let _resizing = self.resizing.lock().unwrap_or_else(PoisonError::into_inner);
        let Ok(space) = self.space() else { return };
        if self.is_low.swap(space.is_low(), Ordering::Relaxed) != space.is_low() {
            tracing::warn!(directory = %self.path.display(), is_low = space.is_low(), "the free space on the disk has changed");
        }
        let wanted = wanted(space);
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

pub(crate) fn disk_stalled() -> Error {
    Error::unavailable(codes::DISK_STALLED, "this node's disk has stopped syncing")
        .hint("nothing was written; send it to another node, and check that disk")
}
