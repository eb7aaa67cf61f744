//! All that is held: the commits that this copy has undone, and the transactions that lost in a merge. The id tells which.

use crate::change::Position;
use crate::engine::database::Database;
use crate::engine::database::held::{DETAIL, Held, unknown};
use crate::engine::write::replay::with_replay_key;
use crate::error::Result;
use crate::net::run_blocking;
use crate::protocol::merge::state::FIRST_REJECTED;

impl Database {
    /// What is held. Blocks on storage.
    pub fn held_list(&self) -> Result<Vec<Held>> {
        self.discard_merged()?;
        let mut all = self.held_commits()?;
        all.append(&mut self.rejected(None, 0)?);
        Ok(all)
    }

    /// One held thing, with its changes in words. Blocks on storage.
    pub fn held_show(&self, id: i64) -> Result<Held> {
        if id >= FIRST_REJECTED {
            return self.rejected(Some(id), DETAIL)?.pop().ok_or_else(|| unknown(id));
        }
        self.show_held_commit(id)
    }

    /// The body of a held commit, with a key that makes its replay safe to repeat. Blocks on storage.
    pub fn held_body(&self, id: i64) -> Result<Vec<u8>> {
        self.discard_merged()?;
        let (held, bodies) = self.held_one(id)?;
        Ok(with_replay_key(bodies.concat(), &held.commit))
    }

    /// Forgets a held thing. Blocks on storage.
    pub fn held_discard(&self, id: i64) -> Result<()> {
        if id >= FIRST_REJECTED {
            return run_blocking(self.discard_rejected(id));
        }
        self.discard_held_commit(id)
    }

    /// Applies a held commit again as a new one, at the writer, and forgets it; or refuses with what is
    /// in its way (`REPLAY_CONFLICT`), nothing done.
    pub async fn held_replay(&self, id: i64) -> Result<Position> {
        if id >= FIRST_REJECTED {
            return self.replay_rejected(id).await;
        }
        let body = self.blocking(move |database| database.held_body(id)).await?;
        let position = self.replay_acknowledged(body).await?;
        self.blocking(move |database| database.held_discard(id)).await?;
        Ok(position)
    }
}
