//! Enforces `max_size`.
//!
//! The limit is on *data*: the pages of tables and indexes. The log and the other internal tables in the file are
//! *overhead*. They must not count, because a DELETE adds as much to the log as it removes from its table.
//!
//! SQLite knows only the sum of both without reading every page. So they are counted once, when that sum first passes the
//! limit. From then on, whatever a unit adds or frees before it is sealed is data. A count belongs to one position, so
//! commits that were applied or undone cannot leave a wrong one.

use std::sync::Arc;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::run::StatementFailure;
use crate::disk::capacity;
use crate::sqlite::disk_space::is_about_temporary_directory;
use crate::sqlite::meta::state;
use crate::sqlite::text::begins_with;
use crate::sqlite::{SqliteStore, StatementResult};

/// SQLite's default for `max_page_count`.
const NO_PAGE_LIMIT: i64 = 4_294_967_294;
/// Pages that a statement may need temporarily, however small the limit is.
const SPARE_PAGES: i64 = 256;

impl SqliteStore {
    fn number(&self, sql: &str) -> Result<i64> {
        Ok(self.db.query_i64(sql, &[])?.unwrap_or(0))
    }

    fn used_pages(&self) -> Result<i64> {
        Ok(self.number("PRAGMA main.page_count")? - self.number("PRAGMA main.freelist_count")?)
    }

    fn page_size(&self) -> Result<i64> {
        self.number("PRAGMA main.page_size")
    }

    /// The bytes of the file's free pages.
    pub fn free_bytes(&self) -> Result<u64> {
        Ok((self.number("PRAGMA main.freelist_count")? * self.page_size()?) as u64)
    }

    /// What the open group has yet to write to the log.
    pub fn unlogged_bytes(&self) -> u64 {
        let sealed: usize = self.group_commits().iter().map(|commit| commit.frame().len()).sum();
        sealed as u64 + self.capture.spool.len()
    }

    pub(super) fn begin_size_account(&mut self) -> Result<()> {
        if !self.size.is_active {
            return Ok(());
        }
        let head = self.head();
        let used = self.used_pages()?;
        let size = &mut self.size;
        let known = [size.latest, size.committed].into_iter().flatten().find(|(at, _)| *at == head);
        if head == self.position {
            size.committed = known;
        }
        size.used_at_begin = Some(used);
        size.overhead = known.map(|(_, data)| used - data);
        Ok(())
    }

    /// The data with the open unit's changes. None unless it has been counted.
    pub(super) fn data_pages(&self) -> Result<Option<i64>> {
        self.size.overhead.map(|overhead| Ok(self.used_pages()? - overhead)).transpose()
    }

    /// Runs `work`, which writes internal tables, possibly in the middle of a unit.
    pub(crate) fn write_overhead(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let data = self.data_pages()?;
        work(self)?;
        if let Some(data) = data {
            self.size.overhead = Some(self.used_pages()? - data);
        }
        Ok(())
    }

    /// Reads every page of the overhead or of the data, whichever is likely to be smaller.
    fn count_overhead(&mut self, used: i64) -> Result<i64> {
        let pages_of = |operator: &str| {
            self.number(&format!(
                "SELECT sum((SELECT pageno FROM temp.dbstat('main', 1) WHERE name = object.name)) \
                 FROM (SELECT name, tbl_name FROM main.sqlite_schema WHERE rootpage > 0 \
                       UNION ALL SELECT 'sqlite_schema', '') AS object \
                 WHERE tbl_name {operator} '_syncline_*'"
            ))
        };
        let is_log_small = (state::log_bytes(self.db)? as i64) < used * self.page_size()? / 2;
        let overhead = if is_log_small { pages_of("GLOB")? } else { used - pages_of("NOT GLOB")? };
        self.size.is_active = true;
        self.size.overhead = Some(overhead);
        // The count must outlast a unit that is refused.
        if let Some(used) = self.size.used_at_begin {
            self.size.latest = Some((self.head(), used - overhead));
            if self.head() == self.position {
                self.size.committed = self.size.latest;
            }
        }
        Ok(overhead)
    }

