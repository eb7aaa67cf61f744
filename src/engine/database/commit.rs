//! Runs an operator's command as a write like any other: with a client's admission, and a client's acknowledgement.

use super::Database;
use super::preset::Demand;
use crate::change::Position;
use crate::codes;
use crate::engine::write::leader::{Leader, outcome_unknown};
use crate::engine::write::unacknowledged::{Acknowledger, Unacknowledged};
use crate::error::{Error, Result};

impl Database {
    /// Runs `commit` on the writer's thread, and returns its position once that is acknowledged.
    pub(in crate::engine) async fn commit_command(
        &self,
        commit: impl FnOnce(&mut (dyn Leader + 'static)) -> Result<Unacknowledged> + Send + 'static,
    ) -> Result<Position> {
        let admission = self.admit(None).await?;
        let queue = self.write_queue()?;
        self.check_level(self.policy())?;
        let committed = match self.unless_stalled(queue.task(commit).get()).await {
            Ok(committed) => committed,
            Err(stall) => Err(outcome_unknown(&stall)),
        };
        // The next epoch may be what acknowledges this commit, so a hand-over must not wait any longer.
        drop(admission);
        committed.map_err(with_command_hint)?.acknowledged(self).await.map_err(with_command_hint)
    }
}

impl Acknowledger for Database {
    async fn acknowledge_commit(&self, position: Position, is_barrier: bool) -> Result<()> {
        if is_barrier {
            self.preset().order.wait_for_barrier(self, position, None).await?;
        }
        self.acknowledge(position, Demand { level: None, timeout: None }).await
    }
}

/// A command has no idempotency key, which a client would be told to repeat.
fn with_command_hint(error: Error) -> Error {
    if error.code() != codes::OUTCOME_UNKNOWN {
        return error;
    }
    error.hint("a failover may still undo the change; fix what `syncline status` reports, then check the rows")
}
