//! The result of a commit, which hides its position until the commit is safe to report.

use syncline_base::change::Position;
use syncline_base::error::Result;

/// A commit that so far is only known to be on this node. A failover may still undo it.
#[must_use = "wait for the acknowledgement, or name a waiver"]
pub struct Unacknowledged {
    position: Position,
    /// Among many writers, the commit renames or rebuilds a table, and counts only once the stream has confirmed it.
    is_barrier: bool,
}

/// The reasons for which a caller need not wait for the acknowledgement.
pub(crate) enum Waiver {
    /// The position becomes a client's receipt, and the client's session waits for it.
    SessionWaits,
    /// The commit has no version, and no other copy receives it.
    NotReplicated,
    /// Nobody is told of the commit, and the next leader makes it again if a failover undoes it. A command that relies on
    /// such a commit must call `Database::wait_until_final`.
    RepeatedIfLost,
    /// The application has already committed the changes to its own file, and does not wait for its mirror. Behind a
    /// published port, the gate waits for the acknowledgement.
    CommittedAtSource,
}

/// Implemented by `Database`, which this layer cannot name.
pub(crate) trait Acknowledger {
    /// Succeeds only once the commit has reached the database's level, and a barrier has its final place.
    async fn acknowledge_commit(&self, position: Position, is_barrier: bool) -> Result<()>;
}

impl Unacknowledged {
    pub(crate) fn new(position: Position, is_barrier: bool) -> Unacknowledged {
        Unacknowledged { position, is_barrier }
    }

    /// Waits as a client does. Never call it on the writer's thread.
    pub(crate) async fn acknowledged(self, database: &impl Acknowledger) -> Result<Position> {
        database.acknowledge_commit(self.position, self.is_barrier).await?;
        Ok(self.position)
    }

    pub(crate) fn waive(self, _reason: Waiver) -> Position {
        self.position
    }
}
