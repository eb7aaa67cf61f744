//! The stored responses to clients' writes (see [`answers`](crate::store::answers)).
//!
//! Their total size is kept in `_syncline_state`, whose page every commit writes anyway. It uses the column `version`,
//! because a value in `rows` would mark the entry as a table.

use super::state::int;
use crate::change::{RequestId, Timestamp, ValueRef, Version};
use crate::error::Result;
use crate::store::answers::{EACH, KEEP, MOST, STEP, StoredResponse};
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::raw::Db;

/// Adds `by` to the total size and subtracts the size of the response stored under `id`.
fn grow(db: Db, id: &RequestId, by: u64) -> Result<()> {
    let sql = "UPDATE main._syncline_state SET version = version + ?3 - coalesce( \
                   (SELECT ?4 + length(response) FROM main._syncline_request \
                    WHERE client = ?1 AND sequence = ?2), 0) \
               WHERE name = '_syncline_request'";
    db.execute(sql, &[ValueRef::Text(&id.client), int(id.sequence), int(by), int(EACH)])
}

/// Visits the answers of commits up to `end`.
pub(crate) fn each(
    db: Db,
    end: Version,
    each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
) -> Result<()> {
    let sql = "SELECT client, sequence, version, at, response FROM main._syncline_request \
               WHERE version <= ?1";
    db.query(sql, &[int(end.0)], |row| {
        let id = RequestId { client: row.text(0)?.to_owned(), sequence: row.u64(1) };
        let (version, at) = (Version(row.u64(2)), Timestamp(row.u64(3)));
        each(StoredResponse { id: &id, version, at, response: row.blob(4)? })
    })
}

impl SqliteStore {
    /// The version and the response of the write with this id.
    pub(crate) fn answered(&self, id: &RequestId) -> Result<Option<(Version, Vec<u8>)>> {
        let sql = "SELECT version, response FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
        let args = [ValueRef::Text(&id.client), int(id.sequence)];
        self.db.query_row(sql, &args, |row| Ok((Version(row.u64(0)), row.blob(1)?.to_vec())))
    }

    /// Stores a response and expires the oldest ones.
    pub(crate) fn store_request(
        &mut self,
        id: &RequestId,
        response: &[u8],
        version: Version,
        at: Timestamp,
    ) -> Result<()> {
        self.write_overhead(|store| {
            store.insert_response(StoredResponse { id, version, at, response })?;
            store.expire_responses(version, at)
        })
    }

    pub(crate) fn insert_response(&mut self, answer: StoredResponse<'_>) -> Result<()> {
        let id = answer.id;
        grow(self.db, id, answer.size())?;
        let sql = "INSERT OR REPLACE INTO main._syncline_request \
                   (client, sequence, version, at, response) VALUES (?1, ?2, ?3, ?4, ?5)";
        let key = [ValueRef::Text(&id.client), int(id.sequence)];
        let response = ValueRef::Blob(answer.response);
        self.db.execute(sql, &[key[0], key[1], int(answer.version.0), int(answer.at.0), response])
    }

    pub(crate) fn delete_response(&mut self, id: &RequestId) -> Result<()> {
        grow(self.db, id, 0)?;
        let sql = "DELETE FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
        self.db.execute(sql, &[ValueRef::Text(&id.client), int(id.sequence)])
    }

    /// Deletes responses that are too old or over the size limit, except those of `version`.
    fn expire_responses(&mut self, version: Version, at: Timestamp) -> Result<()> {
        let sql = "SELECT client, sequence, at, ?2 + length(response), \
                          (SELECT version FROM main._syncline_state WHERE name = '_syncline_request') \
                   FROM main._syncline_request WHERE version <> ?1 \
                   ORDER BY at, client, sequence LIMIT ?3";
        let mut oldest = self.db.prepare(sql)?;
        oldest.bind_all(&[int(version.0), int(EACH), int(STEP)])?;
        let (mut gone, mut bytes) = (Vec::new(), 0);
        while oldest.step()? {
            let is_old = oldest.u64(2) < at.0.saturating_sub(KEEP);
            if !is_old && oldest.u64(4).saturating_sub(bytes) <= MOST {
                break;
            }
            bytes += oldest.u64(3);
            gone.push(RequestId { client: oldest.text(0)?.to_owned(), sequence: oldest.u64(1) });
        }
        drop(oldest);
        gone.iter().try_for_each(|id| self.delete_response(id))
    }
}
