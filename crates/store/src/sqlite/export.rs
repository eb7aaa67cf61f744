//! Copies of a database that no node serves: exports, snapshots of backups, and restores.

use std::path::Path;
use std::sync::Arc;

use rusqlite::{Connection, OpenFlags};
use syncline_base::background::StopSignal;
use syncline_base::change::{Chain, Commit, DatabaseDigest, Standing, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::meta::log;
use super::source::{self, Rowids};
use super::{ReadConnection, SqliteStore, Sync, connection};
use crate::answers::StoredResponse;
use crate::disk::NativeDisk;
use crate::history::source_damaged;
use crate::{Encoding, SnapshotItem, Source, Store};

const ROWS_BETWEEN_REPORTS: u64 = 4096;

/// Takes the rows that are copied, and the number of all. An error ends the copy.
type RowProgress<'a> = &'a mut (dyn FnMut(u64, u64) -> Result<()> + Send);

impl ReadConnection {
    /// Copies the open snapshot to a new file, with every rowid, and without the log, held commits and free pages.
    ///
    /// Fails with `SOURCE_DAMAGED` if the rows do not give the digest.
    pub fn copy_to(&mut self, path: &Path, progress: RowProgress<'_>) -> Result<()> {
        assert!(!self.db.is_autocommit(), "all is read in one transaction");
        let mut copy = SqliteStore::open_scratch_for(self.encoding()?, path)?;
        connection::pace_until(&mut copy.connection, StopSignal::default())?;
        copy.fill(&mut WithAllRowids { reader: self, progress })?;
        copy.close_without_log()
    }
}

impl SqliteStore {
    /// Opens a file that has no other user, to apply commits. Nothing is synced, and large sorts spill to files.
    pub fn open_scratch(path: &Path) -> Result<SqliteStore> {
        SqliteStore::open_scratch_for(Encoding::Utf8, path)
    }

    pub fn open_scratch_for(encoding: Encoding, path: &Path) -> Result<SqliteStore> {
        let store =
            SqliteStore::open_for(encoding, Arc::new(NativeDisk), path, Sync::Off, u64::MAX)?;
        store.follow()?;
        connection::use_rollback_journal(store.db)?;
        Ok(store)
    }

    /// Copies any SQLite file to `path`, and opens the copy. The original is only read.
    pub fn open_copy_of(original: &Path, path: &Path) -> Result<SqliteStore> {
        let copy = || {
            let original = Connection::open_with_flags(original, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
            let mut copy = Connection::open(path)?;
            // One step, so that a writer of the original cannot make it start again.
            rusqlite::backup::Backup::new(&original, &mut copy)?.step(-1)
        };
        let unreadable = |why: &dyn std::fmt::Display| {
            let message = format!("{} cannot be copied: {why}", original.display());
            Error::invalid(codes::BACKUP_PLACE_INVALID, message).hint(
                "name a backup's folder or bucket, or a SQLite file that `syncline export` wrote",
            )
        };
        // SQLite takes it for an empty database, but it is what a failed download leaves.
        if original.metadata().is_ok_and(|file| file.len() == 0) {
            return Err(unreadable(&"the file is empty"));
        }
        match copy().map_err(|error| unreadable(&error))? {
            rusqlite::backup::StepResult::Done => SqliteStore::open_scratch(path),
            _ => Err(unreadable(&"another program has locked it")),
        }
    }

    /// Recounts every row, and fails with `SOURCE_DAMAGED` unless they give the position's digest.
    pub fn prove(&mut self) -> Result<DatabaseDigest> {
        crate::sqlite::recount::announce(self.ledger.digest());
        let counted = self.recount()?;
        if counted.total() != self.position.digest {
            return Err(source_damaged(&self.standing()?, &counted, self.ledger.digest()));
        }
        Ok(counted)
    }

    /// Checks what no digest covers, such as indexes.
    pub fn check_integrity(&self) -> Result<()> {
        let finding = self.db.query_text("PRAGMA main.integrity_check(1)", &[])?;
        if finding == "ok" {
            return Ok(());
        }
        Err(Error::corrupt(codes::SOURCE_DAMAGED, format!("SQLite's own check finds: {finding}")))
    }

    /// Brings a copy to format 2 without a commit.
    pub fn switch_scratch_copy(&mut self) -> Result<()> {
        self.change_scratch_copy(SqliteStore::create_rowids_table)
    }

    /// Runs plain writes without a commit, so the copy's position no longer holds. It is only compared afterwards.
    pub(super) fn change_scratch_copy<T>(
        &mut self,
        work: impl FnOnce(&mut SqliteStore) -> Result<T>,
    ) -> Result<T> {
        self.begin()?;
        self.begin_unit(false)?;
        let result = work(self)?;
        self.end_plain_writes()?;
        self.db.execute_batch("COMMIT")?;
        self.rollback()?;
        self.count_again()?;
        Ok(result)
    }

    pub fn drop_log(&mut self) -> Result<()> {
        self.db.execute_batch("BEGIN")?;
        log::delete_to(self.db, self.position.version)?;
        self.db.execute_batch("COMMIT")
    }
}

/// A source whose snapshot also has the rowids that are not keys. A full-text index may refer to them.
struct WithAllRowids<'a, 'p> {
    reader: &'a mut ReadConnection,
    progress: RowProgress<'p>,
}

impl Source for WithAllRowids<'_, '_> {
    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing> {
        let all = self.digests()?.tables().map(|(_, table)| table.rows).sum();
        let mut copied = 0;
        source::snapshot(self.reader.db, Rowids::All, &mut |item| {
            if matches!(item, SnapshotItem::Row { .. }) {
                copied += 1;
                if copied % ROWS_BETWEEN_REPORTS == 0 {
                    (self.progress)(copied, all)?;
                }
            }
            each(item)
        })
    }

    fn standing(&mut self) -> Result<Standing> {
        self.reader.standing()
    }

    fn digests(&mut self) -> Result<DatabaseDigest> {
        self.reader.digests()
    }

    fn after(&mut self, version: Version, bytes: usize) -> Result<Vec<Commit>> {
        self.reader.after(version, bytes)
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.reader.part(version, index)
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        self.reader.chain_at(version)
    }

    fn oldest(&mut self) -> Result<Option<Version>> {
        self.reader.oldest()
    }

    fn answers(
        &mut self,
        end: Version,
        each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        self.reader.answers(end, each)
    }
}
