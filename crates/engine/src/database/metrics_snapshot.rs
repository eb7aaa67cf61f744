//! What a node measures of a database beyond its status.
//!
//! A [`MetricsSnapshot`] is counters only, so the console can take one every second. [`ResourceUsage`] asks the
//! storage, and is taken when metrics are scraped.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use syncline_base::change::{Epoch, Position, Timestamp, Version};

use super::Database;
use super::verdict::Grade;
use crate::options::Role;
use crate::read::slots::OpenTransactions;
use crate::state::commit_times::Times;
use crate::state::health::State;
use crate::state::{Shared, lock};

/// How a database was doing at one moment.
#[derive(Debug, Clone)]
pub struct MetricsSnapshot {
    /// The moment.
    pub at: Timestamp,
    /// How it was doing.
    pub state: State,
    /// The grade of its health.
    pub grade: Grade,
    /// Where this copy stood.
    pub version: Version,
    /// The last version at which stored rows were recounted and agreed.
    pub verified: Version,
    /// Commits that this copy lacked of its source; at a writer: that its slowest reader lacked.
    pub behind: u64,
    /// How old this copy might have been.
    pub stale: Duration,
    /// Groups that were made durable by then, since start.
    pub groups: u64,
    /// How long their commits took.
    pub times: Times,
    /// How long the statements that only read took.
    pub reads: Times,
    /// The epoch of this copy's last commit.
    pub epoch: Epoch,
    /// What HEAL did by then, by rung.
    pub healed: [u64; 4],
    /// Digest mismatches found by then.
    pub mismatches: u64,
}

/// A file system that a database lies on.
#[derive(Debug, Clone, PartialEq)]
pub struct DiskSpace {
    /// What lies there: `data_dir` or `backing`.
    pub place: &'static str,
    /// Bytes that this process may still write there.
    pub free: u64,
    /// Bytes that fit there at all.
    pub size: u64,
}

/// The queues, transactions, logs and disks of a database.
#[derive(Debug, Clone)]
pub struct ResourceUsage {
    /// When that was.
    pub at: Timestamp,
    /// Whether the backing database answered when it was last asked.
    pub backing_reachable: bool,
    /// Bytes of commits that this copy's log keeps.
    pub log_bytes: u64,
    /// How long ago the oldest of them was made; zero if there is none.
    pub log_age: Duration,
    /// Bytes of SQLite's write-ahead log that wait for a checkpoint.
    pub wal_bytes: u64,
    /// Programs that wait for the writer.
    pub waiting_writes: usize,
    /// Programs that wait for a read thread.
    pub waiting_reads: usize,
    /// The transaction that has the writer.
    pub writing: OpenTransactions,
    /// Transactions that keep a snapshot.
    pub reading: OpenTransactions,
    /// Readers that the log was cut off from.
    pub readers_lost: u64,
    /// The room on its disks.
    pub rooms: Vec<DiskSpace>,
}

impl Database {
    /// Reads the counters. Never waits for storage.
    pub fn metrics_snapshot(&self) -> MetricsSnapshot {
        let shared = self.shared();
        let Position { version, epoch, .. } = self.position();
        let (groups, times) = shared.counters.commits.read();
        let verdict = self.verdict();
        MetricsSnapshot {
            at: shared.now(),
            state: verdict.state(shared.reported_health()).state,
            grade: verdict.grade,
            version,
            verified: self.verified(),
            behind: match self.role() {
                Role::Reader => shared.source.version.load(Relaxed).saturating_sub(version.0),
                Role::Writer => lock(&shared.readers).largest_lag(shared.now()),
            },
            stale: self.stale(),
            groups,
            times,
            reads: shared.counters.reads.read(),
            epoch,
            healed: [0, 1, 2, 3].map(|rung| shared.counters.healed[rung].load(Relaxed)),
            mismatches: shared.counters.mismatches.load(Relaxed),
        }
    }

    /// Measures queues, transactions, logs and disks. Blocks on storage.
    pub fn resource_usage(&self) -> ResourceUsage {
        let shared = self.shared();
        let now = shared.now();
        let readers_lost = lock(&shared.readers).lost;
        let (log_bytes, oldest) =
            self.with_reader(|reader| reader.log_extent()).unwrap_or_default();
        ResourceUsage {
            at: now,
            backing_reachable: !shared.source.unreachable.load(Relaxed),
            log_bytes,
            log_age: oldest.map_or(Duration::ZERO, |oldest| now.since(oldest)),
            wal_bytes: shared.counters.wal_bytes.load(Relaxed),
            waiting_writes: self.running_queue().map_or(0, |queue| queue.waiting()),
            waiting_reads: self.readers().waiting(),
            writing: writing(shared),
            reading: self.readers().open_transactions(),
            readers_lost,
            rooms: disks(shared),
        }
    }
}

fn writing(shared: &Shared) -> OpenTransactions {
    match *lock(&shared.counters.writing) {
        Some((count, since)) => OpenTransactions { count, oldest: since.elapsed() },
        None => OpenTransactions::default(),
    }
}

/// The file systems of the data directory, of a backing file and of a `copy_file`.
fn disks(shared: &Shared) -> Vec<DiskSpace> {
    let options = &shared.options;
    let file = options.backing.file().and_then(Path::parent);
    let copy_file = options.copy_file.as_deref().and_then(Path::parent);
    let places = [
        ("data_dir", Some(options.data_dir.as_path())),
        ("backing", file),
        ("copy_file", copy_file),
    ];
    let rooms = places.into_iter().filter_map(|(place, path)| disk_space(place, path?));
    rooms.collect()
}

fn disk_space(place: &'static str, path: &Path) -> Option<DiskSpace> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let found = syncline_store::disk::capacity(path).ok()?;
    Some(DiskSpace { place, free: found.free, size: found.size })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_room_and_one_that_is_not_there_has_none() {
        let dir = tempfile::tempdir().unwrap();
        let found = disk_space("data_dir", dir.path()).unwrap();
        assert!(found.size > 0 && found.free <= found.size, "{found:?}");
        assert_eq!(disk_space("data_dir", &dir.path().join("none")), None);
    }
}
