//! What the file system shows of the time in which the mirror did not watch the file.
//!
//! In WAL mode, SQLite writes to the database file only in a checkpoint. Afterwards, either the WAL still has the pages
//! that were written, or the WAL was restarted, truncated or removed later than that write. `cp` leaves neither trace.
//!
//! Left out: a `cp` after which SQLite has used the file, or the folder has changed.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use syncline_base::change::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

use super::checks::{FileStamp, SourceStamp};
use super::openers::may_be_checkpointing;
use super::origin::FileIdentity;
use super::wal::shares_a_page;
use crate::disk::beside;

const SAMPLE_BYTES: u64 = 1 << 20;

/// How much older than a write its timestamp can be, on file systems with and without fractions of a second.
const FINE_TIMESTAMP_LAG: Duration = Duration::from_millis(20);
const COARSE_TIMESTAMP_LAG: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub struct Evidence {
    pub identity: FileIdentity,
    /// The last write to the file was not SQLite's.
    pub is_overwritten: bool,
    /// The file or its WAL was tampered with while the mirror had it open, if only by `touch`.
    pub was_disturbed: bool,
    /// See [`sample_of`].
    pub sample: Option<u64>,
}

impl Evidence {
    /// Call it before connecting: a connection creates a WAL, and would lose its locks here. `path` has no links.
    pub(super) fn collect(path: &Path, was_disturbed: bool) -> io::Result<Evidence> {
        Ok(Evidence {
            identity: FileIdentity::at(path)?,
            is_overwritten: is_overwritten(path),
            was_disturbed,
            sample: sample_of(path),
        })
    }

    /// Keeps what an earlier opening has found, and may have erased.
    pub(super) fn including(mut self, earlier: Option<Evidence>) -> Evidence {
        if let Some(earlier) = earlier.filter(|earlier| earlier.identity == self.identity) {
            self.is_overwritten |= earlier.is_overwritten;
            self.was_disturbed |= earlier.was_disturbed;
        }
        self
    }
}

/// A hash of the file's first bytes. None if the file has a WAL, and so may be open or incomplete.
pub fn sample_of(path: &Path) -> Option<u64> {
    if beside(&path.canonicalize().ok()?, "-wal").exists() {
        return None;
    }
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(SAMPLE_BYTES).read_to_end(&mut bytes).ok()?;
    Some(xxh3_64(&bytes))
}

fn is_overwritten(path: &Path) -> bool {
    // The file comes first, so that a running application can only make the other timestamps later.
    let Some(file) = FileStamp::at(path) else { return false };
    let wal_path = beside(path, "-wal");
    let Some(wal) = FileStamp::at(&wal_path) else {
        let folder = path.parent().and_then(FileStamp::at);
        return folder.is_some_and(|folder| folder.modified < file.modified);
    };
    wal.modified < file.modified
        // A write sets the file's timestamp before it stores its page.
        && !may_be_checkpointing(path)
        && matches!(shares_a_page(&wal_path, path), Ok(false))
        && FileStamp::at(&wal_path) == Some(wal)
        && FileStamp::at(path) == Some(file)
}

impl SourceStamp {
    /// Whether the WAL is empty, and the file was last written before `time`.
    pub fn is_unwritten_since(&self, time: Timestamp) -> bool {
        let (Some(file), None) = (self.file, self.wal) else { return false };
        let (seconds, nanos) = file.modified;
        let lag = if nanos == 0 { COARSE_TIMESTAMP_LAG } else { FINE_TIMESTAMP_LAG };
        Duration::new(seconds.max(0) as u64, nanos as u32) + lag < Duration::from_micros(time.0)
    }

    /// Whether the source has had writes that a checkpoint of the `earlier` WAL does not explain.
    pub fn has_writes_after(&self, earlier: &SourceStamp) -> bool {
        let written = |stamp: Option<FileStamp>| stamp.map(|it| (it.modified, it.bytes));
        match (earlier.wal, self.wal) {
            (_, Some(_)) => written(self.wal) != written(earlier.wal),
            (None, None) => written(self.file) != written(earlier.file),
            (Some(_), None) => false,
        }
    }
}
