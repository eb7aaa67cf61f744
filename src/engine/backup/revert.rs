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
        let task = self
            .write_queue()?
            .task(move |leader| leader.revert(&plan, &mut parts_of(difference)?));
        let position = task.get().await?;
        self.acknowledge_at_policy(position).await?;
        self.preset().order.wait_for_barrier(self, position, None).await?;
        Ok(position)
    }
}
