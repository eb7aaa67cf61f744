//! The answers to clients' writes in a copy (see [`answers`](crate::store::answers)).
//!
//! How much they come to stands in `_syncline_state`, on the page that each commit writes anyway: under `version`,
//! since whatever has `rows` there is a table.

use super::state::int;
use crate::change::{RequestId, Timestamp, ValueRef, Version};
use crate::error::Result;
use crate::store::answers::{Answer, EACH, KEEP, MOST, STEP};
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::raw::Db;

/// Adds to what the answers come to, and takes off what the one with this id did.
fn grow(db: Db, id: &RequestId, by: u64) -> Result<()> {
    let sql = "UPDATE main._syncline_state SET version = version + ?3 - coalesce( \
                   (SELECT ?4 + length(response) FROM main._syncline_request \
                    WHERE client = ?1 AND sequence = ?2), 0) \
               WHERE name = '_syncline_request'";
    db.execute(sql, &[ValueRef::Text(&id.client), int(id.sequence), int(by), int(EACH)])
}

/// Hands over the answers of commits up to `end`.
pub(crate) fn each(
    db: Db,
    end: Version,
    each: &mut dyn FnMut(Answer<'_>) -> Result<()>,
) -> Result<()> {
    let sql = "SELECT client, sequence, version, at, response FROM main._syncline_request \
               WHERE version <= ?1";
    db.query(sql, &[int(end.0)], |row| {
        let id = RequestId { client: row.text(0)?.to_owned(), sequence: row.u64(1) };
        let (version, at) = (Version(row.u64(2)), Timestamp(row.u64(3)));
        each(Answer { id: &id, version, at, response: row.blob(4)? })
    })
}

impl SqliteStore {
    /// What a write that brought `id` was answered, and its version.
    pub(crate) fn answered(&self, id: &RequestId) -> Result<Option<(Version, Vec<u8>)>> {
        let sql = "SELECT version, response FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
        let args = [ValueRef::Text(&id.client), int(id.sequence)];
        self.db.query_row(sql, &args, |row| Ok((Version(row.u64(0)), row.blob(1)?.to_vec())))
    }

    /// Keeps what a client's write was answered, and forgets the oldest answers if they are too many or too old.
    pub(crate) fn store_request(
        &mut self,
        id: &RequestId,
        response: &[u8],
        version: Version,
        at: Timestamp,
    ) -> Result<()> {
        self.keep_answer(Answer { id, version, at, response })?;
        self.forget_answers(version, at)
    }

    /// Keeps one, whatever else is kept.
    pub(crate) fn keep_answer(&mut self, answer: Answer<'_>) -> Result<()> {
        let id = answer.id;
        grow(self.db, id, answer.size())?;
        let sql = "INSERT OR REPLACE INTO main._syncline_request \
                   (client, sequence, version, at, response) VALUES (?1, ?2, ?3, ?4, ?5)";
        let key = [ValueRef::Text(&id.client), int(id.sequence)];
        let response = ValueRef::Blob(answer.response);
        self.db.execute(sql, &[key[0], key[1], int(answer.version.0), int(answer.at.0), response])
    }

    /// The commit is undone: its client may write it again.
    pub(crate) fn forget_answer(&mut self, id: &RequestId) -> Result<()> {
        grow(self.db, id, 0)?;
        let sql = "DELETE FROM main._syncline_request WHERE client = ?1 AND sequence = ?2";
        self.db.execute(sql, &[ValueRef::Text(&id.client), int(id.sequence)])
    }

    /// What the commit of `version`, made at `at`, makes this copy forget.
    fn forget_answers(&mut self, version: Version, at: Timestamp) -> Result<()> {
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
        gone.iter().try_for_each(|id| self.forget_answer(id))
    }
}
