//! Lets the suite of every store read what a PostgreSQL store holds.

use syncline_base::change::{Commit, Decoder, Timestamp};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tokio_postgres::Row;

use crate::postgres::PostgresStore;
use crate::postgres::connect::StoreSession;
use crate::postgres::parameter::int;
use crate::postgres::state::number;
use crate::sqlite::HeldCommit;

fn read(row: &Row) -> Result<HeldCommit> {
    Ok(HeldCommit {
        id: row.get(0),
        at: Timestamp(number(row, 1)),
        reason: row.get(2),
        commit: Commit::read(&mut Decoder(row.get(3)))?,
    })
}

impl PostgresStore {
    /// Everything held, oldest first.
    pub fn held(&mut self) -> Result<Vec<HeldCommit>> {
        let sql = "SELECT id, at, reason, frame FROM _syncline_held ORDER BY id";
        self.session()?.query(sql, &[])?.iter().map(read).collect()
    }

    /// How many things are held.
    pub fn held_count(&mut self) -> Result<u64> {
        let rows = self.session()?.query("SELECT count(*) FROM _syncline_held", &[])?;
        Ok(number(&rows[0], 0))
    }

    /// One held thing.
    pub fn held_one(&mut self, id: i64) -> Result<HeldCommit> {
        let sql = "SELECT id, at, reason, frame FROM _syncline_held WHERE id = $1";
        let rows = self.session()?.query(sql, &[int(id as u64)])?;
        rows.first().map(read).unwrap_or_else(|| {
            Err(Error::invalid(codes::HELD_UNKNOWN, format!("nothing is held under the id {id}"))
                .hint("`syncline held list` shows the ids"))
        })
    }

    /// The bodies of a held commit, part by part.
    pub fn held_bodies(&mut self, held: &HeldCommit) -> Result<Vec<Vec<u8>>> {
        if held.commit.parts() == 0 {
            return Ok(vec![held.commit.body().to_vec()]);
        }
        let sql = "SELECT body FROM _syncline_held_part WHERE held = $1 ORDER BY id";
        let rows = self.session()?.query(sql, &[int(held.id as u64)])?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Forgets a held thing.
    pub fn discard(&mut self, id: i64) -> Result<()> {
        self.held_one(id)?;
        self.without_fence(|session| {
            let sql = "DELETE FROM _syncline_held_part WHERE held = $1";
            session.execute(sql, vec![int(id as u64)])?;
            let sql = "DELETE FROM _syncline_held WHERE id = $1";
            session.execute(sql, vec![int(id as u64)]).map(|_| ())
        })
    }

    /// Runs `work`, which must not change user rows, in an unfenced transaction.
    fn without_fence(&mut self, work: impl FnOnce(&mut StoreSession) -> Result<()>) -> Result<()> {
        let session = self.session()?;
        session.begin("")?;
        let done = work(session).and_then(|()| session.commit());
        done.inspect_err(|_| session.rollback())
    }
}
