//! All that is held: the commits that this copy has undone, and the transactions that lost in a merge. The id tells which.

use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use crate::change::Position;
use crate::engine::database::Database;
use crate::engine::database::held::Held;
use crate::engine::write::replay::with_replay_key;
use crate::engine::writers::held::list::ListedEntry;
use crate::engine::writers::held::replay::SuppliedValues;
use crate::error::Result;
use crate::net::{run_blocking, timer};
use crate::protocol::merge::state::{FIRST_REJECTED, REJECTED};

/// How often a wait checks the list. Undone commits come and go without a new position, so there is no event for it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Database {
    /// What is held. Blocks on storage.
    pub fn held_list(&self) -> Result<Vec<Held>> {
        Ok(self.held_entries()?.into_iter().map(|entry| entry.held).collect())
    }

    /// Blocks on storage.
    pub(crate) fn held_entries(&self) -> Result<Vec<ListedEntry>> {
        self.discard_merged()?;
        let undone = self.held_commits()?.into_iter().map(ListedEntry::from);
        Ok(undone.chain(self.list_rejected()?).collect())
    }

    /// A token that changes whenever the list does. Blocks on storage.
    pub(crate) fn held_state(&self) -> Result<String> {
        let mut state = self.with_reader(|reader| reader.stored_digest(REJECTED))?;
        state.extend(self.held_headers()?.iter().flat_map(|(id, _)| id.to_le_bytes()));
        Ok(format!("{:016x}", xxh3_64(&state)))
    }

    /// The caller limits the time.
    pub(crate) async fn wait_for_held_change(&self, known_state: &str) -> Result<()> {
        while self.blocking(Database::held_state).await? == known_state {
            timer(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// One held thing, with its changes in words. Blocks on storage.
    pub fn held_show(&self, id: i64) -> Result<Held> {
        Ok(self.held_entry(id)?.held)
    }

    /// Blocks on storage.
    pub(crate) fn held_entry(&self, id: i64) -> Result<ListedEntry> {
        if id >= FIRST_REJECTED {
            return self.show_rejected(id);
        }
        self.show_held_commit(id).map(ListedEntry::from)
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
            return Ok(self.replay_rejected(id, SuppliedValues::new(), false).await?.0);
        }
        let body = self.blocking(move |database| database.held_body(id)).await?;
        let position = self.replay_acknowledged(body).await?;
        self.blocking(move |database| database.held_discard(id)).await?;
        Ok(position)
    }

    /// Replays a transaction that lost in a merge, as `syncline held replay --force` does. The replay writes to
    /// whichever row has the key now, even if the writer saw another row. An undone commit cannot be forced.
    pub async fn held_replay_forced(&self, id: i64) -> Result<Position> {
        Ok(self.replay_rejected(id, SuppliedValues::new(), true).await?.0)
    }
}
