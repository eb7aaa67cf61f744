//! The stored responses to clients' writes (see [`answers`](crate::answers)).
//!
//! Their total size is kept in `_syncline_state`, whose page every commit writes anyway. It uses the column `version`,
//! because a value in `rows` would mark the entry as a table.

use std::collections::BTreeSet;

use syncline_base::change::{RequestId, Timestamp, ValueRef, Version};
use syncline_base::error::Result;

use super::request_statements::RequestStatements;
use super::state::int;
use crate::answers::{
    EACH, ExpiredRange, FIRST_TURN, KEEP, MOST, RECORD_PREFIX, RECORD_TURNS, STEP, StoredResponse,
};
use crate::sqlite::SqliteStore;
use crate::sqlite::raw::{Db, RawStatement};

impl RequestStatements {
    /// Adds `by` to the total size and subtracts the size of the response stored under `id`.
    fn grow(&mut self, id: &RequestId, by: u64) -> Result<()> {
        self.grow.execute(&[ValueRef::Text(&id.client), int(id.sequence), int(by), int(EACH)])
    }

    /// The turn and the range in the record of `client`.
    fn record_of(&mut self, client: &str) -> Result<Option<(u64, ExpiredRange)>> {
        let mut found = None;
        let name = format!("{RECORD_PREFIX}{client}");
        self.record.rows(&[ValueRef::Text(&name), int(FIRST_TURN)], |row| {
            found = ExpiredRange::decode(row.blob(1)?).map(|range| (row.u64(0), range));
            Ok(())
        })?;
        Ok(found)
    }

    /// Adds the numbers that are `gone` to their clients' records, and drops the oldest records.
    fn record_expired(&mut self, gone: &[RequestId]) -> Result<()> {
        let mut next_turn = 0;
        self.latest.rows(&[], |row| {
            next_turn = row.u64(0).max(FIRST_TURN) + 1;
            Ok(())
        })?;
        for client in BTreeSet::from_iter(gone.iter().map(|id| &id.client)) {
            let numbers = gone.iter().filter(|id| id.client == *client);
            let range = ExpiredRange::of(numbers.map(|id| id.sequence as i64));
            let (mut turn, mut range) = (next_turn, range.expect("the client has a number"));
            if let Some((earlier_turn, earlier)) = self.record_of(client)? {
                range = range.after(earlier);
                if earlier_turn > next_turn - RECORD_TURNS / 2 {
                    turn = earlier_turn;
                }
            }
            let (name, range) = (format!("{RECORD_PREFIX}{client}"), range.encode());
            let row = [ValueRef::Text(&name), int(0), int(0), int(turn), ValueRef::Blob(&range)];
            self.insert.execute(&row)?;
        }
        self.drop_records.execute(&[int(FIRST_TURN), int(next_turn - RECORD_TURNS)])
    }
}

/// Runs `oldest` up to the first response that stays. The caller must reset it.
fn expired(oldest: &mut RawStatement, version: Version, at: Timestamp) -> Result<Vec<RequestId>> {
    oldest.bind_all(&[int(version.0), int(EACH), int(FIRST_TURN)])?;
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

    /// Whether a write with this id, which is not [answered](Self::answered), may have had a response that has expired.
    pub fn has_expired(&mut self, id: &RequestId) -> Result<bool> {
        let record = self.request_statements()?.record_of(&id.client)?;
        let Some((_, ExpiredRange { low, high })) = record else { return Ok(false) };
        let number = id.sequence as i64;
        if number <= low || number >= high {
            return Ok(number == low || number == high);
        }
        // A client that has used a lower number since does not count upwards, and may be filling a gap.
        let lower =
            "SELECT 1 FROM main._syncline_request WHERE client = ?1 AND sequence < ?2 LIMIT 1";
        Ok(self.db.query_i64(lower, &[ValueRef::Text(&id.client), int(id.sequence)])?.is_none())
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
        let gone = gone?;
        if gone.is_empty() {
            return Ok(());
        }
        gone.iter().try_for_each(|id| self.delete_response(id))?;
        self.request_statements()?.record_expired(&gone)
    }
}
