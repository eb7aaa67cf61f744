//! Implements [`Source`] for SQLite connections.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rusqlite::Connection;
use syncline_base::change::layout::ROWIDS_TABLE;
use syncline_base::change::{
    Chain, Commit, DatabaseDigest, KeyKind, Lineage, ObjectKind, Standing, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::codes::unreachable_file;
use super::connection::encoding;
use super::meta::{log, requests, state};
use super::raw::Db;
use super::schema::sequences::Sequences;
use super::schema::{self, Schema, SchemaEntry};
use super::{ReadConnection, SqliteStore, WalIndex, connection, recount};
use crate::answers::StoredResponse;
use crate::disk::{Disk, FileId, wal_of};
use crate::{Encoding, SnapshotItem, Source};

/// The identities of the main file and the WAL at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Files {
    main: Option<FileId>,
    log: Option<FileId>,
}

impl Files {
    fn at(disk: &dyn Disk, path: &Path) -> Result<Files> {
        Ok(Files { main: identity(disk, path)?, log: identity(disk, &wal_of(path))? })
    }

    /// Another main file beside the same log: SQLite would mix the two.
    fn mixes_with(&self, before: &Files) -> bool {
        self.main != before.main && self.log.is_some() && self.log == before.log
    }
}

/// A SQLite backing file, opened to be read.
pub struct SqliteSource {
    db: Db,
    _connection: Connection,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    files: Files,
    index: WalIndex,
}

impl SqliteSource {
    /// Opens an initialised backing file. `before` identifies the files that were open last: a new main file next to
    /// the same WAL is refused until the writer has resolved the restore.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, before: Option<Files>) -> Result<SqliteSource> {
        let files = Files::at(disk.as_ref(), path)?;
        if files.main.is_none() {
            return Err(Error::unavailable(
                codes::BACKING_UNAVAILABLE,
                format!("there is no {}", path.display()),
            )
            .hint("start the writer first, or correct `backing`"));
        }
        if before.is_some_and(|before| files.mixes_with(&before)) {
            return Err(Error::unavailable(
                codes::BACKING_REPLACED,
                format!(
                    "another file was put at {} beside the old write-ahead log",
                    path.display()
                ),
            )
            .hint(
                "decide at the writer with `syncline resolve`; this reader resumes automatically",
            ));
        }
        let connection = connection::open_readonly(disk.as_ref(), path)?;
        let db = Db::of(&connection);
        let is_initialised = state::exists(db)?;
        let index = WalIndex::of(db, path)?;
        index.ensure_shared()?;
        if !is_initialised {
            return Err(Error::unavailable(
                codes::BACKING_EMPTY,
                format!("{} holds no Syncline database yet", path.display()),
            )
            .hint("start a writer on it first"));
        }
        let now = Files::at(disk.as_ref(), path)?;
        if now.main != files.main {
            return Err(Error::unavailable(
                codes::BACKING_REPLACED,
                "the backing file is being replaced",
            ));
        }
        // SQLite makes the log when it opens a database that has none.
        let files = now;
        Ok(SqliteSource { db, _connection: connection, disk, path: path.to_owned(), files, index })
    }

    /// Whether the path still leads to the files that are open: a restore by rename puts others there.
    pub fn is_current(&self) -> Result<bool> {
        Ok(Files::at(self.disk.as_ref(), &self.path)? == self.files && !self.index.is_gone()?)
    }

    /// The files that are open.
    pub fn files(&self) -> Files {
        self.files
    }
}

/// The lineage of a file that has no commit, and no table or other object of a user. None for every other file, also
/// for one that cannot be read. Changes neither the file nor its WAL.
pub fn lineage_if_blank(disk: &dyn Disk, path: &Path) -> Option<Lineage> {
    let look = |connection: Connection| -> Result<Option<Lineage>> {
        let db = Db::of(&connection);
        let sql = "SELECT 1 FROM main.sqlite_schema \
                   WHERE name NOT GLOB 'sqlite_*' AND name NOT GLOB '_syncline_*'";
        if db.query_i64(sql, &[])?.is_some() {
            return Ok(None);
        }
        if !state::exists(db)? {
            return Ok(Some(Lineage::default()));
        }
        let Standing { position, lineage, .. } = standing(db)?;
        Ok((position.version == Version(0) && position.digest.0 == 0).then_some(lineage))
    };
    // The main file usually settles it, which spares reading a WAL that may be long, or belong to another file.
    connection::open_without_log(disk, path).and_then(look).ok()??;
    connection::open_readonly(disk, path).and_then(look).ok()?
}

