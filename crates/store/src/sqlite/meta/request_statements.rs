//! The prepared statements of [`requests`](super::requests).

use syncline_base::error::Result;

use crate::sqlite::raw::{Db, RawStatement};

const FIND: &str =
    "SELECT version, response FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
const INSERT: &str = "INSERT OR REPLACE INTO main._syncline_request \
    (client, sequence, version, at, response) VALUES (?1, ?2, ?3, ?4, ?5)";
const DELETE: &str = "DELETE FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
const GROW: &str = "UPDATE main._syncline_state SET version = version + ?3 - coalesce( \
    (SELECT ?4 + length(response) FROM main._syncline_request WHERE client = ?1 AND sequence = ?2), 0) \
    WHERE name = '_syncline_request'";
/// It has no LIMIT, because SQLite prepares a statement again whenever its limit is bound.
const OLDEST: &str = "SELECT client, sequence, at, ?2 + length(response), \
    (SELECT version FROM main._syncline_state WHERE name = '_syncline_request') \
    FROM main._syncline_request WHERE version <> ?1 AND at < ?3 ORDER BY at, client, sequence";
const RECORD: &str = "SELECT at, response FROM main._syncline_request WHERE client = ?1 AND sequence = 0 AND at >= ?2";
const LATEST: &str = "SELECT max(at) FROM main._syncline_request";
const DROP_RECORDS: &str = "DELETE FROM main._syncline_request WHERE at >= ?1 AND at < ?2";

/// Prepared at the first write with a key.
pub(crate) struct RequestStatements {
    pub find: RawStatement,
    pub insert: RawStatement,
    pub delete: RawStatement,
    pub grow: RawStatement,
    pub oldest: RawStatement,
    pub record: RawStatement,
    pub latest: RawStatement,
    pub drop_records: RawStatement,
}

impl RequestStatements {
    pub fn new(db: Db) -> Result<RequestStatements> {
        Ok(RequestStatements {
            find: db.prepare(FIND)?,
            insert: db.prepare(INSERT)?,
            delete: db.prepare(DELETE)?,
            grow: db.prepare(GROW)?,
            oldest: db.prepare(OLDEST)?,
            record: db.prepare(RECORD)?,
            latest: db.prepare(LATEST)?,
            drop_records: db.prepare(DROP_RECORDS)?,
        })
    }
}
