//! A snapshot of a file that does not keep other programs from writing to it.
//!
//! Without a write-ahead log SQLite lets no program commit while another one reads. A reader that may have to wait reads a copy
//! instead. The copy is taken in steps, between which other programs can write; SQLite begins again if they did, and the
//! last attempt is made in one step.

use std::path::Path;
use std::time::{Duration, Instant};

use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, ffi};
use rustix::fs::statvfs;
use tempfile::NamedTempFile;

/// Pages of a step: a few milliseconds.
const STEP: i32 = 1_000;
/// After this many attempts that other programs interrupted, the copy is taken in one step.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_millis(5);

/// Whether readers of the file keep other programs from writing.
pub(super) fn blocks_writers(connection: &Connection) -> rusqlite::Result<bool> {
    let mode: String = connection.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
    Ok(mode != "wal" && mode != "memory")
}

pub(super) fn size(connection: &Connection) -> rusqlite::Result<u64> {
    let sql = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
    connection.query_row(sql, [], |row| row.get(0)).map(i64::unsigned_abs)
}

/// Copies a file into the directory for temporary files, or else beside the original. The copy has no name there: it
/// goes with its connection.
pub(super) fn copy(from: &Connection, timeout: Duration) -> rusqlite::Result<Connection> {
    let bytes = size(from)?;
    let beside = from.path().and_then(|path| Path::new(path).parent()).map(Path::to_owned);
    let directories = std::iter::once(std::env::temp_dir()).chain(beside);
    let mut roomy = directories.filter(|directory| has_room(directory, bytes));
    let file = roomy.find_map(|directory| NamedTempFile::new_in(directory).ok());
    let file = file.ok_or_else(|| failure(ffi::SQLITE_FULL))?;
    let mut copy = Connection::open(file.path())?;
    drop(file);
    copy.execute_batch("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF")?;
    take(from, &mut copy, timeout)?;
    Ok(copy)
}

/// Whether the copy leaves half of the free space to others.
fn has_room(directory: &Path, bytes: u64) -> bool {
    let free = statvfs(directory).map(|about| about.f_bavail.saturating_mul(about.f_frsize));
    free.is_ok_and(|free| free / 2 >= bytes)
}

fn failure(code: i32) -> rusqlite::Error {
    rusqlite::Error::SqliteFailure(ffi::Error::new(code), None)
}

fn take(from: &Connection, copy: &mut Connection, timeout: Duration) -> rusqlite::Result<()> {
    let backup = Backup::new(from, copy)?;
    let (mut attempts, mut left, began) = (1, i32::MAX, Instant::now());
    loop {
        let step = if attempts < ATTEMPTS { STEP } else { -1 };
        match backup.step(step)? {
            StepResult::Done => return Ok(()),
            StepResult::More => {
                let now = backup.progress().remaining;
                attempts += usize::from(now >= left);
                left = now;
            }
            _ if began.elapsed() > timeout => return Err(failure(ffi::SQLITE_BUSY)),
            _ => std::thread::sleep(PAUSE),
        }
    }
}
