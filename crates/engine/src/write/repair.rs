//! Writes that an operator asks for: reverting tables, and adopting or repairing changed rows.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::{NextPart, RevertPlan};

use super::commit::Draft;
use super::leader::Leader;
use super::unacknowledged::{Unacknowledged, Waiver};
use crate::state::commit_kind::CommitKind;

impl dyn Leader {
    /// Commits a difference, if the tables have the plan's digests before it and after it.
    pub(crate) fn revert(
        &mut self,
        plan: &RevertPlan,
        parts: NextPart<'_>,
    ) -> Result<Unacknowledged> {
        self.commit_without_side_effects(CommitKind::Restore, |draft| {
            if plan.is_for_mirror() != draft.shared.write_rules.has_source() {
                let message = "a mirror and an ordinary database need different previews, and this one is for the other";
                return Err(Error::new(Kind::Conflict, codes::RESTORE_STALE, message)
                    .hint("nothing was restored; run it again, with the leader's release of `syncline`"));
            }
            draft.store.revert(plan, parts)?;
            // Many writers make the unit again in their own way, so the proof comes after the stamp.
            draft.stamp()?;
            draft.store.ensure_reverted(plan)
        })
    }

    /// Makes the stored rows a commit. In the log, each table that disagrees is dropped and created again with them.
    pub(crate) fn adopt_stored_rows(&mut self) -> Result<Unacknowledged> {
        let ((), commit) = self.commit_as(CommitKind::Adopt, Level::Disk, |draft| {
            draft.store.restate_tables()?;
            draft.store.restate_settings()
        })?;
        Ok(commit)
    }

    /// Writes the rows back that the log gives, if it reaches back to the beginning.
    pub(crate) fn repair(&mut self) -> Result<()> {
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
    pub(super) fn commit_without_side_effects(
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
