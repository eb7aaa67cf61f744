//! Writes that an operator asks for: replaying a held commit, reverting tables, and adopting or repairing changed rows.

use xxhash_rust::xxh3::xxh3_64;

use super::commit::Draft;
use super::leader::Leader;
use super::unacknowledged::{Unacknowledged, Waiver};
use crate::change::{BodyReader, BodyWriter, Change, Decoder, Encoder, Position, RequestId};
use crate::codes;
use crate::engine::state::commit_kind::CommitKind;
use crate::error::{Error, Kind, Result};
use crate::protocol::acknowledge::Level;
use crate::store::sqlite::{NextPart, RevertPlan};

/// Starts the client name in the idempotency key of a replay.
const REPLAY_CLIENT_PREFIX: &str = "syncline-replay-";

impl dyn Leader {
    /// Applies the entries of a commit as a new one, if everything is as it was before it.
    pub fn replay(&mut self, body: &[u8]) -> Result<Unacknowledged> {
        if self.has_replayed(body)? {
            // The earlier replay may still be unacknowledged. The current position includes it.
            self.flush()?;
            self.confirm()?;
            return Ok(Unacknowledged::new(self.store().position(), false));
        }
        self.commit_without_side_effects(CommitKind::Replay, |draft| {
            draft.store.replay_entries(body, draft.shared.now()).map_err(replay_conflict)
        })
    }

    /// Whether this history has a key that [`with_replay_key`] added to `body`.
    fn has_replayed(&mut self, body: &[u8]) -> Result<bool> {
        let mut reader = BodyReader::default();
        let mut decoder = Decoder(body);
        while let Some(change) = reader.next(&mut decoder)? {
            if let Change::Request { id, .. } = change
                && id.client.starts_with(REPLAY_CLIENT_PREFIX)
                && self.store().answered(&id)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Commits a difference, if the tables have the plan's digests before it and after it.
    pub fn revert(&mut self, plan: &RevertPlan, parts: NextPart<'_>) -> Result<Unacknowledged> {
        self.commit_without_side_effects(CommitKind::Restore, |draft| {
            draft.store.revert(plan, parts)?;
            // Many writers make the unit again in their own way, so the proof comes after the stamp.
            draft.stamp()?;
            draft.store.ensure_reverted(plan)
        })
    }

    /// Makes the stored rows a commit. In the log, each table that disagrees is dropped and created again with them.
    pub fn adopt_stored_rows(&mut self) -> Result<Unacknowledged> {
        let ((), commit) =
            self.commit_as(CommitKind::Adopt, Level::Disk, |draft| draft.store.restate_tables())?;
        Ok(commit)
    }

    /// Writes the rows back that the log gives, if it reaches back to the beginning.
    pub fn repair(&mut self) -> Result<()> {
        let may_adopt = self.shared().write_rules.admit(CommitKind::Adopt).is_ok();
        match self
            .commit_without_side_effects(CommitKind::Repair, |draft| draft.store.repair_tables())
        {
            Ok(commit) => {
                commit.waive(Waiver::NotReplicated);
                Ok(())
            }
            // The usual hint suggests `--adopt`.
            Err(error) if error.code() == codes::REPAIR_IMPOSSIBLE && !may_adopt => Err(error
                .hint(
                    "undo the change with the program that made it, or promote a verified follower. Without followers, \
                     rebuild from another writer that passes `syncline verify`: stop this writer's clients, wait until \
                     `syncline status` shows nothing unconfirmed here, stop this node, move this database's files \
                     aside, and start it again",
                )),
            Err(error) => Err(error),
        }
    }

    /// Commits with triggers and foreign-key actions off, because the rows already include their effects.
    fn commit_without_side_effects(
        &mut self,
        kind: CommitKind,
        work: impl FnOnce(&mut Draft<'_>) -> Result<()>,
    ) -> Result<Unacknowledged> {
        self.store().follow()?;
        let committed = self.commit_as(kind, Level::Disk, work);
        let ended = self.replica().serve_clients();
        if ended.is_ok() && self.store().db().is_autocommit() {
            return committed.map(|((), commit)| commit);
        }
        // Clients would run on a connection that is not set up for them, or that is stuck in a transaction.
        let cause = ended.and(committed).err();
        let why = cause.map_or_else(String::new, |error| format!(": {}", error.message()));
        let stuck =
            format!("the transaction of a replay, restore or repair could not be ended{why}");
        Err(self.failed(Error::new(Kind::Storage, codes::REPLAY_STUCK, stuck)))
    }
}

/// Adds an idempotency key to the body of a held commit, so that a repeated replay has no second effect.
///
/// The key is replicated and undone with the replay. It includes the chain, because two commits can have equal bodies.
pub(crate) fn with_replay_key(body: Vec<u8>, held_at: Position) -> Vec<u8> {
    let client = format!("{REPLAY_CLIENT_PREFIX}{}-{:x}", held_at.chain, xxh3_64(&body));
    let mut writer = BodyWriter(Encoder(body));
    writer.request(&RequestId { client, sequence: held_at.version.0 }, b"replayed");
    writer.0.0
}

/// A malformed body is the sender's error, and must not count as damage to this copy.
pub(crate) fn check_sent(body: &[u8]) -> Result<()> {
    let wrong = |what: &str| {
        Error::invalid(codes::REPLAY_INVALID, format!("the body is not a held commit: {what}"))
            .hint("use `syncline held replay`, which sends what is held")
    };
    let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut changes = 0;
    while let Some(change) = reader.next(&mut decoder).map_err(|error| wrong(error.message()))? {
        if let Change::Row(row) = &change {
            row.values(&mut before, &mut after).map_err(|error| wrong(error.message()))?;
        }
        changes += 1;
    }
    if changes == 0 { Err(wrong("it holds no change")) } else { Ok(()) }
}

pub(crate) fn replay_conflict(error: Error) -> Error {
    if error.code() == codes::STEP_REFUSED {
        return Error::invalid(codes::STEP_REFUSED, error.message()).hint(error.hint_text());
    }
    match error.kind() {
        Kind::Diverged | Kind::Invalid => Error::new(
            Kind::Conflict,
            codes::REPLAY_CONFLICT,
            format!("the held commit conflicts with the current data: {}", error.message()),
        )
        .hint("compare `syncline held show` with the current rows, write only what is still missing, then discard it"),
        _ => error,
    }
}
