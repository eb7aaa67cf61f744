//! Gives free pages back, and keeps every rowid. SQLite's own VACUUM renumbers rows.
//!
//! ```text
//! the file ── schema and rows ──► a nameless file ── recount ── its pages, in one transaction ──► the file
//! ```
//!
//! The file stays the same file, and its pages go through the WAL. So readers keep their snapshots, also in other
//! processes, and a crash leaves the old pages or the new ones. The next complete checkpoint truncates it.
//!
//! Left out: auto-vacuum. It moves root pages when a table is dropped.

use std::path::Path;

use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::limits::Limit;
use syncline_base::change::{ValueRef, Version, quoted, rowid_name};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::codes::from_rusqlite;
use super::meta::state;
use super::raw::Db;
use super::{SqliteStore, connection, recount};
use crate::disk::{Disk, NativeDisk, capacity};
use crate::history::fenced;

/// What a vacuum leaves free on the disk.
const SPARE_BYTES: u64 = 8 << 20;

/// The checkpoint after a vacuum is tried so often, while reads of the old pages go on.
pub const CHECKPOINT_TRIES: usize = 100;

impl SqliteStore {
    /// Makes the open unit's commit ask every copy to vacuum.
    pub fn ask_copies_to_vacuum(&mut self) {
        self.capture.spool.tail.vacuum();
    }

    /// Makes it ask them to drop their logs up to a version first.
    pub fn ask_copies_to_compact(&mut self, to: Version) {
        self.capture.spool.tail.compact(to);
        self.ask_copies_to_vacuum();
    }

    /// Fails unless the disk has room for the nameless file and for the WAL.
    pub fn ensure_room_for_vacuum(&self) -> Result<()> {
        let sql = "SELECT (page_count - freelist_count) * page_size \
                   FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
        let needed = 2 * self.db.query_i64(sql, &[])?.unwrap_or(0) as u64 + SPARE_BYTES;
        let space = capacity(&self.path).ok().filter(|_| self.disk.vfs() == NativeDisk.vfs());
        if space.is_none_or(|space| space.free >= needed) {
            return Ok(());
        }
        let message = format!("VACUUM temporarily needs {} MiB of free space", needed >> 20);
        Err(Error::unavailable(codes::DISK_FULL, message).hint(
            "make room on that disk; new rows reuse the file's free pages even without VACUUM",
        ))
    }

    /// Fails if a vacuum would find damaged rows. A leader must know before it asks the copies.
    pub fn ensure_intact(&self) -> Result<()> {
        self.ensure_digest_of(self.db)
    }

    fn ensure_digest_of(&self, db: Db) -> Result<()> {
        if recount::database(db)?.total() == self.position.digest {
            return Ok(());
        }
        Err(Error::diverged(codes::SOURCE_DAMAGED, "the rows do not match their digest")
            .hint("no row was changed; `syncline verify` says more"))
    }

    /// No transaction may be open. After an error the file has its old pages.
    pub fn vacuum(&mut self) -> Result<()> {
        self.key_order.rows_moved();
        assert!(self.db.is_autocommit(), "a vacuum is a transaction of its own");
        self.is_vacuum_due = false;
        self.size = Default::default();
        self.ensure_room_for_vacuum()?;
        let packed = connection::open_nameless(self.disk.as_ref(), &self.path)?;
        let db = Db::of(&packed);
        attach(db, self.db, &self.path, &[])?;
        let data_version = || db.query_i64("PRAGMA old.data_version", &[]);
        let before = data_version()?;
        copy_everything(db)?;

        // What replaces the rows must be proved first.
        if state::position(db)?.position != self.position {
            return Err(fenced());
        }
        self.ensure_digest_of(db)?;

        replace_pages(&packed, &mut self.connection, || Ok(data_version()? == before))?;
        self.load()
    }

    /// A nameless copy with the page size of `layout`.
    pub(super) fn repack_like(&self, layout: Db) -> Result<Connection> {
        let packed = connection::open_nameless(self.disk.as_ref(), &self.path)?;
        let page_size = layout.query_i64("PRAGMA main.page_size", &[])?.unwrap_or(0);
        repack_into(&packed, self.db, &self.path, &[("page_size", page_size)])?;
        Ok(packed)
    }
}

/// Copies the `original` at `path` into an empty database. `changes` are PRAGMAs of the header that get other values.
pub(super) fn repack_into(
    packed: &Connection,
    original: Db,
    path: &Path,
    changes: &[(&str, i64)],
) -> Result<()> {
    packed.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 1).map_err(from_rusqlite)?;
    attach(Db::of(packed), original, path, changes)?;
    copy_everything(Db::of(packed))
}

