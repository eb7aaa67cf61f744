//! The log as a remote request's snapshot sees it.

use rusqlite::Connection;
use rusqlite::hooks::{AuthContext, Authorization};
use syncline_base::change::{Chain, Commit, Position, ValueRef, Version};
use syncline_base::error::Result;

use super::client::authorizer::only_reads;
use super::codes::from_rusqlite;
use super::meta::{log, state};
use super::raw::Db;

/// The log is stored with the rows, so it ends exactly at the last commit that the snapshot sees.
pub struct SnapshotLog {
    db: Db,
    pub position: Position,
}

impl SnapshotLog {
    /// Lifts [`only_reads`] while `work` runs. `work` cannot reach the connection, so no client's SQL runs meanwhile.
    pub fn read<T>(
        connection: &mut Connection,
        work: impl FnOnce(&SnapshotLog) -> Result<T>,
    ) -> Result<T> {
        assert!(!connection.is_autocommit(), "the log is read inside a snapshot");
        connection
            .authorizer(None::<fn(AuthContext<'_>) -> Authorization>)
            .map_err(from_rusqlite)?;
        let db = Db::of(connection);
        let result =
            state::position(db).and_then(|row| work(&SnapshotLog { db, position: row.position }));
        only_reads(connection).expect("the connection has just accepted another authorizer");
        result
    }

    /// Grows with every change of this file's schema, including one that undoes an earlier change.
    pub fn schema_version(&self) -> Result<i64> {
        Ok(self.db.query_i64("PRAGMA main.schema_version", &[])?.unwrap_or(0))
    }

    /// A table's columns, in the order of a logged row's values.
    pub fn logged_columns(&self, table: &str) -> Result<Vec<String>> {
        let sql = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0";
        self.db.query_all(sql, &[ValueRef::Text(table)], |row| Ok(row.text(0)?.to_owned()))
    }

    /// The chain at `version`, if the log reaches it.
    pub fn chain_at(&self, version: Version) -> Result<Option<Chain>> {
        log::chain_at(self.db, &self.position, version)
    }

    /// The commits after `version`, at most about `bytes` of them, but at least one if there is one.
    pub fn after(&self, version: Version, bytes: usize) -> Result<Vec<Commit>> {
        log::after(self.db, version, bytes)
    }

    /// A part of a large commit's body, from 0.
    pub fn part(&self, version: Version, index: u32) -> Result<Vec<u8>> {
        log::part(self.db, version, index)
    }
}
