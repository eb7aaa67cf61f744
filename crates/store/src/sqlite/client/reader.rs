//! A read-only connection for clients' queries.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::Null;
use syncline_base::background::StopSignal;
use syncline_base::change::{
    DatabaseDigest, Object, Position, RequestId, Standing, Timestamp, Value, ValueRef,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::functions::Context;
use super::{Deadline, Row, StatementRunner};
use crate::disk::Disk;
use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::connection::{
    VALUE_LIMIT, accept_unknown_collations, open_readonly, pace_until, set_length_limit,
    set_up_for_clients,
};
use crate::sqlite::meta::held::{self, HeldCommit};
use crate::sqlite::meta::{log, state};
use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::{recount, schema, source};

/// Replaces the message of a failed open: clients must not learn the file's path.
fn hide_path(error: Error) -> Error {
    Error::new(error.kind(), error.code(), "the database cannot be opened for another read now")
        .hint("try again; if the error persists, raise the node's limit on open files (ulimit -n)")
        .source(error)
}

pub struct ReadConnection {
    pub client: StatementRunner,
    pub db: Db,
    /// The statement of [`pin_snapshot`](Self::pin_snapshot), from its first use on.
    pin: Option<RawStatement>,
    connection: Connection,
    pub deadline: Box<Deadline>,
    pub context: Context,
}

impl ReadConnection {
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> Result<ReadConnection> {
        let mut connection = open_readonly(disk.as_ref(), path).map_err(hide_path)?;
        let db = Db::of(&connection);
        let (mut client, context) = set_up_for_clients(&mut connection)?;
        client.watch_schema()?;
        db.execute_batch("PRAGMA query_only = ON")?;
        set_length_limit(db, VALUE_LIMIT);
        let deadline = Deadline::install(db);
        Ok(ReadConnection { client, db, pin: None, connection, deadline, context })
    }

    /// Lets `quick_check` run on a file with unknown collations or tokenizers. The connection is unfit for queries.
    pub fn open_for_page_check(disk: &Arc<dyn Disk>, path: &Path) -> Result<ReadConnection> {
        let reader = ReadConnection::open(disk, path)?;
        accept_unknown_collations(reader.db);
        // SAFETY: the connection is open, and null means that no module is kept.
        unsafe { rusqlite::ffi::sqlite3_drop_modules(reader.db.0, std::ptr::null_mut()) };
        Ok(reader)
    }

    /// Defines each function that `sql` needs and the connection lacks, to return NULL. The connection is then unfit
    /// for queries. A known name is left alone, because a stand-in would also hide the function that has that name.
    pub fn stand_in_for_functions(&self, sql: &str) -> Result<()> {
        let flags = FunctionFlags::SQLITE_UTF8
            | FunctionFlags::SQLITE_DETERMINISTIC
            | FunctionFlags::SQLITE_INNOCUOUS;
        let mut known =
            self.db.query_all("PRAGMA function_list", &[], |row| Ok(row.text(0)?.to_owned()))?;
        while let Err(error) = self.db.prepare(sql) {
            let name = error.message().strip_prefix("unknown function: ");
            let name = name.and_then(|it| it.strip_suffix("()")).map(str::to_owned);
            let Some(name) =
                name.filter(|name| !known.iter().any(|it| it.eq_ignore_ascii_case(name)))
            else {
                return Err(error);
            };
            self.connection
                .create_scalar_function(name.as_str(), -1, flags, |_| Ok(Null))
                .map_err(from_rusqlite)?;
            known.push(name);
        }
        Ok(())
    }

    /// Paces statements, and interrupts them once `stop` is set. This replaces the deadline.
    pub fn pace_until(&mut self, stop: StopSignal) -> Result<()> {
        pace_until(&mut self.connection, stop)
    }

    pub fn query(
        &mut self,
        sql: &str,
        arguments: &[Value],
        each: impl FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<()> {
        self.client.query(sql, arguments, each)
    }

    /// Sets what `pragma_foreign_keys` reports. Unlike the PRAGMA, this also works while a snapshot is open.
    pub fn set_foreign_keys(&self, on: bool) -> Result<()> {
        self.db.configure(rusqlite::ffi::SQLITE_DBCONFIG_ENABLE_FKEY, on)
    }

    /// The recorded digest of a table's rows; empty if the table has none.
    pub fn stored_digest(&self, table: &str) -> Result<Vec<u8>> {
        let sql = "SELECT digest FROM main._syncline_state WHERE name = ?1 AND rows > 0";
        let found =
            self.db.query_all(sql, &[ValueRef::Text(table)], |row| Ok(row.blob(0)?.to_vec()))?;
        Ok(found.concat())
    }

    pub fn held_count(&self) -> Result<u64> {
        held::count(self.db)
    }

    pub fn pending_held_count(&self) -> Result<u64> {
        held::count_pending(self.db)
    }

    /// How many bytes the log keeps, and when its oldest commits were made.
    pub fn log_extent(&self) -> Result<(u64, Option<Timestamp>)> {
        log::extent(self.db)
    }

    pub fn commits_since(&self, since: Timestamp) -> Result<u64> {
        log::commits_since(self.db, since)
    }

    /// The bytes of a copy without the log and without free pages, about.
    pub fn bytes_without_log(&self) -> Result<u64> {
        let (length, free) = self.file_extent()?;
        Ok(length.saturating_sub(free + log::stored_bytes(self.db)?))
    }

    fn pragma(&self, name: &str) -> Result<u64> {
        Ok(self.db.query_i64(&format!("PRAGMA main.{name}"), &[])?.unwrap_or(0) as u64)
    }

    /// The bytes of a table's or an index's pages. None if they cannot all be read before `deadline`.
    pub fn stored_bytes(&self, name: &str, deadline: Instant) -> Result<Option<u64>> {
        if Instant::now() >= deadline {
            return Ok(None);
        }
        // With one row for each page, the statement can be interrupted.
        let sql = "SELECT sum(pgsize) FROM temp.dbstat('main') WHERE name = ?1";
        self.deadline.set(Some(deadline));
        let bytes = self.db.query_i64(sql, &[ValueRef::Text(name)]);
        self.deadline.set(None);
        match bytes {
            Err(error) if error.code() == codes::STATEMENT_TIMEOUT => Ok(None),
            bytes => Ok(bytes?.map(|bytes| bytes as u64)),
        }
    }

    /// The bytes of the file, and of its free pages.
    pub fn file_extent(&self) -> Result<(u64, u64)> {
        let page = self.pragma("page_size")?;
        Ok((self.pragma("page_count")? * page, self.pragma("freelist_count")? * page))
    }

    /// Whole pages of the file, as the open transaction sees them.
    pub fn file_bytes(&self, range: Range<u64>) -> Result<Vec<u8>> {
        let (page, mut bytes) =
            (self.pragma("page_size")?, Vec::with_capacity((range.end - range.start) as usize));
        let sql = "WITH RECURSIVE wanted(n) AS (SELECT ?1 + 1 UNION ALL SELECT n + 1 FROM wanted WHERE n < ?2) \
                   SELECT data FROM wanted CROSS JOIN sqlite_dbpage ON pgno = n";
        self.db.query(
            sql,
            &[range.start, range.end].map(|offset| state::int(offset / page)),
            |row| row.blob(0).map(|page| bytes.extend_from_slice(page)),
        )?;
        Ok(bytes)
    }

    pub fn held(&self) -> Result<Vec<HeldCommit>> {
        held::list(self.db)
    }

    pub fn find_held(&self, id: i64) -> Result<Option<HeldCommit>> {
        held::find(self.db, id)
    }

    /// The stored response to the write with this id.
    pub fn response_to(&self, id: &RequestId) -> Result<Option<Vec<u8>>> {
        let sql = "SELECT response FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
        let key = [ValueRef::Text(&id.client), state::int(id.sequence)];
        Ok(self.db.query_all(sql, &key, |row| Ok(row.blob(0)?.to_vec()))?.pop())
    }

    pub fn held_bodies(&self, held: &HeldCommit) -> Result<Vec<Vec<u8>>> {
        held::bodies(self.db, held)
    }

    /// The schema's objects and the position at which they were read.
    pub fn schema(&self) -> Result<(Position, Vec<Object>)> {
        source::in_snapshot(self.db, || {
            let entries = schema::entries(self.db)?;
            Ok((self.position()?, entries.into_iter().map(|entry| entry.object).collect()))
        })
    }

    /// The metadata and the stored digests, from one snapshot.
    pub fn standing_and_digests(&self) -> Result<(Standing, DatabaseDigest)> {
        source::in_snapshot(self.db, || Ok((source::standing(self.db)?, source::digests(self.db)?)))
    }

    /// The metadata, the stored digests and the recounted digests, from one snapshot.
    pub fn recount(&self) -> Result<(Standing, DatabaseDigest, DatabaseDigest)> {
        source::in_snapshot(self.db, || {
            let stored = source::digests(self.db)?;
            recount::announce(&stored);
            Ok((source::standing(self.db)?, stored, recount::database(self.db)?))
        })
    }

    /// The position that the next statement, or the open transaction, sees.
    pub fn position(&self) -> Result<Position> {
        Ok(state::position(self.db)?.position)
    }

    /// The same, and the following statements see that snapshot until [`unpin_snapshot`](Self::unpin_snapshot).
    ///
    /// It leaves a prepared statement running, which is much cheaper than a transaction.
    pub fn pin_snapshot(&mut self) -> Result<Position> {
        let statement = match self.pin.take() {
            Some(statement) => statement,
            None => self.db.prepare(state::READ_POSITION)?,
        };
        let position = state::step_to_position(self.pin.insert(statement));
        position.inspect_err(|_| self.unpin_snapshot())
    }

    pub fn unpin_snapshot(&mut self) {
        if let Some(statement) = &mut self.pin {
            statement.reset();
        }
    }
}
