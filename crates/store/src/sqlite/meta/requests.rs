//! The stored responses to clients' writes (see [`answers`](crate::answers)).
//!
//! Their total size is kept in `_syncline_state`, whose page every commit writes anyway. It uses the column `version`,
//! because a value in `rows` would mark the entry as a table.

use syncline_base::change::{RequestId, Timestamp, ValueRef, Version};
use syncline_base::error::Result;

use super::request_statements::RequestStatements;
use super::state::int;
use crate::answers::{EACH, KEEP, MOST, STEP, StoredResponse};
use crate::sqlite::SqliteStore;
use crate::sqlite::raw::{Db, RawStatement};

impl RequestStatements {
    /// Adds `by` to the total size and subtracts the size of the response stored under `id`.
    fn grow(&mut self, id: &RequestId, by: u64) -> Result<()> {
        self.grow.execute(&[ValueRef::Text(&id.client), int(id.sequence), int(by), int(EACH)])
    }
}

/// Runs `oldest` up to the first response that stays. The caller must reset it.
fn expired(oldest: &mut RawStatement, version: Version, at: Timestamp) -> Result<Vec<RequestId>> {
    oldest.bind_all(&[int(version.0), int(EACH)])?;
    let mut gone = Vec::new();
    let mut bytes = 0;
    while (gone.len() as u64) < STEP && oldest.step()? {
        let is_old = oldest.u64(2) < at.0.saturating_sub(KEEP);
        if !is_old && oldest.u64(4).saturating_sub(bytes) <= MOST {
            break;
        }
        bytes += oldest.u64(3);
        gone.push(RequestId { client: oldest.text(0)?.to_owned(), sequence: oldest.u64(1) });
    }
    Ok(gone)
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
    fn request_statements(&mut self) -> Result<&mut RequestStatements> {
        Ok(match &mut self.statements.requests {
            Some(statements) => statements,
            unprepared => unprepared.insert(RequestStatements::new(self.db)?),
        })
    }

    /// The version and the response of the write with this id.
    pub fn answered(&mut self, id: &RequestId) -> Result<Option<(Version, Vec<u8>)>> {
        let key = [ValueRef::Text(&id.client), int(id.sequence)];
        let mut found = None;
        self.request_statements()?.find.rows(&key, |row| {
            found = Some((Version(row.u64(0)), row.blob(1)?.to_vec()));
            Ok(())
        })?;
        Ok(found)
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
        let statements = self.request_statements()?;
        statements.grow(id, answer.size())?;
        statements.insert.execute(&[
            ValueRef::Text(&id.client),
            int(id.sequence),
            int(answer.version.0),
            int(answer.at.0),
            ValueRef::Blob(answer.response),
        ])
    }

    pub(crate) fn delete_response(&mut self, id: &RequestId) -> Result<()> {
        let statements = self.request_statements()?;
        statements.grow(id, 0)?;
        statements.delete.execute(&[ValueRef::Text(&id.client), int(id.sequence)])
    }

    /// Deletes responses that are too old or over the size limit, except those of `version`.
    fn expire_responses(&mut self, version: Version, at: Timestamp) -> Result<()> {
        let oldest = &mut self.request_statements()?.oldest;
        let gone = expired(oldest, version, at);
        oldest.reset();
        gone?.iter().try_for_each(|id| self.delete_response(id))
    }
}
