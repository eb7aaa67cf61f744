//! A read-only connection for clients' queries.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rusqlite::Connection;

use super::functions::Context;
use super::{Client, Deadline, Row};
use crate::change::{DatabaseDigest, Object, Position, Timestamp, Value};
use crate::error::{Error, Result};
use crate::store::Standing;
use crate::store::disk::Disk;
use crate::store::sqlite::codes::from_rusqlite;
use crate::store::sqlite::connection::{VALUE_LIMIT, equip, open_readonly, set_length_limit};
use crate::store::sqlite::meta::held::{self, HeldCommit};
use crate::store::sqlite::meta::{log, state};
use crate::store::sqlite::raw::Db;
use crate::store::sqlite::{recount, schema, source};

/// A copy that serves cannot be opened once more. Clients are told so: where it lies is not their affair.
fn no_more(error: Error) -> Error {
    Error::new(error.kind(), error.code(), "the database cannot be opened for another read now")
        .hint("try again; if it stays so, look whether this node may open more files (ulimit -n)")
        .source(error)
}

/// A connection on which clients' reads run.
pub(crate) struct Reader {
    pub client: Client,
    pub db: Db,
    connection: Connection,
    pub deadline: Box<Deadline>,
    pub context: Context,
}

impl Reader {
    /// Opens one on a copy that is there.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> Result<Reader> {
        let mut connection = open_readonly(disk.as_ref(), path).map_err(no_more)?;
        let db = Db::of(&connection);
        let (mut client, context) = equip(&mut connection)?;
        client.watch_schema()?;
        db.execute_batch("PRAGMA query_only = ON")?;
        set_length_limit(db, VALUE_LIMIT);
        let deadline = Deadline::install(db);
        Ok(Reader { client, db, connection, deadline, context })
    }

    /// Stops all that runs on it as soon as `ended` says so, and at no deadline any more.
    pub fn ends_with(&mut self, ended: Arc<AtomicBool>) -> Result<()> {
        let has_ended = move || ended.load(Ordering::Relaxed);
        self.connection.progress_handler(4000, Some(has_ended)).map_err(from_rusqlite)
    }

    /// Runs a query of the library's and hands over each row.
    pub fn query(
        &mut self,
        sql: &str,
        arguments: &[Value],
        each: impl FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<()> {
        self.client.query(sql, arguments, each)
    }

    /// How many things are held.
    pub fn held_count(&self) -> Result<u64> {
        held::count(self.db)
    }

    /// How many bytes the log keeps, and when its oldest commits were made.
    pub fn log_extent(&self) -> Result<(u64, Option<Timestamp>)> {
        log::extent(self.db)
    }

    /// Everything held, oldest first.
    pub fn held(&self) -> Result<Vec<HeldCommit>> {
        held::list(self.db)
    }

    /// The bodies of a held commit, part by part.
    pub fn held_bodies(&self, held: &HeldCommit) -> Result<Vec<Vec<u8>>> {
        held::bodies(self.db, held)
    }

    /// The schema's objects, and where they were read.
    pub fn schema(&self) -> Result<(Position, Vec<Object>)> {
        source::in_snapshot(self.db, || {
            let entries = schema::entries(self.db)?;
            Ok((self.position()?, entries.into_iter().map(|entry| entry.object).collect()))
        })
    }

    /// Where the copy stands, and the digests at that place.
    pub fn stands(&self) -> Result<(Standing, DatabaseDigest)> {
        source::in_snapshot(self.db, || Ok((source::standing(self.db)?, source::digests(self.db)?)))
    }

    /// Recounts every row, beside what the copy claims.
    pub fn recount(&self) -> Result<(Standing, DatabaseDigest, DatabaseDigest)> {
        source::in_snapshot(self.db, || {
            Ok((source::standing(self.db)?, source::digests(self.db)?, recount::database(self.db)?))
        })
    }

    /// Where the snapshot stands that the next statement (or the open transaction) sees.
    pub fn position(&self) -> Result<Position> {
        Ok(state::position(self.db)?.position)
    }
}