    /// Whether the open unit has grown since it had `before` pages, and its data is now larger than `bytes`.
    fn has_outgrown(&mut self, before: i64, bytes: u64) -> Result<bool> {
        let used = self.used_pages()?;
        if used <= before {
            return Ok(false);
        }
        let allowed = (bytes / self.page_size()? as u64) as i64;
        if used <= allowed {
            return Ok(false);
        }
        let overhead = match self.size.overhead {
            Some(overhead) => overhead,
            None => self.count_overhead(used)?,
        };
        Ok(used - overhead > allowed)
    }

    /// The mark for [`ensure_within_size`](Self::ensure_within_size). None for a database without tables, because one
    /// that is being filled from its backup must come back whole.
    pub fn size_mark(&self) -> Result<Option<i64>> {
        let tables = "SELECT count(*) FROM main.sqlite_schema WHERE tbl_name NOT GLOB 'sqlite_*' \
                      AND tbl_name NOT GLOB '_syncline_*' AND tbl_name NOT GLOB 'syncline_*'";
        (self.number(tables)? > 0).then(|| self.used_pages()).transpose()
    }

    /// Fails if the open unit has grown past `max_size` since `mark`. The unit must then be undone.
    pub fn ensure_within_size(&mut self, mark: i64, max_size: u64) -> Result<()> {
        if self.has_outgrown(mark, max_size)? { Err(database_full(max_size)) } else { Ok(()) }
    }

    /// Calls `run`, which runs the client's statement `sql`. Fails the unit if the data grows past `max_size`.
    pub fn run_within_size(
        &mut self,
        sql: &Arc<str>,
        max_size: u64,
        run: impl FnOnce(&mut Self) -> Result<StatementResult, StatementFailure>,
    ) -> Result<StatementResult, StatementFailure> {
        use StatementFailure::{Statement, Transaction, Unit};
        if self.client.prepared(sql).map_err(Statement)?.readonly {
            return run(self);
        }
        let mut allowed = max_size;
        // Deleting can need pages, as in a full-text index. Only a trigger or a default can make it add any amount.
        if begins_with(sql, &["DELETE", "DROP"]) {
            let triggers = "SELECT 1 FROM main.sqlite_schema \
                            WHERE type = 'trigger' OR sql LIKE '%DELETE%SET%DEFAULT%' LIMIT 1";
            if self.number(triggers).map_err(Unit)? == 0 {
                return run(self);
            }
            allowed = max_size.saturating_mul(2);
        }

        let before = self.used_pages().map_err(Unit)?;
        self.limit_file_growth(allowed).map_err(Unit)?;
        let ran = run(self);
        let lifted = self.set_page_limit(NO_PAGE_LIMIT);
        match ran {
            Err(Transaction(error)) if self.is_page_limit(&error, allowed) => {
                Err(Transaction(lifted.err().unwrap_or_else(|| database_full(max_size))))
            }
            Err(Statement(error) | Unit(error)) if self.is_page_limit(&error, allowed) => {
                Err(Unit(lifted.err().unwrap_or_else(|| database_full(max_size))))
            }
            Err(Unit(_) | Transaction(_)) => ran,
            // OR FAIL keeps the rows of a statement that fails.
            Ok(_) | Err(Statement(_)) => {
                lifted.map_err(Unit)?;
                if self.has_outgrown(before, allowed).map_err(Unit)? {
                    return Err(Unit(database_full(max_size)));
                }
                ran
            }
        }
    }

    /// Without this, one statement could fill the disk before it is refused.
    fn limit_file_growth(&self, bytes: u64) -> Result<()> {
        let growth = (bytes / self.page_size()? as u64) as i64 + SPARE_PAGES;
        self.set_page_limit((self.number("PRAGMA main.page_count")? + growth).min(NO_PAGE_LIMIT))
    }

    fn set_page_limit(&self, pages: i64) -> Result<()> {
        self.number(&format!("PRAGMA main.max_page_count = {pages}")).map(drop)
    }

    /// SQLite has one error for its page limit and for a full disk.
    fn is_page_limit(&self, error: &Error, allowed: u64) -> bool {
        error.code() == codes::DISK_FULL
            && !is_about_temporary_directory(error)
            && !capacity(&self.path).is_ok_and(|it| it.free <= allowed)
    }
}

fn database_full(max_size: u64) -> Error {
    let message = format!("the database would grow past its max_size of {max_size} bytes");
    Error::invalid(codes::DATABASE_FULL, message).hint(
        "the transaction was rolled back; make room with DELETE or DROP, or have max_size raised",
    )
}
