//! Runs an operator's command as a write like any other: with a client's admission, and a client's acknowledgement.

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::heal::recount::VerifyReport;

use super::Database;
use super::preset::Demand;
use crate::state::commit_kind::CommitKind;
use crate::write::leader::{Leader, outcome_unknown};
use crate::write::unacknowledged::{Acknowledger, Unacknowledged};

impl Database {
    /// Runs `commit` on the writer's thread, and returns its position once that is acknowledged.
    pub(crate) async fn commit_command(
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

    /// Ends a command that found nothing to change at `head`. An earlier run may have made the change, so the outcome
    /// stays unknown until `head` is acknowledged and, among many writers, confirmed by the stream.
    pub(crate) async fn confirm_unchanged(&self, head: Position) -> Result<()> {
        let within = self.options().limits.busy_timeout;
        match self.wait_until_final(head, within).await {
            Err(error) if error.code() == codes::LEADER_UNCONFIRMED => {
                let message = format!("nothing is left to change, but {}", error.message());
                Err(with_command_hint(Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)))
            }
            Err(error) => Err(error),
            Ok(()) => {
                let sequenced = self.preset().order.wait_for_barrier(self, head, Some(within));
                sequenced.await.map_err(with_command_hint)
            }
        }
    }

    /// Fails if the preset forbids a restore, or if this copy is damaged. A restore compares recorded digests, and its
    /// preview may come from a follower, so neither shows rows that another program changed here.
    pub(crate) async fn ensure_restorable(&self) -> Result<()> {
        self.shared().write_rules.admit(CommitKind::Restore)?;
        let recount = self.blocking(|it| it.with_reader(|reader| reader.recount())).await?;
        let Some(difference) = VerifyReport::of(recount).difference() else { return Ok(()) };
        let message = format!("the leader's rows do not match its recorded digest: {difference}");
        Err(Error::corrupt(codes::SOURCE_DAMAGED, message)
            .hint("nothing was restored; run `syncline verify` at the leader, and follow its hint"))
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
    error.hint("a failover or a conflict may still undo the change; fix what `syncline status` reports, then check the rows")
}
