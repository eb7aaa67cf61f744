//! What a copy does while its disk is nearly full, under every preset and in every role.
//!
//! | once the disk is | a copy |
//! | --- | --- |
//! | [tight](syncline_store::disk_watch) | keeps its WAL short, and borrows the reserve for DELETE, DROP and the commits of other nodes |
//! | low | also keeps only the end of its log, and takes other writes only into the file's free pages |

use std::time::Duration;

use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::wal_of;
use syncline_store::sqlite::SqliteStore;

use crate::state::Shared;

/// Deleted rows stay in the log, so on a full disk it keeps only what a failover is likely to need.
const KEEP_ON_FULL_DISK: Duration = Duration::from_secs(10);

/// A WAL up to this length is not worth a checkpoint. It also has the room in which a lease is renewed.
const SHORT_WAL_BYTES: u64 = 256 << 10;

/// On a low disk, a file takes writes while it has so many bytes of free pages.
const SPARE_BYTES: u64 = 256 << 10;

/// A log may drop the commits made before this moment.
pub(crate) fn retention_cutoff(shared: &Shared, is_disk_low: bool) -> Timestamp {
    let mut keep_for = shared.options.log_keep_for;
    if is_disk_low {
        keep_for = keep_for.min(KEEP_ON_FULL_DISK);
    }
    Timestamp(shared.now().0.saturating_sub(keep_for.as_micros() as u64))
}

/// Whether the disk needs the space that the WAL of `file` takes.
pub(crate) fn must_shrink_wal(shared: &Shared, file: &SqliteStore) -> bool {
    shared.disk().is_tight() && wal_bytes(file) > SHORT_WAL_BYTES
}

pub(super) fn wal_bytes(file: &SqliteStore) -> u64 {
    file.disk().len(&wal_of(file.path())).ok().flatten().unwrap_or(0)
}

/// Runs a `checkpoint` that truncates a WAL, with the reserve if it needs that. It is no error if even that is too little,
/// because reads and deletes may still work.
pub(crate) fn shrink_wal(
    shared: &Shared,
    mut checkpoint: impl FnMut() -> Result<()>,
) -> Result<()> {
    let lacks_space =
        |done: &Result<()>| done.as_ref().is_err_and(|it| it.code() == codes::DISK_FULL);
    let disk = shared.disk();
    let mut done = checkpoint();
    if lacks_space(&done) {
        disk.measure();
        done = disk.make_room_for_commit().and_then(|()| checkpoint());
        disk.take_reserve_back();
    }
    disk.measure();
    if lacks_space(&done) { Ok(()) } else { done }
}

/// Fails if a write that frees no pages would have to use the reserve up. Beyond `needed` bytes, it may add only a little.
pub(crate) fn ensure_room_to_grow(shared: &Shared, file: &SqliteStore, needed: u64) -> Result<()> {
    let disk = shared.disk();
    if !disk.is_low() {
        disk.take_reserve_back();
    }
    if !disk.is_low() {
        return Ok(());
    }
    // The write passes through the WAL, which gives its room back afterwards.
    if file.free_bytes()? >= needed + SPARE_BYTES {
        return disk.make_room_for_commit();
    }
    Err(Error::unavailable(codes::DISK_FULL, "the disk is full, except for its reserve")
        .hint("enlarge the disk or free space on it; DELETE and DROP still work, in small batches"))
}