/// Gives the new database the header of the `original` with these `changes`, and attaches the original as `old`.
fn attach(db: Db, original: Db, path: &Path, changes: &[(&str, i64)]) -> Result<()> {
    connection::set_encoding(db, connection::encoding(original)?)?;
    for name in ["page_size", "auto_vacuum", "user_version", "application_id"] {
        let value = match changes.iter().find(|(changed, _)| *changed == name) {
            Some((_, value)) => *value,
            None => original.query_i64(&format!("PRAGMA main.{name}"), &[])?.unwrap_or(0),
        };
        db.execute_batch(&format!("PRAGMA main.{name} = {value}"))?;
    }
    // A writable schema lets `sqlite_stat1` be created.
    db.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA ignore_check_constraints = ON; PRAGMA writable_schema = ON")?;
    // An absolute path is never taken for a URI.
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    db.execute("ATTACH ?1 AS old", &[ValueRef::Text(&path.to_string_lossy())])
}

fn copy_everything(db: Db) -> Result<()> {
    db.execute_batch("BEGIN")?;
    // SQLite creates `sqlite_sequence` with the first AUTOINCREMENT table, and keeps it after the last is dropped.
    let sql = "SELECT 1 FROM old.sqlite_schema WHERE name = 'sqlite_sequence'";
    let has_counters = db.query_i64(sql, &[])?.is_some();
    if has_counters {
        db.execute_batch(
            "CREATE TABLE main._syncline_counts (id INTEGER PRIMARY KEY AUTOINCREMENT); \
             DROP TABLE main._syncline_counts",
        )?;
    }
    let objects = |kind: &str| {
        let sql = "SELECT name, sql FROM old.sqlite_schema WHERE type = ?1 AND rootpage > 0 AND sql NOT NULL \
                   AND name <> 'sqlite_sequence' ORDER BY rowid";
        db.query_all(sql, &[ValueRef::Text(kind)], |row| {
            Ok((row.text(0)?.to_owned(), row.text(1)?.to_owned()))
        })
    };
    for (table, sql) in objects("table")? {
        db.prepare(&sql)?.execute(&[])?;
        copy_rows(db, &table)?;
    }
    for (_, sql) in objects("index")? {
        db.prepare(&sql)?.execute(&[])?;
    }
    if has_counters {
        // Inserting the rows has set counters.
        db.execute_batch("DELETE FROM main.sqlite_sequence")?;
        copy_rows(db, "sqlite_sequence")?;
    }
    // Views, triggers and virtual tables come last, and only as entries, so that none of them runs.
    db.execute_batch(
        "INSERT INTO main.sqlite_schema SELECT * FROM old.sqlite_schema WHERE rootpage = 0 ORDER BY rowid; \
         COMMIT; PRAGMA writable_schema = RESET",
    )
}

fn copy_rows(db: Db, table: &str) -> Result<()> {
    let name = [ValueRef::Text(table)];
    let sql = "SELECT name, hidden FROM pragma_table_xinfo(?1, 'main')";
    let columns = db.query_all(sql, &name, |row| Ok((row.text(0)?.to_owned(), row.i64(1) == 0)))?;
    let sql = "SELECT NOT wr FROM pragma_table_list(?1) WHERE schema = 'main'";
    let has_rowid = db.query_i64(sql, &name)? == Some(1);

    // Naming the rowid beside an INTEGER PRIMARY KEY does no harm: both have the same value.
    let names: Vec<&String> = columns.iter().map(|(name, _)| name).collect();
    let rowid = rowid_name(&names).filter(|_| has_rowid).map(str::to_owned);
    let stored = columns.iter().filter(|(_, is_stored)| *is_stored).map(|(name, _)| quoted(name));
    let list = rowid.into_iter().chain(stored).collect::<Vec<_>>().join(", ");
    let table = quoted(table);
    db.execute_batch(&format!(
        "INSERT OR ABORT INTO main.{table} ({list}) SELECT {list} FROM old.{table} NOT INDEXED"
    ))
}

fn replace_pages(
    from: &Connection,
    to: &mut Connection,
    is_unchanged: impl FnOnce() -> Result<bool>,
) -> Result<()> {
    let backup = Backup::new(from, to).map_err(from_rusqlite)?;
    // A step without pages takes the write lock. Until then, another process may have committed.
    let is_locked = backup.step(0).map_err(from_rusqlite)? == StepResult::More;
    if is_locked && is_unchanged()? && backup.step(-1).map_err(from_rusqlite)? == StepResult::Done {
        return Ok(());
    }
    Err(Error::new(
        Kind::Conflict,
        codes::SQLITE_BUSY,
        "database is locked: another process wrote to the file during VACUUM",
    )
    .hint("nothing was changed; try again"))
}
