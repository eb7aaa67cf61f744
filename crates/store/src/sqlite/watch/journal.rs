//! Brings a file with a rollback journal into WAL mode, in place or as a copy. No mirror may have the file open.

use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, OpenFlags};
use syncline_base::error::Result;
use syncline_base::sqlite_format::FileHeader;

use super::checks::not_sqlite;
use super::failure::{explain, unreadable};
use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::{Db, connection};

const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const CHANGE_COUNTER_OFFSET: usize = 24;

/// The file's change counter, which is 0 for an empty file. None in WAL mode.
pub fn rollback_counter(path: &Path) -> Result<Option<u32>> {
    read_counter(path).map(|(counter, is_wal)| (!is_wal).then_some(counter))
}

/// The change counter in either mode.
pub fn change_counter(path: &Path) -> Result<u32> {
    read_counter(path).map(|(counter, _)| counter)
}

/// Also returns whether the file is in WAL mode.
fn read_counter(path: &Path) -> Result<(u32, bool)> {
    if !path.is_file() {
        return Err(not_sqlite(path));
    }
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|it| it.take(FileHeader::BYTES as u64).read_to_end(&mut bytes));
    if read.map_err(|error| unreadable(path, error))? == 0 {
        return Ok((0, false));
    }
    let header = FileHeader::parse(&bytes).map_err(|_| not_sqlite(path))?;
    let counter = bytes[CHANGE_COUNTER_OFFSET..].first_chunk().expect("the header is whole");
    Ok((u32::from_be_bytes(*counter), header.is_wal))
}

fn open(path: &Path, flags: OpenFlags) -> rusqlite::Result<Connection> {
    let connection = Connection::open_with_flags(path, flags)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    Ok(connection)
}

pub fn turn_wal_on(path: &Path) -> Result<()> {
    let file = open(path, OpenFlags::SQLITE_OPEN_READ_WRITE).map_err(from_rusqlite);
    file.and_then(|file| connection::use_wal(Db::of(&file), path))
        .map_err(|error| explain(path, error))
}

/// Copies one committed state and the file's mode, and returns the change counter. The original is only read.
pub fn copy_as_wal(original: &Path, target: &Path) -> Result<u32> {
    // It is read first, so that it counts no commit that the copy lacks.
    let counter = rollback_counter(original)?.unwrap_or_default();
    let copy = || {
        let original = open(original, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        // This takes the read lock, which the application's commits wait for.
        original.execute_batch("BEGIN; PRAGMA schema_version")?;
        let mut copy = Connection::open(target)?;
        copy.execute_batch("PRAGMA synchronous = OFF")?;
        Backup::new(&original, &mut copy)?.step(-1)
    };
    if copy().map_err(|error| explain(original, from_rusqlite(error)))? != StepResult::Done {
        return Err(unreadable(original, "another program has locked it"));
    }
    turn_wal_on(target)?;
    let mode =
        original.metadata().map_err(|error| unreadable(original, error))?.permissions().mode();
    fs::set_permissions(target, Permissions::from_mode(mode | 0o600))
        .map_err(|error| unreadable(target, error))?;
    Ok(counter)
}
