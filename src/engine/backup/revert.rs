//! Commits the difference that `restore --into` has sent.

use std::fs::File;

use crate::backup::revert::parts_of;
use crate::change::Position;
use crate::engine::database::Database;
use crate::error::Result;
use crate::store::sqlite::RevertPlan;

impl Database {
    /// One commit, acknowledged like a client's. Among many writers it also waits for its place in the shared log.
    pub(crate) async fn revert(&self, plan: RevertPlan, difference: File) -> Result<Position> {
        let position = self
            .commit_command(move |leader| leader.revert(&plan, &mut parts_of(difference)?))
            .await?;
        self.preset().order.wait_for_barrier(self, position, None).await?;
        Ok(position)
    }

    /// Waits until rows that need no restore are acknowledged. They may come from an earlier run whose outcome was unknown.
    pub(crate) async fn confirm_reverted(&self, plan: RevertPlan) -> Result<Position> {
        let task = self.write_queue()?.task(move |leader| {
            leader.store().ensure_nothing_to_revert(&plan)?;
            Ok(leader.store().position())
        });
        let head = self.unless_stalled(task.get()).await??;
        self.wait_until_final(head, self.options().limits.busy_timeout).await?;
        Ok(head)
    }
}
