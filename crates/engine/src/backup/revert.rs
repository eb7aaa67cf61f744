//! Commits the difference that `restore --into` has sent.

use std::fs::File;
use std::time::{Duration, Instant};

use syncline_backup::revert::parts_of;
use syncline_backup::scratch_failed;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::RevertPlan;

use crate::database::Database;
use crate::options::BackingPlace;
use crate::state::commit_kind::CommitKind;

const STORE_ATTEMPT: Duration = Duration::from_secs(1);
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

impl Database {
    /// One commit, acknowledged like a client's. Among many writers it also waits for its place in the shared log.
    pub async fn revert(&self, plan: RevertPlan, difference: File) -> Result<Position> {
        self.ensure_restorable().await?;
        self.ensure_no_side_effects(&difference).await?;
        let _stopped = self.stop_application().await?;
        let position = self
            .commit_command(move |leader| leader.revert(&plan, &mut parts_of(difference)?))
            .await?;
        self.preset().order.wait_for_barrier(self, position, None).await?;
        self.confirm_stored(position).await
    }

    /// On a single machine behind a published port, only the backup acknowledges a commit.
    async fn confirm_stored(&self, position: Position) -> Result<Position> {
        let began = Instant::now();
        while self.uplink().is_some()
            && let Err(error) = self.wait_until_stored(position.version, STORE_ATTEMPT).await
        {
            if began.elapsed() > STORE_TIMEOUT {
                let message = format!("the restore is committed, but {}", error.message());
                return Err(Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
                    .hint("check the backup location, and run the restore again"));
            }
        }
        Ok(position)
    }

    /// Stops the application behind a published port, until the first value is dropped. The second is the copy's version, if
    /// the tables have changed since the preview.
    pub async fn pause_for_revert(
        &self,
        plan: RevertPlan,
    ) -> Result<(Option<Box<dyn Send>>, Option<Version>)> {
        self.shared().write_rules.admit(CommitKind::Restore)?;
        let stopped = self.stop_application().await?;
        let task = self.write_queue()?.task(move |leader| {
            let store = leader.store();
            Ok((!store.is_as_previewed(&plan)).then(|| store.position().version))
        });
        Ok((stopped, self.unless_stalled(task.get()).await??))
    }

    /// A backing server may have triggers and foreign keys that the preview could not see.
    async fn ensure_no_side_effects(&self, difference: &File) -> Result<()> {
        let BackingPlace::Server(server) = self.options().backing.clone() else { return Ok(()) };
        // The server must know the tables by their present names.
        let flush = self.write_queue()?.task(|leader| leader.flush());
        self.unless_stalled(flush.get()).await??;
        let difference = difference.try_clone().map_err(scratch_failed)?;
        self.blocking(move |_| server.ensure_no_side_effects(&mut parts_of(difference)?)).await
    }

    /// Waits until rows that need no restore are acknowledged. They may come from an earlier run whose outcome was unknown.
    pub async fn confirm_reverted(&self, plan: RevertPlan) -> Result<Position> {
        self.ensure_restorable().await?;
        let head = self.head_if_reverted(plan.clone()).await?;
        self.confirm_unchanged(head).await?;
        // The earlier run may have lost a conflict during the wait.
        if self.shared().write_rules.has_shared_log() {
            self.head_if_reverted(plan).await?;
        }
        self.confirm_stored(head).await
    }

    async fn head_if_reverted(&self, plan: RevertPlan) -> Result<Position> {
        let task = self.write_queue()?.task(move |leader| {
            leader.store().ensure_nothing_to_revert(&plan)?;
            Ok(leader.store().position())
        });
        self.unless_stalled(task.get()).await?
    }
}
