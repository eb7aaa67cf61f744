//! The operators' commands. They work for every entry, and choose by its id how to commit a decision.

use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{run_blocking, timer};
use syncline_protocol::merge::backlog;
use syncline_protocol::merge::hazard::Consent;
use syncline_protocol::merge::state::REJECTED;
use syncline_store::sqlite::Statement;
use xxhash_rust::xxh3::xxh3_64;

use super::list::is_undone;
use super::overwritten::PreviewHash;
use super::replay::SuppliedValues;
use super::resolve::ResolutionScript;
use super::submission::{LibraryCaller, Operator};
use crate::database::Database;
use crate::database::held::Held;
use crate::write::outline::with_replay_key;

/// How often a wait checks the list. Undone commits come and go without a new position, so there is no event for it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What an operator may add to the replay of one entry.
#[derive(Default)]
pub struct ReplayRequest {
    pub values: SuppliedValues,
    pub is_forced: bool,
    /// The replay is refused if a value that it would overwrite, or a hazard, has changed since this preview.
    pub preview: Option<PreviewHash>,
}

impl Database {
    /// What is held. Blocks on storage.
    pub fn held_list(&self) -> Result<Vec<Held>> {
        Ok(self.held_entries()?.into_iter().map(|entry| entry.held).collect())
    }

    /// A token that changes whenever the list does. Blocks on storage.
    pub fn held_state(&self) -> Result<String> {
        let mut state = self.with_reader(|reader| reader.stored_digest(REJECTED))?;
        state.extend(self.held_headers()?.iter().flat_map(|(id, _)| id.to_le_bytes()));
        Ok(format!("{:016x}", xxh3_64(&state)))
    }

    /// The caller limits the time.
    pub async fn wait_for_held_change(&self, known_state: &str) -> Result<()> {
        while self.blocking(Database::held_state).await? == known_state {
            timer(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// One held thing, with its changes in words. Blocks on storage.
    pub fn held_show(&self, id: i64) -> Result<Held> {
        if is_undone(id) { self.show_held_commit(id) } else { Ok(self.held_entry(id)?.held) }
    }

    /// The body of a held commit, with a key that makes its replay safe to repeat. Blocks on storage.
    pub fn held_body(&self, id: i64) -> Result<Vec<u8>> {
        self.discard_merged()?;
        let (held, bodies) = self.held_one(id)?;
        Ok(with_replay_key(bodies.concat(), &held.commit))
    }

    /// Forgets a held thing. Blocks on storage.
    pub fn held_discard(&self, id: i64) -> Result<()> {
        if is_undone(id) {
            return self.close_undone(id);
        }
        run_blocking(self.discard_rejected(id, Vec::new()))
    }

    /// Discards an entry and all that builds on it. Returns those other entries.
    pub async fn discard_with_dependents(&self, id: i64) -> Result<Vec<i64>> {
        if is_undone(id) {
            return self.blocking(move |it| it.discard_undone_with_dependents(id)).await;
        }
        let dependents =
            self.blocking(move |it| Ok(backlog::dependents(&it.backlog()?, id))).await?;
        self.discard_rejected(id, dependents.clone()).await.map(|()| dependents)
    }

    /// Applies a held commit again as a new one, at the writer, and forgets it; or refuses with what is
    /// in its way (`REPLAY_CONFLICT`), nothing done.
    pub async fn held_replay(&self, id: i64) -> Result<Position> {
        Ok(self.replay_entry(id, ReplayRequest::default(), &LibraryCaller).await?.0)
    }

    /// Replays an entry as `syncline held replay --force` does. The replay writes to whichever row has the key now, even
    /// if the entry's writer saw another row or other values.
    pub async fn held_replay_forced(&self, id: i64) -> Result<Position> {
        let request = ReplayRequest { is_forced: true, ..ReplayRequest::default() };
        Ok(self.replay_entry(id, request, &LibraryCaller).await?.0)
    }

    /// Returns the new position, and a sentence for each hazard that the replay has accepted.
    pub async fn replay_entry(
        &self,
        id: i64,
        ReplayRequest { values, is_forced, preview }: ReplayRequest,
        operator: &dyn Operator,
    ) -> Result<(Position, Vec<String>)> {
        let consent = Consent { is_single: true, is_forced };
        if !is_undone(id) {
            return self.replay_rejected(id, values, consent, preview).await;
        }
        if !values.is_empty() {
            let message = format!("{id} is an undone commit, whose values have no column names");
            return Err(Error::invalid(codes::REQUEST_INVALID, message).hint(
                "add the values to the output of `syncline held show URL ID --sql`, and pass it to `syncline held resolve`",
            ));
        }
        self.replay_undone(id, consent, preview, operator).await
    }

    /// Commits `statements` in place of an entry. Returns once that is as safe as a client's write.
    pub async fn resolve_entry(
        &self,
        id: i64,
        statements: Vec<Statement>,
        operator: &dyn Operator,
    ) -> Result<Position> {
        if is_undone(id) {
            return self.resolve_undone(id, statements, operator).await;
        }
        let script = ResolutionScript::of(statements)?;
        self.resolve_rejected(id, script, operator.client(self)?).await
    }
}