fn identity(disk: &dyn Disk, path: &Path) -> Result<Option<FileId>> {
    disk.identity(path).map_err(|error| unreachable_file(path, error))
}

/// Runs `work` in one read transaction, unless one is open.
pub fn in_snapshot<T>(db: Db, work: impl FnOnce() -> Result<T>) -> Result<T> {
    if !db.is_autocommit() {
        return work();
    }
    db.execute_batch("BEGIN")?;
    let done = work();
    let ended = db.execute_batch("ROLLBACK");
    let value = done?;
    ended?;
    Ok(value)
}

pub(crate) fn standing(db: Db) -> Result<Standing> {
    in_snapshot(db, || {
        let row = state::position(db)?;
        Ok(Standing {
            position: row.position,
            tag: row.tag,
            at: row.at,
            verified: row.verified,
            holder: row.holder,
            lineage: state::lineage(db)?,
        })
    })
}

pub(crate) fn digests(db: Db) -> Result<DatabaseDigest> {
    in_snapshot(db, || state::digests(db, &Schema::load(db)?))
}

pub(crate) fn chain_at(db: Db, version: Version) -> Result<Option<Chain>> {
    in_snapshot(db, || log::chain_at(db, &state::position(db)?.position, version))
}

/// Which rows of a snapshot bring their rowid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rowids {
    /// Those of tables without a usable key.
    Keys,
    /// Also those whose rowid is hidden behind another key.
    All,
}

/// Visits everything in one read transaction.
pub fn snapshot(
    db: Db,
    rowids: Rowids,
    each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
) -> Result<Standing> {
    in_snapshot(db, || {
        let standing = standing(db)?;
        let schema = Schema::load(db)?;
        let is_table = |e: &&SchemaEntry| e.object.kind == ObjectKind::Table && !e.is_virtual();
        let mut tables: Vec<&SchemaEntry> = schema.entries.iter().filter(is_table).collect();
        // The copy must know the format before it derives a table's key.
        tables.sort_by_key(|entry| entry.object.name != ROWIDS_TABLE);
        for entry in tables {
            each(SnapshotItem::Object(&entry.object))?;
            let mut shape = schema.shapes[&entry.object.name].clone();
            if rowids == Rowids::All && shape.has_hidden_rowid() {
                shape.key = KeyKind::Rowid;
            }
            recount::each_row(db, &shape, |rowid, values| {
                each(SnapshotItem::Row { table: &shape.name, rowid, values })
            })?;
        }
        for entry in schema.entries.iter().filter(|e| e.is_virtual()) {
            each(SnapshotItem::Object(&entry.object))?;
        }
        for entry in schema.entries.iter().filter(|e| e.object.kind != ObjectKind::Table) {
            each(SnapshotItem::Object(&entry.object))?;
        }
        for (table, seq) in &Sequences::read(db)?.entries {
            each(SnapshotItem::Sequence(table, *seq))?;
        }
        for (name, value) in schema::SETTINGS.into_iter().zip(schema::settings(db)?) {
            each(SnapshotItem::Setting(name, value))?;
        }
        Ok(standing)
    })
}

/// Every SQLite connection is a source in the same way, through its field `db`.
macro_rules! impl_source {
    ($name:ty) => {
        impl Source for $name {
            fn encoding(&mut self) -> Result<Encoding> {
                encoding(self.db)
            }

            fn standing(&mut self) -> Result<Standing> {
                standing(self.db)
            }

            fn digests(&mut self) -> Result<DatabaseDigest> {
                digests(self.db)
            }

            fn after(&mut self, version: Version, bytes: usize) -> Result<Vec<Commit>> {
                log::after(self.db, version, bytes)
            }

            fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
                log::part(self.db, version, index)
            }

            fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
                chain_at(self.db, version)
            }

            fn oldest(&mut self) -> Result<Option<Version>> {
                log::oldest(self.db)
            }

            fn snapshot(
                &mut self,
                each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
            ) -> Result<Standing> {
                snapshot(self.db, Rowids::Keys, each)
            }

            fn answers(
                &mut self,
                end: Version,
                each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
            ) -> Result<()> {
                requests::each(self.db, end, each)
            }
        }
    };
}

impl_source!(SqliteSource);
impl_source!(SqliteStore);
impl_source!(ReadConnection);
