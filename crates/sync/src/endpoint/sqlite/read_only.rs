//! Opens files that are only read, on media that cannot be written, too.
//!
//! Where an application used write-ahead logging, SQLite reads its file only with a second one beside it (`-shm`),
//! which it makes if it is not there. A backup on a read-only medium has none, and needs none: no program can write there,
//! so the file is read as one that does not change. A log that was left beside it (`-wal`) holds commits that the file
//! lacks, and SQLite reads it only where it can write: such a backup must be copied first.
//!
//! Left out: a folder that is read-only here and that another machine writes meanwhile. Its file is taken for a backup
//! only while no application has it open.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rusqlite::{Connection, ErrorCode, OpenFlags};
use rustix::fs::{StatVfsMountFlags, statvfs};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

/// Opens a file that is only read.
pub fn open_to_read(path: &Path) -> Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let cannot = |error: rusqlite::Error| {
        let what = format!("{} cannot be opened: {error}", path.display());
        Error::invalid(codes::ENDPOINT_NOT_FOUND, what)
            .hint("name an existing SQLite file: sqlite:PATH, or the path alone")
    };
    let connection = Connection::open_with_flags(path, flags).map_err(cannot)?;
    if !needs_another_file(&connection) {
        return Ok(connection);
    }
    if has_log(path) || !never_changes(path) {
        return Err(needs_a_copy(path));
    }
    let address = format!("file:{}?immutable=1", encoded(path));
    let flags = flags | OpenFlags::SQLITE_OPEN_URI;
    Connection::open_with_flags(address, flags).map_err(cannot)
}

/// Whether a read fails for what SQLite may not write beside the file. Other errors come again where they are told.
fn needs_another_file(connection: &Connection) -> bool {
    let read = connection.query_row("SELECT count(*) FROM sqlite_schema", [], |_| Ok(()));
    let code = read.err().and_then(|error| error.sqlite_error_code());
    matches!(code, Some(ErrorCode::ReadOnly | ErrorCode::CannotOpen))
}

/// Whether commits lie beside the file that are not in it.
fn has_log(path: &Path) -> bool {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    Path::new(&log).metadata().is_ok_and(|about| about.len() > 0)
}

/// Whether no program can write the file: the medium is read-only, or no user has the right to.
fn never_changes(path: &Path) -> bool {
    path.metadata().is_ok_and(|about| about.permissions().readonly())
        || statvfs(path).is_ok_and(|about| about.f_flag.contains(StatVfsMountFlags::RDONLY))
}

fn needs_a_copy(path: &Path) -> Error {
    let shown = path.display();
    let what = format!(
        "{shown} uses write-ahead logging, which needs files beside it, and none can be made there"
    );
    Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what).hint(format!(
        "copy it to a folder that you may write to, with {shown}-wal if that is there, and name the copy"
    ))
}

/// A path as a URI writes it.
fn encoded(path: &Path) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'_').remove(b'-');
    percent_encode(path.as_os_str().as_bytes(), ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, rename, set_permissions, write};
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    /// Backups on read-only media could not be read if their application had used write-ahead logging: "attempt to
    /// write a readonly database". A link in the place of the second file keeps SQLite from making it, also as root.
    #[test]
    fn a_backup_is_read_where_nothing_can_be_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("100 %?.db");
        let sql = "PRAGMA journal_mode = WAL; CREATE TABLE t (x); INSERT INTO t VALUES (7)";
        Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        let beside = |end: &str| dir.path().join(format!("100 %?.db-{end}"));
        symlink(dir.path().join("nothing"), beside("shm")).unwrap();
        let is_refused = || {
            let error = open_to_read(&path).unwrap_err();
            assert!(error.hint_text().starts_with("copy it to a folder"), "{error:?}");
        };
        is_refused();
        set_permissions(&path, Permissions::from_mode(0o444)).unwrap();
        let read = open_to_read(&path).unwrap();
        let x: i64 = read.query_row("SELECT x FROM t", [], |row| row.get(0)).unwrap();
        assert_eq!(x, 7);
        // SQLite may have left an empty WAL with the database's mode, which only root could write to.
        write(beside("new"), "commits").unwrap();
        rename(beside("new"), beside("wal")).unwrap();
        is_refused();
    }
}
