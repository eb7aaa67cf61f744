//! Held commits: those that were undone or not applied. They are *pending* until an operator replays or discards them,
//! or until they turn out never to have been acknowledged. Those expire.

use syncline_base::change::{BodyReader, Change, Commit, Decoder, Timestamp, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::state::int;
use crate::Parts;
use crate::sqlite::SqliteStore;
use crate::sqlite::raw::Db;

/// In the reason of a commit that is not pending.
const UNACKNOWLEDGED: &str = "; never acknowledged";

/// A held commit.
#[derive(Debug, Clone)]
pub struct HeldCommit {
    /// Its id in this copy.
    pub id: i64,
    /// When it was held.
    pub at: Timestamp,
    /// Why it was held.
    pub reason: String,
    /// The commit.
    pub commit: Commit,
}

impl HeldCommit {
    /// Whether it waits for an operator, because a client may have been told that it has succeeded.
    pub fn is_pending(&self) -> bool {
        !self.reason.contains(UNACKNOWLEDGED)
    }
}

/// Whether a commit holds no client's write. It opens an epoch, or it is a round of merging, which ends with the
/// writer's progress and comes again from the stream.
fn is_bookkeeping(body: &[u8]) -> bool {
    let (mut reader, mut decoder, mut is_bookkeeping) =
        (BodyReader::default(), Decoder(body), body.is_empty());
    while let Ok(Some(change)) = reader.next(&mut decoder) {
        if let Change::Row(row) = change {
            is_bookkeeping = reader.table(row.table).name == "syncline_writer";
        }
    }
    is_bookkeeping
}

/// Keeps a commit with its parts.
fn hold(db: Db, commit: &Commit, reason: &str, at: Timestamp, parts: Parts<'_>) -> Result<()> {
    if commit.parts() == 0 && is_bookkeeping(commit.body()) {
        return Ok(());
    }
    let sql = "INSERT INTO main._syncline_held (at, reason, bytes, frame) VALUES (?1, ?2, ?3, ?4)";
    let frame = commit.frame();
    let args = [int(at.0), ValueRef::Text(reason), int(frame.len() as u64), ValueRef::Blob(frame)];
    db.execute(sql, &args)?;
    let id = db.last_insert_rowid();
    for index in 0..commit.parts() {
        let body = parts(commit, index)?;
        let sql = "INSERT INTO main._syncline_held_part (held, body) VALUES (?1, ?2)";
        db.execute(sql, &[ValueRef::Integer(id), ValueRef::Blob(&body)])?;
    }
    Ok(())
}

pub(crate) fn list(db: Db) -> Result<Vec<HeldCommit>> {
    select(db, "ORDER BY id", &[])
}

pub(crate) fn find(db: Db, id: i64) -> Result<Option<HeldCommit>> {
    Ok(select(db, "WHERE id = ?1", &[ValueRef::Integer(id)])?.pop())
}

fn select(db: Db, clause: &str, arguments: &[ValueRef<'_>]) -> Result<Vec<HeldCommit>> {
    let sql = format!("SELECT id, at, reason, frame FROM main._syncline_held {clause}");
    db.query_all(&sql, arguments, |row| {
        Ok(HeldCommit {
            id: row.i64(0),
            at: Timestamp(row.u64(1)),
            reason: row.text(2)?.to_owned(),
            commit: Commit::read(&mut Decoder(row.blob(3)?))?,
        })
    })
}

pub(crate) fn count(db: Db) -> Result<u64> {
    Ok(db.query_i64("SELECT count(*) FROM main._syncline_held", &[])?.unwrap_or(0) as u64)
}

pub(crate) fn count_pending(db: Db) -> Result<u64> {
    let sql = "SELECT count(*) FROM main._syncline_held WHERE NOT instr(reason, ?1)";
    Ok(db.query_i64(sql, &[ValueRef::Text(UNACKNOWLEDGED)])?.unwrap_or(0) as u64)
}

pub(crate) fn bodies(db: Db, held: &HeldCommit) -> Result<Vec<Vec<u8>>> {
    if held.commit.parts() == 0 {
        return Ok(vec![held.commit.body().to_vec()]);
    }
    let sql = "SELECT body FROM main._syncline_held_part WHERE held = ?1 ORDER BY id";
    db.query_all(sql, &[ValueRef::Integer(held.id)], |row| Ok(row.blob(0)?.to_vec()))
}

impl SqliteStore {
    /// All held commits, oldest first.
    pub fn held(&self) -> Result<Vec<HeldCommit>> {
        list(self.db)
    }

    /// The number of held commits.
    pub fn held_count(&self) -> Result<u64> {
        count(self.db)
    }

    /// The number of those that are [pending](HeldCommit::is_pending).
    pub fn pending_held_count(&self) -> Result<u64> {
        count_pending(self.db)
    }

    /// The held commit with this id.
    pub fn held_one(&self, id: i64) -> Result<HeldCommit> {
        find(self.db, id)?.ok_or_else(|| {
            Error::invalid(codes::HELD_UNKNOWN, format!("nothing is held under the id {id}"))
                .hint("`syncline held list` shows the ids")
        })
    }

    /// The bodies of a held commit, part by part.
    pub fn held_bodies(&self, held: &HeldCommit) -> Result<Vec<Vec<u8>>> {
        bodies(self.db, held)
    }

    /// Keeps a commit of this copy's log, or of another one's through `parts`.
    pub fn hold(
        &mut self,
        commit: &Commit,
        reason: &str,
        at: Timestamp,
        parts: Parts<'_>,
    ) -> Result<()> {
        self.newest_held = None;
        hold(self.db, commit, reason, at, parts)
    }

    /// From now on, applying a held commit also deletes it, in the same transaction. A replay would apply it twice.
    pub fn release_held_when_applied(&mut self) {
        self.releases_held = true;
    }

    pub(crate) fn release_held(&mut self, applied: &[Commit]) -> Result<()> {
        let Some(first) = applied.first() else { return Ok(()) };
        if self.newest_held.is_some_and(|newest| newest < first.version()) {
            return Ok(());
        }
        let all = self.held()?;
        self.newest_held =
            Some(all.iter().map(|held| held.commit.version()).max().unwrap_or_default());
        let is_back = |held: &&HeldCommit| {
            let found = applied.binary_search_by_key(&held.commit.version(), Commit::version);
            found.is_ok_and(|index| applied[index].chain() == held.commit.chain())
        };
        all.iter().filter(is_back).try_for_each(|held| self.delete_held(held.id))
    }

    /// Appends `note` to the reasons of these held commits.
    pub fn amend_held(&mut self, ids: &[i64], note: &str) -> Result<()> {
        let ids: Vec<_> = ids.iter().map(i64::to_string).collect();
        let sql = format!(
            "UPDATE main._syncline_held SET reason = reason || ?1 WHERE id IN ({})",
            ids.join(", ")
        );
        self.db.execute(&sql, &[ValueRef::Text(note)])
    }

    /// Records that these held commits were never acknowledged.
    pub fn mark_unacknowledged(&mut self, ids: &[i64]) -> Result<()> {
        self.amend_held(ids, UNACKNOWLEDGED)
    }

    /// Deletes the unacknowledged commits that were held up to `cutoff`. Returns when the oldest other one was held.
    pub fn expire_held(&mut self, cutoff: Timestamp) -> Result<Option<Timestamp>> {
        const OLDEST: &str =
            "SELECT at FROM main._syncline_held WHERE instr(reason, ?1) ORDER BY at LIMIT 1";
        const DUE: &str = "FROM main._syncline_held WHERE instr(reason, ?1) AND at <= ?2";
        let arguments = [ValueRef::Text(UNACKNOWLEDGED), int(cutoff.0)];
        let oldest = || -> Result<_> {
            Ok(self.db.query_i64(OLDEST, &arguments[..1])?.map(|at| Timestamp(at as u64)))
        };
        if oldest()?.is_some_and(|at| at <= cutoff) {
            let parts =
                format!("DELETE FROM main._syncline_held_part WHERE held IN (SELECT id {DUE})");
            self.db.execute(&parts, &arguments)?;
            self.db.execute(&format!("DELETE {DUE}"), &arguments)?;
        }
        oldest()
    }

    /// Deletes a held commit.
    pub fn discard(&mut self, id: i64) -> Result<()> {
        self.held_one(id)?;
        self.delete_held(id)
    }

    fn delete_held(&mut self, id: i64) -> Result<()> {
        self.db.execute(
            "DELETE FROM main._syncline_held_part WHERE held = ?1",
            &[ValueRef::Integer(id)],
        )?;
        self.db.execute("DELETE FROM main._syncline_held WHERE id = ?1", &[ValueRef::Integer(id)])
    }
}
